// The state of the arbitration model, and the faults that can be injected into it.
#pragma once

#include <algorithm>
#include <bit>
#include <chrono>
#include <cstdint>
#include <cstdio>
#include <cstring>
#include <random>
#include <string>
#include <type_traits>
#include <utility>
#include <vector>

#ifndef NODES
#define NODES 2
#endif
#ifndef ARBITERS
#define ARBITERS 1
#endif
#ifndef EPOCHS
#define EPOCHS 5
#endif
#ifndef ENTRIES
#define ENTRIES 8
#endif
#ifndef SETS
#define SETS 4
#endif

// A small number, or a bit set of nodes or arbiters.
using u8 = uint8_t;
constexpr int kNodes = NODES, kArbiters = ARBITERS, kEpochs = EPOCHS, kEntries = ENTRIES,
              kSets = SETS;
constexpr u8 kAllNodes = (1 << kNodes) - 1, kAllArbiters = (1 << kArbiters) - 1;
static_assert(kEntries <= 10 && kEpochs <= 15 && kNodes <= 8 && kArbiters <= 8 && kSets <= 8);

// Each fault breaks one rule in rules.h. "Draft rule" marks a mistake in the first draft of the
// protocol. Faults named stuck_* violate liveness, and all others violate safety.
#define FAULTS(X)                                                                             \
    X(none, "")                                                                               \
    X(record_not_durable, "an arbiter answers RECORD before its sync")                        \
    X(vote_not_durable, "an arbiter answers VOTE before its sync")                            \
    X(shrink_without_waiting, "the newest set applies before the arbiters have recorded it")  \
    X(old_set_until_the_yes, "a new set's members are not required until it is recorded")     \
    X(reads_by_the_old_set, "reads do not require a new set's members until it is recorded")  \
    X(first_set_at_once, "draft rule: the first set applies before it is recorded")           \
    X(set_kept_over_epochs, "a new master reuses the set reported with the arbiters' votes")  \
    X(member_without_entries, "a member needs only the EPOCH entry")                          \
    X(member_lacks_stored,                                                                    \
      "draft rule: a member needs the confirmed entries, not all stored ones")                \
    X(member_without_accepts, "a member need not have accepted any write")                    \
    X(member_accepts_too_little,                                                              \
      "draft rule: a member must accept only up to the master's confirm index")               \
    X(vote_for_a_stranger, "an arbiter votes without checking the in-sync set")               \
    X(two_votes_an_epoch, "an arbiter votes for two candidates in one epoch")                 \
    X(record_below_the_ballot, "an arbiter accepts RECORD of an epoch below its ballot")      \
    X(older_record_replaces_newer, "an arbiter accepts an older set")                         \
    X(one_arbiter_is_enough, "one arbiter counts as a majority of the arbiters")              \
    X(wiped_arbiter_counts, "an arbiter that lost its disk keeps its old ID")                 \
    X(half_is_enough, "half of the votes count as a majority")                                \
    X(cancel_by_votes_alone, "the proof of R7 ignores decisions by an in-sync set")           \
    X(proof_by_the_own_set, "draft rule: the proof of R7 may use this master's own set")      \
    X(new_arbiters_know_nothing, "the new arbiters take over before recording a set")         \
    X(new_arbiters_know_an_old_set, "the new arbiters take over with an outdated set")        \
    X(old_yes_counts, "a set that only the old arbiters recorded applies under the new ones") \
    X(back_at_once,                                                                           \
      "a new master reverts an arbiter change that its predecessor may have completed")       \
    X(stuck_candidate_in_the_set, "draft rule: arbiters vote only for members of the set")    \
    X(stuck_later_epoch_refused,                                                              \
      "draft rule: a ledger newer than the record also needs a member's vote")                \
    X(stuck_no_vote_without_record, "draft rule: an arbiter without a record never votes")    \
    X(stuck_member_accepts_all, "a member must also accept provably unconfirmed writes")
enum Fault {
#define X(name, text) name,
    FAULTS(X)
#undef X
        kFaults
};
struct {
    const char *name, *text;
} const kFault[] = {
#define X(name, text) {#name, text},
    FAULTS(X)
#undef X
};
Fault fault = none;
inline bool is_injected(Fault f) { return fault == f; }

// An entry is one byte that holds its epoch and its kind. The epoch and the index identify an entry
// (I2).
enum : u8 {
    kWrite = 1,
    kCancel = 2,  // CANCEL(i) is kCancel + i, and CANCEL(0) represents an EPOCH entry.
    kRevert = 13,
    kJoint = 14,
    kNew = 15
};
inline int epoch_of(u8 entry) { return entry >> 4; }
inline int kind_of(u8 entry) { return entry & 15; }
inline bool is_write(u8 entry) { return kind_of(entry) == kWrite; }
inline int cancelled_by(u8 entry) {
    return kind_of(entry) > kCancel && kind_of(entry) < kRevert ? kind_of(entry) - kCancel : 0;
}
inline u8 make_entry(int epoch, int kind) { return u8(epoch << 4 | kind); }

// The persistent state of a data node, and whether it is a candidate.
struct Node {
    u8 log[kEntries + 1], last, accepted, ballot, is_candidate;
};
// The ballot and the in-sync set that an arbiter has recorded.
struct Record {
    // `voted` is the index of the chosen candidate plus 1, or 0.
    u8 ballot, voted;
    u8 epoch, generation, set;
    std::pair<int, int> age() const { return {epoch, generation}; }
};
struct Arbiter {
    Record current, disk;
    u8 wiped;
};
// The state of one epoch: the votes cast in it, and what its master has sent and received.
struct Master {
    // The candidate that each node and arbiter voted for, as its index plus 1, or 0.
    u8 vote[kNodes], arbiter_vote[kArbiters];
    // The record that each arbiter reported with its vote.
    Record record_at_vote[kArbiters];
    // `node` is the index of the master plus 1, or 0 if the epoch has no master.
    u8 node, is_active;
    // `epoch_entry` is the index of the master's EPOCH entry.
    u8 log[kEntries + 1], last, epoch_entry;
    u8 stored, confirm;
    // The indexes that each node has acknowledged.
    u8 durable[kNodes], accepted[kNodes];
    // For each index, the nodes that reported the entry as durable but not accepted.
    u8 not_accepted_by[kEntries + 1];
    // The in-sync sets that the master has sent, by generation, and the arbiters that recorded
    // each.
    u8 sets_sent, set[kSets + 1], approvals[kSets + 1];
};
struct State {
    Node node[kNodes];
    Arbiter arbiter[kArbiters];
    Master master[kEpochs + 1];
    // For each index, the epoch and outcome of the decided entry, and the first epoch that decided
    // it.
    u8 decided[kEntries + 1], decided_in[kEntries + 1];
};
enum : u8 { kConfirmed = 1, kCancelled = 2 };
static_assert(std::has_unique_object_representations_v<State>);

struct Bounds {
    int epochs = kEpochs - 1, entries = kEntries - 2, writes = kEntries, sets = kSets - 1;
    int wipes = 0, recorded = 1;
} bounds;
// The number of votes that the arbiters hold together (option `a`).
int arbiter_votes = 1;
// The arbiters in the initial CONFIG entry and in the next one.
u8 old_list = kAllArbiters, new_list = 0;
// A description of the violated safety property, or null.
const char* violation = nullptr;
