// Converts between C++ values and MessagePack. This file is not part of the public interface.
#ifndef ASSENT_DETAIL_ENCODING_HPP
#define ASSENT_DETAIL_ENCODING_HPP

#include <assent/detail/names.hpp>
#include <assent/detail/wire.hpp>
#include <assent/json.hpp>

#include <algorithm>
#include <array>
#include <chrono>
#include <cmath>
#include <cstddef>
#include <limits>
#include <memory>
#include <optional>
#include <tuple>
#include <type_traits>
#include <utility>
#include <variant>
#include <vector>

// <assent/machine.hpp> explains this macro.
#define ASSENT_FIELDS(...)                                                                      \
    friend struct ::assent::detail::Fields;                                                     \
    [[maybe_unused]] static constexpr const char* assent_field_names() { return #__VA_ARGS__; } \
    [[maybe_unused]] auto assent_fields() { return std::tie(__VA_ARGS__); }                     \
    [[maybe_unused]] auto assent_fields() const { return std::tie(__VA_ARGS__); }

namespace assent::detail {

// Reaches the members that ASSENT_FIELDS declares, even if they are private.
struct Fields {
    template <typename T> static auto tie(T& object) -> decltype(object.assent_fields()) {
        return object.assent_fields();
    }

    template <typename T> static constexpr auto split_names() {
        std::array<std::string_view, std::tuple_size_v<decltype(tie(std::declval<T&>()))>> names;
        const std::string_view list = T::assent_field_names();
        size_t end = 0;
        for (std::string_view& name : names) {
            size_t start = end;
            while (list[start] == ' ' || list[start] == ',') ++start;
            for (end = start; end < list.size() && list[end] != ' ' && list[end] != ',';) ++end;
            name = list.substr(start, end - start);
        }
        return names;
    }
};

template <typename T> inline constexpr auto kFieldNames = Fields::split_names<T>();

template <typename T, template <typename...> class Template> inline constexpr bool kIsA = false;
template <template <typename...> class Template, typename... Arguments>
inline constexpr bool kIsA<Template<Arguments...>, Template> = true;

// The address of this variable identifies a type.
template <typename T> inline char type_key = 0;

template <typename T>
concept Converted = requires(const T& value) {
    Converter<T>::encode(value);
};
template <typename T>
using ConvertedTo = std::remove_cvref_t<decltype(Converter<T>::encode(std::declval<const T&>()))>;
template <typename T>
concept Nil = std::is_same_v<T, std::monostate>;
template <typename T>
concept Variant = kIsA<T, std::variant>;
template <typename T>
concept JsonValue = std::is_same_v<T, Json>;
template <typename T>
concept Struct = requires(T& value) {
    Fields::tie(value);
};
template <typename T>
concept Floating = std::is_same_v<T, float> || std::is_same_v<T, double>;
template <typename T>
concept Character = std::is_same_v<T, char> || std::is_same_v<T, wchar_t>;
template <typename T>
concept Integer =
    std::is_integral_v<T> && !std::is_same_v<T, bool> && !Character<T> && sizeof(T) <= 8;
template <typename T>
concept String = std::is_same_v<T, std::string>;
template <typename T>
concept ByteVector =
    std::is_same_v<T, std::vector<std::byte>> || std::is_same_v<T, std::vector<uint8_t>>;
template <typename T>
concept Optional = kIsA<T, std::optional>;
template <typename T>
concept Duration = kIsA<T, std::chrono::duration>;
template <typename T>
concept TimePoint = kIsA<T, std::chrono::time_point>;
template <typename T>
concept Tuple = kIsA<T, std::tuple> || kIsA<T, std::pair>;
template <typename T>
concept Array = std::is_same_v<T, std::array<typename T::value_type, std::tuple_size<T>::value>>;
template <typename T>
concept Sequence = requires(T& value) {
    value.push_back(std::declval<typename T::value_type>());
};
template <typename T>
concept Associative = requires {
    typename T::key_type;
};
template <typename T>
concept Map = Associative<T> && requires {
    typename T::mapped_type;
};
template <typename T>
concept Unordered = Associative<T> && requires {
    typename T::hasher;
};
template <typename T>
concept UniqueKeys = requires(T& value) {
    value.insert(std::declval<typename T::value_type>()).second;
};

template <typename T> constexpr void reject_type() {
    constexpr bool is_pointer = std::is_pointer_v<T> || requires { typename T::element_type; };
    static_assert(
        !is_pointer,
        "assent cannot encode a pointer, because an address is valid in only one process. "
        "Store the value itself, a std::optional, or a key that identifies the value.");
    static_assert(!Character<T>,
                  "assent cannot encode a plain char, because its sign depends on the CPU. Use "
                  "int8_t, uint8_t or std::string, also as the underlying type of an enum.");
    static_assert(is_pointer || Character<T>,
                  "assent cannot encode this type. Add ASSENT_FIELDS(...) to a struct of your own, "
                  "specialize assent::Converter, or use a number, an enum, std::string, "
                  "std::optional, std::variant, std::pair, std::tuple, a std::chrono type or a "
                  "standard container.");
}

// Returns the name under which a variant stores an alternative of the type T.
template <typename T> constexpr std::string_view name_alternative() {
    if constexpr (requires { Converter<T>::format; }) {
        return Converter<T>::format;
    } else if constexpr (Converted<T> || Struct<T> || JsonValue<T> || std::is_enum_v<T>) {
        return name_class<T>();
    } else if constexpr (Duration<T> || TimePoint<T>) {
        return Duration<T> ? "duration" : "time";
    } else if constexpr (std::is_arithmetic_v<T>) {
        return Integer<T> ? "int" : Floating<T> ? "float" : "bool";
    } else if constexpr (String<T> || ByteVector<T>) {
        return String<T> ? "str" : "bytes";
    } else {
        return Nil<T> ? "nil" : Tuple<T> ? "tuple" : Map<T> ? "map" : "list";
    }
}

template <typename T> inline constexpr bool kCanBeNil = Nil<T> || Optional<T> || JsonValue<T>;
template <typename... Types>
inline constexpr bool kCanBeNil<std::variant<Types...>> = (Nil<Types> || ...);

template <typename... Types> constexpr void check_alternatives(const std::variant<Types...>*) {
    constexpr auto count_name = [](std::string_view name) {
        return (size_t{name_alternative<Types>() == name} + ...);
    };
    static_assert((count_name(name_alternative<Types>()) + ...) == sizeof...(Types),
                  "two alternatives of a variant have the same name, for example two integer "
                  "types. Wrap each in a struct of its own.");
    static_assert(!((Variant<Types> || Optional<Types>) || ...),
                  "an alternative of a variant must not be a variant or an optional. Use "
                  "std::monostate for an absent value.");
}

// Other languages cannot represent a value that is not an enumerator.
template <typename E> void require_enumerator(E value) {
    const auto& enumerators = list_enumerators<E>();
    for (const Enumerator<E>& enumerator : enumerators)
        if (enumerator.value == value) return;
    if (enumerators.empty()) return;
    const auto number = +static_cast<std::underlying_type_t<E>>(value);
    const bool was_searched = std::cmp_greater_equal(number, -16) && std::cmp_less(number, 256);
    throw EncodingError(std::to_string(number) + " is not an enumerator of " +
                        std::string(name_class<E>()) +
                        (was_searched ? "" : ", or assent::Converter does not list it"));
}

// ---- Encoding

template <typename T> void encode(Writer& writer, const T& value);

// Encodes a part of a value. If that fails, adds the result of `name_place` to the message.
template <typename T, typename NamePlace>
void encode_part(Writer& writer, const T& part, const NamePlace& name_place) try {
    detail::encode(writer, part);
} catch (const EncodingError& error) {
    // The path of a deeply nested value would displace the cause from the message.
    constexpr int kMaxNamedDepth = 12;
    if (writer.depth > kMaxNamedDepth) throw;
    error.throw_within(name_place());
}

template <typename K> std::string name_key(const K& key, size_t position) {
    if constexpr (String<K>) {
        if (key.size() <= 64 && is_utf8(key)) return "key '" + key + "'";
    } else if constexpr (Integer<K>) {
        return "key " + std::to_string(+key);
    }
    return "element " + std::to_string(position);
}

// An element of an unordered container with the encoded bytes by which it is sorted.
template <typename T> struct SortedElement {
    std::string key;
    typename T::const_iterator position;
};

// Returns the elements in an order that depends only on their values.
template <Unordered T> std::vector<SortedElement<T>> sort_elements(const T& container, int depth) {
    std::vector<SortedElement<T>> elements;
    elements.reserve(container.size());
    for (auto position = container.begin(); position != container.end(); ++position) {
        Writer key;
        key.depth = depth;
        if constexpr (Map<T>) {
            detail::encode(key, position->first);
            if constexpr (!UniqueKeys<T>) detail::encode(key, position->second);
        } else {
            detail::encode(key, *position);
        }
        elements.push_back({std::move(key.buffer()), position});
    }
    std::sort(elements.begin(), elements.end(),
              [](const auto& a, const auto& b) { return a.key < b.key; });
    return elements;
}

template <typename T> void encode_container(Writer& writer, const T& container) {
    const Nesting nesting(writer.depth);
    size_t position = 0;
    const auto encode_element = [&writer, &position](const typename T::value_type& element) {
        ++position;
        if constexpr (Map<T>) {
            detail::encode(writer, element.first);
            detail::encode_part(writer, element.second,
                                [&] { return detail::name_key(element.first, position); });
        } else {
            detail::encode_part(writer, element,
                                [&] { return "element " + std::to_string(position); });
        }
    };
    if constexpr (Map<T>) {
        writer.begin_map(container.size());
    } else {
        writer.begin_array(container.size());
    }
    if constexpr (Unordered<T>) {
        for (const auto& element : detail::sort_elements(container, writer.depth))
            encode_element(*element.position);
    } else {
        for (const auto& element : container) encode_element(element);
    }
}

template <Variant T> void encode_variant(Writer& writer, const T& value) {
    check_alternatives(static_cast<T*>(nullptr));
    std::visit(
        [&writer]<typename A>(const A& alternative) {
            const Nesting nesting(writer.depth);
            if constexpr (!Nil<A>) {
                writer.begin_map(1);
                writer.write_string(name_alternative<A>());
            }
            detail::encode(writer, alternative);
        },
        value);
}

template <typename T> void encode(Writer& writer, const T& value) {
    if constexpr (Converted<T>) {
        try {
            detail::encode(writer, Converter<T>::encode(value));
        } catch (const std::bad_alloc&) {
            throw;
        } catch (const std::exception& error) {
            throw EncodingError(error.what());
        }
    } else if constexpr (Nil<T>) {
        writer.write_nil();
    } else if constexpr (Variant<T>) {
        detail::encode_variant(writer, value);
    } else if constexpr (JsonValue<T>) {
        std::visit([&writer](const auto& inner) { detail::encode(writer, inner); },
                   static_cast<const typename T::variant&>(value));
    } else if constexpr (Struct<T>) {
        const Nesting nesting(writer.depth);
        writer.begin_map(kFieldNames<T>.size());
        std::apply(
            [&writer](const auto&... fields) {
                [[maybe_unused]] auto name = kFieldNames<T>.begin();
                [[maybe_unused]] const auto name_field = [&name] {
                    return "field '" + std::string(*name) + "'";
                };
                ((writer.write_string(*name), detail::encode_part(writer, fields, name_field),
                  ++name),
                 ...);
            },
            Fields::tie(value));
    } else if constexpr (std::is_same_v<T, bool>) {
        writer.write_bool(value);
    } else if constexpr (Integer<T> && std::is_signed_v<T>) {
        writer.write_signed(value);
    } else if constexpr (Integer<T>) {
        writer.write_unsigned(value);
    } else if constexpr (Floating<T>) {
        writer.write_double(value);
    } else if constexpr (std::is_enum_v<T>) {
        if (writer.rejects_unknown_enumerators) detail::require_enumerator(value);
        detail::encode(writer, static_cast<std::underlying_type_t<T>>(value));
    } else if constexpr (String<T>) {
        writer.write_string(value);
    } else if constexpr (ByteVector<T>) {
        writer.write_bytes({reinterpret_cast<const char*>(value.data()), value.size()});
    } else if constexpr (Optional<T>) {
        static_assert(
            !kCanBeNil<typename T::value_type>,
            "assent cannot encode nested optionals or an optional Json, because two values would "
            "be encoded as nil");
        if (value) {
            detail::encode(writer, *value);
        } else {
            writer.write_nil();
        }
    } else if constexpr (Duration<T>) {
        detail::encode(writer, value.count());
    } else if constexpr (TimePoint<T>) {
        static_assert(!T::clock::is_steady,
                      "assent cannot encode a time of a steady clock, because it is valid on only "
                      "one host. Use assent::Time and Context::now().");
        detail::encode(writer, value.time_since_epoch());
    } else if constexpr (Tuple<T>) {
        const Nesting nesting(writer.depth);
        writer.begin_array(std::tuple_size_v<T>);
        std::apply([&writer](const auto&... parts) { (detail::encode(writer, parts), ...); },
                   value);
    } else if constexpr (Array<T> || Sequence<T> || Associative<T>) {
        detail::encode_container(writer, value);
    } else {
        reject_type<T>();
    }
}

// ---- Defaults

// Returns whether a value contains the current time, in any unit from seconds to nanoseconds.
inline bool contains_current_time(std::string_view encoded) {
    const double now =
        std::chrono::duration<double>(std::chrono::system_clock::now().time_since_epoch()).count();
    for (Reader reader(encoded); !reader.rest().empty();) {
        const Item item = reader.read();
        const double number = item.type == Item::kFloat ? std::bit_cast<double>(item.number)
                                                        : static_cast<double>(item.number);
        for (const double unit : {1.0, 1e3, 1e6, 1e9})
            if (number / unit > now - 10 && number / unit <= now + 1) return true;
    }
    return false;
}

// Returns the encoded fields of a new object. A field that cannot be encoded is empty.
template <Struct T> std::vector<std::string> sample_fields() {
    std::vector<std::string> values;
    [[maybe_unused]] const auto add = [&values](const auto& field) {
        Writer writer;
        try {
            detail::encode(writer, field);
        } catch (const EncodingError&) {
            writer.buffer().clear();
        }
        values.push_back(std::move(writer.buffer()));
    };
    if constexpr (std::is_default_constructible_v<T>)
        std::apply([&](const auto&... fields) { (add(fields), ...); },
                   Fields::tie(*std::make_unique<T>()));
    values.resize(kFieldNames<T>.size());
    return values;
}

// Returns the encoded default of each field, or an empty string if its initializer evidently is not
// a constant. The values are fixed once per process and are part of the schema, through which the
// runtime handles any remaining differences between replicas.
template <Struct T> const std::vector<std::string>& defaults_of() {
    static const std::vector<std::string> defaults = [] {
        std::vector<std::string> first = sample_fields<T>();
        const std::vector<std::string> second = sample_fields<T>();
        for (size_t i = 0; i < first.size(); ++i)
            if (first[i] != second[i] || contains_current_time(first[i])) first[i].clear();
        return first;
    }();
    return defaults;
}

// ---- Decoding

// Replaces `value` with the next value of the input. The fields of a struct that are absent from
// a result keep their values. Throws EncodingError.
template <typename T> void decode(Reader& reader, T& value);

template <Integer T> T decode_integer(Reader& reader) {
    using Limits = std::numeric_limits<T>;
    const Item item = reader.read();
    const bool is_negative = item.type == Item::kNegative;
    if (item.type != Item::kUnsigned && !(is_negative && Limits::is_signed))
        item.throw_mismatch(Limits::is_signed ? "an integer" : "an unsigned integer");
    const auto as_signed = static_cast<int64_t>(item.number);
    if (is_negative ? as_signed < int64_t{Limits::min()} : item.number > uint64_t{Limits::max()})
        throw EncodingError(
            "expected an integer from " + std::to_string(+Limits::min()) + " to " +
            std::to_string(+Limits::max()) + ", but got " +
            (is_negative ? std::to_string(as_signed) : std::to_string(item.number)));
    return static_cast<T>(item.number);
}

template <Floating T> T decode_floating(Reader& reader) {
    const Item item = reader.read();
    if (item.type == Item::kUnsigned) return static_cast<T>(item.number);
    if (item.type == Item::kNegative) return static_cast<T>(static_cast<int64_t>(item.number));
    if (item.type != Item::kFloat) item.throw_mismatch("a number");
    const auto value = std::bit_cast<double>(item.number);
    const double magnitude = value < 0 ? -value : value;
    if (magnitude > std::numeric_limits<T>::max() &&
        magnitude <= std::numeric_limits<double>::max())
        throw EncodingError("the number is too large for a float");
    return static_cast<T>(value);
}

// Returns the position of the field called `name`. If T has no such field, reads nothing and
// returns the number of fields.
template <Struct T> size_t decode_field(Reader& reader, T& value, std::string_view name) {
    size_t i = 0;
    std::apply(
        [&](auto&... fields) {
            return ((kFieldNames<T>[i] == name ? (detail::decode(reader, fields), true)
                                               : (++i, false)) ||
                    ...);
        },
        Fields::tie(value));
    return i;
}

// Overwrites the result of a field's initializer, which may differ between replicas.
template <Struct T> void decode_default(const Reader& input, T& value, size_t position) try {
    Reader reader(defaults_of<T>()[position]);
    if (reader.rest().empty())
        throw EncodingError(
            "its initializer is not a constant, so the replicas would differ. Provide the value, "
            "or make the initializer a constant");
    reader.rejects_unknown_enumerators = input.rejects_unknown_enumerators;
    detail::decode_field(reader, value, kFieldNames<T>[position]);
} catch (const EncodingError& error) {
    error.throw_within("the omitted field '" + std::string(kFieldNames<T>[position]) + "'");
}

// A result may have more or fewer fields than T. If it has both, a field was probably renamed, and
// its default value must not pass for the result.
template <Struct T> void decode_struct(Reader& reader, T& value) {
    const Nesting nesting(reader.depth);
    std::array<bool, kFieldNames<T>.size()> is_given{};
    size_t known_count = 0;
    std::string_view unknown_name;
    for (size_t count = reader.read_size(Item::kMap); count > 0; --count) {
        const std::string_view name = reader.read_string();
        try {
            const size_t i = detail::decode_field(reader, value, name);
            if (i != is_given.size()) {
                if (!std::exchange(is_given[i], true)) ++known_count;
                continue;
            }
            if (reader.rejects_unknown_fields) throw EncodingError("the struct has no such field");
            unknown_name = name;
            reader.skip();
        } catch (const EncodingError& error) {
            error.throw_within("field '" + std::string(name.substr(0, 64)) + "'");
        }
    }
    if (reader.rejects_unknown_fields && known_count != is_given.size()) {
        for (size_t i = 0; i != is_given.size(); ++i)
            if (!is_given[i]) detail::decode_default(reader, value, i);
    }
    if (!unknown_name.empty() && known_count < kFieldNames<T>.size())
        throw EncodingError("a field of " + std::string(name_class<T>()) +
                            " is missing, and may have been renamed to '" +
                            std::string(unknown_name.substr(0, 64)) + "'");
}

template <typename... Types> void decode_variant(Reader& reader, std::variant<Types...>& value) {
    check_alternatives(static_cast<std::variant<Types...>*>(nullptr));
    if constexpr ((Nil<Types> || ...)) {
        if (reader.peek_type() == Item::kNil)
            return detail::decode(reader, value.template emplace<std::monostate>());
    }
    const Nesting nesting(reader.depth);
    if (reader.read_size(Item::kMap) != 1)
        throw EncodingError("expected a map with one entry, whose key names the alternative");
    const std::string_view name = reader.read_string();
    try {
        if (!((!Nil<Types> && name_alternative<Types>() == name &&
               (detail::decode(reader, value.template emplace<Types>()), true)) ||
              ...))
            throw EncodingError("the variant has no such alternative");
    } catch (const EncodingError& error) {
        error.throw_within("alternative '" + std::string(name.substr(0, 64)) + "'");
    }
}

// Only arguments are checked, because a replica must be able to load every state that it has saved.
template <JsonValue T> void decode_json(Reader& reader, T& value) {
    const auto require = [&reader](bool is_json) {
        if (!is_json && reader.rejects_unknown_enumerators)
            throw EncodingError("a JSON value can contain only finite numbers and UTF-8 strings");
    };
    switch (reader.peek_type()) {
        case Item::kNil: return detail::decode(reader, value.template emplace<std::monostate>());
        case Item::kBool: return detail::decode(reader, value.template emplace<bool>());
        case Item::kUnsigned:
        case Item::kNegative: return detail::decode(reader, value.template emplace<int64_t>());
        case Item::kFloat:
            return require(
                std::isfinite(value.template emplace<double>(decode_floating<double>(reader))));
        case Item::kArray: return detail::decode(reader, value.template emplace<Json::Array>());
        case Item::kMap:
            detail::decode(reader, value.template emplace<Json::Object>());
            for (const auto& member : std::get<Json::Object>(value)) require(is_utf8(member.first));
            return;
        default: require(is_utf8(value.template emplace<std::string>(reader.read_string())));
    }
}

template <Converted T> void decode_converted(Reader& reader, T& value) {
    ConvertedTo<T> encoded{};
    detail::decode(reader, encoded);
    try {
        value = Converter<T>::decode(std::move(encoded));
    } catch (const std::bad_alloc&) {
        throw;
    } catch (const std::exception& error) {
        throw EncodingError(error.what());
    }
}

template <typename T> void decode_element(Reader& reader, T& element, size_t index) {
    try {
        detail::decode(reader, element);
    } catch (const EncodingError& error) {
        error.throw_within("element " + std::to_string(index + 1));
    }
}

// No memory is reserved in advance, because the declared size is not trustworthy. The hint makes
// each insertion into an ordered container take constant time, because the input is sorted.
template <typename T> void decode_container(Reader& reader, T& container) {
    const Nesting nesting(reader.depth);
    container.clear();
    const size_t size = reader.read_size(Map<T> ? Item::kMap : Item::kArray);
    for (size_t i = 0; i < size; ++i) {
        if constexpr (Map<T>) {
            typename T::key_type key{};
            detail::decode_element(reader, key, i);
            const auto position =
                container.emplace_hint(container.end(), std::piecewise_construct,
                                       std::forward_as_tuple(std::move(key)), std::tuple<>());
            if (container.size() == i) throw EncodingError("the map has a duplicate key");
            detail::decode_element(reader, position->second, i);
        } else {
            typename T::value_type element{};
            detail::decode_element(reader, element, i);
            container.insert(container.end(), std::move(element));
        }
    }
}

template <typename T> void decode(Reader& reader, T& value) {
    static_assert(!std::is_const_v<T>, "assent cannot load a const field. Remove the const.");
    if constexpr (Converted<T>) {
        detail::decode_converted(reader, value);
    } else if constexpr (Nil<T>) {
        if (const Item item = reader.read(); item.type != Item::kNil) item.throw_mismatch("nil");
    } else if constexpr (Variant<T>) {
        detail::decode_variant(reader, value);
    } else if constexpr (JsonValue<T>) {
        detail::decode_json(reader, value);
    } else if constexpr (Struct<T>) {
        detail::decode_struct(reader, value);
    } else if constexpr (std::is_same_v<T, bool>) {
        const Item item = reader.read();
        if (item.type != Item::kBool) item.throw_mismatch("a boolean");
        value = item.number != 0;
    } else if constexpr (Integer<T>) {
        value = decode_integer<T>(reader);
    } else if constexpr (Floating<T>) {
        value = decode_floating<T>(reader);
    } else if constexpr (std::is_enum_v<T>) {
        std::underlying_type_t<T> number{};
        detail::decode(reader, number);
        value = static_cast<T>(number);
        if (reader.rejects_unknown_enumerators) detail::require_enumerator(value);
    } else if constexpr (String<T>) {
        value = reader.read_string();
    } else if constexpr (ByteVector<T>) {
        if (reader.peek_type() == Item::kArray) return detail::decode_container(reader, value);
        const std::string_view bytes = reader.read_string();
        const auto* first = reinterpret_cast<const typename T::value_type*>(bytes.data());
        value.assign(first, first + bytes.size());
    } else if constexpr (Optional<T>) {
        if (reader.peek_type() != Item::kNil) return detail::decode(reader, value.emplace());
        reader.read();
        value.reset();
    } else if constexpr (Duration<T>) {
        typename T::rep count{};
        detail::decode(reader, count);
        value = T(count);
    } else if constexpr (TimePoint<T>) {
        typename T::duration since_epoch{};
        detail::decode(reader, since_epoch);
        value = T(since_epoch);
    } else if constexpr (Tuple<T> || Array<T>) {
        const Nesting nesting(reader.depth);
        if (const size_t size = reader.read_size(Item::kArray); size != std::tuple_size_v<T>)
            throw EncodingError("expected " + std::to_string(std::tuple_size_v<T>) +
                                " elements, but got " + std::to_string(size));
        size_t i = 0;
        if constexpr (Array<T>) {
            for (auto& element : value) detail::decode_element(reader, element, i++);
        } else {
            std::apply([&reader,
                        &i](auto&... parts) { (detail::decode_element(reader, parts, i++), ...); },
                       value);
        }
    } else if constexpr (Sequence<T> || Associative<T>) {
        detail::decode_container(reader, value);
    } else {
        reject_type<T>();
    }
}

template <typename T> std::string to_bytes(const T& value) {
    Writer writer;
    detail::encode(writer, value);
    return std::move(writer.buffer());
}

// Decodes a result, which may come from another version of the application.
template <typename T> void from_bytes(std::string_view bytes, T& value) {
    Reader reader(bytes);
    detail::decode(reader, value);
    reader.require_end();
}

// ---- Names of types, in the notation of Python, for the signatures that assentctl shows

template <typename T> std::string name_type();

inline void append_to_list(std::string& list, std::string_view element) {
    list.append(list.empty() ? "" : ", ").append(element);
}

template <template <typename...> class List, typename... Types>
std::string name_types(const List<Types...>*) {
    std::string list;
    (append_to_list(list, name_type<Types>()), ...);
    return list;
}

template <typename Period> std::string name_unit() {
    if (std::ratio_equal_v<Period, std::nano>) return "nanoseconds";
    if (std::ratio_equal_v<Period, std::micro>) return "microseconds";
    if (std::ratio_equal_v<Period, std::milli>) return "milliseconds";
    if (std::ratio_equal_v<Period, std::ratio<1>>) return "seconds";
    if (std::ratio_equal_v<Period, std::ratio<60>>) return "minutes";
    if (std::ratio_equal_v<Period, std::ratio<3600>>) return "hours";
    if (std::ratio_equal_v<Period, std::ratio<86400>>) return "days";
    return "units of " + std::to_string(Period::num) + '/' + std::to_string(Period::den) + " s";
}

template <TimePoint T> std::string name_time_unit() {
    constexpr bool kIsUnixTime = std::is_same_v<typename T::clock, std::chrono::system_clock>;
    return name_unit<typename T::period>() + (kIsUnixTime ? " since 1970" : " since epoch");
}

template <typename... Types> std::string name_alternatives(const std::variant<Types...>*) {
    std::string list;
    (list.append(list.empty() ? "" : " | ").append(Nil<Types> ? "None" : name_alternative<Types>()),
     ...);
    return list;
}

template <typename T> std::string name_type() {
    if constexpr (std::is_void_v<T> || Nil<T>) {
        return "None";
    } else if constexpr (Converted<T>) {
        return name_type<ConvertedTo<T>>();
    } else if constexpr (Variant<T>) {
        return name_alternatives(static_cast<T*>(nullptr));
    } else if constexpr (JsonValue<T>) {
        return "Json";
    } else if constexpr (Struct<T>) {
        std::string list;
        for (const std::string_view name : kFieldNames<T>) append_to_list(list, name);
        return '{' + list + '}';
    } else if constexpr (std::is_same_v<T, bool>) {
        return "bool";
    } else if constexpr (Floating<T>) {
        return "float";
    } else if constexpr (String<T>) {
        return "str";
    } else if constexpr (ByteVector<T>) {
        return "bytes";
    } else if constexpr (Optional<T>) {
        return name_type<typename T::value_type>() + " | None";
    } else if constexpr (Duration<T>) {
        return name_type<typename T::rep>() + ' ' + name_unit<typename T::period>();
    } else if constexpr (TimePoint<T>) {
        return name_type<typename T::rep>() + ' ' + name_time_unit<T>();
    } else if constexpr (Tuple<T>) {
        return "tuple[" + name_types(static_cast<T*>(nullptr)) + "]";
    } else if constexpr (Map<T>) {
        return "dict[" + name_type<typename T::key_type>() + ", " +
               name_type<typename T::mapped_type>() + "]";
    } else if constexpr (Array<T> || Sequence<T> || Associative<T>) {
        return "list[" + name_type<typename T::value_type>() + "]";
    } else {
        return "int";
    }
}

}  // namespace assent::detail

#endif
