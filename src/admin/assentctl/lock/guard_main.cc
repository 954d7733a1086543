// lock-guard: runs the command of `assentctl lock`, and stops all of its processes before the
// claim can pass to another holder. See command_guard.h and guard_protocol.h.
#include <fcntl.h>
#include <fmt/format.h>
#include <poll.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/timerfd.h>
#include <sys/wait.h>

#include <algorithm>
#include <csignal>
#include <cstdio>
#include <cstring>

#include "admin/assentctl/lock/guard_protocol.h"
#include "admin/assentctl/lock/process_tree.h"
#include "common/base/argv.h"
#include "common/base/fd.h"

namespace assent::ctl {
namespace {

constexpr int64_t kNoDeadline = INT64_MAX;
// Delay forwarding, because systemd and timeout(1) signal the main process first and all other
// processes immediately afterwards.
constexpr int64_t kForwardDelayUs = 100'000;
constexpr int64_t kDescendantsNoticeUs = 2'000'000;

int64_t now_us() {
    timespec now{};
    ::clock_gettime(CLOCK_BOOTTIME, &now);
    return int64_t(now.tv_sec) * 1'000'000 + now.tv_nsec / 1000;
}

// The contents of the setup file that guard_protocol.h describes.
struct Setup {
    int64_t grace_us = 0;
    std::string claim;
    std::vector<std::string> release_command;
    std::vector<std::string> command;
};

std::optional<Setup> read_setup(const Fd file) {
    std::string bytes;
    char buffer[4096];
    for (ssize_t length;
         (length = ::pread(file.get(), buffer, sizeof buffer, off_t(bytes.size()))) > 0;)
        bytes.append(buffer, size_t(length));
    std::vector<std::string> fields;
    for (size_t offset = 0; offset < bytes.size(); offset += fields.back().size() + 1)
        fields.emplace_back(&bytes[offset]);
    if (fields.size() < 3) return {};
    const long release_length = std::atol(fields[2].c_str());
    if (release_length < 1 || size_t(release_length) >= fields.size() - 3) return {};
    const auto command = fields.begin() + 3 + release_length;
    return Setup{std::atoll(fields[0].c_str()),
                 fields[1],
                 {fields.begin() + 3, command},
                 {command, fields.end()}};
}

// An idle process in the command's process group, with all signals blocked. A process cannot tell
// whether a signal was sent to it alone or to its whole group. The probe reveals this, because a
// signal that was sent to the group is left pending in the probe.
class GroupProbe {
  public:
    explicit GroupProbe(pid_t group) {
        const pid_t guard = ::getpid();
        // Like fork(), but without an exit signal, so that reap_children() does not count the
        // probe.
        pid_ = pid_t(::syscall(SYS_clone, 0L, 0L, 0L, 0L, 0L));
        if (pid_ > 0 && group > 0) ::setpgid(pid_, group);
        if (pid_ != 0) return;
        ::prctl(PR_SET_PDEATHSIG, SIGKILL);
        while (::getppid() == guard) ::pause();
        ::_exit(0);
    }
    GroupProbe(const GroupProbe&) = delete;
    ~GroupProbe() {
        if (pid_ > 0 && ::kill(pid_, SIGKILL) == 0) ::waitpid(pid_, nullptr, __WALL);
    }

    pid_t pid() const { return pid_; }
    bool has_received(int signal) const {
        const std::string status = read_proc_file(pid_, "status");
        const size_t field = status.find("\nShdPnd:");
        return field != std::string::npos &&
               (std::strtoull(&status[field + 8], nullptr, 16) >> (signal - 1) & 1);
    }

  private:
    pid_t pid_;
};

// If `signal` is pending in this process, clears it and returns true.
bool take_pending_signal(int signal) {
    sigset_t signals;
    sigemptyset(&signals);
    sigaddset(&signals, signal);
    const timespec no_wait{};
    return ::sigtimedwait(&signals, nullptr, &no_wait) == signal;
}

// Starts the command once the claim is held, and supervises it and its descendants.
class Guard {
  public:
    Guard(Fd socket, Setup setup) : socket_(std::move(socket)), setup_(std::move(setup)) {}

    // Runs the command and returns its exit code, which the guard then exits with.
    int run() {
        prepare();
        report(GuardReport::ready);
        while (socket_ && !permit_.good_until_us) wait(kNoDeadline);
        if (!permit_.good_until_us) return 0;
        if (!status_ && is_claim_safe()) start_command();
        const bool completed = supervise();
        const bool claim_is_expiring = now_us() >= sigterm_time_us();
        if (completed && command_ > 0 && now_us() >= permit_.good_until_us)
            report(GuardReport::unsupervised);
        if (!completed) stop_descendants();
        probe_.reset();
        if (!socket_ && !completed)
            std::fputs(fmt::format("{}: stopped the command because assentctl, which renewed the "
                                   "lock {}, has exited\n",
                                   kGuardProgram, setup_.claim)
                           .c_str(),
                       stderr);
        if (!socket_ && !claim_is_expiring) exec_release_command();
        return status_ ? wait_status_to_exit_code(*status_) : 1;
    }

