#include <gtest/gtest.h>
#include <pthread.h>

#include <atomic>
#include <deque>
#include <future>

#include "common/base/ticks.h"
#include "common/base/worker.h"

namespace assent {
namespace {

using namespace std::chrono_literals;

bool wait_for(std::promise<void>& promise) {
    return promise.get_future().wait_for(20s) == std::future_status::ready;
}

TEST(Ticks, TimersOfOnePeriodFireTogetherAndNeverLate) {
    EXPECT_EQ(next_tick_us(200, 100), 300);
    EXPECT_EQ(next_tick_us(299, 100), 300);
}

TEST(Worker, WakeFailsWithoutAnExceptionIfNoThreadCanBeCreated) {
    std::promise<void> called;
    Worker worker("test", [&] { called.set_value(); });
    pthread_attr_t usual, oversized;
    ASSERT_EQ(::pthread_getattr_default_np(&usual), 0);
    ASSERT_EQ(::pthread_attr_init(&oversized), 0);
    ASSERT_EQ(::pthread_attr_setstacksize(&oversized, SIZE_MAX / 4), 0);
    ASSERT_EQ(::pthread_setattr_default_np(&oversized), 0);
    EXPECT_FALSE(worker.wake());
    ASSERT_EQ(::pthread_setattr_default_np(&usual), 0);
    EXPECT_TRUE(worker.wake());
    EXPECT_TRUE(wait_for(called));
}

TEST(Worker, IdleThreadExitsAndIsReplacedOnDemand) {
    std::promise<void> exits[3];
    size_t calls = 0;
    const auto work = [&] { exits[calls++].set_value_at_thread_exit(); };
    Worker worker("test", work, 0s);
    for (std::promise<void>& exit : exits) {
        worker.wake();
        ASSERT_TRUE(wait_for(exit));
    }
}

TEST(Worker, NoRequestIsLostWhileTheThreadExits) {
    std::vector<std::promise<void>> results(1000);
    size_t calls = 0;
    const auto work = [&] { results[calls++].set_value(); };
    Worker worker("test", work, 0s);
    for (std::promise<void>& result : results) {
        worker.wake();
        ASSERT_TRUE(wait_for(result));
    }
}

TEST(Worker, EarliestRequestAppliesAndStopDiscardsTheOthers) {
    std::promise<void> called;
    Worker worker("test", [&] { called.set_value(); });
    worker.wake(1h);
    worker.wake(1ms);
    worker.wake(1h);
    EXPECT_TRUE(wait_for(called));
    worker.stop();
    worker.wake();
}

TEST(Worker, BlockedPollsDoNotBlockOtherWorkers) {
    constexpr int kWorkerCount = 4;
    std::atomic<int> calls = 0;
    std::promise<void> all_blocked, release;
    const std::shared_future<void> released = release.get_future();
    const auto block = [&] {
        if (++calls == kWorkerCount) all_blocked.set_value();
        released.wait();
    };
    std::deque<Worker> workers;
    for (int i = 0; i < kWorkerCount; ++i)
        workers.emplace_back("test", block).poll_every(Worker::kPollTick);
    EXPECT_TRUE(wait_for(all_blocked));
    release.set_value();
}

}  // namespace
}  // namespace assent
