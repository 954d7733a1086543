// Speaks the protocol of proto/machine.proto for one call.
#include "programs/assentctl/call.h"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <sys/random.h>

#include <algorithm>
#include <cerrno>
#include <nlohmann/json.hpp>

#include "assent/machine.h"
#include "machine/protocol.h"
#include "programs/assentctl/message_pack.h"
#include "programs/assentctl/table.h"
#include "proto/machine.pb.h"

namespace assent::ctl {
namespace {

struct CallOutcome {
    assent_call_status_t status = ASSENT_CALL_OK;
    ExitCode code = ExitCode::done;
    std::string message{};
    std::string error_name{};
    // With ASSENT_CALL_OK, the result as JSON text.
    std::string result = "null";
    uint64_t index = 0;
};

// Returns the name of a status in the JSON output.
const char* call_status_name(assent_call_status_t status) {
    switch (status) {
        case ASSENT_CALL_OK: return "ok";
        case ASSENT_CALL_REFUSED: return "refused";
        case ASSENT_CALL_REJECTED: return "rejected";
        case ASSENT_CALL_INVALID: return "invalid";
        case ASSENT_CALL_UNSUPPORTED: return "unsupported";
        case ASSENT_CALL_NO_RESULT: return "no_result";
        case ASSENT_CALL_FENCED: return "fenced";
        case ASSENT_CALL_NOT_DONE: return "not_done";
        case ASSENT_CALL_UNKNOWN: return "unknown";
        default: return "failed";
    }
}

const char* method_kind_name(uint32_t kind) {
    return kind == ASSENT_METHOD_COMMAND ? "command"
           : kind == ASSENT_METHOD_QUERY ? "query"
                                         : "internal";
}

CallOutcome make_outcome(assent_call_status_t status, std::string message) {
    return {status, to_exit_code(machine::exit_code_of(status)), std::move(message)};
}

CallOutcome make_not_done(const pb::Reply& reply) {
    return {ASSENT_CALL_NOT_DONE, to_exit_code(reply.code()), reply.reason()};
}

uint64_t generate_caller_id() {
    uint64_t id = 0;
    while (id == 0) {
        if (::getrandom(&id, sizeof id, 0) < 0 && errno != EINTR)
            throw Failure("cannot generate a client ID: getrandom() failed");
    }
    return id;
}

pb::Reply send_machine_query(pb::MachineQuery query, const CommandLine& options,
                             CommandContext& context) {
    query.set_format(machine::kFormat);
    query.set_client(generate_caller_id());
    pb::Request request;
    request.mutable_read()->set_query(query.SerializeAsString());
    request.mutable_read()->set_level(options.read_local ? pb::LEVEL_LOCAL : pb::LEVEL_MASTER);
    return context.send_request(std::move(request));
}

pb::Reply send_machine_command(const pb::MachineCall& call, uint32_t method_flags,
                               CommandContext& context) {
    pb::MachineWrite write;
    write.set_format(machine::kFormat);
    write.set_client(generate_caller_id());
    *write.add_calls() = call;
    pb::Request request = lib::make_write_request(write.SerializeAsString());
    request.set_stamp(true);
    request.set_may_use_disk_reserve(method_flags & ASSENT_METHOD_USE_DISK_RESERVE);
    return context.send_request(std::move(request));
}

// Stores the group's methods in `description`. Returns the failure if there is one.
std::optional<CallOutcome> fetch_methods(const CommandLine& options, CommandContext& context,
                                         pb::MachineReply& description) {
    pb::Request status_request;
    status_request.mutable_status();
    const pb::Reply status = context.send_request(std::move(status_request));
    if (status.code() != pb::DONE) return make_not_done(status);
    const Json status_json = parse_reply_json(status.json());
    const Json::json_pointer kind("/application/kind");
    if (status_json.contains(kind) && status_json[kind] == "kv") {
        return make_outcome(ASSENT_CALL_INVALID,
                            fmt::format("group '{}' runs the built-in key-value store, which has "
                                        "no methods. Use 'assentctl get' and 'assentctl put'",
                                        options.group));
    }
    pb::MachineQuery query;
    query.set_describe(true);
    const pb::Reply reply = send_machine_query(std::move(query), options, context);
    if (reply.code() != pb::DONE) return make_not_done(reply);
    if (description.ParseFromString(reply.result()) && description.methods_size() > 0)
        return std::nullopt;
    return make_outcome(ASSENT_CALL_INVALID,
                        fmt::format("the application of group '{}' is not a state machine, because "
                                    "it does not list any methods. Use 'assentctl write' and "
                                    "'assentctl read' to send raw requests",
                                    options.group));
}

CommandOutput format_methods(const pb::MachineReply& description, const CommandLine& options) {
    std::vector<TableRow> rows{{"method", "kind", "version", "signature"}};
    Json methods = Json::array();
    for (const pb::MachineMethod& method : description.methods()) {
        const uint32_t version = std::max(method.since(), 1u);
        rows.push_back({escape_text(method.name()), method_kind_name(method.kind()),
                        std::to_string(version), escape_text(method.signature())});
        methods.push_back({{"name", method.name()},
                           {"kind", method_kind_name(method.kind())},
                           {"version", version},
                           {"signature", method.signature()}});
    }
    if (options.format == OutputFormat::text) return {ExitCode::done, format_table(rows), ""};
    return {ExitCode::done, dump_json({{"schema", 1}, {"methods", methods}}) + "\n", ""};
}

CallOutcome make_unknown_method(const pb::MachineReply& description, const CommandLine& options) {
    std::vector<std::string_view> names;
    for (const pb::MachineMethod& method : description.methods()) {
        if (method.kind() != ASSENT_METHOD_INTERNAL) names.push_back(method.name());
    }
    return make_outcome(ASSENT_CALL_INVALID,
                        fmt::format("group '{}' has no method '{}' that clients can call "
                                    "(available: {}). {}",
                                    options.group, *options.method, fmt::join(names, ", "),
                                    machine::kUpgradeHint));
}

// Returns the outcome of a call that a replica has executed.
CallOutcome decode_call_result(const pb::Reply& reply) {
    pb::MachineReply decoded;
    if (!decoded.ParseFromString(reply.result()) || decoded.results_size() != 1) {
        return make_outcome(ASSENT_CALL_NO_RESULT,
                            "the call was delivered, but the application's reply is malformed");
    }
    const pb::MachineResult& result = decoded.results(0);
    CallOutcome outcome = make_outcome(machine::parse_status(result.status()), result.message());
    outcome.error_name = result.error_name();
    if (outcome.status != ASSENT_CALL_OK) return outcome;
    Result<std::string> text = format_message_pack(result.value());
    if (!text) {
        return make_outcome(ASSENT_CALL_NO_RESULT,
                            "the method ran, but its result cannot be printed: " + text.error());
    }
    outcome.result = std::move(*text);
    return outcome;
}

CallOutcome decode_command_reply(const pb::Reply& reply) {
    if (reply.no_result() || (reply.code() == pb::UNKNOWN && reply.index() != 0)) {
        return make_outcome(ASSENT_CALL_NO_RESULT,
                            "the command is confirmed, but its result is no longer known, or the "
                            "replica stopped while running it. Use a query to check its effect");
    }
    if (reply.code() == pb::DONE) return decode_call_result(reply);
    if (reply.code() == pb::UNKNOWN) return make_outcome(ASSENT_CALL_UNKNOWN, reply.reason());
    if (reply.code() == pb::CANCELLED) {
        if (const auto rejection = machine::parse_rejection(reply.reason()))
            return make_outcome(rejection->status, rejection->message);
    }
    return make_not_done(reply);
}

std::string format_call_error(const CallOutcome& outcome, const CommandLine& options) {
    if (outcome.status == ASSENT_CALL_NOT_DONE)
        return format_failure(outcome.code, outcome.message, options).err;
    std::string text = "assentctl: ";
    text +=
        outcome.status == ASSENT_CALL_NO_RESULT ? "no result" : call_status_name(outcome.status);
    for (const std::string& part : {outcome.error_name, outcome.message}) {
        if (!part.empty()) text += ": " + escape_text(part);
    }
    return text + "\n";
}

CommandOutput format_call_outcome(const CallOutcome& outcome, const CommandLine& options) {
    CommandOutput output{outcome.code, "", ""};
    if (outcome.status != ASSENT_CALL_OK) output.err = format_call_error(outcome, options);
    if (options.format == OutputFormat::json) {
        output.out = fmt::format(
            R"({{"schema":1,"status":"{}","result":{},"error_name":{},"message":{},"index":{}}})"
            "\n",
            call_status_name(outcome.status), outcome.result,
            outcome.error_name.empty() ? "null" : dump_json(Json(outcome.error_name)),
            dump_json(Json(outcome.message)),
            outcome.index ? std::to_string(outcome.index) : "null");
    } else if (outcome.result != "null") {
        output.out = outcome.result + "\n";
    }
    return output;
}

// Stores the encoded arguments in `call`. Returns the failure if there is one.
std::optional<CallOutcome> read_arguments(const CommandLine& options, CommandContext& context,
                                          pb::MachineCall& call) {
    std::string text = options.arguments;
    if (text == "-") {
        auto input = context.read_input();
        if (const auto* error = std::get_if<InputError>(&input))
            return CallOutcome{ASSENT_CALL_NOT_DONE, error->code, error->reason};
        text = std::move(std::get<std::string>(input));
    }
    Result<std::string> arguments = encode_arguments(text);
    if (!arguments) {
        return make_outcome(ASSENT_CALL_INVALID,
                            fmt::format("cannot parse the arguments: {}. Write them as one JSON "
                                        "array, such as '[\"name\", 60]'",
                                        arguments.error()));
    }
    call.set_arguments(std::move(*arguments));
    return std::nullopt;
}

CommandOutput run_machine_command(const pb::MachineCall& call, uint32_t method_flags,
                                  const CommandLine& options, CommandContext& context) {
    const pb::Reply reply = send_machine_command(call, method_flags, context);
    CallOutcome outcome = decode_command_reply(reply);
    if (reply.code() != pb::CANCELLED) outcome.index = reply.index();
    CommandOutput output = format_call_outcome(outcome, options);
    // The message for a write includes the command that finds out whether it was confirmed.
    if (outcome.status == ASSENT_CALL_UNKNOWN || outcome.status == ASSENT_CALL_NOT_DONE)
        output.err = format_write_reply(reply, options).err;
    output.is_write = true;
    return output;
}

CommandOutput run_machine_query(const pb::MachineCall& call, const CommandLine& options,
                                CommandContext& context) {
    pb::MachineQuery query;
    *query.add_calls() = call;
    const pb::Reply reply = send_machine_query(std::move(query), options, context);
    CallOutcome outcome =
        reply.code() == pb::DONE ? decode_call_result(reply) : make_not_done(reply);
    outcome.index = reply.index();
    return format_call_outcome(outcome, options);
}

}  // namespace

CommandOutput run_call(const CommandLine& options, CommandContext& context) {
    pb::MachineCall call;
    pb::MachineReply description;
    std::optional<CallOutcome> failure = read_arguments(options, context, call);
    if (!failure) failure = fetch_methods(options, context, description);
    if (failure) return format_call_outcome(*failure, options);
    if (!options.method) return format_methods(description, options);
    call.set_method(*options.method);
    for (const pb::MachineMethod& method : description.methods()) {
        if (method.name() != call.method()) continue;
        if (method.kind() == ASSENT_METHOD_QUERY) return run_machine_query(call, options, context);
        if (method.kind() == ASSENT_METHOD_COMMAND)
            return run_machine_command(call, method.flags(), options, context);
    }
    return format_call_outcome(make_unknown_method(description, options), options);
}

}  // namespace assent::ctl
