// The arbiter's side of rule R21, which gives all groups of a cluster to the same side of a
// partition. assent-arbiterd and the simulator share this implementation, which performs no I/O.
// None of its state needs to be durable, because it can only delay requests that R13 would grant.
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include <algorithm>
#include <functional>
#include <map>
#include <optional>
#include <vector>

#include "consensus/core/arbiters/arbiter_record.h"
#include "consensus/core/arbiters/node_report.h"

namespace assent {

// One instance covers all groups of one cluster. All times are on the arbiter's monotonic clock.
// Not thread-safe.
class WinnerSelector {
  public:
    // Returns the arbiter's record of a group, or null if it has none.
    using FindRecord = std::function<const ArbiterRecord*(const ClusterId&)>;

    // `started_us` is the time at which the arbiter began to accept connections.
    explicit WinnerSelector(int64_t started_us = 0) : started_us_(started_us) {}

    // Replaces the report of `node`. `loss_percent` is its packet loss (see LossMeter).
    void record_report(NodeId node, NodeReport report, int64_t now_us, uint32_t loss_percent = 0);
    // Records the share of the arbiter's own responses to `node` that needed a retransmission. Does
    // nothing before the node's first report.
    void record_response_loss(NodeId node, uint32_t percent);
    // Discards the report of a node whose connection has ended.
    void forget_node(NodeId node) { reports_.erase(node); }
    // Returns whether `request` for `group` may be passed to apply_arbiter_request(). Otherwise the
    // caller must refuse it. Admitting a bid reserves the cluster for the bidder's side.
    bool admit_request(const ClusterId& group, const ArbiterRequest& request,
                       const FindRecord& find_record, int64_t now_us);

  private:
    struct ReceivedReport {
        NodeReport groups;
        int64_t received_us = 0;
        uint32_t reported_loss_percent = 0;
        uint32_t response_loss_percent = 0;

        uint32_t loss_percent() const {
            return std::max(reported_loss_percent, response_loss_percent);
        }
    };
    struct Reservation {
        NodeId node;
        int64_t started_us = 0;
        int64_t renewed_us = 0;
    };

    // Of the live nodes that can serve `group`, returns those that can serve the most groups and
    // have no clearly worse path than another such node, in ascending order.
    std::vector<NodeId> find_best_nodes(const ClusterId& group, const FindRecord& find_record,
                                        int64_t now_us) const;
    // Removes the nodes that lose clearly more packets than another one of `nodes` (rule R26).
    void remove_lossy_nodes(std::vector<NodeId>& nodes) const;
    // Returns whether a voter of the group's set may not have had the time to report yet.
    bool is_awaiting_reports(const ArbiterRecord* record, int64_t now_us) const;
    // Decides on a bid, given the best nodes that it keeps and those that it excludes.
    bool admit_bid(const std::vector<NodeId>& kept, const std::vector<NodeId>& excluded,
                   int64_t now_us);

    int64_t started_us_;
    std::map<NodeId, ReceivedReport> reports_;
    // The node that bids must include for now, if any.
    std::optional<Reservation> reservation_;
};

}  // namespace assent
