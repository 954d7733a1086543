// Work that may block for long, beside the loop.
#pragma once

#include <exception>
#include <functional>
#include <thread>
#include <utility>

#include "base/without_signals.h"

namespace assent {

// On a thread of its own, which may outlive anyone who began it; `work` must not throw. False: there is no thread to be had.
inline bool run_aside(std::function<void()> work) {
    const WithoutSignals none;  // they are for the program's own threads
    try {
        std::thread(std::move(work)).detach();
        return true;
    } catch (const std::exception&) {
        return false;
    }
}

}  // namespace assent
