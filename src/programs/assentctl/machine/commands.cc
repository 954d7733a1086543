#include "programs/assentctl/machine/commands.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <cerrno>
#include <charconv>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <nlohmann/json.hpp>

#include "calls/json.h"
#include "diagnosis/rules.h"
#include "machine/framing.h"
#include "machine/protocol.h"
#include "admin/archive.h"
#include "programs/assentctl/commands/call.h"
#include "programs/assentctl/commands/daemon_access.h"
#include "programs/assentctl/commands/snapshot.h"
#include "programs/assentctl/machine/document.h"

namespace assent::ctl::inspection {
namespace {

constexpr std::chrono::milliseconds kPollInterval(20);

template <typename T> T require_value(Result<T> result, const std::string& failed_action) {
    if (!result)
        throw Failure(fmt::format("{}: {}", failed_action, result.error()),
                      int(ExitCode::bad_data));
    return std::move(*result);
}

// ---- Files

std::string read_saved_group(const SnapshotReader& reader, const SnapshotHeader& header) {
    return require_value(reader.read(0, size_t(header.bytes)), "cannot read the snapshot");
}

// `path` is a replica's directory, a checkpoint, a snapshot file or a backup.
std::string read_checkpoint_file(std::string path, const CommandLine& options) {
    if (std::error_code error; std::filesystem::is_directory(path, error)) path += "/checkpoint";
    std::ifstream file(path, std::ios::binary);
    if (!file) throw Failure(fmt::format("cannot open {}: {}", path, std::strerror(errno)));
    std::string bytes(machine::kCheckpointMagic.size(), '\0');
    if (file.read(bytes.data(), std::ssize(bytes)) && bytes == machine::kCheckpointMagic)
        return bytes.append(std::istreambuf_iterator<char>(file), {});
    const admin::Archive archive = admin::open_archive(path);
    std::vector<std::string> candidates;
    for (const auto& [name, saved] : archive.groups)
        if (saved.application != "kv") candidates.push_back(name);
    if (!options.has_group && candidates.size() > 1) {
        throw Failure(fmt::format("{} contains the groups {}. Select one with -g", path,
                                  fmt::join(candidates, ", ")),
                      int(ExitCode::usage));
    }
    const admin::SavedGroup& saved = archive.require_group(
        options.has_group || candidates.empty() ? options.group : candidates[0]);
    return read_saved_group(saved.reader, saved.header);
}

// ---- Running replicas

// The daemon does not know that a replica's refusal concerns a permission.
void require_permitted(pb::Reply reply, const std::string& failed_action) {
    if (reply.reason().find(machine::kNeedsAdminPermission) != std::string::npos)
        reply.set_code(pb::NOT_PERMITTED);
    require_done(reply, failed_action);
}

// The requests of one command. Each that succeeds extends the time limit, unless --timeout was
// given.
class ReplicaAccess {
  public:
    ReplicaAccess(const CommandLine& options, CommandContext& context, lib::Client& client,
                  TimePoint deadline)
        : options_(options), context_(context),
          client_(client), time_limit_{deadline, options.has_timeout} {}

    pb::MachineReplicaInfo describe() {
        const auto fetched = fetch_description(options_, context_);
        if (const auto* failure = std::get_if<calls::Outcome>(&fetched))
            throw Failure(failure->message, failure->code);
        return std::get<calls::Description>(fetched).replica;
    }

    void write(pb::MachineWrite write, const std::string& failed_action) {
        pb::Request request = calls::make_write_request(std::move(write));
        request.set_may_use_disk_reserve(true);
        require_permitted(client_.call(std::move(request), time_limit_.end), failed_action);
        time_limit_.record_progress();
    }

    // A snapshot needs neither a master nor a write.
    std::string save_own_state() {
        require_done(client_.connect(time_limit_.end), "cannot get the state of this node");
        time_limit_.record_progress();
        std::string bytes;
        stream_snapshot(client_, time_limit_, [&bytes](const std::string& data) {
            bytes += data;
            return Result<void>();
        });
        return bytes;
    }

