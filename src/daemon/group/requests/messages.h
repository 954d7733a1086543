// Inspects requests and builds replies, for the files that implement Requests.
#pragma once

#include <string>

#include "consensus/core/types.h"
#include "proto/client.pb.h"

namespace assent {

inline bool is_barrier(const pb::Request& request) {
    return request.read().level() == pb::LEVEL_BARRIER;
}

// Returns whether the master's application answers the read, unless a follower does so for it.
inline bool is_read_for_master(const pb::Request& request) {
    return request.read().level() == pb::LEVEL_LINEARIZABLE ||
           request.read().level() == pb::LEVEL_MASTER_LOCAL ||
           request.read().level() == pb::LEVEL_MASTERSHIP;
}

inline bool is_read_for_other_node(const pb::Request& request) {
    return request.read().level() == pb::LEVEL_LOCAL && request.read().node();
}

inline pb::Reply make_reply(const pb::Request& request, pb::Code code, const std::string& reason,
                            uint32_t cause = 0) {
    pb::Reply message;
    message.set_id(request.id());
    message.set_code(code);
    message.set_cause(cause);
    if (!reason.empty()) message.set_reason(reason);
    if (request.has_write()) {
        *message.mutable_client() = request.client();
        message.set_sequence(request.sequence());
    } else if (request.has_outcome()) {
        *message.mutable_client() = request.outcome().client();
        message.set_sequence(request.outcome().sequence());
    }
    return message;
}

inline ClientId client_of(const pb::ClientIdentity& identity) {
    return {Index(identity.creation_index()), identity.random()};
}

}  // namespace assent
