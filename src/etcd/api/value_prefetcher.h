// Reads the values that watchers need from the disk, outside the event loop.
#pragma once

#include <functional>
#include <vector>

#include "etcd/api/watch_events.h"
#include "etcd/rpc/worker.h"

namespace assent::etcd {

// Requests are combined into batches of a bounded size, of which only the latest one stays in
// memory. Use a prefetcher only on the loop's thread.
class ValuePrefetcher {
  public:
    explicit ValuePrefetcher(Loop& loop) : worker_(loop) {}

    // Calls `retry` later. Unless the batch was full, loaded() then contains the values of the
    // records, which belong to `values`. The first request of a batch always fits.
    void request(std::shared_ptr<const Values> values, const std::vector<RecordPtr>& records,
                 std::function<void()> retry);
    const LoadedValues& loaded() const { return loaded_; }
    void clear() { loaded_ = {}; }

  private:
    struct Batch {
        std::shared_ptr<const Values> values;
        std::unordered_map<uint64_t, RecordPtr> records;
        size_t bytes = 0;
        std::vector<std::function<void()>> retries;
    };

    void start_batch();

    Batch next_;
    LoadedValues loaded_;
    Worker worker_;
};

}  // namespace assent::etcd
