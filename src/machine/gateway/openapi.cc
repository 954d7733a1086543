#include "machine/gateway/openapi.h"

#include <fmt/format.h>

#include <cctype>
#include <deque>
#include <map>
#include <nlohmann/json.hpp>
#include <set>

#include "machine/calls/json.h"
#include "machine/calls/times.h"
#include "machine/gateway/responses.h"

namespace assent::gateway {
namespace {

using Json = nlohmann::json;
using schema::Kind;
using schema::Type;

// The dot keeps these names distinct from those of the author's classes.
constexpr const char* kCommonSchemas = R"({
    "assent.Bytes": {
        "type": "object", "required": ["bytes_b64"],
        "properties": {"bytes_b64": {"type": "string", "contentEncoding": "base64"}}},
    "assent.Integer": {
        "description": "An integer. It is a string if its magnitude exceeds 2^53 - 1.",
        "anyOf": [{"type": "integer", "format": "int64",
                   "minimum": -9007199254740991, "maximum": 9007199254740991},
                  {"type": "string", "pattern": "^-?[0-9]+$"}]},
    "assent.Float": {
        "description": "A floating-point number. It is a string if it is not finite.",
        "anyOf": [{"type": "number", "format": "double"},
                  {"type": "string", "enum": ["NaN", "Infinity", "-Infinity"]}]},
    "assent.Error": {
        "type": "object", "required": ["status", "cause", "error_name", "message"],
        "properties": {
            "status": {"type": "string", "enum": ["refused", "invalid",
                "unsupported", "failed", "no_result", "not_done", "unknown"]},
            "cause": {"type": "string"},
            "error_name": {"type": ["string", "null"]},
            "message": {"type": "string"}}}})";

enum class Use { argument, result };

Json make_reference(const std::string& name) { return {{"$ref", "#/components/schemas/" + name}}; }

Json make_content(const char* media_type, Json described) {
    return {{media_type, {{"schema", std::move(described)}}}};
}

Json make_type(const char* name) { return {{"type", name}}; }

Json make_constant(const std::string& text) {
    return {{"type", "string"}, {"enum", Json::array({text})}};
}

// Returns the schema of an object that has all of the properties.
Json make_object(const Json& properties) {
    Json json{{"type", "object"}, {"properties", properties}};
    for (const auto& property : properties.items()) json["required"].push_back(property.key());
    return json;
}

Json add_description(Json json, const std::string& text) {
    if (!text.empty()) json["description"] = text;
    return json;
}

std::string make_identifier(std::string name) {
    std::ranges::replace_if(
        name, [](uint8_t c) { return !std::isalnum(c); }, '_');
    return name;
}

// Returns the types that contain a field that an argument may omit, but a result always has.
std::set<const Type*> find_types_with_defaults(const schema::Schema& types) {
    std::map<const Type*, std::vector<const Type*>> parents;
    std::deque<const Type*> pending;
    for (const Type& type : types.types()) {
        for (const Type* item : type.items) parents[item].push_back(&type);
        for (const schema::Field& field : type.fields) {
            parents[field.type].push_back(&type);
            if (field.has_default && !field.may_be_absent) pending.push_back(&type);
        }
    }
    std::set<const Type*> found;
    for (; !pending.empty(); pending.pop_front())
        if (found.insert(pending.front()).second)
            std::ranges::copy(parents[pending.front()], std::back_inserter(pending));
    return found;
}

// Types with names become components. So do deeply nested ones, which bounds the recursion and the
// size of the document whatever the schema contains.
class TypeDescriber {
  public:
    explicit TypeDescriber(const schema::Schema& types)
        : with_defaults_(find_types_with_defaults(types)) {}