  private:
    // Returns the time at which the descendants receive SIGTERM.
    int64_t sigterm_time_us() const { return permit_.good_until_us - setup_.grace_us; }
    // Returns the time at which the descendants receive SIGKILL. This is early enough to find and
    // kill all of them before the permit expires.
    int64_t sigkill_time_us() const { return permit_.good_until_us - setup_.grace_us / 4; }
    bool is_claim_safe() const { return socket_ && now_us() < sigterm_time_us(); }
    void report(GuardReport message) const {
        (void)::send(socket_.get(), &message, 1, MSG_NOSIGNAL | MSG_DONTWAIT);
    }

    void prepare() {
        sigset_t signals;
        sigfillset(&signals);
        ::sigprocmask(SIG_BLOCK, &signals, &original_mask_);
        sigemptyset(&signals);
        sigaddset(&signals, SIGCHLD);
        child_events_ = Fd(::signalfd(-1, &signals, SFD_NONBLOCK | SFD_CLOEXEC));
        ::prctl(PR_SET_CHILD_SUBREAPER, 1);
        // A process group ID of 0 means that the group is in an outer PID namespace. Stay in it in
        // that case, because the command could not rejoin it.
        if (group_ > 0) ::setpgid(0, 0);
    }

    void start_command() {
        const pid_t guard = ::getpid();
        // The command waits for a byte from `gate`, so that it cannot run before the probe exists.
        int gate[2];
        if (::pipe2(gate, O_CLOEXEC) != 0 || (command_ = ::fork()) < 0) {
            std::perror("assentctl: cannot start the command");
            status_ = W_EXITCODE(126, 0);
            return;
        }
        if (command_ == 0) {
            ::prctl(PR_SET_PDEATHSIG, SIGKILL);
            char start_byte = 0;
            if (::getppid() != guard || ::read(gate[0], &start_byte, 1) != 1) ::_exit(126);
            exec_command();
        }
        const Fd gate_read_end(gate[0]), gate_write_end(gate[1]);
        const bool has_joined_group = group_ <= 0 || ::setpgid(command_, group_) == 0;
        probe_.emplace(group_);
        if (!has_joined_group || ::write(gate_write_end.get(), "", 1) != 1)
            ::kill(command_, SIGKILL);
    }

    [[noreturn]] void exec_command() const {
        ::sigprocmask(SIG_SETMASK, &original_mask_, nullptr);
        ::setenv("ASSENT_LOCK", setup_.claim.c_str(), 1);
        ::setenv("ASSENT_FENCING_NUMBER", std::to_string(permit_.number).c_str(), 1);
        const std::vector<char*> argv = make_argv(setup_.command);
        ::execvp(argv[0], argv.data());
        const int error = errno;
        std::fputs(
            fmt::format("assentctl: cannot run {}: {}\n", argv[0], std::strerror(error)).c_str(),
            stderr);
        ::_exit(error == ENOENT ? 127 : 126);
    }

    // Returns true once the command and all of its descendants have exited, or false as soon as the
    // claim is about to expire.
    bool supervise() {
        std::optional<int64_t> notice_time_us;
        while (reap_children(command_, status_)) {
            if (!is_claim_safe()) return false;
            if (now_us() >= forward_time_us_) forward_signals();
            if (status_) signal_orphans();
            if (status_ && !notice_time_us) notice_time_us = now_us() + kDescendantsNoticeUs;
            if (notice_time_us && now_us() >= *notice_time_us) {
                report(GuardReport::descendants_remain);
                notice_time_us = kNoDeadline;
            }
            wait(std::min(
                {sigterm_time_us(), forward_time_us_, notice_time_us.value_or(kNoDeadline)}));
        }
        return status_.has_value();
    }

    // Forwards the signals that assentctl has received, skipping processes that received them
    // directly. At this point they go only to the command itself, because a parent usually wants to
    // stop its own children.
    void forward_signals() {
        const auto descendants = find_descendants({probe_->pid()});
        for (const int signal : std::exchange(signals_to_forward_, {})) {
            const bool sent_to_group = probe_->has_received(signal);
            // The guard has its own process group, so if it received the signal too, the sender
            // signalled a whole cgroup or session.
            if (take_pending_signal(signal) && sent_to_group && group_ > 0) continue;
            for (const auto& [pid, info] : descendants) {
                if (sent_to_group && info.group == group_) continue;
                if (pid == command_ && !status_) {
                    ::kill(pid, signal);
                } else {
                    undelivered_signals_[signal].insert(pid);
                }
            }
            if (status_ || signal == SIGTERM) stop_requests_.insert(signal);
        }
        forward_time_us_ = kNoDeadline;
        // Replace the probe, because pending signals cannot be cleared from outside the process.
        probe_.emplace(group_);
    }

