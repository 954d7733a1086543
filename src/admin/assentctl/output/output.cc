#include "admin/assentctl/output/output.h"

#include <fmt/ranges.h>

#include <cerrno>
#include <cstring>
#include <sstream>

#include "common/status/causes.h"

namespace assent::ctl {
namespace {

// Returns `word` in single quotes if it contains characters that are special to a shell, and
// unchanged otherwise.
std::string quote_if_needed(const std::string& word) {
    const char* safe_characters =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-./:@%+=,";
    if (!word.empty() && word.find_first_not_of(safe_characters) == std::string::npos) return word;
    return shell_quote(word);
}

// Returns "assentctl" followed by the options that select the same daemon and group.
std::string make_command_prefix(const admin::Session& session) {
    std::string text = "assentctl";
    if (session.address != admin::kDefaultAddress)
        text += " -s " + quote_if_needed(session.address);
    if (session.group != admin::kDefaultGroup) text += " -g " + quote_if_needed(session.group);
    return text;
}

// Returns the usual advice for an error, or an empty string.
std::string select_advice(ExitCode code, const CommandError& error, const admin::Session& session) {
    switch (code) {
        case ExitCode::unreachable:
            return "Run 'systemctl status assentd', or select another daemon with -s SOCKET or -s "
                   "HOST:PORT";
        case ExitCode::busy: return "Try again in a moment";
        case ExitCode::not_permitted:
            if (!error.message.empty()) return "";
            return "Run the command as root or as a member of the Unix group 'assent'";
        case ExitCode::no_majority:
        case ExitCode::no_master:
            return fmt::format("Run '{} status' to see which nodes are missing",
                               make_command_prefix(session));
        case ExitCode::timed_out:
            // More time would not help, and the message already explains what to do.
            if (error.cause == ASSENT_CAUSE_NO_APPLICATION) return "";
            return fmt::format("Allow more time with -t SECONDS, or run '{} status'",
                               make_command_prefix(session));
        case ExitCode::usage: return "Run 'assentctl --help' for usage";
        default: return "";
    }
}

// Escapes each line of `text`, and ends it with a newline.
std::string escape_lines(const std::string& text) {
    std::istringstream lines(text);
    std::string escaped;
    for (std::string line; std::getline(lines, line);) escaped += escape_text(line) + "\n";
    return escaped;
}

std::string format_error_text(ExitCode code, const CommandError& error) {
    if (!error.refusals.empty()) return "assentctl: " + escape_lines(error.message);
    std::string text = escape_text(error.message);
    text.erase(text.find_last_not_of(". ") + 1);
    // The reason from the client library already states that assentd is unreachable.
    if (text.empty() || (error.has_heading && code != ExitCode::unreachable))
        text = describe_exit_code(code) + (text.empty() ? "" : ": " + text);
    const char* separator = error.effect.empty() || error.advice->empty() ? "" : ". ";
    const std::string next_step = error.effect + separator + *error.advice;
    return fmt::format("assentctl: {}\n{}", text, next_step.empty() ? "" : "  " + next_step + "\n");
}

Json refusals_to_json(const std::vector<admin::Refusal>& refusals) {
    Json list = Json::array();
    for (const auto& [check, message] : refusals)
        list.push_back(
            {{"name", check.name}, {"message", message}, {"can_be_forced", check.can_be_forced()}});
    return list;
}

}  // namespace

Output make_error(ExitCode code, std::string message, unsigned cause) {
    return {.code = code, .error = CommandError{std::move(message), cause}};
}

Output make_plain_error(ExitCode code, std::string message, std::string advice) {
    return {.code = code,
            .error = CommandError{std::move(message), 0, false, "", std::move(advice)}};
}

Output make_error(const pb::Reply& reply) {
    return make_error(to_exit_code(reply.code()), reply.reason(), reply.cause());
}

Output make_error(const Failure& failure) {
    Output output = make_error(to_exit_code(failure.exit_code()), failure.what(), failure.cause());
    if (const auto* refused = dynamic_cast<const admin::Refused*>(&failure)) {
        output.error->refusals = refused->refusals();
        output.error->cause = ASSENT_CAUSE_CHECK_FAILED;
    }
    if (failure.exit_code() == kExitConfig) output.error->has_heading = false;
    // These messages are complete.
    if (!output.error->refusals.empty() || failure.cause() == ASSENT_CAUSE_NOT_CONFIRMED) {
        output.error->has_heading = false;
        output.error->advice = "";
    }
    return output;
}

Output make_print_error() {
    return make_error(ExitCode::error,
                      fmt::format("cannot write to standard output: {}", std::strerror(errno)));
}

Output format_outcome(const admin::Outcome& outcome) {
    const admin::Plan& plan = outcome.plan;
    std::string text;
    if (!outcome.is_executed) {
        text = "This is a dry run, so nothing was changed.\n";
        for (const auto& [check, message] : plan.refusals)
            text += fmt::format("Overriding {}: {}.\n", check.name, message);
        if (!plan.steps.empty()) text += "The command would take these steps:\n";
        for (size_t i = 0; i < plan.steps.size(); ++i)
            text += fmt::format("  {}. {}\n", i + 1, plan.steps[i]);
        for (const std::string& consequence : plan.consequences) text += consequence + "\n";
    }
    Output output{escape_lines(text + outcome.summary),
                  {{"outcome", outcome.is_executed ? "done" : "plan"},
                   {"changed", outcome.has_changed()},
                   {"summary", outcome.summary},
                   {"steps", plan.steps},
                   {"consequences", plan.consequences},
                   {"overridden_checks", refusals_to_json(plan.refusals)}}};
    if (outcome.unconfirmed_nodes.empty()) return output;
    output.json["outcome"] = "unconfirmed";
    output.json["unconfirmed_nodes"] = outcome.unconfirmed_nodes;
    output.code = ExitCode::not_acknowledged;
    output.error =
        CommandError{.message = fmt::format("these nodes have not confirmed the change, and may "
                                            "still grant the previous access: {}",
                                            fmt::join(outcome.unconfirmed_nodes, ", ")),
                     .has_heading = false,
                     .advice =
                         "Stop each of them that is running but cut off. A node that reconnects "
                         "withdraws the access within a few seconds."};
    return output;
}

Output format_write_reply(const pb::Reply& reply, const Context& context) {
    if (reply.is_refusal() && reply.code() == pb::DONE) {
        pb::Reply refusal = reply;
        refusal.set_code(pb::COMPARE_FAILED);
        refusal.set_reason(reply.result());
        Output output = format_write_reply(refusal, context);
        output.json["outcome"] = "confirmed";
        return output;
    }
    const ExitCode code = to_exit_code(reply.code());
    // The client ID is missing if the write was never sent.
    const std::string client =
        reply.client().random()
            ? format_client_id({reply.client().creation_index(), reply.client().random()})
            : "";
    Output output = make_error(reply);
    // "refused" guarantees that nothing was written.
    const char* outcome = "refused";
    if (code == ExitCode::done) {
        outcome = "confirmed";
        output = {fmt::format("done: index {}, epoch {}\n", reply.index(), reply.epoch())};
    } else if (code == ExitCode::not_acknowledged) {
        outcome = "confirmed";
        output.error->advice = "Do not repeat the write";
    } else if (code == ExitCode::unknown) {
        outcome = "unknown";
        if (!client.empty())
            output.error->advice =
                fmt::format("To find out, run: {} debug outcome {} {}",
                            make_command_prefix(context.session), client, reply.sequence());
    } else if (code == ExitCode::cancelled) {
        outcome = "cancelled";
        output.error->effect = "The write has not taken effect and never will";
    } else {
        output.error->effect = "Nothing was written";
    }
    const bool is_confirmed = code == ExitCode::done || code == ExitCode::not_acknowledged;
    const bool lacks_reason = output.error && reply.reason().empty();
    output.json = {{"outcome", outcome},
                   {"changed", code == ExitCode::unknown ? Json() : Json(is_confirmed)},
                   {"index", number_or_null(reply.index())},
                   {"epoch", number_or_null(reply.epoch())},
                   {"client", client.empty() ? Json() : Json(client)},
                   {"sequence", number_or_null(reply.sequence())},
                   {"reason", lacks_reason ? describe_exit_code(code) : reply.reason()}};
    output.is_write = true;
    return output;
}

Printout render(Output output, const Context& context) {
    Printout printout{output.code, std::move(output.text), output.notes, output.is_write};
    if (output.error) {
        CommandError& error = *output.error;
        if (!error.advice) error.advice = select_advice(output.code, error, context.session);
        printout.err += format_error_text(output.code, error);
        const std::set group_codes{ExitCode::no_majority, ExitCode::no_master,
                                   ExitCode::needs_force};
        if (const std::string hint = format_group_hint(context.session.group);
            !hint.empty() && group_codes.contains(output.code))
            printout.err += "  " + hint + "\n";
        output.json["error"] = {{"code", int(output.code)},
                                {"cause", status::cause_name(int(output.code), error.cause)},
                                {"message", error.message.empty() ? describe_exit_code(output.code)
                                                                  : error.message},
                                {"advice", *error.advice},
                                {"checks", refusals_to_json(error.refusals)}};
    }
    if (context.is_json() && !output.json.is_null()) {
        Json document{{"schema", 1}};
        document.update(output.json);
        printout.out = dump_json(document) + "\n";
    }
    return printout;
}

status::Status require_status(const pb::Reply& reply) {
    if (auto status = status::parse_status(reply.json())) return std::move(*status);
    require_done(reply);
    throw Failure(
        "cannot parse the response from assentd. Check that assentd and assentctl have the same "
        "version");
}

Json require_document(const pb::Reply& reply) {
    constexpr int kMaxDepth = 64;
    bool too_deep = false;
    Json parsed = Json::parse(
        reply.json(),
        [&too_deep](int depth, Json::parse_event_t, Json&) {
            too_deep = too_deep || depth > kMaxDepth;
            return !too_deep;
        },
        false);
    if (parsed.is_object() && !too_deep) return parsed;
    throw Failure("assentd has sent a document that is nested too deeply");
}

std::string shell_quote(const std::string& text) {
    std::string out = "'";
    for (const char c : text) out += c == '\'' ? std::string("'\\''") : std::string(1, c);
    return out + "'";
}

}  // namespace assent::ctl