    // All replicas save their states at the same write, so the results are comparable.
    std::string capture_state(uint32_t node) {
        if (!capture_id_) {
            describe();
            pb::MachineWrite request;
            request.set_capture(capture_id_ = calls::generate_id());
            write(std::move(request), "cannot make the replicas save their states");
        }
        const std::string failed_action = fmt::format("cannot get the state of node {}", node);
        pb::MachineQuery query;
        query.mutable_captured()->set_id(capture_id_);
        for (std::string bytes;;) {
            query.mutable_captured()->set_offset(bytes.size());
            const pb::MachineReply reply = read(query, node, failed_action);
            if (reply.captured().empty()) {
                pause(failed_action + ": its replica has not saved the state. Check its log");
                continue;
            }
            time_limit_.record_progress();
            if ((bytes += reply.captured()).size() >= reply.captured_bytes()) return bytes;
        }
    }

    // Returns the index of the new checkpoint.
    uint64_t write_checkpoint() {
        const std::string failed_action = "cannot write a checkpoint";
        pb::MachineQuery query;
        query.set_checkpoint(true);
        pb::MachineReplicaInfo info = read(query, 0, failed_action).replica();
        time_limit_.record_progress();
        query.set_describe(true);
        for (const uint64_t wanted = info.applied_index(); info.checkpoint_index() < wanted;) {
            pause(failed_action + ": the replica has not finished it. Check its log");
            info = read(query, 0, failed_action).replica();
        }
        return info.checkpoint_index();
    }

  private:
    // `node` is 0 for the connected node.
    pb::MachineReply read(const pb::MachineQuery& query, uint32_t node,
                          const std::string& failed_action) {
        pb::Request request = calls::make_query_request(query, pb::LEVEL_LOCAL);
        request.mutable_read()->set_node(node);
        const pb::Reply reply = client_.call(std::move(request), time_limit_.end);
        if (reply.code() != pb::DONE) require_permitted(reply, failed_action);
        pb::MachineReply decoded;
        if (!decoded.ParseFromString(reply.result()))
            throw Failure(failed_action + ": the reply is malformed");
        return decoded;
    }

    void pause(const std::string& timeout_message) {
        if (Clock::now() + 2 * kPollInterval >= time_limit_.end)
            throw Failure(timeout_message, int(ExitCode::timed_out));
        if (Clock::now() > next_notice_) {
            std::fputs("assentctl: waiting for a replica to save its state\n", stderr);
            next_notice_ = TimePoint::max();
        }
        client_.run(Clock::now() + kPollInterval, [] { return false; });
    }

