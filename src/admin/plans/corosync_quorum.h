// Observes corosync's quorum, and implements `repair force-quorum` (rule R31). The functions that
// take a Session block, and throw Failure on errors.
#pragma once

#include "admin/plans/facts.h"
#include "corosync/votequorum_adapter.h"

namespace assent::admin {

inline constexpr Check kNoDevice{"no-device", 78};

struct QuorumFacts {
    // False if corosync does not respond, in which case the other fields are empty.
    bool is_known = false;
    // The running corosync has `model: assent`.
    bool has_device = false;
    VoteCounts votes{};
    // The IDs of the nodes in the ring, and the other nodes of the nodelist.
    std::vector<uint32_t> ring{};
    Nodelist absent{};

    bool is_quorate() const { return is_known && votes.total >= votes.quorum; }
    // Returns the votes of the ring without those of the device.
    uint32_t count_node_votes() const {
        return votes.total - (votes.is_device_voting ? votes.device_votes : 0);
    }
};

// Queries this host's corosync. Blocks for up to five seconds.
QuorumFacts collect_quorum_facts();
// Returns the quorum group if the session is local and corosync needs the device's vote for its
// quorum, and otherwise an empty string.
std::string find_group_needed_for_quorum(const Session& session);

// Makes the quorum device vote on this node, and waits for corosync's quorum.
Outcome force_quorum(const Session& session, const Consent& consent);
// Withdraws that vote, and waits until corosync has lost the quorum that depended on it.
Outcome end_forced_quorum(const Session& session, const Consent& consent);

}  // namespace assent::admin
