// The result of polling assentd once.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "diagnosis/status_value.h"

namespace assent::exporter {

using diagnosis::Member;
using diagnosis::Number;
using diagnosis::StatusValue;

struct GroupSample {
    std::string name;
    StatusValue status;
    // The reason why `status` is empty.
    std::string error{};
};

struct Sample {
    std::vector<GroupSample> groups;
    // The reason why `groups` is empty.
    std::string error{};
    int64_t time_ms = 0;  // monotonic clock
    int64_t wall_ms = 0;  // Unix time
};

}  // namespace assent::exporter
