#include "corosync/view.h"

#include <algorithm>
#include <iterator>

namespace assent {

namespace {

std::vector<NodeId> sorted_unique(std::vector<NodeId> nodes) {
    std::sort(nodes.begin(), nodes.end());
    nodes.erase(std::unique(nodes.begin(), nodes.end()), nodes.end());
    return nodes;
}

}  // namespace

std::optional<CpgView> ViewTracker::on_members(std::vector<NodeId> nodes, bool ring_follows) {
    member_nodes_ = sorted_unique(std::move(nodes));
    ring_follows_ = ring_follows_ || ring_follows;
    return take_complete_view();
}

std::optional<CpgView> ViewTracker::on_ring(RingId ring, std::vector<NodeId> nodes) {
    ring_nodes_ = sorted_unique(std::move(nodes));
    ring_ = ring;
    ring_follows_ = false;
    return take_complete_view();
}

std::optional<CpgView> ViewTracker::on_message() {
    if (!ring_follows_) return std::nullopt;
    ring_follows_ = false;
    return take_complete_view();
}

std::optional<CpgView> ViewTracker::take_complete_view() {
    if (ring_follows_ || !ring_) return std::nullopt;
    CpgView view{*ring_, {}, ring_nodes_};
    // Keep only the members whose nodes are in the ring, because a process that died while it was
    // joining stays in corosync's member list indefinitely.
    std::ranges::set_intersection(member_nodes_, ring_nodes_,
                                  std::back_inserter(view.online_nodes));
    if (!std::ranges::binary_search(view.online_nodes, local_)) return std::nullopt;
    if (reported_view_ == view) return std::nullopt;
    reported_view_ = view;
    return view;
}

}  // namespace assent
