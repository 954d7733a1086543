// A reserve of open file descriptors. It ensures that the ledger, the built-in key-value store and
// the connections to corosync can still open files after clients have used up all other
// descriptors.
#pragma once

#include <functional>
#include <mutex>
#include <vector>

#include "common/base/fd.h"

namespace assent {

// All methods are thread-safe.
class SpareFds {
  public:
    // Returns the process-wide instance.
    static SpareFds& instance();

    // Calls `open`, which must return a descriptor, or -1 with errno set. If it fails with EMFILE
    // or ENFILE, closes one spare descriptor and retries, until no spares are left. On failure,
    // returns an invalid Fd and sets errno. Later calls refill the reserve.
    Fd open(const std::function<int()>& open);
    // Closes some spare descriptors, calls `operation`, refills the reserve, and returns the result
    // of `operation`. Use this for libraries that open descriptors themselves.
    int run_with_free_fds(const std::function<int()>& operation);
    // Tries to refill the reserve. Returns false and sets errno if there are too few descriptors.
    // While run_with_free_fds() is running, this only checks that enough descriptors are free. Do
    // not accept a client connection until this returns true, because the client would take a
    // descriptor that belongs to the reserve.
    bool try_replenish();

  private:
    static constexpr size_t kSpareCount = 24;
    static constexpr size_t kFdsFreedForLibraries = 10;
    // Opens descriptors until the reserve is full, and returns false if that fails. The caller must
    // hold mutex_.
    bool refill_locked();
    // Closes one spare descriptor. Returns false if the reserve is empty.
    bool release_spare();

    std::mutex mutex_;
    std::vector<Fd> spares_;  // Guarded by mutex_.
    // The number of run_with_free_fds() calls in progress. try_replenish() does not refill the
    // reserve while it is nonzero. Guarded by mutex_.
    size_t operations_in_progress_ = 0;
};

}  // namespace assent
