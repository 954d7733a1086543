// The arbiter's disk writer thread.
#include "arbiter/arbiterd/writer.h"

#include <fmt/format.h>

#include <utility>

#include "common/base/log.h"

namespace assent::arbiter {

namespace {
// The interval at which a write is retried while the disk is full.
constexpr auto kRetryInterval = std::chrono::seconds(1);
}  // namespace

Writer::Writer(RecordFile file, const DiskTestTimes& times, FailedFn on_failed)
    : file_(std::move(file)), times_(times), on_failed_(std::move(on_failed)),
      available_bytes_(file_.available_bytes()), has_space_(file_.has_space_for_replacement()),
      thread_([this] { run(); }) {}

Writer::~Writer() {
    {
        const std::lock_guard guard(mutex_);
        should_stop_ = true;
    }
    state_changed_.notify_all();
    thread_.join();
}

void Writer::write(std::string batch, bool is_full_state) {
    {
        const std::lock_guard guard(mutex_);
        batch_ = std::move(batch);
        is_full_state_ = is_full_state;
        busy_ = true;
    }
    state_changed_.notify_all();
}

bool Writer::is_idle() const {
    const std::lock_guard guard(mutex_);
    return !busy_;
}

void Writer::wait() {
    std::unique_lock lock(mutex_);
    state_changed_.wait(lock, [this] { return !busy_ || !last_error_.empty(); });
}

uint64_t Writer::syncs() const {
    const std::lock_guard guard(mutex_);
    return sync_count_;
}

std::string Writer::last_error() const {
    const std::lock_guard guard(mutex_);
    return last_error_;
}

std::string Writer::describe_problem() const {
    const std::lock_guard guard(mutex_);
    if (!last_error_.empty()) return "writes to its disk fail";
    if (io_started_at_ && std::chrono::steady_clock::now() - *io_started_at_ > times_.max_duration)
        return fmt::format("a write to its disk has taken more than {} ms",
                           times_.max_duration.count());
    return has_space_ ? "" : "its disk is full";
}

void Writer::run() {
    std::unique_lock lock(mutex_);
    auto test_at = std::chrono::steady_clock::now() + times_.interval;
    bool was_test = false;
    for (;;) {
        state_changed_.wait_until(lock, test_at, [this] { return busy_ || should_stop_; });
        if (!busy_ && should_stop_) return;
        // On a busy arbiter, a test that is due goes before the next batch.
        const bool is_test = !busy_ || (!was_test && std::chrono::steady_clock::now() >= test_at);
        was_test = is_test;
        const std::string batch = is_test ? "" : std::exchange(batch_, {});
        const bool is_full_state = is_full_state_;
        io_started_at_ = std::chrono::steady_clock::now();
        lock.unlock();
        const bool written = is_test ? test_disk() : write_batch(batch, is_full_state);
        if (!written) return;
        const bool has_space = file_.has_space_for_replacement();
        lock.lock();
        io_started_at_.reset();
        has_space_ = has_space;
        if (is_test) {
            test_at = std::chrono::steady_clock::now() + times_.interval;
            continue;
        }
        ++sync_count_;
        busy_ = false;
        state_changed_.notify_all();
        completion_event_.signal();
    }
}

// Returns false if the disk has failed.
bool Writer::test_disk() {
    const Result<void> result = file_.test_disk();
    if (!result) report_failure(result.error());
    return bool(result);
}

void Writer::report_failure(const std::string& error) {
    on_failed_(error);
    const std::lock_guard guard(mutex_);
    last_error_ = error;
    state_changed_.notify_all();
}

// Writes one batch, waiting for disk space if necessary. Returns false if the write failed or the
// writer was stopped while waiting.
bool Writer::write_batch(const std::string& batch, bool is_full_state) {
    for (;;) {
        const Result<void> result = is_full_state ? file_.replace(batch) : file_.append(batch);
        if (result) break;
        if (!result.failure().is_shortage) {
            report_failure(result.error());
            return false;
        }
        if (!wait_for_space(result.error())) return false;
    }
    available_bytes_ = file_.available_bytes();
    const std::lock_guard guard(mutex_);
    if (!last_error_.empty())
        ASSENT_NOTICE("disk space is available again; resuming requests that change a record");
    last_error_.clear();
    return true;
}

bool Writer::wait_for_space(const std::string& reason) {
    std::unique_lock lock(mutex_);
    if (last_error_ != reason) {
        ASSENT_ERROR(
            "{}; requests that change a record will get no response until disk space is available",
            reason);
        last_error_ = reason;
        state_changed_.notify_all();
    }
    return !state_changed_.wait_for(lock, kRetryInterval, [this] { return should_stop_; });
}

}  // namespace assent::arbiter
