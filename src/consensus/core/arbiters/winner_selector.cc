#include "consensus/core/arbiters/winner_selector.h"

#include <algorithm>

#include "consensus/core/membership/voter_sets.h"

namespace assent {

namespace {

// The time for which a granted bid keeps the other side out, so that its set can arrive.
constexpr int64_t kReservationUs = 2'000'000;

bool can_serve_group(NodeId node, const GroupReadiness& group, const ArbiterRecord* record) {
    if (!group.is_ready || (record && record->is_retired())) return false;
    // An arbiter without a set votes for any candidate (rule R13).
    if (!record || !record->in_sync.epoch) return true;
    const InSyncSet& set = record->in_sync;
    return std::binary_search(set.voter_ids.begin(), set.voter_ids.end(),
                              VoterId{node, group.ledger});
}

}  // namespace

void WinnerSelector::record_report(NodeId node, NodeReport report, int64_t now_us,
                                   uint32_t loss_percent) {
    ReceivedReport& received = reports_[node];
    received = {std::move(report), now_us, loss_percent, received.response_loss_percent};
}

void WinnerSelector::record_response_loss(NodeId node, uint32_t percent) {
    if (const auto found = reports_.find(node); found != reports_.end())
        found->second.response_loss_percent = percent;
}

bool WinnerSelector::admit_request(const ClusterId& group, const ArbiterRequest& request,
                                   const FindRecord& find_record, int64_t now_us) {
    const auto* bid = std::get_if<ArbiterBid>(&request);
    const auto* set = std::get_if<InSyncSet>(&request);
    if (!bid && (!set || set->epoch == kAbandonedEpoch)) return true;
    if (bid && is_awaiting_reports(find_record(group), now_us)) return false;

    const std::vector<VoterId>& voter_ids = bid ? bid->voter_ids : set->voter_ids;
    std::vector<NodeId> kept;
    std::vector<NodeId> excluded;
    for (const NodeId node : find_best_nodes(group, find_record, now_us))
        (core::find_by_node(voter_ids, node) ? kept : excluded).push_back(node);
    if (kept.empty()) return excluded.empty();
    return !bid || admit_bid(kept, excluded, now_us);
}

std::vector<NodeId> WinnerSelector::find_best_nodes(const ClusterId& group,
                                                    const FindRecord& find_record,
                                                    int64_t now_us) const {
    std::vector<NodeId> best;
    size_t best_count = 0;
    for (const auto& [node, report] : reports_) {
        if (now_us - report.received_us >= kNodeReportLifetimeUs) continue;
        size_t count = 0;
        bool serves_this_group = false;
        for (const GroupReadiness& reported : report.groups) {
            if (!can_serve_group(node, reported, find_record(reported.cluster))) continue;
            ++count;
            if (reported.cluster == group) serves_this_group = true;
        }
        if (!serves_this_group || count < best_count) continue;
        if (count > best_count) best.clear();
        best_count = count;
        best.push_back(node);
    }
    remove_lossy_nodes(best);
    return best;
}

// A single lost exchange counts against a node if the other has none, because a node with heavy
// loss completes only one or two exchanges before its first bid.
void WinnerSelector::remove_lossy_nodes(std::vector<NodeId>& nodes) const {
    constexpr uint32_t kMaxLossRatio = 3;
    uint32_t lowest = 100;
    for (const NodeId node : nodes) lowest = std::min(lowest, reports_.at(node).loss_percent());
    std::erase_if(nodes, [&](NodeId node) {
        return reports_.at(node).loss_percent() > kMaxLossRatio * lowest;
    });
}

// After a restart of the arbiter, the first node to reconnect would otherwise be the only live one.
bool WinnerSelector::is_awaiting_reports(const ArbiterRecord* record, int64_t now_us) const {
    if (!record || now_us - started_us_ >= kNodeReportLifetimeUs) return false;
    const auto has_several_groups = [](const auto& node_and_report) {
        return node_and_report.second.groups.size() > 1;
    };
    const auto has_reported = [this](const VoterId& voter_id) {
        return reports_.contains(voter_id.node);
    };
    return std::ranges::any_of(reports_, has_several_groups) &&
           !std::ranges::all_of(record->in_sync.voter_ids, has_reported);
}

bool WinnerSelector::admit_bid(const std::vector<NodeId>& kept, const std::vector<NodeId>& excluded,
                               int64_t now_us) {
    if (reservation_ && now_us - reservation_->renewed_us >= kReservationUs) reservation_.reset();
    if (reservation_ && std::ranges::binary_search(kept, reservation_->node)) {
        reservation_->renewed_us = now_us;
        return true;
    }
    if (reservation_ && std::ranges::binary_search(excluded, reservation_->node)) {
        // Each side may hold the reservations of half of the reachable arbiters and renew them
        // indefinitely. The lower node ID resolves that tie.
        const bool is_tied = now_us - reservation_->started_us >= kReservationUs;
        if (!is_tied || kept.front() > reservation_->node) return false;
    }
    // A bid that excludes no best node has no claim to another node's reservation.
    if (!reservation_ || !excluded.empty()) reservation_ = {kept.front(), now_us, now_us};
    return true;
}

}  // namespace assent