    Json describe(const Type& type, Use use, int depth = 0) {
        constexpr int kMaxInlineDepth = 4;
        const bool is_named = type.kind == Kind::structure || type.kind == Kind::enumeration ||
                              type.kind == Kind::variant || type.kind == Kind::tuple;
        if (!is_named && (depth < kMaxInlineDepth || type.items.empty()))
            return describe_inline(type, use, depth);
        if (!with_defaults_.contains(&type)) use = Use::result;
        const auto [entry, is_new] = names_.try_emplace({&type, use});
        if (is_new) {
            entry->second =
                type.name.empty()
                    ? add_component(fmt::format("{}{}", schema::name_kind(type.kind),
                                                names_.size()),
                                    {})
                    : add_component(type.name + (use == Use::argument ? "Input" : ""), {});
            pending_.push_back(entry->first);
        }
        return make_reference(entry->second);
    }

    Json describe_fields(const std::vector<schema::Field>& fields, Use use,
                         bool are_parameters = false) {
        Json json{{"type", "object"}, {"properties", Json::object()}};
        for (const schema::Field& field : fields) {
            json["properties"][field.name] = describe(*field.type, use);
            const bool is_optional = field.may_be_absent ||
                                     (use == Use::argument && field.has_default) ||
                                     (are_parameters && !field.implied_value().empty());
            if (!is_optional) json["required"].push_back(field.name);
        }
        return json;
    }

    // Returns the component's unique name.
    std::string add_component(const std::string& preferred_name, Json described) {
        std::string name = make_identifier(preferred_name);
        if (components_.contains(name)) name += fmt::format("-{}", components_.size());
        components_[name] = std::move(described);
        return name;
    }

    Json finish_components() {
        for (; !pending_.empty(); pending_.pop_front()) {
            const auto [type, use] = pending_.front();
            Json described = add_description(describe_inline(*type, use, 0), type->doc);
            components_[names_[pending_.front()]] = std::move(described);
        }
        return std::move(components_);
    }

  private:
    Json describe_inline(const Type& type, Use use, int depth) {
        const auto describe_item = [&](size_t i) {
            return describe(*type.items[i], use, depth + 1);
        };
        switch (type.kind) {
            case Kind::nil: return make_type("null");
            case Kind::boolean: return make_type("boolean");
            case Kind::integer: return describe_integer(type);
            case Kind::floating:
                return add_description(make_reference("assent.Float"), type.format);
            case Kind::string:
                if (type.format.empty()) return make_type("string");
                return {{"type", "string"}, {"format", type.format}};
            case Kind::bytes: return make_reference("assent.Bytes");
            case Kind::enumeration: return describe_enumeration(type);
            case Kind::optional:
                return {{"anyOf", Json::array({describe_item(0), make_type("null")})}};
            case Kind::list: return {{"type", "array"}, {"items", describe_item(0)}};
            case Kind::tuple: return describe_tuple(type, use, depth);
            case Kind::map:
                if (!calls::is_object_key(*type.items[0]))
                    return {{"type", "array"}, {"items", describe_tuple(type, use, depth)}};
                return {{"type", "object"}, {"additionalProperties", describe_item(1)}};
            case Kind::structure: return describe_fields(type.fields, use);
            case Kind::json: return {{"description", "Any JSON value."}};
            case Kind::variant: break;
        }
        Json json;
        for (const schema::Field& field : type.fields)
            json["oneOf"].push_back(describe_fields({field}, use));
        return json;
    }

    static Json describe_integer(const Type& type) {
        if (const auto format = calls::find_time_format(&type)) {
            const char* meaning = format->is_duration ? "A duration such as PT60S" : "A time";
            return {{"type", "string"},
                    {"format", format->is_duration ? "duration" : "date-time"},
                    {"description", fmt::format("{}, in whole {}.", meaning, format->unit)}};
        }
        const int64_t min = type.mask ? 0 : type.min.value_or(INT64_MIN);
        const uint64_t max = type.mask.value_or(type.max.value_or(UINT64_MAX));
        if (min < -calls::kMaxSafeInteger || max > uint64_t{calls::kMaxSafeInteger})
            return add_description(make_reference("assent.Integer"), type.format);
        return add_description({{"type", "integer"},
                                {"format", max <= INT32_MAX ? "int32" : "int64"},
                                {"minimum", min},
                                {"maximum", max}},
                               type.format);
    }

