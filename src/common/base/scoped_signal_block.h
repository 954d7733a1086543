// Blocks all signals in the calling thread for the lifetime of the object. Threads that are created
// meanwhile inherit the signal mask, so signals are delivered only to the main thread.
#pragma once

#include <pthread.h>
#include <signal.h>

namespace assent {

class ScopedSignalBlock {
  public:
    ScopedSignalBlock() {
        sigset_t all_signals;
        ::sigfillset(&all_signals);
        ::pthread_sigmask(SIG_SETMASK, &all_signals, &previous_mask_);
    }
    ~ScopedSignalBlock() { ::pthread_sigmask(SIG_SETMASK, &previous_mask_, nullptr); }
    ScopedSignalBlock(const ScopedSignalBlock&) = delete;
    ScopedSignalBlock& operator=(const ScopedSignalBlock&) = delete;

  private:
    sigset_t previous_mask_{};
};

}  // namespace assent
