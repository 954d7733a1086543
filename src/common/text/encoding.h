// Converts arbitrary bytes and client IDs to and from printable text.
#pragma once

#include <cstdint>
#include <nlohmann/json_fwd.hpp>
#include <optional>
#include <string>
#include <string_view>

#include "common/base/base64.h"

namespace assent::ctl {

using Json = nlohmann::ordered_json;

// Returns true if `bytes` is well-formed UTF-8, as JSON requires: no overlong forms, no surrogates
// and no code points above U+10FFFF.
bool is_utf8(std::string_view bytes);
// Stores `bytes` in `object[name]` if they are valid UTF-8, and otherwise stores their base64
// encoding in `object[name + "_b64"]`. A missing value is stored as null.
void add_bytes(Json& object, const std::string& name, std::optional<std::string_view> bytes);
// Returns `bytes` as a single line that is safe to print on a terminal. Control characters,
// backslashes and invalid UTF-8 are escaped as \n, \t, \\ or \xHH.
std::string escape_text(std::string_view bytes);
// Serializes `json` on one line. Invalid UTF-8 is replaced instead of causing an exception.
std::string dump_json(const Json& json);

// The two parts of a client ID.
struct ClientIdParts {
    uint64_t creation_index = 0;  // the confirm index at which the ID was issued
    uint64_t random = 0;
    bool operator==(const ClientIdParts&) const = default;
};

// Formats a client ID as, for example, "12-89abcdef01234567": `creation_index` in decimal, followed
// by the random part as 16 hexadecimal digits.
std::string format_client_id(const ClientIdParts& client);
// Parses the output of format_client_id(). Returns nothing if `text` is malformed.
std::optional<ClientIdParts> parse_client_id(std::string_view text);

// Returns a sentence, without a final period, that accompanies a message from assentd which may
// suggest commands. Returns an empty string if those commands act on `group` by default.
std::string format_group_hint(std::string_view group);

}  // namespace assent::ctl
