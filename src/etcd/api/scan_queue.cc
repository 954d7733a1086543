#include "etcd/api/scan_queue.h"

#include "common/base/clock.h"

namespace assent::etcd {

void ScanQueue::submit(const CallPtr& call, int64_t timeout_us, std::function<void()> run) {
    if (!scans_.push(&call->peer(), {call, raw_now_us() + timeout_us, std::move(run)}))
        return call->finish(kTooManyRequests);
    run_within_budget();
}

void ScanQueue::run_within_budget() {
    while (!scans_.is_empty() && spent_us_ < kBudgetUs) {
        const Scan scan = scans_.pop();
        const int64_t start_us = raw_now_us();
        if (start_us > scan.deadline_us) scan.call->finish(kTimedOut);
        if (scan.call->is_open()) scan.run();
        spent_us_ += raw_now_us() - start_us;
    }
    if (spent_us_ < kBudgetUs || timer_ != 0) return;
    timer_ = loop_.timer_once(1, [this] {
        timer_ = 0;
        spent_us_ = 0;
        run_within_budget();
    });
}

}  // namespace assent::etcd
