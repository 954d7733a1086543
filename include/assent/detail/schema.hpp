// Encodes the schema of a state machine. This file is not part of the public interface. The format
// is described under "Schemas" in doc/reference/machine-format.md.
#ifndef ASSENT_DETAIL_SCHEMA_HPP
#define ASSENT_DETAIL_SCHEMA_HPP

#include <assent/detail/encoding.hpp>

#include <map>

namespace assent::detail {

// A map whose values are already encoded.
class SchemaNode {
  public:
    template <typename T> SchemaNode& set(const char* key, const T& value) {
        entries_[key] = detail::to_bytes(value);
        return *this;
    }
    SchemaNode& set_text(const char* key, std::string_view text) {
        return set(key, std::string(text));
    }
    SchemaNode& set_nodes(const char* key, const std::vector<SchemaNode>& nodes) {
        entries_[key] = encode_nodes(nodes);
        return *this;
    }

    static std::string encode_nodes(const std::vector<SchemaNode>& nodes) {
        Writer writer;
        writer.begin_array(nodes.size());
        for (const SchemaNode& node : nodes) {
            writer.begin_map(node.entries_.size());
            for (const auto& [key, value] : node.entries_) {
                writer.write_string(key);
                writer.buffer() += value;
            }
        }
        return std::move(writer.buffer());
    }

  private:
    std::map<std::string_view, std::string> entries_;
};

class SchemaBuilder {
  public:
    // Adds a type to a schema, and returns its position there.
    using AddType = size_t (*)(SchemaBuilder&);

    template <typename T> static size_t add_type(SchemaBuilder& builder) {
        const auto [position, is_new] =
            builder.positions_.try_emplace(&type_key<T>, builder.types_.size());
        if (!is_new) return position->second;
        builder.types_.emplace_back();
        SchemaNode node = builder.describe<T>();
        builder.types_[position->second] = std::move(node);
        return position->second;
    }

    static SchemaNode make_field(std::string_view name, size_t type) {
        return SchemaNode().set_text("name", name).set("type", type);
    }

    // Describes the type with this type_key, if the schema contains that type.
    void set_doc(const void* type, std::string_view text) {
        if (const auto found = positions_.find(type); found != positions_.end())
            types_[found->second].set_text("doc", text);
    }

    std::string finish(size_t state, const std::vector<SchemaNode>& methods,
                       const std::vector<std::string>& discards = {},
                       const std::vector<SchemaNode>& refusals = {},
                       const std::vector<std::string>& handlers = {}) const {
        Writer writer;
        writer.begin_map(6);
        writer.write_string("types");
        writer.buffer() += SchemaNode::encode_nodes(types_);
        writer.write_string("state");
        writer.write_unsigned(state);
        writer.write_string("discards");
        detail::encode(writer, discards);
        writer.write_string("handlers");
        detail::encode(writer, handlers);
        writer.write_string("methods");
        writer.buffer() += SchemaNode::encode_nodes(methods);
        writer.write_string("refusals");
        writer.buffer() += SchemaNode::encode_nodes(refusals);
        return std::move(writer.buffer());
    }

  private:
    static SchemaNode make_node(const char* kind) { return SchemaNode().set_text("kind", kind); }

    template <template <typename...> class List, typename... Types>
    std::vector<size_t> add_types(const List<Types...>*) {
        return {add_type<std::remove_cvref_t<Types>>(*this)...};
    }
    template <typename... Types> SchemaNode describe_container(const char* kind) {
        return make_node(kind).set("items", add_types(static_cast<std::tuple<Types...>*>(nullptr)));
    }

