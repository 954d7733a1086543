#include "machine/runtime/arguments.h"

#include <fmt/format.h>

#include <algorithm>
#include <cmath>
#include <map>
#include <utility>

#include "machine/runtime/hash.h"

namespace assent::machine {

namespace {

using detail::Item;
using detail::Reader;
using schema::EncodingError;
using schema::Field;
using schema::Kind;

using ArgumentValues = std::vector<std::string_view>;

std::string join_arguments(const ArgumentValues& values, const schema::Method& method) {
    detail::Writer writer;
    writer.begin_array(values.size());
    for (size_t i = 0; i < values.size(); ++i) {
        const Field& parameter = method.parameters.fields[i];
        const std::string_view value = values[i].empty() ? parameter.implied_value() : values[i];
        if (value.empty())
            throw EncodingError(fmt::format("the parameter '{}' needs a value", parameter.name));
        writer.buffer() += value;
    }
    return std::move(writer.buffer());
}

class MeaningHasher {
  public:
    // Returns 0 if the value equals `implied`, which is the field's default or is empty.
    uint64_t hash_field(Reader& reader, const Field& field, std::string_view implied) {
        const uint64_t hash = hash_value(reader, field.type);
        if (!implied.empty()) {
            const auto [known, is_new] = default_hashes_.try_emplace(&field);
            if (Reader inner(implied); is_new) known->second = hash_value(inner, field.type);
            if (known->second == hash) return 0;
        }
        return hash_bytes(field.name, hash);
    }

  private:
    // `type` is null if it is unknown. The seeds 1 to 8 distinguish the kinds of value.
    uint64_t hash_value(Reader& reader, const schema::Type* type) {
        type = unwrap_optional(type);
        const detail::Nesting nesting(depth_);
        const Item item = reader.read();
        switch (item.type) {
            case Item::kNil: return hash_number(0, 1);
            case Item::kBool: return hash_number(item.number, 2);
            case Item::kUnsigned: return hash_number(item.number, 3);
            case Item::kNegative: return hash_number(item.number, 4);
            case Item::kFloat: {
                const auto number = std::bit_cast<double>(item.number);
                if (std::abs(number) < 0x1p63 && double(int64_t(number)) == number)
                    return hash_number(uint64_t(int64_t(number)), number < 0 ? 4 : 3);
                return hash_number(item.number, 5);
            }
            case Item::kArray: return hash_number(hash_array(reader, item.number, type), 6);
            case Item::kMap: return hash_number(hash_map(reader, item.number, type), 7);
            default: return hash_bytes(item.bytes, 8);
        }
    }

    uint64_t hash_array(Reader& reader, size_t count, const schema::Type* type) {
        std::vector<uint64_t> hashes;
        for (size_t i = 0; i < count; ++i) {
            const bool is_typed = type && !type->items.empty();
            hashes.push_back(
                hash_value(reader, is_typed ? type->items[i % type->items.size()] : nullptr));
        }
        if (type && (type->format == "set" || type->format == "multiset"))
            std::ranges::sort(hashes);
        if (type && type->format == "set")
            hashes.erase(std::unique(hashes.begin(), hashes.end()), hashes.end());
        uint64_t hash = 0;
        for (const uint64_t element : hashes) hash = hash_number(element, hash);
        return hash;
    }

    uint64_t hash_map(Reader& reader, size_t count, const schema::Type* type) {
        const bool is_map = type && type->kind == Kind::map;
        uint64_t sum = 0;
        for (; count > 0; --count) {
            const Field* field = type ? type->find_field(Reader(reader).read().bytes) : nullptr;
            const uint64_t key = hash_value(reader, is_map ? type->items[0] : nullptr);
            sum += field ? hash_field(reader, *field, field->default_value)
                         : hash_number(hash_value(reader, is_map ? type->items[1] : nullptr), key);
        }
        return sum;
    }

    std::map<const Field*, uint64_t> default_hashes_;
    int depth_ = 0;
};

}  // namespace

ArgumentValues split_arguments(std::string_view arguments, const schema::Method& method) {
    ArgumentValues values(method.parameters.fields.size());
    Reader reader(arguments);
    const size_t count = reader.read_size(Item::kArray);
    if (count > values.size()) throw EncodingError("the call has too many arguments");
    for (size_t i = 0; i < count; ++i) values[i] = reader.skip();
    reader.require_end();
    return values;
}

std::string order_arguments(std::string_view named, const schema::Method& method) {
    ArgumentValues values(method.parameters.fields.size());
    Reader reader(named);
    for (size_t count = reader.read_size(Item::kMap); count > 0; --count) {
        const std::string_view name = reader.read_string();
        const Field* field = method.parameters.find_field(name);
        if (!field ||
            !std::exchange(values[size_t(field - method.parameters.fields.data())], reader.skip())
                 .empty())
            throw EncodingError(
                fmt::format("the parameter '{}' is unknown or repeated", name.substr(0, 64)));
    }
    reader.require_end();
    return join_arguments(values, method);
}

// An omitted argument keeps the default that its sender knows. The default of a parameter that a
// newer version adds stands for the older behaviour, unless that parameter replaces another.
std::string translate_arguments(std::string_view arguments, const schema::Method& source,
                                const schema::Method& target) {
    const ArgumentValues given = split_arguments(arguments, source);
    ArgumentValues values(target.parameters.fields.size());
    const Field* dropped = nullptr;
    const auto refuse = [](const Field& parameter) {
        throw EncodingError(fmt::format("no parameter corresponds to '{}'", parameter.name));
    };
    for (size_t i = 0; i < given.size(); ++i) {
        const Field& parameter = source.parameters.fields[i];
        if (const Field* counterpart = target.parameters.find_field(parameter.name)) {
            values[size_t(counterpart - target.parameters.fields.data())] =
                given[i].empty() ? parameter.implied_value() : given[i];
        } else if (!given[i].empty()) {
            if (given[i] != parameter.implied_value()) refuse(parameter);
            dropped = &parameter;
        }
    }
    if (dropped && std::ranges::contains(values, std::string_view())) refuse(*dropped);
    return join_arguments(values, target);
}

uint64_t hash_meaning(std::string_view arguments, const schema::Method& method) {
    const ArgumentValues values = split_arguments(arguments, method);
    MeaningHasher hasher;
    uint64_t sum = 0;
    for (size_t i = 0; i < values.size(); ++i) {
        const Field& parameter = method.parameters.fields[i];
        if (Reader reader(values[i]); !values[i].empty())
            sum += hasher.hash_field(reader, parameter, parameter.implied_value());
    }
    return hash_bytes(method.name, sum);
}

}  // namespace assent::machine
