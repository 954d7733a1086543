// Produces responses on a worker thread, at the pace at which their clients read them.
#pragma once

#include <deque>
#include <functional>
#include <memory>
#include <unordered_map>
#include <unordered_set>

#include "etcd/api/fair_queue.h"
#include "etcd/rpc/call.h"
#include "etcd/rpc/worker.h"

namespace assent::etcd {

// The next output of a call.
struct ResponsePart {
    std::string bytes;
    // If this is not 0, `bytes` is a part for Call::send_range_part(), and otherwise a response.
    uint64_t range_bytes = 0;
    bool is_last = true;
    // An error ends the call without `bytes`.
    Status status = {};

    static ResponsePart fail(Status status) { return {.bytes{}, .status = std::move(status)}; }
};

// Returns the next part of a call each time. It is called and destroyed on the worker's thread, and
// may block and throw Failure.
using Producer = std::function<ResponsePart()>;

// A call produces its next part only while it is writable, so a slow client uses little memory.
// Connections take turns, and a burst of calls waits. Use a streamer only on the loop's thread.
class ResponseStreamer {
  public:
    struct Limits {
        // The number of calls that have begun but not finished, in total and for each connection.
        size_t max_active = 0;
        size_t max_active_per_connection = 0;
        // The number of parts that are queued at the worker.
        size_t max_jobs = 0;
        // The time that a call may take once it has begun. It is limited because the database keeps
        // all records that are compacted while a call holds an older one.
        int64_t max_duration_us = 600'000'000;
    };

    ResponseStreamer(Loop& loop, const Limits& limits)
        : loop_(loop), limits_(limits), worker_(loop) {}
    ~ResponseStreamer();

    // Sends the parts and finishes the call. The call fails if the queue is full, if it has to wait
    // for two minutes, if its client reads nothing for 30 seconds, or after `max_duration_us`.
    void submit(const CallPtr& call, Producer producer);

  private:
    struct Transfer {
        CallPtr call;
        // The worker's thread owns the function while a job is pending.
        std::shared_ptr<Producer> producer;
        int64_t deadline_us = 0;
        // This is not 0 while the transfer waits for its client.
        Loop::TimerId stall_timer = 0;
    };
    using TransferPtr = std::shared_ptr<Transfer>;

    void start_jobs();
    TransferPtr take_next_transfer();
    void activate(const TransferPtr& transfer);
    void resume(const TransferPtr& transfer);
    void produce_part(const TransferPtr& transfer);
    void finish(const TransferPtr& transfer, const Status& status);

    Loop& loop_;
    const Limits limits_;
    FairQueue<const Peer*, TransferPtr> waiting_{65'536};
    std::unordered_set<TransferPtr> active_;
    std::unordered_map<const Peer*, size_t> active_by_connection_;
    // The active transfers whose next part is due.
    std::deque<TransferPtr> ready_;
    size_t job_count_ = 0;
    Worker worker_;
};

}  // namespace assent::etcd
