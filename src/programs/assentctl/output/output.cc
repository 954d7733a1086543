// Formats replies and errors as text or JSON.
#include "programs/assentctl/output/output.h"

#include <fmt/format.h>
#include <nlohmann/json.hpp>

#include "base/failure.h"
#include "programs/assentctl/output/status_text.h"

namespace assent::ctl {
namespace {

// Returns the value of the "outcome" key in the JSON output. "refused" guarantees that nothing was
// written. A failed `outcome` request reveals nothing about the original write, so it yields
// "unknown".
const char* outcome_name(ExitCode code, Subcommand subcommand) {
    if (code == ExitCode::done) return "confirmed";
    if (code == ExitCode::cancelled) return "cancelled";
    if (code == ExitCode::unknown ||
        (subcommand == Subcommand::outcome && code != ExitCode::compare_failed))
        return "unknown";
    return "refused";
}

// Returns `word` in single quotes if it contains characters that are special to a shell, and
// unchanged otherwise.
std::string quote_if_needed(const std::string& word) {
    const char* safe_characters =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-./:@%+=,";
    if (!word.empty() && word.find_first_not_of(safe_characters) == std::string::npos) return word;
    std::string quoted = "'";
    for (char c : word) {
        if (c == '\'') {
            quoted += "'\\''";
        } else {
            quoted += c;
        }
    }
    return quoted + "'";
}

// Returns "assentctl" followed by the options that select the same daemon and group.
std::string make_command_prefix(const CommandLine& options) {
    static const CommandLine defaults;
    std::string text = "assentctl";
    if (options.socket != defaults.socket) text += " -s " + quote_if_needed(options.socket);
    if (options.group != defaults.group) text += " -g " + quote_if_needed(options.group);
    return text;
}

// Returns advice on what to do after a failure with `code`, or an empty string.
std::string advice_for_failure(ExitCode code, const CommandLine& options) {
    switch (code) {
        case ExitCode::unreachable:
            return "Run 'systemctl status assentd', or select another daemon with -s SOCKET or -s "
                   "HOST:PORT";
        case ExitCode::busy:
            if (options.subcommand == Subcommand::ledger_dump ||
                options.subcommand == Subcommand::ledger_verify)
                return "Stop assentd on this host first";
            return "Try again in a moment";
        case ExitCode::not_permitted:
            return "Run the command as root or as a member of the Unix group 'assent'";
        case ExitCode::no_majority:
        case ExitCode::no_master:
            if (options.subcommand == Subcommand::status) return "";
            if (options.subcommand == Subcommand::node_drain)
                return "Fix the cause, or wait longer with -t SECONDS";
            return fmt::format("Run '{} status' to see which nodes are missing",
                               make_command_prefix(options));
        case ExitCode::timed_out:
            if (options.subcommand == Subcommand::status)
                return "assentd may be hung. Run 'systemctl status assentd'";
            return fmt::format("Allow more time with -t SECONDS, or run '{} status'",
                               make_command_prefix(options));
        case ExitCode::usage: return "Run 'assentctl --help' for usage";
        default: return "";
    }
}

std::string strip_final_period(const std::string& text) {
    std::string line = escape_text(text);
    while (!line.empty() && (line.back() == '.' || line.back() == ' ')) line.pop_back();
    return line;
}

std::string format_error_line(ExitCode code, const std::string& reason) {
    std::string detail = strip_final_period(reason);
    if (detail.empty()) return fmt::format("assentctl: {}", describe_exit_code(code));
    // The reason from the client library already states that assentd is unreachable.
    if (code == ExitCode::unreachable) return fmt::format("assentctl: {}", detail);
    return fmt::format("assentctl: {}: {}", describe_exit_code(code), detail);
}

Json number_or_null(uint64_t number) { return number ? Json(number) : Json(nullptr); }

// Returns the formatted client ID in `reply`, or nothing if the write was never sent.
std::optional<std::string> find_client_id(const pb::Reply& reply) {
    if (reply.client().random() == 0) return std::nullopt;
    return format_client_id(
        ClientIdParts{reply.client().creation_index(), reply.client().random()});
}

CommandOutput format_unknown_outcome(const pb::Reply& reply, const CommandLine& options) {
    CommandOutput output{ExitCode::unknown, "",
                         format_error_line(ExitCode::unknown, reply.reason()) + "\n"};
    if (const auto client = find_client_id(reply))
        output.err += fmt::format("  To find out, run: {} outcome {} {}\n",
                                  make_command_prefix(options), *client, reply.sequence());
    return output;
}

constexpr char kCannotParseReply[] =
    "cannot parse the response from assentd. Check that assentd and assentctl have the same "
    "version";

CommandOutput format_parse_failure(const CommandLine& options) {
    return format_failure(ExitCode::error, kCannotParseReply, options);
}

}  // namespace

Json parse_reply_json(const std::string& json) {
    constexpr int kMaxDepth = 64;
    bool too_deep = false;
    Json parsed = Json::parse(
        json,
        [&too_deep](int depth, Json::parse_event_t, Json&) {
            too_deep = too_deep || depth > kMaxDepth;
            return !too_deep;
        },
        false);
    return parsed.is_object() && !too_deep ? parsed : Json();
}

CommandOutput format_failure(ExitCode code, const std::string& reason, const CommandLine& options,
                             bool is_write) {
    CommandOutput output{code, "", format_error_line(code, reason) + "\n"};
    std::string next_step = is_write ? "Nothing was written" : "";
    std::string hint =
        code == ExitCode::not_permitted && !reason.empty() ? "" : advice_for_failure(code, options);
    // More time would not help, and the reason already says what to do.
    if (code == ExitCode::timed_out &&
        reason.find("no application is attached") != std::string::npos)
        hint.clear();
    // The subcommand "call" takes the group as an argument instead.
    if (reason.find("unknown group '") != std::string::npos &&
        options.subcommand != Subcommand::call)
        hint = "Select a group with -g GROUP";
    if (!hint.empty()) next_step += (next_step.empty() ? "" : ". ") + hint;
    if (!next_step.empty()) output.err += "  " + next_step + "\n";
    if (code == ExitCode::no_majority || code == ExitCode::no_master ||
        code == ExitCode::needs_force) {
        if (hint = format_group_hint(options.group); !hint.empty())
            output.err += "  " + hint + "\n";
    }
    return output;
}

Json write_reply_to_json(const pb::Reply& reply, const CommandLine& options) {
    const ExitCode code = to_exit_code(reply.code());
    const auto client = find_client_id(reply);
    Json json{{"schema", 1}, {"outcome", outcome_name(code, options.subcommand)}};
    json["index"] = number_or_null(reply.index());
    json["epoch"] = number_or_null(reply.epoch());
    json["client"] = client ? Json(*client) : Json(nullptr);
    json["sequence"] = number_or_null(reply.sequence());
    json["reason"] = reply.reason().empty() && code != ExitCode::done ? describe_exit_code(code)
                                                                      : reply.reason();
    return json;
}

CommandOutput format_write_reply(const pb::Reply& reply, const CommandLine& options) {
    const ExitCode code = to_exit_code(reply.code());
    CommandOutput output;
    switch (code) {
        case ExitCode::done:
            output.out =
                fmt::format("{}: index {}, epoch {}\n",
                            options.subcommand == Subcommand::outcome ? "confirmed" : "done",
                            reply.index(), reply.epoch());
            break;
        case ExitCode::unknown: output = format_unknown_outcome(reply, options); break;
        case ExitCode::cancelled:
            output = {code, "",
                      format_error_line(code, reply.reason()) +
                          "\n  The write has not taken effect and never will\n"};
            break;
        default:
            output = format_failure(code, reply.reason(), options,
                                    options.subcommand != Subcommand::outcome);
    }
    output.code = code;
    if (options.format == OutputFormat::json)
        output.out = dump_json(write_reply_to_json(reply, options)) + "\n";
    return output;
}

CommandOutput format_get_result(const std::string& value, uint64_t index,
                                const CommandLine& options) {
    if (options.raw) return {ExitCode::done, value, ""};
    if (options.format == OutputFormat::text) return {ExitCode::done, value + "\n", ""};
    Json json{{"schema", 1}};
    add_bytes(json, "key", options.key);
    add_bytes(json, "value", value);
    json["index"] = index;
    return {ExitCode::done, dump_json(json) + "\n", ""};
}

ScanFormatter::ScanFormatter(uint64_t index, const CommandLine& options) : options_(options) {
    if (options.format == OutputFormat::json)
        out_ = fmt::format(R"({{"schema":1,"index":{},"entries":[)", index);
}

void ScanFormatter::add(const std::vector<std::pair<std::string, std::string>>& entries) {
    for (const auto& [key, value] : entries) {
        const bool is_first = entry_count_++ == 0;
        if (options_.format == OutputFormat::text) {
            out_ += escape_text(key);
            if (!options_.keys_only) out_ += "\t" + escape_text(value);
            out_ += "\n";
            continue;
        }
        Json entry = Json::object();
        add_bytes(entry, "key", key);
        if (!options_.keys_only) add_bytes(entry, "value", value);
        if (!is_first) out_ += ",";
        out_ += dump_json(entry);
    }
}

CommandOutput ScanFormatter::finish() && {
    if (options_.format == OutputFormat::json) out_ += "]}\n";
    return {ExitCode::done, std::move(out_), ""};
}

status::Status require_status(const pb::Reply& reply) {
    if (auto status = status::parse_status(reply.json())) return std::move(*status);
    if (reply.code() != pb::DONE) throw Failure(reply.reason(), reply.code(), reply.cause());
    throw Failure(kCannotParseReply);
}

// The JSON output is the daemon's own document, so that it has the fields of later versions too.
CommandOutput format_status_reply(const std::string& json, const CommandLine& options,
                                  bool use_color) {
    const auto status = status::parse_status(json);
    if (!status) return format_parse_failure(options);
    return {status_to_exit_code(*status),
            options.format == OutputFormat::json ? dump_json(parse_reply_json(json)) + "\n"
                                                 : format_status(*status, use_color),
            ""};
}

CommandOutput format_members_reply(const std::string& json, const CommandLine& options) {
    const auto members = status::parse_status(json);
    if (!members) return format_parse_failure(options);
    return {ExitCode::done,
            options.format == OutputFormat::json ? dump_json(parse_reply_json(json)) + "\n"
                                                 : format_members(*members),
            ""};
}

CommandOutput format_sessions_reply(const std::string& json, const CommandLine& options) {
    const auto sessions = status::parse_sessions(json);
    if (!sessions) return format_parse_failure(options);
    return {ExitCode::done,
            options.format == OutputFormat::json ? dump_json(parse_reply_json(json)) + "\n"
                                                 : format_sessions(*sessions),
            ""};
}

CommandOutput format_ledger_reply(const std::string& status_json, const CommandLine& options) {
    const auto status = status::parse_status(status_json);
    if (!status) return format_parse_failure(options);
    if (options.format == OutputFormat::text)
        return {ExitCode::done, format_ledger_status(*status), ""};
    Json all = parse_reply_json(status_json), json{{"schema", 1}};
    for (const char* field : {"group", "node", "index", "ledger"}) json[field] = all[field];
    return {ExitCode::done, dump_json(json) + "\n", ""};
}

CommandOutput format_master_reply(const std::string& status_json, const CommandLine& options) {
    const auto status = status::parse_status(status_json);
    if (!status) return format_parse_failure(options);
    CommandOutput output;
    if (!status->master) output = format_failure(ExitCode::no_master, status->reason, options);
    if (options.format == OutputFormat::json) {
        output.out = dump_json({{"schema", 1},
                                {"group", status->group},
                                {"master", number_or_null(status->master)},
                                {"epoch", status->epoch},
                                {"node", status->node},
                                {"reason", status->reason}}) +
                     "\n";
    } else if (status->master) {
        output.out = fmt::format("node {}, epoch {}\n", status->master, status->epoch);
    }
    return output;
}

}  // namespace assent::ctl
