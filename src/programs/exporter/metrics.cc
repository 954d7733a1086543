// Maps the status JSON of assentd to Prometheus metrics.
#include "programs/exporter/metrics.h"

#include <fmt/format.h>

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

std::string format_node_label(const StatusValue& node) {
    return format_label("node", std::to_string(node.as_uint()));
}

Number to_seconds(const StatusValue& us) {
    return us.as_number() ? Number(*us.as_number() / 1e6) : Number();
}
Number array_size(const StatusValue& list) {
    return list ? Number(double(list.items().size())) : Number();
}

// Builds the text of a metrics response. The exposition formats require all values of a metric to
// follow its declaration directly, so call declare() and then add the values for all groups.
class MetricsWriter {
  public:
    MetricsWriter(const Sample& sample, Format format) : format_(format) {
        for (const GroupSample& group : sample.groups) {
            if (group.status)
                groups_.push_back(
                    {format_label("group", group.name), group.status, list_members(group.status)});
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
        const std::string all_labels =
            common_labels_ + (common_labels_.empty() || labels.empty() ? "" : ",") + labels;
        text_ += fmt::format("{}{}{} {}\n", name_, suffix,
                             all_labels.empty() ? "" : "{" + all_labels + "}", *value);
    }

    // Calls visit(status) for each group. Any values that `visit` adds get a "group" label.
    void for_each_group(const auto& visit) {
        for (const Group& group : groups_) {
            common_labels_ = group.label_text;
            visit(group.status);
        }
        common_labels_.clear();
    }

    // Calls visit(status, member) for each member of each group. Any values that `visit` adds get
    // "group" and "node" labels.
    void for_each_member(const auto& visit) {
        for (const Group& group : groups_) {
            for (const Member& member : group.member_list) {
                common_labels_ = group.label_text + "," + format_node_label(member.row["node"]);
                visit(group.status, member);
            }
        }
        common_labels_.clear();
    }

    void add_group_metric(const char* name, const char* help,
                          Number (*value)(const StatusValue& status)) {
        declare(name, help);
        for_each_group([&](const StatusValue& status) { add_value(value(status)); });
    }

    void add_member_metric(const char* name, const char* help,
                           Number (*value)(const StatusValue& status, const Member& member)) {
        declare(name, help);
        for_each_member([&](const StatusValue& status, const Member& member) {
            add_value(value(status, member));
        });
    }

    // Adds a metric whose value is status[key], or status[key][subkey] if `subkey` is given.
    void add_field_metric(const char* name, const char* help, const char* key,
                          const char* subkey = nullptr) {
        declare(name, help);
        for_each_group([&](const StatusValue& status) {
            add_value((subkey ? status[key][subkey] : status[key]).as_number());
        });
    }

    // Adds a metric with one value status[key][subkey] for each of `subkeys`. The label
    // `label_name` holds the subkey.
    void add_labelled_fields(const char* name, const char* help, const char* key,
                             const char* label_name, std::initializer_list<const char*> subkeys) {
        declare(name, help);
        for_each_group([&](const StatusValue& status) {
            for (const char* subkey : subkeys)
                add_value(status[key][subkey].as_number(), format_label(label_name, subkey));
        });
    }

    std::string finish() { return std::move(text_) + "# EOF\n"; }

  private:
    struct Group {
        std::string label_text;
        StatusValue status;
        std::vector<Member> member_list;
    };
    const Format format_;
    std::vector<Group> groups_;
    // The name of the metric that was declared last.
    std::string name_;
    // The labels that are added to every value during for_each_group() and for_each_member().
    std::string common_labels_;
    std::string text_;
};

void write_daemon_metrics(MetricsWriter& out, const Sample& sample, const std::string& version) {
    out.declare("exporter_build_info", "Version of assent-exporter.");
    out.add_value(1, format_label("version", version));
    out.declare("up", "1 if assentd responds to the exporter.");
    out.add_value(!sample.groups.empty());
    out.declare("group_up", "1 if assentd returns the status of this group.");
    Number sessions;
    for (const GroupSample& group : sample.groups) {
        out.add_value(bool(group.status), format_label("group", group.name));
        if (!sessions) sessions = group.status["sessions"].as_number();
    }
    out.declare("sessions", "Number of clients and applications connected to this assentd.");
    out.add_value(sessions);
    out.declare("node_info", "Node ID, assentd version and cluster ID.");
    out.for_each_group([&](const StatusValue& status) {
        out.add_value(1, format_node_label(status["node"]) + "," +
                             format_label("version", status["version"].as_string()) + "," +
                             format_label("cluster_id", status["cluster_id"].as_string()));
    });
}

void write_availability_metrics(MetricsWriter& out) {
    out.add_field_metric("can_write", "1 if a write through this node would be confirmed.",
                         "can_write");
    out.add_field_metric("can_read", "1 if a linearizable read through this node would succeed.",
                         "can_read");
    out.add_field_metric("quorate", "1 if corosync is quorate on this node.", "quorate");
    out.add_field_metric("survivable_losses",
                         "Number of additional node failures that the cluster can tolerate.",
                         "tolerated_failures");
    out.add_group_metric(
        "nodes_in_sync_for_all_groups",
        "Number of nodes that are in sync for all groups and run their applications.",
        [](const StatusValue& status) {
            const StatusValue nodes = status["in_sync_for_all_groups"];
            return nodes ? Number(nodes.items().size()) : Number();
        });
    out.add_group_metric("is_master", "1 if this node is the master.",
                         [](const StatusValue& status) -> Number {
                             return status["state"].as_string() == "master";
                         });
    out.add_group_metric("master_node", "Node ID of the master, or 0 if no master is known.",
                         [](const StatusValue& status) -> Number {
                             return double(status["master"].as_uint());
                         });
    out.add_field_metric("epoch", "Current epoch, which increases with every election attempt.",
                         "epoch");
    out.add_field_metric("master_changes_total",
                         "Number of master changes that this node has observed.", "master_changes");
    out.add_group_metric("last_backup_timestamp_seconds",
                         "Unix time of the last backup that was made on this node, or 0.",
                         [](const StatusValue& status) -> Number {
                             return status["last_backup_ms"].as_number().value_or(0) / 1000;
                         });
    out.add_group_metric("checkpoint_overdue",
                         "1 if this node's application has failed to save its state in time.",
                         [](const StatusValue& status) -> Number {
                             return bool(status["application"]["checkpoint_overdue"]);
                         });
    out.add_group_metric("config_problem", "1 if assentctl status reports a configuration problem.",
                         [](const StatusValue& status) -> Number {
                             return !status["config_problem"].as_string().empty();
                         });
    out.add_group_metric("voter_changes_pending", "Number of voter changes in progress.",
                         [](const StatusValue& status) {
                             return array_size(status["voter_changes"]);
                         });
}

void write_histogram(MetricsWriter& out, const char* key, const char* help) {
    out.declare(std::string(key) + "_duration_seconds", help, "histogram");
    out.for_each_group([&](const StatusValue& status) {
        const StatusValue latency = status["latency"][key];
        for (const StatusValue& bucket : latency["buckets_us"].items()) {
            const std::vector<StatusValue> pair = bucket.items();
            if (pair.size() != 2 || !pair[0].as_number()) continue;
            out.add_value(pair[1].as_number(),
                          format_label("le", fmt::format("{}", *to_seconds(pair[0]))), "_bucket");
        }
        out.add_value(latency["count"].as_number(), format_label("le", "+Inf"), "_bucket");
        out.add_value(latency["count"].as_number(), "", "_count");
        out.add_value(to_seconds(latency["sum_us"]), "", "_sum");
    });
}

void write_request_and_ledger_metrics(MetricsWriter& out) {
    out.add_labelled_fields("writes_total",
                            "Writes by outcome. The 'confirmed' and 'cancelled' counts cover the "
                            "whole group; 'unknown' covers only this node's clients.",
                            "writes", "outcome", {"confirmed", "cancelled", "unknown"});
    out.add_labelled_fields("reads_total", "Reads received by this node, by how they were served.",
                            "reads", "path", {"master", "forwarded", "local"});
    write_histogram(out, "write", "Time from the arrival of a write on this node to its reply.");
    write_histogram(out, "read", "Time from the arrival of a read on this node to its reply.");
    write_histogram(out, "disk",
                    "Time from appending entries to this node's ledger until they are durable.");
    write_histogram(
        out, "application",
        "Time from delivering entries to this node's application until they are applied.");
    out.add_labelled_fields("index",
                            "Ledger index that each processing stage has reached on this node.",
                            "index", "stage",
                            {"first", "last", "durable", "stored", "confirmed", "applied"});
    out.add_field_metric("ledger_size_bytes", "Size of this node's ledger.", "ledger", "bytes");
    out.add_field_metric("ledger_retain_bytes",
                         "Amount of ledger data that is retained for absent nodes.", "ledger",
                         "retain_bytes");
    out.add_field_metric("ledger_quota_bytes", "Maximum size of the ledger.", "ledger",
                         "quota_bytes");
    out.add_field_metric("disk_free_bytes", "Free space on the file system of this node's ledger.",
                         "ledger", "disk_free_bytes");
    out.add_group_metric("unacknowledged_losses",
                         "Number of losses of confirmed writes that no operator has acknowledged.",
                         [](const StatusValue& status) { return array_size(status["losses"]); });
    out.add_group_metric("lacks_confirmed_writes",
                         "1 if the group waits because confirmed writes are missing.",
                         [](const StatusValue& status) -> Number {
                             return double(status["lacks_confirmed_writes"].is_true());
                         });
    out.add_group_metric("ledger_damaged", "1 if a ledger on this node has unrepaired damage.",
                         [](const StatusValue& status) -> Number {
                             return !status["ledger_damage"].as_string().empty();
                         });
    out.add_group_metric("quarantined_directories",
                         "Number of quarantine directories with damaged or conflicting data.",
                         [](const StatusValue& status) {
                             return array_size(status["quarantined"]);
                         });
}

void write_lease_metrics(MetricsWriter& out) {
    out.add_field_metric("claims_held", "Number of claims that are currently held.", "claims",
                         "held");
    out.add_field_metric("claim_waiters", "Number of requests waiting for a claim.", "claims",
                         "waiting");
    out.add_field_metric("claim_usage_bytes", "Memory counted against the claim quota.", "claims",
                         "bytes");
    out.add_field_metric("claim_quota_bytes", "Memory quota for claims and their waiters.",
                         "claims", "quota_bytes");
    out.add_field_metric("leases", "Number of client leases that do not belong to a claim.",
                         "leases", "count");
    out.add_field_metric("leased_keys", "Number of keys attached to a client lease.", "leases",
                         "keys");
    out.add_field_metric("lease_usage_bytes", "Memory counted against the lease quota.", "leases",
                         "bytes");
    out.add_field_metric("lease_quota_bytes",
                         "Memory quota for client leases, including the names of attached keys.",
                         "leases", "quota_bytes");
}

void write_member_latency(MetricsWriter& out, const std::string& component, const char* help) {
    out.declare("member_" + component + "_seconds", help);
    out.for_each_member([&](const StatusValue&, const Member& member) {
        const StatusValue percentiles = member.row[(component + "_us").c_str()];
        out.add_value(to_seconds(percentiles["p50"]), format_label("percentile", "50"));
        out.add_value(to_seconds(percentiles["p99"]), format_label("percentile", "99"));
    });
}

void write_member_metrics(MetricsWriter& out) {
    using StatusRef = const StatusValue&;
    using MemberRef = const Member&;
    out.declare("member_info", "Name, version and state of a member.");
    out.for_each_member([&](StatusRef, MemberRef member) {
        out.add_value(1, format_label("name", member.row["name"].as_string()) + "," +
                             format_label("version", member.row["version"].as_string()) + "," +
                             format_label("state", member.row["application"].as_string()));
    });
    out.add_member_metric("member_present", "1 if the member is reachable from this node.",
                          [](StatusRef, MemberRef member) {
                              return member.row["present"].as_number();
                          });
    out.add_member_metric("member_votes", "Number of votes that the member has; 0 for an observer.",
                          [](StatusRef, MemberRef member) {
                              return member.is_voter ? member.row["votes"].as_number() : 0.0;
                          });
    out.add_member_metric("member_healthy",
                          "1 if the member and its application can accept writes.",
                          [](StatusRef, MemberRef member) -> Number {
                              return member.row["application"].as_string() == "healthy";
                          });
    out.add_member_metric("member_lag_entries",
                          "Number of the master's entries that the member has not accepted yet.",
                          [](StatusRef, MemberRef member) {
                              return member.row["present"].is_true() ? member.row["lag"].as_number()
                                                                     : Number();
                          });
    out.add_member_metric(
        "member_disk_full",
        "1 if the member's disk is nearly full or its ledger has reached its quota.",
        [](StatusRef, MemberRef member) -> Number {
            return member.row["disk"].as_string() == "nearly full";
        });
    out.add_member_metric(
        "member_disk_slow",
        "1 if the member's disk is much slower than the disks of the other members.",
        [](StatusRef, MemberRef member) -> Number {
            return member.row["disk"].as_string() == "slow";
        });
    out.add_member_metric("member_is_bottleneck",
                          "1 if the master reports that this member is delaying writes.",
                          [](StatusRef status, MemberRef member) -> Number {
                              return status["bottleneck"]["node"].as_uint() == member.node;
                          });
    out.add_member_metric("member_in_sync",
                          "1 if the member is in the in-sync set, meaning that the arbiters would "
                          "allow it to continue alone.",
                          [](StatusRef status, MemberRef member) {
                              return status["in_sync"].items().empty()
                                         ? Number()
                                         : Number(has_node(status["in_sync"], member.node));
                          });
    write_member_latency(out, "disk", "Disk write latency of the member over the last minute.");
    write_member_latency(out, "application",
                         "Write latency of the member's application over the last minute.");
    write_member_latency(
        out, "ack",
        "Time from the master's proposal to the member's acknowledgement, over the last minute.");
}

void write_arbiter_metric(MetricsWriter& out, const char* key, const char* help) {
    out.declare(std::string("arbiter_") + key, help);
    out.for_each_group([&](const StatusValue& status) {
        for (const StatusValue& arbiter : status["arbiters"].items())
            out.add_value(arbiter[key].as_number(),
                          format_label("address", arbiter["address"].as_string()));
    });
}

void write_method_counter(MetricsWriter& out, const char* name, const char* help,
                          Number (*value)(const StatusValue& method)) {
    out.declare(name, help);
    out.for_each_group([&](const StatusValue& status) {
        for (const StatusValue& method : status["application"]["methods"].items())
            out.add_value(value(method), format_label("method", method["name"].as_string()));
    });
}

void write_machine_metrics(MetricsWriter& out) {
    out.add_field_metric("machine_version", "The version to which the state machine has switched.",
                         "application", "active_version");
    out.add_field_metric("machine_upgrade_held",
                         "1 if the operator holds back the switch to a newer version.",
                         "application", "upgrade_held");
    write_method_counter(out, "machine_calls_total", "Calls of a method on this node's replica.",
                         [](const StatusValue& method) { return method["calls"].as_number(); });
    write_method_counter(out, "machine_errors_total",
                         "Calls of a method that were rejected, were refused or failed.",
                         [](const StatusValue& method) { return method["errors"].as_number(); });
    write_method_counter(out, "machine_duration_seconds_total",
                         "Time that this node's replica has spent in a method.",
                         [](const StatusValue& method) {
                             return to_seconds(method["duration_us"]);
                         });
}

void write_replication_counters(MetricsWriter& out, const char* key, const char* help,
                                const char* label_name, std::initializer_list<const char*> values) {
    out.declare(std::string("replication_") + key + "_total", help);
    out.for_each_group([&](const StatusValue& status) {
        for (const char* value : values)
            out.add_value(status["replication"][key][value].as_number(),
                          format_label(label_name, value));
    });
}

void write_replication_metrics(MetricsWriter& out) {
    out.declare("replication_info", "The replication mode of this node: auto or cpg.");
    out.for_each_group([&](const StatusValue& status) {
        if (const StatusValue mode = status["replication"]["mode"])
            out.add_value(1, format_label("mode", mode.as_string()));
    });
    write_replication_counters(out, "proposals", "Proposals that this node sent as master.", "path",
                               {"cpg", "tcp"});
    write_replication_counters(out, "acks", "Acknowledgements that this node sent.", "path",
                               {"cpg", "tcp"});
    write_replication_counters(out, "fallbacks",
                               "Proposals and acknowledgements that used TCP in cpg mode.",
                               "reason", {"too_large", "silent", "backlogged", "follows_master"});
}

void write_network_metrics(MetricsWriter& out) {
    out.declare("connection_up", "1 if the TCP connection from this node to the given node is up.");
    out.for_each_group([&](const StatusValue& status) {
        for (const StatusValue& link : status["links"].items())
            out.add_value(link["up"].as_number(), format_node_label(link["node"]));
    });
    out.add_group_metric(
        "dead_paths",
        "Number of node pairs that cannot reach each other, although other nodes can reach both.",
        [](const StatusValue& status) { return array_size(status["dead_paths"]); });
    out.add_group_metric("ring_members", "Number of nodes in the current corosync view.",
                         [](const StatusValue& status) {
                             return array_size(status["view"]["members"]);
                         });
    out.add_field_metric("recent_ring_changes",
                         "Number of corosync ring changes in the last minute.", "view", "changes");
    write_arbiter_metric(out, "reachable", "1 if the arbiter responds to this node.");
    write_arbiter_metric(out, "can_store", "1 if the arbiter responds and its disk works.");
    write_arbiter_metric(
        out, "up_to_date",
        "1 if the arbiter is eligible to vote and has recorded the latest in-sync set.");
}

}  // namespace

std::string render_metrics(const Sample& sample, const std::string& version, Format format) {
    MetricsWriter out(sample, format);
    write_daemon_metrics(out, sample, version);
    write_availability_metrics(out);
    write_request_and_ledger_metrics(out);
    write_lease_metrics(out);
    write_member_metrics(out);
    write_network_metrics(out);
    write_replication_metrics(out);
    write_machine_metrics(out);
    return out.finish();
}

}  // namespace assent::exporter
