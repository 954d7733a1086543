// Encodes the responses of range requests.
#pragma once

#include <optional>
#include <string>

#include "etcd/api/response_streamer.h"
#include "etcd/store/view.h"

namespace assent::etcd {

// Returns the encoded response, or nothing if it is large or if a value is not in memory.
std::optional<std::string> encode_small_range(const pb::ResponseHeader& header,
                                              const RangeResult& result, const Values& values);

// Returns a producer that reads the values and encodes the response part by part.
Producer make_range_producer(pb::ResponseHeader header, RangeResult result,
                             std::shared_ptr<const Values> values);
// Like the other overload, but the producer first runs the valid request on a frozen view.
Producer make_range_producer(pb::ResponseHeader header, pb::RangeRequest request, StoreView view);

}  // namespace assent::etcd
