// Quorum calculations for decisions and elections (rule R12). A quorum is a set of voters with more
// than half of all votes, where the total includes the arbiters' votes. Fewer voters are enough if
// the arbiters support them. During joint consensus, both the old and the new voter set need a
// quorum.
//
// In this file, `is_selected` is a predicate that selects voters, for example those that have
// stored an entry.
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include <algorithm>
#include <utility>

#include "consensus/core/types.h"

namespace assent {

// The old or the new voters of a configuration, with their arbiters.
struct VoterSet {
    const std::vector<Voter>& voters;
    const Arbitration& arbitration;

    uint64_t total_votes() const {
        uint64_t votes = arbitration.votes;
        for (const Voter& voter : voters) votes += voter.votes;
        return votes;
    }
    template <typename Predicate> uint64_t count_votes(const Predicate& is_selected) const {
        uint64_t votes = 0;
        for (const Voter& voter : voters) votes += is_selected(voter) ? voter.votes : 0;
        return votes;
    }
};

// Returns whether `predicate` is true for the new voter set and, during joint consensus, for the
// old one.
template <typename Predicate>
bool holds_for_all_voter_sets(const Config& config, const Predicate& predicate) {
    return predicate(VoterSet{config.voters, config.arbitration}) &&
           (config.outgoing.empty() ||
            predicate(VoterSet{config.outgoing, config.outgoing_arbitration}));
}

// Returns whether the selected voters have more than half of all votes. This is false for an empty
// voter set.
template <typename Predicate>
bool is_majority(const VoterSet& voter_set, const Predicate& is_selected) {
    return 2 * voter_set.count_votes(is_selected) > voter_set.total_votes();
}
template <typename Predicate> bool is_majority(const Config& config, const Predicate& is_selected) {
    return holds_for_all_voter_sets(config, [&](const VoterSet& voter_set) {
        return is_majority(voter_set, is_selected);
    });
}

// Returns whether the selected voters and the arbiters together have more than half of all votes.
template <typename Predicate>
bool is_majority_with_arbiters(const VoterSet& voter_set, const Predicate& is_selected) {
    const uint64_t selected_votes = voter_set.count_votes(is_selected);
    return selected_votes && voter_set.arbitration &&
           2 * (selected_votes + voter_set.arbitration.votes) > voter_set.total_votes();
}

// Returns whether the selected voters can form a quorum, with the arbiters' support if necessary.
template <typename Predicate>
bool can_reach_quorum(const VoterSet& voter_set, const Predicate& is_selected) {
    return is_majority(voter_set, is_selected) || is_majority_with_arbiters(voter_set, is_selected);
}
template <typename Predicate>
bool can_reach_quorum(const Config& config, const Predicate& is_selected) {
    return holds_for_all_voter_sets(config, [&](const VoterSet& voter_set) {
        return can_reach_quorum(voter_set, is_selected);
    });
}

// Returns whether `agrees` is true for more than half of the configured arbiters. An arbiter that
// appears under two addresses, for example because its host was cloned, counts once.
template <typename Predicate>
bool is_arbiter_majority(const Arbitration& arbitration, const Predicate& agrees) {
    const auto& arbiters = arbitration.arbiters;
    size_t agreeing = 0;
    for (auto arbiter = arbiters.begin(); arbiter != arbiters.end(); ++arbiter) {
        const bool is_duplicate =
            std::any_of(arbiters.begin(), arbiter,
                        [&](const ArbiterEndpoint& earlier) { return earlier.id == arbiter->id; });
        agreeing += arbiter->id && !is_duplicate && agrees(arbiter->id);
    }
    return 2 * agreeing > arbiters.size();
}

// Returns whether the selected voters, together with the arbiters for which `grants_vote` is true,
// are enough to win an election.
template <typename Predicate, typename ArbiterPredicate>
bool is_election_quorum(const Config& config, const Predicate& is_selected,
                        const ArbiterPredicate& grants_vote) {
    return holds_for_all_voter_sets(config, [&](const VoterSet& voter_set) {
        return is_majority(voter_set, is_selected) ||
               (is_majority_with_arbiters(voter_set, is_selected) &&
                is_arbiter_majority(voter_set.arbitration, grants_vote));
    });
}

// Returns a predicate that tests whether a voter is in `voter_ids`. The vector must be sorted and
// must outlive the predicate.
inline auto is_one_of(const std::vector<VoterId>& voter_ids) {
    return [&voter_ids](const Voter& voter) {
        return std::binary_search(voter_ids.begin(), voter_ids.end(),
                                  VoterId{voter.node, voter.ledger});
    };
}

// Returns whether `predicate` is true for every voter, including the outgoing voters. Returns true
// if there are no voters.
template <typename Predicate>
bool holds_for_all_voters(const Config& config, const Predicate& predicate) {
    return std::all_of(config.voters.begin(), config.voters.end(), predicate) &&
           std::all_of(config.outgoing.begin(), config.outgoing.end(), predicate);
}

// The rule by which a master decides entries. It needs either a majority or all voters of the
// current in-sync set (rule R14). `in_sync` is empty if there is no such set.
struct QuorumRule {
    const Config& config;
    const std::vector<VoterId>& in_sync;

