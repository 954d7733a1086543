// Retains a view of the store for each scan that spans several replies, so that all of its pages
// come from the same state. The class is thread-safe, but each scan reads only one page at a time.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <mutex>

#include "daemon/kv/store.h"

namespace assent::kv {

struct ScanLimits {
    // The maximum number of retained scans. Beyond it, the least recently used scan is dropped.
    size_t max_scans = 64;
    // The maximum number of retained scans that have their own large copy of recent changes.
    size_t max_scans_in_memory = 4;
    // A scan is dropped if no page is requested for this duration.
    int64_t scan_idle_timeout_us = 60'000'000;
    // The maximum lifetime of a scan. It is limited because overwritten data stays on disk for as
    // long as the scan exists.
    int64_t max_scan_lifetime_us = 1'800'000'000;
};

class Scans {
  public:
    struct Scan {
        // The ID is random, so that it cannot match a scan of another node or of an earlier
        // incarnation.
        uint64_t id = 0;
        // The applied index of the state in `view`.
        Index index;
        std::shared_ptr<KvStore::View> view;
        int64_t started_us = 0;
    };

    explicit Scans(const ScanLimits& limits) : limits_(limits) {}

    // Starts a scan of the current state. The scan is not retained until retain() is called.
    static Scan begin(KvStore& store, Index index);
    // Returns a retained scan. The result has a null view if the scan is unknown or has expired.
    Scan find(uint64_t id) const;
    // Retains the scan for its next page, and drops other scans if a limit is exceeded.
    void retain(const Scan& scan);
    void end(uint64_t id);
    void clear();
    void drop_expired();

  private:
    struct RetainedScan {
        Scan scan;
        int64_t last_used_us = 0;
    };
    void limit_shared_memory();

    const ScanLimits limits_;
    mutable std::mutex mutex_;
    // Guarded by mutex_.
    std::map<uint64_t, RetainedScan> retained_scans_;
};

}  // namespace assent::kv
