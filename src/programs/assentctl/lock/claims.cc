// Implements the subcommands for claims and client leases. See assent_claims(7).
#include "programs/assentctl/lock/claims.h"

#include <fmt/format.h>
#include <poll.h>
#include <sys/epoll.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/wait.h>

#include <csignal>
#include <cstring>
#include <nlohmann/json.hpp>

#include "programs/assentctl/commands/txn.h"
#include "programs/assentctl/lock/command_guard.h"
#include "programs/assentctl/lock/job_control.h"
#include "programs/assentctl/lock/once_per.h"
#include "programs/assentctl/output/table.h"

namespace assent::ctl {
namespace {

using Stage = lib::Holder::Stage;

// The names of the values of KvEndsWith, indexed by value.
constexpr const char* kLeaseScopeNames[] = {"session", "process", "host", "boot"};
constexpr const char* kEmptyNameError = "the claim name must not be empty";
constexpr std::chrono::seconds kReleaseTimeout{5};
constexpr std::chrono::seconds kWaitNoticeDelay{2};

// Blocks SIGCHLD and the given signals, and receives them on the reactor. A signal that was ignored
// when this process started stays ignored.
class SignalReceiver : lib::Reactor::Source {
  public:
    SignalReceiver(lib::Reactor& reactor, std::initializer_list<int> numbers) : reactor_(reactor) {
        sigset_t handled_signals;
        sigemptyset(&handled_signals);
        sigaddset(&handled_signals, SIGCHLD);
        for (const int number : numbers) {
            struct sigaction action {};
            if (::sigaction(number, nullptr, &action) == 0 && action.sa_handler != SIG_IGN)
                sigaddset(&handled_signals, number);
        }
        ::sigprocmask(SIG_BLOCK, &handled_signals, nullptr);
        fd_ = Fd(::signalfd(-1, &handled_signals, SFD_NONBLOCK | SFD_CLOEXEC));
        if (!fd_) throw Failure(fmt::format("cannot create a signalfd: {}", std::strerror(errno)));
        reactor_.add(fd_.get(), EPOLLIN, *this);
    }
    ~SignalReceiver() { reactor_.remove(fd_.get()); }
    // Returns the first signal received other than SIGCHLD, or 0.
    int first_signal() const { return first_signal_; }
    CommandOutput interrupted_output() const { return {ExitCode(128 + first_signal_), "", ""}; }
    // Returns `result_output`, unless it reports a SIGINT that this process received. In that case,
    // the process kills itself with SIGINT, because a shell that sees a normal exit assumes that
    // Ctrl-C was handled and continues its script. A session leader always returns, because it does
    // not share its terminal with a shell.
    CommandOutput exit_with(CommandOutput result_output) const {
        if (!is_interrupted_ || result_output.code != ExitCode(128 + SIGINT) ||
            ::getsid(0) == ::getpid())
            return result_output;
        std::fputs(result_output.err.c_str(), stderr);
        sigset_t interrupt;
        sigemptyset(&interrupt);
        sigaddset(&interrupt, SIGINT);
        ::sigprocmask(SIG_UNBLOCK, &interrupt, nullptr);
        ::raise(SIGINT);
        return {result_output.code, "", ""};
    }
    std::function<void(int signal)> on_signal;

  private:
    void ready(uint32_t) override {
        for (signalfd_siginfo info{}; ::read(fd_.get(), &info, sizeof info) == sizeof info;) {
            if (info.ssi_signo == SIGCHLD) continue;
            if (info.ssi_signo == SIGINT) is_interrupted_ = true;
            if (!first_signal_) first_signal_ = int(info.ssi_signo);
            if (on_signal) on_signal(int(info.ssi_signo));
        }
    }

