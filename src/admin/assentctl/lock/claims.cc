// Implements the subcommands for claims and client leases. See assent_locks(7).
#include <fmt/format.h>
#include <poll.h>
#include <sys/epoll.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/wait.h>

#include <csignal>
#include <cstring>

#include "admin/assentctl/commands/txn.h"
#include "admin/assentctl/lock/command_guard.h"
#include "admin/assentctl/lock/job_control.h"
#include "admin/assentctl/lock/once_per.h"
#include "admin/assentctl/output/output.h"
#include "admin/assentctl/table.h"
#include "common/text/table.h"

namespace assent::ctl {
namespace {

using Stage = lib::Holder::Stage;

// The names of the values of KvEndsWith, indexed by value.
constexpr const char* kLeaseScopeNames[] = {"session", "process", "host", "boot"};
constexpr const char* kEmptyNameError = "the lock name must not be empty";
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
    Output interrupted_output() const { return {.code = ExitCode(128 + first_signal_)}; }
    // Returns `result_output`, unless it reports a SIGINT that this process received. In that case,
    // the process kills itself with SIGINT, because a shell that sees a normal exit assumes that
    // Ctrl-C was handled and continues its script. A session leader always returns, because it does
    // not share its terminal with a shell.
    Output exit_with(Output result_output) const {
        if (!is_interrupted_ || result_output.code != ExitCode(128 + SIGINT) ||
            ::getsid(0) == ::getpid())
            return result_output;
        std::fputs(result_output.notes.c_str(), stderr);
        sigset_t interrupt;
        sigemptyset(&interrupt);
        sigaddset(&interrupt, SIGINT);
        ::sigprocmask(SIG_UNBLOCK, &interrupt, nullptr);
        ::raise(SIGINT);
        return {.code = result_output.code};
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
// soon as this process does, unless linger() was called. `assentctl lock` exits to signal that its
// claim may be lost, and that exit must not release the claim before the caller has had time to
// stop working.
class LeaseOwner {
  public:
    explicit LeaseOwner(int linger_ms) {
        std::signal(SIGCHLD, SIG_DFL);
        int sockets[2];
        if (::socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, sockets) != 0 ||
            (pid_ = ::fork()) < 0)
            throw Failure(fmt::format("cannot start the process that owns the lock: {}",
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
std::optional<Output> wait_for_daemon(lib::Client& client, TimePoint deadline,
                                      const SignalReceiver& signals) {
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
    return make_error(to_exit_code(session.code()), session.reason(), session.cause());
}

// The arguments that `lock` and `lease grant` share.
struct ClaimTerms {
    // It is empty for a lease without a claim.
    std::string name;
    std::string holder;
    double ttl_s = 10;
    bool no_wait = false;

    void declare_lease(Arguments& arguments) {
        arguments.add_seconds("--ttl SECONDS", ttl_s,
                              "the time from the last renewal until expiry; the holder must stop "
                              "if it cannot renew within half that time",
                              1, 604800);
        arguments.add_text("--holder TEXT", holder,
                           "a human-readable name for the holder (default: program, PID and host)");
    }
    void declare_claim(Arguments& arguments) {
        declare_lease(arguments);
        arguments.add_flag("--no-wait", no_wait, "exit with code 108 if the lock is already held");
    }
};

void add_scope_option(Arguments& arguments, std::string& scope, const char* help) {
    arguments.add_choice("--ends-with", scope, help,
                         {std::begin(kLeaseScopeNames), std::end(kLeaseScopeNames)});
}

// Returns nullopt if this process has won the right to run the command in the current interval.
std::optional<Output> compete_for_interval(const ClaimTerms& terms, uint32_t interval_s,
                                           Context& context, const SignalReceiver& signals) {
    lib::Client& client = context.client();
    TimePoint deadline = context.session.deadline();
    constexpr std::chrono::seconds kAttemptTimeout{5};
    constexpr std::chrono::milliseconds kRetryDelay{200};
    const int64_t now_s = wall_now_ms() / 1000;
    const uint64_t token = lib::generate_lease_secret();
    // Wait only until the end of the interval. Otherwise, callers from successive intervals would
    // pile up during an outage.
    const std::chrono::seconds interval_left(interval_s - now_s % interval_s);
    if (!terms.no_wait && !context.session.has_timeout)
        deadline = std::max(deadline, Clock::now() + interval_left);
    if (!terms.no_wait) {
        if (auto failure = wait_for_daemon(client, deadline, signals)) return failure;
    }
    const auto send = [&](pb::Request request) {
        return client.call(std::move(request), std::min(deadline, Clock::now() + kAttemptTimeout));
    };
    for (;;) {
        std::optional<Output> result =
            try_acquire_interval(terms.name, interval_s, send, now_s, token);
        const std::set<ExitCode> transient{ExitCode::unreachable, ExitCode::busy,
                                           ExitCode::no_majority, ExitCode::unknown,
                                           ExitCode::no_master,   ExitCode::timed_out};
        if (!result || !transient.contains(result->code) || terms.no_wait ||
            Clock::now() + kRetryDelay >= deadline)
            return result;
        if (client.run(Clock::now() + kRetryDelay, [&] { return signals.first_signal() != 0; }))
            return signals.interrupted_output();
    }
}

// Manages the claim or client lease of this command, from the request until the release.
class ClaimHandle {
  public:
    ClaimHandle(const ClaimTerms& terms, Context& context, pb::KvEndsWith lease_scope,
                const LeaseOwner* owner = nullptr)
        : terms_(terms), session_(context.session), client_(context.client()), owner_(owner),
          is_nested_(is_inside_lock(session_.group, terms.name)) {
        open_request_.set_lock(terms.name);
        open_request_.set_holder(terms.holder);
        open_request_.set_ttl_ms(uint32_t(terms.ttl_s * 1000));
        open_request_.set_ends_with(lease_scope);
        open_request_.set_no_wait(terms.no_wait || is_nested_);
        open_request_.mutable_owner()->set_pid(owner ? uint32_t(owner->pid()) : 0);
    }

    // Requests the claim and waits for it. Returns nullopt once the claim is held, or the error
    // output if it cannot be acquired.
    std::optional<Output> wait(const SignalReceiver& signals) {
        const TimePoint deadline = session_.deadline();
        if (auto failure = connect(deadline, signals)) return failure;
        claim_ = client_.claims.acquire(open_request_);
        // If less than a fifth of the ttl is left, wait for the next renewal.
        bool is_usable = false;
        const auto is_finished = [&] {
            is_usable = state().stage == Stage::held && state().good_until_us - boot_now_us() >
                                                            int64_t(open_request_.ttl_ms()) * 200;
            return signals.first_signal() || is_usable || state().stage == Stage::ended ||
                   client_.is_refused();
        };
        if (terms_.no_wait || session_.has_timeout || terms_.name.empty()) {
            client_.run(deadline, is_finished);
        } else if (!client_.run(Clock::now() + kWaitNoticeDelay, is_finished)) {
            if (::isatty(STDERR_FILENO))
                fmt::print(stderr, "assentctl: waiting for the lock: {}\n", describe_obstacle());
            client_.run(lib::kNever, is_finished);
        }
        const lib::ClaimState current = state();
        if (is_usable && !signals.first_signal()) return {};
        if (current.stage == Stage::ended && current.code == pb::COMPARE_FAILED && is_nested_)
            return make_plain_error(
                ExitCode::compare_failed,
                fmt::format("cannot take the lock {}: an enclosing 'assentctl lock' holds it until "
                            "this process exits. Remove the nested lock, or use a different name",
                            terms_.name));
        if (current.stage == Stage::ended)
            return make_error(to_exit_code(current.code), current.reason,
                              current.code == pb::COMPARE_FAILED ? ASSENT_CAUSE_LOCK_HELD : 0);
        if (client_.is_refused())
            return make_error(to_exit_code(client_.session.code()), client_.session.reason(),
                              client_.session.cause());
        const std::string reason = describe_obstacle();
        const Result<void> released = release(std::chrono::seconds(1));
        const bool no_majority = current.code != pb::DONE && current.code != pb::UNKNOWN;
        Output failure =
            signals.first_signal()
                ? signals.interrupted_output()
                : make_error(no_majority ? to_exit_code(current.code) : ExitCode::timed_out,
                             reason);
        if (!released && outlives_ttl() && (current.number || terms_.name.empty()))
            failure.notes = released.error();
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
    // Releases the claim. An error is a complete line for standard error.
    Result<void> release(std::chrono::seconds limit = kReleaseTimeout) {
        const std::string consequence =
            outlives_ttl()
                ? fmt::format("It may remain held until you run 'assentctl lease end {}'",
                              format_lease(state().secret))
                : "It will expire after its TTL";
        const pb::Reply reply = client_.call(*client_.claims.release(claim_), Clock::now() + limit);
        if (reply.code() == pb::DONE) return {};
        return Error{fmt::format("assentctl: cannot release the lock: {}. {}\n",
                                 escape_text(reply.reason()), consequence)};
    }
    Output format_loss() const {
        const lib::ClaimState current = state();
        const std::string reason = current.stage == Stage::ended
                                       ? current.reason
                                       : "no renewal was confirmed in time" +
                                             (current.reason.empty() ? "" : ": " + current.reason);
        return make_plain_error(ExitCode::cancelled,
                                fmt::format("lost the lock {}: {}", terms_.name, reason));
    }

  private:
    std::optional<Output> connect(TimePoint deadline, const SignalReceiver& signals) {
        if (!terms_.no_wait && !terms_.name.empty())
            return wait_for_daemon(client_, session_.has_timeout ? deadline : lib::kNever, signals);
        const pb::Reply reply = client_.connect(deadline);
        return reply.code() == pb::DONE ? std::nullopt : std::optional(make_error(reply));
    }
    bool outlives_ttl() const {
        return open_request_.ends_with() == pb::KV_HOST || open_request_.ends_with() == pb::KV_BOOT;
    }
    std::string describe_obstacle() const {
        const std::string reason = state().reason;
        return reason.empty() ? "another client holds the lock. Run 'assentctl lock --list' to "
                                "see the holder"
                              : reason;
    }

    const ClaimTerms& terms_;
    const admin::Session& session_;
    lib::Client& client_;
    const LeaseOwner* const owner_;
    const bool is_nested_;
    pb::KvOpen open_request_;
    uint64_t claim_ = 0;
};

// Formats the fencing number, the lease, or both, as `lock` and `lease grant` print them.
Output format_granted_claim(const std::string& name, const lib::ClaimState& state,
                            bool with_lease) {
    Output output{.json = {{"changed", true}}};
    if (!name.empty()) {
        output.text = std::to_string(state.number) + (with_lease ? " " : "");
        add_bytes(output.json, "name", name);
        output.json["fencing_number"] = state.number;
    }
    if (with_lease) output.json["lease"] = format_lease(state.secret);
    output.text += (with_lease ? format_lease(state.secret) : "") + "\n";
    return output;
}

// Fetches, page by page, the leases of all claims whose names start with `prefix`. If
// `with_secrets` is set, the result includes the lease secrets. Throws Failure.
pb::KvAnswer fetch_leases(const std::string& prefix, Context& context, bool with_secrets,
                          bool needs_all_pages = true) {
    pb::KvAnswer listing;
    pb::KvQuery query;
    pb::KvLocks& filter = with_secrets ? *query.mutable_secrets() : *query.mutable_locks();
    filter.set_prefix(prefix);
    for (;;) {
        const pb::Reply reply = context.send_read(query.SerializeAsString());
        require_done(reply);
        pb::KvAnswer page;
        if (!page.ParseFromString(reply.result()))
            throw Failure(
                "cannot parse the response. The group might not be running the key-value "
                "application");
        listing.MergeFrom(page);
        if (!needs_all_pages || !page.more() || page.leases().empty()) return listing;
        filter.set_after_lock(page.leases().rbegin()->terms().lock());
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
        if (lease.fencing_number()) add_bytes(item, "name", lease.terms().lock());
        if (lease.fencing_number()) item["fencing_number"] = lease.fencing_number();
        add_bytes(item, "holder", lease.terms().holder());
        item["node"] = number_or_null(lease.terms().owner().node());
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
    return {{"index", listing.index()}, {"locks", claims}};
}

// Returns the held claims whose names start with `prefix`, with their waiters. Throws Failure.
Output list_claims(const std::string& prefix, Context& context) {
    const pb::KvAnswer listing = fetch_leases(prefix, context, /*with_secrets=*/false);
    std::vector<TableRow> rows{{"LOCK", "NUMBER", "HOLDER", "NODE", "AGE", "ENDS WITH"}};
    for (const pb::KvLease& lease : listing.leases()) {
        const uint32_t node = lease.terms().owner().node();
        rows.push_back({lease.fencing_number() ? escape_text(lease.terms().lock()) : "",
                        lease.fencing_number() ? std::to_string(lease.fencing_number()) : "waiting",
                        escape_text(lease.terms().holder()),
                        node ? context.names().name(node) : "-",
                        fmt::format("{} s", lease_age_s(lease)),
                        lease.fencing_number() ? lease_scope_name(lease) : ""});
    }
    return {listing.leases().empty() ? "no locks are held\n" : format_table(rows),
            claims_to_json(listing)};
}

Output end_lease(uint64_t secret, Context& context) {
    return format_write_reply(context.send_write(
                                  lib::Holder::make_release_write(secret, uint64_t(wall_now_ms()))),
                              context);
}

// Acquires a claim or a lease, prints it, and holds it for as long as `scope` or `renews` requires.
// This function may fork, so call it before the client opens a session or starts a thread.
Output hold_lease(const ClaimTerms& terms, const std::string& scope, bool renews,
                  Context& context) {
    const bool ends_with_process = scope == "process";
    const SignalReceiver signals(context.reactor(), {SIGTERM, SIGINT, SIGHUP});
    std::optional<LeaseOwner> owner;
    if (!terms.name.empty() && ends_with_process) owner.emplace(int(terms.ttl_s * 500));
    ClaimHandle claim_handle(terms, context,
                             pb::KvEndsWith(std::ranges::find(kLeaseScopeNames, scope) -
                                            kLeaseScopeNames),
                             owner ? &*owner : nullptr);
    if (std::optional<Output> failure = claim_handle.wait(signals)) return *failure;
    if (!context.emit(
            render(format_granted_claim(terms.name, claim_handle.state(), !owner), context).out)) {
        Output output = make_plain_error(ExitCode::error,
                                         "cannot print the result, so the lock is being released");
        if (const auto released = claim_handle.release(); !released)
            output.notes = released.error();
        return output;
    }
    if (!ends_with_process && !renews) return {};
    context.client().run(lib::kNever, [&] {
        return signals.first_signal() || claim_handle.state().stage != Stage::held;
    });
    if (signals.first_signal()) {
        if (renews) return {};
        const Result<void> released = claim_handle.release();
        return {.notes = released ? "" : released.error()};
    }
    if (owner && claim_handle.state().stage != Stage::ended) owner->linger();
    return claim_handle.format_loss();
}

struct Lock : Command {
    static constexpr admin::Check kOtherHolder{"other-holder"};
    ClaimTerms terms;
    std::vector<std::string> command;
    uint32_t interval_s = 0;
    std::string scope;
    bool renews = false, lists = false, releases = false;
    admin::Consent consent;

    void declare(Arguments& arguments) override {
        arguments.add_text("[NAME]", terms.name, "the name of the lock; with --list, a prefix");
        arguments.add_list(
            "[COMMAND]", command,
            "the command and its arguments; $ASSENT_FENCING_NUMBER contains the fencing number",
            Parameter::Kind::command);
        terms.declare_claim(arguments);
        arguments.add_number("--once-per SECONDS", interval_s,
                             "run the command only once per interval across the cluster; all other "
                             "callers exit with code 0");
        add_scope_option(arguments, scope,
                         "without a command: with 'process' (the default), keep running to hold "
                         "the lock; otherwise, also print the lease ID and exit without releasing");
        arguments.add_flag("--renew", renews,
                           "with --ends-with session: keep renewing, but do not release on exit");
        arguments.add_flag("--list", lists, "list the locks with their holders and waiters");
        arguments
            .add_flag("--release", releases,
                      "release a lock that this host acquired with --ends-with host or boot")
            .excludes("--list");
        arguments.add_force(consent, {kOtherHolder}).needs("--release").help +=
            ", although the holder may not notice the release immediately";
    }

    Output run(Context& context) override {
        if (command.empty() && interval_s)
            return make_error(ExitCode::usage, "--once-per requires a command");
        if (!command.empty() && (lists || releases || renews || !scope.empty()))
            return make_error(ExitCode::usage,
                              "a command excludes --ends-with, --renew, --list and --release");
        if (lists) return list_claims(terms.name, context);
        if (terms.name.empty()) return make_error(ExitCode::usage, kEmptyNameError);
        if (releases) return release(context);
        if (!command.empty()) return run_command(context);
        if (scope.empty()) scope = "process";
        if (renews && scope == "process")
            return make_error(ExitCode::usage,
                              "--renew requires --ends-with session, host or boot");
        return hold_lease(terms, scope, renews, context);
    }
    Output run_command(Context& context);
    Output report_exit(CommandGuard::Outcome outcome, ClaimHandle& claim_handle) const;

    Output release(Context& context) const {
        const pb::KvAnswer listing =
            fetch_leases(terms.name, context, /*with_secrets=*/true, /*needs_all_pages=*/false);
        if (listing.leases().empty() || listing.leases(0).terms().lock() != terms.name)
            return {"Nothing was changed, because the lock is not held.\n", {{"changed", false}}};
        const pb::KvOpen& held = listing.leases(0).terms();
        if (consent.overrides(kOtherHolder)) return end_lease(held.secret(), context);
        const auto status = status::parse_status(context.request_status().json());
        const bool is_host_claim =
            held.ends_with() == pb::KV_HOST || held.ends_with() == pb::KV_BOOT;
        if (is_host_claim && status && status->node == held.owner().node())
            return end_lease(held.secret(), context);
        throw admin::Refused(
            {{kOtherHolder, fmt::format("the lock is held by {}, which may still be using it. "
                                        "Make sure that the holder has stopped",
                                        held.holder())}});
    }
};

// This function forks, so it must run before the client opens a session or starts a thread. The
// claim uses a session lease, because it must stay held after this process dies, until the guard
// has stopped the command.
Output Lock::run_command(Context& context) {
    const admin::Session& session = context.session;
    lib::Reactor& reactor = context.reactor();
    lib::Client& client = context.client();
    std::vector<std::string> release_arguments{"lease",         "end",     "--socket",
                                               session.address, "--group", session.group};
    if (!session.key_file.empty())
        release_arguments.insert(release_arguments.end(), {"--key-file", session.key_file});
    CommandGuard guard({command, session.group, terms.name, int64_t(terms.ttl_s * 100'000),
                        release_arguments, context.libexec_directory});
    SignalReceiver signals(reactor, {SIGTERM, SIGINT, SIGHUP, SIGQUIT, SIGUSR1, SIGUSR2});
    if (interval_s) {
        if (std::optional<Output> early = compete_for_interval(terms, interval_s, context, signals))
            return signals.exit_with(*early);
    }
    ClaimHandle claim_handle(terms, context, pb::KV_SESSION);
    if (std::optional<Output> failure = claim_handle.wait(signals))
        return signals.exit_with(*failure);
    signals.on_signal = [&guard](int signal) { guard.forward_signal(signal); };
    JobControl job_control(session, terms.ttl_s, guard);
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
    const CommandGuard::Outcome outcome = guard.finish();
    Output output = report_exit(outcome, claim_handle);
    return output.error ? output : signals.exit_with(std::move(output));
}

Output Lock::report_exit(CommandGuard::Outcome outcome, ClaimHandle& claim_handle) const {
    using ExitReason = CommandGuard::ExitReason;
    const auto [exit_reason, exit_code] = outcome;
    if (exit_reason == ExitReason::completed) {
        const Result<void> released = claim_handle.release();
        return {.code = ExitCode(exit_code), .notes = released ? "" : released.error()};
    }
    // The interrupted command may be just a placeholder for work that runs elsewhere, as in
    // ctdb-lock. Let the claim expire instead of releasing it, so that the work has the rest of the
    // ttl to stop.
    if (exit_reason == ExitReason::guard_died)
        return make_plain_error(ExitCode(exit_code),
                                fmt::format("killed the command because {} was killed. The lock "
                                            "will expire after its TTL",
                                            kGuardProgram));
    if (exit_reason == ExitReason::unsupervised)
        return make_plain_error(ExitCode::cancelled,
                                fmt::format("lost the lock {}: it was not renewed while {} was "
                                            "stopped or the host was suspended",
                                            terms.name, kGuardProgram),
                                "The command has exited, but it may have run without the lock");
    Output output = claim_handle.format_loss();
    output.error->effect =
        exit_reason == ExitReason::killed
            ? "The command's processes did not exit in time and were killed with SIGKILL"
            : "The command's processes were stopped with SIGTERM";
    return output;
}

struct GrantLease : Command {
    ClaimTerms terms;
    std::string scope = "session";

    void declare(Arguments& arguments) override {
        terms.declare_lease(arguments);
        add_scope_option(arguments, scope, "the scope; a 'session' lease needs periodic renewal");
    }
    Output run(Context& context) override { return hold_lease(terms, scope, false, context); }
};

struct ListLeases : Command {
    Output run(Context& context) override {
        const pb::KvAnswer listing = fetch_leases("", context, /*with_secrets=*/true);
        std::vector<TableRow> rows{{"LEASE", "LOCK", "HOLDER", "NODE", "TTL", "ENDS WITH"}};
        Json leases = Json::array();
        for (const pb::KvLease& lease : listing.leases()) {
            const pb::KvOpen& terms = lease.terms();
            const uint32_t node = terms.owner().node();
            rows.push_back({format_lease(terms.secret()), escape_text(terms.lock()),
                            escape_text(terms.holder()), node ? context.names().name(node) : "-",
                            fmt::format("{} s", terms.ttl_ms() / 1000), lease_scope_name(lease)});
            Json& item = leases.emplace_back(Json{{"lease", format_lease(terms.secret())},
                                                  {"node", number_or_null(node)},
                                                  {"ttl_ms", terms.ttl_ms()},
                                                  {"ends_with", lease_scope_name(lease)}});
            add_bytes(item, "lock", terms.lock());
            add_bytes(item, "holder", terms.holder());
        }
        return {leases.empty() ? "no leases exist\n" : format_table(rows), {{"leases", leases}}};
    }
};

// The base of the commands that write to an existing lease.
struct LeaseWrite : Command {
    std::string lease;

    void declare(Arguments& arguments) override {
        arguments.add_text("[LEASE]", lease, "the lease ID (default: $ASSENT_LEASE)");
    }
    bool is_write() const override { return true; }
    uint64_t require_secret() const {
        const char* inherited = lease.empty() ? std::getenv("ASSENT_LEASE") : nullptr;
        if (const uint64_t secret = parse_lease(inherited ? inherited : lease)) return secret;
        throw Failure("invalid lease: expected 16 hexadecimal digits", int(ExitCode::usage));
    }
};

struct EndLease : LeaseWrite {
    Output run(Context& context) override { return end_lease(require_secret(), context); }
};

struct RenewLease : LeaseWrite {
    Output run(Context& context) override {
        pb::KvWrite write;
        write.mutable_renew()->set_secret(require_secret());
        const int64_t sent_us = boot_now_us();
        const pb::Reply reply = context.send_write(write.SerializeAsString());
        Output output = format_write_reply(reply, context);
        if (output.error) return output;
        pb::KvResult result;
        if (!result.ParseFromString(reply.result()) || !result.id()) {
            output =
                make_plain_error(ExitCode::cancelled,
                                 "the lease has ended. Its keys have been deleted, and another "
                                 "client may now hold its lock");
            output.error->cause = ASSENT_CAUSE_LEASE_ENDED;
            return output;
        }
        const int64_t valid_ms =
            std::max<int64_t>(result.ttl_ms() / 2 - (boot_now_us() - sent_us) / 1000 - 1, 0);
        output.text =
            fmt::format("renewed: valid for {}.{} s\n", valid_ms / 1000, valid_ms / 100 % 10);
        output.json["fencing_number"] = number_or_null(result.fencing_number());
        output.json["valid_for_ms"] = valid_ms;
        return output;
    }
};

}  // namespace

std::unique_ptr<Command> make_lock() { return std::make_unique<Lock>(); }
std::unique_ptr<Command> make_lease_grant() { return std::make_unique<GrantLease>(); }
std::unique_ptr<Command> make_lease_renew() { return std::make_unique<RenewLease>(); }
std::unique_ptr<Command> make_lease_end() { return std::make_unique<EndLease>(); }
std::unique_ptr<Command> make_lease_list() { return std::make_unique<ListLeases>(); }

}  // namespace assent::ctl
