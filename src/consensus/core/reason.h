// Structured explanations of why an operation is not possible or what it is waiting for. The core
// produces them, and the group layer formats them as messages.
#pragma once

#include <string>
#include <vector>

#include "consensus/core/app_state.h"
#include "consensus/core/types.h"

namespace assent {

// The problem that prevents a voter from accepting a write, or a node from taking part in the
// bootstrap. The values are sent to other nodes, so a number must never be reused.
enum class ProblemKind : uint8_t {
    none = 0,
    absent = 1,
    different_ledger = 2,
    rolled_back = 3,
    diverged = 4,
    // The application accepts no writes; NodeProblem::application has its state.
    application = 5,
    unresponsive = 6,
    // The application rejects the next write to be decided.
    rejecting = 7,
    behind = 8,
    slow = 9,
    has_ledger = 10,
    nodelist_mismatch = 11,
};

struct NodeProblem {
    NodeId node;
    ProblemKind kind = ProblemKind::none;
    AppState application = AppState::healthy;
    bool operator==(const NodeProblem&) const = default;
};

// Identifies a Reason. The values are sent to other nodes, so a number must never be reused. The
// comment on each enumerator lists the fields of Reason that it uses.
enum class ReasonCode : uint8_t {
    none = 0,
    // corosync and bootstrap.
    no_view = 1,
    // details: the missing voters or arbiters.
    not_quorate = 2,
    // node: the node with a ledger; number: 1 if it is in corosync's nodelist.
    other_has_ledger = 3,
    // details: the nodes that a bootstrap would have to wait for, if any; number: 1 if
    // Options::awaits_joins is set.
    not_bootstrapped = 4,
    awaiting_restore = 39,
    data_quarantined = 5,
    // number: the size of the nodelist; problems: the nodes that are not ready.
    awaiting_bootstrap = 6,
    foreign_cluster = 7,  // node
    removed_from_nodelist = 8,
    // Reasons why there is no usable master.
    arbiters_unreachable = 10,
    // nodes: the nodes that have the most recently confirmed entries; number: 1 if the status has
    // found that all of them have lost their ledgers.
    in_sync_nodes_missing = 11,
    // problems; details: optionally unlisted_voters.
    no_majority = 12,
    // nodes: the voters that are not in the nodelist; number: the total number of voters.
    unlisted_voters = 13,
    master_diverged = 14,      // node
    no_connection = 15,        // node
    master_just_elected = 16,  // node
    histories_diverged = 17,   // problems
    // problems; nodes: the non-voters that must also be present.
    rollback_needs_all_nodes = 18,
    ledger_empty = 19,
    majority_unresponsive = 20,  // problems
    no_master_disks_full = 21,   // details: disks_full
    rollback_awaits_master = 22,
    non_voter_is_ahead = 23,  // node
    election_in_progress = 24,
    no_master = 25,
    // nodes: the voters that have not reported; number: the remaining seconds.
    awaiting_voters_after_boot = 26,
    // nodes: the voters that are still waiting for other voters.
    voters_booting = 27,
    arbiters_booting = 28,
    // node: a node that has the entries, or 0; positions: the last missing entry and the last
    // confirmed entry of this ledger. The positions are not sent to other nodes.
    confirmed_entries_missing = 29,
    // Reasons why a master accepts no writes.
    disks_full = 30,        // nodes
    master_disk_full = 31,  // node
    // problems; details: optionally write_in_doubt.
    applications_unavailable = 32,
    // number: the index of the write.
    write_in_doubt = 33,
    epoch_not_confirmed = 34,
    handover_in_progress = 35,
    all_writes_rejected = 36,
    // problems: the state of the master's application.
    master_application_unavailable = 37,
    // Reasons why the group would not survive a failure, although its voters are healthy.
    // nodes: the nodes that do not reach a majority of working arbiters.
    arbiters_not_usable = 40,
    in_sync_set_not_recorded = 41,
    // nodes: the voters whose votes are restricted until they have caught up.
    votes_restricted = 42,
    // Changes of the voters, and what they are waiting for.
    adding_voter = 50,
    replacing_ledger = 51,
    removing_voter = 52,
    // names: the old and the new voters.
    changing_voters = 53,
    // names: the old and the new voters.
    joint_config_active = 54,
    // names: the new voters.
    finalizing_voters = 55,
    node_offline = 56,
    foreign_ledger = 57,
    node_catching_up = 58,
    node_unhealthy = 59,  // problems
    new_voters_catching_up = 60,
    nodelist_mismatch = 61,  // node
    // names: the addresses of the unreachable arbiters.
    arbiters_missing = 62,
    awaiting_joint_majority = 63,
    awaiting_in_sync_record = 64,
    awaiting_majority = 65,
    new_voters_not_ready = 66,
    // Responses to Bootstrap and Recover. These are never sent to other nodes.
    bootstrap_in_progress = 80,
    // number: the number of voters.
    bootstrapped = 81,
    // number: the number of voters.
    cluster_recovered = 82,
    cluster_exists = 83,
    // details: what the bootstrap is waiting for.
    bootstrap_needs_force = 84,
    fix_nodelist = 85,
    foreign_or_recovered_cluster = 86,  // node
    // node; positions: the last entry of that node and of this node.
    other_node_is_ahead = 87,
    node_still_in_ring = 88,  // node
    no_ledger = 89,
    majority_not_quorate = 90,
    diverged_master_exists = 91,  // node
    master_exists = 92,           // node
    majority_present = 93,
    // problems; number: the last index of the ledger; details: warnings for the operator.
    recovery_plan = 94,
    // number: the last index whose outcome is known.
    plan_undecided_entries = 95,
    plan_incomplete_ledger = 96,
    plan_rolled_back = 97,
    // node; positions: the last confirmed entry of this node and, if known, of that node.
    plan_diverged = 98,
    // number: the index up to which the application needs a snapshot.
    plan_snapshot_missing = 99,
    plan_arbiters = 100,

