#include "admin/diagnosis/host/split_rules.h"

#include <compare>
#include <set>

namespace assent::diagnosis {
namespace {

// Bounds the search for nodelists with many distinct vote counts. The limit covers every split of
// up to 16 nodes, and every split of a larger cluster that has only a few distinct vote counts.
constexpr size_t kMaxSides = 1 << 16;

// The votes on one side of a split. Sides with the same votes behave identically, so only one of
// them is examined.
struct Side {
    uint64_t corosync = 0;
    uint64_t quorum_group = 0;
    uint64_t group = 0;
    auto operator<=>(const Side&) const = default;
};

uint64_t votes_of_node(const NodeVotes& votes, NodeId node) {
    const auto found = votes.find(node);
    return found == votes.end() ? 0 : found->second;
}

// Returns all sides that a split can produce.
std::set<Side> list_sides(const QuorumRules& quorum, const GroupRules& group) {
    const auto with_node = [&](const Side& side, NodeId node) {
        return Side{side.corosync + votes_of_node(quorum.nodes, node),
                    side.quorum_group + votes_of_node(quorum.quorum_group.voters, node),
                    side.group + votes_of_node(group.voters, node)};
    };
    std::set<NodeId> nodes;
    for (const NodeVotes* votes : {&quorum.nodes, &quorum.quorum_group.voters, &group.voters}) {
        for (const auto& entry : *votes) nodes.insert(entry.first);
    }
    std::set<Side> sides = {Side()};
    for (const NodeId node : nodes) {
        const std::set<Side> without_node = sides;
        for (const Side& side : without_node) {
            if (sides.size() < kMaxSides) sides.insert(with_node(side, node));
        }
    }
    return sides;
}

// Returns true if assent's device votes for `side`, assuming that the quorum group's master is on
// that side. Without arbiters, a side needs quorum to elect a master, so the device cannot be what
// gives it quorum.
bool gets_assent_device(const QuorumRules& quorum, const Side& side) {
    return quorum.device == DeviceOwner::assent && quorum.quorum_group.has_arbiters &&
           quorum.quorum_group.can_write(side.quorum_group);
}

QuorumSource find_quorum_source(const QuorumRules& quorum, const GroupRules& group,
                                const Side& side) {
    if (side.corosync == 0) return QuorumSource::none;
    const uint64_t needed_votes = quorum.min_expected_votes / 2 + 1;
    if (side.corosync >= needed_votes) return QuorumSource::node_votes;
    if (quorum.two_node) return QuorumSource::two_node;
    const bool device_is_enough = side.corosync + quorum.device_votes >= needed_votes;
    if (device_is_enough && quorum.device == DeviceOwner::foreign)
        return QuorumSource::foreign_device;
    if (device_is_enough && gets_assent_device(quorum, side)) return QuorumSource::assent_device;
    if (quorum.auto_tie_breaker && side.corosync == quorum.min_expected_votes / 2)
        return QuorumSource::auto_tie_breaker;
    // If nodes fail one after another, last_man_standing keeps quorum down to two nodes.
    if (quorum.last_man_standing && side.corosync >= 2 && !group.shrinks_before_quorum_drops)
        return QuorumSource::last_man_standing;
    return QuorumSource::none;
}

SplitRisk classify_side(const QuorumRules& quorum, const GroupRules& group, const Side& side) {
    const QuorumSource source = find_quorum_source(quorum, group, side);
    const bool can_write_here = group.can_write(side.group);
    const bool can_write_opposite = group.can_write(sum_of_votes(group.voters) - side.group);
    // last_man_standing, and auto_tie_breaker with an odd number of votes, take effect only after
    // successive failures, when no other side is left to compete with.
    const bool needs_successive_failures =
        source == QuorumSource::last_man_standing ||
        (source == QuorumSource::auto_tie_breaker && sum_of_votes(quorum.nodes) % 2 == 1);
    // If either side could write, the arbiters choose one. Only assent's device follows their
    // choice.
    const bool competes_with_other_side =
        source != QuorumSource::assent_device && !needs_successive_failures;
    if (source != QuorumSource::none) {
        if (can_write_opposite && competes_with_other_side)
            return {SplitOutcome::opposite_sides, source, side.corosync};
        if (!can_write_here) return {SplitOutcome::quorum_without_store, source, side.corosync};
    }
    const uint64_t votes =
        side.corosync + (gets_assent_device(quorum, side) ? quorum.device_votes : 0);
    if (can_write_here && votes <= quorum.max_expected_votes / 2)
        return {SplitOutcome::store_without_quorum, QuorumSource::none, side.corosync};
    return {};
}

}  // namespace

uint64_t sum_of_votes(const NodeVotes& votes) {
    uint64_t sum = 0;
    for (const auto& entry : votes) sum += entry.second;
    return sum;
}

// This must match how the master assigns votes to the arbiters in src/consensus/core.
uint64_t GroupRules::arbiter_votes() const {
    const uint64_t total = sum_of_votes(voters);
    if (!has_arbiters || total == 0) return 0;
    return last_man ? total - 1 : 1 - total % 2;
}

bool GroupRules::can_write(uint64_t votes) const {
    const uint64_t arbiters = arbiter_votes();
    return votes > 0 && 2 * (votes + arbiters) > sum_of_votes(voters) + arbiters;
}

SplitRisk find_worst_split(const QuorumRules& quorum, const GroupRules& group) {
    SplitRisk worst;
    for (const Side& side : list_sides(quorum, group)) {
        const SplitRisk risk = classify_side(quorum, group, side);
        if (risk.outcome > worst.outcome) worst = risk;
    }
    return worst;
}

}  // namespace assent::diagnosis
