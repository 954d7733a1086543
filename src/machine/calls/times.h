// Converts times and durations, which are integers in a schema, to and from text.
#pragma once

#include "machine/schema/schema.h"

namespace assent::calls {

// The meaning of an integer that is a time since 1970 or a duration.
struct TimeFormat {
    // The unit, in the plural.
    std::string_view unit;
    int64_t unit_ns = 0;
    bool is_duration = false;

    // Returns `count` units as a time in UTC (RFC 3339), or as a duration in seconds (ISO 8601).
    // A year that RFC 3339 lacks has a sign and at least six digits, as in JavaScript.
    std::string print(__int128_t count) const;
    // Returns the number of units, which fits in a signed or an unsigned 64-bit integer. Throws
    // EncodingError if `text` is malformed or would have to be rounded.
    __int128_t parse(std::string_view text) const;
};

// Returns nothing if `type` is null or has another meaning.
std::optional<TimeFormat> find_time_format(const schema::Type* type);

}  // namespace assent::calls
