#include "admin/diagnosis/rules.h"

#include <fmt/format.h>

#include <algorithm>

#include "admin/diagnosis/number_format.h"

namespace assent::diagnosis {
namespace {

using status::Health;
using status::Status;
using Member = status::ListedMember;
using Names = std::vector<std::string>;

constexpr size_t kMaxListedItems = 5;
constexpr const char* kNextFailureStopsWrites = "the next host failure may stop all writes";
constexpr const char* kFewArbitersRemain = "if another arbiter fails, too few may remain";
constexpr const char* kLedgerQuotaStopsWrites =
    "this node will refuse writes once its ledger reaches its quota";

std::string name_node(uint32_t id) { return fmt::format("node {}", id); }

Names name_nodes(const status::Nodes& ids) {
    Names names;
    for (const uint32_t id : ids) names.push_back(name_node(id));
    return names;
}

// Some voters and observers, which a rule has selected.
struct Rows : std::vector<status::Member> {
    std::string list_nodes() const {
        Names names;
        for (const status::Member& row : *this) names.push_back(name_node(row.node));
        return join_list(names);
    }
    // Returns a title such as "Node 2 (beta) is unreachable". It includes the node ID, because
    // messages from assentd identify nodes by ID.
    std::string make_title(const std::string& predicate) const {
        std::string title;
        for (const status::Member& row : *this) {
            title += fmt::format("{} {}{} {}", title.empty() ? "Node" : "; node", row.node,
                                 row.name.empty() ? "" : " (" + row.name + ")", predicate);
        }
        return title;
    }
};

std::string describe_progress(const status::Member& row) {
    std::string text = "the node is receiving the entries that it missed";
    if (const auto& loading = row.loading) {
        text = fmt::format("the node is receiving a snapshot: {}", format_size(loading->bytes));
        if (loading->estimated_bytes)
            text += fmt::format(" of about {}", format_size(loading->estimated_bytes));
    } else if (row.lag > 0u) {
        text = fmt::format("the node is {} entries behind", format_count(double(*row.lag)));
        if (row.entries_per_second > 0u)
            text += fmt::format(" and is processing {} entries per second",
                                format_count(double(*row.entries_per_second)));
    }
    if (row.seconds_left > 0u) text += fmt::format("; about {} s remaining", *row.seconds_left);
    return text;
}

// Runs the rules in a fixed order, because later rules omit problems that earlier ones explain.
class RuleRunner {
  public:
    RuleRunner(const Status& status, const HostFacts& facts)
        : status_(status), facts_(facts), arbiters_(status.arbiters),
          ctl_(name_assentctl(status.group)) {}

    std::vector<Problem> run() && {
        check_losses();
        check_ledger_damage();
        check_foreign_cluster();
        check_divergence();
        check_application_faults();
        check_rejected_settings();
        check_quarantine();
        check_pending_import();
        check_full_disks();
        check_quotas();
        check_backlogs();
        check_slow_disks();
        check_path_mtu();
        check_non_voters();
        check_connections();
        check_arbiter_conflicts();
        check_missing_arbiter();
        check_unreachable_arbiters();
        check_retired_group();
        check_arbiter_disks();
        check_split_groups();
        check_refused_writes();
        const bool has_missing_voters = check_missing_voters();
        for (const Member& member : list_members(status_)) check_member(member);
        if (!has_missing_voters) check_fault_tolerance();
        check_network();
        check_changes_in_progress();
        return std::move(problems_);
    }

  private:
    void add(Problem problem) { problems_.push_back(std::move(problem)); }

    bool has_problem(std::string_view id) const {
        return std::ranges::count(problems_, id, &Problem::id) > 0 ||
               std::ranges::count(facts_.known_problems, id) > 0;
    }

    size_t count_nodes() const {
        return facts_.nodelist.empty() ? status_.voters.size() : facts_.nodelist.size();
    }

    // Returns the voters and observers that are present and report the state `disk`.
    Rows select_members_by_disk(status::DiskState disk) const {
        Rows rows;
        for (const Member& member : list_members(status_)) {
            if (member.is_present && member.disk == disk) rows.push_back(member);
        }
        return rows;
    }

