// Compares the results of commands between the replicas while the service runs. The master's
// replica writes one hash per method to the ledger, and a replica that has computed another hash
// reports that method as a fault. assentd also compares results, but cannot name the method.
//
// The caller must hold the lock of the state machine during every call.
#pragma once

#include <deque>

#include "machine/runtime/coordinator.h"

namespace assent::machine {

class ResultAudit {
  public:
    // The referenced objects must outlive this object.
    ResultAudit(const StateMachine& machine, Coordinator& coordinator)
        : machine_(machine), coordinator_(coordinator) {
        restart();
    }

    // Forgets all results, because the state was replaced or has switched its version.
    void restart();
    // Records the results of the write that was just applied, and compares the hashes in it. A
    // difference in a replay is left to ReplayCheck.
    void observe_write(const pb::MachineWrite& write, bool is_replay);
    // Submits the master's hashes if they are due. Returns when it must be called again.
    lib::Time tick(lib::Time now);

  private:
    struct Record {
        uint64_t index = 0;
        StateMachine::StepResult result;
    };

    // Returns the hashes of the results in (after, upto] by method. A missing method has hash 0.
    std::map<std::string, uint64_t> hash_results(uint64_t after, uint64_t upto) const;
    void compare(const pb::MachineWrite::ResultHashes& masters);
    void discard_records(uint64_t upto);

    const StateMachine& machine_;
    Coordinator& coordinator_;
    // All results of the writes above `known_after_`.
    std::deque<Record> records_;
    uint64_t known_after_ = 0;
    lib::Time next_audit_ = lib::kNever;
};

}  // namespace assent::machine
