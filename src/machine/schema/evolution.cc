#include "machine/schema/evolution.h"

#include <fmt/format.h>

#include <algorithm>
#include <deque>
#include <map>
#include <set>
#include <tuple>

namespace assent::schema {

namespace {

using detail::Item;
using detail::Nesting;
using detail::Reader;
using detail::Writer;

// ---- Comparing types

// Fails unless `target` has every value of `source` with the same meaning, apart from its parts.
Result<void> check_values(const Type& source, const Type& target) {
    const auto name = [](const Type& type) {
        return type.format.empty() ? std::string(name_kind(type.kind)) : type.format;
    };
    if (source.kind != target.kind || source.format != target.format)
        return Error{fmt::format("{} and {} differ", name(source), name(target))};
    for (const Enumerator& enumerator : source.enumerators) {
        const auto found =
            std::ranges::find(target.enumerators, enumerator.name, &Enumerator::name);
        if (found == target.enumerators.end() || found->value != enumerator.value)
            return Error{fmt::format("the enumerator '{}' is missing or has another value",
                                     enumerator.name)};
    }
    for (const Field& alternative : source.fields)
        if (source.kind == Kind::variant && !target.find_field(alternative.name))
            return Error{fmt::format("the alternative '{}' is missing", alternative.name)};
    if (source.items.size() != target.items.size() || target.min > source.min ||
        (target.max && (!source.max || source.max > target.max)) || source.bits > target.bits ||
        (source.mask.value_or(UINT64_MAX) & ~target.mask.value_or(UINT64_MAX)))
        return Error{"its range or its size differs"};
    return {};
}

std::string extend_path(const std::string& path, const Field& field) {
    constexpr size_t kMaxPathBytes = 400;
    return (path.empty() ? field.name : path + "." + field.name).substr(0, kMaxPathBytes);
}

// A path consists of the names of fields and alternatives, and passes through containers.
class Comparer {
  public:
    Comparer(Change permitted, const std::vector<std::string>& discards)
        : permitted_(permitted), discards_(discards) {}

    Result<void> compare(const Type& source, const Type& target, const std::string& root) {
        add_pair(source, target, root);
        for (; !pending_.empty(); pending_.pop_front()) {
            const auto& [from, to, path] = pending_.front();
            if (Result<void> compared = compare_pair(*from, *to, path); !compared) return compared;
        }
        for (const std::string& path : discards_) {
            if (discarded_[path] == 1) continue;
            return Error{fmt::format("the discarded field '{}' {}", path,
                                     discarded_[path] ? "names several fields" : "does not exist")};
        }
        return {};
    }

  private:
    // Types can be recursive, so each pair is visited once, except on the way to a discarded field.
    void add_pair(const Type& source, const Type& target, const std::string& path) {
        const bool has_discard = std::ranges::any_of(discards_, [&](const std::string& discard) {
            return discard.starts_with(path + ".");
        });
        if (visited_.emplace(&source, &target, has_discard ? path : "").second)
            pending_.emplace_back(&source, &target, path);
    }

    Result<void> compare_pair(const Type& source, const Type& target, const std::string& path) {
        const bool is_exact = permitted_ == Change::none;
        if (target.kind == Kind::optional && source.kind != Kind::optional && !is_exact)
            return compare_pair(source, *target.items[0], path);
        Result<void> checked = check_values(source, target);
        if (checked && is_exact) checked = check_values(target, source);
        if (!checked)
            return Error{fmt::format("'{}' has another type ({})", path, checked.error())};
        if (source.kind == Kind::structure) return compare_fields(source, target, path);
        for (size_t i = 0; i < source.items.size(); ++i)
            add_pair(*source.items[i], *target.items[i], path);
        for (const Field& alternative : source.fields)
            if (const Field* kept = target.find_field(alternative.name))
                add_pair(*alternative.type, *kept->type, extend_path(path, alternative));
        return {};
    }

    Result<void> compare_fields(const Type& source, const Type& target, const std::string& path) {
        const auto fail = [&path](const Field& field, const char* problem) {
            return Error{fmt::format("the field '{}' {}", extend_path(path, field), problem)};
        };
        const auto is_discarded = [&](const Field& field) {
            return std::ranges::contains(discards_, extend_path(path, field));
        };
        for (const Field& field : source.fields) {
            if (is_discarded(field)) {
                ++discarded_[extend_path(path, field)];
            } else if (!target.find_field(field.name) && permitted_ != Change::dropped_fields) {
                return fail(field, "would be lost");
            }
        }
        for (const Field& field : target.fields) {
            const Field* from = is_discarded(field) ? nullptr : source.find_field(field.name);
            if (from) add_pair(*from->type, *field.type, extend_path(path, field));
            if (from && permitted_ == Change::none &&
                (from - source.fields.data() != &field - target.fields.data() ||
                 from->has_default != field.has_default ||
                 from->may_be_absent != field.may_be_absent))
                return fail(field, "has moved, or has gained or lost its default");
            if (from && (field.may_be_absent || !from->may_be_absent)) continue;
            if (permitted_ == Change::dropped_fields) return fail(field, "is missing");
            if (permitted_ != Change::added_fields) return fail(field, "is new");
            // The class's constructor initializes the fields of the state itself.
            if (!field.has_default && !path.empty()) return fail(field, "needs a constant default");
        }
        return {};
    }

