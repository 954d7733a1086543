// The callbacks of one CPG handle that are waiting for cpg_dispatch(). The background thread adds
// them, and the program's thread runs and acknowledges them. All methods are thread-safe.
#pragma once

#include <assent/cpg.h>

#include <atomic>
#include <deque>
#include <functional>
#include <mutex>
#include <utility>

#include "client/cpg/acknowledgements.h"
#include "common/base/event_fd.h"

namespace assent::cpg {

class DeliveryQueue {
  public:
    struct Item {
        // Calls the program, or is null. An item that throws CpgError counts as delivered.
        std::function<void()> run{};
        // The event to acknowledge afterwards, if its index is not 0.
        Acknowledgements::Event event{};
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

    Acknowledgements& acknowledgements() { return acknowledgements_; }
    // Returns the token of the running item, whose event the caller must then finish, or 0 if it
    // has been taken. Only that item may call this function.
    uint64_t take_token() { return std::exchange(running_token_, 0); }

  private:
    // Moves the first item to `item`, or returns false.
    bool pop(Item& item);
    void run(Item& item);

    std::mutex mutex_;
    std::deque<Item> items_;
    EventFd readable_;
    std::atomic<bool> is_closed_ = false;
    // The dispatching thread holds this mutex. Its callbacks may dispatch again.
    std::recursive_mutex dispatch_mutex_;
    Acknowledgements acknowledgements_;
    // Only the dispatching thread uses this member.
    uint64_t running_token_ = 0;
};

}  // namespace assent::cpg