    lib::Reactor& reactor_;
    Fd fd_;
    int first_signal_ = 0;
    bool is_interrupted_ = false;
};

// An idle child process that owns a process lease on behalf of this process. The child exits as
// soon as this process does, unless linger() was called. `assentctl claim` exits to signal that its
// claim may be lost, and that exit must not release the claim before the caller has had time to
// stop working.
class LeaseOwner {
  public:
    explicit LeaseOwner(int linger_ms) {
        std::signal(SIGCHLD, SIG_DFL);
        int sockets[2];
        if (::socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, sockets) != 0 ||
            (pid_ = ::fork()) < 0)
            throw Failure(fmt::format("cannot start the process that owns the claim: {}",
                                      std::strerror(errno)));
        socket_ = Fd(sockets[pid_ ? 0 : 1]);
        ::close(sockets[pid_ ? 1 : 0]);
        if (pid_) return;
        // Close the inherited descriptors, because the caller may be waiting for EOF on one of our
        // pipes.
        ::dup2(socket_.get(), STDIN_FILENO);
        ::closefrom(STDOUT_FILENO);
        if (char request; ::recv(STDIN_FILENO, &request, 1, 0) == 1) ::poll(nullptr, 0, linger_ms);
        ::_exit(0);
    }
    ~LeaseOwner() {
        if (socket_ && ::kill(pid_, SIGKILL) == 0) ::waitpid(pid_, nullptr, 0);
    }

    pid_t pid() const { return pid_; }
    // Returns true if the child was killed, which ends the lease immediately.
    bool has_exited() const {
        siginfo_t info{};
        return ::waitid(P_PID, id_t(pid_), &info, WEXITED | WNOHANG | WNOWAIT) != 0 ||
               info.si_pid != 0;
    }
    // Makes the child outlive this process by `linger_ms`.
    void linger() {
        (void)::send(socket_.get(), "", 1, MSG_NOSIGNAL);
        socket_.reset();
    }

  private:
    pid_t pid_ = 0;
    Fd socket_;
};

// Writes `text` to standard error, unless the write would block, for example because terminal
// output is paused. Blocking here would also block the renewals.
void print_unless_blocked(const char* text) {
    pollfd output{STDERR_FILENO, POLLOUT, 0};
    if (::poll(&output, 1, 0) == 1) std::fputs(text, stderr);
}

// Waits until a session with assentd is established, in case the daemon has not started yet.
// Returns nullopt on success.
std::optional<CommandOutput> wait_for_daemon(const CommandLine& options, lib::Client& client,
                                             TimePoint deadline, const SignalReceiver& signals) {
    // Just after startup, assentd briefly denies access to users whose permissions it has not
    // loaded yet.
    constexpr std::chrono::seconds kStartupDenialPeriod{3};
    const lib::DaemonSession& session = client.session;
    TimePoint startup_grace_end;
    const auto is_wait_over = [&] {
        if (session.up() || signals.first_signal()) return true;
        if (!session.has_tried_all_addresses()) return false;
        if (session.code() == pb::NOT_PERMITTED) return Clock::now() >= startup_grace_end;
        startup_grace_end = Clock::now() + kStartupDenialPeriod;
        return session.code() == pb::USAGE || session.code() == pb::BAD_REQUEST;
    };
    client.session.start(Clock::now(), deadline);
    if (!client.run(std::min(deadline, Clock::now() + kWaitNoticeDelay), is_wait_over)) {
        if (Clock::now() < deadline && session.has_tried_all_addresses())
            fmt::print(stderr, "assentctl: waiting for assentd: {}\n",
                       escape_text(session.reason()));
        client.run(deadline, is_wait_over);
    }
    if (signals.first_signal()) return signals.interrupted_output();
    if (session.up()) return {};
    return format_failure(to_exit_code(session.code()), session.reason(), options);
}

// Returns nullopt if this process has won the right to run the command in the current interval.
std::optional<CommandOutput> compete_for_interval(const CommandLine& options, lib::Client& client,
                                                  TimePoint deadline,
                                                  const SignalReceiver& signals) {
    constexpr std::chrono::seconds kAttemptTimeout{5};
    constexpr std::chrono::milliseconds kRetryDelay{200};
    const int64_t now_s = wall_now_ms() / 1000;
    const uint64_t token = lib::generate_lease_secret();
    // Wait only until the end of the interval. Otherwise, callers from successive intervals would
    // pile up during an outage.
    const std::chrono::seconds interval_left(options.once_per_interval_s -
                                             now_s % options.once_per_interval_s);
    if (!options.no_wait && !options.has_timeout)
        deadline = std::max(deadline, Clock::now() + interval_left);
    if (!options.no_wait) {
        if (auto failure = wait_for_daemon(options, client, deadline, signals)) return failure;
    }
    CommandContext context{[&](pb::Request request) {
                               return client.call(std::move(request),
                                                  std::min(deadline,
                                                           Clock::now() + kAttemptTimeout));
                           },
                           false, nullptr};
    for (;;) {
        std::optional<CommandOutput> result = try_acquire_interval(options, context, now_s, token);
        const std::set<ExitCode> transient{ExitCode::unreachable, ExitCode::busy,
                                           ExitCode::no_majority, ExitCode::unknown,
                                           ExitCode::no_master,   ExitCode::timed_out};
        if (!result || !transient.contains(result->code) || options.no_wait ||
            Clock::now() + kRetryDelay >= deadline)
            return result;
        if (client.run(Clock::now() + kRetryDelay, [&] { return signals.first_signal() != 0; }))
            return signals.interrupted_output();
    }
}

// Manages the claim or client lease of this command, from the request until the release.
class ClaimHandle {
  public:
    ClaimHandle(const CommandLine& options, lib::Client& client, pb::KvEndsWith lease_scope,
                const LeaseOwner* owner = nullptr)
        : options_(options), client_(client), owner_(owner),
          is_nested_(is_inside_lock(options.group, options.key)) {
        open_request_.set_claim(options.key);
        open_request_.set_holder(options.holder);
        open_request_.set_ttl_ms(uint32_t(options.ttl_s * 1000));
        open_request_.set_ends_with(lease_scope);
        open_request_.set_no_wait(options.no_wait || is_nested_);
        open_request_.mutable_owner()->set_pid(owner ? uint32_t(owner->pid()) : 0);
    }

