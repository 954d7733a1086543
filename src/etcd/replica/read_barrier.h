// Delays linearizable reads until the local store is current.
#pragma once

#include <vector>

#include "etcd/replica/replica.h"

namespace assent::etcd {

// All waiting readers share one ASSENT_READ_BARRIER request. Times are monotonic microseconds.
class ReadBarrier {
  public:
    static constexpr size_t kMaxReaders = 65'536;

    // Adds a reader that waits for the next request. A request that is already in flight could miss
    // writes that were confirmed before the reader arrived.
    void add_reader(int64_t deadline_us, Replica::ReadDone done);

    // Returns whether the caller must send a request now and then call finish_request().
    // Only one request is in progress at a time.
    bool start_request();
    // After a failure, the readers wait for the next request.
    void finish_request(bool has_succeeded);

    // Resumes or suspends reads. They are suspended at first.
    void set_readable(bool is_readable);
    // Fails the readers whose deadline has passed.
    void expire_readers(int64_t now_us);

  private:
    struct Reader {
        int64_t deadline_us;
        Replica::ReadDone done;
    };

    void release_readers();

    std::vector<Reader> before_request_;
    std::vector<Reader> in_request_;
    // The readers whose request has succeeded while reads were suspended.
    std::vector<Reader> after_request_;
    bool is_readable_ = false;
    bool is_requesting_ = false;
};

}  // namespace assent::etcd
