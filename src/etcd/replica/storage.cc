#include "etcd/replica/storage.h"

#include "base/failure.h"
#include "etcd/disk/snapshot.h"

namespace assent::etcd {

namespace {

// Runs `job`, and returns the message of its exception or an empty string.
std::string capture_error(const std::function<void()>& job) {
    try {
        job();
        return {};
    } catch (const std::exception& error) {
        return error.what();
    }
}

}  // namespace

Storage::Storage(Loop& loop, const std::string& directory, FaultInjector inject_fault)
    : database_(directory, std::move(inject_fault)), database_worker_(std::in_place, loop),
      snapshot_worker_(loop) {}

std::unique_ptr<StateMachine> Storage::take_machine() {
    saved_position_ = database_.position();
    return std::make_unique<StateMachine>(database_.take_image(), saved_position_);
}

void Storage::save_changes(StateMachine& machine, DoneFn done) {
    save_ = Save{machine.store().take_changes(), machine.position(), false, {}};
    database_worker_->submit(
        [this] {
            save_->error =
                capture_error([this] { database_.write(save_->changes, save_->position); });
            save_->is_written = true;
            save_->changes = {};
        },
        [this, done = std::move(done)] {
            // Keep the failed save, so that save_and_close() does not write later changes to a
            // database that lacks these changes.
            if (!save_->error.empty()) return done(save_->error);
            saved_position_ = save_->position;
            save_.reset();
            done({});
        });
}

void Storage::save_and_close(StateMachine& machine) {
    database_worker_.reset();
    if (save_ && !save_->error.empty()) throw Failure(save_->error);
    // The database may already contain the snapshot, to which the changes do not belong.
    if (loads_in_progress_) return;
    if (save_ && !save_->is_written) database_.write(save_->changes, save_->position);
    if (machine.position() != saved_position_)
        database_.write(machine.store().take_changes(), machine.position());
}

void Storage::save_snapshot(StoreImage image, int fd, DoneFn done) {
    const auto error = std::make_shared<std::string>();
    snapshot_worker_.submit([image = std::move(image), fd,
                             error] { *error = capture_error([&] { write_snapshot(fd, image); }); },
                            [error, done = std::move(done)] { done(*error); });
}

void Storage::load_snapshot(int fd, uint64_t length, const Position& position, LoadedFn done) {
    struct Load {
        std::unique_ptr<StateMachine> machine;
        std::string error;
        bool is_fatal = false;
    };
    const auto load = std::make_shared<Load>();
    ++loads_in_progress_;
    database_worker_->submit(
        [this, fd, length, position, load] {
            load->error = capture_error([&] {
                // The store validates the image before the database is changed.
                const StoreImage image = read_snapshot(fd, length);
                auto machine = std::make_unique<StateMachine>(image, position);
                database_.replace(image, position);
                load->machine = std::move(machine);
            });
            load->is_fatal = database_.has_failed();
        },
        [this, position, load, done = std::move(done)] {
            --loads_in_progress_;
            if (load->machine) saved_position_ = position;
            done(std::move(load->machine), load->error, load->is_fatal);
        });
}

void Storage::discard_machine(std::unique_ptr<StateMachine> machine) {
    snapshot_worker_.submit([owner = std::shared_ptr<StateMachine>(
                                 std::move(machine))]() mutable { owner.reset(); },
                            [] {});
}

}  // namespace assent::etcd
