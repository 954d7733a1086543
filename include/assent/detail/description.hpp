// The methods of a state machine, as collected by its describe() function. This file is not part of
// the public interface.
#ifndef ASSENT_DETAIL_DESCRIPTION_HPP
#define ASSENT_DETAIL_DESCRIPTION_HPP

#include <assent/detail/schema.hpp>
#include <assent/errors.hpp>

#include <any>
#include <exception>
#include <functional>
#include <list>
#include <map>
#include <memory>
#include <set>

namespace assent {
class Context;
struct Member;
}  // namespace assent

namespace assent::detail {

class Connection;
class Server;
class Simulation;

// ---- The types in the signature of a method

// The type that holds an argument or a result of the declared type T.
template <typename T>
using Stored = std::conditional_t<std::is_same_v<std::remove_cvref_t<T>, std::string_view>,
                                  std::string, std::remove_cvref_t<T>>;

template <typename... Parameters> struct ParameterList {
    using Arguments = std::tuple<Stored<Parameters>...>;
    static constexpr bool kTakesContext = false;
    static constexpr bool kChangesContext = false;
};
template <typename... Rest> struct ParameterList<const Context&, Rest...> : ParameterList<Rest...> {
    static constexpr bool kTakesContext = true;
};
template <typename... Rest>
struct ParameterList<Context&, Rest...> : ParameterList<const Context&, Rest...> {
    static constexpr bool kChangesContext = true;
};

template <typename M> struct Signature;
template <typename R, typename C, typename... Parameters, bool kNoexcept>
struct Signature<R (C::*)(Parameters...) noexcept(kNoexcept)> : ParameterList<Parameters...> {
    using Class = C;
    using Result = Stored<R>;
    static constexpr bool kIsQuery = false;
};
template <typename R, typename C, typename... Parameters, bool kNoexcept>
struct Signature<R (C::*)(Parameters...) const noexcept(kNoexcept)>
    : Signature<R (C::*)(Parameters...)> {
    static constexpr bool kIsQuery = true;
};

template <typename M>
concept Method = std::is_member_function_pointer_v<M>;
template <typename T>
concept HasPrevious = Struct<typename T::Previous>;

// A function that takes a reference to an Argument, or nullptr. It does not take part in deduction.
template <typename Argument> using Handler = std::type_identity_t<std::function<void(Argument&)>>;
template <typename M, typename T>
concept MethodOf = Method<M> && std::is_base_of_v<typename Signature<M>::Class, T>;
template <typename M> using ResultOf = typename Signature<M>::Result;
template <typename M> using ArgumentsOf = typename Signature<M>::Arguments;

// ---- Members that are missing from ASSENT_FIELDS

template <typename> struct AnyMember {
    template <typename U> operator U() const { std::terminate(); }
};
template <typename T> struct AnyBase {
    template <typename U, typename = std::enable_if_t<std::is_base_of_v<U, T>>> operator U() const {
        std::terminate();
    }
};

// C++20 can count only the members of an aggregate without a base class. In another class, a member
// is noticed if padding cannot explain the size of the class.
template <typename T, typename... Listed>
constexpr bool has_unlisted_member(const std::tuple<Listed&...>*) {
    if constexpr (std::is_aggregate_v<T>) {
        constexpr bool kHasBase = requires { T{AnyBase<T>()}; };
        constexpr bool kTakesMore = requires { T{AnyMember<Listed>()..., AnyMember<T>()}; };
        if (kTakesMore && !kHasBase) return true;
    }
    constexpr size_t kUnits = (((sizeof(Listed) - 1) / alignof(T) + 1) + ... + 0);
    return !std::is_empty_v<T> && sizeof(T) / alignof(T) > kUnits + std::is_polymorphic_v<T>;
}

// Checks all structs within T at compile time.
template <typename T> void check_members();

template <template <typename...> class List, typename... Types>
void check_members_of_each(const List<Types...>*) {
    (static_cast<void>(&check_members<std::remove_cvref_t<Types>>), ...);
}

template <typename T> void check_members() {
    if constexpr (Converted<T>) {
        check_members<ConvertedTo<T>>();
    } else if constexpr (Struct<T>) {
        constexpr decltype(Fields::tie(std::declval<T&>()))* kListed = nullptr;
        static_assert(!detail::has_unlisted_member<T>(kListed),
                      "a struct in an argument or a result has a data member that is missing from "
                      "ASSENT_FIELDS, so its value would be lost. Add the member, or pass a struct "
                      "without it.");
        detail::check_members_of_each(kListed);
    } else if constexpr (Tuple<T> || Variant<T>) {
        detail::check_members_of_each(static_cast<T*>(nullptr));
    } else if constexpr (Optional<T> || Array<T> || Sequence<T> || Associative<T>) {
        check_members<typename T::value_type>();
    }
}

// ---- Arguments

// Encodes `argument` for a parameter of the type P. An integer is encoded as it is, so that the
// replicas reject a value that a conversion would have truncated.
template <typename P, typename A> void encode_argument(Writer& writer, const A& argument) {
    check_members<P>();
    if constexpr (String<P> && std::is_convertible_v<const A&, std::string_view>) {
        writer.write_string(argument);
    } else if constexpr (Integer<P> && (Integer<A> || Floating<A>)) {
        static_assert(Integer<A>, "a floating-point argument was given for an integer parameter");
        detail::encode(writer, argument);
    } else {
        static_assert(std::is_convertible_v<const A&, P>,
                      "an argument cannot be converted to the type of the method's parameter");
        detail::encode<P>(writer, argument);
    }
}

template <typename... Parameters, typename... Arguments>
std::string encode_arguments(const std::tuple<Parameters...>*, const Arguments&... arguments) {
    static_assert(sizeof...(Parameters) == sizeof...(Arguments),
                  "the number of arguments differs from the number of the method's parameters");
    Writer writer;
    writer.begin_array(sizeof...(Arguments));
    if constexpr (sizeof...(Parameters) == sizeof...(Arguments))
        (detail::encode_argument<Parameters>(writer, arguments), ...);
    return std::move(writer.buffer());
}

// Encodes the arguments for a call of the method M.
template <Method M, typename... Arguments> std::string encode_for(const Arguments&... arguments) {
    return detail::encode_arguments(static_cast<ArgumentsOf<M>*>(nullptr), arguments...);
}

// Encodes the arguments for a method whose parameters are not known.
template <typename... Arguments> std::string encode_untyped(const Arguments&... arguments) {
    using Parameters =
        std::tuple<std::conditional_t<std::is_convertible_v<const Arguments&, std::string_view>,
                                      std::string, Arguments>...>;
    return detail::encode_arguments(static_cast<Parameters*>(nullptr), arguments...);
}

// Distinguishes malformed arguments from the exceptions of the method itself.
struct MalformedArguments {
    std::string message;
};

// Unknown fields are an error here. If they were ignored, an old replica would silently apply a
// command differently from a new replica that knows the field.
template <typename Arguments>
Arguments decode_arguments(const std::string& method, std::string_view bytes) {
    constexpr size_t kCount = std::tuple_size_v<Arguments>;
    check_members<Arguments>();
    Arguments arguments{};
    Reader reader(bytes);
    reader.rejects_unknown_fields = reader.rejects_unknown_enumerators = true;
    // The lower limit leaves room for a state that stores the argument, so that it can be saved.
    reader.depth = kMaxDepth / 2;
    size_t position = 0;
    try {
        if (const size_t count = reader.read_size(Item::kArray); count != kCount)
            throw MalformedArguments{method + " takes " + std::to_string(kCount) +
                                     (kCount == 1 ? " argument" : " arguments") + ", but got " +
                                     std::to_string(count)};
        std::apply([&reader, &position](
                       auto&... each) { ((++position, detail::decode(reader, each)), ...); },
                   arguments);
        position = 0;
        reader.require_end();
    } catch (const EncodingError& error) {
        const std::string place = position ? "argument " + std::to_string(position) : "arguments";
        throw MalformedArguments{place + " of " + method + ": " + error.what()};
    }
    return arguments;
}

// ---- The description

struct Parameter {
    std::string name;
    SchemaBuilder::AddType add_type;
    std::string type_name;
};

template <typename... Types>
std::vector<Parameter> list_parameters(const std::tuple<Types...>*,
                                       std::initializer_list<std::string> names) {
    [[maybe_unused]] const std::string* name = names.begin();
    return {{*name++, &SchemaBuilder::add_type<Types>, name_type<Types>()}...};
}

struct MethodEntry {
    std::string name;
    std::string signature;
    std::string doc;
    assent_method_kind_t kind = ASSENT_METHOD_COMMAND;
    uint32_t flags = 0;
    std::vector<Parameter> parameters;
    SchemaBuilder::AddType add_result_type = nullptr;
    // The pointers to the member function, and to the inherited ones that it replaces.
    std::vector<std::any> pointers;
    bool is_inherited = false;
    // Both functions throw MalformedArguments, or the exception of the author's code.
    std::function<void(const std::string& name, std::string_view arguments)> check_arguments;
    std::function<void(void* object, const std::string& name, std::string_view arguments,
                       Context& context, Writer& result)>
        execute;
    // The parameters of the inherited method that this method replaces.
    std::vector<Parameter> replaced_parameters;

