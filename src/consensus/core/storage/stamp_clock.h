// Measures the elapsed time that a master records in the stamps of its writes (rule R18 in
// doc/internals/protocol.md).
#pragma once

#include <cstdint>

#include "consensus/core/types.h"

namespace assent::core {

// All times are readings of this node's monotonic clock. A write was created no later than this
// node appended it, so the result never exceeds the time that has really passed.
class StampClock {
  public:
    // Records that the ledger may contain stamped writes that were created as late as now, because
    // the node has just started or has received a compaction point.
    void restart(int64_t now_us) { last_append_us_ = epoch_start_us_ = now_us; }
    // Records that a stamped write of `epoch` has been appended.
    void record_append(Epoch epoch, int64_t now_us) {
        epoch_start_us_ = find_start_us(epoch);
        last_epoch_ = epoch;
        last_append_us_ = now_us;
    }
    // Returns Stamp::elapsed_us for a write that this node creates now as the master of `epoch`.
    uint64_t measure_elapsed_us(Epoch epoch, int64_t now_us) const {
        return uint64_t(now_us - find_start_us(epoch));
    }

  private:
    int64_t find_start_us(Epoch epoch) const {
        return epoch == last_epoch_ ? epoch_start_us_ : last_append_us_;
    }

    // The epoch of the last stamped write that was appended, and the time of that append.
    Epoch last_epoch_;
    int64_t last_append_us_ = 0;
    // The time of the last append before the first one of `last_epoch_`.
    int64_t epoch_start_us_ = 0;
};

}  // namespace assent::core
