// Implements `assentctl call`, which lists, calls or watches the methods of a state machine.
#include "admin/assentctl/machine/call.h"

#include <fmt/format.h>

#include <algorithm>

#include "admin/assentctl/commands/acks.h"
#include "admin/assentctl/table.h"
#include "common/text/table.h"
#include "machine/calls/json.h"
#include "machine/runtime/protocol.h"

namespace assent::ctl {
namespace {

using calls::Outcome;

Output format_methods(const calls::Description& description) {
    std::vector<TableRow> rows{{"method", "kind", "signature"}};
    Json methods = Json::array();
    for (const calls::Method& method : description.methods) {
        const pb::MachineMethod& properties = method.properties;
        const char* kind = method.is_query() ? "query" : "command";
        rows.push_back({escape_text(properties.name()), kind, escape_text(properties.signature())});
        methods.push_back(
            {{"name", properties.name()}, {"kind", kind}, {"signature", properties.signature()}});
    }
    return {format_table(rows), {{"methods", methods}}};
}

Output format_call_error(const Outcome& outcome) {
    std::string text =
        outcome.status == ASSENT_CALL_NO_RESULT ? "no result" : calls::name_status(outcome.status);
    for (const std::string& part : {outcome.error_name, outcome.message})
        if (!part.empty()) text += ": " + part;
    Output output = outcome.status == ASSENT_CALL_NOT_DONE
                        ? make_error(to_exit_code(outcome.code), outcome.message)
                        : make_plain_error(to_exit_code(outcome.code), text);
    output.error->cause = outcome.cause;
    output.json = {{"status", calls::name_status(outcome.status)},
                   {"result", nullptr},
                   {"error_name", outcome.error_name.empty() ? Json() : Json(outcome.error_name)},
                   {"message", outcome.message},
                   {"index", number_or_null(outcome.index)}};
    return output;
}

struct Call : Command {
    std::string group, method_name, arguments_json = "[]", idempotency_key;
    bool has_method = false, watches = false;
    uint64_t limit = 0;
    LevelOption level;
    AckOption acks;

    void declare(Arguments& arguments) override {
        arguments.add_text("GROUP", group, "the group that runs the state machine");
        arguments.add_text("[METHOD]", method_name, "a command or a query (default: list them)")
            .record(has_method);
        arguments.add_text(
            "[JSON]", arguments_json,
            "an array or an object of arguments, a single scalar, or \"-\" for standard input");
        level.declare(arguments);
        arguments.add_flag("--watch", watches, "print the query's result whenever it changes")
            .needs("METHOD")
            .excludes("--level");
        arguments.add_number("--limit N", limit, "with --watch, exit after N results")
            .needs("--watch");
        arguments.add("--idempotency-key KEY",
                      "run the command only once for KEY, and print the same result again",
                      [this](const std::string& text) {
                          if ((idempotency_key = text).empty()) throw Failure("the key is empty");
                      });
        acks.declare(arguments);
    }
    const char* advise(ExitCode code) const override {
        if (code != ExitCode::usage) return code == ExitCode::bad_data ? "" : nullptr;
        return "Write the method's arguments as one JSON array, such as '[\"name\", 60]'. Run "
               "'assentctl call --help' for usage";
    }

    Output run(Context& context) override {
        context.select_group(group);
        context.session.has_group = true;
        const std::string text = context.resolve_value(arguments_json);
        const auto fetched = fetch_description(context, level.value());
        if (const auto* failure = std::get_if<Outcome>(&fetched))
            return format_call_error(*failure);
        const auto& description = std::get<calls::Description>(fetched);
        if (!has_method) return format_methods(description);
        const calls::Method* method = description.find_method(method_name);
        if (!method)
            return format_call_error(description.explain_unknown_method(group, method_name));
        if (watches && !method->is_query())
            return reject(fmt::format("cannot watch '{}', because it is not a query", method_name));
        const Result<std::string> encoded = calls::encode_arguments(text, *method->types);
        if (!encoded)
            return reject(
                fmt::format("cannot parse the arguments: {}. Write them as one JSON array, such as "
                            "'[\"name\", 60]'",
                            encoded.error()));
        pb::MachineCall call;
        call.set_method(method_name);
        call.set_arguments(*encoded);
        call.set_idempotency_key(idempotency_key);
        if (watches) return watch(calls::WatchCursor(call, *method), context);
        return send(call, *method, context);
    }

    static Output reject(const std::string& message) {
        return format_call_error(calls::make_failure(ASSENT_CALL_INVALID, message));
    }

