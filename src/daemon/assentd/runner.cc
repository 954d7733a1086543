#include "daemon/assentd/runner.h"

#include <fmt/format.h>
#include <pthread.h>
#include <sys/resource.h>
#include <unistd.h>

#include <algorithm>
#include <iterator>

#include "common/base/clock.h"
#include "common/base/log.h"
#include "daemon/assentd/long_error.h"

namespace assent {

namespace {

// The number of bytes that each request adds to the backlog, on top of the size of its data.
constexpr uint64_t kRequestOverheadBytes = 128;
// How often a stalled application is polled for readiness.
constexpr std::chrono::milliseconds kStallPollInterval{10};
// The number of queries whose data is prefetched together.
constexpr size_t kPrefetchBatchSize = 16;
// Replies are published when one of these limits is reached, so that the first reply in a long
// queue is not delayed until the last request has been executed.
constexpr size_t kMaxRepliesPerBatch = 64;
constexpr uint64_t kMaxReplyBytesPerBatch = 1 << 20;
constexpr int64_t kMaxReplyBatchUs = 5'000;
constexpr int kDigestNiceness = 10;

void log_and_exit(const std::string& message) {
    log_long_error(message);
    log_close();
    ::_exit(1);
}

}  // namespace

ApplicationRunner::ApplicationRunner(std::unique_ptr<Application> application,
                                     const RunnerOptions& options, FailureHandler on_failure)
    : options_(options),
      on_failure_(on_failure ? std::move(on_failure) : FailureHandler(log_and_exit)),
      application_(std::move(application)), applied_index_(application_->durable_applied()) {
    completions_.applied = applied_index_;
    application_->take_lease_changes(completions_.leases);
    if (!completions_.leases.empty()) add_completions({});
    // The periodic calls do the work if no thread can be created.
    worker_.poll_every(Worker::kPollTick);
    scan_worker_.poll_every(4 * Worker::kPollTick);
}

ApplicationRunner::~ApplicationRunner() {
    stop();
    worker_.stop();
    scan_worker_.stop();
    cancel_digest();
}

void ApplicationRunner::stop() {
    {
        std::lock_guard lock(mutex_);
        stop_ = true;
    }
    scan_changed_.notify_all();
    application_->begin_shutdown();
}

void ApplicationRunner::apply(std::vector<EntryPtr> entries) {
    if (entries.empty()) return;
    uint64_t bytes = 0;
    for (const EntryPtr& entry : entries) bytes += accounted_bytes(*entry);
    enqueue(bytes, QueuedEntries{std::move(entries)});
}

void ApplicationRunner::query(Token token, Index after, std::string request, uint64_t requester) {
    if (try_query_from_memory(token, after, request)) return;
    enqueue_request({token, RequestKind::query, after, std::move(request), {}, requester});
}

// Tries to execute a query on the event loop thread, because a lookup in memory is faster than
// waking the application thread. Returns false if the query must be queued instead.
bool ApplicationRunner::try_query_from_memory(Token token, Index after,
                                              const std::string& request) {
    if (immediate_reply_bytes_ >= kMaxReplyBytesPerBatch) return false;
    const std::unique_lock application_lock(application_mutex_, std::try_to_lock);
    if (!application_lock || stop_ || after > applied_index_) return false;
    std::optional<std::string> reply = application_->query_from_memory(request, applied_index_);
    if (!reply) return false;
    immediate_reply_bytes_ += reply->size();
    immediate_replies_.push_back({token, applied_index_, std::move(*reply)});
    return true;
}

void ApplicationRunner::find_result(Token token, Index index) {
    enqueue_request({token, RequestKind::find_result, index, {}, {}});
}

void ApplicationRunner::start_digest() { enqueue(0, DigestBarrier{}); }

void ApplicationRunner::queue_snapshot_step(SnapshotStep step) {
    enqueue_request({Token(), RequestKind::snapshot_step, {}, {}, std::move(step)});
}

void ApplicationRunner::request_flush() {
    enqueue_request({Token(), RequestKind::flush, {}, {}, {}});
}

void ApplicationRunner::cancel_request(Token token) { enqueue(0, Cancellation{token}); }

uint64_t ApplicationRunner::backlog_size(const Request& request) {
    return kRequestOverheadBytes + request.data.size();
}

void ApplicationRunner::enqueue_request(Request request) {
    const uint64_t bytes = backlog_size(request);
    enqueue(bytes, std::move(request));
}

void ApplicationRunner::enqueue(uint64_t bytes, Item item) {
    backlog_bytes_ += bytes;
    {
        std::lock_guard lock(mutex_);
        if (!busy_since_us_) busy_since_us_ = raw_now_us();
        inbox_.push_back(std::move(item));
    }
    worker_.wake();
}

AppCompletions ApplicationRunner::take_completions() {
    event_.drain();
    AppCompletions out;
    bool was_paused = false;
    {
        std::lock_guard lock(mutex_);
        has_completions_ = false;
        out.applied = completions_.applied;
        std::swap(out, completions_);
        was_paused = std::exchange(uncollected_bytes_, 0) >= options_.max_uncollected_bytes;
        // Restart the hang timer, because the delay was caused by the event loop and not by the
        // application.
        if (was_paused && busy_since_us_) busy_since_us_ = raw_now_us();
    }
    if (was_paused) {
        worker_.wake();
        scan_changed_.notify_all();
    }
    return out;
}

int64_t ApplicationRunner::oldest_pending_us() const {
    const int64_t since_us = busy_since_us_.load(std::memory_order_relaxed);
    if (!since_us) return 0;
    return std::clamp(application_->last_progress_us(), since_us, since_us + options_.max_busy_us);
}

void ApplicationRunner::run() {
    if (has_failed_) return;
    try {
        for (bool is_poll = stalled_; take_work(is_poll); is_poll = false) process_work();
        if (stalled_) worker_.wake(kStallPollInterval);
    } catch (const std::exception& e) {
        has_failed_ = true;
        if (!stop_) on_failure_(e.what());
    }
}

// Returns whether the application thread can make progress. Entries do not count while the
// application is stalled. The caller holds mutex_.
bool ApplicationRunner::has_work() const {
    const bool has_entries = (!batch_.empty() || !work_.empty()) && !stalled_;
    const bool has_requests = !requests_.empty() || (!waiting_scans_.empty() && !scan_running_);
    return !inbox_.empty() ||
           ((has_entries || has_requests) && uncollected_bytes_ < options_.max_uncollected_bytes);
}

// Moves the inbox to work_. Returns false if the runner is stopping or cannot make progress.
// `is_poll` gives a stalled application another attempt.
bool ApplicationRunner::take_work(bool is_poll) {
    const std::lock_guard lock(mutex_);
    if (!stalled_ && inbox_.empty() && work_.empty() && batch_.empty() && requests_.empty())
        busy_since_us_ = 0;
    if (!is_poll && !has_work()) return false;
    can_proceed_ = uncollected_bytes_ < options_.max_uncollected_bytes;
    if (work_.empty()) {
        std::swap(work_, inbox_);
    } else {
        std::move(inbox_.begin(), inbox_.end(), std::back_inserter(work_));
        inbox_.clear();
    }
    return !stop_;
}

// Applies one batch of entries and then executes one batch of requests, so that neither kind of
// work starves the other.
void ApplicationRunner::process_work() {
    if (!can_proceed_) return;
    if (batch_.empty()) fill_batch();
    if (!batch_.empty()) {
        const std::lock_guard application_lock(application_mutex_);
        stalled_ = !application_->poll_ready();
        if (!stalled_) apply_batch();
    }
    if (stalled_) move_requests_ahead();
    if (!scan_running_ && !waiting_scans_.empty()) {
        Request next = take_next_scan();
        backlog_bytes_ += backlog_size(next);
        requests_.push_front(std::move(next));
    }
    if (batch_.empty() || stalled_) execute_requests();
}

// While the application is stalled, moves requests ahead of the queued entries. The requests are
// then served from the current state, unless they require a later index.
void ApplicationRunner::move_requests_ahead() {
    std::deque<Item> entries;
    for (Item& item : std::exchange(work_, {})) {
        if (auto* request = std::get_if<Request>(&item)) {
            requests_.push_back(std::move(*request));
        } else if (const auto* cancellation = std::get_if<Cancellation>(&item)) {
            remove_request(cancellation->token);
        } else {
            entries.push_back(std::move(item));
        }
    }
    work_ = std::move(entries);
}

// Moves entries from work_ to batch_ until the batch is full, and moves the requests between and
// after those entries to requests_. The requests run after the batch, so each one sees at least the
// entries that were queued before it.
void ApplicationRunner::fill_batch() {
    while (!work_.empty()) {
        Item& item = work_.front();
        if (auto* queued = std::get_if<QueuedEntries>(&item)) {
            if (!take_entries(*queued)) return;
        } else if (auto* request = std::get_if<Request>(&item)) {
            requests_.push_back(std::move(*request));
        } else if (std::holds_alternative<DigestBarrier>(item)) {
            if (!batch_.empty()) return;
            launch_digest();
        } else {
            remove_request(std::get<Cancellation>(item).token);
        }
        work_.pop_front();
    }
}

// Moves entries to batch_ until the batch is full. Returns whether all of them were moved.
bool ApplicationRunner::take_entries(QueuedEntries& queued) {
    for (; queued.taken < queued.entries.size(); ++queued.taken) {
        EntryPtr& entry = queued.entries[queued.taken];
        const uint64_t bytes = accounted_bytes(*entry);
        const bool is_full =
            batch_.size() >= options_.batch_entries || batch_bytes_ + bytes > options_.batch_bytes;
        if (is_full && !batch_.empty()) return false;
        batch_bytes_ += bytes;
        batch_.push_back(std::move(entry));
    }
    return true;
}

void ApplicationRunner::apply_batch() {
    AppCompletions completions;
    const size_t applied_count = application_->apply(batch_, completions.results);
    applied_index_ = batch_[applied_count - 1]->index;
    application_->take_lease_changes(completions.leases);
    const auto rest = batch_.begin() + std::ptrdiff_t(applied_count);
    uint64_t remaining_bytes = 0;
    for (auto entry = rest; entry != batch_.end(); ++entry)
        remaining_bytes += accounted_bytes(**entry);
    batch_.erase(batch_.begin(), rest);
    // Reduce the backlog before the event loop can see the completions.
    record_progress(std::exchange(batch_bytes_, remaining_bytes) - remaining_bytes);
    publish(std::move(completions));
    release_deferred_requests();
}

void ApplicationRunner::release_deferred_requests() {
    const auto end = deferred_requests_.upper_bound(applied_index_);
    for (auto it = deferred_requests_.begin(); it != end; ++it) {
        backlog_bytes_ += backlog_size(it->second);
        requests_.push_back(std::move(it->second));
    }
    deferred_requests_.erase(deferred_requests_.begin(), end);
}

void ApplicationRunner::execute_requests() {
    AppCompletions completions;
    uint64_t bytes = 0;
    int64_t end_us = 0;
    for (size_t n = 0;
         n < kMaxRepliesPerBatch && bytes < kMaxReplyBytesPerBatch && !requests_.empty() && !stop_;
         ++n) {
        if (n > 0 && raw_now_us() >= end_us) break;
        if (n % kPrefetchBatchSize == 0 && !last_replies_hit_limit_) prefetch_queries();
        if (n == 0) end_us = raw_now_us() + kMaxReplyBatchUs;
        Request request = std::move(requests_.front());
        requests_.pop_front();
        const uint64_t size = backlog_size(request);
        if ((request.kind == RequestKind::query || stalled_) && request.index > applied_index_) {
            // A deferred request must not count toward the backlog, because it could otherwise
            // block the entries that it is waiting for.
            backlog_bytes_ -= size;
            deferred_requests_.emplace(request.index, std::move(request));
            continue;
        }
        if (!try_execute(request, completions)) {
            // Queries that are waiting for the scan thread do not count toward the backlog.
            backlog_bytes_ -= size;
            continue;
        }
        if (!completions.replies.empty() && completions.replies.back().reply)
            bytes += completions.replies.back().reply->size();
        record_progress(size);
    }
    // Skip prefetching after large replies, because most of the prefetched data would be discarded.
    last_replies_hit_limit_ = bytes >= kMaxReplyBytesPerBatch;
    if (completions.replies.empty() && completions.digests.empty() &&
        completions.snapshot_results.empty())
        return;
    {
        const std::lock_guard application_lock(application_mutex_);
        application_->end_prefetch();
    }
    publish(std::move(completions));
}

void ApplicationRunner::prefetch_queries() {
    std::vector<std::string_view> requests;
    for (size_t n = 0; n < std::min(requests_.size(), kPrefetchBatchSize); ++n) {
        const Request& request = requests_[n];
        if (request.kind == RequestKind::query && request.index <= applied_index_)
            requests.push_back(request.data);
    }
    if (requests.size() > 1) application_->prefetch(requests);
}

// Executes `request` or starts it as a scan. Returns false if it was moved to waiting_scans_
// because another scan is running.
bool ApplicationRunner::try_execute(Request& request, AppCompletions& out) {
    if (request.kind == RequestKind::query) {
        if (std::optional<Result<std::string>> reply =
                application_->query_from_store(request.data, applied_index_)) {
            out.replies.push_back({request.token, applied_index_, std::move(*reply)});
            return true;
        }
        if (scan_running_) {
            waiting_scans_.push_back(std::move(request));
            return false;
        }
    }
    const std::lock_guard application_lock(application_mutex_);
    // Prefetched data must be released before a call that can change the state.
    application_->end_prefetch();
    if (request.kind != RequestKind::query || !try_start_scan(request))
        execute_exclusively(request, out);
    return true;
}

// Removes and returns the waiting scan whose requester was served least recently, so that a
// requester with many scans delays only itself.
ApplicationRunner::Request ApplicationRunner::take_next_scan() {
    const auto last_scan_number = [this](const Request& request) {
        const auto last = last_scan_by_requester_.find(request.requester);
        return last == last_scan_by_requester_.end() ? 0 : last->second;
    };
    const auto next = std::ranges::min_element(waiting_scans_, {}, last_scan_number);
    Request request = std::move(*next);
    waiting_scans_.erase(next);
    if (waiting_scans_.empty()) last_scan_by_requester_.clear();
    return request;
}

bool ApplicationRunner::try_start_scan(const Request& request) {
    std::optional<Application::ScanJob> job =
        application_->prepare_scan(request.data, applied_index_);
    if (!job) return false;
    {
        const std::lock_guard lock(mutex_);
        last_scan_by_requester_[request.requester] = ++scans_started_;
        scan_ = Scan{request.token, applied_index_, std::move(*job)};
        scan_running_ = true;
    }
    scan_worker_.wake();
    return true;
}

void ApplicationRunner::run_scan() {
    std::unique_lock lock(mutex_);
    scan_changed_.wait(lock, [this] {
        return stop_ || !scan_.job || uncollected_bytes_ < options_.max_uncollected_bytes;
    });
    if (stop_ || !scan_.job) return;
    Scan next = std::exchange(scan_, Scan());
    lock.unlock();
    try {
        AppCompletions completions;
        completions.replies.push_back({next.token, next.applied, next.job()});
        add_completions(std::move(completions));
        // Destroy the job and its view of the store before taking the lock.
        next.job = nullptr;
        lock.lock();
        scan_running_ = false;
        scan_changed_.notify_all();
        worker_.wake();
    } catch (const std::exception& e) {
        if (!stop_) on_failure_(e.what());
    }
}

void ApplicationRunner::launch_digest() {
    cancel_digest();
    digest_cancelled_ = false;
    const std::lock_guard application_lock(application_mutex_);
    application_->end_prefetch();
    digest_thread_ = std::thread(&ApplicationRunner::run_digest, this,
                                 application_->prepare_digest(), applied_index_);
}

void ApplicationRunner::run_digest(Application::DigestJob job, Index index) {
    ::pthread_setname_np(::pthread_self(), "digest");
    ::setpriority(PRIO_PROCESS, 0, kDigestNiceness);  // affects only this thread
    AppDigest result{index, 0, false};
    try {
        if (const std::optional<uint64_t> digest = job ? job(digest_cancelled_) : std::nullopt)
            result = {index, *digest};
    } catch (const DamagedStore& e) {
        // The node must not count as a healthy replica. Its next start replaces the store.
        if (!stop_) on_failure_(e.what());
        return;
    } catch (const std::exception& e) {
        // No request depends on the digest, so other errors must not stop the daemon.
        result.error = e.what();
    }
    job = nullptr;
    AppCompletions completions;
    completions.digests.push_back(std::move(result));
    add_completions(std::move(completions));
}

// Stops the digest thread, if there is one, and waits for it.
void ApplicationRunner::cancel_digest() {
    digest_cancelled_ = true;
    if (digest_thread_.joinable()) digest_thread_.join();
}

// Waits until no scan is running, which is required before the state is replaced. Returns false if
// the runner is stopping.
bool ApplicationRunner::wait_for_scan() {
    std::unique_lock lock(mutex_);
    scan_changed_.wait(lock, [this] { return stop_ || !scan_running_; });
    return !stop_;
}

void ApplicationRunner::execute_exclusively(const Request& request, AppCompletions& out) {
    switch (request.kind) {
        case RequestKind::query:
            out.replies.push_back(
                {request.token, applied_index_, application_->query(request.data, applied_index_)});
            return;
        case RequestKind::find_result:
            out.replies.push_back(
                {request.token, applied_index_, application_->find_result(request.index)});
            return;
        case RequestKind::flush: application_->request_flush(); return;
        case RequestKind::snapshot_step:
            if (request.step.kind == SnapshotStep::Kind::install) cancel_digest();
            if (request.step.kind == SnapshotStep::Kind::install && !wait_for_scan()) return;
            if (std::optional<SnapshotStepResult> step_result =
                    run_snapshot_step(request.step, *application_)) {
                if (step_result->kind == SnapshotStep::Kind::install && step_result->chunk) {
                    applied_index_ = request.step.index;
                    application_->take_lease_changes(out.leases);
                    release_deferred_requests();
                }
                out.snapshot_results.push_back(std::move(*step_result));
            }
            return;
    }
}

void ApplicationRunner::remove_request(Token token) {
    std::erase_if(deferred_requests_,
                  [token](const auto& deferred) { return deferred.second.token == token; });
    std::erase_if(waiting_scans_,
                  [token](const Request& request) { return request.token == token; });
    std::erase_if(requests_, [this, token](const Request& request) {
        if (request.token == token) backlog_bytes_ -= backlog_size(request);
        return request.token == token;
    });
}

void ApplicationRunner::publish(AppCompletions&& completions) {
    completions.applied = applied_index_;
    add_completions(std::move(completions));
}

void ApplicationRunner::add_completions(AppCompletions&& completions) {
    {
        std::lock_guard lock(mutex_);
        // The applied index can decrease when an older snapshot is installed.
        if (completions.applied) completions_.applied = completions.applied;
        for (const AppliedResult& applied : completions.results)
            uncollected_bytes_ += applied.result.size();
        for (const AppReply& reply : completions.replies)
            uncollected_bytes_ += reply.reply ? reply.reply->size() : 0;
        for (const SnapshotStepResult& step_result : completions.snapshot_results)
            uncollected_bytes_ += step_result.chunk ? step_result.chunk->bytes.size() : 0;
        auto append = [](auto& to, auto& from) {
            std::move(from.begin(), from.end(), std::back_inserter(to));
        };
        append(completions_.results, completions.results);
        append(completions_.replies, completions.replies);
        append(completions_.digests, completions.digests);
        append(completions_.snapshot_results, completions.snapshot_results);
        append(completions_.leases, completions.leases);
        if (std::exchange(has_completions_, true)) return;
    }
    event_.signal();
}

// Subtracts `bytes` of finished work from the backlog and restarts the hang timer. take_work()
// stops the timer if no work remains.
void ApplicationRunner::record_progress(uint64_t bytes) {
    backlog_bytes_ -= bytes;
    if (!stalled_) busy_since_us_ = raw_now_us();
}

}  // namespace assent
