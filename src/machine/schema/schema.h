// The types of a state machine's state, arguments and results, in a form that is independent of its
// programming language. See "Schemas" in doc/reference/machine-format.md.
#pragma once

#include <assent/detail/wire.hpp>

#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace assent::schema {

using detail::EncodingError;

enum class Kind {
    nil,
    boolean,
    integer,
    floating,
    string,
    bytes,
    enumeration,
    optional,
    list,
    tuple,
    map,
    structure,
    variant,
    json
};

// Returns the contents of `item` if it is a value that does not match its declared type, and
// otherwise an empty view. See "Values of the wrong type" in doc/reference/machine-format.md.
inline std::string_view view_mistyped(const detail::Item& item) {
    return item.type == detail::Item::kExtension && item.bytes[0] == 2 ? item.bytes.substr(1) : "";
}

// The HTTP status code of a refusal that has not chosen one.
inline constexpr unsigned kDefaultRefusalStatus = 409;

struct Type;

// A field of a structure, an alternative of a variant, or a parameter of a method.
struct Field {
    std::string name;
    const Type* type = nullptr;
    // The input may omit the field or the parameter, because it has a default value.
    bool has_default = false;
    // The encoded default value, or empty.
    std::string default_value{};
    // Even a result may omit the field.
    bool may_be_absent = false;
    // The schema states that there is no default, which it does not for a parameter in C++.
    bool is_required = false;

    // Returns the encoded value of this parameter if a caller does not name it, or an empty view.
    // An optional parameter in C++ is nil, because that language cannot declare a default.
    std::string_view implied_value() const;
};

struct Enumerator {
    std::string name;
    // The encoded integer or string.
    std::string value;
};

struct Type {
    Kind kind = Kind::nil;
    // The author's name for a structure or an enumeration, or empty.
    std::string name;
    // The meaning of a number or a string, such as "uuid" or "seconds", or empty.
    std::string format;
    // The author's description, or empty.
    std::string doc;
    // The range of an integer or of a list's length, if the language limits it.
    std::optional<int64_t> min;
    std::optional<uint64_t> max;
    // The size of a floating-point number.
    uint64_t bits = 64;
    // The bits that an integer may have, if it is a set of flags.
    std::optional<uint64_t> mask;
    // The inner type of an optional or a list, the parts of a tuple, or the key and value of a map.
    std::vector<const Type*> items;
    // The fields of a structure, or the alternatives of a variant.
    std::vector<Field> fields;
    std::vector<Enumerator> enumerators;

    // Returns the field with this name, or null.
    const Field* find_field(std::string_view field_name) const;
};

// Returns the inner type of an optional, and otherwise `type`, which may be null.
const Type* unwrap_optional(const Type* type);
// Returns the type of the element at `position` in a list or a tuple, or null. `type` may be null.
const Type* find_item_type(const Type* type, size_t position);

struct Method {
    std::string name;
    // A tuple of the parameters' types, whose `fields` describe the same parameters.
    Type parameters;
    const Type* result = nullptr;
    bool is_query = false;
    // Only timers can call the command.
    bool is_internal = false;
    // The author's description, or empty.
    std::string doc;
};

// A cause for which the methods can refuse a call.
struct Refusal {
    std::string name;
    // The author's description, or empty.
    std::string doc;
    unsigned http_status = kDefaultRefusalStatus;
};

// An immutable schema. The pointers in it are valid for its lifetime.
class Schema {
  public:
    // Parses untrusted input. Throws EncodingError.
    explicit Schema(std::string_view bytes);
    Schema(const Schema&) = delete;

    // Returns the input of the constructor.
    const std::string& bytes() const { return bytes_; }
    const Type& state() const { return *state_; }
    // Returns the paths of the previous version's fields that are not carried over, such as
    // "jobs.notes", and the names of its event handlers that this version omits.
    const std::vector<std::string>& discards() const { return discards_; }
    // Returns the names of the events that have handlers, such as "on_client_left".
    const std::vector<std::string>& handlers() const { return handlers_; }
    const std::vector<Type>& types() const { return types_; }
    const std::vector<Method>& methods() const { return methods_; }
    const std::vector<Refusal>& refusals() const { return refusals_; }
    // Returns null if there is no such method.
    const Method* find_method(std::string_view name) const;

  private:
    const Type* read_reference(detail::Reader& reader) const;
    Field read_field(detail::Reader& reader) const;
    void read_type(detail::Reader& reader, Type& type) const;
    Method read_method(detail::Reader& reader) const;

    const std::string bytes_;
    std::vector<Type> types_;
    const Type* state_ = nullptr;
    std::vector<Method> methods_;
    std::vector<Refusal> refusals_;
    std::vector<std::string> discards_;
    std::vector<std::string> handlers_;
};

// Returns the name of `kind` in an encoded schema.
std::string_view name_kind(Kind kind);

}  // namespace assent::schema