    Output send(const pb::MachineCall& call, const calls::Method& method, Context& context) {
        pb::Reply reply;
        Outcome outcome;
        do {
            reply = acks.send(context, calls::make_call_request(call, method, level.value()));
            outcome = calls::decode_call_reply(reply, method);
        } while (outcome.is_paused &&
                 (context.send(calls::make_resumption_request()).code() == pb::DONE ||
                  machine::can_resend_after_pause(context.session.deadline())));
        if (outcome.is_paused) return format_call_error(outcome);
        if (outcome.has_outdated_types) {
            const auto fetched = fetch_description(context, level.value());
            if (const auto* description = std::get_if<calls::Description>(&fetched))
                if (const calls::Method* current = description->find_method(method_name))
                    outcome = calls::decode_call_reply(reply, *current);
        }
        const Json receipts = acks.format_receipts();
        Output output =
            format_result(outcome, context,
                          receipts.is_null() ? "" : ",\"receipts\":" + dump_json(receipts));
        output.is_write = !method.is_query();
        // The message for a write includes the command that finds out whether it was confirmed.
        if (output.is_write && reply.code() != pb::DONE && !outcome.index &&
            (outcome.status == ASSENT_CALL_OUTCOME_UNKNOWN ||
             outcome.status == ASSENT_CALL_NOT_DONE))
            output.error = format_write_reply(reply, context).error;
        return acks.add_receipts(std::move(output));
    }

    // The result is not parsed, because that could change its numbers. `more_fields` is inserted
    // into the JSON object.
    Output format_result(const Outcome& outcome, const Context& context,
                         const std::string& more_fields = "") const {
        if (outcome.status != ASSENT_CALL_OK) return format_call_error(outcome);
        if (!context.is_json())
            return {watches || outcome.result != "null" ? outcome.result + "\n" : ""};
        return {fmt::format(R"({{"schema":1,"status":"ok","result":{},"error_name":null,)"
                            R"("message":{},"index":{}{}}})"
                            "\n",
                            outcome.result, calls::quote_text(outcome.message),
                            number_or_null(outcome.index).dump(), more_fields)};
    }

    Output format_change(calls::WatchCursor::Change change, const Context& context) const {
        if (change.is_contact_lost)
            change.outcome.message.insert(
                0, "the watch has lost contact with the group and keeps retrying: ");
        const Json flags{{"restored", change.is_restored},
                         {"contact_lost", change.is_contact_lost},
                         {"contact_regained", change.is_contact_regained}};
        std::string fields;
        for (const auto& flag : flags.items())
            fields += fmt::format(R"(,"{}":{})", flag.key(), flag.value().dump());
        Output output = format_result(change.outcome, context, fields);
        if (output.error) output.json.update(flags);
        if (change.is_contact_regained)
            output.notes += "assentctl: the watch has regained contact with the group\n";
        if (change.is_restored)
            output.notes += "assentctl: the group was restored, so the next result may be older\n";
        return output;
    }

    Output watch(calls::WatchCursor cursor, Context& context) const {
        constexpr std::chrono::milliseconds kRetryDelay(100),
            kReadTimeout(machine::kWatchReadTimeoutMs);
        lib::Client& client = context.client();
        const TimePoint deadline = context.session.deadline_or_never();
        for (uint64_t count = 0; !limit || count < limit;) {
            // The read has a deadline of its own, because its expiry reveals a hung daemon.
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
            Output output = format_change(*change, context);
            if (change->is_final) return output;
            const Printout printout = render(std::move(output), context);
            std::fputs(printout.err.c_str(), stderr);
            if (!context.emit(printout.out)) return make_print_error();
            if (!change->is_contact_lost) ++count;
        }
        return {};
    }
};

}  // namespace

std::variant<calls::Description, Outcome> fetch_description(Context& context, pb::ReadLevel level) {
    const std::string& group = context.session.group;
    const pb::Reply reply = context.request_status();
    if (reply.code() != pb::DONE) return calls::make_not_done(reply);
    const auto status = status::parse_status(reply.json());
    if (status && status->application.kind == status::ApplicationKind::kv) {
        return calls::make_failure(
            ASSENT_CALL_INVALID,
            fmt::format("group '{}' runs the built-in key-value store, which has "
                        "no methods. Use 'assentctl get' and 'assentctl put'",
                        group));
    }
    if (status && status->application.kind == status::ApplicationKind::subscribers) {
        return calls::make_failure(
            ASSENT_CALL_INVALID,
            fmt::format("group '{}' has only subscribers. Use 'assentctl send'", group));
    }
    return calls::decode_description(context.send(calls::make_describe_request(level)), group);
}

std::unique_ptr<Command> make_call() { return std::make_unique<Call>(); }

}  // namespace assent::ctl