    // Delivers each forwarded signal to the processes that have been orphaned since it was
    // forwarded. Signals that the command survived, such as SIGHUP for a reload, are not delivered.
    void signal_orphans() {
        for (auto& [signal, pids] : undelivered_signals_) {
            if (!stop_requests_.contains(signal) &&
                wait_status_to_exit_code(*status_) != 128 + signal)
                pids.clear();
            for (auto pid = pids.begin(); pid != pids.end();) {
                const auto info = read_process_info(*pid);
                const bool is_orphan = info && info->parent == ::getpid();
                if (is_orphan) ::kill(*pid, signal);
                pid = is_orphan || !info ? pids.erase(pid) : std::next(pid);
            }
        }
    }

    // Sends SIGTERM to all descendants, and SIGKILL at the last safe moment. A successful renewal
    // postpones the SIGKILL.
    void stop_descendants() {
        report(GuardReport::terminating);
        probe_.reset();
        signal_descendants(SIGTERM);
        while (reap_children(command_, status_) && now_us() < sigkill_time_us())
            wait(sigkill_time_us());
        if (!reap_children(command_, status_)) return;
        report(GuardReport::killing);
        kill_descendants(command_, status_);
    }

    // Executes `assentctl lease end` in place of the guard. If that fails, the claim expires after
    // its ttl.
    void exec_release_command() const {
        ::setenv("ASSENT_LEASE", fmt::format("{:016x}", permit_.secret).c_str(), 1);
        ::dup2(::open("/dev/null", O_WRONLY | O_CLOEXEC), STDOUT_FILENO);
        const std::vector<char*> argv = make_argv(setup_.release_command);
        ::execv(argv[0], argv.data());
    }

    // Waits until a request arrives from assentctl, a child exits, or the time `until_us` is
    // reached. Then handles all pending requests.
    void wait(int64_t until_us) {
        const itimerspec deadline{{}, {until_us / 1'000'000, until_us % 1'000'000 * 1000}};
        ::timerfd_settime(timer_.get(), TFD_TIMER_ABSTIME, &deadline, nullptr);
        pollfd descriptors[] = {{socket_.get(), POLLIN, 0},
                                {child_events_.get(), POLLIN, 0},
                                {timer_.get(), POLLIN, 0}};
        ::poll(descriptors, 3, timer_ && child_events_ ? -1 : 10);
        take_pending_signal(SIGCHLD);
        for (GuardRequest request; socket_;) {
            const ssize_t length = ::recv(socket_.get(), &request, sizeof request, MSG_DONTWAIT);
            if (length < 0 && errno == EAGAIN) break;
            if (length == sizeof request)
                handle_request(request);
            else
                socket_.reset();
        }
    }

    void handle_request(const GuardRequest& request) {
        if (!request.signal) {
            permit_ = request.permit;
            return;
        }
        if (command_ == 0) {
            // Do not start the command, and report it as terminated by the signal.
            status_ = W_EXITCODE(0, int(request.signal));
            return;
        }
        signals_to_forward_.insert(int(request.signal));
        forward_time_us_ = std::min(forward_time_us_, now_us() + kForwardDelayUs);
    }

    // The connection to assentctl. It is closed when assentctl has exited.
    Fd socket_;
    const Setup setup_;
    // The process group of assentctl and of the command.
    const pid_t group_ = ::getpgrp();
    const Fd timer_{::timerfd_create(CLOCK_BOOTTIME, TFD_CLOEXEC)};
    Fd child_events_;
    sigset_t original_mask_{};
    GuardPermit permit_;
    pid_t command_ = 0;
    // The command's wait status, once it has exited.
    std::optional<int> status_;
    std::optional<GroupProbe> probe_;
    std::set<int> signals_to_forward_;
    int64_t forward_time_us_ = kNoDeadline;
    // For each forwarded signal, the descendants that existed when it was forwarded but have not
    // received it yet.
    std::map<int, std::set<pid_t>> undelivered_signals_;
    // The forwarded signals that are delivered to orphans regardless of how the command exited.
    std::set<int> stop_requests_;
};

}  // namespace
}  // namespace assent::ctl

int main(int argc, char** argv) {
    using namespace assent;
    std::optional<ctl::Setup> setup =
        argc == 4 ? ctl::read_setup(Fd(std::atoi(argv[3]))) : std::nullopt;
    if (!setup) {
        std::fputs(fmt::format(
                       "{}: this program is for internal use only. Use 'assentctl lock' instead.\n",
                       ctl::kGuardProgram)
                       .c_str(),
                   stderr);
        return 64;
    }
    Fd socket(std::atoi(argv[2]));
    ::fcntl(socket.get(), F_SETFD, FD_CLOEXEC);
    return ctl::Guard(std::move(socket), std::move(*setup)).run();
}
