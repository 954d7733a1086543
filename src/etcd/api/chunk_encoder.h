// Encodes the watch events that would take too long on the event loop.
#pragma once

#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <vector>

#include "etcd/api/compacted_events.h"
#include "etcd/api/watch_events.h"
#include "etcd/replica/replica.h"
#include "etcd/rpc/worker.h"

namespace assent::etcd {

// One chunk is encoded at a time, and its events are selected only when its turn has come, so
// waiting requests use little memory. Use an encoder only on the loop's thread.
class ChunkEncoder {
  public:
    struct Request {
        WatchSelection selection;
        ChunkBounds bounds;
        // Distinguishes requests for the same revisions of different histories.
        uint64_t history = 0;

        auto operator<=>(const Request&) const = default;
    };
    // Receives null if the store no longer has the revisions, or if a value cannot be read.
    using DoneFn = std::function<void(const std::shared_ptr<const WatchChunk>&)>;

    ChunkEncoder(Loop& loop, const Replica& replica, const CompactedEvents& compacted)
        : replica_(replica), compacted_(compacted), worker_(loop) {}

    // Calls `done` later. Equal requests share one chunk.
    void request(Request request, DoneFn done);

  private:
    using Waiters = std::map<Request, std::vector<DoneFn>>;

    void start_oldest();

    const Replica& replica_;
    const CompactedEvents& compacted_;
    Waiters waiters_;
    // The elements of `waiters_`, oldest first. The first one is being encoded.
    std::deque<Waiters::iterator> queue_;
    Worker worker_;
};

}  // namespace assent::etcd
