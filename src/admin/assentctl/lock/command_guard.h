// Starts and controls lock-guard, the helper process that runs the command of `assentctl lock`.
//
//   assentctl (renews the claim) ── deadlines ──► lock-guard ──► command ──► descendants
//
// The guard stops the command and its descendants if the claim is about to expire or if assentctl
// exits. If the guard is killed or misses its deadline, assentctl stops them instead. Both
// processes are subreapers, so a descendant cannot escape by becoming an orphan.
//
// The guard has its own executable, command line and process group. A signal that targets assentctl
// by any of these, for example with pkill, therefore does not reach the guard.
#pragma once

#include <optional>
#include <set>
#include <string>
#include <vector>

#include "admin/assentctl/lock/guard_protocol.h"
#include "common/base/fd.h"

namespace assent::ctl {

// Returns true if this process is running under an `assentctl lock` for the same group and claim.
bool is_inside_lock(const std::string& group, const std::string& claim);

// Starts lock-guard as a child process and communicates with it. Not thread-safe.
class CommandGuard {
  public:
    struct Options {
        std::vector<std::string> command;
        std::string group;
        std::string claim;
        // SIGTERM is sent this long before the permit expires.
        int64_t grace_us = 0;
        // The assentctl arguments that release $ASSENT_LEASE. The guard uses them if it outlives
        // this process.
        std::vector<std::string> release_arguments;
        // The configured installation directory of the guard.
        std::string directory;
    };
    // Describes how the guarded command ended.
    enum class ExitReason { completed, terminated, killed, guard_died, unsupervised };
    struct Outcome {
        ExitReason exit_reason;
        // The command's exit code if `exit_reason` is `completed`, or the guard's if it is
        // `guard_died`.
        int exit_code;
    };

    // Starts the guard, which starts the command when it receives the first permit. Call this
    // before blocking signals, because the command inherits the signal mask. Throws Failure.
    explicit CommandGuard(const Options& options);

    // Sends `permit` to the guard, unless it expires at the same time as the previous permit.
    void send_permit(const GuardPermit& permit);
    const GuardPermit& permit() const { return permit_; }
    // Makes the guard stop the command now. Returns the time (CLOCK_BOOTTIME, in microseconds) by
    // which the command will have been stopped.
    int64_t revoke();
    // Asks the guard to deliver `signal` to the command.
    void forward_signal(int signal) const;
    // Reads pending reports from the guard, and reaps it if it has exited. Returns true once it has
    // exited.
    bool poll();
    // Returns true if the guard has reported that descendants are still running some time after the
    // command exited.
    bool has_remaining_descendants() const {
        return reports_.contains(GuardReport::descendants_remain);
    }
    // Kills all remaining processes and waits for them to exit.
    Outcome finish();

  private:
    const int64_t grace_us_;
    // Child processes that this process inherited across exec. They are not part of the command.
    std::set<pid_t> inherited_children_;
    pid_t pid_ = 0;
    Fd socket_;
    GuardPermit permit_;
    std::set<GuardReport> reports_;
    // The guard's wait status, once it has exited.
    std::optional<int> status_;
};

}  // namespace assent::ctl
