// Watches the local processes that own client leases, using one pidfd per process on the event
// loop.
#pragma once

#include <functional>
#include <map>

#include "common/base/fd.h"
#include "common/base/loop.h"
#include "daemon/group/ports.h"

namespace assent {

// Returns this host's boot ID and this process's PID namespace. A field is zero if it is unknown.
BootIdentity current_boot();

class Processes final : public ports::Processes {
  public:
    Processes(Loop& loop, std::function<void(uint32_t pid)> on_exit)
        : loop_(loop), on_exit_(std::move(on_exit)) {}
    ~Processes() override;

    BootIdentity boot() const override { return current_boot(); }
    void watch(uint32_t pid) override;
    void unwatch(uint32_t pid) override;

  private:
    struct WatchedProcess {
        Fd pidfd;
        // Used instead of the pidfd if the process had already exited.
        Loop::TimerId exit_timer = 0;
    };

    void handle_exit(uint32_t pid);

    Loop& loop_;
    const std::function<void(uint32_t)> on_exit_;
    std::map<uint32_t, WatchedProcess> watched_;
};

}  // namespace assent
