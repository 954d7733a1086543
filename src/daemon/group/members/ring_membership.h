// Decides what the ring of the local corosync means for the members that follow it (rule R28).
#pragma once

#include <optional>
#include <vector>

#include "daemon/group/members/roster.h"
#include "proto/members.pb.h"

namespace assent {

class RingMembership {
  public:
    // `roster` and `core` must outlive this object.
    RingMembership(const Roster& roster, const Core& core) : roster_(roster), core_(core) {}

    // Adopts the ring of `view`, which is empty if the connection to corosync is lost.
    void handle_view(const event::View& view);
    // Handles MemberReport.ring. A master whose corosync hangs learns only in this way that the
    // ring has lost it.
    void handle_peer_ring(const pb::MemberEvents::Ring& ring);

    // Returns whether the ring is known and lacks `node`.
    bool has_lost(NodeId node) const;
    // Returns whether this node's ring has a majority, and has lost members on `node`.
    bool has_lost_members_of(NodeId node) const;
    // Returns the ring as the subscribers receive it, or nothing before the first view.
    std::optional<pb::MemberEvents::Ring> describe_ring() const;
    // Adds the members of the lost nodes to the departures in `report`.
    void report_lost_members(pb::MemberReport& report);

  private:
    bool has_majority() const;
    std::vector<pb::GroupMember> list_lost_members() const;

    const Roster& roster_;
    const Core& core_;
    std::optional<event::View> view_;
    // A later ring that lacks this node. It overrides `view_` until the local ring changes.
    std::optional<pb::MemberEvents::Ring> peer_ring_;
    // The members that a ring with a majority has lost, until the ledger records their departures.
    // They must leave even if they return first, because they have seen the others leave.
    std::map<uint64_t, pb::GroupMember> unrecorded_losses_;
};

}  // namespace assent
