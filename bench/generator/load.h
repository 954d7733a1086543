// A single-threaded load generator that keeps many requests in flight on a few connections. In
// closed-loop mode, each response triggers the next request. In open-loop mode, requests are sent
// at a fixed rate.
#pragma once

#include <chrono>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "latency_stats.h"
#include "options.h"
#include "target.h"

namespace assent::bench {

// The results for one kind of operation during the measurement window.
struct OperationStats {
    // The latencies in nanoseconds of the requests that both started and succeeded in the window.
    LatencyStats latency;
    // The number of requests that succeeded in the window.
    uint64_t completed = 0;
};

// The results of one measurement window.
struct Measurement {
    // The actual length of the window.
    double seconds = 0;
    OperationStats puts;
    OperationStats gets;
    // The number of failed requests for each error code of proto/client.proto.
    std::map<int, uint64_t> errors;
    // The message of the first error.
    std::string first_error;
    uint64_t reconnects = 0;
    // The number of requests that were due but had no response when the window ended. Always 0 in
    // closed-loop mode.
    uint64_t overdue_requests = 0;
    // The longest interval without a successful response.
    int64_t longest_stall_ns = 0;
    // The CPU time that the load generator itself used, in seconds.
    double client_cpu_seconds = 0;
    uint64_t total_completed() const { return puts.completed + gets.completed; }
};

class LoadGenerator {
  public:
    // Receives a line of progress text at most once per second.
    using ProgressCallback = std::function<void(const std::string&)>;
    LoadGenerator(const BenchOptions& options, const MakeTarget& make_target,
                  ProgressCallback progress = {});

    // Opens all connections. Throws Failure with the corresponding exit code (for example 69) if a
    // connection cannot be established.
    void connect();
    // Writes every key once, and retries failed writes. Throws Failure if a write is invalid or not
    // permitted, or if no write succeeds for 30 s.
    void write_all_keys();
    // Generates load for `seconds` and returns the results. Requests that are in flight at the end
    // are not cancelled.
    Measurement run(double seconds);
    // Waits for the pending requests of all targets that require it, and submits no new requests.
    // Throws Failure if the server stops responding.
    void drain();

    // Optional. Receives the start and end times of every request that succeeds.
    std::function<void(lib::Time start, lib::Time end)> on_success;

  private:
    using TimePoint = lib::Time;
    struct PendingRequest {
        // The time at which the request was sent or, in open-loop mode, was due.
        TimePoint start_time;
        bool is_write = false;
        uint32_t key = 0;
    };
    struct Connection {
        // The maximum number of requests in flight on this connection.
        uint32_t max_outstanding = 0;
        std::unique_ptr<Target> target;
        // No requests are sent before this time, so that repeated errors do not cause a busy loop.
        TimePoint backoff_until;
    };

    void run_iteration(TimePoint deadline);
    bool can_submit(const Connection& connection) const;
    void fill_window(Connection& connection);
    void submit_due_requests();
    void submit_random(Connection& connection, TimePoint start_time);
    void submit(Connection& connection, const PendingRequest& request);
    void handle_response(Connection& connection, const PendingRequest& request, int code,
                         const std::string& reason);
    void record_error(Connection& connection, int code, const std::string& reason);
    void report_progress(const std::function<std::string()>& make_text);
    uint64_t count_connects() const;
    uint64_t count_overdue() const;
    uint64_t next_random();
    std::string key_name(uint32_t key) const;
    std::string make_value();

    BenchOptions options_;
    ProgressCallback progress_;
    TimePoint last_progress_time_;
    lib::Reactor reactor_;
    std::vector<Connection> connections_;
    // The time at which the current iteration of the event loop began.
    TimePoint now_;
    // A buffer of random bytes. Each value is a slice of it.
    std::string value_pool_;
    uint64_t random_state_;
    bool is_preloading_ = false;
    std::deque<uint32_t> keys_to_preload_;
    uint64_t preloaded_keys_ = 0;
    // The time at which the next request is due in open-loop mode.
    TimePoint next_due_time_;
    size_t next_connection_ = 0;
    TimePoint window_start_;
    // The time of the last successful response.
    TimePoint last_success_time_;
    Measurement measurement_;
};

}  // namespace assent::bench
