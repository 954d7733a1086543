// Keeps the claim of `assentctl lock` held while the job is suspended (for example by Ctrl-Z), just
// as flock(1) keeps its lock.
//
// assentctl must stop together with the command, because the shell waits for it to stop. A child in
// another process group therefore renews the claim until assentctl has resumed and taken over.
#pragma once

#include "admin/assentctl/lock/command_guard.h"
#include "admin/connections/session.h"

namespace assent::ctl {

// Suspends assentctl and manages the child process that renews the claim in the meantime.
class JobControl {
  public:
    JobControl(const admin::Session& session, double ttl_s, CommandGuard& guard)
        : session_(session), ttl_us_(int64_t(ttl_s * 1000) * 1000), guard_(guard) {}
    JobControl(const JobControl&) = delete;
    ~JobControl() { stop_renewer(); }

    // Stops this process with `signal`, which must be blocked, and returns when it is continued.
    void suspend(int signal);
    // Returns true while the child is renewing the claim. Stops the child as soon as
    // `good_until_us` shows that this process has renewed the claim itself since resuming, or at
    // the latest half a ttl after resuming.
    bool update_renewer(int64_t good_until_us);
    void stop_renewer();

  private:
    void renew_until_ended();

    const admin::Session& session_;
    const int64_t ttl_us_;
    CommandGuard& guard_;
    pid_t renewer_pid_ = 0;
    int64_t resumed_at_us_ = 0;
};

}  // namespace assent::ctl
