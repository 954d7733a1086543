// Runs an event loop until a condition holds or a timeout expires.
#pragma once

#include <gtest/gtest.h>

#include <functional>

#include "common/base/loop.h"

namespace assent::test {

// The condition is checked after each batch of events.
inline void run_until(Loop& loop, const std::function<bool()>& done) {
    bool late = false;
    const auto hook = loop.on_batch_end([&] {
        if (done()) loop.stop();
    });
    const auto timer = loop.timer_once(20'000'000, [&] {
        late = true;
        loop.stop();
    });
    // Force one batch, because the condition may already hold.
    loop.defer([] {});
    loop.run();
    loop.cancel(timer);
    loop.remove_hook(hook);
    EXPECT_FALSE(late) << "timed out waiting for the condition";
}

}  // namespace assent::test
