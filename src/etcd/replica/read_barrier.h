// Delays linearizable reads until the local store is current.
#pragma once

#include <map>
#include <optional>
#include <vector>

#include "etcd/replica/replica.h"

namespace assent::etcd {

// All waiting readers share one ASSENT_READ_BARRIER request. Times are monotonic microseconds.
class ReadBarrier {
  public:
    static constexpr size_t kMaxReaders = 65'536;

    // Adds a reader that waits for the next request. A request that is already in flight could miss
    // writes that were confirmed before the reader arrived.
    void wait_for_master(int64_t deadline_us, Replica::ReadDone done);
    // Adds a reader that needs the write at `index`.
    void wait_for_index(uint64_t index, int64_t deadline_us, Replica::ReadDone done);

    // Returns whether the caller must send a request now and then call finish_request().
    // Only one request is in progress at a time.
    bool start_request();
    // After a failure, the readers wait for the next request.
    void finish_request(bool has_succeeded);

    // Sets the index up to which reads may be served, or suspends reads.
    void set_readable_index(std::optional<uint64_t> index);
    // Fails the readers whose deadline has passed.
    void expire_readers(int64_t now_us);

  private:
    struct Reader {
        int64_t deadline_us;
        Replica::ReadDone done;
    };

    bool is_full() const;
    void release_readers();

    std::vector<Reader> before_request_;
    std::vector<Reader> in_request_;
    std::multimap<uint64_t, Reader> by_index_;
    std::optional<uint64_t> readable_index_;
    bool is_requesting_ = false;
};

}  // namespace assent::etcd
