#include "consensus/ledger/ledger.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <condition_variable>
#include <mutex>
#include <utility>

#include "common/base/clock.h"
#include "common/base/event_fd.h"
#include "common/base/log.h"
#include "common/base/worker.h"
#include "consensus/core/text.h"
#include "consensus/ledger/state_file.h"
#include "consensus/ledger/store.h"

namespace assent::ledger {
namespace {

class ThreadedLedger : public Ledger {
  public:
    ThreadedLedger(Env& env, std::unique_ptr<Store> store, const LedgerOptions& options)
        : env_(env), dir_(options.dir), segment_bytes_(options.segment_bytes),
          quota_bytes_(options.quota_bytes), store_(std::move(store)) {
        failure_handler_ = [dir = dir_](const std::string& message) {
            ASSENT_ERROR("the ledger in {} failed: {}", dir, message);
            ASSENT_ERROR(
                "exiting because durability can no longer be guaranteed. What to do: check the "
                "free disk space and the system log, then restart assentd");
            log_close();
            ::_exit(1);
        };
        store_->set_space_waiter(
            [this](const std::string& reason) { return wait_for_space(reason); });
        check_space();
        worker_.poll_every(kCheckInterval);
        worker_.wake();
    }

    ~ThreadedLedger() override {
        {
            const std::lock_guard guard(mutex_);
            stop_ = true;
        }
        stopping_.notify_one();
        worker_.stop();
        run_step();
    }

    void for_each(Index from, const std::function<void(const EntryPtr&)>& fn) override {
        store_->for_each(from, fn);
    }

    void submit(Persist&& request) override {
        {
            const std::lock_guard guard(mutex_);
            if (queue_.empty()) queued_since_us_ = monotonic_us();
            // Hide the entries that this request removes from readers until the removal is durable.
            if (request.truncate_from || request.resets_ledger)
                pending_truncations_.push_back(
                    {request.resets_ledger ? Index(1) : request.truncate_from, request.seq});
            queue_.push_back(std::move(request));
        }
        worker_.wake();
    }

    int event_fd() const override { return event_.fd(); }

    PersistSeq completed() override {
        event_.drain();
        return PersistSeq(completed_seq_.load(std::memory_order_acquire));
    }

    void on_failure(std::function<void(const std::string&)> handler) override {
        const std::lock_guard guard(mutex_);
        failure_handler_ = std::move(handler);
    }

    Result<std::vector<EntryPtr>> read(Index from, Index last_index, uint64_t max_bytes,
                                       bool* is_damaged) override {
        {
            const std::lock_guard guard(mutex_);
            for (const PendingTruncation& truncation : pending_truncations_) {
                if (from >= truncation.from)
                    return Error{fmt::format(
                        "cannot read entry {} from the ledger in {}: it is being truncated", from,
                        dir_)};
                last_index = std::min(last_index, prior(truncation.from));
            }
        }
        return store_->read(from, last_index, max_bytes, is_damaged);
    }

    LedgerImage image() const override { return store_->image(); }

    void repair(LedgerRepair repair) override {
        {
            const std::lock_guard guard(mutex_);
            repair_ = std::move(repair);
        }
        worker_.wake();
    }

    void release(Index applied) override { store_->release(applied); }
    void retain_backlog(std::optional<Index> after) override { store_->retain_backlog(after); }
    uint64_t measure_backlog(Index after) const override { return store_->measure_backlog(after); }
    CompactionPointPtr read_backlog_point() const override { return store_->read_backlog_point(); }

    Index first() const override { return store_->first(); }

    LedgerSpace space() const override {
        const std::lock_guard guard(mutex_);
        return space_;
    }

    LedgerStats stats() const override {
        const std::lock_guard guard(mutex_);
        LedgerStats stats = stats_;
        stats.oldest_pending_us = busy_since_us_ != 0 ? busy_since_us_
                                  : queue_.empty()    ? 0
                                                      : queued_since_us_;
        std::vector<uint64_t> times = sync_times_;
        if (!times.empty()) {
            const auto p99 = times.begin() + std::ptrdiff_t(times.size() * 99 / 100);
            std::nth_element(times.begin(), p99, times.end());
            stats.fsync_p99_us = *p99;
        }
        return stats;
    }

  private:
    using Clock = Worker::Clock;

    // The number of recent sync durations from which the 99th percentile is computed.
    static constexpr size_t kMaxSyncSamples = 1024;
    // How often the writer thread checks the free space and that its files still exist.
    static constexpr std::chrono::milliseconds kCheckInterval{500};
    // The ledger is sealed when it has been idle for this duration. Normally, the core has saved the
    // confirmation of the last entry by then, which leaves only one sync to do.
    static constexpr std::chrono::milliseconds kSealDelay{750};
    // The delay before each step of preallocation that is not urgent.
    static constexpr std::chrono::milliseconds kPreparationPause{25};

