// Looks up values in the keys of corosync.conf or cmap.
#pragma once

#include <charconv>
#include <cstdint>
#include <optional>
#include <string>

#include "common/settings/syntax.h"

namespace assent {

// Returns the value of `key`, or `fallback` if the key is missing.
inline std::string get_value(const Section& keys, const std::string& key,
                             const char* fallback = "") {
    const auto found = keys.find(key);
    return found == keys.end() ? fallback : found->second;
}

// Returns nullopt if `key` is missing, or 0 if its value is not a number that fits in `Integer`.
template <typename Integer = uint64_t>
std::optional<Integer> find_number(const Section& keys, const std::string& key) {
    const auto found = keys.find(key);
    if (found == keys.end()) return std::nullopt;
    Integer parsed = 0;
    std::from_chars(found->second.data(), found->second.data() + found->second.size(), parsed);
    return parsed;
}

// Returns the numeric value of `key`, or 0 if the key is missing or invalid.
inline uint32_t get_number(const Section& keys, const std::string& key) {
    return find_number<uint32_t>(keys, key).value_or(0);
}

}  // namespace assent
