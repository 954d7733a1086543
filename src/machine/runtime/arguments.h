// Interprets the encoded arguments of a call by the names of its parameters. All functions accept
// untrusted arguments, and throw schema::EncodingError with a reason that can follow "because".
#pragma once

#include "machine/schema/schema.h"

namespace assent::machine {

// Converts a map from the names of parameters to an array.
std::string order_arguments(std::string_view named, const schema::Method& method);

// Returns the encoded argument for each parameter, which is empty if the caller has omitted it.
std::vector<std::string_view> split_arguments(std::string_view arguments,
                                              const schema::Method& method);

// Rearranges the arguments of `source` for `target` by their names, without checking their types.
std::string translate_arguments(std::string_view arguments, const schema::Method& source,
                                const schema::Method& target);

// Returns a hash of a call that ignores the encodings of scalars, the order of parameters, fields,
// maps and sets, and values that equal their defaults. The hash is part of the saved state.
uint64_t hash_meaning(std::string_view arguments, const schema::Method& method);

}  // namespace assent::machine