    // Returns the addresses of the selected arbiters.
    template <typename Predicate> Names select_arbiters(const Predicate& is_selected) const {
        Names addresses;
        for (const status::Arbiter& arbiter : arbiters_) {
            if (std::invoke(is_selected, arbiter)) addresses.push_back(arbiter.address);
        }
        return addresses;
    }

    // ---- Data and settings

    void check_foreign_cluster() {
        if (!status_.foreign_node) return;
        add({"two-clusters", Severity::danger, "The nodes belong to different clusters",
             "two separate clusters are accepting writes, each from its own clients",
             name_node(status_.foreign_node) + " belongs to a different cluster than this node",
             fmt::format(
                 "decide which cluster to keep (see cluster_id in '{0} -o json status'). If you do "
                 "not need the other cluster's data, stop assentd on its nodes, move the group's "
                 "directory in /var/lib/assent aside, and start assentd again",
                 ctl_)});
    }

    void check_divergence() {
        const Rows diverged{find_diverged_members(status_)};
        if (!diverged.empty())
            add({"diverged", Severity::danger, diverged.make_title("has diverged"),
                 "a replica has incorrect data, so it does not count towards a majority",
                 "the store's digest differs from that of the majority on " + diverged.list_nodes(),
                 fmt::format("run '{0} backup DIRECTORY' on a healthy node, and '{0} repair "
                             "replica FILE' on "
                             "each diverged node. See 'A replica has diverged' in the runbook",
                             ctl_)});
        if (!status_.mismatch) return;
        const Status::Mismatch& mismatch = *status_.mismatch;
        add({"replicas-differ", Severity::danger, "The replicas have diverged",
             "reads return different data depending on which node serves them",
             fmt::format("{} report different digests at index {}, and no digest has a majority",
                         join_list(name_nodes(mismatch.nodes)), mismatch.index),
             fmt::format(
                 "if an application is attached, check that it is deterministic. Decide "
                 "which node has the correct data, run '{0} backup DIRECTORY' there, and '{0} "
                 "repair replica FILE' on the other nodes",
                 ctl_)});
    }

    void check_application_faults() {
        std::map<status::FaultKind, std::string> details;
        for (const status::Application::Fault& fault : status_.application.faults) {
            std::string& text = details[fault.kind];
            text += (text.empty() ? "" : "; ") + describe_fault(fault);
        }
        for (const auto& [kind, text] : details) report_fault(kind, text);
    }

    void report_fault(status::FaultKind kind, const std::string& details) {
        using status::FaultKind;
        const std::string then_clear = fmt::format(". Then run '{} machine clear'", ctl_);
        switch (kind) {
            case FaultKind::switch_failed:
                return add({"switch-failed", Severity::advice, "An upgrade was aborted",
                            "the group continues with the previous version", details,
                            fmt::format("correct the migration or the data, and run '{} machine "
                                        "upgrade'. Alternatively, return to the previous program",
                                        ctl_)});
            case FaultKind::timer_failed:
                return add({"timer-failed", Severity::outage, "A timer has failed",
                            "the timer's work was not done, and only a periodic timer runs again",
                            details,
                            "find the cause in the replica's log, correct the program or the data, "
                            "and set the timer again if necessary" +
                                then_clear});
            case FaultKind::handler_failed:
                return add({"handler-failed", Severity::outage, "An event handler has failed",
                            "the state may not reflect a join or a departure", details,
                            "find the cause in the replica's log, and correct the program and the "
                            "data" +
                                then_clear});
            case FaultKind::results_differ:
                return add({"results-differ", Severity::outage,
                            "The replicas return different results",
                            "a retried command may get another result", details,
                            fmt::format("compare the states with '{} machine diff', and make the "
                                        "command deterministic in a new version{}",
                                        ctl_, then_clear)});
            case FaultKind::state_invalid:
                return add({"state-invalid", Severity::outage, "The state has an invalid value",
                            "queries, checkpoints and backups may fail", details,
                            "correct the value or the program as the guide 'Repair a state "
                            "machine' describes"});
            case FaultKind::state_discarded:
                return add({"state-discarded", Severity::outage, "A replica waits for a snapshot",
                            "this node accepts no writes", details,
                            "if no other replica is healthy, remove the cause and restart the "
                            "replica with its directory"});
            case FaultKind::unknown: return;
        }
    }

