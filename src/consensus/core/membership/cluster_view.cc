#include "consensus/core/membership/cluster_view.h"

#include <utility>

#include "consensus/core/context.h"
#include "consensus/core/membership/voter_sets.h"
#include "consensus/core/quorum.h"
#include "consensus/core/status/stale_flags.h"
#include "consensus/core/storage/log.h"
#include "consensus/core/update_builder.h"

namespace assent::core {

ClusterView::ClusterView(const Components& components)
    : context_(components.context), log_(components.log), update_(components.update),
      stale_(components.stale) {}

uint32_t ClusterView::recent_ring_changes() const {
    constexpr int64_t kMinuteUs = 60'000'000;
    return uint32_t(std::count_if(ring_change_times_us_.begin(), ring_change_times_us_.end(),
                                  [this](int64_t time_us) {
                                      return context_.elapsed_us(time_us) < kMinuteUs;
                                  }));
}

bool ClusterView::has_quorum() const {
    if (is_quorate_ || log_.has_arbiters()) return true;
    const bool is_restored =
        log_.config_index() && log_.configs().front()->config->ancestor.cluster;
    return is_restored && 2 * log_.config().voters.size() <= nodelist_.size();
}

bool ClusterView::is_online_peer(const Header& header) const {
    return find_voter(log_.config(), header.from, header.ledger) ||
           find_by_node(nodelist_, header.from);
}

void ClusterView::set_view(const event::View& view) {
    constexpr size_t kMaxRememberedRingChanges = 64;
    changed_at_us_ = context_.now_us();
    if (ring_ != view.ring) ring_change_times_us_.push_back(context_.now_us());
    if (ring_change_times_us_.size() > kMaxRememberedRingChanges) ring_change_times_us_.pop_front();
    ring_ = view.ring;
    online_nodes_ = view.online_nodes;
    ring_nodes_ = view.ring_nodes;
    update_.log_debug("view {}.{}: members {}", ring_.representative.value, ring_.sequence,
                      join_node_names(online_nodes_, " "));
    stale_.invalidate_availability();
}

void ClusterView::clear_online_nodes() {
    if (!online_nodes_.empty()) update_.log("lost the CPG connection: no membership view");
    online_nodes_.clear();
    stale_.invalidate_availability();
}

void ClusterView::set_quorate(bool is_quorate) {
    if (is_quorate && !is_quorate_) update_.log_debug("quorate");
    if (!is_quorate && is_quorate_) {
        if (log_.has_arbiters()) {
            update_.log_debug("corosync is not quorate: relying on the arbiters instead");
        } else {
            update_.log_debug("not quorate: elections and proposals are suspended");
        }
    }
    is_quorate_ = is_quorate;
    stale_.invalidate_availability();
}

void ClusterView::set_nodelist(const event::NodeList& nodelist) {
    nodelist_ = nodelist.nodes;
    std::sort(nodelist_.begin(), nodelist_.end());
    withheld_device_votes_ = nodelist.missing_device_votes;
    is_removed_from_nodelist_ = nodelist.self_removed;
    stale_.invalidate_status();
}

void ClusterView::set_connections(std::vector<NodeId> connections) {
    connections_ = std::move(connections);
    std::sort(connections_.begin(), connections_.end());
    stale_.invalidate_status();
    stale_.invalidate_availability();
}

void ClusterView::set_transport(const event::TransportReport& transport) {
    if (transport.cpg_stalled && !transport_.cpg_stalled)
        update_.log_debug("CPG is stalled: sending messages over the peer connections instead");
    if (!transport.cpg_stalled && transport_.cpg_stalled && !online_nodes_.empty())
        update_.log_debug("CPG is delivering messages again");
    transport_ = transport;
}

}  // namespace assent::core
