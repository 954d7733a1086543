// Lets callbacks that cannot be cancelled detect that their owner has been destroyed.
#pragma once

#include <memory>
#include <utility>

namespace assent {

// Wraps functions so that they do nothing once a Lifetime has ended. Any thread may copy a handle
// and wrap a function. The function must run on the thread that ends the lifetime.
class LifetimeHandle {
  public:
    explicit LifetimeHandle(std::weak_ptr<void> token) : token_(std::move(token)) {}

    template <typename Fn> auto wrap(Fn fn) const {
        return [token = token_, fn = std::move(fn)](auto&&... arguments) {
            if (!token.expired()) fn(std::forward<decltype(arguments)>(arguments)...);
        };
    }

  private:
    std::weak_ptr<void> token_;
};

// A member that represents the lifetime of its owner. It ends with end() or with its destruction.
class Lifetime {
  public:
    Lifetime() = default;
    Lifetime(const Lifetime&) = delete;
    Lifetime& operator=(const Lifetime&) = delete;

    bool has_ended() const { return !token_; }
    void end() { token_.reset(); }
    LifetimeHandle make_handle() const { return LifetimeHandle(token_); }
    // Returns a function that calls `fn` unless the lifetime has ended.
    template <typename Fn> auto wrap(Fn fn) const { return make_handle().wrap(std::move(fn)); }

  private:
    std::shared_ptr<void> token_ = std::make_shared<char>();
};

}  // namespace assent
