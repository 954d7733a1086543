#include "admin/assentctl/machine/commands.h"

#include <fmt/chrono.h>
#include <fmt/format.h>
#include <fmt/ranges.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <filesystem>
#include <fstream>

#include "admin/archive/archive.h"
#include "admin/assentctl/machine/call.h"
#include "admin/assentctl/machine/document.h"
#include "admin/assentctl/output/output.h"
#include "admin/assentctl/table.h"
#include "admin/connections/backup_transfer.h"
#include "admin/diagnosis/finding.h"
#include "admin/plans/plan.h"
#include "machine/calls/json.h"
#include "machine/runtime/framing.h"
#include "machine/runtime/protocol.h"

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

// `path` is a replica's directory, a checkpoint, a snapshot file or a backup.
std::string read_checkpoint_file(std::string path, const admin::Session& session) {
    if (std::error_code error; std::filesystem::is_directory(path, error)) path += "/checkpoint";
    std::ifstream file(path, std::ios::binary);
    if (!file) throw Failure(fmt::format("cannot open {}: {}", path, std::strerror(errno)));
    std::string bytes(machine::kCheckpointMagic.size(), '\0');
    if (file.read(bytes.data(), std::ssize(bytes)) && bytes == machine::kCheckpointMagic)
        return bytes.append(std::istreambuf_iterator<char>(file), {});
    const admin::Archive archive = admin::open_archive(path);
    std::vector<std::string> candidates;
    for (const auto& [name, saved] : archive.groups)
        if (saved.application != "kv" && saved.application != "subscribers")
            candidates.push_back(name);
    if (!session.has_group && candidates.size() > 1) {
        throw Failure(fmt::format("{} contains the groups {}. Select one with -g", path,
                                  fmt::join(candidates, ", ")),
                      int(ExitCode::usage));
    }
    const admin::SavedGroup& saved = archive.require_group(
        session.has_group || candidates.empty() ? session.group : candidates[0]);
    return require_value(saved.reader.read(0, size_t(saved.header.bytes)),
                         "cannot read the snapshot");
}

// ---- Running replicas

// The requests of one command. Each that succeeds extends the time limit, unless --timeout was
// given.
class ReplicaAccess {
  public:
    explicit ReplicaAccess(Context& context)
        : context_(context), client_(context.client()), time_limit_{context.session.deadline(),
                                                                    context.session.has_timeout} {}

    pb::MachineReplicaInfo describe() {
        return require_replica(fetch_description(context_, pb::LEVEL_LINEARIZABLE));
    }

    void write(pb::MachineWrite write, const std::string& failed_action) {
        pb::Request request = calls::make_write_request(std::move(write));
        request.set_may_use_disk_reserve(true);
        require_permitted(client_.call(std::move(request), time_limit_.end), failed_action);
        time_limit_.record_progress();
    }

