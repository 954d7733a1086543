// Classifies the requests of the client protocol, for the rules that libassent and the daemon
// share.
#pragma once

#include "proto/client.pb.h"

namespace assent {

// Returns whether the request moves the master or repairs the group.
inline bool is_operator_request(const pb::Request& request) {
    return request.has_move_master() || request.has_bootstrap() || request.has_recover() ||
           request.has_new_history() || request.has_skip() || request.has_accept_loss();
}

inline bool can_change_group(const pb::Request& request) {
    return request.has_write() || is_operator_request(request);
}

// Returns whether `notice` leaves the outcome of `request` open. This is required because a wait
// notice becomes the reply if the real reply is late.
inline bool is_valid_wait_notice(const pb::Reply& notice, const pb::Request& request) {
    if (notice.code() == pb::NOT_ACKNOWLEDGED && request.has_write()) return notice.index() != 0;
    if (can_change_group(request)) return notice.code() == pb::UNKNOWN;
    return notice.code() != pb::DONE && notice.code() != pb::CANCELLED;
}

}  // namespace assent
