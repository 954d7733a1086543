// Saves the store, transfers snapshots and looks after the database, outside the event loop.
#pragma once

#include <condition_variable>
#include <deque>
#include <memory>
#include <mutex>
#include <optional>

#include "etcd/disk/database.h"
#include "etcd/replica/local_node.h"
#include "etcd/replica/state_machine.h"
#include "etcd/rpc/worker.h"

namespace assent::etcd {

// Use the methods only on the loop's thread.
class Storage {
  public:
    using DoneFn = std::function<void(const Result<void>& result)>;
    using LoadedFn = std::function<void(Result<std::unique_ptr<StateMachine>> machine)>;

    // Loads the database. Blocks and throws Failure.
    Storage(Loop& loop, const std::string& directory, FaultInjector inject_fault = {});
    ~Storage();

    // Returns the loaded state. Call it only once. Throws Failure if the state is inconsistent.
    std::unique_ptr<StateMachine> take_machine();

    const Position& durable_position() const { return durable_position_; }
    // Returns the error of the database, after which the program must exit.
    std::optional<Failure> failure() const { return database_.failure(); }
    const StorageStatistics& statistics() const { return statistics_; }

    // Queues the machine's changes for the database, unless there are none or a snapshot is being
    // loaded. `bytes` estimates their size. With `is_durable`, all changes so far are also flushed.
    // Returns whether `done` will be called.
    bool save_changes(StateMachine& machine, size_t bytes, bool is_durable,
                      std::function<void()> done);
    // See Database::is_flush_due().
    bool is_flush_due() const { return database_.is_flush_due(); }
    // Returns the total `bytes` of the queued changes.
    size_t get_queued_bytes() const;
    // Blocks until get_queued_bytes() is at most `max_bytes`, or for at most a second.
    void wait_for_disk(size_t max_bytes);
    // Waits for the disk and saves the remaining changes durably. Call no other method afterwards.
    // Throws Failure.
    void save_and_close(StateMachine& machine);

    // The descriptors must stay open until `done` is called.
    void save_snapshot(FrozenStore store, int fd, DoneFn done);
    // Replaces the database with a snapshot.
    void load_snapshot(int fd, uint64_t length, const Position& position, LoadedFn done);
    // Does everything that load_snapshot() does before it replaces the database.
    void test_snapshot(int fd, uint64_t length, DoneFn done);
    // Destroys a machine in the background.
    void discard_machine(std::unique_ptr<StateMachine> machine);

    // Verifies the next values if that is due, and measures the database.
    // Call it regularly with the monotonic time.
    void run_due_tasks(int64_t now_us);
    // Frees the space of all records whose removal has been flushed. Requests that arrive during
    // a run share the next one.
    void defragment(DoneFn done);

  private:
    struct Save {
        StoreChanges changes;
        Position position;
        size_t bytes = 0;
    };

    void write_oldest_save();
    void start_defragmenting();

    Database database_;
    Position durable_position_;
    Position queued_position_;
    bool has_unflushed_changes_ = false;
    size_t loads_in_progress_ = 0;
    StorageStatistics statistics_;

    mutable std::mutex mutex_;
    std::condition_variable written_;
    std::deque<Save> saves_;   // Guarded by mutex_.
    size_t queued_bytes_ = 0;  // Guarded by mutex_.

    uint64_t next_verified_id_ = 0;
    int64_t next_verification_us_ = 0;
    int64_t next_usage_check_us_ = 0;
    bool is_defragmenting_ = false;
    std::vector<DoneFn> defragmentation_requests_;

    // Only this thread changes the state of the database.
    std::optional<Worker> database_worker_;
    // Long jobs have their own threads, so that they do not delay saves or each other.
    Worker snapshot_worker_;
    Worker upkeep_worker_;
};

}  // namespace assent::etcd
