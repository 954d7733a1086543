#include "programs/gateway/openapi.h"

#include <fmt/format.h>

#include <cctype>
#include <deque>
#include <map>
#include <nlohmann/json.hpp>

#include "calls/json.h"
#include "programs/gateway/responses.h"

namespace assent::gateway {
namespace {

using Json = nlohmann::json;
using schema::Kind;
using schema::Type;

// The dot keeps these names distinct from those of the author's classes.
constexpr const char* kErrorName = "assent.Error";
constexpr const char* kBytesName = "assent.Bytes";

Json make_reference(const std::string& name) { return {{"$ref", "#/components/schemas/" + name}}; }

Json make_content(const char* media_type, Json described) {
    return {{media_type, {{"schema", std::move(described)}}}};
}

bool is_required(const schema::Field& field, bool is_parameter) {
    return !field.has_default && !(is_parameter && field.type->kind == Kind::optional);
}

// Types with names become components. So do deeply nested ones, which bounds the recursion and the
// size of the document whatever the schema contains.
class TypeDescriber {
  public:
    Json describe(const Type& type, int depth = 0) {
        constexpr int kMaxInlineDepth = 4;
        const bool is_named = type.kind == Kind::structure || type.kind == Kind::enumeration ||
                              type.kind == Kind::variant || type.kind == Kind::tuple;
        if (!is_named && (depth < kMaxInlineDepth || type.items.empty()))
            return describe_inline(type, depth);
        const auto [entry, is_new] = names_.try_emplace(&type);
        if (is_new) {
            entry->second = choose_name(type);
            components_[entry->second] = nullptr;
            pending_.push_back(&type);
        }
        return make_reference(entry->second);
    }

    Json describe_fields(const std::vector<schema::Field>& fields, bool are_parameters) {
        Json json{{"type", "object"}, {"properties", Json::object()}};
        for (const schema::Field& field : fields) {
            json["properties"][field.name] = describe(*field.type);
            if (is_required(field, are_parameters)) json["required"].push_back(field.name);
        }
        return json;
    }

    Json finish_components() {
        for (; !pending_.empty(); pending_.pop_front()) {
            Json described = describe_inline(*pending_.front(), 0);
            components_[names_[pending_.front()]] = std::move(described);
        }
        return std::move(components_);
    }

  private:
    std::string choose_name(const Type& type) const {
        std::string name =
            type.name.empty() ? std::string(schema::name_kind(type.kind)) : type.name;
        std::ranges::replace_if(
            name, [](uint8_t c) { return !std::isalnum(c); }, '_');
        return components_.contains(name) || type.name.empty()
                   ? fmt::format("{}-{}", name, names_.size())
                   : name;
    }

    Json describe_inline(const Type& type, int depth) {
        switch (type.kind) {
            case Kind::nil: return {{"nullable", true}, {"enum", Json::array({nullptr})}};
            case Kind::boolean: return {{"type", "boolean"}};
            case Kind::integer:
            case Kind::floating: return describe_number(type);
            case Kind::string:
                if (type.format.empty()) return {{"type", "string"}};
                return {{"type", "string"}, {"format", type.format}};
            case Kind::bytes: return make_reference(kBytesName);
            case Kind::enumeration: return describe_enumeration(type);
            case Kind::optional: return make_nullable(describe(*type.items[0], depth + 1));
            case Kind::list:
                return {{"type", "array"}, {"items", describe(*type.items[0], depth + 1)}};
            case Kind::tuple: return describe_tuple(type, depth);
            case Kind::map:
                if (!calls::is_object_key(*type.items[0]))
                    return {{"type", "array"}, {"items", describe_tuple(type, depth)}};
                return {{"type", "object"},
                        {"additionalProperties", describe(*type.items[1], depth + 1)}};
            case Kind::structure: return describe_fields(type.fields, false);
            case Kind::variant: break;
        }
        Json json;
        for (const schema::Field& field : type.fields)
            json["oneOf"].push_back(describe_fields({field}, false));
        return json;
    }

    static Json describe_number(const Type& type) {
        const bool is_integer = type.kind == Kind::integer;
        Json json{{"type", is_integer ? "integer" : "number"},
                  {"format", is_integer ? "int64" : "double"}};
        if (type.min && *type.min > INT64_MIN) json["minimum"] = *type.min;
        if (type.max && *type.max < INT64_MAX) json["maximum"] = *type.max;
        if (!type.format.empty()) json["description"] = type.format;
        return json;
    }

