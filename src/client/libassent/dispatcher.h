// Records which thread dispatches each application and subscriber of the process, so that the same
// thread cannot block on a request that needs that application or subscriber.
#pragma once

#include <sys/single_threaded.h>

#include <atomic>
#include <mutex>
#include <string>
#include <thread>
#include <utility>

namespace assent::lib {

// A handle owns this object for as long as it has the role. All methods are thread-safe.
class Dispatcher {
  public:
    enum class Role : uint8_t { application, subscriber };

    // `socket` is the path of the daemon's socket.
    Dispatcher(Role role, std::string group, std::string socket)
        : role_(role), group_(std::move(group)), socket_(std::move(socket)) {
        const std::lock_guard lock(mutex_);
        next_ = std::exchange(first_, this);
    }
    ~Dispatcher() {
        const std::lock_guard lock(mutex_);
        Dispatcher** link = &first_;
        while (*link != this) link = &(*link)->next_;
        *link = next_;
    }

    Role role() const { return role_; }
    // Makes the calling thread the one that dispatches, in place of any other.
    void adopt_calling_thread() {
        thread_.store(std::this_thread::get_id(), std::memory_order_relaxed);
    }

    // Returns whether the calling thread was the last to dispatch a handle that has `role` in
    // `group`, at the daemon with this socket. The caller must hold the lock of some handle, which
    // excludes a concurrent fork().
    static bool is_calling_thread(Role role, const std::string& group, const std::string& socket) {
        const std::lock_guard lock(mutex_);
        for (const Dispatcher* item = first_; item; item = item->next_) {
            // A process with one thread has no other that could perform the first dispatch.
            const bool is_own =
                item->thread_ == std::this_thread::get_id() || __libc_single_threaded;
            if (is_own && item->role_ == role && item->group_ == group && item->socket_ == socket)
                return true;
        }
        return false;
    }

  private:
    // All objects form a list. It needs no destructor, so a handle can be used during exit().
    static inline std::mutex mutex_;
    static inline Dispatcher* first_ = nullptr;
    Dispatcher* next_ = nullptr;
    const Role role_;
    const std::string group_, socket_;
    std::atomic<std::thread::id> thread_;
};

}  // namespace assent::lib
