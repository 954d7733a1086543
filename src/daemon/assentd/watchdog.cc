#include "daemon/assentd/watchdog.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <poll.h>
#include <signal.h>
#include <sys/prctl.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>

#include "common/base/failure.h"
#include "corosync/cmap_adapter.h"

namespace assent {

namespace {

constexpr int kPollIntervalMs = 1000;
// The time limit for cleaning up cmap, so that the watchdog exits even if corosync hangs.
constexpr unsigned kCleanupTimeoutSeconds = 10;

// Closes the inherited descriptors except `pipe` and standard error, and redirects standard input
// and output to /dev/null.
void close_inherited_fds(int pipe) {
    if (pipe > 3) ::close_range(3, unsigned(pipe - 1), 0);
    ::close_range(unsigned(pipe + 1), ~0u, 0);
    const Fd null(::open("/dev/null", O_RDWR | O_CLOEXEC));
    for (int fd : {STDIN_FILENO, STDOUT_FILENO}) ::dup2(null.get(), fd);
}

void kill_daemon(pid_t pid, int seconds, const LogOptions& log) {
    // If the daemon has just exited, its PID may already belong to another process.
    if (::getppid() != pid) return;
    // Kill before logging, because the log may be on the disk that caused the hang.
    ::kill(pid, SIGKILL);
    log_open(log);
    ASSENT_ERROR(
        "killed assentd (process {}) because it was unresponsive for {} s. Possible causes are a "
        "hung disk or SIGSTOP. Confirmed writes are safe",
        int(pid), seconds);
    log_close();
}

// Reads heartbeats and kills the daemon if they stop. Returns when the daemon has exited.
void watch_daemon(int pipe, pid_t pid, int limit_seconds, const LogOptions& log) {
    int silent_seconds = 0;
    bool is_armed = false;
    for (;;) {
        pollfd poll_fd{pipe, POLLIN, 0};
        const int ready = ::poll(&poll_fd, 1, is_armed ? kPollIntervalMs : -1);
        if (ready == 0 && ++silent_seconds == limit_seconds) {
            kill_daemon(pid, silent_seconds, log);
            is_armed = false;
        }
        if (ready <= 0) continue;
        char commands[64];
        const ssize_t size = ::read(pipe, commands, sizeof commands);
        if (size == 0) return;
        silent_seconds = 0;
        is_armed = limit_seconds > 0 && size > 0 && commands[size - 1] == 'b';
    }
}

[[noreturn]] void run_watchdog(int pipe, pid_t pid, int limit_seconds, const LogOptions& log) {
    for (int signal_number : {SIGTERM, SIGINT, SIGHUP, SIGQUIT, SIGPIPE})
        ::signal(signal_number, SIG_IGN);
    ::prctl(PR_SET_NAME, "assent-watchdog");
    close_inherited_fds(pipe);
    if (::chdir("/") != 0) ::_exit(1);
    watch_daemon(pipe, pid, limit_seconds, log);
    ::alarm(kCleanupTimeoutSeconds);
    remove_stale_status_keys(pid);
    ::_exit(0);
}

}  // namespace

Watchdog::Watchdog(int limit_seconds, const LogOptions& log) {
    const pid_t pid = ::getpid();
    int pipe_fds[2];
    if (::pipe2(pipe_fds, O_CLOEXEC | O_NONBLOCK) != 0)
        throw Failure(fmt::format("cannot create the pipe to the watchdog process: {}",
                                  std::strerror(errno)));
    const Fd read_end(pipe_fds[0]);
    pipe_ = Fd(pipe_fds[1]);
    // Ignore SIGCHLD so that the watchdog never becomes a zombie, because the daemon does not wait
    // for it.
    ::signal(SIGCHLD, SIG_IGN);
    const pid_t child = ::fork();
    if (child < 0)
        throw Failure(fmt::format("cannot start the watchdog process: {}", std::strerror(errno)));
    if (child > 0) return;
    pipe_ = Fd();
    run_watchdog(read_end.get(), pid, limit_seconds, log);
}

void Watchdog::send_command(char command) {
    if (!pipe_ || ::write(pipe_.get(), &command, 1) == 1 || errno != EPIPE) return;
    ASSENT_WARNING(
        "the watchdog process has exited, so a hang will not be detected until assentd is "
        "restarted");
    pipe_ = Fd();
}

}  // namespace assent
