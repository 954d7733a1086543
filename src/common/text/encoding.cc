#include "common/text/encoding.h"

#include <fmt/format.h>

#include <charconv>
#include <nlohmann/json.hpp>

#include "common/base/hex.h"

namespace assent::ctl {
namespace {

// Returns the length of the well-formed UTF-8 sequence at the start of `bytes`, or 0 if there is
// none.
size_t sequence_length(std::string_view bytes) {
    auto byte_at = [&bytes](size_t i) {
        return i < bytes.size() ? static_cast<uint8_t>(bytes[i]) : 0;
    };
    auto is_in_range = [&byte_at](size_t i, uint8_t low, uint8_t high) {
        return byte_at(i) >= low && byte_at(i) <= high;
    };
    uint8_t first = byte_at(0);
    if (bytes.empty()) return 0;
    if (first < 0x80) return 1;
    if (first >= 0xc2 && first <= 0xdf) return is_in_range(1, 0x80, 0xbf) ? 2 : 0;
    if (first >= 0xe0 && first <= 0xef) {
        uint8_t low = first == 0xe0 ? 0xa0 : 0x80;
        uint8_t high = first == 0xed ? 0x9f : 0xbf;
        return is_in_range(1, low, high) && is_in_range(2, 0x80, 0xbf) ? 3 : 0;
    }
    if (first >= 0xf0 && first <= 0xf4) {
        uint8_t low = first == 0xf0 ? 0x90 : 0x80;
        uint8_t high = first == 0xf4 ? 0x8f : 0xbf;
        return is_in_range(1, low, high) && is_in_range(2, 0x80, 0xbf) && is_in_range(3, 0x80, 0xbf)
                   ? 4
                   : 0;
    }
    return 0;
}

void add_hex_escape(char byte, std::string& text) { text += "\\x" + encode_hex({&byte, 1}); }

bool is_c1_control(std::string_view sequence) {
    return sequence.size() == 2 && sequence[0] == '\xc2' &&
           static_cast<uint8_t>(sequence[1]) < 0xa0;
}

}  // namespace

bool is_utf8(std::string_view bytes) {
    while (!bytes.empty()) {
        size_t length = sequence_length(bytes);
        if (length == 0) return false;
        bytes.remove_prefix(length);
    }
    return true;
}

void add_bytes(Json& object, const std::string& name, std::optional<std::string_view> bytes) {
    if (!bytes || is_utf8(*bytes))
        object[name] = bytes ? Json(*bytes) : Json();
    else
        object[name + "_b64"] = encode_base64(*bytes);
}

std::string escape_text(std::string_view bytes) {
    std::string text;
    while (!bytes.empty()) {
        size_t length = sequence_length(bytes);
        std::string_view sequence = bytes.substr(0, length ? length : 1);
        char c = sequence[0];
        if (c == '\\') {
            text += "\\\\";
        } else if (c == '\n') {
            text += "\\n";
        } else if (c == '\t') {
            text += "\\t";
        } else if (length == 0 || static_cast<uint8_t>(c) < 0x20 || c == 0x7f ||
                   is_c1_control(sequence)) {
            for (char byte : sequence) add_hex_escape(byte, text);
        } else {
            text += sequence;
        }
        bytes.remove_prefix(sequence.size());
    }
    return text;
}

std::string dump_json(const Json& json) {
    return json.dump(-1, ' ', false, Json::error_handler_t::replace);
}

std::string format_client_id(const ClientIdParts& client) {
    return fmt::format("{}-{:016x}", client.creation_index, client.random);
}

std::optional<ClientIdParts> parse_client_id(std::string_view text) {
    size_t dash = text.find('-');
    if (dash == std::string_view::npos || text.size() - dash - 1 != 16) return std::nullopt;
    auto parse_number = [](std::string_view digits, int base, uint64_t& value) {
        auto [end, error] =
            std::from_chars(digits.data(), digits.data() + digits.size(), value, base);
        return error == std::errc() && end == digits.data() + digits.size();
    };
    ClientIdParts client;
    if (!parse_number(text.substr(0, dash), 10, client.creation_index)) return std::nullopt;
    if (!parse_number(text.substr(dash + 1), 16, client.random)) return std::nullopt;
    return client;
}

std::string format_group_hint(std::string_view group) {
    if (group.empty() || group == "kv") return "";
    return fmt::format("Add '-g {}' to the commands for this group", escape_text(group));
}

}  // namespace assent::ctl