    void check_rejected_settings() {
        const std::string& problem = status_.config_problem;
        if (problem.empty() || has_problem("conf-broken") || has_problem("two-clusters") ||
            has_problem("assent-conf-broken"))
            return;
        add({"settings-rejected", Severity::outage, "The configuration needs attention",
             "assentd cannot use all of its settings", problem,
             "follow any advice in the cause. Otherwise, correct the setting with 'assentctl "
             "config set' or in the file that the cause names. "
             "Test a file with 'assentd -t', and then reload or restart assentd, one node at a "
             "time"});
    }

    void check_losses() {
        if (status_.lacks_confirmed_writes) {
            add({"confirmed-writes-missing", Severity::outage, "Confirmed writes are missing",
                 "the group does not elect a master, because that would discard those writes",
                 status_.reason,
                 fmt::format("start every node that may still have the writes. If no copy is left, "
                             "run '{0} repair accept-loss --yes'",
                             ctl_)});
        }
        Names positions;
        Names holders;
        for (const Status::Loss& loss : status_.losses) {
            positions.push_back(fmt::format("index {} of epoch {}", loss.index, loss.epoch));
            if (loss.holder) holders.push_back(name_node(loss.holder));
        }
        if (positions.empty()) return;
        add({"data-lost", Severity::danger, "Confirmed writes were lost",
             "clients were told that writes had succeeded which the group no longer contains",
             "a disk was reverted or damaged, and the group continued without the confirmed writes "
             "up to " +
                 join_list(positions),
             (holders.empty() ? ""
                              : "run 'assentctl check' on " + join_list(holders) +
                                    " to find the quarantined copy of those writes. ") +
                 fmt::format(
                     "When you have dealt with the loss, run '{0} repair accept-loss --yes'",
                     ctl_)});
    }

    void check_ledger_damage() {
        const std::string& damage = status_.ledger_damage;
        if (damage.empty()) return;
        add({"ledger-damaged", Severity::outage, "A ledger on this node is damaged",
             "the group stops on this node when it needs the damaged entries", damage,
             "start all nodes, so that one of them can supply the entries, and check the disk"});
    }

    void check_quarantine() {
        const Names& directories = status_.quarantined;
        if (directories.empty()) return;
        add({"data-quarantined", Severity::advice, "Damaged or conflicting data was quarantined",
             "the quarantined directory may hold the only copy of confirmed writes, and it uses "
             "disk space",
             "this node found data that is damaged or conflicts with that of the other nodes, and "
             "quarantined it in " +
                 join_list(directories),
             fmt::format("read the file \"why\" in that directory. Unless only a store was "
                         "damaged, turn the data into a backup with '{0} backup --quarantined "
                         "FILE'. Then remove the directory",
                         ctl_)});
    }

    // ---- Disks and quotas

    void check_pending_import() {
        if (!status_.application.awaits_import) return;
        add({"import-pending", Severity::outage, "Existing data has not been imported",
             "the application on this node rejects all writes",
             "its store has data from before it used assent, which the other nodes would lack",
             fmt::format("run 'assentctl group import {}' on the node whose data the group should "
                         "keep",
                         status_.group)});
    }

    void check_full_disks() {
        const Rows full = select_members_by_disk(status::DiskState::nearly_full);
        if (full.empty()) return;
        add({"disk-full", Severity::outage, full.make_title("is low on disk space"),
             "the affected nodes are not accepting new writes and are falling behind",
             "the disk that holds /var/lib/assent is nearly full, or the ledger has reached its "
             "quota, on " +
                 full.list_nodes(),
             fmt::format(
                 "free disk space, enlarge the file system, or delete keys (in assent-etcd, then "
                 "compact the history). Run '{0} debug ledger status' on those nodes to see the "
                 "size of the ledger and why its entries are retained",
                 ctl_)});
    }

    // Adds a problem if at least 80% of the quota for `object` is in use.
    void check_quota(const char* id, const char* object, const auto& usage, const char* consequence,
                     const std::string& remedy) {
        const uint64_t used_bytes = usage.bytes, quota = usage.quota_bytes;
        if (!quota || used_bytes < quota / 5 * 4) return;
        add({id, Severity::outage, fmt::format("The quota for the {} is nearly used up", object),
             consequence,
             fmt::format("{} MiB of the {} MiB quota for the {} is in use", used_bytes >> 20,
                         quota >> 20, object),
             remedy});
    }

