// Assembles a group's status, its keys in cmap and its report for the other hosts. The reporter
// only reads the other parts of the group, and owns the measurements that only the reports need.
#pragma once

#include "consensus/core/status/conversions.h"
#include "consensus/transport/transport.h"
#include "daemon/group/driver/comparisons.h"
#include "daemon/group/members/backlogs.h"
#include "daemon/group/options.h"
#include "daemon/group/requests/requests.h"
#include "daemon/group/restore/cohort.h"
#include "daemon/group/status/status.h"

namespace assent {

class GroupReporter {
  public:
    struct Sources {
        const GroupOptions& options;
        const Ports& ports;
        const Replica& replica;
        const Core& core;
        const Transport& transport;
        const ApplicationDriver& driver;
        const Requests& requests;
        const Comparisons& comparisons;
        const Agreement& agreement;
        const PeerSnapshots& peer_snapshots;
        const Backlogs& backlogs;
        const restore::Cohort& cohort;
    };

    // The sources must outlive the reporter.
    explicit GroupReporter(const Sources& sources);

    // Returns the nodes whose digests or results differ although none has a majority.
    std::optional<Mismatch> find_mismatch() const {
        return group_.comparisons.mismatch().or_else(
            [this] { return group_.agreement.disputes().mismatch(); });
    }

    // ---- Functions for the daemon

    // Sets the configuration problem that the status shows. An empty string clears it.
    void set_config_problem(const std::string& problem) { status_.config_problem = problem; }
    // Sets the description of damaged ledgers that the status shows. An empty string clears it.
    void set_ledger_damage(const std::string& description) { status_.ledger_damage = description; }
    void set_hosts(const pb::Hosts& hosts) {
        reports_ = extract_reports(hosts, status_.group, group_.core.master());
    }
    void set_session_count(size_t sessions) { status_.sessions = sessions; }
    // Sets the nodes that are in sync for all groups and run their applications, if that is known.
    void set_nodes_serving_all_groups(const std::optional<std::vector<NodeId>>& nodes) {
        status_.in_sync_for_all_groups = nodes ? std::optional(to_numbers(*nodes)) : std::nullopt;
    }
    StatusKeys keys() const { return make_status_keys(status()); }
    // Returns this group's report for the other hosts. Should be called once per second.
    // `with_status` adds the status, unless an earlier report has a recent and equivalent one.
    pb::GroupReport report(bool with_status);

    // ---- Functions for the group

    // Returns the status as JSON, or only its nodes. The text is valid until end_batch().
    const std::string& status_json(bool participants_only);
    void end_batch();
    // See DriverCallbacks::is_own_application_bottleneck().
    bool is_own_application_bottleneck(int64_t now_us) const;
    Timings& timings() { return timings_; }
    // Returns whether sample_catch_up() is due, which happens once per second.
    bool is_sample_due(int64_t now_us) const { return catch_up_meter_.is_due(now_us); }
    void sample_catch_up(int64_t now_us) { catch_up_meter_.sample(now_us, report_core_status()); }
    void set_nodelist(const std::vector<Node>& nodes) { nodelist_ = nodes; }
    void set_ledger_held_for(NodeId node) { ledger_held_for_ = node; }
    // `wall_ms` is the time in milliseconds since 1970.
    void record_backup(int64_t wall_ms) { status_.last_backup_ms = wall_ms; }
    // Records that this node is the master or has received a message from it.
    void record_master_contact(int64_t now_us) { last_master_contact_us_ = now_us; }
    void record_election(NodeId master, int64_t now_us);

  private:
    status::Status report_core_status() const;
    status::Status status() const;
    void add_status_if_changed(pb::GroupReport& report, int64_t now_us);
    void identify_bottleneck(const Latencies& application, int64_t now_us, pb::GroupReport& report);

    const Sources group_;
    int64_t last_master_contact_us_ = 0;
    // The fields of the status that no source provides.
    status::Status status_;
    std::vector<Node> nodelist_;
    Reports reports_;
    // The node for which the ledger keeps extra entries, or 0.
    NodeId ledger_held_for_;
    Timings timings_;
    // The main facts of the status that report() last included, and when it is repeated anyway.
    StatusKeys reported_summary_;
    int64_t repeat_status_us_ = 0;
    BottleneckLog bottleneck_log_;
    CatchUpMeter catch_up_meter_;
    // Cached status documents. Each is generated at most once per batch.
    std::string status_json_;
    std::string participants_json_;
};

}  // namespace assent