    const CommandLine& options_;
    CommandContext& context_;
    lib::Client& client_;
    TransferDeadline time_limit_;
    TimePoint next_notice_ = Clock::now() + std::chrono::seconds(2);
    uint64_t capture_id_ = 0;
};

// Returns 0 unless `source` is the ID of a node.
uint32_t parse_source_node(std::string_view source) {
    uint32_t node = 0;
    const char* const end = source.data() + source.size();
    return std::from_chars(source.data(), end, node).ptr == end ? node : 0;
}

std::string name_source(const std::string& source) {
    return source.empty() ? "this node" : parse_source_node(source) ? "node " + source : source;
}

std::string fetch_checkpoint(const std::string& source, const CommandLine& options,
                             ReplicaAccess& replicas) {
    if (source.empty()) return replicas.save_own_state();
    const uint32_t node = parse_source_node(source);
    return node ? replicas.capture_state(node) : read_checkpoint_file(source, options);
}

std::string decode_checkpoint(std::string_view checkpoint, const std::string& source) {
    return require_value(make_document(checkpoint),
                         "cannot decode the data of " + name_source(source));
}

// ---- The subcommands

CommandOutput run_dump(const CommandLine& options, ReplicaAccess& replicas) {
    std::string checkpoint = fetch_checkpoint(options.sources[0], options, replicas);
    const std::string document = decode_checkpoint(checkpoint, options.sources[0]);
    if (options.raw) return {ExitCode::done, std::move(checkpoint), ""};
    return {ExitCode::done,
            require_value(calls::format_value(document, nullptr,
                                              options.format == OutputFormat::text),
                          "cannot print the state") +
                "\n",
            ""};
}

std::string shorten_value(const std::string& json) {
    constexpr size_t kMaxBytes = 200;
    if (json.empty()) return "(absent)";
    return json.size() <= kMaxBytes ? json : escape_text(json.substr(0, kMaxBytes)) + "...";
}

CommandOutput run_diff(const CommandLine& options, ReplicaAccess& replicas) {
    const auto& [first, second] = options.sources;
    const size_t limit = options.limit ? size_t(options.limit) : 100;
    const std::string first_document =
        decode_checkpoint(fetch_checkpoint(first, options, replicas), first);
    const std::string second_document =
        decode_checkpoint(fetch_checkpoint(second, options, replicas), second);
    std::vector<Difference> differences =
        require_value(compare_documents(first_document, second_document, limit + 1),
                      "cannot compare the states");
    CommandOutput output{differences.empty() ? ExitCode::done : ExitCode::error, "", ""};
    if (differences.size() > limit) {
        differences.pop_back();
        output.err = fmt::format(
            "assentctl: there are more than {} differences. Raise --limit to see them\n", limit);
    }
    for (const auto& [path, first_value, second_value] : differences) {
        const auto format_member = [](const char* name, const std::string& json) {
            return json.empty() ? "" : fmt::format(R"(,"{}":{})", name, json);
        };
        output.out +=
            options.format == OutputFormat::json
                ? fmt::format("{{\"schema\":1,\"path\":{}{}{}}}\n", calls::quote_text(path),
                              format_member("first", first_value),
                              format_member("second", second_value))
                : fmt::format("{}\n  {}: {}\n  {}: {}\n", path, name_source(first),
                              shorten_value(first_value), name_source(second),
                              shorten_value(second_value));
    }
    if (differences.empty() && options.format == OutputFormat::text)
        output.out = fmt::format("the states of {} and {} are equal\n", name_source(first),
                                 name_source(second));
    return output;
}

CommandOutput run_checkpoint(const CommandLine& options, ReplicaAccess& replicas) {
    const uint64_t index = replicas.write_checkpoint();
    if (options.format == OutputFormat::json)
        return {ExitCode::done,
                dump_json({{"schema", 1}, {"outcome", "done"}, {"index", index}}) + "\n", ""};
    return {ExitCode::done, fmt::format("done: this node's checkpoint includes index {}\n", index),
            ""};
}

CommandOutput run_hold_or_upgrade(const CommandLine& options, ReplicaAccess& replicas) {
    const bool holds = options.subcommand == Subcommand::machine_hold;
    const uint32_t previous = replicas.describe().group_version();
    pb::MachineWrite write;
    write.set_hold_upgrade(holds);
    replicas.write(std::move(write),
                   holds ? "cannot hold the upgrade" : "cannot permit the upgrade");
    const uint32_t version = replicas.describe().group_version();
    if (options.format == OutputFormat::json) {
        return {ExitCode::done,
                dump_json({{"schema", 1},
                           {"outcome", "done"},
                           {"version", version},
                           {"upgrade_held", holds}}) +
                    "\n",
                ""};
    }
    const std::string ctl = diagnosis::name_assentctl(options.group);
    const std::string text =
        holds ? fmt::format("the group stays at version {} until you run '{} machine upgrade'",
                            version, ctl)
        : version != previous
            ? fmt::format("the group has switched from version {} to version {}", previous, version)
            : fmt::format(
                  "the group is at version {}, and will switch when all voters run the same "
                  "build of a newer version. '{} node list' shows the version of each",
                  version, ctl);
    return {ExitCode::done, fmt::format("done: {}\n", text), ""};
}

// Returns the name of the write's control operation, or null.
const char* name_operation(const pb::MachineWrite& write) {
    switch (write.control_case()) {
        case pb::MachineWrite::kJoin:
            return write.join().replica() ? "replica joined" : "client joined";
        case pb::MachineWrite::kLeave:
            return write.leave().epoch() ? "member timed out" : "member left";
        case pb::MachineWrite::kLead: return "master started";
        case pb::MachineWrite::kHoldUpgrade:
            return write.hold_upgrade() ? "upgrade held" : "upgrade permitted";
        case pb::MachineWrite::kCapture: return "state captured";
        default: return nullptr;
    }
}

std::string format_operation(uint64_t index, const char* name, const pb::MachineWrite& write,
                             const CommandLine& options) {
    Json json{{"schema", 1}, {"index", index}, {"event", name}, {"client", write.client()}};
    std::string text = fmt::format("{}\t({}", index, name);
    if (write.has_program()) {
        json["version"] = write.program().version();
        text += fmt::format(" with version {}", write.program().version());
    }
    return options.format == OutputFormat::json ? dump_json(json) + "\n" : text + ")\n";
}

std::string format_command(uint64_t index, uint64_t client, const pb::MachineCall& call,
                           const CommandLine& options) {
    const Result<std::string> decoded = calls::format_value(call.arguments());
    const std::string arguments = decoded ? *decoded : "null";
    if (options.format == OutputFormat::text)
        return fmt::format("{}\t{}\t{}\n", index, escape_text(call.method()), arguments);
    Json json{{"schema", 1}, {"index", index}, {"method", call.method()}, {"client", client}};
    if (!call.idempotency_key().empty()) add_bytes(json, "idempotency_key", call.idempotency_key());
    if (!call.on_behalf_of().empty()) json["on_behalf_of"] = call.on_behalf_of();
    std::string text = dump_json(json);
    text.pop_back();
    return fmt::format("{},\"arguments\":{}}}\n", text, arguments);
}

// Prints the confirmed writes up to `last`.
struct LogPrinter {
    const CommandLine& options;
    const std::function<bool(const std::string&)>& emit;
    uint64_t last;
    uint64_t printed_count = 0;
    std::optional<CommandOutput> output{};

