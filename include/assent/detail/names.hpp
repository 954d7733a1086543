// Finds the names of types and enumerators. This file is not part of the public interface.
//
// C++20 has no reflection, but GCC and Clang print a function's template arguments in
// __PRETTY_FUNCTION__. Both print an enumerator by its name and any other value as a number.
#ifndef ASSENT_DETAIL_NAMES_HPP
#define ASSENT_DETAIL_NAMES_HPP

#include <cstddef>
#include <cstdint>
#include <string_view>
#include <type_traits>
#include <utility>
#include <vector>

namespace assent {
// <assent/machine.hpp> explains the specializations of this template.
template <typename T> struct Converter {};
}  // namespace assent

namespace assent::detail {

template <typename T> constexpr auto print_type() { return __PRETTY_FUNCTION__; }
template <auto kValue> constexpr auto print_constant() { return __PRETTY_FUNCTION__; }

// Returns the last identifier of a printed template argument, ignoring that argument's own template
// arguments. The result is empty if the argument ends in a number.
constexpr std::string_view extract_identifier(std::string_view printed) {
    size_t end = printed.size() - 1;
    for (int depth = 0; depth > 0 || printed[end - 1] == '>' || printed[end - 1] == ' '; --end)
        depth += (printed[end - 1] == '>') - (printed[end - 1] == '<');
    size_t start = end;
    while (std::string_view(" :)-'").find(printed[start - 1]) == std::string_view::npos) --start;
    const bool is_number = printed[start] >= '0' && printed[start] <= '9';
    return is_number ? std::string_view() : printed.substr(start, end - start);
}

// The name of a class or an enum without its namespace.
template <typename T> constexpr std::string_view name_class() {
    if constexpr (requires { T::assent_name; }) {
        return T::assent_name;
    } else {
        return extract_identifier(print_type<T>());
    }
}

template <typename E> struct Enumerator {
    std::string_view name;
    E value;
};

// Returns the values that are searched for enumerators: -16 to 255, and the higher powers of two.
inline constexpr int kEnumeratorCandidates = 16 + 256 + 55;
constexpr int64_t get_enumerator_candidate(int position) {
    return position < 16 + 256 ? position - 16 : int64_t{256} << (position - 16 - 256);
}

// The constant is ill-formed if it exceeds the range of an enum without a fixed type.
template <typename E, int64_t kNumber>
concept HasValue =
    static_cast<int64_t>(static_cast<std::underlying_type_t<E>>(kNumber)) == kNumber&& requires {
    typename std::integral_constant<E, static_cast<E>(kNumber)>;
};

template <typename E, int kPosition> constexpr auto print_candidate() {
    if constexpr (HasValue<E, get_enumerator_candidate(kPosition)>) {
        return print_constant<static_cast<E>(get_enumerator_candidate(kPosition))>();
    } else {
        return "= 0]";
    }
}

template <typename E, int... kPositions>
std::vector<Enumerator<E>> search_enumerators(std::integer_sequence<int, kPositions...>) {
    static constexpr const char* kPrinted[] = {print_candidate<E, kPositions>()...};
    std::vector<Enumerator<E>> found;
    for (int i = 0; i < kEnumeratorCandidates; ++i) {
        if (const std::string_view name = extract_identifier(kPrinted[i]); !name.empty())
            found.push_back({name, static_cast<E>(get_enumerator_candidate(i))});
    }
    return found;
}

template <typename E, size_t... kPositions>
std::vector<Enumerator<E>> name_listed_enumerators(std::index_sequence<kPositions...>) {
    return {{extract_identifier(print_constant<Converter<E>::values[kPositions]>()),
             Converter<E>::values[kPositions]}...};
}

// An enum without enumerators is an integer type of its own, like std::byte.
template <typename E> const std::vector<Enumerator<E>>& list_enumerators() {
    static const std::vector<Enumerator<E>> enumerators = [] {
        if constexpr (requires { Converter<E>::values; }) {
            return name_listed_enumerators<E>(
                std::make_index_sequence<std::size(Converter<E>::values)>());
        } else if constexpr (std::is_same_v<E, std::byte>) {
            return std::vector<Enumerator<E>>();
        } else {
            return search_enumerators<E>(std::make_integer_sequence<int, kEnumeratorCandidates>());
        }
    }();
    return enumerators;
}

}  // namespace assent::detail

#endif
