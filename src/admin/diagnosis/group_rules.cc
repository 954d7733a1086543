// The rules for a group's data, participants, arbiters and quorum.
#include <fmt/format.h>

#include <algorithm>

#include "admin/diagnosis/number_format.h"
#include "admin/diagnosis/rules.h"
#include "common/settings/config.h"

namespace assent::diagnosis {
namespace {

using enum Severity;
using status::Health;
using status::Status;
using Participant = status::ListedParticipant;
using Words = std::vector<std::string>;

// The number of ring changes per minute that indicates an unstable network. A normal cluster start
// also causes a few changes.
constexpr uint64_t kUnstableRingChanges = 6;

// An absent observer is only advice.
bool is_absent_voter(const Finding& finding) {
    return finding.id == "node-missing" && finding.severity == warning;
}

// Runs the rules in a fixed order, because later rules omit findings that earlier ones explain.
class GroupRules {
  public:
    GroupRules(const Status& status, const Facts& facts, const Findings& known)
        : status_(status), facts_(facts), known_(known), names_(facts.collect_names()) {}

    Findings run() && {
        check_losses();
        check_divergence();
        check_quota("lease", status_.leases.value_or(Status::Leases()), "lease list");
        check_quota("lock", status_.claims.value_or(Status::Claims()), "lock --list");
        check_backlogs();
        // Without its corosync or its addresses, this node considers everything else absent.
        for (const Finding& finding : known_)
            if (finding.is_local && finding.severity == outage) return std::move(found_);
        check_arbiters();
        if (status_.group == kSettingsGroup && is_known("no-writes")) return std::move(found_);
        check_network();
        for (const Participant& participant : list_participants(status_))
            check_participant(participant);
        check_non_voters();
        if (status_.can_write)
            check_fault_tolerance();
        else
            explain_refused_writes();
        return std::move(found_);
    }

  private:
    void add(Finding finding) {
        finding.groups = {status_.group};
        found_.push_back(std::move(finding));
    }

    bool is_known(std::string_view id, uint32_t node = 0) const {
        return has_finding(known_, id, node) || has_finding(found_, id, node);
    }

    // Raises this group's findings with one of the IDs to `severity`. Returns whether there are
    // any.
    bool escalate(std::initializer_list<std::string_view> ids, Severity severity) {
        const auto matches = [&](const Finding& finding) {
            return std::ranges::contains(ids, finding.id);
        };
        for (Finding& finding : found_)
            if (matches(finding)) finding.severity = std::min(finding.severity, severity);
        return std::ranges::any_of(found_, matches);
    }

    size_t count_nodes() const { return std::max(names_.nodes.size(), status_.voters.size()); }

    // ---- Data

    void check_losses() {
        if (status_.lacks_confirmed_writes)
            add({"confirmed-writes-missing", outage,
                 "A disk was reverted or damaged, and no node that can be elected has all "
                 "confirmed writes of $GROUPS",
                 "Start every node that may have them, or see \"Lost writes\" in the runbook"});
        for (const Status::Loss& loss : status_.losses)
            add({"data-lost", danger,
                 fmt::format("After a forced recovery or a fault of a disk, $GROUPS continued "
                             "without the confirmed writes up to index {} of epoch {}{}",
                             loss.index, loss.epoch,
                             loss.holder
                                 ? ", of which " + names_.describe(loss.holder) + " has a copy"
                                 : ""),
                 "See \"Lost writes\" in the runbook"});
    }

    void check_divergence() {
        const char* const remedy =
            "See \"A replica has diverged\" in the runbook. The replicas of a state machine need "
            "one CPU architecture, and its commands must use no floating-point functions other "
            "than sqrt";
        if (status_.foreign_node)
            add({"two-clusters",
                 danger,
                 "$NODES has an unrelated history of $GROUPS, and may accept writes independently",
                 "Decide which data to keep, and see \"A disk is lost\" in the runbook",
                 {status_.foreign_node}});
        for (const status::Participant& participant : find_diverged_participants(status_))
            add({"diverged",
                 danger,
                 "The data of $GROUPS on $NODES differs from that of the majority",
                 remedy,
                 {participant.node}});
        if (status_.mismatch)
            add({"replicas-differ", danger,
                 fmt::format("The data of $GROUPS differs between $NODES at index {}, and no "
                             "version has a majority",
                             status_.mismatch->index),
                 remedy, status_.mismatch->nodes});
    }

