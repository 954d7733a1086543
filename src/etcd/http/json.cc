#include "etcd/http/json.h"

#include <fmt/format.h>
#include <google/protobuf/util/json_util.h>
#include <google/protobuf/util/type_resolver.h>
#include <google/protobuf/util/type_resolver_util.h>

#include <boost/beast/http/status.hpp>
#include <nlohmann/json.hpp>

#include "proto/etcd.pb.h"

namespace assent::etcd {
namespace {

namespace pbutil = google::protobuf::util;

// Each level of a nested transaction takes three levels of JSON.
constexpr int kMaxJsonDepth = 110;
// The limits for each operation that a transaction may have. A full transaction has about five
// objects and arrays for each.
constexpr size_t kJsonValuesPerOperation = 64;
constexpr size_t kJsonContainersPerOperation = 16;

pbutil::TypeResolver* type_resolver() {
    // It is never destroyed, because a worker may still be using it when the program exits.
    static pbutil::TypeResolver* const resolver =
        pbutil::NewTypeResolverForDescriptorPool("type.googleapis.com",
                                                 pb::Empty::descriptor()->file()->pool());
    return resolver;
}

// Messages may quote a client's input, so bytes outside ASCII are replaced.
std::string quote_json(std::string_view text) {
    std::string quoted = "\"";
    for (const char c : text) {
        if (c == '"' || c == '\\') quoted += '\\';
        quoted += c == '\n' ? ' ' : (c < ' ' || c > '~') ? '?' : c;
    }
    return quoted + '"';
}

// etcd skips line breaks in base64, but protobuf refuses them.
std::string remove_escaped_line_breaks(std::string_view json) {
    std::string result;
    for (size_t at = 0; at < json.size();) {
        const std::string_view unit = json.substr(at, json[at] == '\\' ? 2 : 1);
        if (unit != "\\n" && unit != "\\r") result += unit;
        at += unit.size();
    }
    return result;
}

// Parses a request, and returns a discarded value if the text is not JSON. Throws std::length_error
// if the request exceeds the limits that bound the cost of its conversion.
nlohmann::json parse_bounded(std::string_view text, const RequestLimits& limits) {
    const auto operations =
        size_t(std::max(limits.max_txn_operations, RequestLimits().max_txn_operations));
    using Event = nlohmann::json::parse_event_t;
    size_t values = 0;
    size_t containers = 0;
    const auto check_limits = [&](int depth, Event event, nlohmann::json&) {
        values += event == Event::value;
        containers += event == Event::object_start || event == Event::array_start;
        if (depth > kMaxJsonDepth || values > operations * kJsonValuesPerOperation ||
            containers > operations * kJsonContainersPerOperation)
            throw std::length_error("it has too many values or levels; split it or use gRPC");
        return true;
    };
    return nlohmann::json::parse(text, check_limits, /*allow_exceptions=*/false);
}

const google::protobuf::Descriptor& find_message_type(const std::string& type_url) {
    const std::string name = type_url.substr(type_url.find('/') + 1);
    return *pb::Empty::descriptor()->file()->pool()->FindMessageTypeByName(name);
}

// Removes the members that `type` does not declare, at any depth, because etcd ignores them.
// protobuf's option for this purpose also ignores a misspelled enumerator, which would change the
// meaning of a comparison.
void remove_unknown_fields(nlohmann::json& value, const google::protobuf::Descriptor& type) {
    if (value.is_array()) {
        for (nlohmann::json& element : value) remove_unknown_fields(element, type);
    }
    if (!value.is_object()) return;
    nlohmann::json known = nlohmann::json::object();
    for (int i = 0; i < type.field_count(); ++i) {
        const google::protobuf::FieldDescriptor& field = *type.field(i);
        auto member = value.find(std::string(field.json_name()));
        if (member == value.end()) member = value.find(std::string(field.name()));
        if (member == value.end()) continue;
        if (field.message_type()) remove_unknown_fields(*member, *field.message_type());
        known[std::string(field.name())] = std::move(*member);
    }
    value = std::move(known);
}

Converted reject_request(const std::string& reason) {
    return {{Code::invalid_argument,
             "assent-etcd: the JSON request is invalid: " + reason.substr(0, 200)},
            {}};
}

// Maps `unavailable` to `deadline_exceeded`, because Patroni cannot handle `unavailable`.
int json_code_for(Code code) {
    return static_cast<int>(code == Code::unavailable ? Code::deadline_exceeded : code);
}

}  // namespace

Converted decode_json_request(const Route& route, std::string_view json,
                              const RequestLimits& limits) {
    Converted result;
    if (is_json_blank(json)) return result;
    // Only the requests of the Auth service have fields of text.
    const bool has_text =
        route.method >= Method::authenticate && route.method < Method::role_grant_permission;
    std::string unbroken;
    if (!has_text && json.contains('\\')) {
        unbroken = remove_escaped_line_breaks(json);
        json = unbroken;
    }
    nlohmann::json document;
    try {
        document = parse_bounded(json, limits);
    } catch (const std::length_error& error) {
        return reject_request(error.what());
    }
    if (!document.is_object()) return reject_request("it is not a well-formed JSON object");
    remove_unknown_fields(document, find_message_type(route.request_type));
    const auto status = pbutil::JsonToBinaryString(type_resolver(), route.request_type,
                                                   document.dump(), &result.data);
    if (!status.ok()) return reject_request(std::string(status.message()));
    return result;
}

Converted encode_json_response(const Route& route, const std::string& response) {
    pbutil::JsonPrintOptions options;
    options.preserve_proto_field_names = true;
    Converted result;
    const auto status = pbutil::BinaryToJsonString(type_resolver(), route.response_type, response,
                                                   &result.data, options);
    if (!status.ok()) {
        result.status = {Code::internal, "assent-etcd: cannot convert the response to JSON: " +
                                             std::string(status.message())};
    } else if (route.streaming != Streaming::none) {
        result.data.insert(0, "{\"result\":").append("}\n");
    }
    return result;
}

std::string JsonRangeJoiner::add_part(std::string json) {
    constexpr std::string_view kListStart = R"("kvs":[)";
    if (part_count_++ == 0) return json.replace(json.size() - 1, 1, ",").append(kListStart);
    json.resize(json.size() - finish().size());
    return json.replace(0, 1 + kListStart.size(), part_count_ == 2 ? "" : ",");
}

int http_status_for(Code code) {
    switch (code) {
        case Code::ok: return 200;
        case Code::invalid_argument:
        case Code::out_of_range: return 400;
        case Code::unauthenticated: return 401;
        case Code::permission_denied: return 403;
        case Code::not_found: return 404;
        case Code::cancelled: return 408;
        case Code::already_exists:
        case Code::aborted: return 409;
        case Code::failed_precondition: return 412;
        case Code::resource_exhausted: return 429;
        case Code::unimplemented: return 501;
        case Code::deadline_exceeded:
        case Code::unavailable: return 504;
        default: return 500;
    }
}

std::string_view http_reason_for(int http_status) {
    const auto reason =
        boost::beast::http::obsolete_reason(boost::beast::http::status(http_status));
    return {reason.data(), reason.size()};
}

std::string format_json_error(const Status& status) {
    return fmt::format(R"({{"error":{0},"message":{0},"code":{1}}})", quote_json(status.message),
                       json_code_for(status.code));
}

std::string format_json_stream_error(const Status& status) {
    const int http_status = http_status_for(status.code);
    return fmt::format(
        R"({{"error":{{"grpc_code":{},"http_code":{},"message":{},"http_status":"{}"}}}}{})",
        json_code_for(status.code), http_status, quote_json(status.message),
        http_reason_for(http_status), '\n');
}

size_t JsonSplitter::find_end(std::string_view text) {
    while (scanned_ < text.size()) {
        const char c = text[scanned_++];
        if (is_escaped_) {
            is_escaped_ = false;
        } else if (is_in_string_) {
            is_escaped_ = c == '\\';
            is_in_string_ = c != '"';
        } else if (c == '"') {
            is_in_string_ = true;
        } else if (c == '{') {
            ++depth_;
        } else if (c == '}' && --depth_ <= 0) {
            depth_ = 0;
            return std::exchange(scanned_, 0);
        }
    }
    return 0;
}

}  // namespace assent::etcd
