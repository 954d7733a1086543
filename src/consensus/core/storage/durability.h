// Tracks how much of the ledger has been synced to disk (rule R4), and how long a sync takes. A
// persist request is one batch of changes for the ledger thread. Requests complete in the order in
// which they were issued, so one sequence number identifies all that have completed.
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include <deque>
#include <optional>

#include "consensus/core/types.h"

namespace assent::core {

class Durability {
  public:
    // Starts from the indexes found on disk, which the ledger has synced again during startup.
    Durability(Index last, Index accepted_index)
        : durable_index_(last), accepted_index_(accepted_index) {}

    // Registers a new persist request and returns its sequence number. Once it completes, the
    // ledger on disk ends at `last` and records `accepted_index`.
    PersistSeq issue(Index last, Index accepted_index, int64_t now_us);
    // Records that all persist requests up to and including `upto` have been synced.
    void complete(PersistSeq upto, int64_t now_us);
    // Records that the entries from index `from` onwards have been removed from the ledger.
    void truncate_from(Index from);

    // Returns the index up to which the current ledger is durable.
    Index durable_index() const { return durable_index_; }
    // Returns the accepted index that is durable.
    Index accepted_index() const { return accepted_index_; }
    // Returns the sequence number of the last persist request that has completed.
    PersistSeq last_completed() const { return last_completed_; }
    // Returns the sequence number of the last persist request that was issued.
    PersistSeq last_issued() const { return last_issued_; }
    // Returns the sequence number that the next persist request will have.
    PersistSeq next_persist_seq() const { return PersistSeq(last_issued_.value + 1); }
    // Returns the time at which the oldest incomplete persist request was issued, if there is one.
    std::optional<int64_t> oldest_pending_us() const;
    // Returns a moving average of the sync duration, or 0 if there have been too few syncs to tell.
    // A single stall has little effect on the average.
    int64_t typical_sync_us() const {
        return sample_count_ < kWarmupSamples ? 0 : typical_sync_us_;
    }
    // Returns the longest recent sync duration. An old peak is halved with every later sync.
    int64_t peak_sync_us() const { return peak_sync_us_; }

  private:
    // A persist request that has been issued but has not completed.
    struct PendingPersist {
        PersistSeq seq;
        // The last index and the accepted index that will be durable once the request completes.
        Index last;
        Index accepted_index;
        int64_t issued_us;
    };

    // The moving average starts from the fastest of the first kWarmupSamples syncs, because syncs
    // are slow during startup.
    static constexpr uint32_t kWarmupSamples = 8;

    // Updates the moving average with the duration of one sync.
    void add_sample(int64_t duration_us);

    // The incomplete persist requests, oldest first.
    std::deque<PendingPersist> pending_persists_;
    // These fields are documented at their accessors.
    Index durable_index_;
    Index accepted_index_;
    PersistSeq last_completed_;
    PersistSeq last_issued_;
    int64_t typical_sync_us_ = 0;
    int64_t peak_sync_us_ = 0;
    // The number of syncs that have been measured, up to kWarmupSamples.
    uint32_t sample_count_ = 0;
};

}  // namespace assent::core