    void check_quota(const std::string& object, const auto& usage, const char* list_command) {
        if (!usage.quota_bytes || usage.bytes < usage.quota_bytes / 5 * 4) return;
        add({"lease-quota", warning,
             fmt::format("The {}s of $GROUPS use {} of their quota of {}", object,
                         format_size(usage.bytes), format_size(usage.quota_bytes)),
             fmt::format("End the unused ones that '$CTL {}' shows", list_command)});
    }

    void check_backlogs() {
        const uint64_t limit_bytes = status_.backlog.limit_bytes;
        const std::string limit = format_size(limit_bytes);
        for (const Status::LaggingSubscriber& item : status_.backlog.lagging) {
            // A subscriber cannot acknowledge the messages that its node cannot store.
            const auto is_its_disk_full = [&item](const status::Participant& voter) {
                return voter.node == item.node && voter.disk == status::DiskState::nearly_full;
            };
            if (!item.has_gap && item.bytes <= limit_bytes / 4 &&
                std::ranges::any_of(status_.voters, is_its_disk_full))
                continue;
            Finding finding{"subscriber-backlog",
                            advice,
                            fmt::format("The subscriber {} of $GROUPS on $NODES ",
                                        item.name.empty() ? fmt::format("process {}", item.pid)
                                                          : "'" + item.name + "'"),
                            item.pid ? "Check that program" : "Start it",
                            {item.node}};
            finding.remedy += ", or see \"A subscriber is behind\" in the runbook";
            if (item.is_stalled || item.bytes > limit_bytes / 2) finding.severity = warning;
            if (item.has_gap) {
                finding.severity = danger;
                finding.cause += "is so far behind that its backlog was dropped";
            } else if (item.is_stalled && item.bytes <= limit_bytes / 4) {
                finding.cause += "is running, but has not acknowledged a waiting message for 20 s";
            } else {
                finding.cause += fmt::format("{} {} behind, and can lose its backlog above {}",
                                             item.is_stalled ? "has stalled" : "is",
                                             format_size(item.bytes), limit);
            }
            add(std::move(finding));
        }
        // The other half covers the segments around the backlog, and the reserve of the disk.
        const uint64_t room = status_.ledger.bytes + status_.ledger.disk_free_bytes;
        const bool has_subscribers =
            status_.backlog.bytes ||
            status_.application.kind == status::ApplicationKind::subscribers;
        if (has_subscribers && status_.ledger.disk_free_bytes && room / 2 < limit_bytes)
            add({"subscriber-backlog",
                 warning,
                 "The disk of $NODES is too small for a backlog of " + limit + " in $GROUPS",
                 "Provide twice that space for each ledger, or lower backlog_limit_bytes",
                 {status_.node}});
    }

    // ---- The network

    void check_network() {
        // A node outside the view is reported as missing instead.
        for (const status::Link& link : find_broken_links(status_))
            report_broken_link(status_.node, link.node, link.reason);
        for (const auto& [from, to] : status_.dead_paths) report_broken_link(from, to, "");
        for (const status::Link& link : status_.links)
            if (link.has_small_packets)
                add({"path-mtu",
                     advice,
                     "The network drops packets of over 1,200 bytes on the path to $NODES",
                     "Find the limit with 'ping -M do -s 1400', and lower the interface's MTU and "
                     "corosync's netmtu",
                     {link.node}});
        if (status_.view.changes >= kUnstableRingChanges)
            add({"network-unstable", advice,
                 fmt::format("corosync's membership has changed {} times in the last minute",
                             status_.view.changes),
                 "See in corosync's log which node keeps leaving, and check its cable, its switch "
                 "port and its load"});
    }

    void report_broken_link(uint32_t from, uint32_t to, const std::string& reason) {
        const status::Nodes ends{std::min(from, to), std::max(from, to)};
        for (const status::Participant& voter : status_.voters)
            if (voter.health == Health::silent && status::has_node(ends, voter.node)) return;
        for (const Finding& finding : found_)
            if (finding.id == "no-connection" && finding.nodes == ends) return;
        add({"no-connection", warning,
             fmt::format("assentd has no TCP connection between {}{}", describe_nodes(names_, ends),
                         reason.empty() ? "" : " (" + reason + ")"),
             "Check that its port (5407) is open, and that it responds at both ends", ends});
    }

    // ---- Arbiters

