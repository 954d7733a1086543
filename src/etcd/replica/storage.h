// Saves the store and transfers snapshots, outside the event loop.
#pragma once

#include <memory>
#include <optional>

#include "etcd/disk/database.h"
#include "etcd/replica/state_machine.h"
#include "etcd/rpc/worker.h"

namespace assent::etcd {

// Use the methods only on the loop's thread.
class Storage {
  public:
    // Receives a description of the error, or an empty string.
    using DoneFn = std::function<void(const std::string& error)>;
    // `machine` is null if there is an error. With `is_fatal`, the database has failed, and the
    // program must exit.
    using LoadedFn = std::function<void(std::unique_ptr<StateMachine> machine,
                                        const std::string& error, bool is_fatal)>;

    // Loads the database. Blocks and throws Failure.
    Storage(Loop& loop, const std::string& directory, FaultInjector inject_fault = {});

    // Returns the loaded state. Call it only once. Throws Failure if the state is inconsistent.
    std::unique_ptr<StateMachine> take_machine();

    // Returns the position that is durable.
    const Position& saved_position() const { return saved_position_; }
    // Returns whether a save or a load is in progress.
    bool is_busy() const { return database_worker_->pending() > 0; }
    // Saves the machine's changes. Requires !is_busy(). After an error, the program must exit.
    void save_changes(StateMachine& machine, DoneFn done);
    // Waits for the disk and saves the remaining changes. Call no other method afterwards. Throws
    // Failure.
    void save_and_close(StateMachine& machine);

    // The descriptors must stay open until `done` is called.
    void save_snapshot(StoreImage image, int fd, DoneFn done);
    // Replaces the database with a snapshot.
    void load_snapshot(int fd, uint64_t length, const Position& position, LoadedFn done);
    // Destroys a machine in the background.
    void discard_machine(std::unique_ptr<StateMachine> machine);

  private:
    struct Save {
        StoreChanges changes;
        Position position;
        bool is_written = false;
        std::string error;
    };

    // While the worker exists and is busy, only its thread uses these two members.
    Database database_;
    std::optional<Save> save_;

    Position saved_position_;
    size_t loads_in_progress_ = 0;
    std::optional<Worker> database_worker_;
    // A second thread, so that writing a large snapshot does not delay saves.
    Worker snapshot_worker_;
};

}  // namespace assent::etcd
