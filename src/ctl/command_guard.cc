#include "ctl/command_guard.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/timerfd.h>
#include <sys/wait.h>

#include <algorithm>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <map>

#include "base/clock.h"
#include "base/failure.h"
#include "ctl/argv.h"

namespace assent::ctl {
namespace {

constexpr char kTimeWasUp = 'T';  // from the guard

// To the guard.
struct Order {
    CommandGuard::Permit permit;
    int signal = 0;         // for the command
    bool to_group = false;  // a terminal has sent it to assentctl's whole process group
};

// Of this process, without the spared ones and what is below those.
std::set<pid_t> descendants(const std::set<pid_t>& spared = {}) {
    std::set<pid_t> found;
    std::multimap<pid_t, pid_t> children;
    std::error_code ignored;
    for (const auto& entry : std::filesystem::directory_iterator("/proc", ignored)) {
        const pid_t pid = std::atoi(entry.path().filename().c_str());
        char stat[512] = "";
        const Fd file(pid ? ::open((entry.path() / "stat").c_str(), O_RDONLY | O_CLOEXEC) : -1);
        const char* after_name =
            file && ::read(file.get(), stat, sizeof stat - 1) > 0 ? std::strrchr(stat, ')') : nullptr;
        if (after_name && std::strlen(after_name) > 4) children.emplace(std::atoi(after_name + 4), pid);  // ") S PPID"
    }
    for (std::vector<pid_t> parents{::getpid()}; !parents.empty();) {
        const auto [first, last] = children.equal_range(parents.back());
        parents.pop_back();
        for (auto child = first; child != last; ++child) {
            if (!spared.contains(child->second) && found.insert(child->second).second) parents.push_back(child->second);
        }
    }
    return found;
}

// False: there is none.
bool signal_descendants(int number, const std::set<pid_t>& spared = {}) {
    const std::set<pid_t> all = descendants(spared);
    for (const pid_t pid : all) ::kill(pid, number);
    return !all.empty();
}

// Reaps; false: there is no child any more.
bool has_children(pid_t wanted, std::optional<int>& status) {
    for (int said = 0;;) {
        const pid_t pid = ::waitpid(-1, &said, WNOHANG);
        if (pid <= 0) return pid == 0;
        if (pid == wanted) status = said;
    }
}

// One may fork while it is looked for.
void kill_descendants(pid_t wanted, std::optional<int>& status, const std::set<pid_t>& spared = {}) {
    for (int pause_ms = 1; has_children(wanted, status) && signal_descendants(SIGKILL, spared);) {
        ::poll(nullptr, 0, pause_ms);
        pause_ms = std::min(2 * pause_ms, 200);
    }
}

int exit_code_of(int status) { return WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status); }

// What the guard process does.
class Watchdog {
  public:
    Watchdog(Fd pipe, int64_t grace_us) : pipe_(std::move(pipe)), grace_us_(grace_us) {}

    int run(const std::vector<std::string>& command, const std::string& claim,
            const std::function<void(uint64_t)>& give_back) {
        sigset_t all;
        sigfillset(&all);
        ::sigprocmask(SIG_BLOCK, &all, nullptr);
        if (group_ > 0) ::setpgid(0, 0);  // 0: it is outside of this pid namespace, and the command could not go back
        while (pipe_ && !permit_.good_until_us) wait(INT64_MAX);
        if (!permit_.good_until_us) return 0;
        if (pipe_ && !status_ && boot_now_us() < term_us()) start(command, claim);
        while (pipe_ && has_children(child_, status_) && !status_ && boot_now_us() < term_us()) wait(term_us());
        if (!status_) (void)::send(pipe_.get(), &kTimeWasUp, 1, MSG_NOSIGNAL);
        end_all();
        if (!pipe_) give_back(permit_.secret);
        return status_ ? exit_code_of(*status_) : 1;
    }

  private:
    // Time is left to find and kill them all.
    int64_t kill_us() const { return permit_.good_until_us - grace_us_ / 4; }
    int64_t term_us() const { return permit_.good_until_us - grace_us_; }

    void start(const std::vector<std::string>& command, const std::string& claim) {
        const pid_t guard = ::getpid();
        child_ = ::fork();
        if (child_ < 0) {
            std::perror("assentctl: cannot start the command");
            status_ = 126 << 8;
        }
        if (child_ != 0) return;
        ::prctl(PR_SET_PDEATHSIG, SIGKILL);
        if (::getppid() != guard || (group_ > 0 && ::setpgid(0, group_) != 0)) ::_exit(126);
        signals_.restore();
        ::setenv("ASSENT_CLAIM", claim.c_str(), 1);
        ::setenv("ASSENT_CLAIM_NUMBER", std::to_string(permit_.number).c_str(), 1);
        const std::vector<char*> argv = argv_of(command);
        ::execvp(argv[0], argv.data());
        const int error = errno;
        std::fprintf(stderr, "assentctl: cannot run %s: %s\n", argv[0], std::strerror(error));
        ::_exit(error == ENOENT ? 127 : 126);
    }

    // Also what the command has left behind.
    void end_all() {
        if (!has_children(child_, status_)) return;
        signal_descendants(SIGTERM);
        const int64_t until_us = std::min(kill_us(), boot_now_us() + grace_us_);
        while (has_children(child_, status_) && boot_now_us() < until_us) wait(until_us);
        kill_descendants(child_, status_);
    }

