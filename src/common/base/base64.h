// The base64 encoding of RFC 4648, section 4.
#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace assent {

inline constexpr std::string_view kBase64Digits =
    "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

inline std::string encode_base64(std::string_view bytes) {
    std::string text;
    text.reserve((bytes.size() + 2) / 3 * 4);
    for (size_t i = 0; i < bytes.size(); i += 3) {
        uint32_t group = 0;
        const size_t group_size = std::min<size_t>(3, bytes.size() - i);
        for (size_t k = 0; k < 3; k++)
            group = group << 8 | (k < group_size ? static_cast<uint8_t>(bytes[i + k]) : 0);
        for (size_t k = 0; k < 4; k++)
            text += k <= group_size ? kBase64Digits[group >> (18 - 6 * k) & 63] : '=';
    }
    return text;
}

// Returns nothing if `text` is malformed. The padding is optional.
inline std::optional<std::string> decode_base64(std::string_view text) {
    for (int i = 0; i < 2 && text.ends_with('='); ++i) text.remove_suffix(1);
    if (text.size() % 4 == 1) return std::nullopt;
    std::string bytes;
    uint32_t bits = 0;
    for (size_t i = 0; i < text.size(); ++i) {
        const size_t digit = kBase64Digits.find(text[i]);
        if (digit == std::string_view::npos) return std::nullopt;
        bits = bits << 6 | uint32_t(digit);
        if (i % 4 != 0) bytes += char(bits >> (6 - 2 * (i % 4)));
    }
    return bytes;
}

}  // namespace assent
