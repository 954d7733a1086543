// Quota accounting and fair scheduling for client sessions.
#include "daemon/network/quotas.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

namespace assent::net {

QuotaLimits QuotaLimits::for_descriptor_limit(size_t descriptors) {
    QuotaLimits limits;
    limits.sessions = std::min(limits.sessions, descriptors / 4);
    limits.reserved_sessions = limits.sessions / 16;
    limits.max_sessions_per_user = limits.sessions / 2;
    return limits;
}

Result<void> Quotas::check_new_session(const std::string& user, bool trusted) const {
    const size_t max_sessions =
        trusted ? limits_.sessions
                : limits_.sessions - std::min(limits_.reserved_sessions, limits_.sessions);
    if (sessions_ >= max_sessions)
        return Error{
            fmt::format("the daemon already has {} sessions (the maximum allowed); retry later",
                        sessions_)};
    const auto found = users_.find(user);
    if (trusted || found == users_.end() || found->second.sessions < limits_.max_sessions_per_user)
        return {};
    return Error{fmt::format(
        "{} already has {} sessions (the maximum per user); close some sessions or retry later",
        user, found->second.sessions)};
}

Quotas::User& Quotas::add_session(const std::string& name) {
    ++sessions_;
    User& user = users_[name];
    user.name = name;
    ++user.sessions;
    return user;
}

void Quotas::remove_session(User& user, const Usage& last) {
    update_usage(user, last, {});
    --sessions_;
    if (--user.sessions == 0) users_.erase(std::string(user.name));
}

void Quotas::update_usage(User& user, const Usage& before, const Usage& after) {
    const auto update_total = [](size_t& sum, size_t removed, size_t added, size_t limit) {
        const size_t previous = sum;
        sum = previous - removed + added;
        return previous >= limit && sum < limit;
    };
    Usage& user_usage = user.usage;
    usage_dropped_ |= update_total(user_usage.requests, before.requests, after.requests,
                                   limits_.max_requests_per_user);
    usage_dropped_ |= update_total(user_usage.read_reply_bytes, before.read_reply_bytes,
                                   after.read_reply_bytes, limits_.max_bytes_per_user);
    usage_dropped_ |= update_total(user_usage.write_reply_bytes, before.write_reply_bytes,
                                   after.write_reply_bytes, limits_.max_bytes_per_user);
    usage_dropped_ |= update_total(memory_, before.memory, after.memory, limits_.soft_memory_bytes);
}

bool Quotas::must_wait(const User& user, const Usage& usage, size_t Usage::*counter) const {
    const Usage& user_usage = user.usage;
    return (user_usage.requests >= limits_.max_requests_per_user &&
            usage.requests >= limits_.guaranteed_requests) ||
           (user_usage.*counter >= limits_.max_bytes_per_user && usage.requests > 0) ||
           exceeds_memory_share(usage);
}

bool Quotas::test_and_clear_usage_dropped() { return std::exchange(usage_dropped_, false); }

void FairScheduler::add(const std::string& user, uint64_t session) {
    std::deque<uint64_t>& user_queue = waiting_[user];
    if (user_queue.empty()) users_.push_back(user);
    user_queue.push_back(session);
}

uint64_t FairScheduler::next() {
    const std::string user = std::move(users_.front());
    users_.pop_front();
    const auto found = waiting_.find(user);
    const uint64_t session = found->second.front();
    found->second.pop_front();
    if (found->second.empty()) {
        waiting_.erase(found);
    } else {
        users_.push_back(user);
    }
    return session;
}

}  // namespace assent::net
