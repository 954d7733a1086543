// The refusal of stored data whose format this version of assent does not read.
#pragma once

#include <fmt/format.h>

#include <cstdint>
#include <string>
#include <string_view>

#include "common/base/failure.h"

namespace assent {

// Returns the message for the data that `subject` names. `format` is the number that the data has,
// and `current` is the one that this version writes.
inline std::string describe_unknown_format(std::string_view subject, uint64_t format,
                                           uint64_t current) {
    return fmt::format(
        "{} has format {}, which this version of assent cannot read (its own format is {}). "
        "Nothing was changed. Use the version of assent that wrote the data",
        subject, format, current);
}

// Returns that message as an error whose exit code prevents automatic restarts, because they cannot
// succeed.
inline Failure make_unknown_format_error(std::string_view subject, uint64_t format,
                                         uint64_t current) {
    return Failure(describe_unknown_format(subject, format, current), kExitConfig);
}

}  // namespace assent
