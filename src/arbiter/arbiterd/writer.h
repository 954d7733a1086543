// The thread that writes the arbiter's records to disk. It writes one batch at a time, so changes
// that arrive during a write share the next sync. Between writes, the thread tests the disk
// periodically, so that a failure is known before a cluster needs the arbiter.
#pragma once

#include <chrono>
#include <condition_variable>
#include <functional>
#include <mutex>
#include <optional>
#include <string>
#include <thread>

#include "arbiter/arbiterd/record_file.h"
#include "common/base/event_fd.h"

namespace assent::arbiter {

struct DiskTestTimes {
    // The time between two tests of the disk.
    std::chrono::milliseconds interval{60'000};
    // A write or test that takes longer than this is reported as a problem.
    std::chrono::milliseconds max_duration{3'000};
};

// All methods must be called from one thread.
class Writer {
  public:
    // Called on the writer's thread when a write or sync fails. The callback must terminate the
    // process, because the state on disk is then unknown. If it returns, as it does in tests, the
    // writer never becomes idle again.
    using FailedFn = std::function<void(const std::string& error)>;

    // Takes ownership of a file that has been loaded or created, and has just been synced.
    Writer(RecordFile file, const DiskTestTimes& times, FailedFn on_failed);
    // Completes the current write, unless that write is waiting for disk space.
    ~Writer();
    Writer(const Writer&) = delete;
    Writer& operator=(const Writer&) = delete;

    // Returns the size of the largest batch that can be appended. The writer must be idle.
    size_t available_bytes() const { return available_bytes_; }
    // Starts to write a batch. If `is_full_state` is true, the batch replaces the whole file. The
    // writer must be idle.
    void write(std::string batch, bool is_full_state);

    bool is_idle() const;
    // Blocks until the writer is idle, has failed, or is waiting for disk space.
    void wait();
    // Returns an event that is signalled when the writer becomes idle. The caller must drain it.
    EventFd& completion_event() { return completion_event_; }
    uint64_t syncs() const;
    // Returns the error that blocks the current write, or an empty string. A write that fails for
    // lack of disk space is retried indefinitely.
    std::string last_error() const;
    // Returns why a record might not become durable, or an empty string if the latest write or test
    // succeeded and none is overdue. The text contains no paths, because it is sent to the nodes.
    std::string describe_problem() const;

  private:
    void run();
    bool test_disk();
    void report_failure(const std::string& error);
    bool write_batch(const std::string& batch, bool is_full_state);
    bool wait_for_space(const std::string& reason);

    RecordFile file_;
    const DiskTestTimes times_;
    const FailedFn on_failed_;
    EventFd completion_event_;
    // The writer thread updates this field before it becomes idle.
    size_t available_bytes_ = 0;

    // Protects the fields below. It is never held during I/O.
    mutable std::mutex mutex_;
    std::condition_variable state_changed_;
    std::string batch_;
    bool is_full_state_ = false;
    bool busy_ = false;
    bool should_stop_ = false;
    uint64_t sync_count_ = 0;
    std::string last_error_;
    bool has_space_;
    // When the current write or test started, if there is one.
    std::optional<std::chrono::steady_clock::time_point> io_started_at_;

    // Declared last, because the thread uses all other fields.
    std::thread thread_;
};

}  // namespace assent::arbiter
