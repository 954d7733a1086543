// The writes that a replica proposes on its own initiative.
#pragma once

#include <deque>

#include "etcd/replica/attached_replica.h"
#include "etcd/replica/handle.h"
#include "etcd/replica/state_machine.h"

namespace assent::etcd {

// On the master, this class expires leases, enables new versions, raises the revision after a
// restore, replicates the quota and compacts history.
class Maintenance {
  public:
    // The arguments must outlive this object. `stamped_handle` has ASSENT_STAMP_WRITES.
    Maintenance(const ReplicaOptions& options, Replica& replica, DispatchedHandle& stamped_handle)
        : options_(options), replica_(replica), stamped_handle_(stamped_handle) {}

    // Starts the work that is due. Call it regularly on every node, with the monotonic time.
    void run_due_tasks(StateMachine& machine, int64_t now_us);
    // Proposes to raise the revision, unless another setting is in flight. Works on every node.
    void raise_revision(int64_t minimum);

  private:
    struct Sample {
        int64_t time_us;
        int64_t revision;
    };

    void log_alarm_change(const Store& store);
    void expire_leases(StateMachine& machine);
    void propose_stamp(int64_t now_us);
    void limit_history(StateMachine& machine, int64_t now_us);
    void propose_setting(pb::Command command);

    const ReplicaOptions& options_;
    Replica& replica_;
    DispatchedHandle& stamped_handle_;

    size_t expiries_in_flight_ = 0;
    // These two fields describe the previous call of run_due_tasks().
    bool had_alarm_ = false;
    bool could_change_settings_ = false;
    bool is_setting_in_flight_ = false;
    int64_t next_settings_check_us_ = 0;

    bool is_stamp_in_flight_ = false;
    int64_t next_stamp_us_ = 0;
    int64_t stamp_delay_us_ = 0;

    // The revisions of the store with `sampled_generation_`, oldest first.
    std::deque<Sample> samples_;
    uint64_t sampled_generation_ = 0;
};

}  // namespace assent::etcd