    void check_quotas() {
        check_quota(
            "lease-quota", "leases", status_.leases.value_or(Status::Leases()),
            "new leases and leased keys will be refused once their quota is reached",
            fmt::format(
                "find unused leases with '{0} lease list', and end them with '{0} lease end'",
                ctl_));
        check_quota("claim-quota", "claims", status_.claims.value_or(Status::Claims()),
                    "new claims will be refused once their quota is reached",
                    fmt::format("find unused claims with '{0} claim --list', and end them with "
                                "'{0} claim --release'",
                                ctl_));
        const status::Application& application = status_.application;
        const Status::Ledger& ledger = status_.ledger;
        if (application.is_checkpoint_overdue)
            add({"checkpoint-overdue", Severity::outage, "A checkpoint is overdue",
                 kLedgerQuotaStopsWrites,
                 "the application has not delivered the checkpoint that assentd requested, so the "
                 "ledger cannot drop old entries",
                 "check the application's log and the free space on its disk"});
        // Entries that are retained only for other nodes are dropped before the quota is reached.
        const bool can_drop_entries =
            ledger.bytes / 5 * 4 <= ledger.retain_bytes && application.state == Health::healthy;
        if (has_problem("disk-full") || can_drop_entries) return;
        check_quota("ledger-quota", "ledger", ledger, kLedgerQuotaStopsWrites,
                    fmt::format("run '{0} debug ledger status' to see why entries are kept, or "
                                "raise assent.ledger_quota_bytes",
                                ctl_));
    }

    void check_backlogs() {
        if (!status_.backlog || status_.backlog->lagging.empty()) return;
        Names names;
        for (const Status::LaggingSubscriber& item : status_.backlog->lagging) {
            names.push_back(fmt::format("{} on node {} ({}{})",
                                        item.name.empty() ? fmt::format("process {}", item.pid)
                                                          : "'" + item.name + "'",
                                        item.node, format_size(item.bytes),
                                        item.has_gap ? ", and older ones are lost" : ""));
        }
        const bool has_loss =
            std::ranges::any_of(status_.backlog->lagging, &Status::LaggingSubscriber::has_gap);
        add({"subscriber-backlog", has_loss ? Severity::danger : Severity::advice,
             "A subscriber is far behind",
             fmt::format("a subscriber loses messages whenever its backlog exceeds {}",
                         format_size(status_.backlog->limit_bytes)),
             "the ledger keeps unacknowledged messages for " + join_list(names),
             fmt::format(
                 "start or resume the subscriber, or discard an unused name with '{} member "
                 "forget --node ID NAME'",
                 ctl_)});
    }

    void check_slow_disks() {
        const Rows slow = select_members_by_disk(status::DiskState::slow);
        if (slow.empty()) return;
        Names names;
        for (const status::Member& row : slow)
            names.push_back(fmt::format("{} ({} ms)", name_node(row.node), row.sync_us / 1000));
        add({"disk-slow", Severity::advice, slow.make_title("has a slow disk"),
             "writes will be delayed by the slow disk whenever another node is offline",
             fmt::format("syncing the disk that holds /var/lib/assent is much slower on {} than on "
                         "the other nodes",
                         join_list(names)),
             "check the load of that disk (iostat -x 1) and its health (smartctl -a)"});
    }

    // ---- The network

    void check_path_mtu() {
        Names paths;
        for (const status::Link& link : status_.links) {
            if (link.has_small_packets)
                paths.push_back(name_node(link.node) + " at " + link.address);
        }
        if (paths.empty()) return;
        add({"path-mtu", Severity::advice, "A network path drops large packets",
             "large writes and snapshot transfers on this path are slower, and corosync may also "
             "lose packets",
             fmt::format("packets larger than 1,200 bytes do not reach {}, but smaller ones do, so "
                         "the path's MTU is lower than that of the local interface",
                         join_list(paths)),
             "find the largest packet size that gets through by running 'ping -M do -s 1400 "
             "ADDRESS' with decreasing sizes. Then set the interface's MTU and 'netmtu' in "
             "corosync.conf accordingly"});
    }

