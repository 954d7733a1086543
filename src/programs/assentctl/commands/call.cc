#include "programs/assentctl/commands/call.h"

#include <fmt/format.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <nlohmann/json.hpp>

#include "calls/json.h"
#include "machine/protocol.h"
#include "programs/assentctl/output/table.h"

namespace assent::ctl {
namespace {

using calls::Outcome;

pb::ReadLevel select_query_level(const CommandLine& options) {
    return options.read_local ? pb::LEVEL_LOCAL : pb::LEVEL_MASTER;
}

CommandOutput format_methods(const calls::Description& description, const CommandLine& options) {
    std::vector<TableRow> rows{{"method", "kind", "version", "signature"}};
    Json methods = Json::array();
    for (const calls::Method& method : description.methods) {
        const pb::MachineMethod& properties = method.properties;
        const uint32_t version = std::max(properties.since(), 1u);
        const char* kind = method.is_query() ? "query" : "command";
        rows.push_back({escape_text(properties.name()), kind, std::to_string(version),
                        escape_text(properties.signature())});
        methods.push_back({{"name", properties.name()},
                           {"kind", kind},
                           {"version", version},
                           {"signature", properties.signature()}});
    }
    if (options.format == OutputFormat::text) return {ExitCode::done, format_table(rows), ""};
    return {ExitCode::done, dump_json({{"schema", 1}, {"methods", methods}}) + "\n", ""};
}

std::string format_call_error(const Outcome& outcome, const CommandLine& options) {
    if (outcome.status == ASSENT_CALL_NOT_DONE)
        return format_failure(to_exit_code(outcome.code), outcome.message, options).err;
    std::string text = "assentctl: ";
    text +=
        outcome.status == ASSENT_CALL_NO_RESULT ? "no result" : calls::name_status(outcome.status);
    for (const std::string& part : {outcome.error_name, outcome.message}) {
        if (!part.empty()) text += ": " + escape_text(part);
    }
    return text + "\n";
}

// `more_members` is inserted into the JSON object.
CommandOutput format_call_outcome(const Outcome& outcome, const CommandLine& options,
                                  std::string_view more_members = "") {
    CommandOutput output{to_exit_code(outcome.code), "", ""};
    if (outcome.status != ASSENT_CALL_OK) output.err = format_call_error(outcome, options);
    if (options.format == OutputFormat::json) {
        output.out = fmt::format(
            R"({{"schema":1,"status":"{}","result":{},"error_name":{},"message":{},"index":{}{}}})"
            "\n",
            calls::name_status(outcome.status), outcome.result,
            outcome.error_name.empty() ? "null" : calls::quote_text(outcome.error_name),
            calls::quote_text(outcome.message),
            outcome.index ? std::to_string(outcome.index) : "null", more_members);
    } else if (outcome.status == ASSENT_CALL_OK && (options.follows || outcome.result != "null")) {
        output.out = outcome.result + "\n";
    }
    return output;
}

struct PreparedCall {
    pb::MachineCall call;
    calls::Method method;
};

std::variant<PreparedCall, Outcome> prepare_call(const CommandLine& options,
                                                 CommandContext& context) {
    std::string text = options.arguments;
    if (text == "-") {
        auto input = context.read_input();
        if (const auto* error = std::get_if<InputError>(&input))
            return Outcome{ASSENT_CALL_NOT_DONE, int(error->code), error->reason};
        text = std::move(std::get<std::string>(input));
    }
    const auto fetched = fetch_description(options, context);
    if (const auto* failure = std::get_if<Outcome>(&fetched)) return *failure;
    const auto& description = std::get<calls::Description>(fetched);
    const calls::Method* method = description.find_method(*options.method);
    if (!method) return description.explain_unknown_method(options.group, *options.method);
    if (options.follows && !method->is_query()) {
        return calls::make_failure(ASSENT_CALL_INVALID,
                                   fmt::format("cannot watch '{}', because it is not a query",
                                               *options.method));
    }
    Result<std::string> arguments = calls::encode_arguments(text, *method->types);
    if (!arguments) {
        return calls::make_failure(
            ASSENT_CALL_INVALID,
            fmt::format("cannot parse the arguments: {}. Write them as one JSON "
                        "array, such as '[\"name\", 60]'",
                        arguments.error()));
    }
    PreparedCall prepared{{}, *method};
    prepared.call.set_method(*options.method);
    prepared.call.set_arguments(std::move(*arguments));
    prepared.call.set_idempotency_key(options.idempotency_key);
    return prepared;
}

// Returns the output for standard output. Notices and errors go to standard error at once.
std::string report_change(const calls::WatchCursor::Change& change, const CommandLine& options) {
    const CommandOutput output =
        format_call_outcome(change.outcome, options,
                            fmt::format(R"(,"restored":{})", change.is_restored));
    if (change.is_restored)
        std::fputs("assentctl: the group was restored, so the next result may be older\n", stderr);
    std::fputs(output.err.c_str(), stderr);
    return output.out;
}

}  // namespace

std::variant<calls::Description, Outcome> fetch_description(const CommandLine& options,
                                                            CommandContext& context) {
    pb::Request status_request;
    status_request.mutable_status();
    const pb::Reply status = context.send_request(std::move(status_request));
    if (status.code() != pb::DONE) return calls::make_not_done(status);
    const auto parsed = status::parse_status(status.json());
    if (parsed && parsed->application.kind == status::ApplicationKind::kv) {
        return calls::make_failure(
            ASSENT_CALL_INVALID,
            fmt::format("group '{}' runs the built-in key-value store, which has "
                        "no methods. Use 'assentctl get' and 'assentctl put'",
                        options.group));
    }
    return calls::decode_description(context.send_request(
                                         calls::make_describe_request(select_query_level(options))),
                                     options.group);
}

CommandOutput run_call(const CommandLine& options, CommandContext& context) {
    if (!options.method) {
        const auto fetched = fetch_description(options, context);
        const auto* failure = std::get_if<Outcome>(&fetched);
        return failure ? format_call_outcome(*failure, options)
                       : format_methods(std::get<calls::Description>(fetched), options);
    }
    const auto prepared = prepare_call(options, context);
    if (const auto* failure = std::get_if<Outcome>(&prepared))
        return format_call_outcome(*failure, options);
    const auto& [call, method] = std::get<PreparedCall>(prepared);
    const pb::Reply reply =
        context.send_request(calls::make_call_request(call, method, select_query_level(options)));
    const Outcome outcome = calls::decode_call_reply(reply, method);
    CommandOutput output = format_call_outcome(outcome, options);
    output.is_write = !method.is_query();
    // The message for a write includes the command that finds out whether it was confirmed.
    if (output.is_write && reply.code() != pb::DONE &&
        (outcome.status == ASSENT_CALL_UNKNOWN || outcome.status == ASSENT_CALL_NOT_DONE))
        output.err = format_write_reply(reply, options).err;
    return output;
}

CommandOutput run_call_watch(const CommandLine& options, CommandContext& context,
                             lib::Client& client, TimePoint deadline,
                             const std::function<bool(const std::string&)>& emit) {
    constexpr std::chrono::milliseconds kRetryDelay(100),
        kReadTimeout(machine::kWatchReadTimeoutMs);
    const auto prepared = prepare_call(options, context);
    if (const auto* failure = std::get_if<Outcome>(&prepared))
        return format_call_outcome(*failure, options);
    calls::WatchCursor cursor(std::get<PreparedCall>(prepared).call,
                              std::get<PreparedCall>(prepared).method);
    for (uint64_t count = 0; !options.limit || count < options.limit;) {
        // The read has a deadline of its own, because its expiry tells the daemon that it has hung.
        const auto reply = std::make_shared<std::optional<pb::Reply>>();
        client.requests.submit(cursor.make_request(), Clock::now() + kReadTimeout,
                               [reply](pb::Reply&& received) { *reply = std::move(received); });
        if (!client.run(deadline, [&reply] { return reply->has_value(); }) ||
            Clock::now() >= deadline)
            break;
        const auto change = cursor.consume_reply(**reply);
        if (!change) {
            if ((*reply)->code() != pb::DONE)
                client.run(Clock::now() + kRetryDelay, [] { return false; });
            continue;
        }
        if (change->is_final) return format_call_outcome(change->outcome, options);
        if (!emit(report_change(*change, options))) {
            return format_failure(ExitCode::error,
                                  fmt::format("cannot write to standard output: {}",
                                              std::strerror(errno)),
                                  options);
        }
        ++count;
    }
    return {};
}

}  // namespace assent::ctl
