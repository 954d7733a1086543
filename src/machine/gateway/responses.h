// Converts the outcomes of calls to HTTP responses and server-sent events. See assent-gateway(8).
#pragma once

#include "common/http/server.h"
#include "machine/calls/requests.h"

namespace assent::gateway {

inline constexpr const char* kJsonType = "application/json";
inline constexpr const char* kEventStreamType = "text/event-stream";
// Follows the name of a query in the path of its watch.
inline constexpr std::string_view kWatchSuffix = "/watch";
// Follows the name of a query in a request that waits until the result is not empty.
inline constexpr std::string_view kWaitSuffix = "/wait";
// The default and the maximum of that request's header Assent-Timeout.
inline constexpr unsigned kDefaultWaitSeconds = 30;
inline constexpr unsigned kMaxWaitSeconds = 3600;

enum class EventStyle {
    // Every event other than a result has a name.
    named,
    // The data is an object that contains the name, because generated clients discard the names of
    // server-sent events.
    wrapped
};

http::Response make_response(const calls::Outcome& outcome);
// Returns the response to a request that the gateway itself refuses.
http::Response make_refusal(unsigned status, const std::string& message);
std::string format_events(const calls::WatchCursor::Change& change, EventStyle style);

}  // namespace assent::gateway
