// Measures latencies in order to identify the node that delays writes. The local disk latency and,
// on the master, each node's ack latency are derived from the core's events and updates.
#pragma once

#include <deque>
#include <map>
#include <optional>
#include <random>

#include "consensus/core/event.h"
#include "consensus/core/update.h"
#include "daemon/group/status/latencies.h"

namespace assent {

// The latencies of one node. The percentiles cover the last minute.
struct NodeTimes {
    Percentiles disk;         // from a write's submission to the ledger until it is durable
    Percentiles application;  // see ApplicationDriver::latencies()
    // The time from the master's proposal until the master receives the node's acceptance.
    Percentiles ack;
    // The median delay with which the node's timers fired in the last few seconds.
    uint64_t stall_us = 0;
    // Whether clients have written through the node in the last few seconds.
    bool has_writers = false;
    // See GroupReport.write_cost_us.
    uint64_t write_cost_us = 0;
};

// A node that delays writes.
struct Bottleneck {
    NodeId node;
    // The median time that the node takes to process a write.
    uint64_t node_us = 0;
    // The median time that the fastest node takes to process a write.
    uint64_t fastest_us = 0;
};

// Estimates how long the event loop waits for CPU time by measuring how late a timer fires. The
// timer uses random intervals, because a fixed interval could synchronize with the period of a CPU
// quota and always fire on time.
class CpuWaitProbe {
  public:
    int64_t due_us() const { return due_us_; }
    // Takes a sample and schedules the next one. `cpu_us` is the CPU time that the loop has used.
    void sample(int64_t now_us, int64_t cpu_us);
    // Returns the median wait of the last few seconds, or 0 if there are too few samples.
    int64_t wait_us() const;

  private:
    static constexpr size_t kSampleCount = 15;

    std::minstd_rand random_;
    int64_t due_us_ = 0;
    int64_t last_sample_us_ = 0;
    int64_t last_cpu_us_ = 0;
    std::deque<int64_t> samples_;
};

class Timings {
  public:
    // The length of the window of recent measurements that is used to identify the bottleneck.
    static constexpr int64_t kRecentWindowUs = 5'000'000;
    // A node with a lower latency than this is never reported as the bottleneck.
    static constexpr uint64_t kSlowThresholdUs = 20'000;

    void before_step(const Event& event, int64_t now_us);
    void after_step(const Update& update, int64_t now_us);
    // Records that persist request `seq` has been submitted to the ledger.
    void record_persist(PersistSeq seq, int64_t now_us) {
        pending_persists_.emplace_back(seq, now_us);
    }
    void record_timer_delay(int64_t due_us, int64_t now_us) {
        stalls_.add(now_us - due_us, now_us);
    }

    uint64_t stall_us(int64_t now_us) const {
        return stalls_.recent_percentiles(now_us, kRecentWindowUs).p50_us;
    }
    const Latencies& disk() const { return disk_; }
    // Returns the ack latencies by node. Empty unless this node has proposed entries in its latest
    // epoch.
    const std::map<NodeId, Latencies>& acks() const { return acks_; }
    void clear_acks();

    // Returns the voter that has delayed writes in the last few seconds, if any. Only meaningful on
    // the master. `writes` holds the latencies that clients observe, and `application` holds those
    // of the local application.
    std::optional<Bottleneck> bottleneck(NodeId self, const Config& config, const Latencies& writes,
                                         const Latencies& application, int64_t now_us) const;

  private:
    void record_ack(NodeId node, const Ack& ack, int64_t now_us);

    Latencies stalls_;
    Latencies disk_;
    // The ledger writes in progress, with their start times.
    std::deque<std::pair<PersistSeq, int64_t>> pending_persists_;
    Epoch epoch_;
    // A sample of recent proposals, as pairs of last index and send time.
    std::deque<std::pair<Index, int64_t>> proposals_;
    std::map<NodeId, Index> accepted_index_by_node_;
    std::map<NodeId, Latencies> acks_;
};

}  // namespace assent