    // The entries at index `from` and above are hidden from readers until persist request `until`
    // is durable.
    struct PendingTruncation {
        Index from;
        PersistSeq until;
    };

    // Processes the queued requests and any other work that is due, and schedules the next step.
    void run_step() {
        if (has_ended_) return;
        const Clock::time_point now = Clock::now();
        std::unique_lock lock(mutex_);
        const std::optional<LedgerRepair> repair = std::exchange(repair_, std::nullopt);
        batch_.swap(queue_);
        if (!batch_.empty()) busy_since_us_ = queued_since_us_;
        const bool stop = stop_;
        lock.unlock();
        Result<void> result = process_batch(batch_, stop);
        if (!batch_.empty()) seal_at_ = Clock::now() + kSealDelay;
        // Free the entries outside the lock.
        batch_.clear();
        if (result && !stop && store_->should_seal() && now >= seal_at_) result = store_->seal();
        if (result && !stop && repair) result = store_->repair(*repair);
        if (result) result = run_periodic_checks();
        lock.lock();
        stats_.syncs = store_->syncs();
        stats_.bytes = store_->bytes();
        stats_.kept_bytes = store_->kept_bytes();
        stats_.free_bytes = free_bytes_;
        stats_.exceeds_retention = store_->exceeds_retention();
        stats_.is_low_on_space = is_low_on_space();
        stats_.backlog_held_upto = store_->backlog_held_upto();
        stats_.compaction_point = store_->outline().compaction_point.index;
        has_ended_ = stop || !result;
        if (!result && stopped_waiting_for_space_) return;
        if (!result) return fail(lock, result.error());
        busy_since_us_ = 0;
        lock.unlock();
        if (should_prepare_segment()) worker_.wake(prepare_at_ - Clock::now());
        if (store_->should_seal()) worker_.wake(seal_at_ - Clock::now());
    }

    // Writes and syncs `batch`, deletes unneeded segments, and then either closes the store or
    // performs one step of preallocating the next segment.
    Result<void> process_batch(const std::vector<Persist>& batch, bool stop) {
        if (!batch.empty()) {
            if (Result<void> result = store_->write(batch); !result) return result;
            const int64_t start_us = monotonic_us();
            if (Result<void> result = store_->sync(); !result) return result;
            complete(batch.back().seq, uint64_t(monotonic_us() - start_us));
            prepare_at_ = Clock::now() + kPreparationPause;
            // If the next segment could not be created, the remaining space can run out before the
            // next periodic check.
            if (!store_->shortage_reason().empty()) check_space();
        }
        const uint64_t affordable_bytes = is_near_quota() ? 0 : affordable_retention_bytes_;
        if (Result<void> result = store_->compact(is_low_on_space(), affordable_bytes); !result)
            return result;
        if (stop) return store_->close();
        const bool should_prepare =
            should_prepare_segment() &&
            (Clock::now() >= prepare_at_ || store_->needs_next_segment_urgently());
        if (!should_prepare) return {};
        const Clock::time_point start = Clock::now();
        if (Result<void> result = store_->prepare_next_segment(zero_steps_.step_bytes()); !result)
            return result;
        zero_steps_.finish_step(Clock::now() - start);
        prepare_at_ = Clock::now() + kPreparationPause;
        can_prepare_segment_ = store_->shortage_reason().empty();
        // Report the shortage to the core immediately.
        if (!can_prepare_segment_) check_space();
        return {};
    }

    // Returns whether space is so low that new writes would soon be refused.
    bool is_low_on_space() const { return is_near_reserve_ || is_near_quota(); }
    bool is_near_quota() const { return store_->kept_bytes() + 2 * segment_bytes_ >= quota_bytes_; }

    bool should_prepare_segment() const {
        return can_prepare_segment_ && store_->needs_next_segment();
    }

    // Updates the disk space status and verifies that the ledger has not been deleted. Runs at most
    // twice per kCheckInterval, so that jitter skips no poll. Entries that are written to a deleted
    // file would be acknowledged and then lost when the process exits.
    Result<void> run_periodic_checks() {
        const Clock::time_point now = Clock::now();
        if (now - last_check_ < kCheckInterval / 2) return {};
        last_check_ = now;
        if (env_.is_missing(dir_ + "/" + StateFile::kNames[0]))
            return Error{"its files were deleted or moved while assentd was running"};
        can_prepare_segment_ = true;
        check_space();
        return {};
    }

