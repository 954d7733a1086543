// The votes that a candidate has received in one epoch (rules R2 and R12).
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include <map>
#include <set>

#include "consensus/core/arbiters/arbiter_record.h"
#include "consensus/core/quorum.h"
#include "consensus/core/types.h"

namespace assent::core {

class VoteTally {
  public:
    // `candidate` is this node. Its own vote always counts, so the caller must not act on the
    // result until that vote is durable.
    explicit VoteTally(const VoterId& candidate) : votes_{candidate} {}

    // Records a vote from `voter_id`.
    void add_vote(const VoterId& voter_id) { votes_.insert(voter_id); }
    // Records that `voter_id` has refused to vote for the candidate.
    void add_refusal(const VoterId& voter_id) { refusals_.insert(voter_id); }
    // Records a vote from the arbiter `id`, with the record that the arbiter returned.
    void add_arbiter_vote(ArbiterId id, const ArbiterRecord& record) {
        arbiter_votes_[id] = record;
    }

    // Returns whether `voter` has voted for the candidate. A vote from the same node with a
    // different ledger ID does not count, because that node has lost the voter's entries and
    // earlier votes.
    bool has_vote_from(const Voter& voter) const {
        return votes_.contains({voter.node, voter.ledger});
    }
    // Returns whether `voter` has refused to vote for the candidate.
    bool has_refusal_from(const Voter& voter) const {
        return refusals_.contains({voter.node, voter.ledger});
    }
    // Returns the records of the arbiters that have voted for the candidate.
    const std::map<ArbiterId, ArbiterRecord>& arbiter_votes() const { return arbiter_votes_; }
    // Returns whether the votes so far elect the candidate under `config`.
    bool has_won(const Config& config) const {
        return is_election_quorum(
            config, [this](const Voter& voter) { return has_vote_from(voter); },
            [this](ArbiterId id) { return arbiter_votes_.contains(id); });
    }
    // Returns whether the votes so far would be sufficient if the arbiters added theirs.
    bool can_win_with_arbiters(const Config& config) const {
        return can_reach_quorum(config,
                                [this](const Voter& voter) { return has_vote_from(voter); });
    }

  private:
    // The nodes that have voted for the candidate, including the candidate.
    std::set<VoterId> votes_;
    // The nodes that have refused to vote for the candidate.
    std::set<VoterId> refusals_;
    // See arbiter_votes().
    std::map<ArbiterId, ArbiterRecord> arbiter_votes_;
};

}  // namespace assent::core
