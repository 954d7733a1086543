#include "daemon/assentd/processes.h"

#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <cerrno>
#include <climits>

#include "common/base/boot_id.h"

namespace assent {

BootIdentity current_boot() {
    static const BootIdentity boot = [] {
        struct stat pid_namespace {};
        return ::stat("/proc/self/ns/pid", &pid_namespace) == 0
                   ? BootIdentity{boot_id(), pid_namespace.st_ino}
                   : BootIdentity();
    }();
    return boot;
}

Processes::~Processes() {
    while (!watched_.empty()) unwatch(watched_.begin()->first);
}

// If the process cannot be watched, or its PID has been reused by another process, its client
// leases expire after their ttl instead.
void Processes::watch(uint32_t pid) {
    // Limits the number of pidfds, because each one takes a descriptor away from clients.
    constexpr size_t kMaxWatchedProcesses = 512;
    if (pid > INT_MAX || watched_.contains(pid) || watched_.size() >= kMaxWatchedProcesses) return;
    Fd pidfd(int(::syscall(SYS_pidfd_open, pid, 0)));
    if (!pidfd && errno != ESRCH) return;
    WatchedProcess& watched = watched_[pid];
    watched.pidfd = std::move(pidfd);
    if (watched.pidfd)
        loop_.add_fd(watched.pidfd.get(), Priority::high, EPOLLIN,
                     [this, pid](uint32_t) { handle_exit(pid); });
    else
        watched.exit_timer = loop_.timer_once(0, [this, pid] { handle_exit(pid); });
}

void Processes::unwatch(uint32_t pid) {
    const auto found = watched_.find(pid);
    if (found == watched_.end()) return;
    if (found->second.pidfd) loop_.del_fd(found->second.pidfd.get());
    loop_.cancel(found->second.exit_timer);
    watched_.erase(found);
}

void Processes::handle_exit(uint32_t pid) {
    unwatch(pid);
    on_exit_(pid);
}

}  // namespace assent
