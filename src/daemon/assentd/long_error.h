// Logs errors whose text can exceed the 480 bytes of a log line.
#pragma once

#include <string_view>

#include "common/base/log.h"

namespace assent {

// Logs an error in as many lines as necessary, so that its advice is not cut off. Thread-safe.
inline void log_long_error(std::string_view text) {
    constexpr size_t kMaxChunkBytes = 470;
    for (size_t offset = 0; offset < text.size(); offset += kMaxChunkBytes)
        ASSENT_ERROR("{}", text.substr(offset, kMaxChunkBytes));
}

}  // namespace assent
