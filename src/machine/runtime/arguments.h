// Interprets the encoded arguments of a call by the names of its parameters. All functions accept
// untrusted arguments, and throw schema::EncodingError with a reason that can follow "because".
#pragma once

#include "machine/schema/schema.h"

namespace assent::machine {

// Converts a map from the names of parameters to an array.
std::string order_arguments(std::string_view named, const schema::Method& method);

// Returns the arguments that mean for `target` what `arguments` mean for `source`.
std::string translate_arguments(std::string_view arguments, const schema::Method& source,
                                const schema::Method& target, bool is_source_older);

// Returns whether `older` also accepts the arguments for `newer`, but with another meaning.
bool is_ambiguous(std::string_view arguments, const schema::Method& older,
                  const schema::Method& newer);

// Returns a hash of a call that ignores the encodings of scalars, the order of parameters, fields,
// maps and sets, and values that equal their defaults. The hash is part of the saved state.
uint64_t hash_meaning(std::string_view arguments, const schema::Method& method);

}  // namespace assent::machine
