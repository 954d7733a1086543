// Maps the status of assentd to Prometheus metrics.
#include "admin/exporter/metrics.h"

#include <fmt/format.h>

#include <set>

#include <functional>

#include "arbiter/connection/site_text.h"

namespace assent::exporter {
namespace {

std::string format_label(const char* name, const std::string& value) {
    std::string text = std::string(name) + "=\"";
    for (const char c : value) {
        if (c == '\\' || c == '"' || c == '\n') text += '\\';
        text += c == '\n' ? 'n' : c;
    }
    return text + '"';
}

std::string format_node_label(uint32_t node) { return format_label("node", std::to_string(node)); }

double to_seconds(uint64_t us) { return double(us) / 1e6; }

// Applies pointers to fields or functions to `value` in turn, and returns the resulting number,
// or the size of the resulting list. Returns nothing as soon as one of them yields an empty
// optional.
Number select_number(const auto& value, const auto&... steps) {
    if constexpr (requires { value.has_value(); }) {
        return value ? select_number(*value, steps...) : Number();
    } else if constexpr (sizeof...(steps) > 0) {
        return [&value](const auto& first, const auto&... rest) {
            return select_number(std::invoke(first, value), rest...);
        }(steps...);
    } else if constexpr (requires { value.size(); }) {
        return double(value.size());
    } else {
        return double(value);
    }
}

// Builds the text of a metrics response. The exposition formats require all values of a metric to
// follow its declaration directly, so call declare() and then add the values for all groups.
class MetricsWriter {
  public:
    MetricsWriter(const MetricsInput& input, Format format) : format_(format) {
        if (!input.node) return;
        cluster_label_ = format_label("cluster", input.cluster);
        for (const GroupSample& group : input.node->groups) {
            if (group.status)
                groups_.push_back({format_label("group", group.name), *group.status,
                                   list_participants(*group.status)});
        }
    }

    // Starts the metric "assent_" + `name`. The suffixes "_total" and "_info" determine the type
    // and override `type`.
    void declare(const std::string& name, const char* help, std::string type = "gauge") {
        name_ = "assent_" + name;
        std::string family = name_;
        const bool is_open_metrics = format_ == Format::open_metrics;
        if (name.ends_with("_total")) type = "counter";
        if (name.ends_with("_info") && is_open_metrics) type = "info";
        if (is_open_metrics && (type == "counter" || type == "info"))
            family.erase(family.rfind('_'));
        text_ += fmt::format("# TYPE {} {}\n", family, type);
        for (const char* unit : {"seconds", "bytes"}) {
            if (is_open_metrics && name.ends_with(unit))
                text_ += fmt::format("# UNIT {} {}\n", family, unit);
        }
        text_ += fmt::format("# HELP {} {}\n", family, help);
    }

    // Adds a value to the current metric. An unknown value is omitted, because 0 would be
    // misleading.
    void add_value(Number value, const std::string& labels = "", const char* suffix = "") {
        if (!value) return;
        std::string all_labels = cluster_label_;
        for (const std::string& part : {common_labels_, labels})
            all_labels += (all_labels.empty() || part.empty() ? "" : ",") + part;
        text_ += fmt::format("{}{}{} {}\n", name_, suffix,
                             all_labels.empty() ? "" : "{" + all_labels + "}", *value);
    }

    // Stops labelling the values with the local node's cluster.
    void clear_cluster_label() { cluster_label_.clear(); }

    // Calls visit(status) for each group. Any values that `visit` adds get a "group" label.
    void for_each_group(const auto& visit) {
        for (const Group& group : groups_) {
            common_labels_ = group.label_text;
            visit(group.status);
        }
        common_labels_.clear();
    }

    // Calls visit(status, participant) for each participant of each group. Any values that `visit`
    // adds get "group" and "node" labels.
    void for_each_participant(const auto& visit) {
        for (const Group& group : groups_) {
            for (const Participant& participant : group.participant_list) {
                common_labels_ = group.label_text + "," + format_node_label(participant.node);
                visit(group.status, participant);
            }
        }
        common_labels_.clear();
    }

    // These functions add a metric whose values are select_number() of each status or participant.
    void add_group_metric(const char* name, const char* help, const auto&... steps) {
        declare(name, help);
        for_each_group([&](const Status& status) { add_value(select_number(status, steps...)); });
    }
    void add_participant_metric(const char* name, const char* help, const auto& step) {
        declare(name, help);
        for_each_participant([&](const Status&, const Participant& participant) {
            add_value(select_number(participant, step));
        });
    }