    // A node outside the view is reported as missing instead.
    void check_connections() {
        Names nodes, causes;
        for (const status::Link& link : find_broken_links(status_)) {
            const std::string& reason = link.reason;
            nodes.push_back(name_node(link.node));
            causes.push_back(nodes.back() + (reason.empty() ? "" : " (" + reason + ")"));
        }
        if (nodes.empty()) return;
        add({"no-link", Severity::outage, "No connection to " + join_list(nodes),
             "requests from clients on one side of the connection cannot reach the master and are "
             "refused",
             "no TCP connection with " + join_list(causes),
             "check that assentd is running there, that its port (5407) is open, and that the "
             "'port' setting is the same on all nodes"});
    }

    void check_network() {
        for (const status::Member& voter : status_.voters) {
            const uint64_t percent = voter.packet_loss_percent;
            if (!percent) continue;
            add({"packet-loss", Severity::advice, "Packet loss on " + name_node(voter.node),
                 "writes can be slow, and the node may leave the in-sync set",
                 fmt::format("{} % of its requests to the arbiters need a retransmission", percent),
                 "check that node's cable, switch port and error counters (ip -s link). If all "
                 "nodes lose packets, check the arbiter's instead"});
        }
        for (const auto& [from, to] : status_.dead_paths) {
            add({"dead-path", Severity::symptom,
                 fmt::format("No network path between node {} and node {}", from, to), "",
                 "other nodes can reach both of them",
                 "check the network between these two nodes"});
        }
        const uint64_t ring_changes = status_.view.changes;
        if (ring_changes < kUnstableRingChanges) return;
        add({"ring-unstable", Severity::symptom, "The corosync membership is unstable", "",
             fmt::format("it changed {} times in the last minute", ring_changes),
             "see in the corosync log which node keeps leaving and rejoining"});
    }

    // ---- Arbiters

    void check_arbiter_conflicts() {
        const Names refusing = select_arbiters(&status::Arbiter::refuses_this_node_as_clone);
        if (!refusing.empty())
            add({"arbiter-refuses-clone", Severity::outage, "An arbiter rejects this node",
                 "an arbiter refuses this node as a clone of another cluster",
                 "a cluster with the same key and node IDs was already connected to " +
                     join_list(refusing),
                 "if this cluster is the clone, disconnect it from the original cluster's "
                 "arbiters. If this cluster is the original, stop the clone and then restart "
                 "assentd on this node. See assent-arbiterd(8)"});
        Names clone_reports;
        for (const status::Arbiter& arbiter : arbiters_) {
            if (!arbiter.refused_clones.empty())
                clone_reports.push_back(fmt::format("arbiter {} refuses a clone at {}",
                                                    arbiter.address, arbiter.refused_clones));
        }
        if (!clone_reports.empty())
            add({"cluster-cloned", Severity::outage, "An arbiter rejects a clone of this cluster",
                 "a clone of this cluster could take its place at the arbiter while this cluster "
                 "is down",
                 join_list(clone_reports),
                 "stop the clone, or disconnect it from the arbiter. See assent-arbiterd(8)"});
        const Names duplicates = select_arbiters(
            [](const status::Arbiter& arbiter) { return !arbiter.duplicate_of.empty(); });
        if (!duplicates.empty())
            add({"arbiter-duplicate", Severity::outage, "One arbiter has several addresses",
                 "one arbiter is configured under several addresses, but it counts only once",
                 "the same arbiter responds at " + join_list(duplicates),
                 "keep one address per arbiter in the settings. If the arbiter's host was cloned, "
                 "wipe the clone: see assent-arbiterd(8)"});
    }

    void check_missing_arbiter() {
        if (!arbiters_.empty() || count_nodes() != 2 || facts_.prevents_arbiters) return;
        add({"no-arbiters", Severity::advice, "The cluster has no redundancy",
             "the loss of either host will stop all writes",
             "the cluster has two nodes and no arbiter to record which of them is in sync",
             "install assent-arbiterd on a third host, and run 'assent-arbiterctl token' there. "
             "Then run: assentctl arbiter add HOST TOKEN. Do not combine arbiters with "
             "corosync-qdevice or two_node"});
    }

