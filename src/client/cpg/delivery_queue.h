// The callbacks of one CPG handle that are waiting for cpg_dispatch(). The background thread adds
// them, and the program's thread runs and acknowledges them. All methods are thread-safe.
#pragma once

#include <assent/cpg.h>

#include <atomic>
#include <deque>
#include <functional>
#include <mutex>

#include "common/base/event_fd.h"

namespace assent::cpg {

class DeliveryQueue {
  public:
    struct Item {
        // Calls the program, or is null. An item that throws CpgError counts as delivered.
        std::function<void()> run{};
        // The event to acknowledge afterwards, if `index` is not 0.
        assent_handle_t source = 0;
        uint64_t index = 0;
        // Whether the acknowledgement must precede the next callback.
        bool is_urgent = false;
    };

    // The descriptor is readable while items are queued, and after close().
    int fd() const { return readable_.fd(); }
    // The daemon's window and libassent's limit on outstanding requests bound the queue.
    void push(Item item);
    // Implements cpg_dispatch(). Throws CpgError.
    cs_error_t dispatch(cs_dispatch_flags_t flags);
    // Makes dispatch() return.
    void close();

  private:
    // Moves the first item to `item`, or returns false.
    bool pop(Item& item);
    void run(Item& item);
    void send_acknowledgement();

    std::mutex mutex_;
    std::deque<Item> items_;
    EventFd readable_;
    std::atomic<bool> is_closed_ = false;
    std::atomic<bool> is_dispatching_ = false;
    // Only the dispatching thread uses these: the last delivered event that is unacknowledged, and
    // the number of such events.
    Item delivered_;
    size_t unacknowledged_count_ = 0;
};

}  // namespace assent::cpg
