// The shared memory through which assentd delegates its read lease to an attached application. See
// "The delegated read lease" in doc/reference/application-protocol.md.
#pragma once

#include <atomic>
#include <cstdint>

namespace assent {

// The daemon stores `last_write` before `expires_us`, and the application loads them in the
// opposite order, so the index is never older than the lease.
struct SharedLease {
    // The time on the application's lease clock at which the lease expires, or 0 if there is none.
    std::atomic<int64_t> expires_us;
    // The index that the application's state must include.
    std::atomic<uint64_t> last_write;
};

static_assert(sizeof(SharedLease) == 16);

}  // namespace assent
