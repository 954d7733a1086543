// The application's side of the delegated read lease. See "The delegated read lease" in
// doc/reference/application-protocol.md.
#pragma once

#include <optional>
#include <shared_mutex>

#include "common/base/fd.h"
#include "common/base/lease_page.h"

namespace assent::lib {

// All methods are thread-safe. The class has its own lock, so that readers never wait for a thread
// that performs I/O under the handle's lock.
class LeaseReader {
  public:
    LeaseReader() = default;
    ~LeaseReader() { close_page(); }
    LeaseReader(const LeaseReader&) = delete;
    LeaseReader& operator=(const LeaseReader&) = delete;

    // Returns a reading of the read clock that is not ahead of the true time, for the daemon.
    static int64_t clock_sample_us();

    // Starts using the page of a new session. If `descriptor` is empty or cannot be mapped, the
    // session has no lease.
    void open_page(Fd descriptor);
    // Stops using the page. No thread accesses it after this call has returned.
    void close_page() { replace_page(nullptr); }
    // Returns the index that a linearizable read must include, or nothing if there is no lease.
    std::optional<uint64_t> read_index() const;

  private:
    void replace_page(const SharedLease* page);

    mutable std::shared_mutex mutex_;
    const SharedLease* page_ = nullptr;
};

}  // namespace assent::lib
