// Runs background work at a low CPU priority until another thread starts waiting for it.
#pragma once

#include <sys/resource.h>

#include <atomic>
#include <functional>
#include <future>

namespace assent::kv {

constexpr int kBackgroundNiceness = 5;

// Calls `step` until it returns false, and propagates its exceptions. The steps run on a
// low-priority helper thread until `urgent` is set, and on the calling thread from then on. Two
// threads are needed because an unprivileged thread cannot raise its own priority again.
inline void run_background_steps(const std::atomic<bool>& urgent,
                                 const std::function<bool()>& step) {
    bool has_more = true;
    if (!urgent) {
        std::async(std::launch::async, [&urgent, &step, &has_more] {
            ::setpriority(PRIO_PROCESS, 0, kBackgroundNiceness);  // affects only this thread
            while (has_more && !urgent) has_more = step();
        }).get();
    }
    while (has_more) has_more = step();
}

}  // namespace assent::kv
