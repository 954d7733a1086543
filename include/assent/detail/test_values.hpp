// Prints, compares and rearranges values. This file is part of <assent/testing.hpp>.
#ifndef ASSENT_DETAIL_TEST_VALUES_HPP
#define ASSENT_DETAIL_TEST_VALUES_HPP

#include <sys/mman.h>
#include <unistd.h>

#include <cstdio>
#include <cstdlib>
#include <map>

namespace assent::detail {

// Appends the next value in a notation like JSON, and stops once the text is too long to be read.
inline void print_value(Reader& reader, std::string& text) {
    constexpr size_t kMaxLength = 200;
    const Item item = reader.read();
    char number[32];
    switch (item.type) {
        case Item::kNil: text += "null"; break;
        case Item::kBool: text += item.number ? "true" : "false"; break;
        case Item::kUnsigned: text += std::to_string(item.number); break;
        case Item::kNegative: text += std::to_string(static_cast<int64_t>(item.number)); break;
        case Item::kFloat:
            std::snprintf(number, sizeof number, "%.17g", std::bit_cast<double>(item.number));
            text += number;
            break;
        case Item::kArray:
        case Item::kMap:
            text += item.type == Item::kMap ? '{' : '[';
            for (uint64_t i = 0; i < item.number; ++i) {
                if (i > 0) text += ", ";
                if (text.size() > kMaxLength) {
                    text += "...";
                    break;
                }
                print_value(reader, text);
                if (item.type != Item::kMap || text.size() > kMaxLength) continue;
                text += ": ";
                print_value(reader, text);
            }
            text += item.type == Item::kMap ? '}' : ']';
            break;
        default:
            text += '"';
            for (const char byte : item.bytes.substr(0, kMaxLength)) {
                const auto code = static_cast<uint8_t>(byte);
                const bool is_printable =
                    code >= ' ' && (code < 0x7f || item.type == Item::kString);
                std::snprintf(number, sizeof number, is_printable ? "%c" : "\\x%02x", code);
                text += number;
            }
            text += item.bytes.size() > kMaxLength ? "..." : "\"";
    }
}

inline std::string print_value(std::string_view encoded) {
    if (encoded.empty()) return "absent";
    Reader reader(encoded);
    std::string text;
    print_value(reader, text);
    return text;
}

// The first place at which two encoded values differ. A side is empty if it lacks that place.
struct Difference {
    std::string path;
    std::string_view first;
    std::string_view second;
};

inline std::optional<Difference> find_difference(std::string_view first, std::string_view second,
                                                 const std::string& path) {
    if (first == second) return std::nullopt;
    const Difference whole{path, first, second};
    if (first.empty() || second.empty()) return whole;
    Reader left(first), right(second);
    const Item left_item = left.read(), right_item = right.read();
    if (left_item.type != right_item.type) return whole;

    if (left_item.type == Item::kArray) {
        for (uint64_t i = 0; i < std::max(left_item.number, right_item.number); ++i) {
            const std::string_view a = i < left_item.number ? left.skip() : "";
            const std::string_view b = i < right_item.number ? right.skip() : "";
            if (auto found = find_difference(a, b, path + '[' + std::to_string(i) + ']'))
                return found;
        }
    } else if (left_item.type == Item::kMap) {
        std::map<std::string_view, std::pair<std::string_view, std::string_view>> values;
        for (uint64_t i = 0; i < left_item.number; ++i) {
            auto& pair = values[left.skip()];
            pair.first = left.skip();
        }
        for (uint64_t i = 0; i < right_item.number; ++i) {
            auto& pair = values[right.skip()];
            pair.second = right.skip();
        }
        for (const auto& [key, pair] : values) {
            const std::string inner = path.empty() ? std::string(Reader(key).read().bytes)
                                                   : path + '[' + print_value(key) + ']';
            if (auto found = find_difference(pair.first, pair.second, inner)) return found;
        }
    }
    return whole;
}

// Returns whether a value is an address in this process, as a number or as text that contains it.
inline bool is_address(std::string_view encoded) {
    if (encoded.empty()) return false;
    const Item item = Reader(encoded).read();
    uint64_t number = item.type == Item::kUnsigned ? item.number : 0;
    if (item.type == Item::kString) {
        const std::string text(item.bytes);
        const size_t start =
            std::min({text.find("0x"), text.find_first_of("123456789"), text.size()});
        number = std::strtoull(text.c_str() + start, nullptr, 0);
    }
    const auto page_bytes = static_cast<uint64_t>(sysconf(_SC_PAGESIZE));
    unsigned char is_resident;
    const auto page = static_cast<uintptr_t>(number - number % page_bytes);
    return mincore(reinterpret_cast<void*>(page), 1, &is_resident) == 0;
}

// Rebuilds every unordered container within `value` without moving its elements in memory. The
// ascending order is that in which a checkpoint is loaded. The descending order also uses more
// buckets. Returns whether any such container has several elements.
template <typename T> bool reorder_containers(T& value, bool is_descending) {
    bool found = false;
    const auto visit_all = [&found, is_descending](auto&... parts) {
        static_cast<void>(is_descending);
        ((found |= detail::reorder_containers(parts, is_descending)), ...);
    };
    if constexpr (std::is_const_v<T> || Converted<T> || String<T> || ByteVector<T>) {
        return false;
    } else if constexpr (Struct<T>) {
        std::apply(visit_all, Fields::tie(value));
    } else if constexpr (Optional<T>) {
        if (value) visit_all(*value);
    } else if constexpr (Variant<T>) {
        std::visit(visit_all, value);
    } else if constexpr (Tuple<T>) {
        std::apply(visit_all, value);
    } else if constexpr (Array<T> || Sequence<T> || Associative<T>) {
        if constexpr (std::is_class_v<typename T::value_type>)
            for (auto& element : value) visit_all(element);
        if constexpr (Unordered<T>) {
            auto elements = detail::sort_elements(value, 0);
            T rebuilt;
            if (is_descending) {
                std::reverse(elements.begin(), elements.end());
                rebuilt.rehash(8 * elements.size() + 64);
            }
            for (const auto& element : elements)
                rebuilt.insert(rebuilt.end(), value.extract(element.position));
            value.swap(rebuilt);
            found |= value.size() > 1;
        }
    }
    return found;
}

// Returns the memory of `object`, with zeros in place of the members in ASSENT_FIELDS.
template <typename T> std::string copy_unlisted_bytes(const T& object) {
    const auto start = reinterpret_cast<uintptr_t>(std::addressof(object));
    std::string bytes(reinterpret_cast<const char*>(std::addressof(object)), sizeof object);
    const auto erase = [&bytes, start](const auto& field) {
        const uintptr_t offset = reinterpret_cast<uintptr_t>(std::addressof(field)) - start;
        if (offset < bytes.size()) std::memset(&bytes[offset], 0, sizeof field);
    };
    std::apply([&erase](const auto&... fields) { static_cast<void>(erase), (erase(fields), ...); },
               Fields::tie(object));
    return bytes;
}

}  // namespace assent::detail

#endif