    // Returns once no switch is in progress. The replicas limit the duration of a switch, but they
    // answer no query while they migrate their states.
    pb::MachineReplicaInfo wait_for_switch() {
        constexpr std::chrono::minutes kMaxSilence(10);
        for (TimePoint end = Clock::now() + kMaxSilence;;) {
            if (!context_.session.has_timeout) time_limit_.end = end;
            const pb::Reply reply =
                client_.call(calls::make_describe_request(pb::LEVEL_LINEARIZABLE),
                             std::min(time_limit_.end, Clock::now() + std::chrono::seconds(2)));
            if (!machine::is_temporary_failure(reply.code())) {
                pb::MachineReplicaInfo info =
                    require_replica(calls::decode_description(reply, context_.session.group));
                if (!info.pending_version()) return info;
                end = Clock::now() + kMaxSilence;
            }
            pause("the switch has not finished yet. 'assentctl status' will show its outcome",
                  "the replicas to rehearse and perform the switch");
        }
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
        const std::string failed_action =
            fmt::format("cannot get the state of {}", context_.names().describe(node));
        pb::MachineQuery query;
        query.mutable_captured()->set_id(capture_id_);
        for (std::string bytes;;) {
            query.mutable_captured()->set_offset(bytes.size());
            const pb::MachineReply reply = read(query, node, failed_action);
            if (reply.captured().empty()) {
                pause(failed_action +
                      ": its replica has not saved the state, or another command has replaced the "
                      "saved state. Check the replica's log, and run only one 'machine diff' or "
                      "'machine dump' at a time");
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

    pb::MachineKeyUsage read_key_usage() {
        pb::MachineQuery query;
        query.set_key_usage(true);
        return read(query, 0, "cannot get the idempotency keys", pb::LEVEL_LINEARIZABLE)
            .key_usage();
    }

  private:
    static pb::MachineReplicaInfo require_replica(
        const std::variant<calls::Description, calls::Outcome>& fetched) {
        if (const auto* failure = std::get_if<calls::Outcome>(&fetched))
            throw Failure(failure->message, failure->code, failure->cause);
        return std::get<calls::Description>(fetched).replica;
    }

    // A state machine refuses a control request only if the sender lacks the admin permission. The
    // daemon cannot distinguish that refusal from one by an application of another kind.
    void require_permitted(pb::Reply reply, const std::string& failed_action) {
        const bool is_refused = reply.cause() == ASSENT_CAUSE_WRITE_REJECTED ||
                                reply.cause() == ASSENT_CAUSE_QUERY_REFUSED;
        if (is_refused && is_state_machine()) {
            reply.set_code(pb::NOT_PERMITTED);
            reply.clear_cause();
        }
        require_done(reply, failed_action);
    }

    bool is_state_machine() {
        const pb::Reply reply =
            client_.call(calls::make_describe_request(pb::LEVEL_LOCAL), time_limit_.end);
        return std::holds_alternative<calls::Description>(calls::decode_description(reply, ""));
    }

    // `node` is 0 for the connected node.
    pb::MachineReply read(const pb::MachineQuery& query, uint32_t node,
                          const std::string& failed_action, pb::ReadLevel level = pb::LEVEL_LOCAL) {
        pb::Request request = calls::make_query_request(query, level);
        request.mutable_read()->set_node(node);
        const pb::Reply reply = client_.call(std::move(request), time_limit_.end);
        if (reply.code() != pb::DONE) require_permitted(reply, failed_action);
        pb::MachineReply decoded;
        if (!decoded.ParseFromString(reply.result()))
            throw Failure(failed_action + ": the reply is malformed");
        return decoded;
    }

    void pause(const std::string& timeout_message,
               const char* awaited = "a replica to save its state") {
        if (Clock::now() + 2 * kPollInterval >= time_limit_.end)
            throw Failure(timeout_message, int(ExitCode::timed_out));
        if (Clock::now() > next_notice_) {
            std::fprintf(stderr, "assentctl: waiting for %s\n", awaited);
            next_notice_ = TimePoint::max();
        }
        client_.run(Clock::now() + kPollInterval, [] { return false; });
    }

    Context& context_;
    lib::Client& client_;
    admin::TransferDeadline time_limit_;
    TimePoint next_notice_ = Clock::now() + std::chrono::seconds(2);
    uint64_t capture_id_ = 0;
};

// Returns 0 unless `source` is the ID or the name of a node. A file has priority over a name.
uint32_t parse_source_node(const std::string& source, Context& context) {
    if (uint32_t node = 0; Arguments::parse_number(source, node)) return node;
    if (source.find('/') != source.npos || ::access(source.c_str(), F_OK) == 0) return 0;
    try {
        return context.resolve_node(source);
    } catch (const Failure& failure) {
        throw Failure(fmt::format("there is no file {}, and no such node was found: {}", source,
                                  failure.what()),
                      failure.exit_code(), failure.cause());
    }
}

std::string name_source(const std::string& source, Context& context) {
    if (source.empty()) return "this node";
    uint32_t node = 0;
    return Arguments::parse_number(source, node) ? context.names().describe(node) : source;
}

std::string fetch_checkpoint(const std::string& source, Context& context, ReplicaAccess& replicas) {
    if (source.empty()) return replicas.save_own_state();
    const uint32_t node = parse_source_node(source, context);
    return node ? replicas.capture_state(node) : read_checkpoint_file(source, context.session);
}

std::string decode_checkpoint(std::string_view checkpoint, const std::string& source,
                              Context& context) {
    return require_value(make_document(checkpoint),
                         "cannot decode the data of " + name_source(source, context));
}

// ---- The subcommands

constexpr const char* kSourceHelp =
    "a node, a backup, a snapshot, or a replica's directory or checkpoint";

struct Dump : Command {
    std::string source;
    bool is_raw = false;

    void declare(Arguments& arguments) override {
        arguments.add_text("[SOURCE]", source, kSourceHelp);
        arguments.add_flag("--raw", is_raw, "print the undecoded checkpoint");
    }
    Output run(Context& context) override {
        ReplicaAccess replicas(context);
        std::string checkpoint = fetch_checkpoint(source, context, replicas);
        const std::string document = decode_checkpoint(checkpoint, source, context);
        if (is_raw) return {std::move(checkpoint)};
        return {require_value(calls::format_value(document, nullptr, !context.is_json()),
                              "cannot print the state") +
                "\n"};
    }
};

std::string shorten_value(const std::string& json) {
    constexpr size_t kMaxBytes = 200;
    if (json.empty()) return "(absent)";
    return json.size() <= kMaxBytes ? json : escape_text(json.substr(0, kMaxBytes)) + "...";
}

struct Diff : Command {
    std::string first, second;
    uint32_t limit = 100;

    void declare(Arguments& arguments) override {
        arguments.add_text("FIRST", first, kSourceHelp);
        arguments.add_text("SECOND", second, "another such source");
        arguments.add_number("--limit N", limit, "print at most N differences");
    }
    Output run(Context& context) override {
        ReplicaAccess replicas(context);
        const std::string first_document =
            decode_checkpoint(fetch_checkpoint(first, context, replicas), first, context);
        const std::string second_document =
            decode_checkpoint(fetch_checkpoint(second, context, replicas), second, context);
        std::vector<Difference> differences =
            require_value(compare_documents(first_document, second_document, size_t(limit) + 1),
                          "cannot compare the states");
        Output output{.code = differences.empty() ? ExitCode::done : ExitCode::error};
        if (differences.size() > limit) {
            differences.pop_back();
            output.notes = fmt::format(
                "assentctl: there are more than {} differences. Raise --limit to see them\n",
                limit);
        }
        for (const auto& [path, first_value, second_value] : differences) {
            const auto format_member = [](const char* name, const std::string& json) {
                return json.empty() ? "" : fmt::format(R"(,"{}":{})", name, json);
            };
            output.text +=
                context.is_json()
                    ? fmt::format("{{\"schema\":1,\"path\":{}{}{}}}\n", calls::quote_text(path),
                                  format_member("first", first_value),
                                  format_member("second", second_value))
                    : fmt::format("{}\n  {}: {}\n  {}: {}\n", path, name_source(first, context),
                                  shorten_value(first_value), name_source(second, context),
                                  shorten_value(second_value));
        }
        if (differences.empty() && !context.is_json())
            output.text = fmt::format("the states of {} and {} are equal\n",
                                      name_source(first, context), name_source(second, context));
        return output;
    }
};

struct Checkpoint : Command {
    Output run(Context& context) override {
        const uint64_t index = ReplicaAccess(context).write_checkpoint();
        return {fmt::format("done: this node's checkpoint includes index {}\n", index),
                {{"outcome", "done"}, {"changed", true}, {"index", index}}};
    }
};

Output format_key_usage(const pb::MachineKeyUsage& usage) {
    constexpr double kMib = 1 << 20;
    const pb::MachineKeyLimits& limits = usage.limits();
    std::string text = fmt::format(
        "retention:  {} s; {} s for the newest {} MiB of each principal\n"
        "limits:     {} MiB per principal, {} MiB in total\n"
        "in use:     {} keys, {:.1f} MiB\n",
        limits.min_age_s(), std::max(limits.min_age_s(), limits.max_age_s()),
        limits.long_term_mib(), limits.principal_mib(), limits.total_mib(), usage.keys(),
        double(usage.bytes()) / kMib);
    Json principals = Json::array();
    for (const pb::MachineKeyUsage::Principal& principal : usage.principals()) {
        const std::string name = escape_text(principal.name());
        text += fmt::format("  {}: {} keys, {:.1f} MiB, up to {} s old\n", name, principal.keys(),
                            double(principal.bytes()) / kMib, principal.oldest_age_s());
        principals.push_back({{"name", name},
                              {"keys", principal.keys()},
                              {"bytes", principal.bytes()},
                              {"oldest_age_s", principal.oldest_age_s()}});
    }
    return {text,
            {{"min_age_s", limits.min_age_s()},
             {"max_age_s", limits.max_age_s()},
             {"long_term_mib", limits.long_term_mib()},
             {"principal_mib", limits.principal_mib()},
             {"total_mib", limits.total_mib()},
             {"keys", usage.keys()},
             {"bytes", usage.bytes()},
             {"principals", principals}}};
}

struct Keys : Command {
    uint32_t min_age_s = 0, max_age_s = 0, long_term_mib = 0, principal_mib = 0, total_mib = 0;

    void declare(Arguments& arguments) override {
        arguments.add_number("--min-age SECONDS", min_age_s, "keep every key for this time");
        arguments.add_number("--max-age SECONDS", max_age_s, "keep long-term keys for this time");
        arguments.add_number("--long-term-mib N", long_term_mib,
                             "the newest N MiB of each principal are long-term");
        arguments.add_number("--principal-mib N", principal_mib,
                             "refuse a principal's keys beyond N MiB");
        arguments.add_number("--total-mib N", total_mib, "refuse all keys beyond N MiB");
    }
    Output run(Context& context) override {
        if (total_mib > machine::kMaxKeySpaceMib) {
            throw Failure(fmt::format("invalid value {} for --total-mib: the maximum is {}",
                                      total_mib, machine::kMaxKeySpaceMib),
                          int(ExitCode::usage));
        }
        pb::MachineWrite write;
        pb::MachineKeyLimits& changes = *write.mutable_key_limits();
        changes.set_min_age_s(min_age_s);
        changes.set_max_age_s(max_age_s);
        changes.set_long_term_mib(long_term_mib);
        changes.set_principal_mib(principal_mib);
        changes.set_total_mib(total_mib);
        ReplicaAccess replicas(context);
        replicas.describe();
        const pb::MachineKeyUsage before = replicas.read_key_usage();
        if (!changes.ByteSizeLong()) return format_key_usage(before);
        replicas.write(std::move(write), "cannot change the limits");
        const pb::MachineKeyUsage after = replicas.read_key_usage();
        Output output = format_key_usage(after);
        output.json["changed"] =
            before.limits().SerializeAsString() != after.limits().SerializeAsString();
        return output;
    }
};

struct Upgrade : Command {
    static constexpr admin::Check kOldClients{"old-clients"}, kAbsentNodes{"absent-nodes"};
    admin::Consent consent;

    void declare(Arguments& arguments) override {
        arguments.add_force(consent, {kOldClients, kAbsentNodes});
    }

    Output run(Context& context) override {
        ReplicaAccess replicas(context);
        pb::MachineReplicaInfo info = replicas.describe();
        const uint32_t previous = info.group_version();
        const std::string ctl = diagnosis::name_assentctl(context.session.group);
        // A replica that has just started may not have attached or announced itself yet.
        const TimePoint end = Clock::now() + std::chrono::seconds(3);
        admin::Plan plan;
        while (true) {
            const pb::Reply reply = context.request_status();
            require_done(reply, "cannot start the switch");
            const Target target = choose_target(require_status(reply));
            plan = make_plan(target, info, ctl);
            pb::MachineWrite write;
            const auto is_overridden = [this](const auto& r) { return consent.overrides(r.check); };
            const bool may_start = find_announcement(info, target.version) &&
                                   std::ranges::all_of(plan.refusals, is_overridden);
            // Without a version, the request only clears the error of an earlier attempt.
            write.mutable_upgrade()->set_version(may_start ? target.version : 0);
            write.mutable_upgrade()->set_omits_absent_nodes(consent.overrides(kAbsentNodes));
            replicas.write(std::move(write), "cannot start the switch");
            info = replicas.wait_for_switch();
            if (info.group_version() != previous || Clock::now() > end) break;
            if (!info.switch_error().empty()) break;
            context.client().run(Clock::now() + std::chrono::milliseconds(500),
                                 [] { return false; });
        }
        const uint32_t version = info.group_version();
        if (version == previous) require_nothing_to_do(info, plan, ctl);
        return {
            version == previous
                ? fmt::format("done: the group is at version {}, and no replica has a newer one\n",
                              version)
                : fmt::format("done: the group has switched from version {} to version {}\n",
                              previous, version),
            {{"outcome", "done"}, {"changed", version != previous}, {"version", version}}};
    }

  private:
    struct Target {
        // The lowest version of the voters that run a replica.
        uint32_t version = UINT32_MAX;
        // The other voters, unless they last ran that version or a newer one.
        std::string absent_nodes;
    };

    static Target choose_target(const status::Status& status) {
        Target target;
        for (const status::Participant& voter : status.voters) {
            if (voter.health != status::Health::absent && voter.health < status::Health::offline)
                target.version = std::min(target.version, voter.application_version);
        }
        status::Nodes absent;
        for (const status::Participant& voter : status.voters)
            if (voter.application_version < target.version) absent.push_back(voter.node);
        if (!absent.empty()) target.absent_nodes = diagnosis::describe_nodes(status.names, absent);
        return target;
    }

    static const pb::MachineReplicaInfo::Announcement* find_announcement(
        const pb::MachineReplicaInfo& info, uint32_t version) {
        for (const auto& announcement : info.announcements())
            if (announcement.version() == version) return &announcement;
        return nullptr;
    }

    static admin::Plan make_plan(const Target& target, const pb::MachineReplicaInfo& info,
                                 const std::string& ctl) {
        admin::Plan plan;
        const auto* announcement = find_announcement(info, target.version);
        if (!announcement) return plan;
        std::string list;
        for (const std::string& text : announcement->broken_methods())
            list += "\n    " + escape_text(text);
        if (!list.empty()) {
            plan.refuse(
                kOldClients,
                fmt::format("the group would refuse these calls from clients of version {}:{}\n"
                            "  Keep the methods in the new class, or stop those clients first",
                            info.group_version(), list));
        }
        if (!target.absent_nodes.empty()) {
            plan.refuse(
                kAbsentNodes,
                fmt::format("no replica runs on {}, which '{} status' shows. After a switch, "
                            "only version {} of the program could serve the group there",
                            target.absent_nodes, ctl, target.version));
        }
        return plan;
    }

    void require_nothing_to_do(const pb::MachineReplicaInfo& info, const admin::Plan& plan,
                               const std::string& ctl) const {
        if (!info.switch_error().empty()) {
            throw Failure(
                fmt::format("{}. The group continues with version {}. Remove the cause, "
                            "and run '{} machine upgrade' again",
                            escape_text(info.switch_error()), info.group_version(), ctl));
        }
        if (!info.is_upgrade_held()) return;
        admin::approve_plan(plan, consent);
        throw Failure(
            fmt::format("the group stays at version {}, because not all replicas run the "
                        "same build of a newer version. '{} status' shows the version of "
                        "each. Upgrade those replicas, and repeat this command. To ignore the "
                        "build of a lost node, add --force=absent-nodes",
                        info.group_version(), ctl),
            kExitConfig);
    }
};

struct ClearFaults : Command {
    Output run(Context& context) override {
        ReplicaAccess replicas(context);
        replicas.describe();
        pb::MachineWrite write;
        write.set_clear_faults(true);
        replicas.write(std::move(write), "cannot clear the faults");
        return {"done: a fault will be reported again if it recurs\n",
                {{"outcome", "done"}, {"changed", true}}};
    }
};

// Returns the name of the write's control operation, or null.
const char* name_operation(const pb::MachineWrite& write) {
    switch (write.control_case()) {
        case pb::MachineWrite::kKeyLimits: return "key limits changed";
        case pb::MachineWrite::kLead: return "master started";
        case pb::MachineWrite::kUpgrade: return "upgrade requested";
        case pb::MachineWrite::kCapture: return "state captured";
        case pb::MachineWrite::kVote:
            return write.vote().error().empty() ? "vote for the switch" : "vote against the switch";
        case pb::MachineWrite::kDifferingResults: return "results differed";
        case pb::MachineWrite::kClearFaults: return "faults cleared";
        default: return write.has_program() ? "replica started" : nullptr;
    }
}

std::string format_operation(uint64_t index, const char* name, const pb::MachineWrite& write,
                             bool is_json) {
    Json json{{"schema", 1}, {"index", index}, {"event", name}, {"client", write.client()}};
    std::string text = fmt::format("{}\t({}", index, name);
    if (write.has_program()) {
        json["version"] = write.program().version();
        text += fmt::format(" with version {}", write.program().version());
    }
    return is_json ? dump_json(json) + "\n" : text + ")\n";
}

std::string format_member_change(const pb::MemberTable& change, bool is_json) {
    std::string text;
    const auto add = [&](const pb::GroupMember& member, const char* event) {
        pb::MachineWrite subject;
        subject.set_client(member.id());
        text += format_operation(change.changed_index(), event, subject, is_json);
    };
    for (const pb::GroupMember& member : change.left()) {
        const bool is_silent = member.reason() == pb::GroupMember::UNRESPONSIVE ||
                               member.reason() == pb::GroupMember::NODE_LOST;
        add(member, is_silent ? "member timed out" : "member left");
    }
    for (const pb::GroupMember& member : change.members())
        add(member, member.is_application() ? "replica joined" : "client joined");
    return text;
}

// Returns the name of the outcome of one call, and the name of its error.
std::pair<std::string, std::string> find_outcome(const pb::MachineOutcomes& outcomes,
                                                 uint64_t index, uint32_t position) {
    for (const pb::MachineOutcomes::Call& call : outcomes.calls()) {
        if (call.index() != index || call.position() != position) continue;
        return {call.status() ? calls::name_status(machine::parse_status(call.status()))
                              : "repeated",
                call.error_name()};
    }
    return {index > outcomes.after() && index <= outcomes.upto() ? "ok" : "unknown", ""};
}

std::string format_command(const pb::WatchedWrite& entry, const pb::MachineWrite& write,
                           int position, const pb::MachineOutcomes& outcomes, bool is_json) {
    const pb::MachineCall& call = write.calls(position);
    const Result<std::string> decoded = calls::format_value(call.arguments());
    const std::string arguments = decoded ? *decoded : "null";
    const auto [outcome, error_name] = find_outcome(outcomes, entry.index(), uint32_t(position));
    const std::string caller =
        entry.principal() + (call.on_behalf_of().empty() ? "" : ":") + call.on_behalf_of();
    if (!is_json) {
        return fmt::format("{}\t{:%FT%T}Z\t{}\t{}\t{}\t{}{}{}\n", entry.index(),
                           fmt::gmtime(std::time_t(entry.time_us() / 1'000'000)),
                           escape_text(caller), escape_text(call.method()), arguments, outcome,
                           error_name.empty() ? "" : " ", escape_text(error_name));
    }
    Json json{{"schema", 1},         {"index", entry.index()},   {"time_us", entry.time_us()},
              {"principal", caller}, {"client", write.client()}, {"method", call.method()},
              {"outcome", outcome}};
    if (!error_name.empty()) json["error_name"] = error_name;
    if (!call.idempotency_key().empty()) add_bytes(json, "idempotency_key", call.idempotency_key());
    std::string text = dump_json(json);
    text.pop_back();
    return fmt::format("{},\"arguments\":{}}}\n", text, arguments);
}

struct Log : Command {
    uint64_t from = 0, limit = 0;
    bool follows = false;

    void declare(Arguments& arguments) override {
        arguments.add_number("--from INDEX", from, "start at this index (default: the last 100)");
        arguments.add_number("--limit N", limit, "exit after N writes");
        arguments.add_flag("--follow", follows, "keep printing new commands");
    }

    Output run(Context& context) override {
        constexpr uint64_t kDefaultCount = 100;
        const pb::Reply reply = context.request_status();
        require_done(reply, "cannot read the ledger");
        const auto index = require_status(reply).index;
        lib::WatchPosition position;
        position.from = from ? from
                             : std::max(index.first, std::max(index.confirmed, kDefaultCount) -
                                                         kDefaultCount + 1);
        const uint64_t last = follows ? UINT64_MAX : index.confirmed;
        if (position.from > last) return {};
        const auto callback = [](assent_handle_t, const assent_watched_t* event, void* user) {
            Log& self = *static_cast<Log*>(user);
            if (event->event == ASSENT_WATCH_ENDED)
                self.error_ = make_error(to_exit_code(event->exit_code), event->reason);
            else
                self.seen_index_ = event->index;
        };
        const auto queue = [this](const auto& event) { pending_.emplace_back(event); };
        context.client().watches.add({.position = position, .on_change = queue, .on_write = queue},
                                     callback, this);
        const auto has_news = [&] { return error_ || !pending_.empty() || seen_index_ >= last; };
        while (true) {
            // Without --timeout, only a lack of progress ends the command.
            const bool has_timeout = context.session.has_timeout;
            const TimePoint end = has_timeout
                                      ? context.session.deadline()
                                      : Clock::now() + admin::TransferDeadline::kStallTimeout;
            const bool is_late = !context.client().run(end, has_news) || Clock::now() >= end;
            if (std::optional<Output> output = print_pending(context, last)) return *output;
            if (pending_.empty() && has_news()) return error_.value_or(Output());
            if (is_late && follows && has_timeout) return {};
            if (is_late && !follows)
                return make_error(ExitCode::timed_out,
                                  "the log is incomplete. Check 'assentctl status'");
        }
    }

  private:
    // Returns an output if the command must end.
    std::optional<Output> print_pending(Context& context, uint64_t last) {
        for (const auto& event : std::exchange(pending_, {})) {
            const auto* write = std::get_if<pb::WatchedWrite>(&event);
            const auto* change = std::get_if<pb::MemberTable>(&event);
            if ((write ? write->index() : change->changed_index()) > last) return Output();
            if (write && write->index() > outcomes_.upto()) fetch_outcomes(context, write->index());
            const std::string text =
                write ? format_machine_write(*write, outcomes_, context.is_json())
                      : format_member_change(*change, context.is_json());
            if (!context.emit(text)) return make_print_error();
            if (!text.empty() && ++printed_count_ == limit) return Output();
        }
        return std::nullopt;
    }

    // The log must also work while no replica runs, so a failure only leaves the outcomes unknown.
    void fetch_outcomes(Context& context, uint64_t first_index) {
        if (Clock::now() < next_fetch_) return;
        pb::MachineQuery query;
        query.set_outcomes_from(first_index);
        const pb::Reply reply =
            context.client().call(calls::make_query_request(query, pb::LEVEL_NEAREST),
                                  Clock::now() + std::chrono::seconds(3));
        pb::MachineReply decoded;
        if (reply.code() == pb::DONE && decoded.ParseFromString(reply.result()))
            outcomes_ = decoded.outcomes();
        if (outcomes_.upto() < first_index) next_fetch_ = Clock::now() + std::chrono::seconds(10);
    }

    // The events that have not been printed yet, and the index that the watch has reached.
    std::deque<std::variant<pb::WatchedWrite, pb::MemberTable>> pending_;
    uint64_t seen_index_ = 0;
    std::optional<Output> error_;
    pb::MachineOutcomes outcomes_;
    TimePoint next_fetch_;
    uint64_t printed_count_ = 0;
};

}  // namespace

std::string format_machine_write(const pb::WatchedWrite& entry, const pb::MachineOutcomes& outcomes,
                                 bool is_json) {
    pb::MachineWrite write;
    if (!write.ParseFromString(entry.data()) || write.format() != machine::kFormat)
        return format_operation(entry.index(), "not a request to a state machine", {}, is_json);
    if (const char* name = name_operation(write))
        return format_operation(entry.index(), name, write, is_json);
    std::string text;
    for (int position = 0; position < write.calls_size(); ++position)
        text += format_command(entry, write, position, outcomes, is_json);
    return text;
}

}  // namespace assent::ctl::inspection

namespace assent::ctl {

std::unique_ptr<Command> make_machine_log() { return std::make_unique<inspection::Log>(); }
std::unique_ptr<Command> make_machine_dump() { return std::make_unique<inspection::Dump>(); }
std::unique_ptr<Command> make_machine_diff() { return std::make_unique<inspection::Diff>(); }
std::unique_ptr<Command> make_machine_checkpoint() {
    return std::make_unique<inspection::Checkpoint>();
}
std::unique_ptr<Command> make_machine_clear() {
    return std::make_unique<inspection::ClearFaults>();
}
std::unique_ptr<Command> make_machine_keys() { return std::make_unique<inspection::Keys>(); }
std::unique_ptr<Command> make_machine_upgrade() { return std::make_unique<inspection::Upgrade>(); }

}  // namespace assent::ctl
