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

#include "base/failure.h"
#include "lib/claims.h"

namespace assent::ctl {
namespace {

constexpr char kTimeWasUp = 'T';  // from the guard

void signal_descendants(int number) {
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
            ::kill(child->second, number);
            parents.push_back(child->second);
        }
        children.erase(first, last);
    }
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
void kill_descendants(pid_t wanted, std::optional<int>& status) {
    for (int pause_ms = 1; has_children(wanted, status); pause_ms = std::min(2 * pause_ms, 200)) {
        signal_descendants(SIGKILL);
        ::poll(nullptr, 0, pause_ms);
    }
}

int exit_code_of(int status) { return WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status); }

// What the guard process does.
class Watchdog {
  public:
    Watchdog(Fd pipe, int64_t grace_us) : pipe_(std::move(pipe)), grace_us_(grace_us) {}

    int run(const std::vector<std::string>& command, const std::string& claim,
            const std::function<void(uint64_t)>& give_back) {
        // Ctrl-Z stops the others, and time goes on.
        for (const int stop : {SIGTSTP, SIGTTIN, SIGTTOU, SIGQUIT}) block(stop);
        while (pipe_ && !permit_.good_until_us) wait(INT64_MAX);
        if (!permit_.good_until_us) return 0;
        if (pipe_ && lib::boot_now_us() < term_us()) start(command, claim);
        while (pipe_ && has_children(child_, status_) && !status_ && lib::boot_now_us() < term_us()) wait(term_us());
        if (!status_) (void)::send(pipe_.get(), &kTimeWasUp, 1, MSG_NOSIGNAL);
        end_all();
        if (!pipe_) give_back(permit_.secret);
        return status_ ? exit_code_of(*status_) : 1;
    }

  private:
    static void block(int number) {
        sigset_t one;
        sigemptyset(&one);
        sigaddset(&one, number);
        ::sigprocmask(SIG_BLOCK, &one, nullptr);
    }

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
        if (::getppid() != guard) ::_exit(126);
        signals_.restore();
        ::setenv("ASSENT_CLAIM", claim.c_str(), 1);
        ::setenv("ASSENT_CLAIM_NUMBER", std::to_string(permit_.number).c_str(), 1);
        std::vector<char*> argv;
        for (const std::string& word : command) argv.push_back(const_cast<char*>(word.c_str()));
        argv.push_back(nullptr);
        ::execvp(argv[0], argv.data());
        const int error = errno;
        std::fprintf(stderr, "assentctl: cannot run %s: %s\n", argv[0], std::strerror(error));
        ::_exit(error == ENOENT ? 127 : 126);
    }

    // Also what the command has left behind.
    void end_all() {
        if (!has_children(child_, status_)) return;
        signal_descendants(SIGTERM);
        const int64_t until_us = std::min(kill_us(), lib::boot_now_us() + grace_us_);
        while (has_children(child_, status_) && lib::boot_now_us() < until_us) wait(until_us);
        kill_descendants(child_, status_);
    }

    // Until then, or until something has come.
    void wait(int64_t until_us) {
        const itimerspec at{{}, {until_us / 1'000'000, until_us % 1'000'000 * 1000}};
        ::timerfd_settime(timer_.get(), TFD_TIMER_ABSTIME, &at, nullptr);
        pollfd all[] = {{pipe_.get(), POLLIN, 0}, {signals_.fd(), POLLIN, 0}, {timer_.get(), POLLIN, 0}};
        ::poll(all, 3, timer_ ? -1 : 10);
        while (const auto came = signals_.take()) {
            const bool from_assentctl = came->ssi_code == SI_USER && pid_t(came->ssi_pid) == parent_;
            if (from_assentctl && child_ > 0 && !status_) ::kill(child_, int(came->ssi_signo));
        }
        for (CommandGuard::Permit permit; pipe_;) {
            const ssize_t got = ::recv(pipe_.get(), &permit, sizeof permit, MSG_DONTWAIT);
            if (got < 0 && errno == EAGAIN) break;
            got == sizeof permit ? void(permit_ = permit) : pipe_.reset();
        }
    }

    Fd pipe_;  // none: assentctl is gone
    const int64_t grace_us_;
    const pid_t parent_ = ::getppid();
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
                           const std::function<void(uint64_t)>& give_back) {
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

void CommandGuard::allow(const Permit& permit) {
    if (std::exchange(allowed_until_us_, permit.good_until_us) != permit.good_until_us)
        (void)::send(pipe_.get(), &permit, sizeof permit, MSG_NOSIGNAL | MSG_DONTWAIT);
}

void CommandGuard::signal(int number) const {
    if (!status_) ::kill(pid_, number);
}

bool CommandGuard::has_ended() {
    has_children(pid_, status_);
    return status_.has_value();
}

std::optional<int> CommandGuard::finish() {
    const bool by_itself = has_ended();
    kill_descendants(pid_, status_);
    char said = 0;
    for (int tries = 0; tries < 2 && !said; ++tries)  // the first may tell that the guard left a permit unread
        (void)::recv(pipe_.get(), &said, 1, MSG_DONTWAIT);
    if (!by_itself || said == kTimeWasUp) return {};
    return exit_code_of(*status_);
}

}  // namespace assent::ctl
