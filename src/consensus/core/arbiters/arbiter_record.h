// The state that an arbiter keeps for each group, and the conditions under which it grants requests
// (rule R13). The core, assent-arbiterd and the simulator share this implementation, which performs
// no I/O.
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include <algorithm>
#include <utility>
#include <variant>
#include <vector>

#include "consensus/core/ledger_outline.h"

namespace assent {

// The voters that have all confirmed entries and may decide without the other voters (rule R14). A
// set with a higher epoch and generation replaces an earlier set.
struct InSyncSet {
    // The epoch of the master that created the set, or 0 if there is no set yet.
    Epoch epoch;
    uint64_t generation = 0;
    std::vector<VoterId> voter_ids;  // sorted
    // The digest of that master's EPOCH entry, which distinguishes histories that reuse an epoch
    // (rule R16).
    uint64_t digest = 0;
    std::pair<Epoch, uint64_t> version() const { return {epoch, generation}; }
    bool operator==(const InSyncSet&) const = default;
};

// The epoch of the in-sync set that marks a cluster as abandoned after a forced recovery (rule R9).
// No real epoch is ever this high, so the arbiter never supports a node outside that set again. A
// majority of the old nodes can still elect a master without the arbiter. A restore instead
// requests the arbiter's vote in this epoch, which is the last vote that the arbiter grants.
constexpr Epoch kAbandonedEpoch{uint64_t(1) << 62};

// The durable state of an arbiter for one group.
struct ArbiterRecord {
    Epoch ballot;
    // The candidate that received the arbiter's vote in epoch `ballot`.
    VoterId voted_for;
    InSyncSet in_sync;
    // The last confirmed entry that the nodes have reported (rule R24). It can disqualify a node,
    // but never qualifies one, so it need not be durable before the arbiter responds.
    EntryId confirmed{};
    // Returns the lowest epoch in which the arbiter may vote. Epochs below that of the in-sync set
    // are excluded, because a vote that an in-sync voter cast before it joined the set proves
    // nothing about the entries that it has now.
    Epoch min_vote_epoch() const { return std::max(ballot, in_sync.epoch); }
    // Returns whether a forced recovery or a restore has replaced the cluster (rules R9 and R22).
    bool is_retired() const { return min_vote_epoch() >= kAbandonedEpoch; }
    bool operator==(const ArbiterRecord&) const = default;
};

// Reads the arbiter's record without changing it.
struct ArbiterQuery {
    bool operator==(const ArbiterQuery&) const = default;
};

// Requests the arbiter's vote. It is sent by candidates, and also by a master that needs to learn
// which in-sync set the arbiter recorded for an earlier master.
struct ArbiterVoteRequest {
    Epoch epoch;
    VoterId candidate;
    // The voters that voted for the candidate, including the candidate itself.
    std::vector<VoterId> voters;
    // The epoch of the candidate's last entry at the start of the election.
    Epoch last_epoch;
    bool operator==(const ArbiterVoteRequest&) const = default;
};

// Asks whether `voter_ids` may continue without the other voters (rule R21). Like a query, a bid
// returns the record without changing it.
struct ArbiterBid {
    std::vector<VoterId> voter_ids;
    bool operator==(const ArbiterBid&) const = default;
};

// Tells an arbiter that the group has replaced it. `confirmed` is at or after the CONFIG entry that
// removed the arbiter, so the arbiter refuses every node that was reverted to an earlier
// configuration (rule R24).
struct ArbiterRetirement {
    EntryId confirmed;
    bool operator==(const ArbiterRetirement&) const = default;
};

using ArbiterRequest =
    std::variant<ArbiterQuery, ArbiterVoteRequest, InSyncSet, ArbiterBid, ArbiterRetirement>;

// The longest wait after its start that an arbiter observes, whatever a node requests (rule R23).
constexpr int64_t kMaxStartupWaitUs = 600'000'000;

// What a node states about itself with each request.
struct ArbiterRequester {
    // The node's ledger, with all confirmed entries that it has given up (rule R24).
    LedgerOutline outline;
    // The node is master, and its quorum has responded since it connected to the arbiter.
    bool has_proved_quorum = false;
    // See Options::startup_wait_us.
    int64_t startup_wait_us = 0;
    bool operator==(const ArbiterRequester&) const = default;
};

// Returns whether the arbiter must refuse `request` whatever rule R13 says: because the requester
// lacks a confirmed entry (rule R24), or because the arbiter `is_waiting` for a master to verify
// its record after a start (rule R23).
bool is_disqualified(const ArbiterRecord& record, const ArbiterRequest& request,
                     const ArbiterRequester& requester, bool is_waiting);

// Returns whether granting `request` shows that the arbiter's record is current (rule R23).
bool verifies_record(const ArbiterRequest& request, const ArbiterRequester& requester);

// Advances `record.confirmed` to the entry that a node has reported, if that entry continues the
// recorded history. `epoch_digest` is the digest of the last EPOCH entry in that node's ledger.
// Returns whether the record has changed.
bool advance_confirmed_entry(ArbiterRecord& record, const EntryId& confirmed,
                             uint64_t epoch_digest);

// Returns whether an arbiter with this record would grant the vote. Nodes also call it to avoid
// starting an election that they cannot win.
bool would_grant_vote(const ArbiterRecord& record, const ArbiterVoteRequest& request);
// Applies `request` to `record` and returns whether it is granted. A granted request may change the
// record, and the caller must make the change durable before it responds.
bool apply_arbiter_request(ArbiterRecord& record, const ArbiterRequest& request);

}  // namespace assent
