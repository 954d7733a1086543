// Raises the group's revision (MachineState.revision) once every node's replica supports the newest
// one, so that an absent replica of an older runtime can still return.
//
// Whenever any replica announces its program, each replica writes the revision that it supports.
// A replica of 0.11.0 ignores such writes, and never sends one.
//
// Only the thread that is dispatching the replica may use this class.
#pragma once

#include <set>

#include "machine/runtime/coordinator.h"

namespace assent::machine {

class RevisionVoter {
  public:
    // The referenced objects must outlive this object, and `handle` must be finalized before it is
    // destroyed.
    RevisionVoter(assent_handle_t handle, const StateMachine& machine, Coordinator& coordinator)
        : handle_(handle), machine_(machine), coordinator_(coordinator) {}

    // Notes a write that the state machine has just applied.
    void observe_write(const pb::MachineWrite& write, const WriteStamp& stamp);
    // Forgets the votes, because a snapshot has skipped announcements.
    void restart() { supporters_.clear(); }
    // Submits the requests that are due. Returns when it must be called again.
    lib::Time tick(lib::Time now);

  private:
    static void on_status(assent_handle_t, const assent_reply_t* reply, void* self);

    const assent_handle_t handle_;
    const StateMachine& machine_;
    Coordinator& coordinator_;
    // The nodes that have voted since their last announcements.
    std::set<uint32_t> supporters_;
    bool is_vote_due_ = false;
    lib::Time next_count_;
};

}  // namespace assent::machine
