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
        if (changes_meaning(older, newer)) {
            return record_conflict(fmt::format("the meaning of {} has changed from {} to {}", path,
                                               name_format(older), name_format(newer)));
        }
        for (size_t i = 0; i < std::min(older.items.size(), newer.items.size()); ++i)
            add_pair(*older.items[i], *newer.items[i], path + "[]");
        if (older.kind == Kind::enumeration) compare_enumerators(older, newer, path);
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
            if (!field || field != newer.fields.data() + std::min(i, newer.fields.size()) ||
                field->has_default != older.fields[i].has_default)
                result_.is_identical = false;
            if (field) add_pair(*older.fields[i].type, *field->type, inner_path);
            if (!is_structure || (field && field->name == name)) continue;
            record_changed_field(inner_path);
            if (field) continue;
            result_.dropped_fields.push_back(older.name + "." + name);
            if (!newer.has_dropped(name))
                record_conflict(fmt::format("the program lacks the saved field {}", inner_path));
        }
        for (const Field& field : newer.fields) {
            if (is_structure && !std::ranges::count(older.fields, field.name, &Field::name))
                record_changed_field(path + "." + field.name);
            if (!field.default_value.empty() && field.former_names.empty() &&
                !older.find_field(field.name))
                result_.added_defaults[path + "." + field.name] = field.default_value;
        }
    }

    std::deque<std::tuple<const Type*, const Type*, std::string>> pending_;
    std::set<std::pair<const Type*, const Type*>> visited_;
    Comparison result_;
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
            if (!field && !type.has_dropped(name)) return fmt::format("the field '{:.64}'", name);
            inner = field ? field->type : nullptr;
            given.insert(field);
        } else if (type.kind == Kind::map) {
            if (part = find_unknown_part(reader, *type.items[0]); !part.empty()) return part;
            inner = type.items[1];
        } else if (!inner) {
            return fmt::format("more than {} elements", i);
        } else if (i < type.fields.size()) {
            given.insert(&type.fields[i]);
        }
        inner ? void(part = find_unknown_part(reader, *inner)) : void(reader.skip());
    }
    const Field* missing = part.empty() ? find_missing_field(type, given) : nullptr;
    return missing ? fmt::format("a default for '{:.64}'", missing->name) : part;
}

// ---- Converting values

// Converts to the names of `newer` if `older` is null, and otherwise to those of `older`.
class Converter {
  public:
    // `lost_field` is set only for a state. See convert_state_to_older().
    explicit Converter(std::string* lost_field = nullptr, int depth = 0)
        : lost_field_(lost_field), depth_(depth) {}

    std::string convert(std::string_view value, const Type& newer, const Type* older) {
        Reader reader(value);
        convert_value(reader, newer, older);
        reader.require_end();
        return std::move(writer_.buffer());
    }

  private:
    void copy_value(Reader& reader) {
        const std::string_view value = reader.skip();
        writer_.write(value.data(), value.size());
    }

    // `initial` is the default of the enclosing field, or empty.
    void convert_value(Reader& reader, const Type& declared, const Type* older,
                       std::string_view initial = {}) {
        const Type& newer = unwrap_optional(declared);
        const Item::Type item_type = reader.peek_type();
        if (item_type == Item::kNil && lost_field_ && declared.kind == Kind::optional &&
            older->kind != Kind::optional && older->kind != Kind::nil) {
            reader.skip();
            return write_mistyped("\x92\xa8NoneType\xc0");
        }
        if (older) older = &unwrap_optional(*older);
        if (item_type == Item::kExtension) return convert_extension(reader, newer, older);
        if ((item_type != Item::kArray && item_type != Item::kMap) ||
            (older && older->kind != newer.kind))
            return copy_value(reader);
        const Nesting nesting(depth_);
        if (item_type == Item::kArray) return convert_array(reader, newer, older);
        if (newer.kind == Kind::structure || newer.kind == Kind::variant)
            return older ? restore_fields(reader, newer, *older, initial)
                         : rename_fields(reader, newer);
        if (newer.kind != Kind::map && newer.kind != Kind::list) return copy_value(reader);
        // A list in the state can be wrapped in a map, whose key is the list's maximum length.
        const bool is_map = newer.kind == Kind::map;
        const size_t count = reader.read_size(Item::kMap);
        writer_.begin_map(count);
        for (size_t i = 0; i < 2 * count; ++i) {
            convert_value(reader, is_map ? *newer.items[i % 2] : newer,
                          is_map && older ? older->items[i % 2] : older);
        }
    }

    void write_mistyped(std::string_view contents) {
        msgpack::packer<Writer>(writer_).pack_ext(contents.size(), 2);
        writer_.write(contents.data(), contents.size());
    }

    // The elements of a container of the wrong class have their declared types.
    void convert_extension(Reader& reader, const Type& newer, const Type* older) {
        const std::string_view contents = view_mistyped(Reader(reader).read());
        if (contents.empty()) return copy_value(reader);
        Reader inner(contents);
        inner.read_size(Item::kArray);
        inner.skip();
        const Item::Type type = inner.peek_type();
        if (!(type == Item::kArray && newer.kind == Kind::list) &&
            !(type == Item::kMap && newer.kind == Kind::map))
            return copy_value(reader);
        reader.skip();
        std::string converted(contents.substr(0, contents.size() - inner.rest().size()));
        converted += Converter(lost_field_, depth_).convert(inner.skip(), newer, older);
        write_mistyped(converted.append(inner.rest()));
    }

