// The command of `assentctl lock`, and the process that guards it:
//
//   assentctl (renews the claim) ── pipe: "good until" ──► guard ──► command ──► whatever that starts
//
// The guard ends all below it when the time is up or assentctl is gone; assentctl does when the guard is gone or late. Both are
// subreapers, so nothing escapes by leaving its parent. The guard has a process group of its own, so that no one signal ends both.
#pragma once

#include <sys/signalfd.h>

#include <csignal>
#include <functional>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "base/fd.h"

namespace assent::ctl {

// SIGTERM, SIGINT, SIGHUP and SIGCHLD, blocked and read from a descriptor. Those that this process was told to ignore stay so.
class SignalFd {
  public:
    SignalFd();
    int fd() const { return fd_.get(); }
    std::optional<signalfd_siginfo> take() const;
    // For a child that is about to exec.
    void restore() const { ::sigprocmask(SIG_SETMASK, &before_, nullptr); }

  private:
    sigset_t before_{};
    Fd fd_;
};

class CommandGuard {
  public:
    struct Permit {
        uint64_t number = 0;
        uint64_t secret = 0;
        int64_t good_until_us = 0;  // by boot_now_us()
    };

    // Forks the guard, which starts the command with the first permit. `grace_us`: from SIGTERM to SIGKILL. `give_back` is called in the
    // guard if it has outlived this process. Throws Failure.
    CommandGuard(const std::vector<std::string>& command, const std::string& claim, int64_t grace_us,
                 const std::function<void(uint64_t secret)>& give_back);

    void allow(const Permit& permit);
    // The command is to end as soon as it can. Returns by when it has, as good_until_us.
    int64_t revoke();
    // Passes on one that this process has got.
    void signal(const signalfd_siginfo& came);
    bool has_ended();
    // Kills whatever is left, and waits until it is gone. The command's exit code; none: it was ended for want of a permit.
    std::optional<int> finish();

  private:
    void send(int signal, bool to_group) const;

    const int64_t grace_us_;
    std::set<pid_t> spared_;  // children that this process was started with
    pid_t pid_ = 0;
    Fd pipe_;
    Permit permit_;
    std::optional<int> status_;
};

}  // namespace assent::ctl
