// Limits the share of the event loop's time that scans take. A scan is a read of several keys or
// leases that is too short to be worth a worker thread.
#pragma once

#include <functional>

#include "common/base/loop.h"
#include "etcd/api/fair_queue.h"
#include "etcd/rpc/call.h"

namespace assent::etcd {

// Scans run immediately until they have used their time budget for the current iteration of the
// loop. Further scans wait, and their connections take turns, so that a client that sends many
// scans delays neither writes nor the scans of other clients. A single scan is never interrupted.
//
// Use a queue only on the loop's thread.
class ScanQueue {
  public:
    static constexpr int64_t kBudgetUs = 2'000;
    static constexpr size_t kMaxScans = 16'384;

    // `loop` must outlive the queue.
    explicit ScanQueue(Loop& loop) : loop_(loop) {}
    ~ScanQueue() { loop_.cancel(timer_); }
    ScanQueue(const ScanQueue&) = delete;
    ScanQueue& operator=(const ScanQueue&) = delete;

    // Calls `run` now or later, unless the call has been cancelled by then. If the queue is full or
    // the scan has waited for more than `timeout_us`, the call fails instead.
    void submit(const CallPtr& call, int64_t timeout_us, std::function<void()> run);

  private:
    struct Scan {
        CallPtr call;
        int64_t deadline_us;
        std::function<void()> run;
    };

    void run_within_budget();

    Loop& loop_;
    FairQueue<const Peer*, Scan> scans_{kMaxScans};
    // The time that scans have taken since `timer_` last renewed the budget.
    int64_t spent_us_ = 0;
    Loop::TimerId timer_ = 0;
};

}  // namespace assent::etcd