    // An arbiter that refuses this node is reported as "arbiter-refuses-clone".
    void check_unreachable_arbiters() {
        const Names unreachable = select_arbiters([](const status::Arbiter& arbiter) {
            return !arbiter.is_reachable && !arbiter.refuses_this_node_as_clone;
        });
        if (unreachable.empty()) return;
        const bool has_majority = 2 * unreachable.size() < arbiters_.size();
        add({"arbiter-missing", has_majority ? Severity::advice : Severity::outage,
             unreachable.size() == 1 ? fmt::format("Arbiter {} is not responding", unreachable[0])
                                     : "Several arbiters are not responding",
             has_majority ? kFewArbitersRemain : kNextFailureStopsWrites,
             arbiters_.size() == 1
                 ? "this node cannot reach the only arbiter, " + unreachable[0]
                 : fmt::format("{} arbiters are configured, but this node cannot reach {}",
                               arbiters_.size(), join_list(unreachable)),
             "check that assent-arbiterd is running there, that its port (5409) is open, and that "
             "it has the key printed by 'assentctl arbiter key'"});
    }

    void check_retired_group() {
        const Names addresses = select_arbiters(
            [](const status::Arbiter& arbiter) { return arbiter.has_retired_group; });
        if (addresses.empty()) return;
        add({"arbiter-retired", Severity::outage,
             "A restore or a forced recovery on another host has replaced this group",
             kNextFailureStopsWrites,
             "these arbiters no longer vote for the group: " + join_list(addresses),
             "see 'Another host has replaced a group' in the runbook"});
    }

    void check_arbiter_disks() {
        Names failures;
        size_t working_count = 0;
        for (const status::Arbiter& arbiter : arbiters_) {
            if (arbiter.can_store) ++working_count;
            if (!arbiter.problem.empty() && !arbiter.has_retired_group)
                failures.push_back(fmt::format("{} ({})", arbiter.address, arbiter.problem));
        }
        if (failures.empty() || has_problem("arbiter-on-node")) return;
        const bool has_majority = 2 * working_count > arbiters_.size();
        add({"arbiter-disk", has_majority ? Severity::advice : Severity::outage,
             "An arbiter may be unable to store a vote",
             has_majority ? kFewArbitersRemain : kNextFailureStopsWrites,
             "these arbiters may be unable to store a vote: " + join_list(failures),
             "check the disk, its free space and the system log on those hosts. To replace a disk, "
             "see 'Move or restore an arbiter' in the runbook"});
    }

    // ---- Voters

    // Reports nodes in the nodelist that are not voters, for example because they were offline for
    // longer than remove_voter_after_ms or have not caught up.
    void check_non_voters() {
        const std::vector<status::Member>& voters = status_.voters;
        if (voters.empty()) return;
        const status::Nodes& members = status_.view.members;
        Names non_voters;
        bool is_any_absent = false;
        for (const HostFacts::ListedNode& node : facts_.nodelist) {
            if (std::ranges::count(voters, node.id, &status::Member::node) || !node.has_votes ||
                !node.id)
                continue;
            non_voters.push_back(fmt::format("node {}", node.id));
            is_any_absent |= !members.empty() && !status::has_node(members, uint32_t(node.id));
        }
        if (non_voters.empty()) return;
        const bool is_half_or_more = 2 * non_voters.size() >= count_nodes();
        add({"non-voters", is_half_or_more || is_any_absent ? Severity::outage : Severity::advice,
             "Some nodes are not voters",
             "only some of the cluster's nodes confirm writes, so confirmed writes could be lost "
             "if those nodes fail permanently",
             fmt::format("of the {} nodes, the following are not currently voters: {}",
                         count_nodes(), join_list(non_voters)),
             is_any_absent
                 ? "start corosync and assentd on those nodes. They will then become voters "
                   "automatically"
                 : fmt::format("run '{0} node list' to see what they are waiting for", ctl_)});
    }

    void check_split_groups() {
        if (status_.in_sync_for_all_groups != status::Nodes()) return;
        add({"groups-split", Severity::outage, "No node is in sync for all groups",
             "after a split or the loss of a node, some groups may be unable to write",
             "no node is in sync for all groups and runs their applications",
             "start assentd and the applications of all groups on all nodes, and wait until they "
             "have caught up. The status of each group shows the nodes that it needs"});
    }

