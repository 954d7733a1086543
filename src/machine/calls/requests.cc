#include "machine/calls/requests.h"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <sys/random.h>

#include <algorithm>
#include <cerrno>

#include "machine/calls/json.h"
#include "machine/runtime/protocol.h"

namespace assent::calls {
namespace {

// Returns the outcome of a call that a replica has executed.
Outcome decode_result(const pb::Reply& reply, const Method& method) {
    pb::MachineReply decoded;
    if (!decoded.ParseFromString(reply.result()) || decoded.results_size() != 1) {
        return make_failure(ASSENT_CALL_NO_RESULT,
                            "the call was delivered, but the application's reply is malformed");
    }
    const pb::MachineResult& result = decoded.results(0);
    Outcome outcome = make_failure(machine::parse_status(result.status()), result.message());
    outcome.error_name = result.error_name();
    outcome.is_paused = decoded.is_paused();
    outcome.has_outdated_types = result.version() > method.version;
    for (const schema::Refusal& refusal : method.schema->refusals())
        if (refusal.name == outcome.error_name) outcome.refusal_status = refusal.http_status;
    if (result.is_overloaded()) outcome.cause = ASSENT_CAUSE_OVERLOADED;
    if (outcome.status != ASSENT_CALL_OK) return outcome;
    Result<std::string> text = format_value(result.value(), method.types->result);
    if (!text) {
        return make_failure(ASSENT_CALL_NO_RESULT,
                            "the method ran, but its result cannot be printed: " + text.error());
    }
    outcome.result = std::move(*text);
    return outcome;
}

// Only a result shows that the command has run, because its write may have been paused or fenced.
Outcome decode_unacknowledged_command(const pb::Reply& reply, const Method& method) {
    if (reply.cause() != ASSENT_CAUSE_RESULTS_DIFFER) {
        if (reply.result().empty())
            return make_failure(ASSENT_CALL_OUTCOME_UNKNOWN,
                                fmt::format("{}: {}", machine::kReplyIsMissing, reply.reason()));
        if (Outcome outcome = decode_result(reply, method); outcome.is_paused) return outcome;
    }
    Outcome outcome = make_not_done(reply);
    outcome.status = ASSENT_CALL_NO_RESULT;
    return outcome;
}

Outcome decode_command_failure(const pb::Reply& reply, const Method& method) {
    if (reply.code() == pb::NOT_ACKNOWLEDGED) return decode_unacknowledged_command(reply, method);
    if (reply.no_result() || (reply.code() == pb::UNKNOWN && reply.index() != 0)) {
        return make_failure(
            ASSENT_CALL_OUTCOME_UNKNOWN,
            fmt::format("{}. Retry with its idempotency key, or use a query to check its effect",
                        machine::kReplyIsMissing));
    }
    Outcome outcome = make_not_done(reply);
    if (reply.code() == pb::UNKNOWN) outcome.status = ASSENT_CALL_OUTCOME_UNKNOWN;
    return outcome;
}

}  // namespace

Outcome make_failure(assent_call_status_t status, std::string message) {
    return {.status = status,
            .code = machine::exit_code_of(status),
            .message = std::move(message),
            .cause = machine::cause_of(status)};
}

Outcome make_not_done(const pb::Reply& reply) {
    return {.status = ASSENT_CALL_NOT_DONE,
            .code = reply.code(),
            .message = reply.reason(),
            .cause = reply.cause()};
}

const char* name_status(assent_call_status_t status) {
    switch (status) {
        case ASSENT_CALL_OK: return "ok";
        case ASSENT_CALL_REFUSED: return "refused";
        case ASSENT_CALL_INVALID: return "invalid";
        case ASSENT_CALL_UNSUPPORTED: return "unsupported";
        case ASSENT_CALL_NO_RESULT: return "no_result";
        case ASSENT_CALL_FENCED: return "fenced";
        case ASSENT_CALL_NOT_DONE: return "not_done";
        case ASSENT_CALL_OUTCOME_UNKNOWN: return "unknown";
        default: return "failed";
    }
}

const Method* Description::find_method(std::string_view name) const {
    const auto found = std::ranges::find_if(methods, [name](const Method& method) {
        return method.properties.name() == name;
    });
    return found == methods.end() ? nullptr : &*found;
}

Outcome Description::explain_unknown_method(std::string_view group, std::string_view name) const {
    std::vector<std::string_view> names;
    names.reserve(methods.size());
    for (const Method& method : methods) names.push_back(method.properties.name());
    return make_failure(ASSENT_CALL_INVALID,
                        fmt::format("group '{}' has no method '{}' that clients can call "
                                    "(available: {}). {}",
                                    group, name.substr(0, machine::kMaxNameBytes),
                                    fmt::join(names, ", "), machine::kUpgradeHint));
}

// ---- Requests

uint64_t generate_id() {
    uint64_t id = 0;
    while (id == 0) {
        if (::getrandom(&id, sizeof id, 0) < 0 && errno != EINTR)
            throw Failure("cannot generate a client ID: getrandom() failed");
    }
    return id;
}

pb::Request make_query_request(pb::MachineQuery query, pb::ReadLevel level) {
    query.set_format(machine::kFormat);
    if (!query.client()) query.set_client(generate_id());
    pb::Request request;
    request.mutable_caller();
    request.mutable_read()->set_query(query.SerializeAsString());
    request.mutable_read()->set_level(level);
    return request;
}

pb::Request make_write_request(pb::MachineWrite write) {
    write.set_format(machine::kFormat);
    write.set_client(generate_id());
    pb::Request request;
    request.mutable_caller();
    request.mutable_write()->set_data(write.SerializeAsString());
    request.set_stamp(true);
    return request;
}

pb::Request make_describe_request(pb::ReadLevel level) {
    pb::MachineQuery query;
    query.set_describe(true);
    return make_query_request(std::move(query), level);
}

pb::Request make_resumption_request() {
    pb::MachineQuery query;
    query.set_await_resumption(true);
    return make_query_request(std::move(query), pb::LEVEL_LINEARIZABLE);
}

pb::Request make_call_request(pb::MachineCall call, const Method& method, pb::ReadLevel level) {
    call.set_version(method.version);
    call.set_is_version_assumed(true);
    if (method.is_query()) {
        pb::MachineQuery query;
        *query.add_calls() = std::move(call);
        return make_query_request(std::move(query), level);
    }
    pb::MachineWrite write;
    *write.add_calls() = std::move(call);
    pb::Request request = make_write_request(std::move(write));
    request.set_may_use_disk_reserve(method.properties.flags() & ASSENT_METHOD_USE_DISK_RESERVE);
    return request;
}

// ---- Replies

std::variant<Description, Outcome> decode_description(const pb::Reply& reply,
                                                      std::string_view group) try {
    if (reply.code() != pb::DONE) return make_not_done(reply);
    pb::MachineReply decoded;
    if (!decoded.ParseFromString(reply.result()) || !decoded.has_replica())
        throw schema::EncodingError("it does not list any methods");
    Description description;
    description.replica = decoded.replica();
    description.schema = std::make_shared<schema::Schema>(decoded.replica().program().schema());
    for (const pb::MachineMethod& properties : decoded.methods()) {
        if (const schema::Method* types = description.schema->find_method(properties.name()))
            description.methods.push_back({properties,
                                           {description.schema, types},
                                           description.schema.get(),
                                           decoded.replica().program().version()});
    }
    return description;
} catch (const schema::EncodingError& error) {
    return make_failure(
        ASSENT_CALL_INVALID,
        fmt::format("the application of group '{}' is not a state machine, because "
                    "{}. Use 'assentctl write' and 'assentctl read' to send raw requests",
                    group, error.what()));
}

Outcome decode_call_reply(const pb::Reply& reply, const Method& method) {
    Outcome outcome = reply.code() == pb::DONE && !reply.no_result() ? decode_result(reply, method)
                      : method.is_query()                            ? make_not_done(reply)
                                          : decode_command_failure(reply, method);
    if (reply.code() != pb::CANCELLED) outcome.index = reply.index();
    return outcome;
}

// ---- Watches

WatchCursor::WatchCursor(pb::MachineCall call, Method method) : method_(std::move(method)) {
    query_.set_client(generate_id());
    query_.mutable_watch()->set_id(1);
    call.set_version(method_.version);
    call.set_is_version_assumed(true);
    *query_.add_calls() = std::move(call);
}

pb::Request WatchCursor::make_request() const {
    if (types_ == Types::outdated) return make_describe_request(pb::LEVEL_NEAREST);
    return make_query_request(query_, pb::LEVEL_NEAREST);
}

pb::Request WatchCursor::make_cancel_request() const {
    pb::MachineQuery query;
    query.set_client(query_.client());
    query.set_cancel_watch(query_.watch().id());
    return make_query_request(std::move(query), pb::LEVEL_NEAREST);
}

std::optional<WatchCursor::Change> WatchCursor::consume_reply(const pb::Reply& reply) {
    if (reply.code() != pb::DONE) return consume_failure(reply);
    if (types_ != Types::outdated) return consume_result(reply);
    // If the query no longer exists, the next read reports that error.
    const auto decoded = decode_description(reply, "");
    if (const auto* description = std::get_if<Description>(&decoded))
        if (const Method* current = description->find_method(method_.properties.name()))
            method_ = *current;
    types_ = Types::refreshed;
    return std::nullopt;
}

std::optional<WatchCursor::Change> WatchCursor::consume_failure(const pb::Reply& reply) {
    if (!history_ || !machine::is_temporary_failure(reply.code()))
        return Change{.outcome = make_not_done(reply), .is_final = true};
    if (std::exchange(is_contact_lost_, true)) return std::nullopt;
    // The next replica then responds at once, even if the result is unchanged.
    query_.mutable_watch()->clear_known_hash();
    return Change{.outcome = make_not_done(reply), .is_contact_lost = true};
}

std::optional<WatchCursor::Change> WatchCursor::consume_result(const pb::Reply& reply) {
    const bool is_refreshed = std::exchange(types_, Types::assumed) == Types::refreshed;
    pb::MachineReply decoded;
    const bool is_valid = decoded.ParseFromString(reply.result()) && decoded.result_hash();
    if (is_valid && decoded.results().empty()) return std::nullopt;
    if (is_valid && !is_refreshed && decoded.results(0).version() > method_.version) {
        types_ = Types::outdated;
        return std::nullopt;
    }
    query_.mutable_watch()->set_known_hash(decoded.result_hash());
    Change change{decode_call_reply(reply, method_)};
    change.is_contact_regained = std::exchange(is_contact_lost_, false);
    change.is_restored = is_valid && history_.value_or(decoded.history()) != decoded.history();
    change.is_final = !is_valid || change.outcome.status == ASSENT_CALL_INVALID ||
                      change.outcome.status == ASSENT_CALL_UNSUPPORTED;
    history_ = decoded.history();
    return change;
}

}  // namespace assent::calls
