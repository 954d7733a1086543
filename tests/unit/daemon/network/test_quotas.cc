// Tests the client quotas and the fair scheduler.
#include <gtest/gtest.h>

#include "daemon/network/quotas.h"

namespace assent::net {
namespace {

TEST(Quotas, LimitsSessionsPerUserAndReservesSomeForTrustedUsers) {
    QuotaLimits limits;
    limits.sessions = 10;
    limits.reserved_sessions = 2;
    limits.max_sessions_per_user = 5;
    Quotas quotas(limits);
    for (int i = 0; i < 5; ++i) {
        EXPECT_TRUE(quotas.check_new_session("uid 1", false));
        quotas.add_session("uid 1");
    }
    EXPECT_NE(quotas.check_new_session("uid 1", false).error().find("uid 1 already has 5 sessions"),
              std::string::npos);
    EXPECT_TRUE(quotas.check_new_session("uid 1", true))
        << "a trusted user is exempt from the session limit";
    Quotas::User& last = quotas.add_session("uid 2");
    for (int i = 0; i < 2; ++i) quotas.add_session("uid 3");
    EXPECT_FALSE(quotas.check_new_session("uid 4", false)) << "the last two sessions are reserved";
    EXPECT_TRUE(quotas.check_new_session("uid 0", true));
    quotas.remove_session(last, {});
    EXPECT_TRUE(quotas.check_new_session("uid 4", false));
    for (int i = 0; i < 3; ++i) quotas.add_session("uid 0");
    EXPECT_FALSE(quotas.check_new_session("uid 0", true)) << "the reserved sessions are in use";
}

TEST(Quotas, LimitsPendingRequestsPerUser) {
    QuotaLimits limits;
    limits.max_requests_per_user = 100;
    limits.guaranteed_requests = 3;
    Quotas quotas(limits);
    Quotas::User& greedy = quotas.add_session("uid 1");
    quotas.add_session("uid 1");
    Quotas::User& other = quotas.add_session("uid 2");
    const Usage at_limit{.requests = 100};
    quotas.update_usage(greedy, {}, at_limit);
    EXPECT_TRUE(quotas.must_wait(greedy, at_limit, &Usage::read_reply_bytes));
    EXPECT_FALSE(quotas.must_wait(greedy, {.requests = 2}, &Usage::read_reply_bytes))
        << "the user's other session keeps its guaranteed requests";
    EXPECT_FALSE(quotas.must_wait(other, {.requests = 50}, &Usage::read_reply_bytes));
    EXPECT_FALSE(quotas.test_and_clear_usage_dropped());
    quotas.update_usage(greedy, at_limit, {.requests = 99});
    EXPECT_TRUE(quotas.test_and_clear_usage_dropped());
    EXPECT_FALSE(quotas.test_and_clear_usage_dropped()) << "the flag is cleared when it is read";
    EXPECT_FALSE(quotas.must_wait(greedy, {.requests = 99}, &Usage::read_reply_bytes));
}

TEST(Quotas, EnforcesSoftAndHardMemoryLimits) {
    QuotaLimits limits;
    limits.soft_memory_bytes = 100;
    limits.hard_memory_bytes = 200;
    Quotas quotas(limits);
    Quotas::User& one = quotas.add_session("uid 1");
    Quotas::User& two = quotas.add_session("uid 2");
    quotas.update_usage(one, {}, {.memory = 90});
    EXPECT_FALSE(quotas.must_wait(one, {.memory = 90}, &Usage::read_reply_bytes));
    quotas.update_usage(two, {}, {.memory = 20});
    EXPECT_TRUE(quotas.must_wait(one, {.memory = 90}, &Usage::read_reply_bytes));
    EXPECT_FALSE(quotas.must_wait(two, {.memory = 20}, &Usage::read_reply_bytes));
    EXPECT_FALSE(quotas.is_over_hard_limit());
    quotas.update_usage(one, {.memory = 90}, {.memory = 190});
    EXPECT_TRUE(quotas.is_over_hard_limit());
    quotas.remove_session(one, {.memory = 190});
    EXPECT_FALSE(quotas.is_over_hard_limit());
    EXPECT_TRUE(quotas.test_and_clear_usage_dropped());
}

TEST(Quotas, DerivesSessionLimitFromDescriptorLimit) {
    EXPECT_EQ(QuotaLimits::for_descriptor_limit(1'024).sessions, 256u);
    EXPECT_EQ(QuotaLimits::for_descriptor_limit(524'288).sessions, QuotaLimits().sessions);
    EXPECT_GT(QuotaLimits::for_descriptor_limit(1'024).reserved_sessions, 0u);
}

TEST(FairScheduler, RotatesAcrossUsersThenSessions) {
    FairScheduler scheduler;
    EXPECT_TRUE(scheduler.empty());
    for (uint64_t session : {1, 2, 3}) scheduler.add("a", session);
    scheduler.add("b", 4);
    std::vector<uint64_t> order;
    for (int i = 0; i < 3; ++i) {
        order.push_back(scheduler.next());
        if (order.back() == 4) scheduler.add("b", 4);
    }
    while (!scheduler.empty()) order.push_back(scheduler.next());
    EXPECT_EQ(order, (std::vector<uint64_t>{1, 4, 2, 4, 3}));
}

}  // namespace
}  // namespace assent::net
