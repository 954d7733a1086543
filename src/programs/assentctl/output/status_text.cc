// Formats the JSON status of assentd as human-readable text.
#include "programs/assentctl/output/status_text.h"

#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>

#include "programs/assentctl/output/table.h"

namespace assent::ctl {
namespace {

// Returns the nested field at `path`, or null if any part of the path is missing.
const Json& field_at(const Json& json, std::initializer_list<const char*> path) {
    static const Json null_value;
    const Json* current = &json;
    for (const char* name : path) {
        if (!current->is_object()) return null_value;
        auto found = current->find(name);
        if (found == current->end()) return null_value;
        current = &*found;
    }
    return *current;
}

// Formats a scalar for display. Returns "-" for an empty string and for any other type.
std::string format_cell(const Json& value) {
    if (value.is_string()) {
        std::string text = escape_text(value.get_ref<const std::string&>());
        return text.empty() ? "-" : text;
    }
    if (value.is_boolean()) return value.get<bool>() ? "yes" : "no";
    if (value.is_number()) return value.dump();
    return "-";
}

std::string format_cell(const Json& json, std::initializer_list<const char*> path) {
    return format_cell(field_at(json, path));
}

bool get_flag(const Json& json, const char* name) {
    const Json& value = field_at(json, {name});
    return value.is_boolean() && value.get<bool>();
}

std::string get_text(const Json& json, const char* name) {
    const Json& value = field_at(json, {name});
    return value.is_string() ? escape_text(value.get_ref<const std::string&>()) : std::string();
}

std::string format_mib(const Json& json, const char* name) {
    const Json& bytes = field_at(json, {name});
    return bytes.is_number_unsigned() ? std::to_string(bytes.get<uint64_t>() >> 20) : "-";
}

// Describes the progress of a snapshot transfer to `node`.
std::string format_snapshot_progress(const Json& node) {
    const Json& total_bytes = field_at(node, {"loading", "estimated_bytes"});
    const Json& speed = field_at(node, {"bytes_per_second"});
    const Json& seconds_left = field_at(node, {"seconds_left"});
    std::string text = "receiving a snapshot: " + format_mib(field_at(node, {"loading"}), "bytes");
    if (total_bytes.is_number_unsigned() && total_bytes > 0)
        text += " of about " + format_mib(field_at(node, {"loading"}), "estimated_bytes");
    text += " MiB";
    if (speed.is_number_unsigned() && speed > 0)
        text += fmt::format(", {} MiB/s", format_mib(node, "bytes_per_second"));
    if (seconds_left.is_number_unsigned() && seconds_left > 0)
        text += fmt::format(", about {} s left", format_cell(seconds_left));
    return text;
}

using ColumnList = std::vector<const char*>;
const ColumnList kStatusColumns = {"node",     "name", "votes",       "present",  "durable",
                                   "accepted", "lag",  "application", "ledger_id"};
const ColumnList kMembersColumns = {"node",     "name", "votes",       "present", "durable",
                                    "accepted", "lag",  "application", "version", "ledger_id"};

std::string format_nodes_table(const Json& nodes, uint32_t master, const Json& self,
                               const ColumnList& fields) {
    TableRow heading;
    for (const char* field : fields)
        heading.push_back(std::string(field) == "ledger_id" ? "ledger id" : field);
    heading.push_back("");
    std::vector<TableRow> rows{heading};
    for (const Json& node : nodes) {
        TableRow row;
        for (const char* field : fields) row.push_back(format_cell(node, {field}));
        const Json& id = field_at(node, {"node"});
        std::string remark = master != 0 && id == master ? "master" : "";
        const auto add_remark = [&remark](const std::string& addition) {
            remark += (remark.empty() ? "" : ", ") + addition;
        };
        if (id.is_number() && id == self) add_remark("this node");
        if (field_at(node, {"application_version"}).is_number())
            add_remark("application version " + format_cell(node, {"application_version"}));
        if (!get_text(node, "disk").empty()) add_remark("disk " + get_text(node, "disk"));
        if (const Json& sync_us = field_at(node, {"sync_us"});
            get_text(node, "disk") == "slow" && sync_us.is_number_unsigned())
            remark += fmt::format(" ({} ms per sync)", sync_us.get<uint64_t>() / 1000);
        if (const Json& seconds_left = field_at(node, {"seconds_left"});
            field_at(node, {"loading"}).is_object())
            add_remark(format_snapshot_progress(node));
        else if (seconds_left.is_number_unsigned() && seconds_left > 0)
            add_remark(fmt::format("catching up: {} entries/s, about {} s left",
                                   format_cell(node, {"per_second"}), format_cell(seconds_left)));
        row.push_back(remark);
        rows.push_back(row);
    }
    return format_table(rows);
}

std::string format_nodes_section(const Json& json, const char* name, const ColumnList& fields) {
    const Json& nodes = field_at(json, {name});
    if (!nodes.is_array() || nodes.empty()) return "";
    return fmt::format("\n{}:\n", name) +
           format_nodes_table(nodes, get_master_id(json), field_at(json, {"node"}), fields);
}

std::string format_latency(const Json& percentiles) {
    const auto format_ms = [&percentiles](const char* name) {
        const double value = field_at(percentiles, {name}).get<double>() / 1000;
        return fmt::format("{:.{}f}", value, value < 1 ? 2 : value < 10 ? 1 : 0);
    };
    return field_at(percentiles, {"p50"}).is_number() && field_at(percentiles, {"p99"}).is_number()
               ? format_ms("p50") + " / " + format_ms("p99")
               : "-";
}

// Returns the table of write latencies, or an empty string if there was no write in the last
// minute.
std::string format_latency_section(const Json& json) {
    std::vector<TableRow> rows{{"node", "disk", "application", "ack to the master"}};
    for (const Json& voter : field_at(json, {"voters"})) {
        const TableRow row{format_cell(voter, {"node"}),
                           format_latency(field_at(voter, {"disk_us"})),
                           format_latency(field_at(voter, {"application_us"})),
                           format_latency(field_at(voter, {"ack_us"}))};
        if (std::count(row.begin() + 1, row.end(), "-") < 3) rows.push_back(row);
    }
    return rows.size() == 1
               ? ""
               : "\nwrite latency in ms (p50 / p99 of the last minute):\n" + format_table(rows);
}

std::string format_slow_node_line(const Json& json) {
    const Json& slow_node = field_at(json, {"bottleneck"});
    if (!slow_node.is_object()) return "";
    return fmt::format("SLOW:        node {} is delaying writes: {}\n",
                       format_cell(slow_node, {"node"}), get_text(slow_node, "reason"));
}

std::string format_age(const Json& seconds) {
    if (!seconds.is_number_unsigned()) return "-";
    const uint64_t age_s = seconds.get<uint64_t>();
    if (age_s < 120) return fmt::format("{} s", age_s);
    if (age_s < 7'200) return fmt::format("{} min", age_s / 60);
    return age_s < 172'800 ? fmt::format("{} h", age_s / 3'600)
                           : fmt::format("{} days", age_s / 86'400);
}

std::string format_permissions(const Json& session) {
    std::string text;
    if (const Json& permissions = field_at(session, {"rights"}); permissions.is_object()) {
        for (const auto& [group, permission] : permissions.items())
            text += fmt::format("{}{}: {}", text.empty() ? "" : ", ", escape_text(group),
                                format_cell(permission));
    }
    const std::string group = get_text(session, "application_of");
    return group.empty()
               ? text
               : fmt::format("{}{}application of {}", text, text.empty() ? "" : "; ", group);
}

// Returns the list of membership changes in progress, or an empty string if there are none.
std::string format_membership_changes(const Json& json) {
    std::string text;
    for (const Json& step : field_at(json, {"voter_changes"})) {
        const Json& node = field_at(step, {"node"});
        text += fmt::format("  {}{}; {}\n",
                            node.is_number() ? fmt::format("node {}: ", format_cell(node)) : "",
                            get_text(step, "change"), get_text(step, "waits_for"));
    }
    return text.empty() ? "" : "\nmembership changes in progress:\n" + text;
}

std::string format_yes_or_no(bool is_yes, const std::string& reason, bool use_color) {
    std::string word = is_yes ? "yes" : "no";
    if (use_color) word = fmt::format("\x1b[1;{}m{}\x1b[0m", is_yes ? 32 : 31, word);
    if (is_yes || reason.empty()) return word + "\n";
    return fmt::format("{} ({})\n", word, reason);
}

std::string format_member_list(const Json& members) {
    if (!members.is_array() || members.empty()) return "no nodes";
    std::string text = "nodes";
    for (const Json& member : members) text += " " + format_cell(member);
    return text;
}

std::string format_node_list(const Json& nodes, const char* separator) {
    std::string text;
    for (const Json& node : nodes)
        text += fmt::format("{}node {}", text.empty() ? "" : separator, format_cell(node));
    return text;
}

// Returns the line that states how many nodes can fail, or an empty string if this node cannot
// write.
std::string format_fault_tolerance_line(const Json& status) {
    const Json& tolerated_failures = field_at(status, {"tolerated_failures"});
    if (!get_flag(status, "can_write") || !tolerated_failures.is_number_unsigned()) return "";
    if (tolerated_failures == 1) return "survives:    the loss of any one node\n";
    if (tolerated_failures != 0)
        return fmt::format("survives:    the loss of any {} nodes\n",
                           format_cell(tolerated_failures));
    std::string text = "survives:    no further failure";
    if (const Json& needed = field_at(status, {"critical_nodes"}); !needed.empty())
        text += ": writes stop without " + format_node_list(needed, " or ");
    if (const std::string reason = get_text(status, "tolerance_reason"); !reason.empty())
        text += ", because " + reason;
    return text + "\n";
}

std::string format_split_groups_warning(const Json& status) {
    if (field_at(status, {"in_sync_for_all_groups"}) != Json::array()) return "";
    return "ATTENTION:   no node is in sync for all groups and runs their applications, so no node "
           "can continue alone. Run 'assentctl check'\n";
}

// Returns the line that reports network problems, or an empty string if corosync's ring is stable,
// every node can reach every other node, and no node loses many packets.
std::string format_network_line(const Json& status) {
    // This many new rings per minute indicate a problem. A normal startup forms fewer.
    constexpr unsigned kUnstableRingChanges = 6;
    const Json& changes = field_at(status, {"view", "changes"});
    std::string text;
    for (const Json& voter : field_at(status, {"voters"})) {
        if (!field_at(voter, {"packet_loss_percent"}).is_number()) continue;
        text += fmt::format(
            "{}PACKET LOSS on node {}: {} % of its requests to the arbiters need a retransmission",
            text.empty() ? "" : "; ", format_cell(voter, {"node"}),
            format_cell(voter, {"packet_loss_percent"}));
    }
    for (const Json& path : field_at(status, {"dead_paths"})) {
        text += fmt::format("{}no path between {}, although other nodes reach both",
                            text.empty() ? "" : "; ", format_node_list(path, " and "));
    }
    if (changes.is_number_unsigned() && changes >= kUnstableRingChanges) {
        text += fmt::format("{}corosync formed a new ring {} times in the last minute",
                            text.empty() ? "" : "; ", format_cell(changes));
    }
    return text.empty() ? "" : "network:     " + text + "\n";
}

// Returns the remark that follows an arbiter's address, or an empty string if the arbiter is
// healthy.
std::string format_arbiter_remark(const Json& arbiter) {
    if (get_flag(arbiter, "refused_as_clone"))
        return " (REFUSES this node as a clone of another cluster)";
    if (const std::string clones = get_text(arbiter, "refused_clones"); !clones.empty())
        return fmt::format(" (refuses a CLONE of this cluster at {})", escape_text(clones));
    if (const std::string other = get_text(arbiter, "duplicate_of"); !other.empty())
        return fmt::format(" (same arbiter as {})", escape_text(other));
    if (!get_flag(arbiter, "reachable")) return " (not responding)";
    if (const std::string problem = get_text(arbiter, "problem"); !problem.empty())
        return fmt::format(" (NOT USABLE: {})", problem);
    return get_flag(arbiter, "up_to_date") ? "" : " (not up to date)";
}

// Returns the lines that show the in-sync set and the arbiters, or an empty string if no arbiters
// are configured.
std::string format_arbiter_lines(const Json& status) {
    const Json& arbiters = field_at(status, {"arbiters"});
    if (!arbiters.is_array() || arbiters.empty()) return "";
    std::string text;
    for (const Json& arbiter : arbiters) {
        const std::string state = format_arbiter_remark(arbiter);
        text += fmt::format("{}{}{}", text.empty() ? "" : ", ", format_cell(arbiter, {"address"}),
                            state);
    }
    const Json& in_sync = field_at(status, {"in_sync"});
    const bool is_unknown = !in_sync.is_array() || in_sync.empty();
    const uint32_t master = get_master_id(status);
    const std::string placeholder = !master ? "unknown on this node"
                                    : field_at(status, {"node"}) == master
                                        ? "not recorded yet"
                                        : fmt::format("known only to the master (node {})", master);
    return fmt::format("in sync:     {}\narbiters:    {}\n",
                       is_unknown ? placeholder : format_node_list(in_sync, ", "), text);
}

std::string format_connections_line(const Json& status) {
    std::string text;
    for (const Json& link : find_broken_links(status)) {
        text += fmt::format("{}no connection to node {}: {}", text.empty() ? "" : "; ",
                            format_cell(link, {"node"}), format_cell(link, {"reason"}));
    }
    const Json& links = field_at(status, {"links"});
    const auto is_unencrypted = [](const Json& link) {
        return field_at(link, {"key_source"}) == "none";
    };
    if (std::any_of(links.begin(), links.end(), is_unencrypted))
        text += (text.empty() ? "" : "; ") + std::string("not encrypted (tls: off)");
    return text.empty() ? "" : "connections: " + text + "\n";
}

std::string format_replication_lines(const Json& status) {
    const Json& replication = field_at(status, {"replication"});
    if (field_at(replication, {"mode"}) != "cpg") return "";
    return fmt::format(
        "replication: cpg; sent {} proposals and {} acks over CPG, {} and {} over TCP\n"
        "fallbacks:   {} too large, {} CPG silent, {} CPG backlogged, {} following the master\n",
        format_cell(replication, {"proposals", "cpg"}), format_cell(replication, {"acks", "cpg"}),
        format_cell(replication, {"proposals", "tcp"}), format_cell(replication, {"acks", "tcp"}),
        format_cell(replication, {"fallbacks", "too_large"}),
        format_cell(replication, {"fallbacks", "silent"}),
        format_cell(replication, {"fallbacks", "backlogged"}),
        format_cell(replication, {"fallbacks", "follows_master"}));
}

// Returns a warning if some nodes' applications are rejecting all writes while the other nodes
// still form a majority. Otherwise returns an empty string.
std::string format_rejection_warning(const Json& status) {
    Json nodes = Json::array();
    for (const Json& voter : field_at(status, {"voters"})) {
        if (field_at(voter, {"application"}) == "rejecting")
            nodes.push_back(field_at(voter, {"node"}));
    }
    if (nodes.empty() || !get_flag(status, "can_write")) return "";
    return fmt::format(
        "ATTENTION:   the application on {} has rejected all recent writes. The reasons are "
        "reported to the clients that sent the writes\n",
        format_node_list(nodes, ", "));
}

std::string format_divergence_warnings(const Json& status) {
    std::string text;
    if (const std::string reason = get_text(field_at(status, {"mismatch"}), "reason");
        !reason.empty())
        text += fmt::format("ATTENTION:   {}\n", reason);
    if (const std::vector<Json> nodes = find_diverged_nodes(status); !nodes.empty()) {
        text += fmt::format(
            "ATTENTION:   the store has diverged from the majority's on {}. Run 'assentctl "
            "check'\n",
            format_node_list(Json(nodes), ", "));
    }
    return text;
}

std::string format_master(const Json& status) {
    uint32_t master = get_master_id(status);
    if (master == 0) return "none";
    return fmt::format("node {}{}", master,
                       field_at(status, {"node"}) == master ? " (this node)" : "");
}

}  // namespace

std::vector<Json> find_broken_links(const Json& status) {
    std::vector<Json> broken_links;
    const Json& members = field_at(status, {"view", "members"});
    for (const Json& link : field_at(status, {"links"})) {
        const bool is_member =
            std::find(members.begin(), members.end(), field_at(link, {"node"})) != members.end();
        if (is_member && field_at(link, {"up"}) == Json(false)) broken_links.push_back(link);
    }
    return broken_links;
}

std::vector<Json> find_diverged_nodes(const Json& status) {
    std::vector<Json> nodes;
    for (const char* kind : {"voters", "observers"}) {
        for (const Json& member : field_at(status, {kind})) {
            if (field_at(member, {"application"}) == "diverged")
                nodes.push_back(field_at(member, {"node"}));
        }
    }
    const Json& self = field_at(status, {"node"});
    if (field_at(status, {"application", "state"}) == "diverged" &&
        std::find(nodes.begin(), nodes.end(), self) == nodes.end())
        nodes.push_back(self);
    return nodes;
}

uint32_t get_master_id(const Json& status) {
    const Json& master = field_at(status, {"master"});
    return master.is_number_unsigned() ? master.get<uint32_t>() : 0;
}

std::string format_status(const Json& status, bool use_color) {
    std::string reason = get_text(status, "reason");
    std::string text;
    text += "can write:   " + format_yes_or_no(get_flag(status, "can_write"), reason, use_color);
    text += "can read:    " + format_yes_or_no(get_flag(status, "can_read"), reason, use_color);
    if (!get_text(status, "config_problem").empty())
        text += fmt::format("ATTENTION:   {}\n", get_text(status, "config_problem"));
    if (!get_text(status, "ledger_damage").empty())
        text += fmt::format("DAMAGED:     {}\n", get_text(status, "ledger_damage"));
    for (const Json& loss : field_at(status, {"losses"}))
        text += fmt::format(
            "DATA LOST:   confirmed writes up to index {} of epoch {} are missing from this "
            "history. Run 'assentctl check'\n",
            format_cell(field_at(loss, {"index"})), format_cell(field_at(loss, {"epoch"})));
    for (const Json& directory : field_at(status, {"quarantined"}))
        text += fmt::format(
            "quarantined: {} (damaged or conflicting data; see the file \"why\" "
            "there)\n",
            format_cell(directory));
    text += format_divergence_warnings(status);
    text += format_rejection_warning(status);
    text += format_split_groups_warning(status);
    text += format_slow_node_line(status);
    text += format_fault_tolerance_line(status);
    text += format_arbiter_lines(status);
    text += format_network_line(status);
    text += format_connections_line(status);
    text += format_replication_lines(status);
    text += fmt::format("master:      {}, epoch {}\n", format_master(status),
                        format_cell(status, {"epoch"}));
    const std::string version = get_text(status, "version");
    text +=
        fmt::format("this node:   {}, {}, {}, group {}{}\n", format_cell(status, {"node"}),
                    format_cell(status, {"state"}),
                    get_flag(status, "quorate") ? "quorate" : "not quorate",
                    format_cell(status, {"group"}), version.empty() ? "" : ", assentd " + version);
    text += fmt::format("view:        {}, ring {}\n",
                        format_member_list(field_at(status, {"view", "members"})),
                        format_cell(status, {"view", "ring"}));
    const Json& index = field_at(status, {"index"});
    text += fmt::format(
        "indexes:     confirmed {}, applied {}, stored {}, durable {}, last {}, first {}\n",
        format_cell(index, {"confirmed"}), format_cell(index, {"applied"}),
        format_cell(index, {"stored"}), format_cell(index, {"durable"}),
        format_cell(index, {"last"}), format_cell(index, {"first"}));
    const Json& application = field_at(status, {"application"});
    text += fmt::format("application: {}, {}, applied {}\n", format_cell(application, {"kind"}),
                        format_cell(application, {"state"}), format_cell(application, {"applied"}));
    if (!get_text(application, "reason").empty())
        text += fmt::format("             {}\n", format_cell(application, {"reason"}));
    if (field_at(application, {"active_version"}).is_number()) {
        text += fmt::format("version:     {}{}\n", format_cell(application, {"active_version"}),
                            field_at(application, {"upgrade_held"}) == true
                                ? ", held until 'assentctl machine upgrade'"
                                : "");
    }
    const Json& writes = field_at(status, {"writes"});
    text += fmt::format("writes:      {} confirmed, {} cancelled, {} unknown\n",
                        format_cell(writes, {"confirmed"}), format_cell(writes, {"cancelled"}),
                        format_cell(writes, {"unknown"}));
    const Json& reads = field_at(status, {"reads"});
    text += fmt::format("reads:       {} as master, {} forwarded, {} local\n",
                        format_cell(reads, {"master"}), format_cell(reads, {"forwarded"}),
                        format_cell(reads, {"local"}));
    text += fmt::format("cluster:     {}\n", format_cell(status, {"cluster_id"}));
    for (const Json& directory : field_at(status, {"replaced_data"}))
        text += fmt::format("old data:    {} (replaced by a restore; you may remove it)\n",
                            format_cell(directory));
    text += format_nodes_section(status, "voters", kStatusColumns) +
            format_nodes_section(status, "observers", kStatusColumns);
    text += format_latency_section(status) + format_membership_changes(status);
    return add_group_option(std::move(text), get_text(status, "group"));
}

ExitCode status_to_exit_code(const Json& status) {
    if (get_flag(status, "can_write")) return ExitCode::done;
    return get_flag(status, "quorate") && get_master_id(status) == 0 ? ExitCode::no_master
                                                                     : ExitCode::no_majority;
}

std::string format_members(const Json& members) {
    std::string text = format_nodes_section(members, "voters", kMembersColumns) +
                       format_nodes_section(members, "observers", kMembersColumns) +
                       format_latency_section(members) + format_membership_changes(members);
    if (const std::string slow_node = format_slow_node_line(members); !slow_node.empty())
        text += "\n" + slow_node;
    if (const std::string arbiters = format_arbiter_lines(members); !arbiters.empty())
        text += "\n" + arbiters;
    if (const std::string reason = get_text(members, "reason"); !text.empty() && !reason.empty())
        text += fmt::format("\nthis node cannot write: {}\n", reason);
    if (text.empty())
        return "no voters yet, because the cluster has not been bootstrapped. Run 'assentctl "
               "status' for details\n";
    return text.substr(1);
}

std::string format_sessions(const Json& json) {
    std::vector<TableRow> rows{{"from", "key", "program", "age", "permissions"}};
    for (const Json& session : field_at(json, {"sessions"}))
        rows.push_back({format_cell(session, {"from"}), format_cell(session, {"key"}),
                        format_cell(session, {"program"}), format_age(field_at(session, {"age_s"})),
                        format_permissions(session)});
    const bool is_complete = field_at(json, {"count"}) == rows.size() - 1;
    std::string text = fmt::format("sessions on this node: {}{}\n", format_cell(json, {"count"}),
                                   is_complete ? "" : ", of which the oldest are:") +
                       format_table(rows);
    rows = {{"key", "sessions", "last connected", "from"}};
    for (const Json& key : field_at(json, {"keys"})) {
        const Json& last = field_at(key, {"last_connected_s"});
        rows.push_back({format_cell(key, {"key"}), format_cell(key, {"sessions"}),
                        last.is_null() ? "not since assentd started" : format_age(last) + " ago",
                        format_cell(key, {"last_from"})});
    }
    return rows.size() == 1 ? text : text + "\nkeys of remote clients:\n" + format_table(rows);
}

std::string format_ledger_status(const Json& status) {
    const Json& ledger = field_at(status, {"ledger"});
    return fmt::format(
        "size:        {} MiB of at most {} MiB\nentries:     {} to {}, decided up to {}\nkept for: "
        "   {}\n",
        format_mib(ledger, "bytes"), format_mib(ledger, "quota_bytes"),
        format_cell(status, {"index", "first"}), format_cell(status, {"index", "last"}),
        format_cell(status, {"index", "confirmed"}),
        format_cell(status, {"ledger", "retention_reason"}));
}

}  // namespace assent::ctl