    // Directives.
    // number: the first fencing number of the history.
    history_started = 110,
    // names: the skipped write or step.
    skip_stored = 111,
    // number: the index that the request named.
    skip_target_undecided = 112,
    // positions: the last entry of each loss.
    losses_recorded = 113,
    no_loss = 114,
    loss_accepted = 115,
    // node: the node with the most recent ledger.
    accept_loss_elsewhere = 116,
};

// A reason code with its parameters. The meaning of each field depends on `code`.
struct Reason {
    ReasonCode code = ReasonCode::none;
    NodeId node{};
    uint64_t number = 0;
    std::vector<NodeId> nodes{};
    std::vector<NodeProblem> problems{};
    std::vector<std::string> names{};
    std::vector<Position> positions{};
    std::vector<Reason> details{};
    bool operator==(const Reason&) const = default;
    explicit operator bool() const { return code != ReasonCode::none; }
};

// Returns the name of a problem.
constexpr const char* to_string(ProblemKind kind) {
    switch (kind) {
        case ProblemKind::none: return "";
        case ProblemKind::absent: return "offline";
        case ProblemKind::different_ledger: return "different ledger";
        case ProblemKind::rolled_back: return "rolled back";
        case ProblemKind::diverged: return "different history";
        case ProblemKind::application: return "application";
        case ProblemKind::unresponsive: return "silent";
        case ProblemKind::rejecting: return "rejecting";
        case ProblemKind::behind: return "behind";
        case ProblemKind::slow: return "slow";
        case ProblemKind::has_ledger: return "has a ledger already";
        case ProblemKind::nodelist_mismatch: return "different nodelist";
    }
    // The value was sent by a node with a later version.
    return "not well";
}
constexpr const char* to_string(const NodeProblem& problem) {
    return problem.kind == ProblemKind::application ? to_string(problem.application)
                                                    : to_string(problem.kind);
}

}  // namespace assent