    // Until then, or until something has come.
    void wait(int64_t until_us) {
        const itimerspec at{{}, {until_us / 1'000'000, until_us % 1'000'000 * 1000}};
        ::timerfd_settime(timer_.get(), TFD_TIMER_ABSTIME, &at, nullptr);
        pollfd all[] = {{pipe_.get(), POLLIN, 0}, {signals_.fd(), POLLIN, 0}, {timer_.get(), POLLIN, 0}};
        ::poll(all, 3, timer_ ? -1 : 10);
        while (signals_.take()) {
        }
        for (Order order; pipe_;) {
            const ssize_t got = ::recv(pipe_.get(), &order, sizeof order, MSG_DONTWAIT);
            if (got < 0 && errno == EAGAIN) break;
            got == sizeof order ? obey(order) : pipe_.reset();
        }
    }

    void obey(const Order& order) {
        permit_ = order.permit;
        if (!order.signal || status_) return;
        if (child_ == 0) {
            status_ = order.signal;  // as if it had ended the command
        } else if (!order.to_group || ::getpgid(child_) != group_) {
            ::kill(child_, order.signal);
        }
    }

    Fd pipe_;  // none: assentctl is gone
    const int64_t grace_us_;
    const pid_t group_ = ::getpgrp();  // assentctl's, and the command's
    const SignalFd signals_;
    const Fd timer_{::timerfd_create(CLOCK_BOOTTIME, TFD_CLOEXEC)};
    CommandGuard::Permit permit_;
    pid_t child_ = 0;
    std::optional<int> status_;
};

}  // namespace

SignalFd::SignalFd() {
    sigset_t taken;
    sigemptyset(&taken);
    std::signal(SIGCHLD, SIG_DFL);
    for (const int number : {SIGTERM, SIGINT, SIGHUP, SIGCHLD}) {
        struct sigaction now {};
        if (::sigaction(number, nullptr, &now) == 0 && now.sa_handler != SIG_IGN) sigaddset(&taken, number);
    }
    ::sigprocmask(SIG_BLOCK, &taken, &before_);
    fd_ = Fd(::signalfd(-1, &taken, SFD_NONBLOCK | SFD_CLOEXEC));
    if (!fd_) throw Failure(std::string("signalfd: ") + std::strerror(errno));
}

std::optional<signalfd_siginfo> SignalFd::take() const {
    signalfd_siginfo came{};
    if (::read(fd_.get(), &came, sizeof came) != sizeof came) return {};
    return came;
}

CommandGuard::CommandGuard(const std::vector<std::string>& command, const std::string& claim, int64_t grace_us,
                           const std::function<void(uint64_t)>& give_back)
    : grace_us_(grace_us) {
    std::error_code ignored;
    if (std::filesystem::read_symlink("/proc/self", ignored) != std::to_string(::getpid()))
        throw Failure("/proc does not show this process, so the command could not be ended in time: mount it");
    if (has_children(0, status_)) spared_ = descendants();
    int ends[2];
    if (::socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) != 0 || (pid_ = ::fork()) < 0)
        throw Failure(std::string("cannot start the command's guard: ") + std::strerror(errno));
    ::prctl(PR_SET_CHILD_SUBREAPER, 1);
    pipe_ = Fd(ends[pid_ ? 0 : 1]);
    ::close(ends[pid_ ? 1 : 0]);
    if (pid_) return;
    ::prctl(PR_SET_NAME, "assent-guard");  // `killall assentctl` leaves it to do its work
    ::_exit(Watchdog(std::move(pipe_), grace_us).run(command, claim, give_back));
}

void CommandGuard::send(int signal, bool to_group) const {
    const Order order{permit_, signal, to_group};
    (void)::send(pipe_.get(), &order, sizeof order, MSG_NOSIGNAL | MSG_DONTWAIT);
}

void CommandGuard::allow(const Permit& permit) {
    if (std::exchange(permit_, permit).good_until_us != permit.good_until_us) send(0, false);
}

int64_t CommandGuard::revoke() {
    allow({permit_.number, permit_.secret, std::min(permit_.good_until_us, boot_now_us() + grace_us_)});
    return permit_.good_until_us;
}

// A terminal that hangs up tells the leader of its session alone.
void CommandGuard::signal(const signalfd_siginfo& came) {
    const bool to_leader = came.ssi_signo == SIGHUP && ::getsid(0) == ::getpid();
    send(int(came.ssi_signo), came.ssi_code == SI_KERNEL && !to_leader);
}

bool CommandGuard::has_ended() {
    has_children(pid_, status_);
    return status_.has_value();
}

std::optional<int> CommandGuard::finish() {
    const bool by_itself = has_ended();
    if (!by_itself || !WIFEXITED(*status_)) kill_descendants(pid_, status_, spared_);
    char said = 0;
    for (int tries = 0; tries < 2 && !said; ++tries)  // the first may tell that the guard left a permit unread
        (void)::recv(pipe_.get(), &said, 1, MSG_DONTWAIT);
    if (!by_itself || said == kTimeWasUp) return {};
    return exit_code_of(*status_);
}

}  // namespace assent::ctl
