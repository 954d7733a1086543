#include <gtest/gtest.h>
#include <signal.h>
#include <sys/socket.h>

#include <memory>
#include <string>
#include <thread>

#include "common/base/clock.h"
#include "common/base/loop.h"

namespace assent {
namespace {

// Stops the loop after a timeout, so that a failing test does not hang.
void stop_after_timeout(Loop& loop, bool& timed_out) {
    loop.timer_once(10'000'000, [&] {
        timed_out = true;
        loop.stop();
    });
}

struct Pair {
    Fd a, b;
    Pair() {
        int s[2];
        if (::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0, s) != 0)
            std::abort();
        a = Fd(s[0]);
        b = Fd(s[1]);
    }
};

TEST(Loop, RunsReadyFdsByPriorityAndThenHooks) {
    Loop loop;
    bool timed_out = false;
    stop_after_timeout(loop, timed_out);
    Pair low, medium, high;
    std::string order;
    auto watch = [&](Pair& p, Priority priority, char mark) {
        loop.add_fd(p.a.get(), priority, EPOLLIN, [&, mark](uint32_t) {
            order += mark;
            loop.del_fd(p.a.get());
        });
        ASSERT_EQ(::write(p.b.get(), "x", 1), 1);
    };
    watch(low, Priority::low, 'l');
    watch(medium, Priority::medium, 'm');
    watch(high, Priority::high, 'h');
    loop.on_batch_end([&] {
        order += '.';
        if (order.size() >= 4) loop.stop();
    });
    loop.run();
    EXPECT_FALSE(timed_out);
    EXPECT_EQ(order.substr(0, 4), "hml.");
}

TEST(Loop, RemovedHandlerIsNotCalledForAlreadyFetchedEvent) {
    Loop loop;
    bool timed_out = false;
    stop_after_timeout(loop, timed_out);
    Pair first, second;
    int second_calls = 0;
    loop.add_fd(first.a.get(), Priority::high, EPOLLIN, [&](uint32_t) {
        loop.del_fd(first.a.get());
        loop.del_fd(second.a.get());
        // The next file reuses the number of the closed descriptor. Its handler must not receive
        // the old event.
        second.a.reset();
        Pair replacement;
        second.a = std::move(replacement.a);
        loop.add_fd(second.a.get(), Priority::low, EPOLLPRI,
                    [&](uint32_t revents) { second_calls += revents & EPOLLIN; });
        loop.defer([&] { loop.stop(); });
    });
    loop.add_fd(second.a.get(), Priority::low, EPOLLIN, [&](uint32_t) { ++second_calls; });
    ASSERT_EQ(::write(first.b.get(), "x", 1), 1);
    ASSERT_EQ(::write(second.b.get(), "x", 1), 1);
    loop.run();
    EXPECT_FALSE(timed_out);
    EXPECT_EQ(second_calls, 0);
}

TEST(Loop, TimersFireInOrderAndNeverEarlyOrAfterCancel) {
    Loop loop;
    bool timed_out = false;
    stop_after_timeout(loop, timed_out);
    std::string order;
    int64_t start = 0;
    int64_t third_us = 0;
    const auto ran = [&](char name) {
        order += name;
        if (order.size() == 3) loop.timer_once(0, [&] { loop.stop(); });
    };
    Loop::TimerId one = 0, two = 0, three = 0, cancelled_timer = 0;
    do {  // Retry if a delay has changed the order in which the timers are due.
        for (const Loop::TimerId timer : {one, two, three, cancelled_timer}) loop.cancel(timer);
        start = raw_now_us();
        // This delay is long, because scheduling delays would otherwise hide an early call.
        three = loop.timer_once(100'000, [&] {
            third_us = raw_now_us() - start;
            ran('3');
        });
        one = loop.timer_once(1'000, [&] { ran('1'); });
        cancelled_timer = loop.timer_once(500, [&] { ran('x'); });
        two = loop.timer_once(2'000, [&] { ran('2'); });
    } while (raw_now_us() - start >= 900);
    loop.cancel(cancelled_timer);
    loop.cancel(cancelled_timer);
    loop.cancel(0);
    loop.run();
    EXPECT_FALSE(timed_out);
    EXPECT_EQ(order, "123");
    // Allow some slack, because the raw clock may run slightly slower than the timer's clock.
    EXPECT_GE(third_us, 96'000);
}

TEST(Loop, SelfRearmingTimerDoesNotStarveFds) {
    Loop loop;
    bool timed_out = false;
    stop_after_timeout(loop, timed_out);
    std::function<void()> reschedule = [&] { loop.timer_once(0, reschedule); };
    reschedule();
    Pair p;
    loop.add_fd(p.a.get(), Priority::low, EPOLLIN, [&](uint32_t) { loop.stop(); });
    ASSERT_EQ(::write(p.b.get(), "x", 1), 1);
    loop.run();
    EXPECT_FALSE(timed_out);
}

TEST(Loop, DeferredCallRunsInSameBatchAndNestedCallInNextBatch) {
    Loop loop;
    bool timed_out = false;
    stop_after_timeout(loop, timed_out);
    std::string order;
    loop.on_batch_end([&] { order += '.'; });
    loop.defer([&] {
        order += 'a';
        loop.defer([&] {
            order += 'b';
            loop.stop();
        });
    });
    loop.run();
    EXPECT_FALSE(timed_out);
    EXPECT_EQ(order.substr(0, 4), "a.b.");
}

TEST(Loop, CallsPostedFromAnotherThreadRunInOrder) {
    Loop loop;
    bool timed_out = false;
    stop_after_timeout(loop, timed_out);
    int seen = 0;
    bool in_order = true;
    std::thread other([&] {
        for (int i = 0; i < 20'000; ++i)
            loop.post([&, i] {
                in_order = in_order && seen == i;
                ++seen;
            });
        loop.post([&] { loop.stop(); });
    });
    loop.run();
    other.join();
    EXPECT_FALSE(timed_out);
    EXPECT_TRUE(in_order);
    EXPECT_EQ(seen, 20'000);
}

TEST(Loop, PostWakesIdleLoopImmediately) {
    Loop loop;
    bool timed_out = false;
    stop_after_timeout(loop, timed_out);
    int64_t worst_us = 0;
    int rounds = 0;
    EventFd ready;
    std::thread other([&] {
        for (int i = 0; i < 50; ++i) {
            while (!ready.drain()) std::this_thread::yield();
            const int64_t posted = raw_now_us();
            loop.post([&, posted] {
                worst_us = std::max(worst_us, raw_now_us() - posted);
                ++rounds;
                ready.signal();
            });
        }
        while (!ready.drain()) std::this_thread::yield();
        loop.stop();
    });
    ready.signal();
    loop.run();
    other.join();
    EXPECT_FALSE(timed_out);
    EXPECT_EQ(rounds, 50);
    RecordProperty("worst_us", int(worst_us));
}

TEST(Loop, CallsSignalHandler) {
    Loop loop;
    bool timed_out = false;
    stop_after_timeout(loop, timed_out);
    int hups = 0;
    loop.on_signal(SIGHUP, [&] {
        if (++hups == 2)
            loop.stop();
        else
            ::kill(::getpid(), SIGHUP);
    });
    loop.defer([] { ::kill(::getpid(), SIGHUP); });
    loop.run();
    EXPECT_FALSE(timed_out);
    EXPECT_EQ(hups, 2);
}

TEST(Loop, HookCanRemoveItself) {
    Loop loop;
    bool timed_out = false;
    stop_after_timeout(loop, timed_out);
    int calls = 0;
    Loop::HookId hook = 0;
    hook = loop.on_batch_end([&] {
        ++calls;
        loop.remove_hook(hook);
        loop.defer([&] { loop.stop(); });
    });
    loop.defer([] {});
    loop.run();
    EXPECT_FALSE(timed_out);
    EXPECT_EQ(calls, 1);
}

TEST(Loop, StopBeforeRunAffectsOnlyTheNextRun) {
    Loop loop;
    bool timed_out = false;
    stop_after_timeout(loop, timed_out);
    loop.stop();
    loop.run();
    bool ran = false;
    loop.timer_once(1'000, [&] {
        ran = true;
        loop.stop();
    });
    loop.run();
    EXPECT_TRUE(ran);
    EXPECT_FALSE(timed_out);
}

TEST(DeferredCall, RunsOncePerBatchUnlessDestroyed) {
    Loop loop;
    int calls = 0;
    DeferredCall call(loop, [&] { ++calls; });
    call.schedule();
    call.schedule();
    DeferredCall(loop, [] { ADD_FAILURE() << "a cancelled call has run"; }).schedule();
    loop.stop();
    loop.run();
    EXPECT_EQ(calls, 1);
    EXPECT_FALSE(call.is_scheduled());
}

}  // namespace
}  // namespace assent
