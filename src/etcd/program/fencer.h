// Ends the leases of a leader's host as soon as that host is known to be powered off.
//
// Unanswered probes trigger fencing, but do not prove that the host is off. A lease is revoked only
// after a fence agent or Pacemaker has confirmed the fencing, and only if the lease has not been
// renewed since the fencing began.
#pragma once

#include <functional>
#include <optional>
#include <set>
#include <vector>

#include "common/base/event_fd.h"
#include "etcd/program/config.h"
#include "etcd/program/lease_holders.h"
#include "etcd/rpc/worker.h"

namespace assent::etcd {

// Watches one other node. Each step schedules exactly one next step. Use a fencer only on the
// loop's thread, and do not run the loop again after destroying it.
class Fencer {
  public:
    // The node must be silent for `delay_us` before its agent runs. `timeout_us` limits each write.
    Fencer(Loop& loop, AttachedReplica& replica, const LeaderKeys& leaders, FenceConfig config,
           int64_t delay_us, int64_t timeout_us);
    // Kills the agent if it is running.
    ~Fencer() { interrupt_.signal(); }

  private:
    using History = std::set<int64_t>;

    void wait_for_first_answer(bool has_warned);
    void watch();
    void watch_after(int64_t delay_us);
    void confirm_mastership();
    void start_fencing();
    void run_agent();
    void wait_for_pacemaker(int64_t start_us, const History& known);
    void finish_fencing();
    void expire_remaining_leases(int64_t deadline_us);
    void report_failure(const std::string& reason);

    bool is_responsible() const;
    void probe(std::function<void(bool is_silent)> done);
    // Calls report_failure() instead of `done` if the history cannot be read.
    void read_history(std::function<void(const History&)> done);
    // Runs `job` on the worker and passes its result to `done`.
    template <typename Job, typename Done> void run_blocking(Job job, Done done);

    Loop& loop_;
    AttachedReplica& replica_;
    const LeaderKeys& leaders_;
    const FenceConfig config_;
    const int64_t delay_us_;
    const int64_t timeout_us_;
    // The start of the current series of unanswered probes.
    std::optional<int64_t> silent_since_us_;
    // The node's leases at the time when the fencing began.
    std::vector<pb::Lease> leases_;
    EventFd interrupt_;
    // This field is last, because its jobs use the others.
    Worker worker_;
};

}  // namespace assent::etcd
