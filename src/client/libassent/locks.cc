#include "client/libassent/locks.h"

#include <algorithm>
#include <atomic>

namespace assent::lib {

namespace {

using Stage = Holder::Stage;

constexpr std::chrono::seconds kWithdrawalTimeout{30};

void end_lock(ClaimState& state, pb::Code code, std::string reason) {
    state.stage = Stage::ended;
    state.code = code;
    state.reason = std::move(reason);
}

}  // namespace

void submit_release(ClientRequests& requests, pb::Request&& release, Time deadline,
                    ClientRequests::CompletionFn done) {
    using enum ClientRequests::AllowRetry;
    const auto retry = requests.admit(release, true) ? beyond_deadline : yes;
    requests.submit(std::move(release), deadline, std::move(done), retry);
}

// The IDs are unique in the process, so that a handle refuses the ID of another handle's lock.
uint64_t Locks::add(pb::KvOpen terms, Time deadline, std::function<void(uint64_t)> on_changed) {
    static std::atomic<uint64_t> last_id = 0;
    if (table_.size() >= kMaxClaims) return 0;
    const bool is_in_use = std::ranges::any_of(table_, [&terms](const auto& other) {
        return other.second.terms.lock() == terms.lock();
    });
    const uint64_t id = ++last_id;
    Lock& lock = table_.emplace(id, Lock{terms, deadline, std::move(on_changed)}).first->second;
    if (!is_in_use) {
        lock.claim = client_.claims.acquire(std::move(terms));
    } else {
        lock.state.is_queued = true;
        lock.state.reason = "another part of this process uses the lock";
        if (terms.no_wait()) lock.deadline = Clock::now();
    }
    return id;
}

std::optional<ClaimState> Locks::check(uint64_t id) {
    const auto found = table_.find(id);
    if (found == table_.end()) return {};
    update(id, found->second, Clock::now());
    return found->second.state;
}

std::optional<pb::Request> Locks::remove(uint64_t id) {
    const auto removed = table_.extract(id);
    if (!removed) return {};
    Lock& lock = removed.mapped();
    if (lock.claim) lock.release = *client_.claims.release(lock.claim);
    // The oldest lock of the name is next, unless it has failed to acquire and is not removed yet.
    const auto next = std::ranges::find_if(table_, [&lock](const auto& other) {
        return other.second.terms.lock() == lock.terms.lock();
    });
    if (next != table_.end() && !next->second.claim && next->second.state.stage == Stage::waiting)
        next->second.claim = client_.claims.acquire(next->second.terms);
    return std::move(lock.release);
}

void Locks::update(uint64_t id, Lock& lock, Time now) {
    const Stage previous = lock.state.stage;
    if (previous == Stage::ended) return;
    if (lock.claim) lock.state = *client_.claims.state(lock.claim);
    ClaimState& state = lock.state;
    if (state.stage == Stage::in_doubt)
        end_lock(state, pb::CANCELLED,
                 "no renewal was confirmed in time" +
                     (state.reason.empty() ? "" : ": " + state.reason));
    if (state.stage == Stage::waiting) {
        end_if_wait_has_failed(lock, now);
    } else if (state.stage == Stage::ended) {
        pb::Request release = *client_.claims.release(std::exchange(lock.claim, 0));
        if (state.code == pb::CANCELLED) lock.release = std::move(release);
    }
    if (state.stage != previous) lock.on_changed(id);
}

// Withdraws the request at once, because the lock could otherwise be granted to it.
void Locks::end_if_wait_has_failed(Lock& lock, Time now) {
    ClaimState& state = lock.state;
    if (client_.is_refused()) {
        end_lock(state, client_.session.code(), client_.session.reason());
    } else if (now < lock.deadline) {
        return;
    } else if (state.is_queued && state.code == pb::DONE) {
        end_lock(state, pb::COMPARE_FAILED, lock.claim ? "another client holds it" : state.reason);
    } else {
        end_lock(state, is_transient(state.code) ? state.code : pb::TIMED_OUT,
                 state.reason.empty() ? "the group has not responded in time" : state.reason);
    }
    state.number = 0;
    if (!lock.claim) return;
    pb::Request release = *client_.claims.release(std::exchange(lock.claim, 0));
    if (state.secret)
        submit_release(client_.requests, std::move(release), now + kWithdrawalTimeout, nullptr);
}

void Locks::tick(Time now) {
    for (auto& [id, lock] : table_) update(id, lock, now);
}

Time Locks::next_tick() const {
    Time next = kNever;
    for (const auto& [id, lock] : table_) {
        if (lock.state.stage == Stage::waiting) next = std::min(next, lock.deadline);
    }
    return next;
}

}  // namespace assent::lib