    void check_arbiters() {
        const std::vector<status::Arbiter>& arbiters = status_.arbiters;
        for (const status::Arbiter& arbiter : arbiters)
            check_arbiter(arbiter, rate_unusable_arbiter(status_));
        for (const Status& peer : facts_.peer_groups)
            if (peer.group == status_.group) check_arbiters_of(peer);
        if (arbiters.empty() && count_nodes() == 2 && !status_.voters.empty() &&
            !is_known("quorum-unsupported"))
            add({"no-arbiters", advice,
                 "The cluster has two nodes and no arbiter, so the loss of either stops all writes",
                 "See \"Two nodes\" in the runbook"});
    }

    static Severity rate_unusable_arbiter(const Status& view) {
        const size_t usable_count =
            std::ranges::count_if(view.arbiters, &status::Arbiter::can_store);
        return 2 * usable_count > view.arbiters.size() ? advice : warning;
    }

    // A node that cannot reach an arbiter cannot send it a verdict, so this node reports the fault.
    void check_arbiters_of(const Status& peer) {
        for (const status::Arbiter& own : status_.arbiters) {
            const auto seen =
                std::ranges::find(peer.arbiters, own.address, &status::Arbiter::address);
            if (own.can_store && !status::has_node(own.running_nodes, peer.node) &&
                seen != peer.arbiters.end() && !seen->is_reachable)
                add({"arbiter-missing",
                     rate_unusable_arbiter(peer),
                     fmt::format("The arbiter {} is unreachable from $NODES", own.address),
                     "Run 'assentctl status' there to see the reason",
                     {peer.node}});
        }
    }

    // `if_unusable` is the severity of an arbiter that cannot vote.
    void check_arbiter(const status::Arbiter& arbiter, Severity if_unusable) {
        const auto report = [&](const char* id, Severity severity, const std::string& predicate,
                                std::string remedy) {
            add({id, severity, fmt::format("The arbiter {} {}", arbiter.address, predicate),
                 std::move(remedy)});
        };
        const char* const stop_clone =
            "Disconnect the clone from the arbiter; see assent-arbiterd(8)";
        if (!arbiter.refused_clones.empty())
            report("arbiter-refuses-clone", warning,
                   "refuses a clone of this cluster at " + arbiter.refused_clones, stop_clone);
        if (!arbiter.duplicate_of.empty()) {
            if (arbiter.address < arbiter.duplicate_of)
                report("arbiter-duplicate", warning,
                       fmt::format("is the same as {}, so the two count only once",
                                   arbiter.duplicate_of),
                       "Remove one address, or delete the state of a cloned arbiter; see "
                       "assent-arbiterd(8)");
        } else if (arbiter.refuses_this_node_as_clone) {
            report("arbiter-refuses-clone", warning,
                   "refuses this node as a clone of another cluster", stop_clone);
        } else if (arbiter.rejects_key) {
            report("arbiter-lacks-key", if_unusable,
                   "is running, but rejects this cluster's key, probably because it has lost its "
                   "state",
                   "Add it again; see \"Two nodes\" in the runbook");
        } else if (!arbiter.refusal.empty()) {
            report("arbiter-missing", if_unusable, "is running, but unusable: " + arbiter.refusal,
                   "Remove that cause, after which the node connects by itself");
        } else if (!arbiter.is_reachable) {
            report("arbiter-missing", if_unusable,
                   "is unreachable from " + names_.describe(status_.node),
                   "Start assent-arbiterd on its host, and check that its port (5409) is open");
        } else if (arbiter.has_retired_group) {
            report(
                "arbiter-retired", warning,
                "no longer votes for $GROUPS, because of a restore or a recovery on another host",
                "See \"Another host has replaced a group\" in the runbook");
        } else if (!arbiter.problem.empty() && !is_known("arbiter-on-node")) {
            report("arbiter-disk", if_unusable, "may be unable to store a vote: " + arbiter.problem,
                   "Check the disk and its free space on that host");
        }
    }

    // ---- Participants

