#include "admin/assentctl/lock/job_control.h"

#include <sys/prctl.h>
#include <sys/wait.h>

#include <csignal>

#include "client/libassent/addresses.h"
#include "client/libassent/client.h"

namespace assent::ctl {

void JobControl::suspend(int signal) {
    // Make the signal pending first, so that a SIGCONT during the fork discards it.
    ::raise(signal);
    const pid_t parent = ::getpid();
    if (renewer_pid_ <= 0 && (renewer_pid_ = ::fork()) == 0) {
        ::prctl(PR_SET_PDEATHSIG, SIGKILL);
        ::setpgid(0, 0);
        try {
            if (::getppid() == parent) renew_until_ended();
        } catch (const std::exception&) {
            // The guard stops the command when its permit expires, and the parent reports that.
        }
        ::_exit(0);
    }
    sigset_t stop;
    sigemptyset(&stop);
    sigaddset(&stop, signal);
    ::sigprocmask(SIG_UNBLOCK, &stop, nullptr);
    ::sigprocmask(SIG_BLOCK, &stop, nullptr);
    resumed_at_us_ = boot_now_us();
}

bool JobControl::update_renewer(int64_t good_until_us) {
    if (std::max(good_until_us, boot_now_us()) >= resumed_at_us_ + ttl_us_ / 2) stop_renewer();
    return renewer_pid_ > 0;
}

// Runs in the child process and renews the claim until the lease ends. It uses a new session and
// client ID, because the parent will continue to use its own after resuming.
void JobControl::renew_until_ended() {
    const std::chrono::microseconds period(ttl_us_ / 10);
    const auto attempt_timeout = std::max(period * 3 / 2, std::chrono::microseconds(400'000));
    lib::Reactor reactor;
    lib::Client client(
        reactor, {session_.address, session_.group, "assentctl", {}, key_file(session_.key_file)});
    client.session.limit_reconnect_time(
        std::chrono::duration_cast<std::chrono::milliseconds>(attempt_timeout / 2));
    GuardPermit permit = guard_.permit();
    pb::KvWrite write;
    write.mutable_renew()->set_secret(permit.secret);
    for (;;) {
        const auto start_time = lib::Clock::now();
        const int64_t sent_us = boot_now_us();
        const pb::Reply reply = client.call(lib::make_write_request(write.SerializeAsString()),
                                            start_time + attempt_timeout);
        if (pb::KvResult result; reply.code() == pb::DONE && !reply.no_result()) {
            if (!result.ParseFromString(reply.result()) || result.fencing_number() != permit.number)
                return;
            permit.good_until_us = sent_us + ttl_us_ / 2;
            guard_.send_permit(permit);
        } else if (client.session.up() && client.session.server_count() > 1) {
            client.session.fail_over(reply.code(), reply.reason());
        }
        client.run(start_time + period, [] { return false; });
    }
}

void JobControl::stop_renewer() {
    // CommandGuard::poll() may already have reaped the child.
    if (renewer_pid_ > 0 && ::waitpid(renewer_pid_, nullptr, WNOHANG) == 0 &&
        ::kill(renewer_pid_, SIGKILL) == 0)
        ::waitpid(renewer_pid_, nullptr, 0);
    renewer_pid_ = 0;
}

}  // namespace assent::ctl
