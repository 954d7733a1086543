// Packs the requests about leases into queries to the master, which keeps their deadlines.
#pragma once

#include <deque>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "etcd/store/status.h"
#include "proto/etcd_store.pb.h"

namespace assent::etcd {

// A query is repeated until its calls time out, because repeating it can only extend a lease. Times
// are monotonic microseconds. Not thread-safe.
class LeaseQueries {
  public:
    static constexpr size_t kMaxQueuedCalls = 65'536;
    static constexpr size_t kMaxQueriesInFlight = 8;
    static constexpr size_t kMaxQueryItems = 1024;
    static constexpr size_t kMaxQueryBytes = 128 << 10;

    // `answer` and the master's `revision` are valid only if the status is ok.
    using DoneFn =
        std::function<void(const Status&, const pb::LeaseAnswer::Item& answer, int64_t revision)>;
    struct Call {
        pb::LeaseQuery::Item item;
        int64_t deadline_us = 0;
        DoneFn done;
    };
    // A query to send. The caller must pass it to finish_query() by its deadline.
    struct Query {
        std::string data;
        int64_t deadline_us = INT64_MAX;
        std::vector<Call> calls;
    };

    void add(Call call);
    // Returns the next query, if there is one and the limits allow it.
    std::optional<Query> take_query();
    // Completes the calls and returns true, or queues them again if `answer` is not valid.
    bool finish_query(Query& query, std::string_view answer);
    // Fails the queued calls whose deadline has passed.
    void expire_calls(int64_t now_us);

  private:
    std::deque<Call> queue_;
    size_t queries_in_flight_ = 0;
};

}  // namespace assent::etcd
