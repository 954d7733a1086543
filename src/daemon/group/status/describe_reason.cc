// Formats the core's reasons as messages for the status output, the log and error replies.
#include "daemon/group/status/descriptions.h"

#include <fmt/ranges.h>

#include "consensus/core/text.h"

namespace assent {

namespace {

constexpr const char* kRecoverHint =
    ". Waiting cannot help, so run 'assentctl repair recover --dry-run'";
constexpr const char* kWritesResumeHint = "writes will resume as soon as space is available";
constexpr const char* kFixNodelistHint =
    "corosync is not quorate. If 'assentctl repair recover' cannot lower its quorum, remove the "
    "lost nodes and any quorum device from corosync.conf, and run 'corosync-cfgtool -R'";

std::string describe_startup_wait(const Reason& reason) {
    if (reason.nodes.empty())
        return fmt::format(
            "no master: this node has booted and knows of no other voter. It waits for at most {} "
            "more seconds, in case its disk was reverted to a time before other nodes joined",
            reason.number);
    return fmt::format(
        "no master: this node has booted, and cannot rule out that its disk has lost writes. It "
        "waits for {:node} for at most {} more seconds",
        fmt::join(reason.nodes, ", "), reason.number);
}

std::string describe_missing_entries(const Reason& reason) {
    const std::string positions =
        reason.positions.size() < 2
            ? ""
            : fmt::format(" up to {}, but this ledger has them only up to {}",
                          to_string(reason.positions[0]), to_string(reason.positions[1]));
    const std::string remedy =
        reason.node
            ? fmt::format(
                  "Those writes are on {:node}, which cannot be elected because this ledger has "
                  "other writes. Run 'assentctl repair recover --dry-run' there to keep "
                  "its history, or 'assentctl repair accept-loss --yes' here to give it up",
                  reason.node)
            : "Start the nodes that have those writes. If no copy is left, run 'assentctl "
              "repair accept-loss --yes' to continue without them. That command explains "
              "what to do if no quorum is left";
    return fmt::format(
        "no master: a disk was reverted or damaged. The group has confirmed writes{}. {}",
        positions.empty() ? " that this ledger lacks" : positions, remedy);
}

std::string describe_recorded_losses(const Reason& reason) {
    std::vector<std::string> positions;
    positions.reserve(reason.positions.size());
    for (const Position& position : reason.positions) positions.push_back(to_string(position));
    return fmt::format(
        "the group has lost the confirmed writes up to {}. 'assentctl check' shows where a copy "
        "may be. Accepting the loss clears that finding",
        fmt::join(positions, " and "));
}

// Lists the nodes with their problems, for example "node 2 (hung), node 3 (behind)".
std::string describe_problems(const Reason& reason) {
    std::vector<std::string> items;
    items.reserve(reason.problems.size());
    for (const NodeProblem& problem : reason.problems)
        items.push_back(fmt::format("{:node} ({})", problem.node, to_string(problem)));
    return fmt::to_string(fmt::join(items, ", "));
}

// Concatenates the descriptions of the nested reasons, each preceded by `prefix`.
std::string describe_details(const Reason& reason, const char* prefix = "") {
    std::string text;
    for (const Reason& detail : reason.details) text += prefix + describe(detail);
    return text;
}

std::string name_at(const Reason& reason, size_t i) {
    return i < reason.names.size() ? reason.names[i] : std::string();
}

Position position_at(const Reason& reason, size_t i) {
    return i < reason.positions.size() ? reason.positions[i] : Position();
}

std::string describe_missing_in_sync_nodes(const Reason& reason) {
    const bool is_single = reason.nodes.size() == 1;
    return fmt::format("{} {} the latest confirmed writes: start {}", describe(reason.nodes),
                       is_single ? "has" : "have", is_single ? "that node" : "one of them");
}

// assentd cannot know whether an absent node will return, so it suggests a recovery only if no such
// node is left.
std::string advise_about_voters(const Reason& reason) {
    std::vector<NodeId> absent = reason.nodes;
    for (const NodeProblem& problem : reason.problems) {
        if (problem.kind == ProblemKind::absent || problem.kind == ProblemKind::unresponsive)
            absent.push_back(problem.node);
    }
    return absent.empty() ? kRecoverHint : ". Start or reconnect " + describe(absent);
}

// Describes why there is no view, no cluster or no master. Like the other describe_*_reason()
// functions, returns an empty string for a code of another category.
std::string describe_cluster_reason(const Reason& reason) {
    switch (reason.code) {
        case ReasonCode::no_view: return "corosync is unavailable: no membership view";
        case ReasonCode::not_quorate:
            return "corosync is not quorate" + describe_details(reason, "; ");
        case ReasonCode::other_has_ledger:
            return fmt::format(
                "this node's ledger is empty, but {0:node} already has a ledger, which must be "
                "kept. {1}This node will join as soon as there is a master. If no master is "
                "elected, run 'assentctl status' on {0:node}",
                reason.node,
                reason.number ? ""
                              : "That node is missing from the local corosync nodelist: add it, "
                                "and then run 'corosync-cfgtool -R'. ");
        case ReasonCode::not_bootstrapped:
            if (reason.number)
                return "the new cluster starts when all nodes have joined. For each remaining "
                       "node, "
                       "run 'assentctl cluster token' here and 'assentctl cluster join TOKEN' "
                       "there";
            return "this node has no data for the group. Set up a new node with 'assentctl cluster "
                   "join' or 'cluster create', or run 'assentctl repair bootstrap' after a manual "
                   "setup. If the group has existed before, check that the data volumes are "
                   "mounted, or restore a backup" +
                   describe_details(reason, "; ");
        case ReasonCode::awaiting_restore:
            if (reason.node)
                return fmt::format(
                    "a restore on {:node} has stopped writes. They resume within 5 s if that "
                    "command ends",
                    reason.node);
            if (reason.number)
                return fmt::format(
                    "the restored group needs {} voters before it accepts writes. Start assentd "
                    "and the application on the other nodes, or repeat the restore",
                    reason.number);
            return "a restore has set this node's data aside. If 'assentctl restore' is no longer "
                   "running, run it again";
        case ReasonCode::data_quarantined:
            return "this node's data was quarantined in favor of the other nodes' data. Start "
                   "assentd on those nodes so that this node can join them. Run 'assentctl "
                   "repair bootstrap' to start without data only if those nodes are permanently "
                   "lost";
        case ReasonCode::awaiting_bootstrap:
            return fmt::format(
                "the first start requires assentd to be running on all {} nodes of corosync's "
                "nodelist at the same time, with identical nodelists and empty ledgers{}{}",
                reason.number, reason.problems.empty() ? "" : ": ", describe_problems(reason));
        case ReasonCode::foreign_cluster:
            return fmt::format(
                "{:node} has an unrelated history, because the group was bootstrapped, restored or "
                "recovered separately there. Compare 'assentctl status -g GROUP' "
                "on both nodes before you remove anything. If you are sure that a node's data is "
                "not needed, move its state directory aside",
                reason.node);
        case ReasonCode::removed_from_nodelist:
            return "this node was removed from corosync's nodelist, and the other nodes may "
                   "continue without it. Stop assentd and corosync on this node, or add it back to "
                   "the nodelist on all nodes";
        case ReasonCode::arbiters_not_usable:
            return fmt::format("{} cannot reach enough usable arbiters", describe(reason.nodes));
        case ReasonCode::in_sync_set_not_recorded:
            return "the arbiters have not recorded the in-sync set yet";
        case ReasonCode::votes_restricted:
            return fmt::format("{} must first catch up after a boot or a rollback",
                               describe(reason.nodes));
        case ReasonCode::arbiters_unreachable:
            return "too few arbiters are reachable, and too few nodes are present to continue "
                   "without the arbiters. Start or reconnect the missing hosts";
        case ReasonCode::in_sync_nodes_missing:
            if (reason.number)
                return fmt::format("the latest confirmed writes were lost with the data of {}{}",
                                   describe(reason.nodes), kRecoverHint);
            return describe_missing_in_sync_nodes(reason);
        case ReasonCode::no_majority:
            return fmt::format("no majority of the voters is present: {}{}",
                               describe_problems(reason),
                               reason.details.empty()
                                   ? advise_about_voters(reason)
                                   : describe_details(reason) +
                                         ". If a removed node is permanently lost, run "
                                         "'assentctl repair recover --dry-run'");
        case ReasonCode::unlisted_voters:
            return fmt::format(
                "; voters that are no longer in corosync's nodelist: {}. {}",
                join_node_names(reason.nodes, ", "),
                reason.nodes.size() == 1 && reason.number == 2
                    ? "Add the node back and start it. To remove one of two nodes, first give the "
                      "other node quorum_votes: 2"
                    : "Add them back, start them, and then remove one node at a time");
        case ReasonCode::master_diverged:
            return fmt::format(
                "this ledger and the ledger of master {} have different confirmed entries, because "
                "a disk was restored. This node will quarantine its data if a majority of the "
                "voters follows that master. Otherwise, you must choose which history to keep (see "
                "assentd(8))",
                reason.node);
        case ReasonCode::no_connection:
            return fmt::format(
                "no connection between this node and the master, {:node}: check that assent's TCP "
                "port is open in both directions and that 'port' is the same on both nodes",
                reason.node);
        case ReasonCode::master_just_elected:
            return fmt::format("the master, {:node}, has just been elected and is not ready yet",
                               reason.node);
        case ReasonCode::histories_diverged:
            return fmt::format(
                "no master: after a disk was restored, there are two histories, and each has "
                "confirmed writes that are missing from the other: {}. Run 'assentctl repair "
                "recover --dry-run' to compare them",
                describe_problems(reason));
        case ReasonCode::rollback_needs_all_nodes:
            return fmt::format(
                "no master: a ledger was rolled back, so an election requires all nodes to be "
                "present: {}{}",
                describe_problems(reason), advise_about_voters(reason));
        case ReasonCode::ledger_empty:
            return "this node has joined the group but has no ledger entries yet, and is waiting "
                   "for a node that has them. If no node in corosync's nodelist has any, as "
                   "'assentctl debug ledger status' shows, restore a backup. If the group's first "
                   "start was interrupted, move its directories aside instead, and restart all "
                   "nodes";
        case ReasonCode::majority_unresponsive:
            return "no master, and no majority of the voters is responding: " +
                   describe_problems(reason);
        case ReasonCode::no_master_disks_full: return "no master, and " + describe_details(reason);
        case ReasonCode::rollback_awaits_master:
            return "no master known, and this ledger was rolled back (by a restored backup or a VM "
                   "snapshot): this node will vote again once it has caught up with a master, or "
                   "once all voters are present";
        case ReasonCode::non_voter_is_ahead:
            return fmt::format(
                "no master: {:node} has the most recent ledger but is not a voter. This can happen "
                "after a restore from backup. Run 'assentctl repair recover --dry-run' on that "
                "node",
                reason.node);
        case ReasonCode::awaiting_voters_after_boot: return describe_startup_wait(reason);
        case ReasonCode::voters_booting:
            return fmt::format(
                "no master: {} booted and is waiting for the absent voters before it trusts its "
                "disk. Start the other nodes, or see 'assentctl status' there",
                describe(reason.nodes));
        case ReasonCode::arbiters_booting:
            return "the arbiters have just started, and do not trust their disks until a master "
                   "has verified their records or startup_wait_ms has passed. Start the other "
                   "nodes, or wait";
        case ReasonCode::confirmed_entries_missing: return describe_missing_entries(reason);
        case ReasonCode::election_in_progress:
            return "no master: this node has started an election";
        case ReasonCode::no_master: return "no master known";
        default: return {};
    }
}

// Describes why an existing master does not accept writes.
std::string describe_master_reason(const Reason& reason) {
    switch (reason.code) {
        case ReasonCode::disks_full:
            return fmt::format(
                "no disk space: too many nodes have a nearly full disk or have reached the ledger "
                "quota ({}); {}",
                join_node_names(reason.nodes, ", "), kWritesResumeHint);
        case ReasonCode::master_disk_full:
            return fmt::format(
                "no disk space: the master, {:node}, has a nearly full disk or has reached the "
                "ledger quota, and no other node can take over; {}",
                reason.node, kWritesResumeHint);
        case ReasonCode::applications_unavailable:
            return fmt::format("no majority of the applications accepts writes: {}{}",
                               describe_problems(reason), describe_details(reason, "; "));
        case ReasonCode::write_in_doubt:
            if (!reason.positions.empty())
                return fmt::format(
                    "the write at index {} was decided before disks were reverted, and is now "
                    "rejected. Start all nodes. If the write stays pending, run 'assentctl repair "
                    "accept-loss --yes' so that it can be cancelled",
                    reason.number);
            return fmt::format(
                "the write at index {} may have been confirmed by an earlier master, so it cannot "
                "be cancelled. It will remain pending until one of the rejecting applications "
                "accepts it, or until an offline application that previously accepted it "
                "reconnects",
                reason.number);
        case ReasonCode::epoch_not_confirmed:
            return "this master's EPOCH entry is not confirmed yet: a majority must store it first";
        case ReasonCode::handover_in_progress: return "mastership is being handed over";
        case ReasonCode::all_writes_rejected:
            return "the applications rejected every write in the last minute; the writes were "
                   "cancelled, and the reasons were returned to the clients";
        case ReasonCode::master_application_unavailable:
            return fmt::format("the application of the master, {:node}, is not responding: {}",
                               reason.node,
                               reason.problems.empty() ? "" : to_string(reason.problems.front()));
        default: return {};
    }
}

// Describes a membership change or the condition that it is waiting for. The status output shows
// these clauses after the affected node.
std::string describe_membership_reason(const Reason& reason) {
    switch (reason.code) {
        case ReasonCode::adding_voter: return "becomes a voter";
        case ReasonCode::replacing_ledger: return "its new ledger replaces the lost ledger";
        case ReasonCode::removing_voter: return "is being removed from the voters";
        case ReasonCode::changing_voters:
            return fmt::format("the voters are changing from {} to {}", name_at(reason, 0),
                               name_at(reason, 1));
        case ReasonCode::joint_config_active:
            return fmt::format("joint configuration of the old voters {} and the new voters {}",
                               name_at(reason, 0), name_at(reason, 1));
        case ReasonCode::finalizing_voters:
            return fmt::format("the voters are changing to {}", name_at(reason, 0));
        case ReasonCode::node_offline: return "the node is offline";
        case ReasonCode::foreign_ledger:
            return "the node's ledger has an unrelated history: run 'assentctl status' on that "
                   "node for details";
        case ReasonCode::node_catching_up: return "the node must catch up";
        case ReasonCode::node_unhealthy:
            return fmt::format("the node is not healthy ({})",
                               reason.problems.empty() ? "unknown cause"
                                                       : to_string(reason.problems.front()));
        case ReasonCode::new_voters_catching_up: return "the new voters must catch up";
        case ReasonCode::nodelist_mismatch:
            return fmt::format(
                "{:node} has a different nodelist: check that its corosync.conf is identical and "
                "has been reloaded",
                reason.node);
        case ReasonCode::arbiters_missing:
            return fmt::format("the arbiters must be reachable: no response from {}",
                               fmt::join(reason.names, ", "));
        case ReasonCode::awaiting_joint_majority:
            return "majorities of both the old and the new voters must store the change";
        case ReasonCode::awaiting_in_sync_record: return "the arbiters must record the in-sync set";
        case ReasonCode::awaiting_majority: return "a majority must store the change";
        case ReasonCode::new_voters_not_ready:
            return "a majority of the new voters must accept writes";
        default: return {};
    }
}

std::string describe_voter_count(uint64_t count) {
    return fmt::format("{} {}", count, count == 1 ? "voter" : "voters");
}

// Returns the output of 'assentctl repair recover --dry-run', with one labelled item per line.
std::string describe_recovery_plan(const Reason& reason) {
    std::string warnings, alternative, undecided;
    bool has_arbiters = false;
    for (const Reason& detail : reason.details) {
        if (detail.code == ReasonCode::in_sync_nodes_missing) {
            alternative = "\nbefore you recover: " + describe_missing_in_sync_nodes(detail);
        } else if (detail.code == ReasonCode::plan_undecided_entries) {
            undecided = "; " + describe(detail);
        } else if (detail.code == ReasonCode::plan_arbiters) {
            has_arbiters = true;
        } else if (detail.code != ReasonCode::fix_nodelist) {
            warnings += "\nwarning: " + describe(detail);
        }
    }
    std::string plan = fmt::format("no majority of the voters is present: {}{}",
                                   describe_problems(reason), alternative);
    plan += fmt::format("\nkept: all of this node's ledger, up to entry {}{}{}", reason.number,
                        undecided, warnings);
    plan +=
        "\nlost: everything that the other nodes confirmed after that entry; this node cannot "
        "determine how much data that is";
    plan +=
        "\ncompared: only the nodes that are present. If the disk of another node has survived, it "
        "may have more entries: start corosync and assentd on that node first";
    plan +=
        "\nfirst: make sure that assentd never starts again on the abandoned nodes, because "
        "together they could continue the old history";
    if (has_arbiters)
        plan +=
            "; until the arbiters learn of the new history, even a single abandoned node could do "
            "so";
    return plan;
}

// Describes the result of a bootstrap or recovery request.
std::string describe_recovery_reason(const Reason& reason) {
    switch (reason.code) {
        case ReasonCode::bootstrap_in_progress: return "the group is already being bootstrapped";
        case ReasonCode::history_started:
            return fmt::format(
                "the group has started a new history, whose fencing numbers exceed {}",
                reason.number);
        case ReasonCode::losses_recorded: return describe_recorded_losses(reason);
        case ReasonCode::no_loss: return "the group has no unacknowledged loss";
        case ReasonCode::loss_accepted:
            return "the loss is acknowledged, and the group continues without those writes";
        case ReasonCode::accept_loss_elsewhere:
            return fmt::format(
                "{:node} has a more recent ledger than this node. Run the command there, so that "
                "fewer writes are lost",
                reason.node);
        case ReasonCode::skip_stored:
            return fmt::format(
                "all replicas will skip {}. Start the applications that have stopped",
                fmt::join(reason.names, ", "));
        case ReasonCode::skip_target_undecided:
            return fmt::format(
                "there is no confirmed write at index {}. 'assentctl status' names the write at "
                "which an application has stopped",
                reason.number);
        case ReasonCode::bootstrapped:
            return "the group was bootstrapped with " + describe_voter_count(reason.number);
        case ReasonCode::cluster_recovered:
            return "the group was recovered with a new history and " +
                   describe_voter_count(reason.number);
        case ReasonCode::cluster_exists: return "the group already exists: nothing was changed";
        case ReasonCode::bootstrap_needs_force:
            return describe_details(reason) +
                   ". Use --force to bootstrap with the nodes that are present, but only if no "
                   "other node has ever stored data for this group. Otherwise, you will end up "
                   "with two histories";
        case ReasonCode::fix_nodelist: return kFixNodelistHint;
        case ReasonCode::foreign_or_recovered_cluster:
            return fmt::format(
                "{:node} has an unrelated history. If that history was recovered from this one, "
                "move this node's state directory aside so that this node can join it. Otherwise, "
                "stop assentd on that node first",
                reason.node);
        case ReasonCode::other_node_is_ahead:
            return fmt::format(
                "{:node} has a more recent ledger, which ends at {} while this ledger ends at {}: "
                "run the command on that node",
                reason.node, position_at(reason, 0), position_at(reason, 1));
        case ReasonCode::node_still_in_ring:
            return fmt::format(
                "{:node} is not lost: it is running corosync, but not assentd. Start assentd on "
                "that node. To abandon the node anyway, stop its corosync first",
                reason.node);
        case ReasonCode::no_ledger: return "this node has no ledger to recover from";
        case ReasonCode::majority_not_quorate:
            return fmt::format(
                "a majority of the voters is present, which is sufficient for assent, but {}",
                kFixNodelistHint);
        case ReasonCode::diverged_master_exists:
            return fmt::format(
                "{:node} is master and has a different history than this node. If you want to keep "
                "the master's history, stop assentd on this node, move its state directory aside, "
                "and restart assentd. This node will then resynchronize from the other nodes",
                reason.node);
        case ReasonCode::master_exists:
            return fmt::format("{:node} is master: there is nothing to recover", reason.node);
        case ReasonCode::majority_present:
            return "a majority of the voters is present and can elect a master without a recovery";
        case ReasonCode::recovery_plan: return describe_recovery_plan(reason);
        case ReasonCode::plan_undecided_entries:
            return fmt::format(
                "the outcomes of the entries after {} are unknown on this node and will be decided "
                "again",
                reason.number);
        case ReasonCode::plan_incomplete_ledger:
            return "this node was still receiving the ledger and has only the first part of it";
        case ReasonCode::plan_rolled_back:
            return "this ledger was rolled back and may be missing many confirmed writes";
        case ReasonCode::plan_diverged:
            return fmt::format(
                "{:node} has a different history than this node, because disks were restored: each "
                "has writes that are missing from the other. This ledger is confirmed up to {}{}. "
                "Compare the data with 'assentctl scan --level local' on both nodes before you "
                "choose which history to keep",
                reason.node, position_at(reason, 0),
                reason.positions.size() > 1
                    ? fmt::format(", and the other ledger up to {}", position_at(reason, 1))
                    : "");
        case ReasonCode::plan_snapshot_missing:
            return fmt::format(
                "the local application is missing the state up to entry {}, because it has not "
                "received the snapshot from another node. No write can succeed without that state: "
                "run the recovery on a node that has the state, or restore a snapshot file",
                reason.number);
        default: return {};
    }
}

}  // namespace

std::string describe(const Reason& reason) {
    if (!reason) return {};
    for (const auto describe_category : {describe_cluster_reason, describe_master_reason,
                                         describe_membership_reason, describe_recovery_reason}) {
        if (std::string text = describe_category(reason); !text.empty()) return text;
    }
    return fmt::format("reason code {} is unknown to this version", unsigned(reason.code));
}

}  // namespace assent
