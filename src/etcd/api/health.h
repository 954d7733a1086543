// The pages /health, /livez and /readyz, with the parameters that etcd 3.5.30 accepts.
#pragma once

#include <functional>
#include <string_view>

#include "etcd/replica/replica.h"
#include "etcd/rpc/call.h"

namespace assent::etcd {

// Use this class only on the loop's thread.
class HealthPages {
  public:
    // `replica` must outlive this object. A check waits up to `timeout_us` for the master.
    HealthPages(Replica& replica, int64_t timeout_us)
        : replica_(replica), timeout_us_(timeout_us) {}

    // Returns false if `path` is not one of the pages. Otherwise it calls `done`, now or later.
    // The node is not ready for a client that `is_locked_out`.
    bool get_page(std::string_view path, std::string_view query, bool is_locked_out,
                  const std::function<void(Page)>& done);

  private:
    // Receives the reason why the node is not healthy, or null.
    using CheckDone = std::function<void(const char* problem)>;

    void check_reads(bool is_locked_out, bool is_linearizable, CheckDone done);

    Replica& replica_;
    const int64_t timeout_us_;
    size_t pending_count_ = 0;
};

}  // namespace assent::etcd