    static Json describe_enumeration(const Type& type) {
        Json json;
        std::set<std::string> kinds;
        for (const schema::Enumerator& enumerator : type.enumerators) {
            const Json value = Json::parse(*calls::format_value(enumerator.value, &type));
            kinds.insert(value.is_string() ? "string" : "integer");
            json["enum"].push_back(value);
            if (!type.name.empty()) json["x-enum-varnames"].push_back(enumerator.name);
        }
        json["type"] = kinds.size() == 1 ? Json(*kinds.begin()) : Json(kinds);
        return json;
    }

    Json describe_tuple(const Type& type, Use use, int depth) {
        Json json{{"type", "array"},
                  {"minItems", type.items.size()},
                  {"maxItems", type.items.size()}};
        for (const Type* item : type.items)
            json["prefixItems"].push_back(describe(*item, use, depth + 1));
        return json;
    }

    const std::set<const Type*> with_defaults_;
    std::map<std::pair<const Type*, Use>, std::string> names_;
    std::deque<std::pair<const Type*, Use>> pending_;
    Json components_ = Json::parse(kCommonSchemas);
};

// Returns the error responses by status code. The schema does not show which method uses a refusal.
Json describe_errors(const std::vector<schema::Refusal>& refusals, TypeDescriber& types) {
    const Json error = make_reference("assent.Error");
    Json responses;
    responses["default"] = {{"description", "An error; see assent-gateway(8)"},
                            {"content", make_content(kJsonType, error)}};
    std::map<unsigned, Json> alternatives;
    for (const schema::Refusal& refusal : refusals) {
        const Json body = make_object({{"status", make_constant("refused")},
                                       {"cause", make_type("string")},
                                       {"error_name", make_constant(refusal.name)},
                                       {"message", make_type("string")}});
        alternatives[refusal.http_status].push_back(make_reference(
            types.add_component(refusal.name + "Refusal", add_description(body, refusal.doc))));
    }
    for (auto& [code, bodies] : alternatives) {
        bodies.push_back(error);
        responses[std::to_string(code)] = {
            {"description", "A refusal, or another error with the same status code"},
            {"content", make_content(kJsonType, {{"anyOf", bodies}})}};
    }
    return responses;
}

// Returns whether all values of the parameter can be written in a URL, which has no null.
bool is_plain(const schema::Field& parameter) {
    const Type& type = *parameter.type;
    return calls::is_object_key(type) || type.kind == Kind::boolean || type.kind == Kind::floating;
}

// A query with other than plain arguments is described as a POST, which every generator handles.
Json describe_call(const calls::Method& method, const Json& errors, TypeDescriber& types) {
    const std::vector<schema::Field>& parameters = method.types->parameters.fields;
    Json operation{{"operationId", method.properties.name()},
                   {"tags", Json::array({method.is_query() ? "queries" : "commands"})},
                   {"parameters", Json::array()}};
    operation["responses"]["200"] = {
        {"description", "The result"},
        {"content", make_content(kJsonType, types.describe(*method.types->result, Use::result))}};
    for (const auto& error : errors.items())
        operation["responses"][error.key()]["$ref"] = "#/components/responses/Error-" + error.key();
    if (method.is_query() && std::ranges::all_of(parameters, is_plain)) {
        for (const schema::Field& field : parameters) {
            operation["parameters"].push_back(
                {{"name", field.name},
                 {"in", "query"},
                 {"required", !field.has_default},
                 {"schema", types.describe(*field.type, Use::argument)}});
        }
        return {{"get", operation}};
    }
    if (!method.is_query()) {
        operation["parameters"].push_back(
            {{"name", "Idempotency-Key"},
             {"in", "header"},
             {"description", "The command runs only once for this key."},
             {"schema", {{"type", "string"}, {"maxLength", 255}}}});
    }
    if (!parameters.empty()) {
        operation["requestBody"] = {
            {"required", true},
            {"content", make_content(kJsonType, types.describe_fields(parameters, Use::argument,
                                                                      /*are_parameters=*/true))}};
    }
    return {{"post", operation}};
}