    // Returns true if the voters that are present hold at most half of the votes.
    bool lacks_majority() const {
        uint64_t present_votes = 0, total_votes = 0;
        for (const status::Member& voter : status_.voters) {
            total_votes += voter.votes;
            if (voter.is_present) present_votes += voter.votes;
        }
        return total_votes > 0 && 2 * present_votes <= total_votes;
    }

    std::string select_remedy_for_refused_writes() const {
        if (status_.is_quorate && has_problem("disk-full"))
            return fmt::format(
                "free space on those disks. If writes are still refused, run: {0} status", ctl_);
        if (status_.is_quorate)
            return fmt::format("run '{0} status' to see which nodes or applications are missing",
                               ctl_);
        // The remedy always mentions removal, because a host may never learn that it was removed.
        return fmt::format(
            "{}. If this host was removed from the cluster, run 'assentctl cluster leave' instead. "
            "If the other hosts are permanently lost, run: assentctl repair recover --dry-run",
            has_problem("arbiter-missing")
                ? "start the arbiters or the other nodes"
                : "start corosync on the other nodes. If it is running, check that its UDP port "
                  "(5405) is open and that /etc/corosync/authkey is the same on all nodes");
    }

    void check_refused_writes() {
        if (status_.can_write) return;
        const std::string& reason = status_.reason;
        add({"no-writes", Severity::outage,
             lacks_majority() ? "No majority: this node cannot write" : "This node cannot write",
             "writes are currently refused", reason.empty() ? "the reason is unknown" : reason,
             select_remedy_for_refused_writes()});
    }

    // Returns true if any voter is offline.
    bool check_missing_voters() {
        Rows unreachable, absent;
        // A node whose disk was replaced is not missing, although its former ledger is.
        for (const Member& member : list_members(status_)) {
            if (!member.is_voter || member.is_present) continue;
            const bool is_reachable = facts_.is_reachable && facts_.is_reachable(member.node);
            (is_reachable ? absent : unreachable).push_back(member);
        }
        const Severity severity = has_problem("no-writes") ? Severity::symptom : Severity::outage;
        const char* const consequence = "one more failure may stop all writes";
        if (!unreachable.empty())
            add({"voter-missing", severity, unreachable.make_title("is unreachable"), consequence,
                 (facts_.is_reachable ? "corosync on this host cannot reach "
                                      : "this node cannot reach assentd on ") +
                     unreachable.list_nodes(),
                 "check that the host and its network are up, then run on that host: " +
                     facts_.start_command});
        if (!absent.empty())
            add({"voter-missing", severity, absent.make_title("is not participating"), consequence,
                 "assentd is not participating on " + absent.list_nodes(),
                 "start it on that host: " + facts_.start_command});
        return !unreachable.empty() || !absent.empty();
    }

    void check_member(const Member& member) {
        using Kind = MemberCondition::Kind;
        const Rows self{{member}};
        const MemberCondition condition = classify_member(member);
        const bool is_local = member.node == status_.node;
        const std::string reason = is_local ? status_.application.reason : "";
        if (condition.kind == Kind::catching_up) {
            add({"catching-up", Severity::progress, self.make_title("is catching up"), "",
                 describe_progress(member), ""});
        } else if (condition.kind == Kind::unhealthy) {
            add({"member-unhealthy", Severity::symptom,
                 self.make_title("cannot accept writes: " + condition.label), "", reason,
                 condition.remedy});
        } else if (condition.kind == Kind::unreachable && !member.is_voter) {
            add({"observer-missing", Severity::symptom, self.make_title("is unreachable"), "", "",
                 condition.remedy});
        }
        if (status_.bottleneck && status_.bottleneck->node == member.node &&
            condition.kind != Kind::unreachable)
            add({"bottleneck", Severity::symptom, self.make_title("is delaying writes"), "",
                 status_.bottleneck->reason, ""});
    }

