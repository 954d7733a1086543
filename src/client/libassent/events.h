// The queue of callbacks that are waiting to be dispatched.
#pragma once

#include <atomic>
#include <deque>
#include <functional>
#include <memory>

#include "assent/runtime.h"

namespace assent::lib {

// The handle number and context pointer that are passed to callbacks.
struct Owner {
    assent_handle_t handle = 0;
    std::atomic<void*> context = nullptr;
};

struct Event {
    // Optional. Runs under the handle's lock just before the callback. If it returns false, the
    // callback is skipped.
    std::function<bool()> begin;
    // Calls the program's callback. Runs without the handle's lock.
    std::function<void()> run;
    size_t bytes = 0;
    // Optional. Keeps the data alive to which `begin` and `run` point, because a std::function
    // allocates memory if it captures more than two plain pointers.
    std::shared_ptr<const void> data{};
};

class Events {
  public:
    Owner owner;

    void push(Event event) {
        bytes_ += event.bytes;
        queue_.push_back(std::move(event));
    }
    void push(std::function<void()> run) { push({nullptr, std::move(run), 0}); }
    bool empty() const { return queue_.empty(); }
    size_t size() const { return queue_.size(); }
    size_t bytes() const { return bytes_; }
    Event pop() {
        Event event = std::move(queue_.front());
        queue_.pop_front();
        bytes_ -= event.bytes;
        return event;
    }
    void clear() {
        queue_.clear();
        bytes_ = 0;
    }

  private:
    std::deque<Event> queue_;
    size_t bytes_ = 0;
};

}  // namespace assent::lib
