// Converts identifiers and bytes to and from hexadecimal digits.
#pragma once

#include <fmt/format.h>

#include <charconv>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace assent {

// Returns 16 lowercase digits, as used for ledger IDs, arbiter IDs, leases and digests.
inline std::string format_hex(uint64_t value) { return fmt::format("{:016x}", value); }

// Returns two lowercase digits for each byte.
inline std::string encode_hex(std::string_view bytes) {
    std::string digits;
    for (const char byte : bytes) digits += fmt::format("{:02x}", uint8_t(byte));
    return digits;
}

// Returns the bytes, or nothing unless `digits` consists of pairs of hexadecimal digits.
inline std::optional<std::string> decode_hex(std::string_view digits) {
    if (digits.size() % 2 != 0) return std::nullopt;
    std::string bytes;
    for (const char* pair = digits.data(); pair != digits.data() + digits.size(); pair += 2) {
        uint8_t byte = 0;
        if (std::from_chars(pair, pair + 2, byte, 16).ptr != pair + 2) return std::nullopt;
        bytes.push_back(char(byte));
    }
    return bytes;
}

}  // namespace assent
