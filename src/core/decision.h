// What a replica has decided or noticed, as values: the group puts them into words for the log (group/decision_words.cc).
// None of this is on the wire or on the disk. Comments name the Facts that a value has.
#pragma once

#include <string>
#include <vector>

#include "core/reason.h"
#include "core/types.h"

namespace assent {

enum class Did : uint8_t {
    // ---- the start, corosync, the disk and the application
    starts,  // index: accepted; number: has it a cluster?
    view,    // node and number: the ring; nodes
    cpg_lost,
    cpg_silent,
    cpg_carries,
    cpg_gap,  // node; number: its sequence, and other_number the one before
    quorate,
    not_quorate,
    not_quorate_with_arbiters,
    drops,         // node; name: of the message; cause
    process_gone,  // node
    space_enough,
    space_scarce,
    space_none,
    application_answers,
    application_silent,
    application_rejects,  // index; name: its reason
    refuses_writes,       // the Decision's reason
    // ---- founding, and the voters
    founds,                // cause
    founds_from_snapshot,  // index
    founds_anew,
    joins,            // node
    proposes_voters,  // name: the new ones; other_name: the old ones, while both count
    appends_config,   // at; number of voters
    // ---- elections
    stands,              // cause
    gives_up_candidacy,  // cause
    votes,               // node, epoch; at: its last
    refuses_vote,        // node; cause
    was_refused,         // node; epoch: its ballot; at: its last
    vote_of_older_copy,  // node
    becomes_master,
    epoch_confirmed,   // index
    follows,           // node, epoch
    forgets_master,    // cause
    leaves_epoch,      // cause
    hands_over,        // node; cause
    keeps_mastership,  // node: that did not get it
    // ---- the ledger
    fetches,             // node; cause
    entries_do_not_fit,  // node; at: what they follow
    caught_up,
    truncates,               // index; cause
    begins_anew,             // node; at: the compaction point
    later_compaction_point,  // likewise
    cancels_rejected,        // index: of the write; at: the CANCEL; name: the reason
    cancels_not_found,       // at: the CANCEL; write
    // ---- arbiters. name: the address
    arbiter_answers,
    arbiter_silent,
    arbiter_votes,
    arbiter_refuses_vote,  // epoch: its ballot; nodes: in sync
    arbiter_gave_up_cluster,
    arbiter_cloned,  // other_name
    arbiter_forgot,
    proposes_in_sync,  // nodes
    in_sync_recorded,  // nodes
    // ---- older copies and other histories (R15, R16)
    is_older_copy,       // cause
    is_whole_again,      // index
    two_masters,         // node, other, epoch
    master_rolled_back,  // node; index: that it sent twice
    master_differs,      // node; at: confirmed here
    verdict_differs,     // node, index; at: confirmed here
    voter_differs,       // node; at: confirmed here; other_at: there
    // ---- Update::fatal
    ends_rolled_back,  // node: that knows; cause
    ends_set_aside,    // node: the master; index: confirmed here
};

enum class Because : uint8_t {
    none,
    // ---- a message is dropped
    no_sender,
    unknown_version,
    replaced_incarnation,
    seen_before,
    foreign_cluster,
    no_cluster,
    // ---- founding
    all_are_here,  // number of nodes
    asked_to_found,
    founded_anew,
    // ---- there is no master any more. node: it
    master_restarted,
    master_gone,
    master_left_view,
    master_silent,        // number: for so many milliseconds
    master_stepped_down,  // epoch
    master_handed_over,   // other: the next one; epoch
    // ---- candidates and votes
    rank,                // number, from 1
    rank_with_arbiters,  // likewise
    handed_over_by,      // node
    node_is_ahead,       // node
    node_stands,         // node, epoch
    votes_timed_out,
    too_many_refused,
    epoch_not_above,  // epoch
    shorter_ledger,   // at: its last
    older_copy,
    // ---- a master ends
    node_has_ballot,       // node, epoch
    node_is_in_epoch,      // node, epoch
    arbiters_have_ballot,  // epoch
    no_majority_answers,   // number: for so many milliseconds
    epoch_not_stored,
    large_without_connections,  // index
    handed_over_to,             // node
    // ---- a master hands over
    preferred,
    asked_to_hand_over,
    voted_out,
    application_hangs,
    disk_hangs,
    cut_off,
    disk_full,
    slower_disk,   // number: milliseconds of a sync here, and other_number there
    short_of_cpu,  // number: milliseconds of waiting for CPU time here, and other_number there
    // ---- entries are fetched, or truncated
    too_large_for_cpg,   // index
    gap,                 // at: what the proposal follows
    heartbeat_has_more,  // at: the master's last
    fetch_timed_out,
    other_entry,
    other_epoch,  // epoch: the master's; at: the entry here
    // ---- this ledger, or this machine, went back
    ledger_went_back,
    ballot_went_back,
    was_in_sync,        // name: the arbiter; epoch
    later_start_heard,  // node
    more_was_heard,     // node; epoch: the ballot; index: accepted; at: durable
    knows_later_start,
    knows_ballot,    // epoch
    knows_position,  // at
};

struct Facts {
    NodeId node{};
    NodeId other{};
    Epoch epoch{};
    Index index{};
    Position at{};
    Position other_at{};
    uint64_t number = 0;
    uint64_t other_number = 0;
    WriteId write{};
    std::string name{};
    std::string other_name{};
    std::vector<NodeId> nodes{};
};

// For Facts::number.
constexpr uint64_t whole_ms(int64_t us) { return uint64_t(us / 1000); }

struct Cause {
    Because what = Because::none;
    Facts facts{};
    explicit operator bool() const { return what != Because::none; }
};

struct Decision {
    Did what;
    Facts facts{};
    Cause cause{};
    Epoch ballot{};        // the replica's own, then
    Position last{};       // likewise
    bool routine = false;  // part of good running: it comes all the time and changes no state
    Reason reason{};
};

}  // namespace assent
