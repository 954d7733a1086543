// A libassent handle that the event loop dispatches.
#pragma once

#include <assent/runtime.h>

#include <algorithm>
#include <assent/detail/handle.hpp>
#include <functional>
#include <string_view>

#include "common/base/failure.h"
#include "common/base/loop.h"

namespace assent::etcd {

using detail::view_bytes;

// Use a handle only on the loop's thread. Each request's callback is called exactly once, unless
// the handle is destroyed first. If the library refuses a request, the callback is called at once
// with ASSENT_NOT_DONE and the library's error.
class DispatchedHandle {
  public:
    using ReplyFn = detail::OwnedHandle::ReplyFn;
    // Receives the result of assent_dispatch().
    using DispatchedFn = std::function<void(cs_error_t)>;

    // Throws Failure if an option is invalid.
    DispatchedHandle(Loop& loop, const assent_model_v1_data_t& model, void* context,
                     DispatchedFn on_dispatched)
        : loop_(loop), on_dispatched_(std::move(on_dispatched)),
          handle_(add_program_name(model), context, require_open) {
        loop_.add_fd(handle_.fd(), Priority::high, EPOLLIN,
                     [this](uint32_t) { on_dispatched_(assent_dispatch(get(), CS_DISPATCH_ALL)); });
    }
    ~DispatchedHandle() { loop_.del_fd(handle_.fd()); }

    assent_handle_t get() const { return handle_.get(); }

    void write(std::string_view data, int64_t timeout_us, ReplyFn done) {
        submit(assent_write, timeout_us, done, data.data(), data.size());
    }
    void read(assent_read_level_t level, std::string_view data, int64_t timeout_us, ReplyFn done) {
        submit(assent_read, timeout_us, done, level, uint64_t(0), data.data(), data.size());
    }
    void get_status(int64_t timeout_us, ReplyFn done) { submit(assent_status, timeout_us, done); }
    void move_master(uint32_t node, int64_t timeout_us, ReplyFn done) {
        submit(assent_move_master, timeout_us, done, node);
    }

  private:
    static assent_model_v1_data_t add_program_name(assent_model_v1_data_t model) {
        model.program = "assent-etcd";
        return model;
    }
    static void require_open(cs_error_t error) {
        if (error != CS_OK)
            throw Failure(std::string("cannot use assentd: ") + assent_error_detail(), kExitConfig);
    }

    // `arguments` are those that `function` takes between the handle and the timeout.
    template <typename Function, typename... Arguments>
    void submit(Function function, int64_t timeout_us, ReplyFn& done, Arguments... arguments) {
        const auto timeout_ms = uint32_t(std::clamp<int64_t>(timeout_us / 1000, 1, 3'600'000));
        const cs_error_t error = handle_.submit(done, [&](assent_reply_fn_t fn, void* user) {
            return function(get(), arguments..., timeout_ms, fn, user);
        });
        if (error == CS_OK) return;
        const std::string reason = assent_error_detail();
        assent_reply_t reply{};
        reply.outcome = ASSENT_NOT_DONE;
        reply.error = error;
        reply.cause =
            error == CS_ERR_TOO_BIG ? ASSENT_CAUSE_WRITE_TOO_LARGE : ASSENT_CAUSE_OTHER_ERROR;
        reply.reason = reason.c_str();
        done(reply);
    }

    Loop& loop_;
    const DispatchedFn on_dispatched_;
    detail::OwnedHandle handle_;
};

}  // namespace assent::etcd
