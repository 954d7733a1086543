// Translates the requests with which an operator changes the group into events for the core.
#pragma once

#include "common/base/failure.h"
#include "common/codec/request_kinds.h"
#include "consensus/core/event.h"
#include "proto/client.pb.h"

namespace assent {

// Returns an error if an operator's request is invalid. `can_skip` is false if no write can stop
// the application.
Result<void> validate_operator_request(const pb::Request& request, bool can_skip);
// Returns the event for such a request. `wall_ms` is the time in milliseconds since 1970.
Event make_operator_event(const pb::Request& request, Token token, int64_t wall_ms);

}  // namespace assent
