#include "machine/schema/evolution.h"

#include <fmt/format.h>

#include <algorithm>
#include <deque>
#include <set>
#include <tuple>

namespace assent::schema {

namespace {

using detail::Item;
using detail::Nesting;
using detail::Reader;
using detail::Writer;

const Type& unwrap_optional(const Type& type) {
    return type.kind == Kind::optional ? *type.items[0] : type;
}

// Returns the type of the element at `position` in a list or a tuple, or null.
const Type* find_element_type(const Type& type, size_t position) {
    if (type.kind == Kind::list) return type.items[0];
    return type.kind == Kind::tuple && position < type.items.size() ? type.items[position]
                                                                    : nullptr;
}

// ---- Comparing types

// Returns whether a decoder for `newer` reads the values of `older`, or rejects them with an error,
// and whether the reverse also holds, which a rollback needs.
bool can_change_kind(Kind older, Kind newer) {
    const auto is_pair = [=](Kind first, Kind second) {
        return (older == first && newer == second) || (older == second && newer == first);
    };
    return is_pair(Kind::string, Kind::bytes) || is_pair(Kind::enumeration, Kind::integer) ||
           is_pair(Kind::enumeration, Kind::string);
}

// A decoder rejects a string that does not have its format, but accepts a number in any unit, and
// turns any list into a set.
bool changes_meaning(const Type& older, const Type& newer) {
    const bool is_checked = older.kind == Kind::string || older.kind == Kind::bytes;
    return older.format != newer.format &&
           (!is_checked || (!older.format.empty() && !newer.format.empty()));
}

std::string name_format(const Type& type) {
    return type.format.empty() ? fmt::format("a plain {}", name_kind(type.kind)) : type.format;
}

// Visits each pair of corresponding types once, because types can be recursive.
class Comparer {
  public:
    Comparison compare(const Type& older, const Type& newer, const std::string& path) {
        add_pair(older, newer, path);
        for (; !pending_.empty(); pending_.pop_front()) {
            const auto& [pair_older, pair_newer, pair_path] = pending_.front();
            compare_pair(*pair_older, *pair_newer, pair_path);
        }
        return result_;
    }

  private:
    void add_pair(const Type& older, const Type& newer, const std::string& path) {
        constexpr size_t kMaxPathBytes = 200;
        if (visited_.emplace(&older, &newer).second)
            pending_.emplace_back(&older, &newer, path.substr(0, kMaxPathBytes));
    }
    void record_conflict(const std::string& conflict) {
        result_.is_identical = false;
        if (result_.conflict.empty()) result_.conflict = conflict;
        if (result_.changed_type.empty()) result_.changed_type = conflict;
    }
    void record_changed_field(const std::string& path) {
        result_.is_identical = false;
        if (result_.changed_field.empty()) result_.changed_field = path;
    }

    void compare_pair(const Type& older, const Type& newer, const std::string& path) {
        if (older.kind != newer.kind || older.min != newer.min || older.max != newer.max ||
            older.mask != newer.mask || older.items.size() != newer.items.size() ||
            older.fields.size() != newer.fields.size())
            result_.is_identical = false;
        if (older.kind == Kind::tuple &&
            !std::ranges::equal(older.fields, newer.fields, {}, &Field::has_default,
                                &Field::has_default))
            result_.is_identical = false;
        for (size_t i = 0; i < older.fields.size(); ++i) {
            const std::string& value = older.fields[i].default_value;
            const Field* field = older.kind == Kind::tuple && i < newer.fields.size()
                                     ? &newer.fields[i]
                                     : newer.find_field(older.fields[i].name);
            if (!value.empty() && field && field->default_value != value)
                result_.has_other_defaults = true;
        }
        if (older.kind == Kind::optional || newer.kind == Kind::optional)
            return add_pair(unwrap_optional(older), unwrap_optional(newer), path);
        if (older.kind != newer.kind && !can_change_kind(older.kind, newer.kind)) {
            return record_conflict(fmt::format("the type of {} has changed from {} to {}", path,
                                               name_kind(older.kind), name_kind(newer.kind)));
        }
        if (older.format != newer.format ||
            (older.kind == Kind::bytes && newer.kind == Kind::string))
            result_.has_other_formats = true;
        if (changes_meaning(older, newer)) {
            return record_conflict(fmt::format("the meaning of {} has changed from {} to {}", path,
                                               name_format(older), name_format(newer)));
        }
        for (size_t i = 0; i < std::min(older.items.size(), newer.items.size()); ++i)
            add_pair(*older.items[i], *newer.items[i], path + "[]");
        if (!older.enumerators.empty()) compare_enumerators(older, newer, path);
        if (older.kind == Kind::structure || older.kind == Kind::variant)
            compare_fields(older, newer, path);
    }

