// A wrapper for libquorum (model v1), which reports corosync's `quorate` flag. The threading rules
// are the same as in cpg_adapter.h.
#pragma once

#include <cstdint>
#include <functional>

#include "common/base/loop.h"
#include "common/types/ids.h"

namespace assent {

struct QuorumConnection {
    uint64_t handle = 0;
    int fd = -1;
};

class Quorum {
  public:
    // Reports the flag and the ring that it applies to. It may be called when nothing has changed,
    // and before or after CPG reports the same ring. The flag can remain true for several seconds
    // after the node has actually lost quorum.
    using OnQuorum = std::function<void(bool quorate, RingId ring)>;

    Quorum(Loop& loop, OnQuorum on_quorum, std::function<void()> on_dead);
    // The owner must call release() before destroying this object.
    ~Quorum() = default;
    Quorum(const Quorum&) = delete;
    Quorum& operator=(const Quorum&) = delete;

    // Connects and subscribes to changes. Returns a cs_error_t value, which is CS_OK (1) on
    // success.
    int open(QuorumConnection& connection);
    static void close(uint64_t handle);

    void adopt(const QuorumConnection& connection);
    void release();

    // Public only because libquorum's C callback calls it.
    void on_notify(bool quorate, RingId ring);

  private:
    void on_readable(uint32_t revents);

    Loop& loop_;
    const OnQuorum on_quorum_;
    const std::function<void()> on_dead_;
    // `fd` is -1 while there is no connection.
    QuorumConnection connection_;
};

}  // namespace assent
