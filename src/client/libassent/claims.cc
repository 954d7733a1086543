#include "client/libassent/claims.h"

#include <fmt/format.h>
#include <sys/random.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>

#include "common/base/boot_id.h"
#include "common/base/failure.h"
#include "common/status/causes.h"

namespace assent::lib {

namespace {

// Each renewal starts 10% of the TTL after the previous one, and the holder must stop using the
// claim at 50%. The following two timeouts leave enough time to give up on one server and to skip
// another that is unreachable. Their lower bounds keep a client with a short TTL from giving up on
// healthy servers when the network is slow.

// Returns how long a renewal may remain unconfirmed before the client tries another server.
std::chrono::milliseconds renewal_timeout(const Holder& holder) {
    return std::chrono::milliseconds(
        std::max<int64_t>(int64_t(holder.terms().ttl_ms()) * 15 / 100, 400));
}

// Returns how long the client waits for the first response from another server.
std::chrono::milliseconds reconnect_timeout(const Holder& holder) {
    return std::chrono::milliseconds(std::max<int64_t>(holder.terms().ttl_ms() / 16, 400));
}

std::string default_holder_name(const std::string& program) {
    char host[65] = "";
    (void)::gethostname(host, sizeof host - 1);
    return fmt::format("{}[{}]@{}", program.substr(0, 48), ::getpid(), host);
}

}  // namespace

uint64_t generate_lease_secret() {
    uint64_t secret = 0;
    while (!secret) {
        if (::getrandom(&secret, sizeof secret, 0) < 0 && errno != EINTR)
            throw Failure("cannot generate a lease secret: getrandom() failed");
    }
    return secret;
}

pb::Request make_write_request(std::string data) {
    pb::Request request;
    request.mutable_write()->set_data(std::move(data));
    request.set_format(pb::Request::KEY_VALUE);
    return request;
}

void set_error_from_txn_result(pb::Reply& reply) {
    pb::KvResult result;
    if (reply.code() != pb::DONE || !result.ParseFromString(reply.result()) ||
        result.status() == pb::KV_OK)
        return;
    // Exceeding a limit must not be reported as a failed comparison, because callers retry failed
    // comparisons.
    reply.set_code(result.status() == pb::KV_TOO_LARGE ? pb::BAD_REQUEST : pb::COMPARE_FAILED);
    if (result.status() == pb::KV_LEASE_ENDED) reply.set_cause(ASSENT_CAUSE_LEASE_ENDED);
    if (result.status() == pb::KV_COMPARE_FAILED)
        reply.set_reason(
            fmt::format("the comparison in operation {} failed", result.failed_operation()));
    else if (result.status() == pb::KV_LEASE_ENDED)
        reply.set_reason(
            fmt::format("the lease in operation {} has ended", result.failed_operation()));
    else
        reply.set_reason(
            "the transaction either reads more than 2 MiB or exceeds the storage limit for leases");
}

uint64_t Claims::acquire(pb::KvOpen terms, std::function<void()> on_changed) {
    if (table_.size() >= kMaxClaims) return 0;
    if (!terms.ttl_ms()) terms.set_ttl_ms(kDefaultTtlMs);
    if (terms.holder().empty()) terms.set_holder(default_holder_name(program_));
    table_.emplace(++last_claim_id_, Claim{std::move(terms), std::move(on_changed)});
    session_.start(Clock::now());
    return last_claim_id_;
}

// The daemon reports the PID of the process at the other end of its socket. It is used only if it
// is this process's PID. Otherwise it may belong to ssh or a proxy, whose exit does not imply that
// this process has exited.
void Claims::on_up(const pb::HelloReply& hello) {
    for (auto& [name, claim] : table_) {
        claim.failover_at = kNever;
        if (claim.holder) claim.holder->note_new_session();
    }
    if (!hello.boot() || hello.boot() != boot_id()) return;
    owner_.set_node(hello.node());
    owner_.set_boot(hello.boot());
    owner_.set_pid_namespace(hello.pid_namespace());
    owner_.set_pid(pid_t(hello.pid()) == ::getpid() ? hello.pid() : 0);
}

bool Claims::should_create_holder(const Claim& claim) const {
    return claim.holder ? claim.holder->expired_while_waiting()
                        : session_.up() && claim.refusal.empty();
}

// Creates the claim's Holder. A daemon on another host cannot monitor this process, so in that case
// a process lease falls back to a session lease, which ends only when its TTL expires.
void Claims::create_holder(Claim& claim) {
    pb::KvOpen terms = claim.terms;
    if (!owner_.pid() && terms.ends_with() == pb::KV_PROCESS) terms.set_ends_with(pb::KV_SESSION);
    if (!owner_.boot() && terms.ends_with() != pb::KV_SESSION) {
        claim.refusal =
            "a lock that is tied to a host or to its current boot must be requested through the "
            "Unix socket of assentd on that host";
        return;
    }
    terms.set_secret(generate_lease_secret());
    *terms.mutable_owner() = owner_;
    if (owner_.pid() && claim.terms.owner().pid())
        terms.mutable_owner()->set_pid(claim.terms.owner().pid());
    claim.holder = std::make_shared<Holder>(std::move(terms));
}

void Claims::submit_due_requests(uint64_t claim_id, const std::shared_ptr<Holder>& holder,
                                 Time now) {
    const std::chrono::milliseconds limit(std::min<uint32_t>(holder->terms().ttl_ms() / 2, 60'000));
    if (std::optional<std::string> data =
            holder->take_due_write(boot_now_us(), uint64_t(wall_now_ms()))) {
        auto done = [this, claim_id, holder, limit](pb::Reply&& reply) {
            // If the claim was released while the write that opens the lease was in flight, the
            // release may have been confirmed first. End the lease again.
            if (holder->is_opening() && !table_.contains(claim_id) && reply.code() == pb::DONE)
                requests_.submit(make_write_request(
                                     Holder::make_release_write(holder->terms().secret(),
                                                                uint64_t(wall_now_ms()))),
                                 Clock::now() + limit, nullptr);
            holder->handle_write_reply(reply, boot_now_us());
        };
        // A write that opens a lease is queued normally, so that it cannot overtake an earlier
        // release of the same claim.
        if (holder->is_opening())
            table_.at(claim_id).open_request_id =
                requests_.submit(make_write_request(std::move(*data)), now + limit,
                                 std::move(done));
        else
            requests_.submit_urgent(make_write_request(std::move(*data)), now + limit,
                                    std::move(done));
    }
    if (const uint64_t lease = holder->take_due_wait(boot_now_us())) {
        pb::Request request;
        request.mutable_lock_wait()->set_lease_id(lease);
        requests_.submit(std::move(request), now + std::chrono::minutes(1),
                         [holder](pb::Reply&& reply) {
                             holder->handle_wait_reply(reply, boot_now_us());
                         });
    }
}

// Ends the session if a renewal is overdue and another server is known. Pings cannot detect this
// reliably: they take longer than half of the default TTL, and a server that is cut off from the
// master still responds to them.
void Claims::fail_over_if_stalled(Time now) {
    auto reconnect_limit = std::chrono::milliseconds::max();
    bool stalled = false;
    const bool can_fail_over = session_.up() && session_.server_count() > 1;
    const int64_t now_us = table_.empty() ? 0 : boot_now_us();
    for (auto& [name, claim] : table_) {
        if (!claim.holder) continue;
        const Holder& holder = *claim.holder;
        const bool renewed =
            std::exchange(claim.good_until_us, holder.good_until_us()) != holder.good_until_us();
        // Once a claim is in doubt, more reconnects would only disturb the client's other requests.
        const bool valid = now_us < holder.good_until_us();
        if (valid) reconnect_limit = std::min(reconnect_limit, reconnect_timeout(holder));
        if (renewed || !valid || !can_fail_over) claim.failover_at = kNever;
        if (valid && can_fail_over && holder.is_writing() && claim.failover_at == kNever)
            claim.failover_at = now + renewal_timeout(holder);
        stalled = stalled || now >= claim.failover_at;
    }
    session_.limit_reconnect_time(reconnect_limit);
    if (!stalled) return;
    for (auto& [name, claim] : table_) claim.failover_at = kNever;
    session_.fail_over(
        pb::NOT_REACHABLE,
        "the daemon did not confirm a lease renewal in time; trying the next address");
}

void Claims::tick(Time now) {
    // The callbacks run after the loop, because they may acquire or release claims.
    std::vector<std::function<void()>> change_callbacks;
    for (auto& [name, claim] : table_) {
        if (should_create_holder(claim)) create_holder(claim);
        if (claim.holder) submit_due_requests(name, claim.holder, now);
        const Holder::Stage stage = state_of(claim).stage;
        if (std::exchange(claim.reported_stage, stage) != stage && claim.on_changed)
            change_callbacks.push_back(claim.on_changed);
    }
    fail_over_if_stalled(now);
    for (const auto& callback : change_callbacks) callback();
}

Time Claims::next_tick() const {
    if (table_.empty()) return kNever;
    const int64_t now_us = boot_now_us();
    int64_t next_us = INT64_MAX;
    Time failover_at = kNever;
    for (const auto& [name, claim] : table_) {
        failover_at = std::min(failover_at, claim.failover_at);
        if (should_create_holder(claim) || claim.reported_stage != state_of(claim).stage)
            next_us = now_us;
        if (claim.holder) next_us = std::min(next_us, claim.holder->next_us(now_us));
    }
    if (next_us == INT64_MAX) return failover_at;
    // Wake up at least once per second, because timers do not advance while the system is
    // suspended.
    return std::min(failover_at,
                    Clock::now() + std::chrono::microseconds(
                                       std::clamp<int64_t>(next_us - now_us, 0, 1'000'000)));
}

ClaimState Claims::state_of(const Claim& claim) const {
    if (!claim.refusal.empty()) return {Holder::Stage::ended, 0, 0, 0, pb::USAGE, claim.refusal};
    if (!claim.holder) return {Holder::Stage::waiting, 0, 0, 0, session_.code(), session_.reason()};
    const Holder& holder = *claim.holder;
    if (holder.expired_while_waiting()) return {};
    // The holder learns of a refusal only when the request has used up its retries.
    if (auto [code, reason] = requests_.find_last_failure(claim.open_request_id); code != pb::DONE)
        return {
            holder.stage(boot_now_us()), 0, holder.terms().secret(), 0, code, std::move(reason)};
    return {holder.stage(boot_now_us()), holder.fencing_number(), holder.terms().secret(),
            holder.good_until_us(),      holder.code(),           holder.reason(),
            holder.is_queued()};
}

std::optional<ClaimState> Claims::state(uint64_t claim) const {
    const auto found = table_.find(claim);
    return found == table_.end() ? std::nullopt : std::optional(state_of(found->second));
}

std::optional<pb::Request> Claims::release(uint64_t claim) {
    const auto removed = table_.extract(claim);
    if (!removed) return {};
    return make_write_request(
        Holder::make_release_write(state_of(removed.mapped()).secret, uint64_t(wall_now_ms())));
}

}  // namespace assent::lib