    // Requests the claim and waits for it. Returns nullopt once the claim is held, or the error
    // output if it cannot be acquired.
    std::optional<CommandOutput> wait(TimePoint deadline, const SignalReceiver& signals) {
        if (auto failure = connect(deadline, signals)) return failure;
        claim_ = client_.claims.acquire(open_request_);
        // If less than a fifth of the ttl is left, wait for the next renewal.
        bool is_usable = false;
        const auto is_finished = [&] {
            is_usable = state().stage == Stage::held && state().good_until_us - boot_now_us() >
                                                            int64_t(open_request_.ttl_ms()) * 200;
            return signals.first_signal() || is_usable || state().stage == Stage::ended;
        };
        if (options_.no_wait || options_.has_timeout || options_.key.empty()) {
            client_.run(deadline, is_finished);
        } else if (!client_.run(Clock::now() + kWaitNoticeDelay, is_finished)) {
            if (::isatty(STDERR_FILENO))
                fmt::print(stderr, "assentctl: waiting for the claim: {}\n", describe_obstacle());
            client_.run(lib::kNever, is_finished);
        }
        const lib::ClaimState current = state();
        if (is_usable && !signals.first_signal()) return {};
        if (current.stage == Stage::ended && current.code == pb::COMPARE_FAILED && is_nested_)
            return {
                {ExitCode::compare_failed, "",
                 fmt::format(
                     "assentctl: cannot take the claim {}: an enclosing 'assentctl lock' holds it "
                     "until this process exits. Remove the nested lock, or use a different name\n",
                     escape_text(options_.key))}};
        if (current.stage == Stage::ended)
            return format_failure(to_exit_code(current.code), current.reason, options_);
        const std::string reason = describe_obstacle();
        const std::string release_error = release(std::chrono::seconds(1));
        const bool no_majority = current.code != pb::DONE && current.code != pb::UNKNOWN;
        CommandOutput failure =
            signals.first_signal()
                ? signals.interrupted_output()
                : format_failure(no_majority ? to_exit_code(current.code) : ExitCode::timed_out,
                                 reason, options_);
        if (outlives_ttl() && (current.number || options_.key.empty()))
            failure.err += release_error;
        return failure;
    }
    lib::ClaimState state() const {
        lib::ClaimState state = *client_.claims.state(claim_);
        if (owner_ && owner_->has_exited()) {
            state.stage = Stage::ended;
            state.code = pb::CANCELLED;
            state.reason =
                fmt::format("process {}, which owned the lease, was killed", owner_->pid());
        }
        return state;
    }
    // Releases the claim. Returns an empty string on success, and otherwise an error message.
    std::string release(std::chrono::seconds limit = kReleaseTimeout) {
        const std::string consequence =
            outlives_ttl()
                ? fmt::format("It may remain held until you run 'assentctl lease end {}'",
                              format_lease(state().secret))
                : "It will expire after its TTL";
        const pb::Reply reply = client_.call(*client_.claims.release(claim_), Clock::now() + limit);
        if (reply.code() == pb::DONE) return {};
        return fmt::format("assentctl: cannot release the claim: {}. {}\n",
                           escape_text(reply.reason()), consequence);
    }
    CommandOutput format_loss() const {
        const lib::ClaimState current = state();
        const std::string reason = current.stage == Stage::ended
                                       ? current.reason
                                       : "no renewal was confirmed in time" +
                                             (current.reason.empty() ? "" : ": " + current.reason);
        return {ExitCode::cancelled, "",
                fmt::format("assentctl: lost the claim {}: {}\n", escape_text(options_.key),
                            escape_text(reason))};
    }

