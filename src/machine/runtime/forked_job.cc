#include "machine/runtime/forked_job.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <limits.h>
#include <sched.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/wait.h>

#include <cerrno>
#include <cstring>
#include <ctime>
#include <set>
#include <utility>

#include "common/base/scoped_signal_block.h"
#include "machine/runtime/framing.h"

namespace assent::machine {

namespace {

// The first byte of the child's report. It is followed by the summary or by the error message.
constexpr char kReportSuccess = '+';
constexpr char kReportFailure = '-';

// Closes the author's descriptors, because a socket or lock would otherwise stay open for as long
// as the child runs.
void close_other_fds(const std::set<int>& kept_fds) {
    unsigned first = STDERR_FILENO + 1;
    for (const int fd : kept_fds) {
        if (unsigned(fd) > first) ::close_range(first, unsigned(fd) - 1, 0);
        first = std::max(first, unsigned(fd) + 1);
    }
    ::close_range(first, UINT_MAX, 0);
}

// Lets the replica and the daemon take precedence. The child still gets about a tenth of a busy
// processor, because the ledger cannot be compacted until the checkpoint is complete.
void lower_priority() {
    const sched_param parameters{};
    ::sched_setscheduler(0, SCHED_BATCH, &parameters);
    ::setpriority(PRIO_PROCESS, 0, std::max(::getpriority(PRIO_PROCESS, 0), 10));
}

[[noreturn]] void run_child(pid_t parent, int pipe, const std::set<int>& kept_fds,
                            const ForkedJob::Work& work, ForkedJob::Priority priority) noexcept {
    ::prctl(PR_SET_PDEATHSIG, SIGKILL);
    if (::getppid() != parent) ::_exit(1);
    close_other_fds(kept_fds);
    if (priority == ForkedJob::Priority::low) lower_priority();
    std::string report;
    try {
        const ForkedJob::Summary summary = work();
        report = kReportSuccess + encode_u64(summary.bytes) + encode_u64(summary.digest) +
                 summary.warning;
    } catch (const std::exception& error) {
        report = kReportFailure + std::string(error.what());
    }
    // A write of at most PIPE_BUF bytes is atomic. _exit() skips the author's exit handlers.
    ::_exit(::write(pipe, report.data(), std::min<size_t>(report.size(), PIPE_BUF)) < 0);
}

}  // namespace

ForkedJob::ForkedJob(int (*fork)(), std::initializer_list<int> kept_fds, const Work& work,
                     Priority priority) {
    int pipe_fds[2];
    if (::pipe2(pipe_fds, O_CLOEXEC | O_NONBLOCK) != 0) {
        start_ = Error{fmt::format("cannot create a pipe: {}", std::strerror(errno))};
        return;
    }
    pipe_ = Fd(pipe_fds[0]);
    const Fd write_end(pipe_fds[1]);
    std::set<int> child_fds = kept_fds;
    child_fds.insert(write_end.get());
    const pid_t parent = ::getpid();
    // The child keeps all signals blocked, so that the author's handlers never run in it.
    const ScopedSignalBlock blocked_signals;
    const pid_t pid = fork ? fork() : ::fork();
    if (pid == 0) run_child(parent, write_end.get(), child_fds, work, priority);
    if (pid < 0) {
        start_ =
            Error{fmt::format("cannot fork: {}. Check the available memory, the limit on "
                              "processes and vm.overcommit_memory",
                              std::strerror(errno))};
    }
    pid_ = std::max(pid, 0);
}

ForkedJob::~ForkedJob() {
    // The author may have reaped the child, whose process ID could then belong to another process.
    if (!pid_ || ::waitpid(pid_, nullptr, WNOHANG) != 0) return;
    ::kill(pid_, SIGKILL);
    while (::waitpid(pid_, nullptr, 0) < 0 && errno == EINTR) continue;
}

void ForkedJob::kill_if_stalled(std::chrono::milliseconds max_stall) {
    clockid_t clock;
    timespec used{};
    if (::clock_getcpuclockid(pid_, &clock) != 0 || ::clock_gettime(clock, &used) != 0) return;
    const auto now = std::chrono::steady_clock::now();
    const auto time = std::chrono::seconds(used.tv_sec) + std::chrono::nanoseconds(used.tv_nsec);
    if (std::exchange(processor_time_, time) != time) last_progress_ = now;
    if (now - last_progress_ < max_stall) return;
    has_stalled_ = true;
    ::kill(pid_, SIGKILL);
}

// The outcome comes from the pipe and not from the exit status, which is lost if the author ignores
// SIGCHLD or reaps all children.
std::optional<ForkedJob::Outcome> ForkedJob::poll(std::chrono::milliseconds max_stall) {
    if (!start_) return start_.failure();
    int status = 0;
    if (::waitpid(pid_, &status, WNOHANG) == 0) {
        kill_if_stalled(max_stall);
        return std::nullopt;
    }
    pid_ = 0;
    char report[PIPE_BUF];
    const ssize_t size = ::read(pipe_.get(), report, sizeof report);
    constexpr ssize_t kWarningOffset = 1 + 2 * sizeof(uint64_t);
    if (size >= kWarningOffset && report[0] == kReportSuccess) {
        return Summary{decode_u64(report + 1), decode_u64(report + 1 + sizeof(uint64_t)),
                       std::string(report + kWarningOffset, report + size)};
    }
    if (size > 1) return Error{std::string(report + 1, size_t(size) - 1)};
    if (has_stalled_) {
        return Error{
            "the child process was killed, because it made no progress. Check the disk, "
            "and the program's handlers for fork()"};
    }
    if (WIFSIGNALED(status))
        return Error{fmt::format("the child process received signal {}", WTERMSIG(status))};
    return Error{"the child process exited without a result"};
}

}  // namespace assent::machine
