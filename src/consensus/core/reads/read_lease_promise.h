// The promise that a node makes by granting a read lease: until the lease expires, it votes for no
// candidate except the holder (rule R8). The caller provides the time.
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include <algorithm>
#include <optional>

#include "consensus/core/types.h"

namespace assent::core {

class ReadLeasePromise {
  public:
    // Blocks votes for `longest_us` after a restart, because the previous process may have granted
    // a lease of that duration just before it exited.
    void start(int64_t now_us, uint64_t longest_us) {
        startup_wait_until_us_ = now_us + int64_t(longest_us);
    }
    // Records a grant of `duration_us` to one incarnation of `holder`. A duration of 0 grants
    // nothing and leaves the previous grant in effect.
    void grant(NodeId holder, Incarnation incarnation, int64_t duration_us, int64_t now_us) {
        if (duration_us != duration_us_) {
            other_durations_expire_us_ = std::max(
                {other_durations_expire_us_, last_grant_expires_us_, startup_wait_until_us_});
            duration_us_ = duration_us;
        }
        last_grant_expires_us_ = now_us + duration_us;
        if (duration_us == 0) return;
        expires_us_ = std::max(expires_us_, last_grant_expires_us_);
        holder_ = holder;
        holder_incarnation_ = incarnation;
    }
    // Records that the holder's application may use the most recent grant (rule R17).
    void mark_delegated() {
        delegated_expires_us_ = std::max(delegated_expires_us_, last_grant_expires_us_);
    }
    // Ends the promise early, because the holder has released the lease. The wait after a restart
    // is not affected.
    void revoke() { expires_us_ = delegated_expires_us_ = 0; }
    // Ends the promise early, because the holder's process has exited. Delegated grants remain in
    // effect, because the holder's application may still be running (rule R17).
    void revoke_undelegated() {
        expires_us_ = delegated_expires_us_;
        holder_incarnation_ = Incarnation();
    }

    // Returns the time until which this node must not vote for a node other than the holder.
    int64_t expires_us() const { return std::max(startup_wait_until_us_, expires_us_); }
    // Returns whether the most recent grant went to `node`.
    bool is_holder(NodeId node) const { return holder_ == node; }
    // Returns whether a vote for `node` is allowed before the promise expires. No node is exempt
    // during the wait after a restart, because the earlier holder is unknown. Nor is the holder of
    // a delegated grant, because its application may still use the lease of an earlier process.
    bool is_exempt(NodeId node, int64_t now_us) const {
        return is_holder(node) && now_us >= std::max(startup_wait_until_us_, delegated_expires_us_);
    }
    // Returns whether the given incarnation of `node` holds an unexpired grant.
    bool is_held_by(NodeId node, Incarnation incarnation, int64_t now_us) const {
        return is_holder(node) && holder_incarnation_ == incarnation && now_us < expires_us_;
    }
    // Returns the duration of the most recent grant, provided that all grants of other durations
    // have expired. A restarted process would then need to wait only that long.
    std::optional<uint64_t> sufficient_startup_wait_us(int64_t now_us) const {
        if (duration_us_ < 0 || now_us < other_durations_expire_us_) return std::nullopt;
        return uint64_t(duration_us_);
    }

  private:
    // The node and the process that received the most recent grant.
    NodeId holder_;
    Incarnation holder_incarnation_;
    // When the promise expires, or 0 if it has been revoked.
    int64_t expires_us_ = 0;
    // When the last delegated grant expires, or 0 if there is none. At most `expires_us_`.
    int64_t delegated_expires_us_ = 0;
    // The duration of the most recent grant, or -1 if there has been none.
    int64_t duration_us_ = -1;
    // When the most recent grant expires. Revoking the grant does not change this time.
    int64_t last_grant_expires_us_ = 0;
    // When the last grant with a duration other than `duration_us_` expires.
    int64_t other_durations_expire_us_ = 0;
    // The time by which every grant from before the restart has expired.
    int64_t startup_wait_until_us_ = 0;
};

}  // namespace assent::core