  private:
    std::optional<CommandOutput> connect(TimePoint deadline, const SignalReceiver& signals) {
        if (!options_.no_wait && options_.subcommand != Subcommand::lease_grant)
            return wait_for_daemon(options_, client_, options_.has_timeout ? deadline : lib::kNever,
                                   signals);
        const pb::Reply reply = client_.connect(deadline);
        return reply.code() == pb::DONE ? std::nullopt
                                        : std::optional(format_failure(reply, options_));
    }
    bool outlives_ttl() const {
        return open_request_.ends_with() == pb::KV_HOST || open_request_.ends_with() == pb::KV_BOOT;
    }
    std::string describe_obstacle() const {
        const std::string reason = state().reason;
        return reason.empty()
                   ? "another client holds the claim. Run 'assentctl claims' to see the holder"
                   : reason;
    }

    const CommandLine& options_;
    lib::Client& client_;
    const LeaseOwner* const owner_;
    const bool is_nested_;
    pb::KvOpen open_request_;
    uint64_t claim_ = 0;
};

// Formats the fencing number, the lease, or both, as `claim` and `lease grant` print them.
std::string format_granted_claim(const CommandLine& options, const lib::ClaimState& state,
                                 bool with_lease) {
    const bool is_claim = options.subcommand == Subcommand::claim;
    if (options.format == OutputFormat::text)
        return (is_claim ? std::to_string(state.number) : "") +
               (is_claim && with_lease ? " " : "") +
               (with_lease ? format_lease(state.secret) : "") + "\n";
    Json json{{"schema", 1}};
    if (is_claim) add_bytes(json, "name", options.key);
    if (is_claim) json["fencing_number"] = state.number;
    if (with_lease) json["lease"] = format_lease(state.secret);
    return dump_json(json) + "\n";
}

// Fetches, page by page, the leases of all claims whose names start with `options.key`. If
// `with_secrets` is set, the result includes the lease secrets. If a request fails, returns the
// error output instead.
std::variant<pb::KvAnswer, CommandOutput> fetch_leases(const CommandLine& options,
                                                       CommandContext& context, bool with_secrets) {
    pb::KvAnswer listing;
    pb::KvQuery query;
    pb::KvClaims& filter = with_secrets ? *query.mutable_secrets() : *query.mutable_claims();
    filter.set_prefix(options.key);
    for (;;) {
        pb::Request request;
        request.mutable_read()->set_query(query.SerializeAsString());
        const pb::Reply reply = context.send_request(std::move(request));
        if (reply.code() != pb::DONE) return format_failure(reply, options);
        pb::KvAnswer page;
        if (!page.ParseFromString(reply.result()))
            return format_failure(ExitCode::error,
                                  "cannot parse the response. The group might not be running the "
                                  "key-value application",
                                  options);
        listing.MergeFrom(page);
        if (options.subcommand == Subcommand::release || !page.more() || page.leases().empty())
            return listing;
        filter.set_after_claim(page.leases().rbegin()->terms().claim());
        filter.set_after_id(page.leases().rbegin()->id());
    }
}

uint64_t lease_age_s(const pb::KvLease& lease) {
    const uint64_t now_ms = uint64_t(wall_now_ms());
    return (now_ms - std::min(now_ms, lease.terms().now_ms())) / 1000;
}

const char* lease_scope_name(const pb::KvLease& lease) {
    return kLeaseScopeNames[lease.terms().ends_with() & 3];
}

Json claims_to_json(const pb::KvAnswer& listing) {
    Json claims = Json::array();
    for (const pb::KvLease& lease : listing.leases()) {
        Json item = Json::object();
        if (lease.fencing_number()) add_bytes(item, "name", lease.terms().claim());
        if (lease.fencing_number()) item["fencing_number"] = lease.fencing_number();
        add_bytes(item, "holder", lease.terms().holder());
        item["node"] = lease.terms().owner().node() ? Json(lease.terms().owner().node()) : Json();
        item["age_s"] = lease_age_s(lease);
        if (lease.fencing_number()) {
            item["ends_with"] = lease_scope_name(lease);
            item["ttl_ms"] = lease.terms().ttl_ms();
            item["waiting"] = Json::array();
            claims.push_back(item);
        } else if (!claims.empty()) {
            claims.back()["waiting"].push_back(item);
        }
    }
    return {{"schema", 1}, {"index", listing.index()}, {"claims", claims}};
}

}  // namespace