    const Change permitted_;
    const std::vector<std::string>& discards_;
    // The number of fields that each of `discards_` has matched.
    std::map<std::string, int> discarded_;
    std::deque<std::tuple<const Type*, const Type*, std::string>> pending_;
    std::set<std::tuple<const Type*, const Type*, std::string>> visited_;
};

Result<void> check_same_method(const Method& recorded, const Method& own) {
    if (recorded.is_query != own.is_query || recorded.is_internal != own.is_internal)
        return Error{"it is another kind of method"};
    const auto is_same = [](const Field& first, const Field& second) {
        return first.name == second.name && first.has_default == second.has_default;
    };
    if (!std::ranges::equal(recorded.parameters.fields, own.parameters.fields, is_same))
        return Error{"its parameters differ"};
    if (Result<void> same = check_parameters(recorded, own, Change::none); !same) return same;
    return check_change(*recorded.result, *own.result, Change::none, "result");
}

// Fails if scripts, which pass their arguments by position or rely on defaults, would be refused.
Result<void> check_untyped_caller(const Method& older, const Method& newer) {
    const size_t stable_count = count_stable_parameters(older, newer);
    for (size_t i = 0; const Field& parameter : older.parameters.fields) {
        if (i++ == stable_count) {
            return Error{fmt::format("the parameter '{}' has moved, which breaks calls by position",
                                     parameter.name)};
        }
        if (parameter.has_default && !newer.parameters.find_field(parameter.name)->has_default)
            return Error{fmt::format("the parameter '{}' has lost its default", parameter.name)};
    }
    return {};
}

// ---- Checking values

// Reads one value, unless it returns a name.
std::string find_omitted_field(Reader& reader, const Type* declared_older,
                               const Type* declared_newer) {
    const Item::Type item_type = reader.peek_type();
    if (!declared_older || !declared_newer ||
        (item_type != Item::kArray && item_type != Item::kMap)) {
        reader.skip();
        return {};
    }
    const Type &older = *unwrap_optional(declared_older), &newer = *unwrap_optional(declared_newer);
    const Nesting nesting(reader.depth);
    std::set<std::string_view> given;
    std::string omitted;
    for (size_t i = 0, count = reader.read_size(item_type); i < count && omitted.empty(); ++i) {
        if (item_type == Item::kArray) {
            omitted =
                find_omitted_field(reader, find_item_type(&older, i), find_item_type(&newer, i));
        } else if (older.kind == Kind::map && newer.kind == Kind::map) {
            for (size_t part = 0; part < 2 && omitted.empty(); ++part)
                omitted = find_omitted_field(reader, older.items[part], newer.items[part]);
        } else {
            const std::string_view name = *given.insert(Reader(reader.skip()).read().bytes).first;
            const Field *from = older.find_field(name), *to = newer.find_field(name);
            omitted =
                find_omitted_field(reader, from ? from->type : nullptr, to ? to->type : nullptr);
        }
    }
    if (!omitted.empty() || older.kind != Kind::structure) return omitted;
    for (const Field& field : newer.fields)
        if (!older.find_field(field.name) && !given.contains(field.name)) return field.name;
    return {};
}

// ---- Completing values

void write_with_defaults(Reader& reader, const Type* declared, Writer& writer) {
    const Item::Type item_type = reader.peek_type();
    if (!declared || (item_type != Item::kArray && item_type != Item::kMap))
        return void(writer.buffer() += reader.skip());
    const Type& type = *unwrap_optional(declared);
    const Nesting nesting(reader.depth);
    const bool is_array = item_type == Item::kArray;
    size_t count = reader.read_size(item_type);
    Writer elements;
    std::set<const Field*> given;
    for (size_t i = 0; i < count; ++i) {
        const Type* inner = nullptr;
        if (is_array) {
            inner = find_item_type(&type, i);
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

Result<void> check_change(const Type& source, const Type& target, Change permitted,
                          const std::string& path, const std::vector<std::string>& discards) {
    return Comparer(permitted, discards).compare(source, target, path);
}

Result<void> check_same_version(const Schema& recorded, const Schema& own) {
    for (const Method& method : own.methods())
        if (!method.is_query && !recorded.find_method(method.name))
            return Error{fmt::format("the command '{}' is new", method.name)};
    for (const Method& method : recorded.methods()) {
        const Method* found = own.find_method(method.name);
        if (!found && method.is_query) continue;
        if (!found) return Error{fmt::format("the command '{}' is missing", method.name)};
        if (const Result<void> same = check_same_method(method, *found); !same)
            return Error{fmt::format("the method '{}' has changed: {}", method.name, same.error())};
    }
    if (recorded.handlers() != own.handlers()) return Error{"it has other event handlers"};
    return check_change(recorded.state(), own.state(), Change::none, "");
}

Result<void> check_carry_over(const Schema& older, const Schema& newer, bool has_handler) {
    std::vector<std::string> discards = newer.discards();
    for (const std::string& handler : older.handlers()) {
        if (std::erase(discards, handler) || std::ranges::contains(newer.handlers(), handler))
            continue;
        return Error{
            fmt::format("it lacks the handler '{}'. Keep the handler, or discard that name",
                        handler)};
    }
    Result<void> checked =
        check_change(older.state(), newer.state(), Change::added_fields, "", discards);
    if (!checked) {
        return Error{
            checked.error() +
            ". Keep the field and its type. Otherwise, discard its path, and copy any value "
            "that is still needed in an upgrade handler"};
    }
    // A field that is renamed or retyped would silently return to its default.
    if (!discards.empty() && !has_handler)
        checked = check_change(older.state(), newer.state(), Change::widening, "", discards);
    if (checked) return {};
    return Error{
        fmt::format("it discards '{}' and {}, but it has no upgrade handler. Register one with "
                    "on_upgrade, which may be empty if the default is correct",
                    discards[0], checked.error())};
}

Result<void> check_parameters(const Method& older, const Method& newer, Change permitted) {
    for (const Field& parameter : older.parameters.fields) {
        const Field* kept = newer.parameters.find_field(parameter.name);
        if (!kept) return Error{fmt::format("the parameter '{}' no longer exists", parameter.name)};
        Result<void> checked = check_change(*parameter.type, *kept->type, permitted, kept->name);
        if (!checked) return checked;
    }
    for (const Field& parameter : newer.parameters.fields)
        if (!older.parameters.find_field(parameter.name) && parameter.implied_value().empty())
            return Error{fmt::format("the new parameter '{}' has no default", parameter.name)};
    return {};
}

// A client that reads a record, changes it and stores it would reset each field that it does not
// know. Only the arguments of a query may therefore gain fields.
Result<void> check_older_caller(const Method& older, const Method& newer) {
    if (older.is_query != newer.is_query || newer.is_internal)
        return Error{"it is another kind of method"};
    const Change permitted = older.is_query ? Change::added_fields : Change::widening;
    Result<void> checked = check_parameters(older, newer, permitted);
    if (!checked || older.result->kind == Kind::nil) return checked;
    return check_change(*newer.result, *older.result, Change::dropped_fields, "result");
}

Result<void> check_newer_caller(const Method& older, const Method& newer) {
    for (const Field& parameter : older.parameters.fields) {
        const Field* kept = newer.parameters.find_field(parameter.name);
        if (!kept) continue;
        Result<void> checked =
            check_change(*parameter.type, *kept->type, Change::added_fields, kept->name);
        if (!checked) return checked;
    }
    if (newer.result->kind == Kind::nil) return {};
    return check_change(*older.result, *newer.result, Change::added_fields, "result");
}

size_t count_stable_parameters(const Method& older, const Method& newer) {
    const auto is_stable = [](const Field& from, const Field& to) {
        return from.name == to.name &&
               check_change(*from.type, *to.type, Change::added_fields, from.name);
    };
    const std::vector<Field>& parameters = older.parameters.fields;
    return size_t(std::ranges::mismatch(parameters, newer.parameters.fields, is_stable).in1 -
                  parameters.begin());
}

std::vector<std::string> list_broken_methods(const Schema& older, const Schema& newer) {
    std::vector<std::string> broken;
    for (const Method& method : older.methods()) {
        if (method.is_internal) continue;
        const Method* kept = newer.find_method(method.name);
        Result<void> checked = Error{"the method no longer exists"};
        if (kept) checked = check_older_caller(method, *kept);
        if (checked) checked = check_untyped_caller(method, *kept);
        if (!checked) broken.push_back(method.name + ": " + checked.error());
    }
    return broken;
}

std::string find_omitted_field(std::string_view value, const Type& older, const Type& newer) {
    Reader reader(value);
    return find_omitted_field(reader, &older, &newer);
}

std::string add_defaults(std::string_view value, const Type& type) {
    Reader reader(value);
    Writer writer;
    write_with_defaults(reader, &type, writer);
    reader.require_end();
    return std::move(writer.buffer());
}

}  // namespace assent::schema
