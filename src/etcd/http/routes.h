// The table that maps the paths of gRPC and of the JSON gateway to methods.
#pragma once

#include <string>
#include <string_view>

#include "etcd/rpc/call_statistics.h"

namespace assent::etcd {

enum class Streaming { none, responses, both };

struct Route {
    Method method;
    Streaming streaming;
    // The URLs of the message types, for protobuf's JSON mapping.
    std::string request_type;
    std::string response_type;
};

// These return null if the method is not served. A route stays valid until the program exits.
const Route* find_grpc_route(std::string_view path);
const Route* find_json_route(std::string_view path);

// Sets the path and the type of every method.
void name_methods(CallStatistics& statistics);

// Returns whether `path` belongs to the JSON gateway. All other paths are pages.
bool is_json_path(std::string_view path);
// Returns the error for a path that has no route. It says what to use instead.
Status explain_missing_route(std::string_view path);

}  // namespace assent::etcd
