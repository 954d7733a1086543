#include "machine/schema/schema.h"

#include <algorithm>
#include <array>
#include <set>

namespace assent::schema {

namespace {

using detail::Item;
using detail::Reader;

// A schema must fit into one write together with the join of its replica.
constexpr size_t kMaxSchemaBytes = 256 << 10;
constexpr size_t kMaxTypes = 8'192;
// In the order of Kind.
constexpr std::array<std::string_view, 14> kKindNames = {"nil",     "bool",  "int",  "float",
                                                         "str",     "bytes", "enum", "optional",
                                                         "list",    "tuple", "map",  "struct",
                                                         "variant", "json"};

void require(bool is_valid, const char* problem) {
    if (!is_valid) throw EncodingError(problem);
}

// Calls `read_value` with each key of a map. The function reads nothing for a key that it does not
// know, whose value is then skipped.
template <typename ReadValue> void read_map(Reader& reader, const ReadValue& read_value) {
    for (size_t count = reader.read_size(Item::kMap); count > 0; --count) {
        const std::string_view key = reader.read_string();
        const size_t unread_bytes = reader.rest().size();
        read_value(key);
        if (reader.rest().size() == unread_bytes) reader.skip();
    }
}

template <typename T, typename ReadElement>
void read_list(Reader& reader, std::vector<T>& list, const ReadElement& read_element) {
    for (size_t count = reader.read_size(Item::kArray); count > 0; --count)
        list.push_back(read_element());
}

void read_text(Reader& reader, std::string& text) {
    text = reader.read_string();
    require(detail::is_utf8(text), "a name or a description is not UTF-8");
}

void read_names(Reader& reader, std::vector<std::string>& names) {
    read_list(reader, names, [&reader] { return std::string(reader.read_string()); });
}

uint64_t read_number(Reader& reader) {
    const Item item = reader.read();
    if (item.type != Item::kUnsigned && item.type != Item::kNegative)
        item.throw_mismatch("an integer");
    return item.number;
}

Kind read_kind(Reader& reader) {
    const auto found = std::ranges::find(kKindNames, reader.read_string());
    require(found != kKindNames.end(), "a type has an unknown kind");
    return Kind(found - kKindNames.begin());
}

Enumerator read_enumerator(Reader& reader) {
    Enumerator enumerator;
    read_map(reader, [&](std::string_view key) {
        if (key == "value") enumerator.value = reader.skip();
        if (key == "name") read_text(reader, enumerator.name);
    });
    const Item::Type type = Reader(enumerator.value).peek_type();
    require(type == Item::kUnsigned || type == Item::kNegative || type == Item::kString,
            "an enumerator is neither an integer nor a string");
    return enumerator;
}

// HTTP clients react to the excluded codes by asking for credentials or by repeating the request.
Refusal read_refusal(Reader& reader) {
    Refusal refusal;
    uint64_t code = refusal.http_status;
    read_map(reader, [&](std::string_view key) {
        if (key == "name") read_text(reader, refusal.name);
        if (key == "doc") read_text(reader, refusal.doc);
        if (key == "http_status") code = read_number(reader);
    });
    if (code / 100 != 4 || code == 401 || code == 407 || code == 408 || code == 421)
        throw EncodingError("the refusal '" + refusal.name + "' has the HTTP status " +
                            std::to_string(code) +
                            ". Choose a code from 400 to 499 other than 401, 407, 408 and 421");
    refusal.http_status = unsigned(code);
    return refusal;
}

void check_names(const Type& type) {
    std::set<std::string_view> names;
    for (const Field& field : type.fields) {
        if (names.insert(field.name).second) continue;
        throw EncodingError("the name '" + field.name + "' is used twice in " +
                            (type.name.empty() ? "a type" : type.name));
    }
}

// Every other cycle of references passes through an array or a map, whose nesting is limited.
void check_type(const Type& type) {
    const size_t item_count = type.kind == Kind::map                                   ? 2
                              : type.kind == Kind::optional || type.kind == Kind::list ? 1
                                                                                       : 0;
    require(type.kind == Kind::tuple || type.items.size() == item_count,
            "a type has the wrong number of items");
    require(type.kind != Kind::optional || type.items[0]->kind != Kind::optional,
            "an optional contains an optional");
    check_names(type);
}

}  // namespace

std::string_view name_kind(Kind kind) { return kKindNames[size_t(kind)]; }

const Type* unwrap_optional(const Type* type) {
    return type && type->kind == Kind::optional ? type->items[0] : type;
}

const Type* find_item_type(const Type* type, size_t position) {
    if (type && type->kind == Kind::list) return type->items[0];
    return type && type->kind == Kind::tuple && position < type->items.size()
               ? type->items[position]
               : nullptr;
}

std::string_view Field::implied_value() const {
    const bool is_nil = !has_default && !is_required && type->kind == Kind::optional;
    return is_nil ? "\xc0" : std::string_view(default_value);
}

const Field* Type::find_field(std::string_view field_name) const {
    const auto found = std::ranges::find(fields, field_name, &Field::name);
    return found == fields.end() ? nullptr : &*found;
}

Schema::Schema(std::string_view bytes) : bytes_(bytes) {
    require(bytes.size() <= kMaxSchemaBytes, "the schema exceeds 256 KiB");
    Reader reader(bytes_);
    read_map(reader, [&](std::string_view key) {
        if (key == "refusals") read_list(reader, refusals_, [&] { return read_refusal(reader); });
        if (key == "state") state_ = read_reference(reader);
        if (key == "methods") read_list(reader, methods_, [&] { return read_method(reader); });
        if (key == "handlers") read_names(reader, handlers_);
        if (key == "discards") read_names(reader, discards_);
        if (key != "types") return;
        const size_t count = reader.read_size(Item::kArray);
        require(types_.empty() && count <= kMaxTypes, "the schema has too many types");
        types_.resize(count);
        for (Type& type : types_) read_type(reader, type);
    });
    reader.require_end();
    require(state_ && state_->kind == Kind::structure, "the state is not a struct");
    std::ranges::for_each(types_, check_type);
}

const Method* Schema::find_method(std::string_view name) const {
    const auto found = std::ranges::find(methods_, name, &Method::name);
    return found == methods_.end() ? nullptr : &*found;
}

const Type* Schema::read_reference(Reader& reader) const {
    const uint64_t index = read_number(reader);
    require(index < types_.size(), "a reference precedes or exceeds the list of types");
    return &types_[index];
}

Field Schema::read_field(Reader& reader) const {
    Field field;
    read_map(reader, [&](std::string_view key) {
        if (key == "name") read_text(reader, field.name);
        if (key == "type") field.type = read_reference(reader);
        if (key == "has_default") field.has_default = reader.skip() == "\xc3";
        if (key == "has_default") field.is_required = !field.has_default;
        if (key == "default") field.default_value = reader.read_string();
        if (key == "may_be_absent") field.may_be_absent = reader.skip() == "\xc3";
    });
    require(field.type, "a field has no type");
    return field;
}

void Schema::read_type(Reader& reader, Type& type) const {
    read_map(reader, [&](std::string_view key) {
        if (key == "name") read_text(reader, type.name);
        if (key == "doc") read_text(reader, type.doc);
        if (key == "format") read_text(reader, type.format);
        if (key == "items") read_list(reader, type.items, [&] { return read_reference(reader); });
        if (key == "fields") read_list(reader, type.fields, [&] { return read_field(reader); });
        if (key == "values")
            read_list(reader, type.enumerators, [&] { return read_enumerator(reader); });
        if (key == "kind") type.kind = read_kind(reader);
        if (key == "min") type.min = int64_t(read_number(reader));
        if (key == "max") type.max = read_number(reader);
        if (key == "mask") type.mask = read_number(reader);
        if (key == "bits") type.bits = read_number(reader);
    });
}

Method Schema::read_method(Reader& reader) const {
    Method method;
    method.parameters.kind = Kind::tuple;
    read_map(reader, [&](std::string_view key) {
        if (key == "name") read_text(reader, method.name);
        if (key == "doc") read_text(reader, method.doc);
        if (key == "parameters")
            read_list(reader, method.parameters.fields, [&] { return read_field(reader); });
        if (key == "result") method.result = read_reference(reader);
        if (key == "is_query") method.is_query = reader.skip() == "\xc3";
        if (key == "is_internal") method.is_internal = reader.skip() == "\xc3";
    });
    require(method.result, "a method has no result type");
    method.parameters.name = method.name;
    for (const Field& field : method.parameters.fields)
        method.parameters.items.push_back(field.type);
    check_names(method.parameters);
    return method;
}

}  // namespace assent::schema