    void check_space() {
        const FileSystemSpace space = env_.space(dir_);
        const uint64_t kept_bytes = store_->kept_bytes();
        free_bytes_ = space.free;
        is_near_reserve_ = space.free < space.reserve() + space.reserve() / 2 + 2 * segment_bytes_;
        // Disks of equal size fill up at slightly different times. The first node to stop must not
        // need a snapshot, for which it has no room.
        affordable_retention_bytes_ = space.free < space.reserve() / 2 + segment_bytes_
                                          ? 0
                                          : std::min<uint64_t>(space.reserve(), 16 << 20);
        LedgerSpace status;
        if (const std::string& shortage = store_->shortage_reason(); !shortage.empty()) {
            status = {store_->is_segment_nearly_full() ? DiskSpace::exhausted : DiskSpace::low,
                      shortage};
        } else if (kept_bytes + segment_bytes_ >= quota_bytes_) {
            status = {
                kept_bytes >= quota_bytes_ ? DiskSpace::exhausted : DiskSpace::low,
                fmt::format("the ledger in {} is using {} MiB of its {} MiB quota "
                            "(assent.ledger_quota_bytes); run 'assentctl debug ledger status' to "
                            "see why old entries are being retained",
                            dir_, kept_bytes >> 20, quota_bytes_ >> 20)};
        } else if (space.free < space.reserve() + (shortage_reported_ ? space.reserve() / 4 : 0)) {
            status = {DiskSpace::low,
                      fmt::format("the file system of {} has {} MiB left", dir_, space.free >> 20)};
        }
        publish_space(std::move(status));
    }

    // Publishes the disk space status, and wakes the event loop if its level has changed.
    void publish_space(LedgerSpace status) {
        shortage_reported_ = status.space != DiskSpace::sufficient;
        {
            const std::lock_guard guard(mutex_);
            std::swap(space_, status);
            if (space_.space == status.space) return;
        }
        event_.signal();
    }

    // Called on the writer thread when a write cannot continue for lack of space. Waits for one
    // check interval and returns true, or returns false if the ledger is being closed.
    bool wait_for_space(const std::string& reason) {
        publish_space({DiskSpace::exhausted, reason});
        std::unique_lock lock(mutex_);
        stopped_waiting_for_space_ =
            stopping_.wait_for(lock, kCheckInterval, [this] { return stop_; });
        return !stopped_waiting_for_space_;
    }

    void complete(PersistSeq seq, uint64_t sync_us) {
        {
            const std::lock_guard guard(mutex_);
            ++stats_.batches;
            if (sync_times_.size() < kMaxSyncSamples) {
                sync_times_.push_back(sync_us);
            } else {
                sync_times_[stats_.batches % kMaxSyncSamples] = sync_us;
            }
            busy_since_us_ = 0;
            std::erase_if(pending_truncations_, [seq](const PendingTruncation& truncation) {
                return truncation.until <= seq;
            });
            completed_seq_.store(seq.value, std::memory_order_release);
        }
        event_.signal();
    }

    void fail(std::unique_lock<std::mutex>& lock, const std::string& message) {
        const auto handler = failure_handler_;
        lock.unlock();
        handler(message);
    }

    Env& env_;
    const std::string dir_;
    const uint64_t segment_bytes_;
    const uint64_t quota_bytes_;
    // Other threads use only the store's thread-safe methods.
    const std::unique_ptr<Store> store_;
    EventFd event_;
    std::atomic<uint64_t> completed_seq_ = 0;

    // The following fields belong to the writer thread.
    Clock::time_point last_check_ = Clock::now();
    Clock::time_point seal_at_ = last_check_ + kSealDelay;
    Clock::time_point prepare_at_;
    // On a fast disk, the fixed cost of small steps would lower the write rate.
    StepSizer zero_steps_;
    // The batch is swapped with queue_, so that both vectors keep their capacity.
    std::vector<Persist> batch_;
    // True once the store has failed or is closed. No further request completes.
    bool has_ended_ = false;
    // Whether the most recently published status reported a shortage.
    bool shortage_reported_ = false;
    bool is_near_reserve_ = false;
    uint64_t affordable_retention_bytes_ = 0;
    uint64_t free_bytes_ = 0;
    // False if preallocating the next segment failed for lack of space. The periodic check sets it
    // to true again.
    bool can_prepare_segment_ = true;
    // True if the thread stopped waiting for space because the ledger is being closed.
    bool stopped_waiting_for_space_ = false;

    // Guards the following fields. It is never held during I/O.
    mutable std::mutex mutex_;
    std::condition_variable stopping_;
    std::vector<Persist> queue_;
    std::optional<LedgerRepair> repair_;
    // The time at which the oldest request in queue_ was submitted.
    int64_t queued_since_us_ = 0;
    // The time at which the oldest request of the current batch was submitted, or 0 if there is no
    // batch.
    int64_t busy_since_us_ = 0;
    std::vector<PendingTruncation> pending_truncations_;
    LedgerSpace space_;
    bool stop_ = false;
    LedgerStats stats_;
    std::vector<uint64_t> sync_times_;
    std::function<void(const std::string&)> failure_handler_;

    Worker worker_{"ledger", [this] { run_step(); }};
};

}  // namespace

std::unique_ptr<Ledger> Ledger::open(Env& env, const LedgerOptions& options,
                                     RecoveryInfo& recovery) {
    return std::make_unique<ThreadedLedger>(env, Store::open(env, options, recovery), options);
}

}  // namespace assent::ledger
