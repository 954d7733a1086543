// Detects a replay that gives confirmed commands another meaning, usually because the program has
// changed since a crash. A comparison with the other replicas cannot do that, because they may
// have been upgraded in the same way.
//
// The replica records a hash of all results after each batch of writes, and each digest of its
// state, in a small file. The next process compares its replay with that record. The file is not
// synced, so a power failure can leave an older record, which is still correct.
#pragma once

#include <string>

#include "common/base/fd.h"
#include "machine/runtime/state_machine.h"

namespace assent::machine {

class ReplayCheck {
  public:
    // A hash that the state machine had after the write at `index`.
    struct Mark {
        uint64_t index = 0;
        // Identifies the writes up to `index`. A rollback or a skip legitimately changes them.
        uint64_t input_hash = 0;
        uint64_t hash = 0;
    };

    // Reads the record in `directory`. `machine` must have loaded its checkpoint, and must outlive
    // this object. Throws FatalError if the file cannot be opened.
    ReplayCheck(const std::string& directory, StateMachine& machine);

    // Returns whether the replay has yet to reach the recorded position. Until then, the state must
    // not replace the checkpoint.
    bool is_pending() const { return is_pending_; }
    // Compares the state after a write with the record. Fails if they differ.
    // `is_own_write` marks a write of this process, which no record can be ahead of.
    Result<void> verify_write(bool is_own_write);
    // Forgets the record, because a snapshot is about to replace the state.
    void discard();

    // Returns the current position, for a digest that is about to be computed.
    Mark mark_position() const;
    uint64_t digest_index() const { return record_.digest.index; }
    // These two functions do nothing while the check is pending.
    void record_digest(const Mark& digest);
    void record_results();

  private:
    struct Record {
        Mark results;
        Mark digest;
    };

    // Returns whether the machine has applied exactly the writes that `mark` covers.
    bool is_at(const Mark& mark) const;
    void write_record();

    const std::string path_;
    StateMachine& machine_;
    Fd file_;
    Record record_;
    bool is_pending_ = false;
    // Whether the group had found differing results at some point of the replay.
    bool are_results_unstable_ = false;
};

}  // namespace assent::machine
