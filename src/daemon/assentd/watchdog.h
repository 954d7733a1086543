// A small watchdog process that runs alongside the daemon. It kills the daemon if the daemon hangs,
// because corosync would otherwise keep queueing messages for it in locked memory. When the daemon
// exits for any reason, the watchdog removes its status keys from cmap, so that scripts do not read
// stale values.
//
// The daemon's loop writes a heartbeat to a pipe once per second. EOF on that pipe tells the
// watchdog that the daemon has exited. The watchdog ignores termination signals and exits only
// after the daemon does.
#pragma once

#include "common/base/fd.h"
#include "common/base/log.h"

namespace assent {

class Watchdog {
  public:
    static constexpr int64_t kHeartbeatIntervalUs = 1'000'000;

    // Forks the watchdog process, so call this before creating any thread, socket or lock. The
    // watchdog kills the daemon after `limit_seconds` without a heartbeat, or never if that is 0.
    // Time during which the host is suspended does not count. Throws Failure if the process cannot
    // be created.
    Watchdog(int limit_seconds, const LogOptions& log);

    // Reports that the event loop is running. The first heartbeat arms the watchdog.
    void send_heartbeat() { send_command('b'); }
    // Disarms the watchdog until the next heartbeat, for example while a large ledger is read.
    void pause() { send_command('r'); }

  private:
    void send_command(char command);

    Fd pipe_;
};

}  // namespace assent