    void handle_event(const assent_watched_t& event) {
        if (output) return;
        if (event.event == ASSENT_WATCH_ENDED)
            output = format_failure(to_exit_code(event.code), event.reason, options);
        if (event.event == ASSENT_WATCH_WRITE && event.index <= last) {
            const std::string text =
                format_machine_write(event.index,
                                     {static_cast<const char*>(event.data), event.length}, options);
            if (!emit(text)) {
                output = format_failure(ExitCode::error,
                                        fmt::format("cannot write to standard output: {}",
                                                    std::strerror(errno)),
                                        options);
            } else if (!text.empty() && ++printed_count == options.limit) {
                output.emplace();
            }
        }
        if (!output && event.index >= last) output.emplace();
    }
};

CommandOutput run_log(const CommandLine& options, CommandContext& context, lib::Client& client,
                      TimePoint deadline, const std::function<bool(const std::string&)>& emit) {
    constexpr uint64_t kDefaultCount = 100;
    pb::Request request;
    request.mutable_status();
    const pb::Reply status = context.send_request(std::move(request));
    require_done(status, "cannot read the ledger");
    const status::Status::Indexes indexes = require_status(status).index;
    const uint64_t last = indexes.confirmed;
    lib::WatchPosition position = lib::WatchPosition::parse(options.from).value();
    if (!position.from)
        position.from = std::max(indexes.first, last - std::min(last, kDefaultCount) + 1);
    if (position.from > last && !options.follows) return {};
    LogPrinter printer{options, emit, options.follows ? UINT64_MAX : last};
    const auto callback = [](assent_handle_t, const assent_watched_t* event, void* self) {
        static_cast<LogPrinter*>(self)->handle_event(*event);
    };
    client.watches.add({.position = position}, callback, &printer);
    // Without --timeout, only a lack of progress ends the command.
    for (uint64_t count = UINT64_MAX;
         !printer.output && (options.follows || count != printer.printed_count);) {
        count = printer.printed_count;
        client.run(options.has_timeout ? deadline : Clock::now() + TransferDeadline::kStallTimeout,
                   [&printer] { return printer.output.has_value(); });
        if (options.has_timeout) break;
    }
    if (printer.output || options.follows) return printer.output.value_or(CommandOutput());
    return format_failure(ExitCode::timed_out, "the log is incomplete. Check 'assentctl status'",
                          options);
}

}  // namespace

std::string format_machine_write(uint64_t index, std::string_view data,
                                 const CommandLine& options) {
    pb::MachineWrite write;
    if (!write.ParseFromArray(data.data(), int(data.size())) || write.format() != machine::kFormat)
        return format_operation(index, "not a request to a state machine", {}, options);
    if (const char* name = name_operation(write))
        return format_operation(index, name, write, options);
    std::string text;
    for (const pb::MachineCall& call : write.calls())
        text += format_command(index, write.client(), call, options);
    return text;
}

CommandOutput run_machine_command(const CommandLine& options, CommandContext& context,
                                  lib::Client& client, TimePoint deadline,
                                  const std::function<bool(const std::string&)>& emit) {
    ReplicaAccess replicas(options, context, client, deadline);
    switch (options.subcommand) {
        case Subcommand::machine_log: return run_log(options, context, client, deadline, emit);
        case Subcommand::machine_dump: return run_dump(options, replicas);
        case Subcommand::machine_diff: return run_diff(options, replicas);
        case Subcommand::machine_checkpoint: return run_checkpoint(options, replicas);
        default: return run_hold_or_upgrade(options, replicas);
    }
}

}  // namespace assent::ctl::inspection
