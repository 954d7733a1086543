// Publishes the delegated read lease to one session of an attached application (rule R17 in
// doc/internals/protocol.md).
#pragma once

#include <algorithm>
#include <memory>
#include <utility>

#include "consensus/core/view.h"
#include "daemon/group/attached/socket_session.h"
#include "daemon/group/ports.h"

namespace assent::attached {

class LeasePublisher {
  public:
    // `application_clock_us` and `now` are the first pair of readings for record_clocks().
    LeasePublisher(std::unique_ptr<ports::LeasePage> page, int64_t application_clock_us, Now now)
        : page_(std::move(page)) {
        record_clocks(application_clock_us, now);
    }

    // Records that the application's clock showed `application_clock_us` before the daemon's showed
    // `now`. The clocks differ by a constant, which is not 0 if the application runs in another
    // time namespace. Each pair of readings overestimates that constant by the message's delay, so
    // the lowest estimate is the best one and still makes the lease expire early.
    void record_clocks(int64_t application_clock_us, Now now) {
        // The limit prevents an overflow. Linux restricts its clocks to a much smaller range.
        constexpr int64_t kMaxClockUs = int64_t(1) << 60;
        const int64_t reading_us = std::clamp(application_clock_us, -kMaxClockUs, kMaxClockUs);
        clock_offset_us_ = std::min(clock_offset_us_, now.including_suspend_us() - reading_us);
    }

    // Makes the page show `lease`, or no lease if the last confirmed write is unknown.
    void publish(const DelegatedLease& lease, const SocketSession& session) {
        // Only the session can tell which of the skipped entries is the last write. It knows once
        // it has replayed them, or if the application's store already contained them.
        if (!lease.expires_us || session.delivered_index() < lease.skipped_index) return revoke();
        const Index last_change = session.is_interested_in(EntryKind::members)
                                      ? std::max(lease.last_write, lease.last_members)
                                      : lease.last_write;
        // The application never applies a confirmed write that an operator has skipped.
        const bool is_delivered = session.delivered_index() >= last_change;
        page_->publish(lease.expires_us - clock_offset_us_,
                       is_delivered ? session.last_write() : last_change);
    }
    void revoke() { page_->clear(); }

  private:
    std::unique_ptr<ports::LeasePage> page_;
    // An upper bound for the daemon's clock minus the application's clock.
    int64_t clock_offset_us_ = INT64_MAX;
};

}  // namespace assent::attached