CommandOutput run_claim(const CommandLine& options, lib::Reactor& reactor, lib::Client& client,
                        TimePoint deadline, const std::function<bool(const std::string&)>& emit) {
    const bool is_claim = options.subcommand == Subcommand::claim;
    const std::string lease_scope = !options.lease_scope.empty() ? options.lease_scope
                                    : is_claim                   ? "process"
                                                                 : "session";
    if (is_claim && options.key.empty())
        return format_failure(ExitCode::usage, kEmptyNameError, options);
    const bool ends_with_process = lease_scope == "process";
    const SignalReceiver signals(reactor, {SIGTERM, SIGINT, SIGHUP});
    std::optional<LeaseOwner> owner;
    if (is_claim && ends_with_process) owner.emplace(int(options.ttl_s * 500));
    ClaimHandle claim_handle(options, client,
                             pb::KvEndsWith(std::find(std::begin(kLeaseScopeNames),
                                                      std::end(kLeaseScopeNames), lease_scope) -
                                            kLeaseScopeNames),
                             owner ? &*owner : nullptr);
    if (std::optional<CommandOutput> failure = claim_handle.wait(deadline, signals))
        return *failure;
    if (!emit(format_granted_claim(options, claim_handle.state(), !ends_with_process || !is_claim)))
        return {ExitCode::error, "",
                "assentctl: cannot print the result, so the claim is being released\n" +
                    claim_handle.release()};
    if (!ends_with_process && !options.renew) return {};
    client.run(lib::kNever,
               [&] { return signals.first_signal() || claim_handle.state().stage != Stage::held; });
    if (signals.first_signal())
        return {ExitCode::done, "", options.renew ? "" : claim_handle.release()};
    if (owner && claim_handle.state().stage != Stage::ended) owner->linger();
    return claim_handle.format_loss();
}

