// The counters that the transports keep for /metrics. Use them only on the loop's thread.
#pragma once

#include <array>
#include <string_view>

#include "etcd/rpc/call.h"
#include "etcd/rpc/duration_histogram.h"

namespace assent::etcd {

struct MethodStatistics {
    // The path and the kind of the method in gRPC, such as "/etcdserverpb.KV/Put" and "unary".
    std::string_view path;
    std::string_view type;
    uint64_t started = 0;
    // The finished calls, indexed by Code.
    std::array<uint64_t, size_t(Code::unauthenticated) + 1> finished{};
    DurationHistogram durations;
};

// A call of the JSON gateway counts as a gRPC call, as in etcd.
struct CallStatistics {
    // Indexed by Method.
    std::array<MethodStatistics, kMethodCount> methods;
    // The sizes of the messages in protobuf's binary encoding.
    uint64_t received_bytes = 0;
    uint64_t sent_bytes = 0;
};

}  // namespace assent::etcd
