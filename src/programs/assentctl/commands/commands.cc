// Implements the subcommands that consist of simple requests to assentd.
#include "programs/assentctl/commands/commands.h"

#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>

#include "kv/requests.h"
#include "programs/assentctl/commands/call.h"
#include "programs/assentctl/commands/txn.h"
#include "programs/assentctl/output/status_text.h"

namespace assent::ctl {
namespace {

constexpr int kMaxScanAttempts = 10;
constexpr size_t kMaxQuotedBytes = 60;

pb::ReadLevel read_level(const CommandLine& options) {
    return options.read_local ? pb::LEVEL_LOCAL : pb::LEVEL_MASTER;
}

// Returns `bytes` escaped, truncated and quoted for use in a message.
std::string quote_bytes(const std::string& bytes) {
    std::string line = escape_text(bytes.substr(0, kMaxQuotedBytes));
    return fmt::format("\"{}{}\"", line, bytes.size() > kMaxQuotedBytes ? "…" : "");
}

pb::Reply send_read(const CommandLine& options, const std::string& query, CommandContext& context) {
    pb::Request request;
    request.mutable_read()->set_query(query);
    request.mutable_read()->set_level(read_level(options));
    return context.send_request(std::move(request));
}

pb::Reply send_write(std::string data, CommandContext& context) {
    return context.send_request(lib::make_write_request(std::move(data)));
}

// Explains why a compare-and-swap failed. `current` is the key's value, if the key exists.
std::string describe_cas_failure(const CommandLine& options,
                                 const std::optional<std::string>& current) {
    std::string key = quote_bytes(options.key);
    if (!current) return fmt::format("the key {} does not exist", key);
    if (options.create)
        return fmt::format("the key {} already exists with the value {}", key,
                           quote_bytes(*current));
    return fmt::format("the key {} has the value {}, not {}", key, quote_bytes(*current),
                       quote_bytes(options.old_value));
}

CommandOutput run_cas(const CommandLine& options, CommandContext& context) {
    std::optional<std::string_view> expected_value, new_value;
    if (!options.create) expected_value = options.old_value;
    if (!options.remove) new_value = options.value;
    pb::Reply reply = send_write(kv::encode_cas(options.key, expected_value, new_value), context);
    if (reply.code() != pb::DONE) return format_write_reply(reply, options);
    auto decoded = kv::decode_result(reply.result());
    if (!decoded) {
        reply.set_code(pb::UNKNOWN);
        reply.set_reason(decoded.error());
        return format_write_reply(reply, options);
    }
    if (decoded->done) return format_write_reply(reply, options);
    reply.set_code(pb::COMPARE_FAILED);
    reply.set_reason(describe_cas_failure(options, decoded->current));
    CommandOutput output = format_write_reply(reply, options);
    if (options.format == OutputFormat::json) {
        Json json = write_reply_to_json(reply, options);
        if (decoded->current) {
            add_bytes(json, "current", *decoded->current);
        } else {
            json["current"] = nullptr;
        }
        output.out = dump_json(json) + "\n";
    }
    return output;
}

CommandOutput run_get(const CommandLine& options, CommandContext& context) {
    const pb::Reply reply = send_read(options, kv::encode_get(options.key), context);
    if (reply.code() != pb::DONE) return format_failure(reply, options);
    auto decoded = kv::decode_get(reply.result());
    if (!decoded) return format_failure(ExitCode::error, decoded.error(), options);
    if (!decoded->value)
        return format_failure(ExitCode::no_such_key, quote_bytes(options.key), options);
    return format_get_result(*decoded->value, decoded->index.value, options);
}

// Reads all pages of a scan from the same version of the store. Returns nullopt if assentd
// discarded that version before the last page was read.
std::optional<CommandOutput> try_scan(const CommandLine& options, CommandContext& context) {
    std::optional<ScanFormatter> formatter;
    std::optional<std::string> last_key;
    for (uint64_t scan_id = 0;;) {
        const uint64_t remaining =
            options.limit ? options.limit - (formatter ? formatter->entry_count() : 0) : 0;
        const auto limit = static_cast<uint32_t>(std::min<uint64_t>(remaining, UINT32_MAX));
        const pb::Reply reply =
            send_read(options, kv::encode_scan(options.key, limit, last_key, scan_id), context);
        if (reply.code() != pb::DONE) return format_failure(reply, options);
        auto decoded = kv::decode_scan(reply.result());
        if (!decoded) return format_failure(ExitCode::error, decoded.error(), options);
        if (decoded->is_expired) return std::nullopt;
        if (!formatter) formatter.emplace(decoded->index.value, options);
        formatter->add(decoded->entries);
        if (!decoded->has_more || (options.limit && formatter->entry_count() >= options.limit))
            return std::move(*formatter).finish();
        if (!decoded->scan || decoded->entries.empty())
            return format_failure(ExitCode::error,
                                  "this version of assentd does not support consistent scans that "
                                  "span multiple pages. Upgrade assentd",
                                  options);
        last_key = decoded->entries.back().first;
        scan_id = decoded->scan;
    }
}

// Returns either a complete and consistent scan or an error, but never a partial result.
CommandOutput run_scan(const CommandLine& options, CommandContext& context) {
    for (int attempt = 0; attempt < kMaxScanAttempts; ++attempt) {
        if (std::optional<CommandOutput> output = try_scan(options, context))
            return std::move(*output);
    }
    return format_failure(ExitCode::busy,
                          fmt::format("the scan was interrupted {} times because the master "
                                      "changed or too many scans were running",
                                      kMaxScanAttempts),
                          options);
}

// Outputs the secret key on a line of its own, so that it can be piped into assent-arbiterctl.
CommandOutput run_arbiter_key(const CommandLine& options, CommandContext& context) {
    pb::Request request;
    request.mutable_arbiter_key();
    const pb::Reply reply = context.send_request(std::move(request));
    if (reply.code() != pb::DONE) return format_failure(reply, options);
    const bool wants_json = options.format == OutputFormat::json;
    return {ExitCode::done,
            (wants_json ? dump_json({{"schema", 1}, {"key", reply.result()}}) : reply.result()) +
                "\n",
            ""};
}

pb::Reply request_status(CommandContext& context) {
    pb::Request request;
    request.mutable_status();
    return context.send_request(std::move(request));
}

// Formats the reply to an `outcome` request. It also examines the key-value application's result,
// because a confirmed write changes nothing if its comparison fails.
CommandOutput format_outcome_reply(pb::Reply reply, const CommandLine& options,
                                   CommandContext& context) {
    const bool is_result_discarded = reply.no_result();
    if (reply.code() != pb::DONE || (reply.result().empty() && !is_result_discarded))
        return format_write_reply(reply, options);
    const pb::Reply status = request_status(context);
    if (status.code() != pb::DONE) return format_failure(status, options);
    const auto kind =
        status::parse_status(status.json()).value_or(status::Status()).application.kind;
    if (kind == status::ApplicationKind::unknown)
        return format_failure(ExitCode::error,
                              "cannot interpret the result of the write because assentd did not "
                              "report the type of its application",
                              options);
    if (kind == status::ApplicationKind::kv && is_result_discarded) {
        reply.set_code(pb::UNKNOWN);
        reply.set_reason(
            "the write is confirmed, but its result is no longer available. If the write was a "
            "put, it succeeded. Otherwise, read the key to find out whether it changed");
        CommandOutput output = format_failure(reply, options);
        if (options.format == OutputFormat::json)
            output.out = dump_json(write_reply_to_json(reply, options)) + "\n";
        return output;
    }
    if (kind == status::ApplicationKind::kv) {
        const auto decoded = kv::decode_result(reply.result());
        if (!decoded) return format_failure(ExitCode::error, decoded.error(), options);
        if (!decoded->done) {
            reply.set_code(pb::COMPARE_FAILED);
            reply.set_reason("the write's comparison failed, so nothing was changed");
        }
        return format_write_reply(reply, options);
    }
    CommandOutput output = format_write_reply(reply, options);
    if (options.format == OutputFormat::text) {
        output.out +=
            (is_result_discarded ? reply.reason() : "result: " + escape_text(reply.result())) +
            "\n";
    } else {
        Json json = write_reply_to_json(reply, options);
        add_bytes(json, "result", reply.result());
        output.out = dump_json(json) + "\n";
    }
    return output;
}

CommandOutput run_outcome(const CommandLine& options, CommandContext& context) {
    auto client = parse_client_id(options.client);
    if (!client) {
        const std::string reason =
            fmt::format("invalid client ID {}: expected a value such as 12-89abcdef01234567",
                        quote_bytes(options.client));
        return format_failure(ExitCode::usage, reason, options);
    }
    pb::Request request;
    request.mutable_outcome()->mutable_client()->set_creation_index(client->created_at);
    request.mutable_outcome()->mutable_client()->set_random(client->random);
    request.mutable_outcome()->set_sequence(options.sequence);
    return format_outcome_reply(context.send_request(std::move(request)), options, context);
}

CommandOutput run_move_master(const CommandLine& options, CommandContext& context) {
    pb::Request request;
    request.mutable_move_master()->set_node(options.node);
    const pb::Reply reply = context.send_request(std::move(request));
    if (reply.code() != pb::DONE) return format_failure(reply, options);
    if (options.format == OutputFormat::json)
        return {ExitCode::done, dump_json(Json{{"schema", 1}, {"outcome", "done"}}) + "\n", ""};
    std::string target = options.node ? fmt::format(" to node {}", options.node) : "";
    return {ExitCode::done, fmt::format("done: mastership handed over{}\n", target), ""};
}

// Sends a request whose reply describes in words what was done.
CommandOutput run_operator_request(pb::Request request, const CommandLine& options,
                                   CommandContext& context) {
    const pb::Reply reply = context.send_request(std::move(request));
    if (reply.code() != pb::DONE) return format_failure(reply, options);
    if (options.format == OutputFormat::json)
        return {ExitCode::done,
                dump_json(Json{{"schema", 1}, {"outcome", "done"}, {"reason", reply.reason()}}) +
                    "\n",
                ""};
    return {ExitCode::done, fmt::format("done: {}\n", reply.reason()), ""};
}

CommandOutput run_history_new(const CommandLine& options, CommandContext& context) {
    if (!options.force) {
        return format_failure(
            ExitCode::needs_force,
            "a new history keeps all data, but permanently raises the fencing numbers, restarts "
            "the master task of a state machine, and makes the clients of assent-etcd read their "
            "keys again. Add --force to proceed",
            options);
    }
    pb::Request request;
    request.mutable_new_history()->set_min_fencing_number(options.min_fencing_number);
    return run_operator_request(std::move(request), options, context);
}

CommandOutput run_loss_accept(const CommandLine& options, CommandContext& context) {
    pb::Request request;
    request.mutable_accept_loss()->set_is_confirmed(options.yes);
    return run_operator_request(std::move(request), options, context);
}

CommandOutput run_skip(const CommandLine& options, CommandContext& context) {
    pb::Request request;
    request.mutable_skip()->set_index(options.skip_index);
    request.mutable_skip()->set_step(options.skip_step);
    request.mutable_skip()->set_force(options.force);
    return run_operator_request(std::move(request), options, context);
}

// Runs `recover plan` or `recover apply`. assentd returns the plan with the code NEEDS_FORCE, which
// is not a failure for `recover plan`.
CommandOutput run_recover(const CommandLine& options, CommandContext& context) {
    const bool is_plan = options.subcommand == Subcommand::recover_plan;
    pb::Request request;
    request.mutable_recover()->set_force(!is_plan && options.force);
    request.mutable_recover()->set_min_fencing_number(options.min_fencing_number);
    if (request.recover().force()) {
        const pb::Reply status = request_status(context);
        if (status.code() != pb::DONE) return format_failure(status, options);
        request.mutable_recover()->set_cluster_id(
            status::parse_status(status.json()).value_or(status::Status()).cluster_id);
    }
    const pb::Reply reply = context.send_request(std::move(request));
    if (reply.code() == pb::NEEDS_FORCE && !is_plan && options.format == OutputFormat::text)
        return {ExitCode::needs_force, "",
                fmt::format(
                    "{}\nassentctl: to apply this plan, run 'assentctl recover apply --force'\n",
                    reply.reason())};
    if (reply.code() != pb::DONE && !(is_plan && reply.code() == pb::NEEDS_FORCE))
        return format_failure(reply, options);
    if (options.format == OutputFormat::json) {
        const Json json{{"schema", 1},
                        {"outcome", is_plan ? "plan" : "done"},
                        {"reason", reply.reason()}};
        return {ExitCode::done, dump_json(json) + "\n", ""};
    }
    const char* next_step = is_plan && reply.code() == pb::NEEDS_FORCE
                                ? "To apply this plan, run 'assentctl recover apply --force'\n"
                                : "";
    return {ExitCode::done,
            fmt::format("{}{}\n{}", is_plan ? "" : "done: ", reply.reason(), next_step), ""};
}

// Runs the subcommands that format JSON from assentd: status, master, members, sessions and ledger
// status.
CommandOutput run_status_query(const CommandLine& options, CommandContext& context) {
    pb::Request request;
    if (options.subcommand == Subcommand::members) {
        request.mutable_members();
    } else if (options.subcommand == Subcommand::sessions) {
        request.mutable_sessions();
    } else {
        request.mutable_status();
    }
    const pb::Reply reply = context.send_request(std::move(request));
    if (reply.code() != pb::DONE) return format_failure(reply, options);
    if (options.subcommand == Subcommand::members)
        return format_members_reply(reply.json(), options);
    if (options.subcommand == Subcommand::sessions)
        return format_sessions_reply(reply.json(), options);
    if (options.subcommand == Subcommand::ledger_status)
        return format_ledger_reply(reply.json(), options);
    if (options.subcommand == Subcommand::master) return format_master_reply(reply.json(), options);
    return format_status_reply(reply.json(), options, context.use_color);
}

// Runs `read` or `write`, which pass uninterpreted bytes to any application.
CommandOutput run_raw_request(const CommandLine& options, const std::string& input,
                              CommandContext& context) {
    if (options.subcommand == Subcommand::read) {
        const pb::Reply reply = send_read(options, input, context);
        if (reply.code() != pb::DONE) return format_failure(reply, options);
        return {ExitCode::done, reply.result(), ""};
    }
    const pb::Reply reply = send_write(input, context);
    if (reply.code() == pb::DONE && options.format == OutputFormat::text)
        return {ExitCode::done, reply.result(), ""};
    CommandOutput output = format_write_reply(reply, options);
    if (options.format == OutputFormat::json) {
        Json json = write_reply_to_json(reply, options);
        add_bytes(json, "result", reply.result());
        output.out = dump_json(json) + "\n";
    }
    return output;
}

bool needs_standard_input(const CommandLine& options) {
    switch (options.subcommand) {
        case Subcommand::write:
        case Subcommand::read: return true;
        case Subcommand::put: return options.value == "-";
        case Subcommand::cas: return options.value == "-" || options.old_value == "-";
        default: return false;
    }
}

}  // namespace

CommandOutput run_subcommand(const CommandLine& parsed_options, CommandContext& context) {
    CommandLine options = parsed_options;
    std::string input;
    if (needs_standard_input(options)) {
        auto read_result = context.read_input();
        if (auto* error = std::get_if<InputError>(&read_result)) {
            pb::Reply reply;
            reply.set_code(static_cast<pb::Code>(error->code));
            reply.set_reason(error->reason);
            return options.subcommand == Subcommand::read ? format_failure(reply, options)
                                                          : format_write_reply(reply, options);
        }
        input = std::move(std::get<std::string>(read_result));
        if (options.value == "-") options.value = input;
        if (options.old_value == "-") options.old_value = input;
    }
    switch (options.subcommand) {
        case Subcommand::put:
            if (!options.lease.empty()) return run_leased_put(options, context);
            return format_write_reply(send_write(kv::encode_put(options.key, options.value),
                                                 context),
                                      options);
        case Subcommand::call: return run_call(options, context);
        case Subcommand::txn: return run_txn(options, context);
        case Subcommand::del:
            return format_write_reply(send_write(kv::encode_del(options.key), context), options);
        case Subcommand::cas: return run_cas(options, context);
        case Subcommand::get: return run_get(options, context);
        case Subcommand::scan: return run_scan(options, context);
        case Subcommand::outcome: return run_outcome(options, context);
        case Subcommand::move_master: return run_move_master(options, context);
        case Subcommand::history_new: return run_history_new(options, context);
        case Subcommand::loss_accept: return run_loss_accept(options, context);
        case Subcommand::skip: return run_skip(options, context);
        case Subcommand::recover_plan:
        case Subcommand::recover_apply: return run_recover(options, context);
        case Subcommand::arbiter_key: return run_arbiter_key(options, context);
        case Subcommand::status:
        case Subcommand::master:
        case Subcommand::ledger_status:
        case Subcommand::sessions:
        case Subcommand::members: return run_status_query(options, context);
        case Subcommand::write:
        case Subcommand::read: return run_raw_request(options, input, context);
        // program.cc dispatches the remaining subcommands.
        default: break;
    }
    return format_failure(ExitCode::usage, "", options);
}

}  // namespace assent::ctl