    static Json describe_enumeration(const Type& type) {
        Json json{{"type", "integer"}};
        for (const schema::Enumerator& enumerator : type.enumerators) {
            Json value = Json::from_msgpack(enumerator.value);
            if (value.is_string()) json["type"] = "string";
            json["enum"].push_back(std::move(value));
            json["x-enum-varnames"].push_back(enumerator.name);
        }
        return json;
    }

    // This version of OpenAPI cannot give each position its own type.
    Json describe_tuple(const Type& type, int depth) {
        Json items = Json::object();
        for (const Type* item : type.items) items["anyOf"].push_back(describe(*item, depth + 1));
        return {{"type", "array"},
                {"items", items},
                {"minItems", type.items.size()},
                {"maxItems", type.items.size()}};
    }

    static Json make_nullable(Json json) {
        if (json.contains("$ref")) json = {{"allOf", Json::array({json})}};
        json["nullable"] = true;
        return json;
    }

    std::map<const Type*, std::string> names_;
    std::deque<const Type*> pending_;
    Json components_ = Json::parse(R"({
        "assent.Bytes": {
            "type": "object", "required": ["bytes_b64"],
            "properties": {"bytes_b64": {"type": "string", "format": "byte"}}},
        "assent.Error": {
            "type": "object", "required": ["status", "cause", "error_name", "message"],
            "properties": {
                "status": {"type": "string", "enum": ["refused", "rejected", "invalid",
                    "unsupported", "failed", "no_result", "not_done", "unknown"]},
                "cause": {"type": "string"},
                "error_name": {"type": "string", "nullable": true},
                "message": {"type": "string"}}}})");
};

// Returns whether a value of this type can be written in a URL without JSON.
bool is_plain(const Type& declared) {
    const Type& type = declared.kind == Kind::optional ? *declared.items[0] : declared;
    return calls::is_object_key(type) || type.kind == Kind::boolean || type.kind == Kind::floating;
}

// A query with structured arguments is described as a POST, which every generator handles.
Json describe_method(const calls::Method& method, TypeDescriber& types) {
    const std::vector<schema::Field>& parameters = method.types->parameters.fields;
    Json operation{{"operationId", method.properties.name()},
                   {"summary", method.is_query() ? "A query" : "A command"},
                   {"parameters", Json::array()}};
    operation["responses"]["200"] = {
        {"description", "The result"},
        {"content", make_content(kJsonType, types.describe(*method.types->result))}};
    operation["responses"]["default"] = {{"description", "An error; see assent-gateway(8)"},
                                         {"content",
                                          make_content(kJsonType, make_reference(kErrorName))}};
    if (method.is_query())
        operation["description"] =
            "With the header 'Accept: text/event-stream', the response is a watch.";
    if (method.is_query() &&
        std::ranges::all_of(parameters, [](const auto& field) { return is_plain(*field.type); })) {
        for (const schema::Field& field : parameters) {
            operation["parameters"].push_back({{"name", field.name},
                                               {"in", "query"},
                                               {"required", is_required(field, true)},
                                               {"schema", types.describe(*field.type)}});
        }
        return {{"get", operation}};
    }
    if (!method.is_query()) {
        operation["parameters"].push_back({{"name", "Idempotency-Key"},
                                           {"in", "header"},
                                           {"schema", {{"type", "string"}, {"maxLength", 255}}}});
    }
    if (!parameters.empty()) {
        operation["requestBody"] = {
            {"required", true},
            {"content", make_content(kJsonType, types.describe_fields(parameters, true))}};
    }
    return {{"post", operation}};
}

}  // namespace

std::string generate_openapi(const std::string& group, const calls::Description& description) {
    TypeDescriber types;
    Json json{{"openapi", "3.0.3"}, {"paths", Json::object()}};
    const uint32_t version = description.group_schema ? description.replica.group_version()
                                                      : description.replica.program().version();
    json["info"] = {{"title", group}, {"version", std::to_string(version)}};
    json["servers"][0]["url"] = "/";
    json["security"][0]["key"] = Json::array();
    for (calls::Method method : description.methods) {
        const std::string& name = method.properties.name();
        if (const auto& in_effect = description.group_schema)
            method.types = {in_effect, in_effect->find_method(name)};
        if (!method.types) continue;
        json["paths"][fmt::format("/v1/{}/{}", group, name)] = describe_method(method, types);
    }
    json["components"]["schemas"] = types.finish_components();
    json["components"]["securitySchemes"]["key"] = {{"type", "http"}, {"scheme", "bearer"}};
    return json.dump(2, ' ', false, Json::error_handler_t::replace) + "\n";
}

}  // namespace assent::gateway