// Derives the path item of a wait from that of its query.
Json describe_wait(Json path, const std::string& operation_id) {
    Json& operation = path.front();
    operation["operationId"] = operation_id;
    operation["tags"] = Json::array({"waits"});
    operation["parameters"].push_back(
        {{"name", "Assent-Timeout"},
         {"in", "header"},
         {"description", "The seconds after which the request fails with the status code 503."},
         {"schema", {{"type", "integer"}, {"minimum", 1}, {"maximum", kMaxWaitSeconds}}}});
    operation["responses"]["200"]["description"] = "The first result that is not empty";
    return path;
}

// Derives the path item of a watch from that of its query.
Json describe_watch(Json path, const std::string& operation_id) {
    Json& operation = path.front();
    Json events;
    const auto add_event = [&events](const char* name, const Json& data, const char* text) {
        events["oneOf"].push_back(
            add_description(make_object({{"event", make_constant(name)}, {"data", data}}), text));
    };
    const Json error = make_reference("assent.Error"), null = make_type("null");
    add_event("result", operation["responses"]["200"]["content"][kJsonType]["schema"],
              "The current result.");
    add_event("failure", error, "The query has failed, or the watch cannot continue.");
    add_event("restored", null, "The group was restored, so the next result may be older.");
    add_event("contact_lost", error, "The group is unreachable, so the last result may be stale.");
    add_event("contact_regained", null, "The group is reachable, and the current result follows.");
    operation["operationId"] = operation_id;
    operation["tags"] = Json::array({"watches"});
    operation["responses"] = {{"default", operation["responses"]["default"]}};
    operation["responses"]["200"] = {{"description",
                                      "Server-sent events with the result whenever it changes"},
                                     {"content", make_content(kEventStreamType, events)}};
    return path;
}

}  // namespace

std::string generate_openapi(const std::string& group, const calls::Description& description) {
    TypeDescriber types(*description.schema);
    Json json{{"openapi", "3.1.0"}, {"paths", Json::object()}};
    const uint32_t version = description.replica.group_version();
    json["info"] = add_description({{"title", group}, {"version", std::to_string(version)}},
                                   description.schema->state().doc);
    json["servers"][0]["url"] = "/";
    json["security"][0]["key"] = Json::array();
    const Json errors = describe_errors(description.schema->refusals(), types);
    for (const calls::Method& method : description.methods) {
        const std::string &name = method.types->name, &doc = method.types->doc;
        const std::string path = fmt::format("/v1/{}/{}", group, name);
        Json& call = json["paths"][path] = describe_call(method, errors, types);
        call.front() = add_description(call.front(), doc);
        if (!method.is_query()) continue;
        std::string watch_id = "watch_" + name;
        while (description.find_method(watch_id)) watch_id += "_events";
        json["paths"][path + std::string(kWatchSuffix)] = describe_watch(call, watch_id);
        std::string wait_id = "wait_" + name;
        while (description.find_method(wait_id)) wait_id += "_result";
        json["paths"][path + std::string(kWaitSuffix)] =
            describe_wait(json["paths"][path], wait_id);
    }
    for (const auto& error : errors.items())
        json["components"]["responses"]["Error-" + error.key()] = error.value();
    json["components"]["schemas"] = types.finish_components();
    json["components"]["securitySchemes"]["key"] = {{"type", "http"}, {"scheme", "bearer"}};
    return json.dump(2, ' ', false, Json::error_handler_t::replace) + "\n";
}

}  // namespace assent::gateway
