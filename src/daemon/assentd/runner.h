// Runs the built-in application of a group on worker threads. The event loop queues decided entries
// and requests, and collects the completions when event_fd() becomes readable.
//
// These threads call the application:
// - The application thread calls every method.
// - The event loop calls query_from_memory() while the application thread is idle or only reads.
// - The scan thread runs the jobs from prepare_scan(), concurrently with the other threads.
// - The digest thread runs the job from prepare_digest(), also concurrently.
#pragma once

#include <atomic>
#include <condition_variable>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <thread>
#include <utility>
#include <variant>

#include "common/base/event_fd.h"
#include "common/base/worker.h"
#include "daemon/group/built_in/application_thread.h"

namespace assent {

struct RunnerOptions {
    // The maximum total size of the entries in one Application::apply() call. A larger entry is
    // applied in a batch of its own.
    uint64_t batch_bytes = 4 << 20;
    size_t batch_entries = 4096;
    // The runner pauses while this many bytes of replies and results are waiting to be collected.
    uint64_t max_uncollected_bytes = 8 << 20;
    // The maximum time after the last finished request during which Application::last_progress_us()
    // is taken into account. This limit ensures that an extremely slow application is eventually
    // reported as hung.
    int64_t max_busy_us = 10'000'000;
};

class ApplicationRunner : public ApplicationThread {
  public:
    // Called with a human-readable message on the thread that failed. The handler should terminate
    // the process. The default handler logs the message and exits.
    using FailureHandler = std::function<void(const std::string&)>;

    // Starts the application thread and the scan thread.
    ApplicationRunner(std::unique_ptr<Application> application, const RunnerOptions& options,
                      FailureHandler on_failure = {});
    // Stops the threads, waits for the application call in progress, and closes the application.
    ~ApplicationRunner() override;
    // Prevents further calls into the application and discards queued work. Does not block.
    // Thread-safe.
    void stop();

    const Application& application() const override { return *application_; }
    void apply(std::vector<EntryPtr> entries) override;
    void query(Token token, Index after, std::string request, uint64_t requester) override;
    void find_result(Token token, Index index) override;
    void start_digest() override;
    void request_flush() override;
    void cancel_request(Token token) override;
    void queue_snapshot_step(SnapshotStep step) override;
    // Returns a descriptor that is readable when take_completions() has something to return.
    int event_fd() const { return event_.fd(); }
    AppCompletions take_completions() override;
    std::vector<AppReply> take_immediate_replies() override {
        immediate_reply_bytes_ = 0;
        return std::exchange(immediate_replies_, {});
    }
    uint64_t backlog_bytes() const override {
        return backlog_bytes_.load(std::memory_order_relaxed);
    }
    int64_t oldest_pending_us() const override;
    bool is_stalled() const override { return stalled_.load(std::memory_order_relaxed); }

  private:
    enum class RequestKind : uint8_t { query, find_result, snapshot_step, flush };
    struct Request {
        Token token;
        RequestKind kind;
        Index index;
        std::string data;
        SnapshotStep step;
        uint64_t requester = 0;
    };
    struct Cancellation {
        Token token;
    };
    // A query that might read a lot of data. It runs on the scan thread so that it does not delay
    // other work.
    struct Scan {
        Token token;
        Index applied;
        Application::ScanJob job;
    };
    // Ends a batch, so that the digest is computed at an exact index.
    struct DigestBarrier {};
    struct QueuedEntries {
        std::vector<EntryPtr> entries;
        // The number of entries that have been moved to a batch.
        size_t taken = 0;
    };
    using Item = std::variant<QueuedEntries, Request, Cancellation, DigestBarrier>;
    static uint64_t backlog_size(const Request& request);

    bool try_query_from_memory(Token token, Index after, const std::string& request);
    void enqueue(uint64_t bytes, Item item);
    void enqueue_request(Request request);
    void run();
    void run_scan();
    bool try_start_scan(const Request& request);
    Request take_next_scan();
    bool wait_for_scan();
    void launch_digest();
    void run_digest(Application::DigestJob job, Index index);
    void cancel_digest();
    bool take_work(bool is_poll);
    bool has_work() const;
    void process_work();
    void move_requests_ahead();
    void fill_batch();
    bool take_entries(QueuedEntries& queued);
    void apply_batch();
    void execute_requests();
    void prefetch_queries();
    bool try_execute(Request& request, AppCompletions& out);
    void execute_exclusively(const Request& request, AppCompletions& out);
    void release_deferred_requests();
    void remove_request(Token token);
    void publish(AppCompletions&& completions);
    void add_completions(AppCompletions&& completions);
    void record_progress(uint64_t bytes);

    const RunnerOptions options_;
    const FailureHandler on_failure_;
    std::unique_ptr<Application> application_;
    EventFd event_;
    std::atomic<uint64_t> backlog_bytes_ = 0;
    std::atomic<int64_t> busy_since_us_ = 0;
    std::atomic<bool> stop_ = false;
    std::atomic<bool> stalled_ = false;
    // True while the scan thread has a job.
    std::atomic<bool> scan_running_ = false;

    std::mutex mutex_;
    // Work that the application thread has not received yet. Guarded by mutex_.
    std::deque<Item> inbox_;
    // The size of the replies and results in completions_. Guarded by mutex_.
    uint64_t uncollected_bytes_ = 0;
    // Completed work that the event loop has not collected yet. Guarded by mutex_.
    AppCompletions completions_;
    // Guarded by mutex_.
    bool has_completions_ = false;
    // The next job for the scan thread. Guarded by mutex_.
    Scan scan_;
    std::condition_variable scan_changed_;

    // Guards the application and applied_. Without this lock, the application thread may call only
    // query_from_store() and prefetch().
    std::mutex application_mutex_;

    // The following fields belong to the event loop thread.
    std::vector<AppReply> immediate_replies_;
    uint64_t immediate_reply_bytes_ = 0;

    // The following fields belong to the application thread.
    Index applied_index_;
    std::deque<Item> work_;
    std::vector<EntryPtr> batch_;
    uint64_t batch_bytes_ = 0;
    std::deque<Request> requests_;
    // Queries that are waiting for the scan thread to become free. They do not count toward the
    // backlog.
    std::deque<Request> waiting_scans_;
    // For each requester, the value of scans_started_ when its most recent scan started.
    std::map<uint64_t, uint64_t> last_scan_by_requester_;
    uint64_t scans_started_ = 0;
    // Requests that are waiting for their index to be applied. They do not count toward the
    // backlog.
    std::multimap<Index, Request> deferred_requests_;
    // True if the previous batch of replies reached the size limit.
    bool last_replies_hit_limit_ = false;
    // False while the event loop has too many uncollected completions.
    bool can_proceed_ = true;
    // True once the application has thrown an exception.
    bool has_failed_ = false;

    Worker worker_{"application", [this] { run(); }};
    Worker scan_worker_{"scans", [this] { run_scan(); }};
    std::atomic<bool> digest_cancelled_ = false;
    // Started and joined by the application thread.
    std::thread digest_thread_;
};

}  // namespace assent
