// A libassent handle that is finalized on destruction.
#pragma once

#include <assent/assent.h>
#include <sys/random.h>

#include <exception>
#include <string_view>

#include "machine/fatal_error.h"

namespace assent::machine {

// Throws FatalError with libassent's description unless `error` is CS_OK.
inline void require_ok(cs_error_t error) {
    if (error != CS_OK) throw FatalError(assent_error_detail(), error);
}

// A response fails with CS_ERR_NOT_EXIST if the request has been withdrawn, which is harmless.
inline void require_response_sent(cs_error_t error) {
    if (error != CS_ERR_NOT_EXIST) require_ok(error);
}

// Names a query to the daemon while the author's code runs it. After an exception, the name stays,
// because the query has stopped the replica.
class QueryScope {
  public:
    QueryScope(assent_handle_t handle, uint64_t token) : handle_(handle) {
        require_response_sent(assent_query_begin(handle, token));
    }
    QueryScope(const QueryScope&) = delete;
    ~QueryScope() {
        if (std::uncaught_exceptions() == exception_count_) (void)assent_query_begin(handle_, 0);
    }

  private:
    const assent_handle_t handle_;
    const int exception_count_ = std::uncaught_exceptions();
};

inline std::string_view view_bytes(const void* data, size_t length) {
    return {static_cast<const char*>(data), length};
}

// Returns a random client ID other than 0.
inline uint64_t generate_client_id() {
    uint64_t id = 0;
    if (::getentropy(&id, sizeof id) != 0) throw FatalError("cannot obtain random bytes");
    return id ? id : 1;
}

class OwnedHandle {
  public:
    // Opens a handle whose requests are stamped and name their caller. Throws FatalError if an
    // option is invalid.
    OwnedHandle(assent_model_v1_data_t model, void* context) {
        model.model = ASSENT_MODEL_V1;
        model.size = sizeof model;
        model.flags |= ASSENT_STAMP_WRITES | ASSENT_IDENTIFY_CALLER;
        require_ok(assent_model_initialize(&handle_, ASSENT_MODEL_V1, &model, context));
        require_ok(assent_fd_get(handle_, &fd_));
    }
    OwnedHandle(const OwnedHandle&) = delete;
    ~OwnedHandle() { finalize(); }

    assent_handle_t get() const { return handle_; }
    int fd() const { return fd_; }
    // Closes the handle early. Any thread may call this, and later uses of the handle fail.
    void finalize() const { (void)assent_finalize(handle_); }

  private:
    assent_handle_t handle_ = 0;
    int fd_ = -1;
};

}  // namespace assent::machine
