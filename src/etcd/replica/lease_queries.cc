#include "etcd/replica/lease_queries.h"

#include <algorithm>
#include <utility>

#include "etcd/replica/entries.h"
#include "etcd/replica/replica.h"

namespace assent::etcd {

void LeaseQueries::add(Call call) {
    if (queue_.size() >= kMaxQueuedCalls) return call.done(kTooManyRequests, {}, 0);
    queue_.push_back(std::move(call));
}

std::optional<LeaseQueries::Query> LeaseQueries::take_query() {
    if (queue_.empty() || queries_in_flight_ >= kMaxQueriesInFlight) return std::nullopt;
    ++queries_in_flight_;
    Query query;
    pb::LeaseQuery message;
    message.set_format(kEntryFormat);
    for (size_t bytes = 0;
         !queue_.empty() && query.calls.size() < kMaxQueryItems && bytes < kMaxQueryBytes;
         queue_.pop_front()) {
        const Call& call = query.calls.emplace_back(std::move(queue_.front()));
        *message.add_items() = call.item;
        bytes += call.item.ByteSizeLong();
        query.deadline_us = std::min(query.deadline_us, call.deadline_us);
    }
    query.data = message.SerializeAsString();
    return query;
}

bool LeaseQueries::finish_query(Query& query, std::string_view answer) {
    --queries_in_flight_;
    pb::LeaseAnswer parsed;
    if (!parsed.ParseFromArray(answer.data(), int(answer.size())) ||
        size_t(parsed.items_size()) != query.calls.size()) {
        std::move(query.calls.rbegin(), query.calls.rend(), std::front_inserter(queue_));
        return false;
    }
    for (int index = 0; const Call& call : query.calls)
        call.done({}, parsed.items(index++), parsed.revision());
    return true;
}

void LeaseQueries::expire_calls(int64_t now_us) {
    // The callbacks run last, because they may add calls.
    std::vector<DoneFn> expired;
    take_expired_requests(queue_, now_us, expired);
    for (const DoneFn& done : expired) done(kTimedOut, {}, 0);
}

}  // namespace assent::etcd