// The claim uses a session lease, because it must stay held after this process dies, until the
// guard has stopped the command.
CommandOutput run_lock(const CommandLine& options, lib::Reactor& reactor, lib::Client& client,
                       TimePoint deadline, const std::string& guard_directory) {
    if (options.key.empty()) return format_failure(ExitCode::usage, kEmptyNameError, options);
    std::vector<std::string> release_arguments{"lease",        "end",     "--socket",
                                               options.socket, "--group", options.group};
    if (!options.key_file.empty())
        release_arguments.insert(release_arguments.end(), {"--key-file", options.key_file});
    CommandGuard guard({options.command, options.group, options.key,
                        int64_t(options.ttl_s * 100'000), release_arguments, guard_directory});
    SignalReceiver signals(reactor, {SIGTERM, SIGINT, SIGHUP, SIGQUIT, SIGUSR1, SIGUSR2});
    if (options.once_per_interval_s) {
        if (std::optional<CommandOutput> early_output =
                compete_for_interval(options, client, deadline, signals))
            return signals.exit_with(*early_output);
    }
    ClaimHandle claim_handle(options, client, pb::KV_SESSION);
    if (std::optional<CommandOutput> failure = claim_handle.wait(deadline, signals))
        return signals.exit_with(*failure);
    signals.on_signal = [&guard](int signal) { guard.forward_signal(signal); };
    JobControl job_control(options, guard);
    SignalReceiver stop_signals(reactor, {SIGTSTP, SIGTTIN, SIGTTOU});
    stop_signals.on_signal = [&job_control](int signal) { job_control.suspend(signal); };
    bool should_notify = ::isatty(STDERR_FILENO);
    client.run(lib::kNever, [&] {
        const lib::ClaimState state = claim_handle.state();
        // After this process has been suspended, its view of the claim is out of date.
        const bool is_resuming =
            job_control.update_renewer(state.good_until_us) && state.stage != Stage::ended;
        if (is_resuming) return guard.poll();
        if (state.stage == Stage::held)
            guard.send_permit({state.number, state.secret, state.good_until_us});
        if (guard.has_remaining_descendants() && std::exchange(should_notify, false))
            print_unless_blocked(
                "assentctl: the command has exited; waiting for the processes that it started\n");
        return guard.poll() || state.stage != Stage::held;
    });
    stop_signals.on_signal = nullptr;
    job_control.stop_renewer();
    if (!guard.poll()) {
        const std::chrono::microseconds remaining(guard.revoke() - boot_now_us());
        client.run(Clock::now() + remaining, [&guard] { return guard.poll(); });
    }
    const auto [exit_reason, exit_code] = guard.finish();
    if (exit_reason == CommandGuard::ExitReason::completed)
        return signals.exit_with({ExitCode(exit_code), "", claim_handle.release()});
    // The interrupted command may be just a placeholder for work that runs elsewhere, as in
    // ctdb-lock. Let the claim expire instead of releasing it, so that the work has the rest of the
    // ttl to stop.
    if (exit_reason == CommandGuard::ExitReason::guard_died)
        return {ExitCode(exit_code), "",
                fmt::format("assentctl: killed the command because {} was killed. The claim will "
                            "expire after its TTL\n",
                            kGuardProgram)};
    if (exit_reason == CommandGuard::ExitReason::unsupervised)
        return {
            ExitCode::cancelled, "",
            fmt::format(
                "assentctl: lost the claim {}: it was not renewed while {} was stopped or the host "
                "was suspended\n  The command has exited, but it may have run without the claim\n",
                escape_text(options.key), kGuardProgram)};
    CommandOutput result_output = claim_handle.format_loss();
    result_output.err +=
        exit_reason == CommandGuard::ExitReason::killed
            ? "  The command's processes did not exit in time and were killed with SIGKILL\n"
            : "  The command's processes were stopped with SIGTERM\n";
    return result_output;
}

CommandOutput run_claims(const CommandLine& options, CommandContext& context) {
    const auto fetch_result = fetch_leases(options, context, false);
    if (const auto* failure = std::get_if<CommandOutput>(&fetch_result)) return *failure;
    const pb::KvAnswer& listing = std::get<pb::KvAnswer>(fetch_result);
    if (options.format == OutputFormat::json)
        return {ExitCode::done, dump_json(claims_to_json(listing)) + "\n", ""};
    if (listing.leases().empty()) return {ExitCode::done, "no claims are held\n", ""};
    std::vector<TableRow> rows{{"CLAIM", "NUMBER", "HOLDER", "NODE", "AGE", "ENDS WITH"}};
    for (const pb::KvLease& lease : listing.leases()) {
        const uint32_t node = lease.terms().owner().node();
        rows.push_back({lease.fencing_number() ? escape_text(lease.terms().claim()) : "",
                        lease.fencing_number() ? std::to_string(lease.fencing_number()) : "waiting",
                        escape_text(lease.terms().holder()), node ? std::to_string(node) : "-",
                        fmt::format("{} s", lease_age_s(lease)),
                        lease.fencing_number() ? lease_scope_name(lease) : ""});
    }
    return {ExitCode::done, format_table(rows), ""};
}

CommandOutput run_release(const CommandLine& options, CommandContext& context) {
    const auto fetch_result = fetch_leases(options, context, true);
    if (const auto* failure = std::get_if<CommandOutput>(&fetch_result)) return *failure;
    const pb::KvAnswer& listing = std::get<pb::KvAnswer>(fetch_result);
    if (options.key.empty() || listing.leases().empty() ||
        listing.leases(0).terms().claim() != options.key)
        return {ExitCode::no_such_key, "",
                fmt::format("assentctl: the claim {} is not held\n", escape_text(options.key))};
    const pb::KvOpen& terms = listing.leases(0).terms();
    if (!options.force) {
        pb::Request request;
        request.mutable_status();
        const auto status = status::parse_status(context.send_request(std::move(request)).json());
        const bool is_host_claim =
            terms.ends_with() == pb::KV_HOST || terms.ends_with() == pb::KV_BOOT;
        if (!is_host_claim || !status || status->node != terms.owner().node())
            return format_failure(
                ExitCode::needs_force,
                fmt::format("the claim is held by {}, which may still be using it. Make sure that "
                            "the holder has stopped, then add --force",
                            terms.holder()),
                options, true);
    }
    return format_write_reply(context.send_request(lib::make_write_request(
                                  lib::Holder::make_release_write(terms.secret(),
                                                                  uint64_t(wall_now_ms())))),
                              options);
}

CommandOutput run_lease_list(const CommandLine& options, CommandContext& context) {
    const auto fetch_result = fetch_leases(options, context, true);
    if (const auto* failure = std::get_if<CommandOutput>(&fetch_result)) return *failure;
    std::vector<TableRow> rows{{"LEASE", "CLAIM", "HOLDER", "NODE", "TTL", "ENDS WITH"}};
    Json leases = Json::array();
    for (const pb::KvLease& lease : std::get<pb::KvAnswer>(fetch_result).leases()) {
        const pb::KvOpen& terms = lease.terms();
        const uint32_t node = terms.owner().node();
        rows.push_back({format_lease(terms.secret()), escape_text(terms.claim()),
                        escape_text(terms.holder()), node ? std::to_string(node) : "-",
                        fmt::format("{} s", terms.ttl_ms() / 1000), lease_scope_name(lease)});
        Json& item = leases.emplace_back(Json{{"lease", format_lease(terms.secret())},
                                              {"node", node ? Json(node) : Json()},
                                              {"ttl_ms", terms.ttl_ms()},
                                              {"ends_with", lease_scope_name(lease)}});
        add_bytes(item, "claim", terms.claim());
        add_bytes(item, "holder", terms.holder());
    }
    if (options.format == OutputFormat::json)
        return {ExitCode::done, dump_json({{"schema", 1}, {"leases", leases}}) + "\n", ""};
    return {ExitCode::done, leases.empty() ? "no leases exist\n" : format_table(rows), ""};
}

CommandOutput run_lease_renew_or_end(const CommandLine& options, CommandContext& context) {
    const char* inherited = options.lease.empty() ? std::getenv("ASSENT_LEASE") : nullptr;
    const uint64_t secret = parse_lease(inherited ? inherited : options.lease);
    if (!secret)
        return format_failure(ExitCode::usage, "invalid lease: expected 16 hexadecimal digits",
                              options, true);
    if (options.subcommand == Subcommand::lease_end)
        return format_write_reply(context.send_request(lib::make_write_request(
                                      lib::Holder::make_release_write(secret,
                                                                      uint64_t(wall_now_ms())))),
                                  options);
    pb::KvWrite write;
    write.mutable_renew()->set_secret(secret);
    const int64_t sent_us = boot_now_us();
    const pb::Reply reply =
        context.send_request(lib::make_write_request(write.SerializeAsString()));
    pb::KvResult result;
    if (reply.code() != pb::DONE) return format_write_reply(reply, options);
    if (!result.ParseFromString(reply.result()) || !result.id())
        return {ExitCode::cancelled, "",
                "assentctl: the lease has ended. Its keys have been deleted, and another client "
                "may now hold its claim\n"};
    const int64_t valid_ms =
        std::max<int64_t>(result.ttl_ms() / 2 - (boot_now_us() - sent_us) / 1000 - 1, 0);
    if (options.format == OutputFormat::text)
        return {ExitCode::done,
                fmt::format("renewed: valid for {}.{} s\n", valid_ms / 1000, valid_ms / 100 % 10),
                ""};
    Json json = write_reply_to_json(reply, options);
    json["fencing_number"] = result.fencing_number() ? Json(result.fencing_number()) : Json();
    json["valid_for_ms"] = valid_ms;
    return {ExitCode::done, dump_json(json) + "\n", ""};
}

}  // namespace assent::ctl
