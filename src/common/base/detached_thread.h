// Runs blocking work outside the event loop.
#pragma once

#include <exception>
#include <functional>
#include <thread>
#include <utility>

#include "common/base/scoped_signal_block.h"

namespace assent {

// Runs `work` on a detached thread that has all signals blocked. The thread may outlive the caller,
// so `work` must own everything that it uses. `work` must not throw. Returns false if the thread
// cannot be created.
inline bool run_detached(std::function<void()> work) {
    const ScopedSignalBlock blocked_signals;
    try {
        std::thread(std::move(work)).detach();
        return true;
    } catch (const std::exception&) {
        return false;
    }
}

}  // namespace assent