    // Reports that the cluster cannot survive another failure even though all voters are online.
    // The cause is an unhealthy application or connection, an unusable arbiter, or unequal votes.
    void check_fault_tolerance() {
        const Names critical_nodes = name_nodes(status_.critical_nodes);
        if (status_.tolerated_failures || critical_nodes.empty() ||
            count_nodes() < (arbiters_.empty() ? 3u : 2u))
            return;
        const auto is_arbiter_outage = [](const Problem& problem) {
            return problem.id.starts_with("arbiter-") && problem.severity == Severity::outage;
        };
        if (has_problem("no-writes") || has_problem("disk-full") || has_problem("device-silent") ||
            has_problem("arbiter-on-node") || std::ranges::any_of(problems_, is_arbiter_outage))
            return;
        std::string cause = status_.tolerance_reason;
        std::string remedy = fmt::format("check the arbiters in '{0} status' on each node", ctl_);
        if (cause.empty()) {
            cause = "no write can be confirmed without " + join_list(critical_nodes);
            remedy = fmt::format(
                "check in '{0} status' whether a node is catching up, is not in sync yet, or has "
                "more votes than the others",
                ctl_);
        }
        for (const status::Member& voter : status_.voters) {
            const MemberCondition condition = classify_member(voter);
            if (condition.kind != MemberCondition::Kind::unhealthy) continue;
            cause += fmt::format("; {}: {}", name_node(voter.node), condition.label);
            remedy = fmt::format("for {}, {}", name_node(voter.node), condition.remedy);
        }
        add({"no-fault-tolerance", Severity::outage, "The cluster has no redundancy",
             "one more failure will stop all writes", cause, remedy});
    }

    void check_changes_in_progress() {
        for (const Status::VoterChange& change : status_.voter_changes)
            add({"voter-change", Severity::progress, "A voter change is in progress", "",
                 fmt::format("{}{}; {}", change.node ? name_node(change.node) + ": " : "",
                             change.change, change.waits_for),
                 ""});
        const auto is_behind = [](const status::Arbiter& arbiter) {
            return arbiter.can_store && !arbiter.is_up_to_date &&
                   !arbiter.refuses_this_node_as_clone;
        };
        for (const std::string& address : select_arbiters(is_behind))
            add({"arbiter-behind", Severity::progress,
                 fmt::format("Arbiter {} has not recorded the current in-sync set yet", address),
                 "", "its vote cannot be relied on until it has recorded the set", ""});
    }

    const Status& status_;
    const HostFacts& facts_;
    const std::vector<status::Arbiter>& arbiters_;
    const std::string ctl_;
    std::vector<Problem> problems_;
};

}  // namespace

std::vector<Problem> find_problems(const Status& status, const HostFacts& facts) {
    return RuleRunner(status, facts).run();
}

MemberCondition classify_member(const status::Member& member) {
    using Kind = MemberCondition::Kind;
    const Health health = member.health;
    const std::string name = to_string(health);
    if (!member.is_present)
        return {Kind::unreachable, "unreachable",
                "check that its host is up and that corosync and assentd are running on it"};
    const bool is_reducing_lag = health == Health::healthy && member.seconds_left > 0u;
    if (member.loading || health == Health::behind || health == Health::loading || is_reducing_lag)
        return {Kind::catching_up, "catching up"};
    if (health == Health::healthy) return {Kind::healthy, name};
    if (health == Health::absent)
        return {Kind::unhealthy, "no application",
                "start the application that attaches to this group"};
    if (health == Health::no_link)
        return {Kind::unhealthy, "no connection",
                "check that the firewall allows TCP connections between that node and the master"};
    if (health == Health::silent)
        return {Kind::unhealthy, name,
                "check why its assentd does not respond, although the node is a corosync member"};
    const bool is_application_state =
        health == Health::hung || health == Health::failed || health == Health::diverged;
    return {Kind::unhealthy, is_application_state ? "application " + name : name,
            "run 'assentctl status' on that node, and read its assentd log"};
}

std::string describe_fault(const status::Application::Fault& fault) {
    if (!fault.index) return fault.message;
    if (fault.count <= 1) return fmt::format("{} (at index {})", fault.message, fault.index);
    return fmt::format("{} ({} times, last at index {})", fault.message, fault.count, fault.index);
}

std::string name_assentctl(const std::string& group) {
    return group.empty() || group == "kv" ? "assentctl" : "assentctl -g " + group;
}

std::string join_list(const std::vector<std::string>& items) {
    std::string text;
    for (size_t i = 0; i < items.size() && i < kMaxListedItems; ++i)
        text += (i ? ", " : "") + items[i];
    if (items.size() > kMaxListedItems)
        text += fmt::format(" and {} more", items.size() - kMaxListedItems);
    return text;
}

}  // namespace assent::diagnosis
