#include "daemon/group/members/ring_membership.h"

namespace assent {

void RingMembership::handle_view(const event::View& view) {
    if (view_ && view_->ring != view.ring) peer_ring_.reset();
    view_ = view;
    if (!has_majority()) return;
    for (const pb::GroupMember& lost : list_lost_members()) unrecorded_losses_[lost.id()] = lost;
}

void RingMembership::handle_peer_ring(const pb::MemberEvents::Ring& ring) {
    if (view_ && ring.sequence() > view_->ring.sequence) peer_ring_ = ring;
}

bool RingMembership::has_lost(NodeId node) const {
    if (peer_ring_) return !std::ranges::contains(peer_ring_->nodes(), node.value);
    return view_ && !std::ranges::binary_search(view_->ring_nodes, node);
}

bool RingMembership::has_lost_members_of(NodeId node) const {
    const auto is_affected = [node](const pb::GroupMember& row) {
        return row.follows_ring() && row.node() == node.value;
    };
    return !peer_ring_ && has_lost(node) && has_majority() &&
           std::ranges::any_of(roster_.table().members(), is_affected);
}

bool RingMembership::has_majority() const {
    return is_majority(core_.config(),
                       [this](const Voter& voter) { return !has_lost(voter.node); });
}

std::optional<pb::MemberEvents::Ring> RingMembership::describe_ring() const {
    if (!view_) return std::nullopt;
    pb::MemberEvents::Ring ring;
    ring.set_is_cut_off(true);
    if (peer_ring_) return ring;
    ring.set_representative(view_->ring.representative.value);
    ring.set_sequence(view_->ring.sequence);
    for (const NodeId node : view_->ring_nodes) ring.add_nodes(node.value);
    // With arbiters, a ring can have a working master without a majority.
    const bool has_master = core_.can_accept_renewals() && !has_lost(core_.master());
    ring.set_is_cut_off(!has_master && !has_majority());
    return ring;
}

std::vector<pb::GroupMember> RingMembership::list_lost_members() const {
    std::vector<pb::GroupMember> members;
    for (const pb::GroupMember& row : roster_.table().members()) {
        if (row.follows_ring() && has_lost(NodeId(row.node())))
            members.push_back(describe_leaving(row, pb::GroupMember::NODE_LOST));
    }
    return members;
}

// Only a master compares the current members with its ring, because a follower can receive the join
// of a returning member before the ring that contains its node.
void RingMembership::report_lost_members(pb::MemberReport& report) {
    std::erase_if(unrecorded_losses_, [this](const auto& item) {
        return !wire::find_member(roster_.table(), item.first);
    });
    for (const auto& [id, lost] : unrecorded_losses_) *report.add_leaving() = lost;
    if (!peer_ring_ && has_lost(core_.master()) && has_majority())
        *report.mutable_ring() = *describe_ring();
    if (!core_.is_master() || !core_.can_accept_renewals()) return;
    for (const pb::GroupMember& lost : list_lost_members()) *report.add_leaving() = lost;
}

}  // namespace assent
