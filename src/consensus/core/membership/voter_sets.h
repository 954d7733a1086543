// Small helpers for searching and selecting voters. See core/quorum.h for the quorum rules.
#pragma once

#include <algorithm>
#include <set>
#include <vector>

#include "consensus/core/quorum.h"
#include "consensus/core/types.h"

namespace assent::core {

// Returns the element of `items` whose `node` field equals `node`, or null if there is none.
template <typename Item> const Item* find_by_node(const std::vector<Item>& items, NodeId node) {
    const auto found = std::find_if(items.begin(), items.end(),
                                    [node](const Item& item) { return item.node == node; });
    return found == items.end() ? nullptr : &*found;
}

// Returns the voters of `config`, including outgoing ones, that satisfy `predicate`. The result is
// sorted and has no duplicates.
template <typename Predicate>
std::vector<VoterId> select_voters(const Config& config, const Predicate& predicate) {
    std::set<VoterId> selected;
    for (const auto* voters : {&config.voters, &config.outgoing}) {
        for (const Voter& voter : *voters) {
            if (predicate(voter)) selected.insert({voter.node, voter.ledger});
        }
    }
    return {selected.begin(), selected.end()};
}

// Returns whether the arbiters that satisfy `predicate` are a majority of the arbiters in each
// voter set of `config`. A voter set without arbiters always qualifies.
template <typename Predicate>
bool is_arbiter_majority(const Config& config, const Predicate& predicate) {
    return holds_for_all_voter_sets(config, [&](const VoterSet& voter_set) {
        return !voter_set.arbitration || is_arbiter_majority(voter_set.arbitration, predicate);
    });
}

// Returns the node IDs of `voter_ids`.
inline std::vector<NodeId> node_ids_of(const std::vector<VoterId>& voter_ids) {
    std::vector<NodeId> nodes;
    nodes.reserve(voter_ids.size());
    for (const VoterId& voter_id : voter_ids) nodes.push_back(voter_id.node);
    return nodes;
}

}  // namespace assent::core
