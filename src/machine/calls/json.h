// Converts between JSON text and the MessagePack values of state machines. See JSON VALUES in
// assentctl-machine(8). A conversion passes on every value that does not match its type, because only the
// replicas decide which arguments are valid, but refuses a value that they would misread. All
// functions accept untrusted input.
#pragma once

#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/base/failure.h"
#include "machine/schema/schema.h"

namespace assent::calls {

// The maximum number of nested arrays and objects in arguments.
inline constexpr int kMaxArgumentDepth = 64;

// The largest integer that JavaScript reads exactly. An integer of a greater magnitude is printed
// as a string if its type is known.
inline constexpr int64_t kMaxSafeInteger = (int64_t{1} << 53) - 1;

// Pairs of a parameter's name and its value. A string or an enumerator has no quotation marks.
using TextArguments = std::vector<std::pair<std::string, std::string>>;

enum class Positions { permitted, refused };

// Returns the value of MachineCall.arguments for `method`. `text` is an object whose keys are the
// names of parameters or, if `positions` permits it, an array of arguments or a single scalar.
Result<std::string> encode_arguments(std::string_view text, const schema::Method& method,
                                     Positions positions = Positions::permitted);
Result<std::string> encode_arguments(const TextArguments& arguments, const schema::Method& method);

// Returns one MessagePack value as JSON, without a final newline. `type` may be null. Fails if
// `bytes` are malformed or nested too deeply.
Result<std::string> format_value(std::string_view bytes, const schema::Type* type = nullptr,
                                 bool is_indented = false);

// Returns `text` as a JSON string. Bytes that are not UTF-8 are replaced.
std::string quote_text(std::string_view text);

// Returns whether a map with keys of this type is a JSON object, and not an array of pairs.
bool is_object_key(const schema::Type& key);

}  // namespace assent::calls
