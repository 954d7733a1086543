#include "admin/assentctl/output/status_text.h"

#include <fmt/format.h>

#include <algorithm>

#include "admin/diagnosis/finding.h"
#include "admin/diagnosis/number_format.h"
#include "common/text/encoding.h"
#include "common/text/table.h"

namespace assent::ctl {
namespace {

using diagnosis::format_age, diagnosis::format_size;

std::string format_cell(const std::string& text) { return text.empty() ? "-" : escape_text(text); }
std::string format_cell(std::optional<uint64_t> number) {
    return number ? std::to_string(*number) : "-";
}

void append_item(std::string& list, const char* separator, const std::string& item) {
    list += (list.empty() ? "" : separator) + item;
}

std::string format_snapshot_progress(const status::Participant& participant) {
    std::string text = fmt::format("receiving a snapshot: {}", participant.loading->bytes >> 20);
    if (participant.loading->estimated_bytes)
        text += fmt::format(" of about {}", participant.loading->estimated_bytes >> 20);
    text += " MiB";
    if (participant.bytes_per_second > 0u)
        text += fmt::format(", {} MiB/s", *participant.bytes_per_second >> 20);
    if (participant.seconds_left > 0u)
        text += fmt::format(", about {} s left", *participant.seconds_left);
    return text;
}

std::string format_participant_remark(const status::Status& status,
                                      const status::Participant& participant) {
    using status::DiskState;
    std::string remark = status.master && participant.node == status.master ? "master" : "";
    const auto add = [&remark](const std::string& item) { append_item(remark, ", ", item); };
    if (participant.node == status.node) add("this node");
    if (!participant.version.empty() && participant.version != status.version)
        add("assentd " + escape_text(participant.version));
    if (participant.application_version)
        add(fmt::format("application version {}", participant.application_version));
    if (participant.disk == DiskState::nearly_full) add("disk nearly full");
    if (participant.disk == DiskState::slow)
        add(fmt::format("disk slow ({} ms per sync)", participant.sync_us / 1000));
    if (participant.loading)
        add(format_snapshot_progress(participant));
    else if (participant.seconds_left > 0u)
        add(fmt::format("catching up: {} entries/s, about {} s left",
                        format_cell(participant.entries_per_second), *participant.seconds_left));
    return remark;
}

// Returns the tables of the voters and the observers.
std::string format_participant_tables(const status::Status& status) {
    std::string text;
    for (const bool is_voter : {true, false}) {
        std::vector<TableRow> rows{{"node", "id", "votes", "present", "durable", "accepted", "lag",
                                    "application", "ledger id", ""}};
        for (const status::Participant& participant : is_voter ? status.voters : status.observers)
            rows.push_back({status.names.name(participant.node), format_cell(participant.node),
                            format_cell(participant.votes), participant.is_present ? "yes" : "no",
                            format_cell(participant.durable), format_cell(participant.accepted),
                            format_cell(participant.lag), to_string(participant.health),
                            format_cell(participant.ledger_id),
                            format_participant_remark(status, participant)});
        if (rows.size() > 1)
            text += (is_voter ? "\nvoters:\n" : "\nobservers:\n") + format_table(rows);
    }
    return text;
}

std::string format_latency(const std::optional<status::Percentiles>& percentiles) {
    const auto format_ms = [](uint64_t us) {
        return fmt::format("{:.{}f}", double(us) / 1000, us < 1000 ? 2 : us < 10'000 ? 1 : 0);
    };
    return percentiles ? format_ms(percentiles->p50_us) + " / " + format_ms(percentiles->p99_us)
                       : "-";
}

// Returns the table of write latencies, or an empty string if there was no write in the last
// minute.
std::string format_latency_section(const status::Status& status) {
    std::vector<TableRow> rows{{"node", "disk", "application", "ack to the master"}};
    for (const status::Participant& voter : status.voters) {
        if (voter.disk_latency || voter.application_latency || voter.ack_latency)
            rows.push_back({status.names.name(voter.node), format_latency(voter.disk_latency),
                            format_latency(voter.application_latency),
                            format_latency(voter.ack_latency)});
    }
    return rows.size() == 1
               ? ""
               : "\nwrite latency in ms (p50 / p99 of the last minute):\n" + format_table(rows);
}

std::string format_permissions(const status::Sessions::Session& session) {
    std::string text;
    for (const auto& [group, permission] : session.permissions)
        append_item(text, ", ", group + ": " + permission);
    if (!session.application_of.empty())
        append_item(text, "; ", "application of " + session.application_of);
    return escape_text(text);
}

// Returns the list of membership changes in progress, or an empty string if there are none.
std::string format_membership_changes(const status::Status& status) {
    std::string text;
    for (const auto& [node, change, waits_for] : status.voter_changes)
        text += fmt::format("  {}{}; {}\n", node ? status.names.describe(node) + ": " : "",
                            escape_text(change), escape_text(waits_for));
    return text.empty() ? "" : "\nmembership changes in progress:\n" + text;
}

std::string format_yes_or_no(bool is_yes, const std::string& reason, bool use_color) {
    std::string word = is_yes ? "yes" : "no";
    if (use_color) word = fmt::format("\x1b[1;{}m{}\x1b[0m", is_yes ? 32 : 31, word);
    if (is_yes || reason.empty()) return word + "\n";
    return fmt::format("{} ({})\n", word, escape_text(reason));
}

// Returns the line that states how many nodes can fail, or an empty string if this node cannot
// write.
std::string format_fault_tolerance_line(const status::Status& status) {
    if (!status.can_write) return "";
    if (status.tolerated_failures == 1) return "survives:    the loss of any one node\n";
    if (status.tolerated_failures)
        return fmt::format("survives:    the loss of any {} nodes\n", status.tolerated_failures);
    std::string text = "survives:    no further failure";
    if (!status.critical_nodes.empty())
        text += ": writes stop without " + status.names.describe(status.critical_nodes, " or ");
    if (!status.tolerance_reason.empty())
        text += ", because " + escape_text(status.tolerance_reason);
    return text + "\n";
}

// Returns the lines that show the in-sync set and the arbiters, or an empty string if no arbiters
// are configured.
std::string format_arbiter_lines(const status::Status& status) {
    if (status.arbiters.empty()) return "";
    std::string text;
    for (const status::Arbiter& arbiter : status.arbiters) {
        const std::string problem = describe_arbiter_problem(arbiter);
        append_item(text, ", ", arbiter.address + (problem.empty() ? "" : " (" + problem + ")"));
    }
    const std::string in_sync =
        !status.in_sync.empty() ? status.names.describe(status.in_sync, ", ")
        : !status.master        ? "unknown on this node"
        : status.node == status.master
            ? "not recorded yet"
            : fmt::format("known only to the master ({})", status.names.describe(status.master));
    return fmt::format("in sync:     {}\narbiters:    {}\n", in_sync, escape_text(text));
}

std::string describe_tcp_reason(const status::Replication& replication) {
    using enum status::TcpReason;
    switch (replication.reason) {
        case configured: return ", as configured";
        case unencrypted: return ", because corosync does not encrypt its traffic";
        case silent: return ", because CPG is not delivering messages";
        case backlogged: return ", because CPG has stalled or is backlogged";
        case slow:
            return fmt::format(", because CPG needed {} ms to deliver a message",
                               replication.ring_delay_us / 1000);
        case too_large: return ", because the latest write was too large for CPG";
        case over_budget: return ", because the load exceeds the budget for CPG";
        case follows_master: return ", like the master's latest proposal";
        default: return "";
    }
}

std::string format_replication_line(const status::Status& status) {
    const status::Replication& replication = status.replication;
    if (replication.path == status::ReplicationPath::unknown) return "";
    return fmt::format("replication: over {}{} (mode {})\n",
                       replication.path == status::ReplicationPath::cpg ? "CPG" : "TCP",
                       describe_tcp_reason(replication), to_string(replication.mode));
}

std::string format_application_lines(const status::Status& status) {
    const status::Application& application = status.application;
    std::string text = fmt::format("application: {}, {}, applied {}\n", to_string(application.kind),
                                   to_string(application.state), status.index.applied);
    if (!application.reason.empty())
        text += "             " + escape_text(application.reason) + "\n";
    if (!application.active_version) return text;
    text += fmt::format("version:     {}", *application.active_version);
    if (application.pending_version)
        text += fmt::format(", switching to {}", application.pending_version);
    if (application.is_upgrade_held == true)
        text += fmt::format(", held until '{} machine upgrade'",
                            diagnosis::name_assentctl(escape_text(status.group)));
    return text + "\n";
}

std::string format_backlog_line(const status::Status& status) {
    if (!status.backlog.bytes) return "";
    return fmt::format("backlog:     {}, with a limit of {}; see '{} member list'\n",
                       format_size(status.backlog.bytes), format_size(status.backlog.limit_bytes),
                       diagnosis::name_assentctl(escape_text(status.group)));
}

}  // namespace

std::string format_status(const status::Status& status, bool use_color) {
    std::string text =
        "can write:   " + format_yes_or_no(status.can_write, status.reason, use_color) +
        "can read:    " + format_yes_or_no(status.can_read, status.reason, use_color);
    text += format_fault_tolerance_line(status) + format_arbiter_lines(status) +
            format_replication_line(status);
    if (std::ranges::count(status.links, false, &status::Link::is_encrypted))
        text += "connections: not encrypted (tls: off)\n";
    text += fmt::format("master:      {}{}, epoch {}\n",
                        status.master ? status.names.describe(status.master) : "none",
                        status.master && status.master == status.node ? " (this node)" : "",
                        status.epoch);
    text += fmt::format("this node:   {}, {}, {}, group {}{}\n", status.names.name(status.node),
                        to_string(status.state), status.is_quorate ? "quorate" : "not quorate",
                        format_cell(status.group),
                        status.version.empty() ? "" : ", assentd " + escape_text(status.version));
    text += fmt::format("view:        {}{}, ring {}\n",
                        status.view.online_nodes.empty() ? "no nodes" : "nodes ",
                        status.names.join(status.view.online_nodes, " "),
                        format_cell(status.view.ring));
    const status::Status::Indexes& index = status.index;
    text += fmt::format(
        "indexes:     confirmed {}, applied {}, stored {}, durable {}, last {}, first {}\n",
        index.confirmed, index.applied, index.stored, index.durable, index.last, index.first);
    text += format_application_lines(status) + format_backlog_line(status);
    text += fmt::format("writes:      {} confirmed, {} cancelled, {} unknown\n",
                        status.writes.confirmed, status.writes.cancelled, status.writes.unknown);
    text += fmt::format("reads:       {} as master, {} forwarded, {} local\n", status.reads.master,
                        status.reads.forwarded, status.reads.local);
    text += fmt::format("history:     {}\n", format_cell(status.history_id));
    for (const std::string& directory : status.replaced_data)
        text += fmt::format("old data:    {} (replaced by a restore; you may remove it)\n",
                            escape_text(directory));
    // assentd's messages may suggest commands, but do not name the group.
    const bool has_advice = !status.reason.empty() || !status.application.reason.empty();
    if (const std::string hint = format_group_hint(status.group); has_advice && !hint.empty())
        text += "note:        " + hint + "\n";
    return text + format_participant_tables(status) + format_latency_section(status) +
           format_membership_changes(status);
}

ExitCode status_to_exit_code(const status::Status& status) {
    if (status.can_write) return ExitCode::done;
    return status.is_quorate && !status.master ? ExitCode::no_master : ExitCode::no_majority;
}

std::string describe_arbiter_problem(const status::Arbiter& arbiter) {
    if (arbiter.refuses_this_node_as_clone)
        return "REFUSES this node as a clone of another cluster";
    if (!arbiter.refused_clones.empty())
        return fmt::format("refuses a CLONE of this cluster at {}", arbiter.refused_clones);
    if (!arbiter.duplicate_of.empty())
        return fmt::format("same arbiter as {}", arbiter.duplicate_of);
    if (arbiter.rejects_key) return "rejects this cluster's key";
    if (!arbiter.refusal.empty()) return fmt::format("NOT USABLE: {}", arbiter.refusal);
    if (!arbiter.is_reachable) return "not responding";
    if (!arbiter.problem.empty()) return fmt::format("NOT USABLE: {}", arbiter.problem);
    return arbiter.is_up_to_date ? "" : "not up to date";
}

std::string format_sessions(const status::Sessions& sessions) {
    std::vector<TableRow> rows{{"from", "key", "program", "age", "permissions"}};
    for (const status::Sessions::Session& session : sessions.sessions)
        rows.push_back({format_cell(session.from), format_cell(session.key),
                        format_cell(session.program), format_age(session.age_s),
                        format_permissions(session)});
    const bool is_complete = sessions.count == sessions.sessions.size();
    const std::string text =
        fmt::format("sessions on this node: {}{}\n{}", sessions.count,
                    is_complete ? "" : ", of which the oldest are:", format_table(rows));
    rows = {{"key", "sessions", "last connected", "from"}};
    for (const auto& [key, count, last_s, from] : sessions.keys)
        rows.push_back({format_cell(key), format_cell(count),
                        last_s ? format_age(*last_s) + " ago" : "not since assentd started",
                        format_cell(from)});
    return rows.size() == 1 ? text : text + "\nkeys of remote clients:\n" + format_table(rows);
}

std::string format_ledger_status(const status::Status& status) {
    return fmt::format(
        "size:        {} MiB of at most {} MiB\n"
        "entries:     {} to {}, decided up to {}\n"
        "kept for:    {}\n",
        status.ledger.bytes >> 20, status.ledger.quota_bytes >> 20, status.index.first,
        status.index.last, status.index.confirmed, format_cell(status.ledger.retention_reason));
}

}  // namespace assent::ctl