    // Adds one value to the current metric for each pair of a label's value and a number.
    void add_values(const char* label,
                    std::initializer_list<std::pair<const char*, uint64_t>> values) {
        for (const auto& [text, number] : values)
            add_value(double(number), format_label(label, text));
    }

    std::string finish() { return std::move(text_) + "# EOF\n"; }

  private:
    struct Group {
        std::string label_text;
        const Status& status;
        std::vector<Participant> participant_list;
    };
    const Format format_;
    std::vector<Group> groups_;
    // The name of the metric that was declared last.
    std::string name_;
    std::string cluster_label_;
    // The labels that are added to every value during for_each_group() and for_each_participant().
    std::string common_labels_;
    std::string text_;
};

void write_daemon_metrics(MetricsWriter& out, const Sample& sample) {
    out.declare("up", "1 if assentd responds to the exporter.");
    out.add_value(!sample.groups.empty());
    out.declare("finding", "1 for each current finding of 'assentctl check'.");
    std::set<std::string> findings;
    for (const diagnosis::Finding& finding : sample.overview.findings)
        findings.insert(format_label("id", finding.id) + "," +
                        format_label("severity", to_string(finding.severity)));
    for (const std::string& labels : findings) out.add_value(1, labels);
    out.declare("group_up", "1 if assentd returns the status of this group.");
    Number sessions;
    for (const GroupSample& group : sample.groups) {
        out.add_value(bool(group.status), format_label("group", group.name));
        if (!sessions) sessions = select_number(group.status, &Status::sessions);
    }
    out.declare("sessions", "Number of clients and applications connected to this assentd.");
    out.add_value(sessions);
    out.declare("node_info", "Node ID, assentd version and cluster ID.");
    out.for_each_group([&](const Status& status) {
        out.add_value(1, format_node_label(status.node) + "," +
                             format_label("version", status.version) + "," +
                             format_label("cluster_id", status.cluster_id));
    });
}

void write_availability_metrics(MetricsWriter& out) {
    out.add_group_metric("can_write", "1 if a write through this node would be confirmed.",
                         &Status::can_write);
    out.add_group_metric("can_read", "1 if a linearizable read through this node would succeed.",
                         &Status::can_read);
    out.add_group_metric("quorate", "1 if corosync is quorate on this node.", &Status::is_quorate);
    out.add_group_metric("tolerated_failures",
                         "Number of additional node failures that the cluster can tolerate.",
                         &Status::tolerated_failures);
    out.add_group_metric(
        "nodes_in_sync_for_all_groups",
        "Number of nodes that are in sync for all groups and run their applications.",
        &Status::in_sync_for_all_groups);
    out.add_group_metric("is_master", "1 if this node is the master.", [](const Status& status) {
        return status.state == status::NodeState::master;
    });
    out.add_group_metric("master_node", "Node ID of the master, or 0 if no master is known.",
                         &Status::master);
    out.add_group_metric("epoch", "Current epoch, which increases with every election attempt.",
                         &Status::epoch);
    out.add_group_metric("master_changes_total",
                         "Number of master changes that this node has observed.",
                         &Status::master_changes);
    out.add_group_metric("last_backup_timestamp_seconds",
                         "Unix time of the last backup that was made on this node, or 0.",
                         [](const Status& status) { return double(status.last_backup_ms) / 1000; });
    out.add_group_metric("checkpoint_overdue",
                         "1 if this node's application has failed to save its state in time.",
                         &Status::application, &status::Application::is_checkpoint_overdue);
    out.add_group_metric("config_problem", "1 if assentctl status reports a configuration problem.",
                         [](const Status& status) { return !status.config_problem.empty(); });
    out.add_group_metric("voter_changes_pending", "Number of voter changes in progress.",
                         &Status::voter_changes);
}

void write_histogram(MetricsWriter& out, const std::string& name,
                     status::Latency Status::Latencies::*field, const char* help) {
    out.declare(name + "_duration_seconds", help, "histogram");
    out.for_each_group([&](const Status& status) {
        const status::Latency& latency = status.latency.*field;
        for (const auto& [bound_us, count] : latency.buckets)
            out.add_value(count, format_label("le", fmt::format("{}", to_seconds(bound_us))),
                          "_bucket");
        out.add_value(latency.count, format_label("le", "+Inf"), "_bucket");
        out.add_value(latency.count, "", "_count");
        out.add_value(to_seconds(latency.sum_us), "", "_sum");
    });
}

void write_request_and_ledger_metrics(MetricsWriter& out) {
    out.declare("writes_total",
                "Writes by outcome. The 'confirmed' and 'cancelled' counts cover the whole group; "
                "'unknown' covers only this node's clients.");
    out.for_each_group([&](const Status& status) {
        const Status::Writes& writes = status.writes;
        out.add_values("outcome", {{"confirmed", writes.confirmed},
                                   {"cancelled", writes.cancelled},
                                   {"unknown", writes.unknown}});
    });
    out.declare("reads_total", "Reads received by this node, by how they were served.");
    out.for_each_group([&](const Status& status) {
        const Status::Reads& reads = status.reads;
        out.add_values("path", {{"master", reads.master},
                                {"forwarded", reads.forwarded},
                                {"local", reads.local}});
    });
    write_histogram(out, "write", &Status::Latencies::write,
                    "Time from the arrival of a write on this node to its reply.");
    write_histogram(out, "read", &Status::Latencies::read,
                    "Time from the arrival of a read on this node to its reply.");
    write_histogram(out, "disk", &Status::Latencies::disk,
                    "Time from appending entries to this node's ledger until they are durable.");
    write_histogram(
        out, "application", &Status::Latencies::application,
        "Time from delivering entries to this node's application until they are applied.");
    out.declare("index", "Ledger index that each processing stage has reached on this node.");
    out.for_each_group([&](const Status& status) {
        const Status::Indexes& index = status.index;
        out.add_values("stage",
                       {{"first", index.first}, {"last", index.last}, {"durable", index.durable}});
        out.add_values("stage", {{"stored", index.stored},
                                 {"confirmed", index.confirmed},
                                 {"applied", index.applied}});
    });
    out.add_group_metric("ledger_size_bytes", "Size of this node's ledger.", &Status::ledger,
                         &Status::Ledger::bytes);
    out.add_group_metric("ledger_retain_bytes",
                         "Amount of ledger data that is retained for absent nodes.",
                         &Status::ledger, &Status::Ledger::retain_bytes);
    out.add_group_metric("ledger_quota_bytes", "Maximum size of the ledger.", &Status::ledger,
                         &Status::Ledger::quota_bytes);
    out.add_group_metric("disk_free_bytes", "Free space on the file system of this node's ledger.",
                         &Status::ledger, &Status::Ledger::disk_free_bytes);
    out.add_group_metric("unacknowledged_losses",
                         "Number of losses of confirmed writes that no operator has acknowledged.",
                         &Status::losses);
    out.add_group_metric("lacks_confirmed_writes",
                         "1 if the group waits because confirmed writes are missing.",
                         &Status::lacks_confirmed_writes);
    out.add_group_metric("ledger_damaged", "1 if a ledger on this node has unrepaired damage.",
                         [](const Status& status) { return !status.ledger_damage.empty(); });
    out.add_group_metric("quarantined_directories",
                         "Number of quarantine directories with damaged or conflicting data.",
                         &Status::quarantined);
}

void write_lease_metrics(MetricsWriter& out) {
    out.add_group_metric("locks_held", "Number of locks that are currently held.", &Status::claims,
                         &Status::Claims::held);
    out.add_group_metric("lock_waiters", "Number of requests waiting for a lock.", &Status::claims,
                         &Status::Claims::waiting);
    out.add_group_metric("lock_usage_bytes", "Memory counted against the lock quota.",
                         &Status::claims, &Status::Claims::bytes);
    out.add_group_metric("lock_quota_bytes", "Memory quota for locks and their waiters.",
                         &Status::claims, &Status::Claims::quota_bytes);
    out.add_group_metric("leases", "Number of client leases that do not belong to a lock.",
                         &Status::leases, &Status::Leases::count);
    out.add_group_metric("leased_keys", "Number of keys attached to a client lease.",
                         &Status::leases, &Status::Leases::keys);
    out.add_group_metric("lease_usage_bytes", "Memory counted against the lease quota.",
                         &Status::leases, &Status::Leases::bytes);
    out.add_group_metric("lease_quota_bytes",
                         "Memory quota for client leases, including the names of attached keys.",
                         &Status::leases, &Status::Leases::quota_bytes);
}

void write_participant_latency(MetricsWriter& out, const std::string& component,
                               std::optional<status::Percentiles> Participant::*field,
                               const char* help) {
    out.declare("participant_" + component + "_seconds", help);
    out.for_each_participant([&](const Status&, const Participant& participant) {
        if (!(participant.*field)) return;
        out.add_value(to_seconds((participant.*field)->p50_us), format_label("percentile", "50"));
        out.add_value(to_seconds((participant.*field)->p99_us), format_label("percentile", "99"));
    });
}

void write_participant_metrics(MetricsWriter& out) {
    out.declare("participant_info", "Name, version and state of a node.");
    out.for_each_participant([&](const Status&, const Participant& participant) {
        out.add_value(1, format_label("name", participant.name) + "," +
                             format_label("version", participant.version) + "," +
                             format_label("state", to_string(participant.health)));
    });
    out.add_participant_metric("participant_present", "1 if the node is reachable from this node.",
                               &Participant::is_present);
    out.add_participant_metric("participant_votes",
                               "Number of votes that the node has; 0 for an observer.",
                               [](const Participant& participant) {
                                   return participant.is_voter ? participant.votes : 0;
                               });
    out.add_participant_metric("participant_healthy",
                               "1 if the node and its application can accept writes.",
                               [](const Participant& participant) {
                                   return participant.health == status::Health::healthy;
                               });
    out.add_participant_metric("participant_lag_entries",
                               "Number of the master's entries that the node has not accepted yet.",
                               [](const Participant& participant) {
                                   return participant.is_present ? participant.lag : std::nullopt;
                               });
    out.add_participant_metric(
        "participant_disk_full",
        "1 if the node's disk is nearly full or its ledger has reached its quota.",
        [](const Participant& participant) {
            return participant.disk == status::DiskState::nearly_full;
        });
    out.add_participant_metric(
        "participant_disk_slow",
        "1 if the node's disk is much slower than the disks of the other nodes.",
        [](const Participant& participant) { return participant.disk == status::DiskState::slow; });
    out.declare("participant_is_bottleneck",
                "1 if the master reports that this node is delaying writes.");
    out.for_each_participant([&](const Status& status, const Participant& participant) {
        out.add_value(status.bottleneck && status.bottleneck->node == participant.node);
    });
    out.declare("participant_in_sync",
                "1 if the node is in the in-sync set, meaning that the arbiters would allow it "
                "to continue alone.");
    out.for_each_participant([&](const Status& status, const Participant& participant) {
        if (!status.in_sync.empty())
            out.add_value(status::has_node(status.in_sync, participant.node));
    });
    write_participant_latency(out, "disk", &Participant::disk_latency,
                              "Disk write latency of the node over the last minute.");
    write_participant_latency(out, "application", &Participant::application_latency,
                              "Write latency of the node's application over the last minute.");
    write_participant_latency(
        out, "ack", &Participant::ack_latency,
        "Time from the master's proposal to the node's acknowledgement, over the last minute.");
}

void write_arbiter_metric(MetricsWriter& out, const char* name, bool status::Arbiter::*field,
                          const char* help) {
    out.declare(name, help);
    out.for_each_group([&](const Status& status) {
        for (const status::Arbiter& arbiter : status.arbiters)
            out.add_value(arbiter.*field, format_label("address", arbiter.address));
    });
}

void write_method_counter(MetricsWriter& out, const char* name, const char* help,
                          const auto&... steps) {
    out.declare(name, help);
    out.for_each_group([&](const Status& status) {
        for (const status::Application::Method& method : status.application.methods)
            out.add_value(select_number(method, steps...), format_label("method", method.name));
    });
}

void write_machine_metrics(MetricsWriter& out) {
    using Method = status::Application::Method;
    out.add_group_metric("machine_version", "The version to which the state machine has switched.",
                         &Status::application, &status::Application::active_version);
    out.add_group_metric("machine_upgrade_held",
                         "1 if a newer version waits for 'assentctl machine upgrade'.",
                         &Status::application, &status::Application::is_upgrade_held);
    out.declare("machine_faults", "The number of faults that the state machine reports.");
    out.for_each_group([&](const Status& status) {
        if (status.application.active_version) out.add_value(status.application.faults.size());
    });
    write_method_counter(out, "machine_calls_total", "Calls of a method on this node's replica.",
                         &Method::calls);
    write_method_counter(out, "machine_errors_total",
                         "Calls of a method that were rejected, were refused or failed.",
                         &Method::errors);
    write_method_counter(out, "machine_duration_seconds_total",
                         "Time that this node's replica has spent in a method.",
                         &Method::duration_us, &to_seconds);
}

void write_replication_metrics(MetricsWriter& out) {
    out.declare("replication_info", "The replication mode of this node: auto, cpg or tcp.");
    out.for_each_group([&](const Status& status) {
        if (status.replication.mode != status::ReplicationMode::unknown)
            out.add_value(1, format_label("mode", to_string(status.replication.mode)));
    });
    const auto add_paths = [&out](const status::Replication::Paths& paths) {
        out.add_values("path", {{"cpg", paths.cpg}, {"tcp", paths.tcp}});
    };
    out.declare("replication_proposals_total", "Proposals that this node sent as master.");
    out.for_each_group([&](const Status& status) { add_paths(status.replication.proposals); });
    out.declare("replication_acks_total", "Acknowledgements that this node sent.");
    out.for_each_group([&](const Status& status) { add_paths(status.replication.acks); });
    out.declare("replication_fallbacks_total",
                "Proposals and acknowledgements that fell back from CPG to TCP.");
    out.for_each_group([&](const Status& status) {
        const status::Replication::Fallbacks& counts = status.replication.fallbacks;
        out.add_values("reason", {{"too_large", counts.too_large},
                                  {"silent", counts.silent},
                                  {"backlogged", counts.backlogged},
                                  {"slow", counts.slow},
                                  {"over_budget", counts.over_budget},
                                  {"follows_master", counts.follows_master}});
    });
}

void write_network_metrics(MetricsWriter& out) {
    out.declare("connection_up", "1 if the TCP connection from this node to the given node is up.");
    out.for_each_group([&](const Status& status) {
        for (const status::Link& link : status.links)
            out.add_value(link.is_up, format_node_label(link.node));
    });
    out.add_group_metric(
        "dead_paths",
        "Number of node pairs that cannot reach each other, although other nodes can reach both.",
        &Status::dead_paths);
    out.add_group_metric("ring_members", "Number of nodes in the current corosync view.",
                         &Status::view, &Status::View::online_nodes);
    out.add_group_metric("recent_ring_changes",
                         "Number of corosync ring changes in the last minute.", &Status::view,
                         &Status::View::changes);
    write_arbiter_metric(out, "arbiter_reachable", &status::Arbiter::is_reachable,
                         "1 if the arbiter responds to this node.");
    write_arbiter_metric(out, "arbiter_can_store", &status::Arbiter::can_store,
                         "1 if the arbiter responds and its disk works.");
    write_arbiter_metric(
        out, "arbiter_up_to_date", &status::Arbiter::is_up_to_date,
        "1 if the arbiter is eligible to vote and has recorded the latest in-sync set.");
}

void write_fleet_metrics(MetricsWriter& out, const FleetSample& fleet) {
    out.clear_cluster_label();
    out.declare("fleet_up", "1 if assent-arbiterd responds to the exporter.");
    out.add_value(fleet.error.empty());
    out.declare("fleet_can_store", "1 if assent-arbiterd responds and its disk works.");
    out.add_value(fleet.error.empty() && fleet.status.disk_problem().empty());
    out.declare("fleet_isolated",
                "1 if most sites are dark, as if the arbiter had lost its uplink.");
    out.add_value(is_isolated(fleet));
    const auto label_site = [](const pb::Site& site) {
        return format_label("cluster", site.name()) + "," + format_label("site", site.key());
    };
    out.declare("site_state", "1 for the current state of the site.");
    for (const pb::Site& site : fleet.status.sites())
        out.add_value(1, label_site(site) + "," +
                             format_label("state", arbiter::name_state(site.state())));
    out.declare("site_finding", "1 for each finding that a node of the site reports.");
    for (const pb::Site& site : fleet.status.sites())
        for (const pb::Verdict::Finding& finding : site.findings())
            out.add_value(1,
                          label_site(site) + "," + format_label("id", finding.id()) + "," +
                              format_label("severity", to_string(arbiter::get_severity(finding))));
    out.declare("site_last_contact_timestamp_seconds", "Unix time of the site's last report.");
    for (const pb::Site& site : fleet.status.sites())
        if (site.last_contact_ms())
            out.add_value(double(site.last_contact_ms()) / 1000, label_site(site));
    out.declare("site_version_info", "The versions of the site's nodes that are in contact.");
    for (const pb::Site& site : fleet.status.sites())
        for (const std::string& version : site.versions())
            out.add_value(1, label_site(site) + "," + format_label("version", version));
}

void write_node_metrics(MetricsWriter& out, const Sample& sample) {
    write_daemon_metrics(out, sample);
    write_availability_metrics(out);
    write_request_and_ledger_metrics(out);
    write_lease_metrics(out);
    write_participant_metrics(out);
    write_network_metrics(out);
    write_replication_metrics(out);
    write_machine_metrics(out);
}

}  // namespace

std::string render_metrics(const MetricsInput& input, Format format) {
    MetricsWriter out(input, format);
    out.declare("exporter_build_info", "Version of assent-exporter.");
    out.add_value(1, format_label("version", input.version));
    if (input.node) write_node_metrics(out, *input.node);
    if (input.fleet) write_fleet_metrics(out, *input.fleet);
    return out.finish();
}

}  // namespace assent::exporter
