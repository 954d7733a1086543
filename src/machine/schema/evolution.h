// Compares the types of two builds or versions of an application, and checks encoded values against
// them. The functions for values throw EncodingError only for malformed MessagePack.
#pragma once

#include "common/base/failure.h"
#include "machine/schema/schema.h"

namespace assent::schema {

struct Comparison {
    // Why the newer type would lose or misread values of the older one, or empty.
    std::string conflict;
    // Like `conflict`, but ignores missing fields.
    std::string changed_type;
    // The path of the first field that was added, moved or removed, or empty.
    std::string changed_field;
    // The older type records a default that the newer type does not share.
    bool has_other_defaults = false;
    // Whether a value has another format, as when a string has become a UUID, or bytes a string.
    bool has_other_formats = false;
    // Both types have the same values with the same encodings.
    bool is_identical = true;
};

// `path` is the name of the compared value in messages.
Comparison compare_types(const Type& older, const Type& newer, const std::string& path);

// Fails if the state of `older` cannot be carried over to `newer` without a loss that `newer` has
// not declared. The error can follow "because".
Result<void> check_carry_over(const Schema& older, const Schema& newer);

// Returns the first part of `value` that `older` lacks, such as "the field 'zone'", or an empty
// string.
std::string find_unknown_part(std::string_view value, const Type& older);

// Adds the omitted fields and trailing parameters for which `type` records a default.
std::string add_defaults(std::string_view value, const Type& type);

}  // namespace assent::schema