    bool can_use_in_sync_set(const VoterSet& voter_set) const {
        return !in_sync.empty() && is_majority_with_arbiters(voter_set, is_one_of(in_sync));
    }
};

// Returns whether the selected voters are a quorum under the given rule.
template <typename Predicate> bool is_quorum(const QuorumRule& rule, const Predicate& is_selected) {
    const auto in_sync = [&is_selected](const VoterId& voter_id) {
        return is_selected(Voter{voter_id.node, voter_id.ledger});
    };
    return holds_for_all_voter_sets(rule.config, [&](const VoterSet& voter_set) {
        return is_majority(voter_set, is_selected) ||
               (rule.can_use_in_sync_set(voter_set) &&
                std::all_of(rule.in_sync.begin(), rule.in_sync.end(), in_sync));
    });
}

namespace detail {

template <typename Value, typename ValueFunction>
Value highest_majority_value(const VoterSet& voter_set, const ValueFunction& value_of) {
    std::vector<std::pair<Value, uint32_t>> by_value;
    by_value.reserve(voter_set.voters.size());
    for (const Voter& voter : voter_set.voters) by_value.emplace_back(value_of(voter), voter.votes);
    std::sort(by_value.begin(), by_value.end(),
              [](const auto& a, const auto& b) { return b.first < a.first; });
    const uint64_t total_votes = voter_set.total_votes();
    uint64_t selected_votes = 0;
    for (const auto& [value, votes] : by_value) {
        selected_votes += votes;
        if (2 * selected_votes > total_votes) return value;
    }
    return Value();
}

}  // namespace detail

// Returns the highest value that a quorum has reached. `value_of(voter)` returns the value of one
// voter.
template <typename Value, typename ValueFunction>
Value highest_quorum_value(const QuorumRule& rule, const ValueFunction& value_of) {
    const auto quorum_value = [&](const VoterSet& voter_set) {
        const Value majority_value = detail::highest_majority_value<Value>(voter_set, value_of);
        if (!rule.can_use_in_sync_set(voter_set)) return majority_value;
        const auto less = [&value_of](const VoterId& a, const VoterId& b) {
            return value_of(Voter{a.node, a.ledger}) < value_of(Voter{b.node, b.ledger});
        };
        const VoterId slowest = *std::min_element(rule.in_sync.begin(), rule.in_sync.end(), less);
        return std::max<Value>(majority_value, value_of(Voter{slowest.node, slowest.ledger}));
    };
    const Value value = quorum_value({rule.config.voters, rule.config.arbitration});
    if (rule.config.outgoing.empty()) return value;
    return std::min(value, quorum_value({rule.config.outgoing, rule.config.outgoing_arbitration}));
}

// Returns the current or outgoing voter with this node ID and ledger ID, or null.
inline const Voter* find_voter(const Config& config, NodeId node, LedgerId ledger) {
    for (const auto* set : {&config.voters, &config.outgoing}) {
        for (const Voter& voter : *set) {
            if (voter.node == node && voter.ledger == ledger) return &voter;
        }
    }
    return nullptr;
}

}  // namespace assent