    void check_participant(const Participant& participant) {
        using Kind = ParticipantCondition::Kind;
        const status::Nodes self{participant.node};
        const Kind kind = classify_participant(participant).kind;
        if (kind == Kind::unreachable || participant.health == Health::silent)
            return report_absence(participant);
        if (is_known("disk-hung", participant.node)) return;
        if (participant.disk == status::DiskState::nearly_full)
            add({"disk-full", warning, "The disk or a ledger's quota is nearly full on $NODES",
                 "Free space in /var/lib/assent, or see \"A disk is full\" in the runbook", self});
        else if (const Status* own = find_own_status(participant.node);
                 own && !own->application.rebuild_error.empty())
            add(quote_message({"rebuild-failing", warning,
                               "$NODES cannot rebuild its copy of $GROUPS",
                               "Remove the cause. assentd repeats the attempt by itself", self},
                              own->application.rebuild_error));
        else if (kind == Kind::unhealthy)
            report_unhealthy_participant(participant);
        else if (kind == Kind::catching_up ||
                 (participant.is_voter && status_.master && !status_.in_sync.empty() &&
                  !status::has_node(status_.in_sync, participant.node)))
            add({"catching-up", advice,
                 fmt::format("The copy of $GROUPS on $NODES is {}{}",
                             participant.loading ? "receiving a snapshot" : "catching up",
                             participant.seconds_left > 0u
                                 ? ", and needs about " + format_age(*participant.seconds_left)
                                 : ""),
                 "Keep the other nodes running, and follow the progress with '$CTL status'", self});
        const bool is_bottleneck =
            status_.bottleneck && status_.bottleneck->node == participant.node;
        if (participant.disk == status::DiskState::slow)
            add({"node-slow", advice,
                 fmt::format("The disk of $NODES needs {} ms for a sync, which is much longer than "
                             "on the other nodes{}",
                             participant.sync_us / 1000,
                             is_bottleneck ? ", so $NODES is delaying writes" : ""),
                 "Check its load with 'iostat -x 1', and its health with smartctl", self});
        else if (is_bottleneck)
            add({"node-slow", advice,
                 "$NODES is delaying writes to $GROUPS: " + status_.bottleneck->reason,
                 "See \"The cluster is slow\" in the runbook", self});
        if (participant.packet_loss_percent)
            add({"network-unstable", advice,
                 fmt::format(
                     "{} % of the requests from $NODES to the arbiters need a retransmission",
                     participant.packet_loss_percent),
                 "Check the cable, the switch port and the error counters of 'ip -s link'", self});
    }

    bool was_drained(uint32_t node) const {
        return std::ranges::any_of(facts_.reports.lost_hosts(), [node](const pb::Host& host) {
            return host.node() == node && host.is_drained();
        });
    }

    void report_absence(const Participant& participant) {
        const uint32_t node = participant.node;
        const std::string name = names_.describe(node);
        const uint64_t since_ms = facts_.find_loss_time_ms(node);
        const std::string duration = since_ms && since_ms <= facts_.now_ms
                                         ? " for " + format_age((facts_.now_ms - since_ms) / 1000)
                                         : "";
        const char* const verb = duration.empty() ? "is" : "has been";
        Finding finding{"node-missing", participant.is_voter ? warning : advice};
        finding.nodes = {node};
        if (node == status_.node || node == status_.foreign_node || is_known("no-corosync", node))
            return;
        if (participant.is_present) {
            finding.cause = fmt::format("assentd on {} does not respond", name);
            finding.remedy = "Check that host's load, and run 'assentctl status' there";
        } else if (!facts_.find_host(node) && facts_.find_listed_node(node).is_in_ring()) {
            finding.cause = fmt::format("assentd on {} {} stopped{}", name, verb, duration);
            finding.remedy = "Run 'systemctl start assentd' there";
        } else if (!facts_.find_host(node) && is_seen_by_arbiter(status_, node)) {
            finding.cause =
                fmt::format("{} {} cut off from this node{}, although it reaches the arbiter", name,
                            verb, duration);
            finding.remedy = "Repair the network between the nodes";
        } else if (!facts_.find_host(node)) {
            // A node that cannot write may be the one that is cut off.
            finding.cause = fmt::format("{} {} {}{}", name, verb,
                                        status_.can_write ? "offline" : "unreachable", duration);
            finding.remedy = was_drained(node)
                                 ? "It was drained, so start it when its maintenance is finished"
                                 : "Start it, or see \"Replace a node\" in the runbook";
        } else if (facts_.check && !facts_.find_listed_node(node).is_in_ring()) {
            finding.cause = fmt::format("corosync cannot reach the running host {}", name);
            finding.remedy =
                "Check that corosync runs there, and check its UDP port (5405) and its "
                "authkey at both ends";
        } else {
            finding.cause =
                fmt::format("assentd on {} is running, but has not joined $GROUPS", name);
            finding.remedy = "Run 'assentctl status' there";
        }
        add(std::move(finding));
    }

    // Only a participant's own status has its reasons.
    const Status* find_own_status(uint32_t node) const {
        for (const Status& other : facts_.peer_groups)
            if (other.node == node && other.group == status_.group) return &other;
        return node == status_.node ? &status_ : nullptr;
    }

