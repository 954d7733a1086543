// Converts the outcomes of calls to HTTP responses and server-sent events. See assent-gateway(8).
#pragma once

#include "calls/requests.h"
#include "http/server.h"

namespace assent::gateway {

inline constexpr const char* kJsonType = "application/json";
inline constexpr const char* kEventStreamType = "text/event-stream";

http::Response make_response(const calls::Outcome& outcome);
// Returns the response to a request that the gateway itself refuses.
http::Response make_refusal(unsigned status, const std::string& message);
std::string format_events(const calls::WatchCursor::Change& change);

}  // namespace assent::gateway
