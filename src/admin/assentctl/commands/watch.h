// Formats the lines of `assentctl watch`.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "proto/client.pb.h"

namespace assent::ctl {

struct LineFormat {
    bool is_json = false;
    // The token for --from. It is empty unless --positions was given.
    std::string_view position{};
};

std::string format_key_change(const pb::KeyChange& change, const LineFormat& format);
std::string format_raw_write(uint64_t index, std::string_view data, const LineFormat& format);

}  // namespace assent::ctl