    void compare_enumerators(const Type& older, const Type& newer, const std::string& path) {
        if (older.enumerators.size() != newer.enumerators.size()) result_.is_identical = false;
        for (const Enumerator& enumerator : older.enumerators) {
            const auto found =
                std::ranges::find(newer.enumerators, enumerator.name, &Enumerator::name);
            if (found == newer.enumerators.end()) {
                result_.is_identical = false;
            } else if (found->value != enumerator.value) {
                record_conflict(fmt::format("the enumerator '{}' of {} has another value",
                                            enumerator.name, path));
            }
        }
    }

    void compare_fields(const Type& older, const Type& newer, const std::string& path) {
        const bool is_structure = older.kind == Kind::structure;
        for (size_t i = 0; i < older.fields.size(); ++i) {
            const std::string& name = older.fields[i].name;
            const std::string inner_path = path + "." + name;
            const Field* field = newer.find_field(name);
            const bool has_moved = i >= newer.fields.size() || newer.fields[i].name != name;
            if (has_moved || field->has_default != older.fields[i].has_default)
                result_.is_identical = false;
            if (field) add_pair(*older.fields[i].type, *field->type, inner_path);
            if (is_structure && has_moved) record_changed_field(inner_path);
            if (is_structure && !field && result_.conflict.empty())
                result_.conflict = fmt::format("the field {} is missing", inner_path);
        }
        if (is_structure && newer.fields.size() > older.fields.size())
            record_changed_field(path + "." + newer.fields[older.fields.size()].name);
    }

    std::deque<std::tuple<const Type*, const Type*, std::string>> pending_;
    std::set<std::pair<const Type*, const Type*>> visited_;
    Comparison result_;
};

// ---- Carrying a state over

// Returns whether `newer` has every value of `older` with the same meaning, apart from their parts.
bool includes_values(const Type& older, const Type& newer) {
    const auto is_kept = [&newer](const Enumerator& enumerator) {
        const auto found = std::ranges::find(newer.enumerators, enumerator.name, &Enumerator::name);
        return found != newer.enumerators.end() && found->value == enumerator.value;
    };
    const auto has_field = [&newer](const Field& field) { return newer.find_field(field.name); };
    return older.kind == newer.kind && older.format == newer.format &&
           older.items.size() == newer.items.size() && newer.min <= older.min &&
           (!newer.max || (older.max && older.max <= newer.max)) &&
           !(older.mask.value_or(UINT64_MAX) & ~newer.mask.value_or(UINT64_MAX)) &&
           std::ranges::all_of(older.enumerators, is_kept) &&
           (older.kind != Kind::variant || std::ranges::all_of(older.fields, has_field));
}

// Both schemas come from this program, so its own types bound the recursion.
struct CarryOverCheck {
    const Type& older_state;
    const std::vector<std::string>& discards;
    std::set<std::pair<const Type*, const Type*>> visited{};
    std::string problem{};

