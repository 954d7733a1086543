#include "etcd/disk/abort_scope.h"

#include <fcntl.h>
#include <signal.h>
#include <sys/prctl.h>
#include <unistd.h>

#include <mutex>
#include <string_view>
#include <utility>

namespace assent::etcd {

namespace {

// The marker of this thread's innermost scope, or null if the thread has no scope.
thread_local const char* active_marker_path = nullptr;

bool is_rocksdb_thread() {
    char name[16] = {};
    return ::prctl(PR_GET_NAME, name) == 0 && std::string_view(name).starts_with("rocksdb:");
}

void handle_abort(int, siginfo_t* info, void*) {
    if (info->si_pid != ::getpid() || !(active_marker_path || is_rocksdb_thread())) {
        ::signal(SIGABRT, SIG_DFL);
        ::raise(SIGABRT);
        return;
    }
    if (active_marker_path && *active_marker_path)
        (void)::open(active_marker_path, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    constexpr std::string_view kMessage =
        "assent-etcd: cannot use the database, because an internal check failed in RocksDB. Check "
        "the disk and start assent-etcd again. See STORAGE ERRORS in assent-etcd(8)\n";
    [[maybe_unused]] const ssize_t written =
        ::write(STDERR_FILENO, kMessage.data(), kMessage.size());
    ::_exit(1);
}

}  // namespace

AbortScope::AbortScope(std::string marker_path)
    : marker_path_(std::move(marker_path)),
      outer_marker_path_(std::exchange(active_marker_path, marker_path_.c_str())) {
    static std::once_flag installed;
    std::call_once(installed, [] {
        struct sigaction action {};
        action.sa_sigaction = handle_abort;
        action.sa_flags = SA_SIGINFO;
        ::sigaction(SIGABRT, &action, nullptr);
    });
}

AbortScope::~AbortScope() { active_marker_path = outer_marker_path_; }

}  // namespace assent::etcd
