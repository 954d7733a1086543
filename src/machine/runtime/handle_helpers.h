// Helpers for the use of a libassent handle by a replica or a client.
#pragma once

#include <assent/runtime.h>
#include <sys/random.h>

#include <assent/detail/handle.hpp>
#include <exception>

#include "machine/runtime/fatal_error.h"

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

inline assent_cluster_id_t read_cluster(assent_handle_t handle) {
    assent_state_t state{};
    state.size = sizeof state;
    (void)assent_state_get(handle, &state);
    return state.cluster;
}

// Returns a random client ID other than 0.
inline uint64_t generate_client_id() {
    uint64_t id = 0;
    if (::getentropy(&id, sizeof id) != 0) throw FatalError("cannot obtain random bytes");
    return id ? id : 1;
}

using detail::OwnedHandle;
using detail::view_bytes;

// Opens a handle whose requests are stamped and identify their caller. Throws FatalError if an
// option is invalid.
inline OwnedHandle open_handle(assent_model_v1_data_t model, void* context) {
    model.flags |= ASSENT_STAMP_WRITES | ASSENT_IDENTIFY_CALLER;
    return {model, context, require_ok};
}

}  // namespace assent::machine
