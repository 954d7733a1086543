#include "etcd/replica/storage.h"

#include <thread>

#include "common/base/clock.h"
#include "common/base/failure.h"
#include "common/base/log.h"
#include "etcd/disk/snapshot.h"

namespace assent::etcd {

namespace {

// The values are verified at 8 MiB per second, after each start and then once a day.
constexpr size_t kVerificationStepBytes = 1 << 20;
constexpr int64_t kVerificationStepUs = 125'000;
constexpr int64_t kVerificationPauseUs = 86'400'000'000;
constexpr int64_t kUsageCheckIntervalUs = 5'000'000;
constexpr std::chrono::milliseconds kOverloadDelay{100};

// Runs `job`, and converts its exception to an error.
Result<void> capture_error(const std::function<void()>& job) {
    try {
        job();
        return {};
    } catch (const std::exception& error) {
        return Error{error.what()};
    }
}

}  // namespace

Storage::Storage(Loop& loop, const std::string& directory, FaultInjector inject_fault)
    : database_(directory, std::move(inject_fault)), database_worker_(std::in_place, loop),
      snapshot_worker_(loop), upkeep_worker_(loop) {}

Storage::~Storage() {
    database_.begin_shutdown();
    database_.stop_defragmenting();
}

std::unique_ptr<StateMachine> Storage::take_machine() {
    queued_position_ = durable_position_ = database_.position();
    return std::make_unique<StateMachine>(database_.take_image(), durable_position_);
}

// ---- Saving

bool Storage::save_changes(StateMachine& machine, size_t bytes, bool is_durable,
                           std::function<void()> done) {
    const bool has_changes = machine.position() != queued_position_ ||
                             machine.store().has_removable_records() ||
                             database_.may_have_unused_records();
    if (loads_in_progress_ || (!has_changes && !(is_durable && has_unflushed_changes_)))
        return false;
    queued_position_ = machine.position();
    has_unflushed_changes_ = !is_durable;
    Save save{machine.store().take_changes(), queued_position_, bytes};
    {
        const std::lock_guard lock(mutex_);
        saves_.push_back(std::move(save));
        queued_bytes_ += bytes;
    }
    // It stays empty unless the flush succeeds. The owner learns of errors through failure().
    const auto flush_us = std::make_shared<std::optional<int64_t>>();
    database_worker_->submit(
        [this, is_durable, flush_us] {
            (void)capture_error([&] {
                // The growing queue slows down the acceptance of writes.
                if (database_.is_overloaded()) std::this_thread::sleep_for(kOverloadDelay);
                write_oldest_save();
                if (!is_durable) return;
                const int64_t start_us = raw_now_us();
                database_.flush();
                *flush_us = raw_now_us() - start_us;
            });
        },
        [this, flush_us, position = queued_position_, done = std::move(done)] {
            if (*flush_us) {
                durable_position_ = position;
                statistics_.flush_durations.record(**flush_us);
            }
            done();
        });
    return true;
}

void Storage::write_oldest_save() {
    std::unique_lock lock(mutex_);
    const Save save = std::move(saves_.front());
    saves_.pop_front();
    queued_bytes_ -= save.bytes;
    lock.unlock();
    written_.notify_one();
    database_.write(save.changes, save.position);
}

size_t Storage::get_queued_bytes() const {
    const std::lock_guard lock(mutex_);
    return queued_bytes_;
}

void Storage::wait_for_disk(size_t max_bytes) {
    std::unique_lock lock(mutex_);
    written_.wait_for(lock, std::chrono::seconds(1), [&] { return queued_bytes_ <= max_bytes; });
}

void Storage::save_and_close(StateMachine& machine) {
    database_.begin_shutdown();
    database_worker_.reset();
    // The database may already contain the snapshot, to which the changes do not belong.
    if (loads_in_progress_) return;
    while (!saves_.empty()) write_oldest_save();
    if (machine.position() != queued_position_)
        database_.write(machine.store().take_changes(), machine.position());
    database_.flush();
}

// ---- Snapshots

void Storage::save_snapshot(FrozenStore store, int fd, DoneFn done) {
    snapshot_worker_.compute(
        [store = std::move(store), fd] {
            return capture_error([&] { write_snapshot(fd, store.make_image()); });
        },
        std::move(done));
}

void Storage::load_snapshot(int fd, uint64_t length, const Position& position, LoadedFn done) {
    using Loaded = Result<std::unique_ptr<StateMachine>>;
    ++loads_in_progress_;
    database_worker_->compute(
        [this, fd, length, position]() -> Loaded {
            try {
                // The store validates the image before it replaces the state of the database.
                const StoreImage image = database_.stage_snapshot(fd, length);
                auto machine = std::make_unique<StateMachine>(image, position);
                database_.commit_snapshot(image, position);
                return machine;
            } catch (const std::exception& error) {
                return Error{error.what()};
            }
        },
        [this, position, done = std::move(done)](Loaded machine) {
            --loads_in_progress_;
            if (machine) queued_position_ = durable_position_ = position;
            done(std::move(machine));
        });
}

void Storage::test_snapshot(int fd, uint64_t length, DoneFn done) {
    ++loads_in_progress_;
    database_worker_->compute(
        [this, fd, length] {
            return capture_error([&] { StateMachine(database_.stage_snapshot(fd, length), {}); });
        },
        [this, done = std::move(done)](const Result<void>& result) {
            --loads_in_progress_;
            done(result);
        });
}

void Storage::discard_machine(std::unique_ptr<StateMachine> machine) {
    snapshot_worker_.submit([owner = std::shared_ptr<StateMachine>(
                                 std::move(machine))]() mutable { owner.reset(); },
                            [] {});
}

// ---- Upkeep

void Storage::run_due_tasks(int64_t now_us) {
    if (upkeep_worker_.pending() > 0) return;
    if (now_us >= next_usage_check_us_) {
        next_usage_check_us_ = now_us + kUsageCheckIntervalUs;
        upkeep_worker_.compute([this] { return database_.measure_disk_bytes(); },
                               [this](uint64_t bytes) { statistics_.disk_bytes = bytes; });
    } else if (now_us >= next_verification_us_) {
        upkeep_worker_.compute(
            [this, next_id = next_verified_id_]() mutable {
                // The owner learns of errors through failure().
                (void)capture_error(
                    [&] { next_id = database_.verify_values(next_id, kVerificationStepBytes); });
                return next_id;
            },
            [this, now_us](uint64_t next_id) {
                next_verified_id_ = next_id;
                next_verification_us_ =
                    now_us + (next_id ? kVerificationStepUs : kVerificationPauseUs);
            });
    }
}

void Storage::defragment(DoneFn done) {
    defragmentation_requests_.push_back(std::move(done));
    if (!is_defragmenting_) start_defragmenting();
}

void Storage::start_defragmenting() {
    is_defragmenting_ = true;
    upkeep_worker_.compute(
        [this] {
            const Result<void> outcome = capture_error([this] {
                if (const Result<void> result = database_.defragment(); !result)
                    throw Failure("cannot defragment the database: " + result.error());
            });
            return std::pair(outcome, database_.measure_disk_bytes());
        },
        [this, requests = std::exchange(defragmentation_requests_, {})](const auto& run) {
            const auto& [outcome, disk_bytes] = run;
            is_defragmenting_ = false;
            statistics_.disk_bytes = disk_bytes;
            if (outcome) ASSENT_INFO("defragmented the database to {} MiB", disk_bytes >> 20);
            if (!defragmentation_requests_.empty()) start_defragmenting();
            for (const DoneFn& done : requests) done(outcome);
        });
}

}  // namespace assent::etcd
