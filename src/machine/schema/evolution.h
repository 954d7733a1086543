// Compares the types of two builds or versions of an application. Each error can follow "because".
#pragma once

#include "common/base/failure.h"
#include "machine/schema/schema.h"

namespace assent::schema {

// The differences that a target type may have from a source type. Each permits those of `widening`,
// except for `none`.
enum class Change {
    none,
    // A type becomes optional, or gains a wider range, enumerators or alternatives.
    widening,
    // A structure gains fields that have defaults.
    added_fields,
    // A structure lacks fields.
    dropped_fields
};

// Fails unless each value of `source` has the same meaning as a value of `target`. `path` is the
// name of the value in messages. The fields whose paths are in `discards` count as absent from
// `source`.
Result<void> check_change(const Type& source, const Type& target, Change permitted,
                          const std::string& path, const std::vector<std::string>& discards = {});

// Fails unless two builds of a version have the same state, commands and event handlers, and agree
// on the queries that both have. The values of their defaults may differ.
Result<void> check_same_version(const Schema& recorded, const Schema& own);

// Fails if the state of `older` cannot be carried over to `newer` without a loss that `newer` has
// not declared. `has_handler` is true if `newer` has an upgrade handler. The error ends with a
// remedy.
Result<void> check_carry_over(const Schema& older, const Schema& newer, bool has_handler);

// Fails unless `newer` accepts all arguments for `older`, which are matched by name.
Result<void> check_parameters(const Method& older, const Method& newer, Change permitted);

// Fails if a client of `older` cannot safely call `newer`.
Result<void> check_older_caller(const Method& older, const Method& newer);
// Fails if a client of `newer` cannot safely call `older`, even with values that `older` accepts.
Result<void> check_newer_caller(const Method& older, const Method& newer);

// Returns the number of leading parameters of `older` that have kept their positions and meanings.
size_t count_stable_parameters(const Method& older, const Method& newer);

// Returns "METHOD: REASON" for each method that some client of `older` can no longer call.
std::vector<std::string> list_broken_methods(const Schema& older, const Schema& newer);

// ---- Values. These functions throw EncodingError for malformed MessagePack.

// Returns the name of a field that `newer` has added to `older` and that `value` omits, or "".
std::string find_omitted_field(std::string_view value, const Type& older, const Type& newer);

// Adds the omitted fields and trailing parameters for which `type` records a default.
std::string add_defaults(std::string_view value, const Type& type);

}  // namespace assent::schema
