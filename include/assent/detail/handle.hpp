// The owner of a handle of libassent, on which assent::Handle and the programs of this project are
// built. It reports errors like the C interface, so that each user can choose its own exceptions.
#ifndef ASSENT_DETAIL_HANDLE_HPP
#define ASSENT_DETAIL_HANDLE_HPP

#include <assent/assent.h>

#include <functional>
#include <list>
#include <mutex>
#include <string_view>
#include <utility>

namespace assent::detail {

inline std::string_view view_bytes(const void* data, size_t length) {
    return {static_cast<const char*>(data ? data : ""), length};
}

// All methods are thread-safe. The object must not be destroyed while a thread is dispatching it.
class OwnedHandle {
  public:
    using ReplyFn = std::function<void(const assent_reply_t&)>;

    // Opens a handle, ignoring the fields `model` and `size` of `options`. Passes the result to
    // `check`, which must throw unless it is CS_OK.
    template <typename Check>
    OwnedHandle(assent_model_v1_data_t options, void* context, const Check& check) {
        options.model = ASSENT_MODEL_V1;
        options.size = sizeof options;
        check(assent_model_initialize(&handle_, ASSENT_MODEL_V1, &options, context));
        (void)assent_fd_get(handle_, &fd_);
    }
    OwnedHandle(const OwnedHandle&) = delete;
    OwnedHandle& operator=(const OwnedHandle&) = delete;
    ~OwnedHandle() { finalize(); }

    assent_handle_t get() const { return handle_; }
    int fd() const { return fd_; }
    // Closes the handle early. Later uses of the handle fail with CS_ERR_BAD_HANDLE.
    void finalize() const noexcept { (void)assent_finalize(handle_); }

    // Calls `start` with the callback and the user pointer for a function such as assent_write(),
    // and returns its result. On success, `done` is moved from, and receives the reply unless the
    // handle is finalized first. `done` may be empty.
    template <typename Start> cs_error_t submit(ReplyFn& done, const Start& start) {
        if (!done) return start(nullptr, nullptr);
        Request* request = nullptr;
        {
            const std::lock_guard<std::mutex> lock(mutex_);
            request = &requests_.emplace_front(Request{this, std::move(done), {}});
            request->position = requests_.begin();
        }
        const cs_error_t error = start(&deliver_reply, request);
        if (error != CS_OK) done = remove_request(*request);
        return error;
    }

  private:
    struct Request {
        OwnedHandle* owner;
        ReplyFn done;
        std::list<Request>::iterator position;
    };

    ReplyFn remove_request(Request& request) {
        const std::lock_guard<std::mutex> lock(mutex_);
        ReplyFn done = std::move(request.done);
        requests_.erase(request.position);
        return done;
    }
    static void deliver_reply(assent_handle_t, const assent_reply_t* reply, void* user) {
        Request& request = *static_cast<Request*>(user);
        request.owner->remove_request(request)(*reply);
    }

    assent_handle_t handle_ = 0;
    int fd_ = -1;
    std::mutex mutex_;
    // The requests that are waiting for a reply.
    std::list<Request> requests_;
};

}  // namespace assent::detail

#endif