    void report_unhealthy_participant(const Participant& participant) {
        const Health health = participant.health;
        if (health == Health::no_link)
            return report_broken_link(participant.node,
                                      status_.master ? status_.master : status_.node, "");
        if (health == Health::unknown || health == Health::diverged) return;
        const Status* own = find_own_status(participant.node);
        if (own && own->application.awaits_import) return;
        const bool has_reason =
            own && own->application.state == health && !own->application.reason.empty();
        // A client can cause rejections with invalid writes.
        const bool is_serving = health == Health::rejecting || health == Health::slow;
        add(quote_message({"node-unhealthy",
                           is_serving || !participant.is_voter ? advice : warning,
                           is_serving ? "The copy of $GROUPS on $NODES is impaired"
                                      : "$NODES cannot serve $GROUPS",
                           health == Health::absent
                               ? "Start the application there"
                               : "Read the logs of the application and of assentd there",
                           {participant.node}},
                          has_reason ? own->application.reason
                                     : classify_participant(participant).label));
    }

    // Reports nodes in the nodelist that are not voters, for example because they are catching up.
    void check_non_voters() {
        // An interrupted restore leaves a group without voters.
        if (status_.voters.empty() && status_.is_restoring) {
            for (Participant participant; const auto& entry : names_.nodes) {
                participant.node = entry.node;
                participant.is_voter = true;
                if (!facts_.find_host(entry.node)) report_absence(participant);
            }
        }
        if (status_.voters.empty()) return;
        status::Nodes non_voters;
        bool is_any_absent = false;
        for (const auto& [node, name] : names_.nodes) {
            if (std::ranges::count(status_.voters, node, &status::Participant::node) ||
                !facts_.find_listed_node(node).has_votes())
                continue;
            non_voters.push_back(node);
            is_any_absent |= !facts_.find_host(node);
        }
        if (non_voters.empty()) return;
        add({"non-voters",
             2 * non_voters.size() >= count_nodes() || is_any_absent ? warning : advice,
             "The voters of $GROUPS do not include $NODES, so fewer nodes confirm the writes",
             is_any_absent ? "Start assentd there, or run 'assentctl cluster join' on a new host"
                           : "Run '$CTL status' on the master to see what the change waits for",
             non_voters});
    }

    // ---- The quorum

    // Makes sure that a group that cannot survive another failure has at least a warning.
    void check_fault_tolerance() {
        if (status_.in_sync_for_all_groups == status::Nodes())
            return add({"no-fault-tolerance", warning,
                        "No node is in sync for all groups, so none could continue alone",
                        "Start assentd and all applications on all nodes, and let them catch up"});
        if (status_.tolerated_failures || status_.critical_nodes.empty() ||
            count_nodes() < (status_.arbiters.empty() ? 3u : 2u))
            return;
        const auto is_arbiter_warning = [](const Finding& finding) {
            return finding.id.starts_with("arbiter-") && finding.severity == warning;
        };
        for (const char* id : {"no-corosync", "disk-hung", "device-silent", "arbiter-on-node"})
            if (is_known(id)) return;
        if (escalate({"node-unhealthy", "disk-full", "no-connection", "diverged", "non-voters"},
                     warning) ||
            std::ranges::any_of(found_, is_absent_voter) ||
            std::ranges::any_of(found_, is_arbiter_warning) || escalate({"catching-up"}, warning))
            return;
        add({"no-fault-tolerance", warning,
             status_.tolerance_reason.empty()
                 ? "No write to $GROUPS can be confirmed without " +
                       describe_nodes(names_, status_.critical_nodes)
                 : "Another failure would stop writes to $GROUPS, because " +
                       status_.tolerance_reason,
             status_.tolerance_reason.empty()
                 ? "Compare the votes and the progress of the nodes in '$CTL status'"
                 : "Run 'assentctl status' on the other nodes"});
    }

    // Removes the findings of this group's absent voters, and returns their causes in one finding.
    std::optional<Finding> take_absent_voters() {
        std::optional<Finding> taken;
        Words causes;
        for (const Finding& finding : found_) {
            if (!is_absent_voter(finding)) continue;
            if (!taken) taken = Finding{.remedy = finding.remedy};
            taken->nodes.push_back(finding.nodes.front());
            causes.push_back(finding.cause);
        }
        std::erase_if(found_, is_absent_voter);
        if (taken) taken->cause = join_list(causes);
        return taken;
    }