    std::string name_field(const Type& owner, const Field& field) const {
        return &owner == &older_state ? field.name : owner.name + "." + field.name;
    }
    bool is_carried(const Type& owner, const Field* field) const {
        return field && !std::ranges::count(discards, name_field(owner, *field));
    }

    // `place` names the innermost field that contains the value.
    void check_value(const Type& older, const Type& newer, const std::string& place) {
        if (!visited.emplace(&older, &newer).second) return;
        if (newer.kind == Kind::optional)
            return check_value(unwrap_optional(older), unwrap_optional(newer), place);
        if (!includes_values(older, newer))
            return void(problem = fmt::format("the field '{}' has another type", place));
        if (older.kind == Kind::structure) return check_fields(older, newer, place);
        for (size_t i = 0; i < older.items.size(); ++i)
            check_value(*older.items[i], *newer.items[i], place);
        for (const Field& alternative : older.fields)
            check_value(*alternative.type, *newer.find_field(alternative.name)->type, place);
    }

    void check_fields(const Type& older, const Type& newer, const std::string& place) {
        for (const Field& field : newer.fields) {
            const Field* source = older.find_field(field.name);
            if (is_carried(older, source))
                check_value(*source->type, *field.type, name_field(older, *source));
            if (&older == &older_state || field.has_default) continue;
            if (!is_carried(older, source) || source->may_be_absent)
                problem = fmt::format("the field '{}' needs a constant default for {}.{}", place,
                                      newer.name, field.name);
        }
        for (const Field& field : older.fields) {
            if (is_carried(older, &field) && !newer.find_field(field.name))
                problem = fmt::format("the field '{}' would be lost", name_field(older, field));
        }
    }
};

// ---- Checking values

bool is_in_range(const Item& item, const Type& type) {
    if (item.type == Item::kUnsigned) return !type.max || item.number <= *type.max;
    return item.type != Item::kNegative || !type.min || int64_t(item.number) >= *type.min;
}

// Returns whether the decoders accept such an item for a type of this kind.
bool matches_kind(Item::Type item, Kind kind) {
    switch (item) {
        case Item::kBool: return kind == Kind::boolean;
        case Item::kUnsigned:
        case Item::kNegative:
            return kind == Kind::integer || kind == Kind::floating || kind == Kind::enumeration;
        case Item::kFloat: return kind == Kind::floating;
        case Item::kArray: return kind == Kind::list || kind == Kind::tuple;
        case Item::kMap:
            return kind == Kind::map || kind == Kind::structure || kind == Kind::variant;
        default: return kind == Kind::string || kind == Kind::bytes || kind == Kind::enumeration;
    }
}

// Returns a field of a structure or a parameter that needs a value and is not among `given`.
const Field* find_missing_field(const Type& type, const std::set<const Field*>& given) {
    if (type.kind == Kind::variant) return nullptr;
    const auto found = std::ranges::find_if(type.fields, [&given](const Field& field) {
        return !field.has_default && !given.contains(&field);
    });
    return found == type.fields.end() ? nullptr : &*found;
}

bool is_enumerator(const Item& item, const Type& type) {
    return std::ranges::any_of(type.enumerators, [&item](const Enumerator& enumerator) {
        const Item known = Reader(enumerator.value).read();
        return known.type == item.type && known.number == item.number && known.bytes == item.bytes;
    });
}

// Reads one value, unless it returns a part.
std::string find_unknown_part(Reader& reader, const Type& declared) {
    const Type& type = unwrap_optional(declared);
    if (type.kind == Kind::json) {
        reader.skip();
        return {};
    }
    const Item item = reader.read();
    if (item.type == Item::kNil)
        return declared.kind == Kind::optional || type.kind == Kind::nil ? "" : "a null value";
    if (type.kind == Kind::integer && !is_in_range(item, type)) return "a wider integer";
    if (!matches_kind(item.type, type.kind))
        return fmt::format("another type in place of {}", name_kind(type.kind));
    if (type.mask && (item.number & ~*type.mask)) return "a new flag";
    if (type.kind == Kind::enumeration && !is_enumerator(item, type)) return "a new enumerator";
    if (item.type != Item::kArray && item.type != Item::kMap) return {};
    const bool has_names = type.kind == Kind::structure || type.kind == Kind::variant;
    std::set<const Field*> given;
    const Nesting nesting(reader.depth);
    std::string part;
    for (size_t i = 0; i < item.number && part.empty(); ++i) {
        const Type* inner = find_element_type(type, i);
        if (has_names) {
            const std::string_view name = reader.read_string();
            const Field* field = type.find_field(name);
            if (!field) return fmt::format("the field '{:.64}'", name);
            inner = field->type;
            given.insert(field);
        } else if (type.kind == Kind::map) {
            if (part = find_unknown_part(reader, *type.items[0]); !part.empty()) return part;
            inner = type.items[1];
        } else if (!inner) {
            return fmt::format("more than {} elements", i);
        } else if (i < type.fields.size()) {
            given.insert(&type.fields[i]);
        }
        part = find_unknown_part(reader, *inner);
    }
    const Field* missing = part.empty() ? find_missing_field(type, given) : nullptr;
    return missing ? fmt::format("a default for '{:.64}'", missing->name) : part;
}

// ---- Completing values

void write_with_defaults(Reader& reader, const Type* declared, Writer& writer) {
    const Item::Type item_type = reader.peek_type();
    if (!declared || (item_type != Item::kArray && item_type != Item::kMap))
        return void(writer.buffer() += reader.skip());
    const Type& type = unwrap_optional(*declared);
    const Nesting nesting(reader.depth);
    const bool is_array = item_type == Item::kArray;
    size_t count = reader.read_size(item_type);
    Writer elements;
    std::set<const Field*> given;
    for (size_t i = 0; i < count; ++i) {
        const Type* inner = nullptr;
        if (is_array) {
            inner = find_element_type(type, i);
        } else if (type.kind == Kind::map) {
            write_with_defaults(reader, type.items[0], elements);
            inner = type.items[1];
        } else {
            const std::string_view name = reader.read_string();
            const Field* field = type.find_field(name);
            elements.write_string(name);
            given.insert(field);
            if (field) inner = field->type;
        }
        write_with_defaults(reader, inner, elements);
    }
    for (size_t i = 0; i < type.fields.size(); ++i) {
        const Field& field = type.fields[i];
        if (field.default_value.empty() || (is_array ? i != count : given.contains(&field)))
            continue;
        if (!is_array) elements.write_string(field.name);
        elements.buffer() += field.default_value;
        ++count;
    }
    if (is_array) {
        writer.begin_array(count);
    } else {
        writer.begin_map(count);
    }
    writer.buffer() += elements.buffer();
}

}  // namespace

Comparison compare_types(const Type& older, const Type& newer, const std::string& path) {
    return Comparer().compare(older, newer, path);
}

Result<void> check_carry_over(const Schema& older, const Schema& newer) {
    CarryOverCheck check{older.state(), newer.discards()};
    std::set<std::string> unknown(newer.discards().begin(), newer.discards().end());
    for (const Type& type : older.types())
        for (const Field& field : type.fields) unknown.erase(check.name_field(type, field));
    if (!unknown.empty())
        return Error{fmt::format("the discarded field '{}' does not exist", *unknown.begin())};
    check.check_value(older.state(), newer.state(), "");
    if (!check.problem.empty()) return Error{check.problem};
    return {};
}

std::string find_unknown_part(std::string_view value, const Type& older) {
    Reader reader(value);
    return find_unknown_part(reader, older);
}

std::string add_defaults(std::string_view value, const Type& type) {
    Reader reader(value);
    Writer writer;
    write_with_defaults(reader, &type, writer);
    reader.require_end();
    return std::move(writer.buffer());
}

}  // namespace assent::schema