    SchemaNode describe_struct(std::string_view name, const std::string_view* field_names,
                               const std::vector<size_t>& field_types,
                               const std::vector<std::string>& defaults) const {
        constexpr size_t kMaxDefaultBytes = 4096;
        std::vector<SchemaNode> fields;
        for (size_t i = 0; i < field_types.size(); ++i) {
            fields.push_back(make_field(field_names[i], field_types[i])
                                 .set("has_default", !defaults[i].empty()));
            if (!defaults[i].empty() && defaults[i].size() <= kMaxDefaultBytes)
                fields.back().set("default",
                                  std::vector<uint8_t>(defaults[i].begin(), defaults[i].end()));
        }
        return make_node("struct").set_text("name", name).set_nodes("fields", fields);
    }

    template <typename E> SchemaNode describe_enum() {
        using Number = std::underlying_type_t<E>;
        std::vector<SchemaNode> values;
        for (const auto& [name, value] : list_enumerators<E>())
            values.push_back(SchemaNode().set_text("name", name).set("value", Number(value)));
        if (values.empty()) return describe<Number>();
        return make_node("enum").set_text("name", name_class<E>()).set_nodes("values", values);
    }

    template <typename... Types> SchemaNode describe_variant(const std::variant<Types...>*) {
        std::vector<SchemaNode> fields;
        const auto add_field = [&]<typename T>(T*) {
            if (!Nil<T>) fields.push_back(make_field(name_alternative<T>(), add_type<T>(*this)));
        };
        (add_field(static_cast<Types*>(nullptr)), ...);
        const SchemaNode node = make_node("variant").set_nodes("fields", fields);
        if (fields.size() == sizeof...(Types)) return node;
        types_.push_back(node);
        return make_node("optional").set("items", std::vector{types_.size() - 1});
    }

    template <typename T> SchemaNode describe() {
        if constexpr (std::is_void_v<T> || Nil<T>) {
            return make_node("nil");
        } else if constexpr (JsonValue<T>) {
            return make_node("json");
        } else if constexpr (Converted<T>) {
            SchemaNode node = describe<ConvertedTo<T>>();
            if constexpr (requires { Converter<T>::format; })
                node.set_text("format", Converter<T>::format);
            return node;
        } else if constexpr (Struct<T>) {
            using Tied = decltype(Fields::tie(std::declval<T&>()));
            return describe_struct(name_class<T>(), kFieldNames<T>.data(),
                                   add_types(static_cast<Tied*>(nullptr)), defaults_of<T>());
        } else if constexpr (Integer<T>) {
            return make_node("int")
                .set("min", int64_t{std::numeric_limits<T>::min()})
                .set("max", uint64_t{std::numeric_limits<T>::max()});
        } else if constexpr (Floating<T>) {
            return make_node("float").set("bits", sizeof(T) * 8);
        } else if constexpr (std::is_enum_v<T>) {
            return describe_enum<T>();
        } else if constexpr (Duration<T>) {
            return describe<typename T::rep>().set("format", name_unit<typename T::period>());
        } else if constexpr (TimePoint<T>) {
            return describe<typename T::rep>().set("format", name_time_unit<T>());
        } else if constexpr (Variant<T>) {
            return describe_variant(static_cast<T*>(nullptr));
        } else if constexpr (Optional<T>) {
            return describe_container<typename T::value_type>("optional");
        } else if constexpr (Tuple<T>) {
            return make_node("tuple").set("items", add_types(static_cast<T*>(nullptr)));
        } else if constexpr (Map<T>) {
            return describe_container<typename T::key_type, typename T::mapped_type>("map");
        } else if constexpr (!String<T> && !ByteVector<T> &&
                             (Array<T> || Sequence<T> || Associative<T>)) {
            SchemaNode node = describe_container<typename T::value_type>("list");
            if constexpr (Associative<T>)
                node.set_text("format", UniqueKeys<T> ? "set" : "multiset");
            if constexpr (Array<T>)
                node.set("min", std::tuple_size_v<T>).set("max", std::tuple_size_v<T>);
            return node;
        } else {
            return SchemaNode().set_text("kind", name_alternative<T>());
        }
    }

    std::vector<SchemaNode> types_;
    std::map<const void*, size_t> positions_;
};

}  // namespace assent::detail

#endif
