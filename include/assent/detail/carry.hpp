// Carries the fields of a state over to the class of the next version. This file is not part of the
// public interface.
//
// The runtime has already checked that the schemas permit this. The templates must nevertheless
// compile for any two types, because a discarded field may have changed its type.
#ifndef ASSENT_DETAIL_CARRY_HPP
#define ASSENT_DETAIL_CARRY_HPP

#include <assent/detail/description.hpp>
#include <set>
#include <typeindex>

namespace assent::detail {

class Carrier {
  public:
    // Copies the fields with equal names, except those whose paths are in `discards`. See
    // Methods::discard(). Unless Old is const, a field whose type is unchanged is moved instead.
    template <size_t kFrom = 0, typename Old, Struct New>
    void carry_fields(Old& old, New& value) const {
        constexpr auto& kOldNames = kFieldNames<std::remove_const_t<Old>>;
        if constexpr (kFrom < kOldNames.size()) {
            constexpr std::string_view kName = kOldNames[kFrom];
            constexpr auto& kNames = kFieldNames<New>;
            constexpr auto kTo = static_cast<size_t>(
                std::find(kNames.begin(), kNames.end(), kName) - kNames.begin());
            if constexpr (kTo < kNames.size()) {
                if (std::find(discards.begin(), discards.end(), kName) == discards.end())
                    enter(kName).carry_field(std::get<kFrom>(Fields::tie(old)),
                                             std::get<kTo>(Fields::tie(value)));
            }
            carry_fields<kFrom + 1>(old, value);
        }
    }

    std::vector<std::string_view> discards;

  private:
    template <typename T>
    static constexpr bool kIsContainer =
        !String<T> && !ByteVector<T> && (Sequence<T> || Associative<T>);
    template <typename Old, typename New> static constexpr bool kHaveEqualSizes = requires {
        requires std::tuple_size<Old>::value == std::tuple_size<New>::value;
    };

    // Returns the carrier for the value of a field or of an alternative.
    Carrier enter(std::string_view field) const {
        Carrier inner;
        for (const std::string_view path : discards)
            if (path.starts_with(field) && path.substr(field.size()).starts_with('.'))
                inner.discards.push_back(path.substr(field.size() + 1));
        return inner;
    }

    template <typename Old, typename New> void carry_field(Old& old, New& value) const {
        if constexpr (std::is_same_v<Old, New>) {
            std::set<std::type_index> visited;
            if (discards.empty() && has_only_fields<Old>(visited))
                return void(value = std::move(old));
        }
        carry(old, value);
    }

    // Returns whether T consists only of encoded values. Another member must not be moved, because
    // it would differ from that of a replica which loads a checkpoint.
    template <typename T> static bool has_only_fields(std::set<std::type_index>& visited) {
        const auto check_each =
            [&]<template <typename...> class List, typename... Types>(const List<Types...>*) {
                return (has_only_fields<std::remove_cvref_t<Types>>(visited) && ...);
            };
        if constexpr (Converted<T>) {
            return false;
        } else if constexpr (Struct<T>) {
            constexpr decltype(Fields::tie(std::declval<T&>()))* kListed = nullptr;
            constexpr bool kHasBase = requires { T{AnyBase<T>()}; };
            return std::is_aggregate_v<T> && !kHasBase && !has_unlisted_member<T>(kListed) &&
                   (!visited.insert(typeid(T)).second || check_each(kListed));
        } else if constexpr (Tuple<T> || Variant<T>) {
            return check_each(static_cast<T*>(nullptr));
        } else if constexpr (Optional<T> || Array<T> || kIsContainer<T>) {
            return has_only_fields<std::remove_cv_t<typename T::value_type>>(visited);
        } else {
            return true;
        }
    }

    template <typename Old, typename New> void carry(const Old& old, New& value) const {
        if constexpr (std::is_same_v<Old, New> && (std::is_scalar_v<Old> || String<Old>)) {
            value = old;
        } else if constexpr (Converted<Old>) {
            carry(Converter<Old>::encode(old), value);
        } else if constexpr (Converted<New>) {
            ConvertedTo<New> encoded{};
            carry(old, encoded);
            value = Converter<New>::decode(std::move(encoded));
        } else if constexpr (Struct<Old> && Struct<New>) {
            carry_fields(old, value);
        } else if constexpr (Optional<Old> && Optional<New>) {
            if (old) {
                carry(*old, value.emplace());
            } else {
                value.reset();
            }
        } else if constexpr (Optional<New> && !kCanBeNil<Old>) {
            carry(old, value.emplace());
        } else if constexpr (Variant<Old> && Variant<New>) {
            std::visit([&](const auto& each) { this->carry_alternative(each, value); }, old);
        } else if constexpr (kIsContainer<Old> && kIsContainer<New> && Map<Old> == Map<New>) {
            carry_container(old, value);
        } else if constexpr (Array<Old> && Array<New> && kHaveEqualSizes<Old, New>) {
            for (size_t i = 0; i < old.size(); ++i) carry(old[i], value[i]);
        } else if constexpr (Tuple<Old> && Tuple<New> && kHaveEqualSizes<Old, New>) {
            [&]<size_t... kParts>(std::index_sequence<kParts...>) {
                (this->carry(std::get<kParts>(old), std::get<kParts>(value)), ...);
            }
            (std::make_index_sequence<std::tuple_size_v<Old>>());
        } else {
            detail::from_bytes(detail::to_bytes(old), value);
        }
    }

    template <size_t kTo = 0, typename Old, Variant New>
    void carry_alternative(const Old& old, New& value) const {
        if constexpr (kTo == std::variant_size_v<New>) {
            throw EncodingError("the new version lacks an alternative of a variant");
        } else if constexpr (name_alternative<std::variant_alternative_t<kTo, New>>() ==
                             name_alternative<Old>()) {
            enter(name_alternative<Old>()).carry(old, value.template emplace<kTo>());
        } else {
            carry_alternative<kTo + 1>(old, value);
        }
    }

    template <typename Old, typename New> void carry_container(const Old& old, New& value) const {
        value.clear();
        for (const auto& old_element : old) {
            auto element = [] {
                if constexpr (Map<New>) {
                    return std::pair<typename New::key_type, typename New::mapped_type>();
                } else {
                    return typename New::value_type();
                }
            }();
            carry<typename Old::value_type>(old_element, element);
            value.insert(value.end(), std::move(element));
        }
        if (value.size() != old.size())
            throw EncodingError(
                "a container would lose elements, because the new version merges them. Discard "
                "the container, and fill it in an upgrade handler");
    }
};

}  // namespace assent::detail

#endif
