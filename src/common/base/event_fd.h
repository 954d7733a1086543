// A wrapper for eventfd(2), which lets one thread wake the event loop of another thread.
#pragma once

#include "common/base/fd.h"

namespace assent {

class EventFd {
  public:
    // Throws Failure if the process has run out of file descriptors.
    EventFd();

    // Makes the descriptor readable. Signals that arrive before the next drain() are coalesced.
    // Thread-safe and non-blocking.
    void signal();

    // Clears all pending signals and returns true if there were any. To avoid a lost wakeup, check
    // for the signalled work after this call, not before it.
    bool drain();

    int fd() const { return fd_.get(); }
    // Forgets the descriptor without closing it. Use this if the descriptor number may have been
    // reused for another file.
    void abandon() { (void)fd_.release(); }

  private:
    Fd fd_;
};

}  // namespace assent
