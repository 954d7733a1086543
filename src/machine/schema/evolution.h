// Compares the types of two versions of an application, and converts encoded values between them.
// The `older` type is the one that the group uses, and the `newer` one is that of the program.
//
// The conversions copy every part that does not match its type, and leave it to the application's
// decoder to reject that part. They throw EncodingError only for malformed MessagePack.
#pragma once

#include <map>

#include "machine/schema/schema.h"

namespace assent::schema {

struct Comparison {
    // Why the newer type would lose or misread values of the older one, or empty.
    std::string conflict;
    // The path of the first field that was added, renamed or dropped, or empty.
    std::string changed_field;
    // The fields that the newer type lacks, each as STRUCT.FIELD with the older names.
    std::vector<std::string> dropped_fields;
    // The encoded defaults of the fields that the older type lacks, by their paths.
    std::map<std::string, std::string> added_defaults;
    // The older type records a default that the newer type does not share.
    bool has_other_defaults = false;
    // Both types have the same values with the same encodings.
    bool is_identical = true;
};

// `path` is the name of the compared value in messages.
Comparison compare_types(const Type& older, const Type& newer, const std::string& path);

// Returns whether `type` or any of its parts declares a former or dropped name.
bool has_former_names(const Type& type);

// Returns the first part of `value` that `older` lacks, such as "the field 'zone'", or an empty
// string.
std::string find_unknown_part(std::string_view value, const Type& older);

// Gives renamed fields their current names, and removes dropped fields.
std::string convert_to_newer(std::string_view value, const Type& newer);

// Gives the fields the names and the order that they have in `older`, and removes new fields.
std::string convert_to_older(std::string_view value, const Type& newer, const Type& older);

// Like convert_to_older(), but also marks a nil that only `newer` permits as a value of the wrong
// type, as the older program does. If a new field does not have its default value, which the
// conversion thus loses, stores its name in `lost_field` as STRUCT.FIELD.
std::string convert_state_to_older(std::string_view value, const Type& newer, const Type& older,
                                   std::string& lost_field);

// Adds the omitted fields and trailing parameters for which `type` records a default.
std::string add_defaults(std::string_view value, const Type& type);

}  // namespace assent::schema
