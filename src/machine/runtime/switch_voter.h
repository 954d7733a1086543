// This replica's part in a SwitchAttempt. It runs each round in a child process, whose failure,
// crash or endless loop leaves the replica's own state intact. It also holds the reads with which
// clients wait for the end of the pause.
//
// The caller must hold the lock of the state machine during every call.
#pragma once

#include <optional>
#include <vector>

#include "machine/runtime/coordinator.h"
#include "machine/runtime/forked_job.h"

namespace assent::machine {

class SwitchVoter {
  public:
    // The referenced objects must outlive this object.
    SwitchVoter(assent_handle_t handle, StateMachine& machine, Coordinator& coordinator,
                const Logger& logger)
        : handle_(handle), machine_(machine), coordinator_(coordinator), logger_(logger) {}

    // Must be called directly after each write, because all replicas must fork at the same index.
    void observe_write();
    // Submits the vote of a finished round. Returns when it must be called again.
    lib::Time tick(lib::Time now);
    // Answers the query `token` as soon as the commands are not paused.
    void answer_after_pause(uint64_t token);
    void cancel_job() { job_.reset(); }

  private:
    void answer_waiting_queries();

    const assent_handle_t handle_;
    StateMachine& machine_;
    Coordinator& coordinator_;
    const Logger& logger_;
    std::optional<ForkedJob> job_;
    // The round that `job_` is running.
    uint64_t round_ = 0;
    std::vector<uint64_t> waiting_queries_;
};

}  // namespace assent::machine