    // The finding absorbs those of the absent voters, so that the cause appears once.
    void explain_refused_writes() {
        const bool is_settings = status_.group == kSettingsGroup;
        const Severity severity = is_settings ? warning : outage;
        Finding finding{"no-writes", severity,
                        names_.describe(status_.node) + " cannot write to $GROUPS",
                        "Wait a moment, and then see '$CTL status'"};
        std::string detail, remedy;
        switch (status_.cause) {
            case ASSENT_CAUSE_AWAITING_VOTERS_AFTER_BOOT:
            case ASSENT_CAUSE_VOTERS_BOOTING:
            case ASSENT_CAUSE_ARBITERS_BOOTING:
                detail = ", and a host that has just booted first waits for all nodes";
                remedy = "Start $NODES, or wait until startup_wait_ms has passed";
                break;
            case ASSENT_CAUSE_IN_SYNC_NODES_MISSING:
                detail = ", and no reachable node has the latest writes";
                break;
            case ASSENT_CAUSE_ARBITERS_UNREACHABLE:
                detail = ", and no majority of the arbiters responds";
                break;
            case ASSENT_CAUSE_NOT_QUORATE: detail = ", which leaves corosync without quorum"; break;
            case ASSENT_CAUSE_NO_MAJORITY:
            case ASSENT_CAUSE_MAJORITY_UNRESPONSIVE: detail = ", which leaves no majority"; break;
            case ASSENT_CAUSE_DISKS_FULL:
            case ASSENT_CAUSE_MASTER_DISK_FULL:
            case ASSENT_CAUSE_NO_MASTER_DISKS_FULL:
                if (escalate({"disk-full"}, severity)) return;
                break;
            case ASSENT_CAUSE_NO_CONNECTION:
                if (escalate({"no-connection"}, severity)) return;
                break;
            case ASSENT_CAUSE_APPLICATIONS_UNAVAILABLE:
            case ASSENT_CAUSE_MASTER_APPLICATION_UNAVAILABLE:
                if (!has_rejecting_voter() && escalate({"node-unhealthy"}, severity)) return;
                break;
            default: break;
        }
        if (status_.lacks_confirmed_writes) return;
        // This node's corosync hangs, so the absence of the other nodes is only a symptom.
        if (is_known("no-corosync", status_.node)) {
            take_absent_voters();
            return add({"no-writes", severity, finding.cause + " without corosync",
                        "Restart corosync if it remains unresponsive"});
        }
        const bool is_outage_known = has_finding(known_, "no-writes");
        const auto absent =
            detail.empty() && !is_outage_known ? std::nullopt : take_absent_voters();
        if (!absent || detail.empty()) return add(quote_message(finding, status_.reason));
        const bool is_offline = std::ranges::any_of(absent->nodes, [this](uint32_t node) {
            return !facts_.find_host(node) && !facts_.find_listed_node(node).is_in_ring() &&
                   !is_seen_by_arbiter(status_, node);
        });
        finding.cause += ", because " + absent->cause + detail;
        finding.remedy = !remedy.empty() ? remedy
                         : is_offline
                             ? "Check this host's network, and start $NODES. Only after a "
                               "permanent loss, see \"The majority is lost\" in the runbook"
                             : absent->remedy;
        finding.nodes = absent->nodes;
        add(std::move(finding));
    }

    // Such a voter can leave a write pending, which only assentd's reason explains.
    bool has_rejecting_voter() const {
        return std::ranges::contains(status_.voters, Health::rejecting,
                                     &status::Participant::health);
    }

    const Status& status_;
    const Facts& facts_;
    const Findings& known_;
    const status::Names names_;
    Findings found_;
};

}  // namespace

Findings find_group_problems(const Status& status, const Facts& facts, const Findings& known) {
    return GroupRules(status, facts, known).run();
}

ParticipantCondition classify_participant(const status::Participant& participant) {
    using Kind = ParticipantCondition::Kind;
    const Health health = participant.health;
    const std::string name = to_string(health);
    if (!participant.is_present) return {Kind::unreachable, "unreachable"};
    const bool is_reducing_lag = health == Health::healthy && participant.seconds_left > 0u;
    if (participant.loading || health == Health::behind || health == Health::loading ||
        is_reducing_lag)
        return {Kind::catching_up, "catching up"};
    if (health == Health::healthy) return {Kind::healthy, name};
    if (health == Health::absent) return {Kind::unhealthy, "no application"};
    if (health == Health::no_link) return {Kind::unhealthy, "no connection"};
    return {Kind::unhealthy, health < Health::offline ? "application " + name : name};
}

}  // namespace assent::diagnosis
