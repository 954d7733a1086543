// A libassent handle that the event loop dispatches.
#pragma once

#include <assent/assent.h>

#include <algorithm>
#include <functional>
#include <list>
#include <string_view>

#include "base/failure.h"
#include "base/loop.h"

namespace assent::etcd {

inline std::string_view view_bytes(const void* data, size_t length) {
    return {static_cast<const char*>(data), length};
}

// Use a handle only on the loop's thread. Each request's callback is called exactly once, unless
// the handle is destroyed first. If the library refuses a request, the callback is called at once
// with ASSENT_NOT_DONE and the library's error.
class Handle {
  public:
    using ReplyFn = std::function<void(const assent_reply_t&)>;
    // Receives the result of assent_dispatch().
    using DispatchedFn = std::function<void(cs_error_t)>;

    // Throws Failure if an option is invalid.
    Handle(Loop& loop, assent_model_v1_data_t model, void* context, DispatchedFn on_dispatched)
        : loop_(loop), on_dispatched_(std::move(on_dispatched)) {
        model.model = ASSENT_MODEL_V1;
        model.size = sizeof model;
        model.program = "assent-etcd";
        if (assent_model_initialize(&handle_, ASSENT_MODEL_V1, &model, context) != CS_OK)
            throw Failure(std::string("cannot use assentd: ") + assent_error_detail(), kExitConfig);
        (void)assent_fd_get(handle_, &fd_);
        loop_.add_fd(fd_, Priority::high, EPOLLIN, [this](uint32_t) {
            on_dispatched_(assent_dispatch(handle_, CS_DISPATCH_ALL));
        });
    }
    Handle(const Handle&) = delete;
    ~Handle() {
        loop_.del_fd(fd_);
        (void)assent_finalize(handle_);
    }

    assent_handle_t get() const { return handle_; }

    void write(std::string_view data, int64_t timeout_us, ReplyFn done) {
        Request* request = add_request(std::move(done));
        check_queued(request, assent_write(handle_, data.data(), data.size(),
                                           to_timeout_ms(timeout_us), deliver_reply, request));
    }
    void request_barrier(int64_t timeout_us, ReplyFn done) {
        Request* request = add_request(std::move(done));
        check_queued(request, assent_read(handle_, ASSENT_READ_BARRIER, 0, nullptr, 0,
                                          to_timeout_ms(timeout_us), deliver_reply, request));
    }
    void get_status(int64_t timeout_us, ReplyFn done) {
        Request* request = add_request(std::move(done));
        check_queued(request,
                     assent_status(handle_, to_timeout_ms(timeout_us), deliver_reply, request));
    }
    void move_master(uint32_t node, int64_t timeout_us, ReplyFn done) {
        Request* request = add_request(std::move(done));
        check_queued(request, assent_move_master(handle_, node, to_timeout_ms(timeout_us),
                                                 deliver_reply, request));
    }

  private:
    struct Request {
        Handle* owner = nullptr;
        ReplyFn done;
        std::list<Request>::iterator position;
    };

    static uint32_t to_timeout_ms(int64_t timeout_us) {
        return uint32_t(std::clamp<int64_t>(timeout_us / 1000, 1, 3'600'000));
    }

    static void deliver_reply(assent_handle_t, const assent_reply_t* reply, void* user) {
        Request& request = *static_cast<Request*>(user);
        const ReplyFn done = std::move(request.done);
        request.owner->requests_.erase(request.position);
        done(*reply);
    }

    Request* add_request(ReplyFn done) {
        requests_.push_front({this, std::move(done), {}});
        requests_.front().position = requests_.begin();
        return &requests_.front();
    }

    void check_queued(Request* request, cs_error_t error) {
        if (error == CS_OK) return;
        const std::string reason = assent_error_detail();
        assent_reply_t reply{};
        reply.outcome = ASSENT_NOT_DONE;
        reply.error = error;
        reply.reason = reason.c_str();
        deliver_reply(handle_, &reply, request);
    }

    Loop& loop_;
    const DispatchedFn on_dispatched_;
    assent_handle_t handle_ = 0;
    int fd_ = -1;
    std::list<Request> requests_;
};

}  // namespace assent::etcd
