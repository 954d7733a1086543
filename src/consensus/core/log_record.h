// Structured log records that a replica emits. The group layer formats them as log lines. These
// values are never sent or stored, so they may be renumbered. The comment on each enumerator lists
// the LogFields that it uses.
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include <string>
#include <vector>

#include "consensus/core/reason.h"
#include "consensus/core/types.h"

namespace assent {

enum class LogEvent : uint8_t {
    // Startup, corosync, the disk and the application.
    // index: the accepted index; number: 1 if the node belongs to a cluster.
    started,
    // node and number: the ring ID; nodes: the members.
    view_changed,
    cpg_lost,
    cpg_stalled,
    cpg_resumed,
    // node: the sender; number: the received sequence number; other_number: the previous one.
    cpg_gap,
    quorate,
    not_quorate,
    not_quorate_with_arbiters,
    // node: the sender; name: the message type. The record has a cause.
    message_dropped,
    process_exited,  // node
    disk_space_sufficient,
    disk_space_low,
    disk_space_exhausted,
    application_responsive,
    application_unresponsive,
    // index: the write; name: the application's reason.
    application_rejected_write,
    // LogRecord::reason explains the refusal.
    writes_refused,
    // Bootstrap and changes of the voters.
    bootstrapped,                // cause
    bootstrapped_from_snapshot,  // index
    recovered_as_new_cluster,
    joined_cluster,  // node
    // name: the new voters; other_name: the old voters during joint consensus.
    voters_proposed,
    // position: the CONFIG entry; number: the number of voters.
    config_appended,
    // position; number: the fencing number.
    history_appended,
    // position; name: the skipped write or step.
    skip_appended,
    // Elections.
    election_started,    // cause
    election_abandoned,  // cause
    // node and epoch: the candidate and its epoch; position: its last entry.
    vote_granted,
    vote_denied,  // node; cause
    // node: the voter; epoch: its ballot; position: its last entry.
    vote_denied_by_peer,
    rolled_back_vote_ignored,  // node
    became_master,
    epoch_confirmed,   // index
    following_master,  // node, epoch
    master_lost,       // cause
    stepped_down,      // cause
    handover_started,  // node; cause
    // node: the target of the handover.
    handover_timed_out,
    epoch_closed,      // epoch, index
    epoch_not_closed,  // epoch
    // position: the last entry.
    final_entries_copied,
    // Replication.
    fetch_started,  // node; cause
    // node: the server; position: the entry that precedes the fetched entries.
    fetched_entries_mismatch,
    caught_up,
    ledger_truncated,  // index; cause
    // node: the server; position: the compaction point.
    ledger_reset,
    // node: the server; position: the compaction point.
    compaction_point_from_later_epoch,
    // index: the write; position: the CANCEL entry; name: the application's reason.
    rejected_write_cancelled,
    // position: the CANCEL entry; write: the cancelled write.
    missing_write_cancelled,
    // Arbiters. `name` is the arbiter's address.
    arbiter_reachable,
    arbiter_unreachable,
    arbiter_vote_granted,
    // epoch: the arbiter's ballot; nodes: its in-sync set.
    arbiter_vote_denied,
    arbiter_abandoned_cluster,
    arbiter_retired,
    // other_name: the second address of the same arbiter.
    arbiter_cloned,
    arbiter_rolled_back,
    in_sync_proposed,  // nodes
    in_sync_recorded,  // nodes
    // Rollbacks and diverged histories (rules R15 and R16).
    rollback_detected,   // cause
    rollback_recovered,  // index
    // node and other_node: the two masters; epoch: their epoch.
    two_masters,
    // node: the master; index: the index for which it sent two different entries.
    master_rolled_back,
    // node: the master; position: the last locally confirmed entry.
    master_diverged,
    // node: the master; index: the conflicting entry; position: the last locally confirmed entry.
    outcome_diverged,
    // node: the voter; position and other_position: the last confirmed entry here and on the voter.
    voter_diverged,
    // nodes: the voters that have not reported.
    startup_wait_expired,
    // position: the missing entry.
    ledger_is_behind,
    // node: the node that has the entries, or 0; position: the last lost entry.
    loss_recorded,
    // Fatal events, which are reported in Update::fatal.
    // node: the peer that revealed the rollback. The record has a cause.
    exit_rolled_back,
    // node: the master; index: the last locally confirmed entry.
    exit_for_quarantine,
    // node: the node that has the missing entry; position: that entry.
    exit_to_rejoin,
};

// The cause of a LogEvent.
enum class LogCause : uint8_t {
    none,
    // Reasons for dropping a message.
    no_sender,
    unknown_version,
    replaced_incarnation,
    duplicate_message,
    foreign_cluster,
    no_cluster,
    // Causes of a bootstrap.
    // number: the number of nodes.
    all_nodes_present,
    bootstrap_requested,
    cluster_recovered,
    // Reasons for losing the master. `node` is the former master.
    master_restarted,
    master_exited,
    master_left_view,
    // number: the time since the master's last message, in milliseconds.
    master_timed_out,
    master_stepped_down,  // epoch
    // other_node: the successor; epoch: the epoch that ended.
    master_handed_over,
    // Reasons for starting or abandoning an election, or for denying a vote.
    // number: this node's rank among the possible candidates, starting at 1.
    election_rank,
    // number: as for election_rank.
    election_rank_with_arbiters,
    handover_from_node,  // node
    node_is_ahead,       // node
    node_is_candidate,   // node, epoch
    votes_timed_out,
    too_many_votes_denied,
    epoch_too_low,  // epoch
    // position: the candidate's last entry.
    candidate_ledger_behind,
    rolled_back,
    other_voter_is_ahead,
    candidate_lacks_confirmed_entry,
    // Reasons for a master to step down.
    node_has_higher_ballot,       // node, epoch
    node_in_later_epoch,          // node, epoch
    arbiters_have_higher_ballot,  // epoch
    // number: the time since a majority last responded, in milliseconds.
    majority_timed_out,
    epoch_not_stored,
    confirmed_entry_missing,          // position
    large_entry_without_connections,  // index
    handover_to_node,                 // node
    // Causes of a handover.
    application_preference,
    handover_requested,
    removed_from_voters,
    application_hung,
    disk_stalled,
    disconnected_from_majority,
    disk_full,
    // number and other_number: the sync time here and on the target, in milliseconds.
    slower_disk,
    // number and other_number: the wait for CPU time here and on the target, in milliseconds.
    cpu_starved,
    // number: the packet loss in percent.
    packet_loss,
    node_stops,
    // Causes of a fetch or truncation.
    too_large_for_cpg,  // index
    // position: the entry that precedes the proposal.
    proposal_gap,
    // position: the master's last entry.
    behind_heartbeat,
    fetch_timed_out,
    conflicting_entry,
    // epoch: the epoch of the master's entry; position: the local entry.
    conflicting_epoch,
    // Evidence that this ledger or this machine was rolled back.
    ledger_rolled_back,
    ballot_rolled_back,
    // name: the arbiter; epoch: the epoch of its in-sync set.
    was_in_sync,
    peer_saw_later_incarnation,  // node
    // node: the peer; epoch, index and position: the ballot, accepted index and durable
    // position that the peer observed.
    peer_saw_more_progress,
    observed_later_incarnation,
    observed_higher_ballot,   // epoch
    observed_later_position,  // position
};

// The parameters of a LogEvent or LogCause. Their meaning depends on the enumerator.
struct LogFields {
    NodeId node{};
    NodeId other_node{};
    Epoch epoch{};
    Index index{};
    Position position{};
    Position other_position{};
    uint64_t number = 0;
    uint64_t other_number = 0;
    WriteId write{};
    std::string name{};
    std::string other_name{};
    std::vector<NodeId> nodes{};
};

// Converts microseconds to milliseconds for LogFields::number, rounding down.
constexpr uint64_t to_milliseconds(int64_t us) { return uint64_t(us / 1000); }

struct Cause {
    LogCause kind = LogCause::none;
    LogFields fields{};
    explicit operator bool() const { return kind != LogCause::none; }
};

struct LogRecord {
    LogEvent event;
    LogFields fields{};
    Cause cause{};
    // The replica's ballot at the time of the event.
    Epoch ballot{};
    // The replica's last entry at the time of the event.
    Position last{};
    // The event is part of normal operation, so it is logged at debug level.
    bool routine = false;
    Reason reason{};
};

}  // namespace assent
