// A thread-local value that remains usable while the thread or the process exits.
#pragma once

#include <cstddef>
#include <memory>
#include <new>

namespace assent {

// Returns the calling thread's T, of which there is one for each Tag. exit() destroys the
// thread_local objects before the static ones, whose destructors may still call a library. Such a
// call gets a new T, which is never destroyed.
template <typename T, typename Tag = T> T& get_thread_value() {
    alignas(T) thread_local std::byte storage[sizeof(T)];
    thread_local bool is_alive = false, has_owner = false;
    struct Owner {
        ~Owner() {
            std::destroy_at(std::launder(reinterpret_cast<T*>(storage)));
            is_alive = false;
        }
    };
    if (!is_alive) new (storage) T();
    is_alive = true;
    if (!has_owner) {
        has_owner = true;
        thread_local const Owner owner;
    }
    return *std::launder(reinterpret_cast<T*>(storage));
}

}  // namespace assent
