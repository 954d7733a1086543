// Translates the transactions and scans of the C interface into requests to the kv application, and
// the answers into replies for that interface.
#pragma once

#include <functional>

#include "client/libassent/client_requests.h"
#include "proto/kv.pb.h"

namespace assent::lib {

// Replaces ClientRequests::submit() for a request that needs several attempts, or whose reply must
// be translated.
using Exchange = std::function<void(ClientRequests& requests, pb::Request&& request, Time deadline,
                                    ClientRequests::CompletionFn done)>;

struct StoreRequest {
    pb::Request request;
    Exchange exchange{};
};

// Returns the cheapest request that performs `txn`, which is a read unless it has a put or a
// delete. The result in the reply is a KvResult.
StoreRequest make_txn_request(pb::KvTxn txn);
// Returns a request that reads all pages of `scan` from one state. The result in the reply is a
// KvAnswer with all entries and the position. The request's time limit applies to each page.
StoreRequest make_scan_request(pb::KvScan scan);
StoreRequest make_query_request(const pb::KvQuery& query);

}  // namespace assent::lib