    // Skips the pointers to replaced methods, unless their arguments have the same meaning here.
    std::vector<std::any>::const_iterator find_usable_pointers() const {
        const auto is_same = [](const Parameter& own, const Parameter& replaced) {
            return own.add_type == replaced.add_type && own.name == replaced.name;
        };
        return std::ranges::equal(parameters, replaced_parameters, is_same) ? pointers.begin()
                                                                            : pointers.end() - 1;
    }
};

struct Description {
    struct Refusal {
        std::string name;
        std::exception_ptr (*make)(const Refused& received);
        SchemaNode node = SchemaNode().set("name", name);
    };

    uint32_t version = 1;
    const Description* previous = nullptr;
    std::vector<std::string> discards;
    std::vector<std::unique_ptr<MethodEntry>> methods;
    std::list<Refusal> refusals;
    // Indexed by type_key.
    std::map<const void*, std::string> type_docs;
    // Indexed by assent_event_t.
    std::array<std::function<void(void* object, Context&, const Member&)>, 5> event_handlers;
    std::function<void(void* object)> load_handler;
    // The type_key of the class that has registered `load_handler`, or null.
    const void* load_owner = nullptr;
    std::function<void(void* object, Context&)> create_handler;
    std::function<void(void* object, Context&, const void* old)> upgrade_handler;