    void convert_array(Reader& reader, const Type& newer, const Type* older) {
        const size_t count = reader.read_size(Item::kArray);
        writer_.begin_array(count);
        for (size_t i = 0; i < count; ++i) {
            const Type* inner = find_element_type(newer, i);
            const Type* older_inner = older ? find_element_type(*older, i) : nullptr;
            inner && (!older || older_inner) ? convert_value(reader, *inner, older_inner)
                                             : copy_value(reader);
        }
    }

    using EncodedFields = std::vector<std::pair<std::string_view, std::string_view>>;

    static EncodedFields split_fields(Reader& reader) {
        EncodedFields fields;
        for (size_t count = reader.read_size(Item::kMap); count > 0; --count) {
            const std::string_view name = reader.read_string();
            fields.emplace_back(name, reader.skip());
        }
        return fields;
    }

    void rename_fields(Reader& reader, const Type& newer) {
        EncodedFields fields = split_fields(reader);
        std::erase_if(fields,
                      [&newer](const auto& field) { return newer.has_dropped(field.first); });
        writer_.begin_map(fields.size());
        for (const auto& [name, value] : fields) {
            const Field* field = newer.find_field(name);
            Reader inner(value);
            writer_.write_string(field ? field->name : name);
            field ? convert_value(inner, *field->type, nullptr) : copy_value(inner);
        }
    }

    // The default of a structure, `initial`, can override the defaults of its fields.
    static std::string_view find_default(const Field& field, std::string_view initial) {
        if (Reader reader(initial); !initial.empty() && reader.peek_type() == Item::kMap) {
            for (const auto& [name, value] : split_fields(reader))
                if (name == field.name) return value;
        }
        return field.default_value;
    }

    // Python converts the default 0 of a float in an argument, but keeps it in the state.
    static bool is_default(std::string_view value, const Field& field, std::string_view initial) {
        if (field.default_value.empty()) return !field.may_be_absent;
        if (value == field.default_value || value == find_default(field, initial)) return true;
        const Item actual = Reader(value).read(), expected = Reader(field.default_value).read();
        return actual.type == Item::kFloat &&
               (expected.type == Item::kUnsigned || expected.type == Item::kNegative) &&
               std::bit_cast<double>(actual.number) == double(int64_t(expected.number));
    }

    // A new alternative is kept.
    void restore_fields(Reader& reader, const Type& newer, const Type& older,
                        std::string_view initial) {
        const Reader start = reader;
        const EncodedFields fields = split_fields(reader);
        std::vector<std::tuple<const Field*, const Field*, std::string_view>> kept;
        for (const Field& older_field : older.fields) {
            const Field* field = newer.find_field(older_field.name);
            if (!field) continue;
            const auto found =
                std::ranges::find(fields, field->name, &EncodedFields::value_type::first);
            if (found != fields.end()) kept.emplace_back(&older_field, field, found->second);
        }
        if (kept.empty() && newer.kind == Kind::variant) return copy_value(reader = start);
        for (const auto& [name, value] : fields) {
            if (!lost_field_ || kept.size() == fields.size()) break;
            const Field* field = newer.find_field(name);
            const auto is_kept = [field](const auto& item) { return std::get<1>(item) == field; };
            if (field && std::ranges::none_of(kept, is_kept) && !is_default(value, *field, initial))
                *lost_field_ = newer.name + "." + field->name;
        }
        if (older.format == "ordered")
            std::ranges::sort(kept, {}, [](const auto& item) { return std::get<2>(item).data(); });
        writer_.begin_map(kept.size());
        for (const auto& [older_field, field, value] : kept) {
            Reader inner(value);
            writer_.write_string(older_field->name);
            convert_value(inner, *field->type, older_field->type, find_default(*field, initial));
        }
    }

    Writer writer_;
    std::string* const lost_field_;
    int depth_;
};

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
            elements.write_string(name);
            if (const Field* field = type.find_field(name)) {
                given.insert(field);
                inner = field->type;
            }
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
    is_array ? writer.begin_array(count) : writer.begin_map(count);
    writer.buffer() += elements.buffer();
}

}  // namespace

Comparison compare_types(const Type& older, const Type& newer, const std::string& path) {
    return Comparer().compare(older, newer, path);
}

bool has_former_names(const Type& type) {
    std::set<const Type*> visited{&type};
    for (std::vector<const Type*> pending{&type}; !pending.empty();) {
        const Type& current = *pending.back();
        pending.pop_back();
        if (!current.dropped_names.empty()) return true;
        std::vector<const Type*> parts = current.items;
        for (const Field& field : current.fields) {
            if (!field.former_names.empty()) return true;
            parts.push_back(field.type);
        }
        for (const Type* part : parts)
            if (visited.insert(part).second) pending.push_back(part);
    }
    return false;
}

std::string find_unknown_part(std::string_view value, const Type& older) {
    Reader reader(value);
    return find_unknown_part(reader, older);
}

std::string convert_to_newer(std::string_view value, const Type& newer) {
    return Converter().convert(value, newer, nullptr);
}

std::string convert_to_older(std::string_view value, const Type& newer, const Type& older) {
    return Converter().convert(value, newer, &older);
}

std::string convert_state_to_older(std::string_view value, const Type& newer, const Type& older,
                                   std::string& lost_field) {
    return Converter(&lost_field).convert(value, newer, &older);
}

std::string add_defaults(std::string_view value, const Type& type) {
    Reader reader(value);
    Writer writer;
    write_with_defaults(reader, &type, writer);
    reader.require_end();
    return std::move(writer.buffer());
}

}  // namespace assent::schema
