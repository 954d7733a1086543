#include "client/cpg/delivery_queue.h"

#include <poll.h>

#include <utility>

#include "client/cpg/cpg_error.h"

namespace assent::cpg {

void DeliveryQueue::push(Item item) {
    const std::lock_guard lock(mutex_);
    items_.push_back(std::move(item));
    if (items_.size() == 1) readable_.signal();
}

void DeliveryQueue::close() {
    const std::lock_guard lock(mutex_);
    is_closed_ = true;
    readable_.signal();
}

bool DeliveryQueue::pop(Item& item) {
    const std::lock_guard lock(mutex_);
    if (items_.empty() || is_closed_) return false;
    item = std::move(items_.front());
    items_.pop_front();
    if (items_.empty()) readable_.drain();
    return true;
}

cs_error_t DeliveryQueue::dispatch(cs_dispatch_flags_t flags) {
    // Bounds CS_DISPATCH_ALL, so that a fast sender cannot keep the program from its other work.
    constexpr size_t kMaxCallbacks = 4'096;
    const std::unique_lock lock(dispatch_mutex_, std::try_to_lock);
    if (!lock) throw CpgError(CS_ERR_BUSY, "another thread is dispatching the handle");
    struct DispatchScope {
        DeliveryQueue& queue;
        uint64_t outer_token;
        ~DispatchScope() {
            queue.acknowledgements_.send();
            queue.running_token_ = outer_token;
        }
    } const scope{*this, take_token()};

    const bool runs_one = flags == CS_DISPATCH_ONE || flags == CS_DISPATCH_ONE_NONBLOCKING;
    for (size_t count = 0; !is_closed_ && (flags != CS_DISPATCH_ALL || count < kMaxCallbacks);) {
        if (Item item; pop(item)) {
            run(item);
            if (is_closed_) throw CpgError(CS_ERR_BAD_HANDLE, "the handle has been finalized");
            ++count;
            if (runs_one && item.run) break;
            continue;
        }
        if (flags == CS_DISPATCH_ALL) break;
        if (flags == CS_DISPATCH_ONE_NONBLOCKING) return count ? CS_OK : CS_ERR_TRY_AGAIN;
        // The program may have polled the descriptor, and must then not be blocked.
        if (runs_one && count) break;
        acknowledgements_.send();
        pollfd descriptor{fd(), POLLIN, 0};
        if (::poll(&descriptor, 1, -1) > 0 && (descriptor.revents & POLLNVAL))
            throw CpgError(CS_ERR_LIBRARY, "the program has closed the handle's descriptor");
    }
    return CS_OK;
}

void DeliveryQueue::run(Item& item) {
    constexpr uint64_t kEventsPerAcknowledgement = 64;
    running_token_ = item.event.index ? acknowledgements_.add(item.event) : 0;
    const bool is_due = item.is_urgent || running_token_ % kEventsPerAcknowledgement == 0;
    try {
        if (item.run) item.run();
    } catch (const CpgError&) {
        acknowledgements_.finish(take_token());
        throw;
    }
    acknowledgements_.finish(take_token());
    if (is_due) acknowledgements_.send();
}

}  // namespace assent::cpg