    // Returns null if the method is not registered.
    template <Method M> const MethodEntry* find(M method) const {
        for (const auto& entry : methods) {
            for (auto it = entry->find_usable_pointers(); it != entry->pointers.end(); ++it) {
                const M* candidate = std::any_cast<M>(&*it);
                if (candidate && *candidate == method) return entry.get();
            }
        }
        return nullptr;
    }

    std::string encode_schema(SchemaBuilder::AddType add_state_type) const {
        SchemaBuilder builder;
        const size_t state = add_state_type(builder);
        std::vector<SchemaNode> nodes;
        for (const auto& entry : methods) {
            std::vector<SchemaNode> fields;
            for (const Parameter& parameter : entry->parameters)
                fields.push_back(builder.make_field(parameter.name, parameter.add_type(builder)));
            nodes.push_back(SchemaNode()
                                .set("name", entry->name)
                                .set("doc", entry->doc)
                                .set("is_query", entry->kind == ASSENT_METHOD_QUERY)
                                .set("is_internal", entry->kind == ASSENT_METHOD_INTERNAL)
                                .set_nodes("parameters", fields)
                                .set("result", entry->add_result_type(builder)));
        }
        for (const auto& [type, text] : type_docs) builder.set_doc(type, text);
        std::vector<SchemaNode> refusal_nodes;
        for (const Refusal& refusal : refusals) refusal_nodes.push_back(refusal.node);
        std::vector<std::string> handlers;
        for (size_t event = ASSENT_CLIENT_JOINED;
             const char* name :
             {"on_client_joined", "on_client_left", "on_node_joined", "on_node_left"})
            if (event_handlers[event++]) handlers.emplace_back(name);
        return builder.finish(state, nodes, discards, refusal_nodes, handlers);
    }
};

// The topics that a method has used. Only the test kit collects them.
using TopicLog = std::set<std::string, std::less<>>;

}  // namespace assent::detail

#endif
