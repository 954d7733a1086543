// Tracks the arbiters' responses to this node's bid to continue without other voters (rule R21).
// The caller provides the time and sends the requests.
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include <algorithm>
#include <map>
#include <optional>

#include "consensus/core/arbiters/arbiter_record.h"
#include "consensus/core/options.h"

namespace assent::core {

class BidTracker {
  public:
    explicit BidTracker(int64_t master_timeout_us)
        : max_age_us_(std::max(master_timeout_us, kResponseTimeoutUs)) {}

    // Returns the longest time for which rule R21 may delay a request.
    int64_t max_delay_us() const { return 10 * max_age_us_; }
    // Returns whether the arbiters have refused for so long that rule R21 no longer applies,
    // because the node that they favor evidently does not take over.
    bool is_overdue() const { return refused_for_us_ >= max_delay_us(); }
    // Returns whether a recent response of the arbiter `id` lets the current bid proceed.
    bool is_approved_by(ArbiterId id, int64_t now_us) const {
        const auto found = responses_.find(id);
        return found != responses_.end() && now_us - found->second.received_us < max_age_us_ &&
               (found->second.is_granted || is_overdue());
    }

    // Continues or starts `bid`. Returns true if the bid is new. The caller must then ignore the
    // responses to all bids that it has already sent.
    bool renew(const ArbiterBid& bid, int64_t now_us) {
        const bool is_new = bid_ != bid || now_us - renewed_us_ >= max_age_us_;
        if (is_new) responses_.clear();
        bid_ = bid;
        renewed_us_ = now_us;
        return is_new;
    }
    // Records the response of the arbiter `id` to the current bid.
    void record_response(ArbiterId id, bool is_granted, int64_t now_us) {
        responses_[id] = {is_granted, now_us};
    }
    // Adds the time since the previous refusal to the delay, unless the refusals are far apart.
    void record_refusal(int64_t now_us) {
        if (last_refusal_us_) refused_for_us_ += std::min(now_us - *last_refusal_us_, max_age_us_);
        last_refusal_us_ = now_us;
    }
    // Ends the bid, so that the next one needs new responses.
    void end_bid() { bid_.reset(); }
    // Restarts the delay, because this node no longer waits for the arbiters.
    void reset_delay() {
        refused_for_us_ = 0;
        last_refusal_us_.reset();
    }

  private:
    struct BidResponse {
        bool is_granted = false;
        int64_t received_us = 0;
    };

    // The age at which a response, or a bid that was not renewed, no longer counts.
    const int64_t max_age_us_;
    std::optional<ArbiterBid> bid_;
    int64_t renewed_us_ = 0;
    std::map<ArbiterId, BidResponse> responses_;
    int64_t refused_for_us_ = 0;
    std::optional<int64_t> last_refusal_us_;
};

}  // namespace assent::core
