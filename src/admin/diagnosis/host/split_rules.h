// Predicts which side of a network split can get corosync's quorum and which side can write to a
// group. The rules for corosync are those of votequorum(5). The rules for a group are rule R12 in
// doc/internals/protocol.md.
#pragma once

#include <cstdint>
#include <map>
#include <vector>

#include "common/types/ids.h"

namespace assent::diagnosis {

// The number of votes of each node. Nodes that are not in the map have no votes.
using NodeVotes = std::map<NodeId, uint64_t>;

uint64_t sum_of_votes(const NodeVotes& votes);

// The rules by which a group elects a master and confirms writes.
struct GroupRules {
    NodeVotes voters;
    // A group with arbiters ignores corosync's quorum, even if the arbiters have no votes.
    bool has_arbiters = false;
    bool last_man = false;
    // True if absent nodes stop being voters before last_man_standing lowers corosync's quorum.
    bool shrinks_before_quorum_drops = false;

    uint64_t arbiter_votes() const;
    // Returns true if a set of voters that holds `votes` votes can write, assuming that the
    // arbiters side with it.
    bool can_write(uint64_t votes) const;
};

// Identifies the program that provides corosync's quorum device.
enum class DeviceOwner : uint8_t { none, assent, foreign };

// The rules by which corosync grants quorum.
struct QuorumRules {
    NodeVotes nodes;
    // corosync raises the expected votes when nodes join, and a reload or restart lowers them
    // again.
    uint64_t min_expected_votes = 0;
    uint64_t max_expected_votes = 0;
    DeviceOwner device = DeviceOwner::none;
    uint64_t device_votes = 0;
    bool two_node = false;
    bool auto_tie_breaker = false;
    bool last_man_standing = false;
    // The group whose master gets the votes of assent's device.
    GroupRules quorum_group;
};

// The mechanism that grants quorum to a side.
enum class QuorumSource : uint8_t {
    none,
    node_votes,
    two_node,
    auto_tie_breaker,
    last_man_standing,
    foreign_device,
    assent_device,
};

// Describes whether corosync and a group choose the same side of a split, from best to worst.
enum class SplitOutcome : uint8_t {
    agreed,
    // A side can write to the group, but cannot get quorum.
    store_without_quorum,
    // A side can get quorum, but neither side can write to the group.
    quorum_without_store,
    // One side can get quorum while the other side has the group's majority.
    opposite_sides,
};

struct SplitRisk {
    SplitOutcome outcome = SplitOutcome::agreed;
    QuorumSource source = QuorumSource::none;
    // The total corosync votes of the nodes on the side that `outcome` refers to. For
    // `opposite_sides`, this is the side with quorum.
    uint64_t side_votes = 0;
};

// Returns the worst outcome for `group` over all splits into two sides. If the arbiters can choose,
// they choose the same side for `group` and the quorum group (rule R21).
SplitRisk find_worst_split(const QuorumRules& quorum, const GroupRules& group);

}  // namespace assent::diagnosis
