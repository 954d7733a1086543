#include "common/rocks/compactor.h"

#include <fmt/format.h>
#include <rocksdb/convenience.h>
#include <rocksdb/experimental.h>
#include <rocksdb/sst_partitioner.h>
#include <rocksdb/version.h>

#include <algorithm>
#include <utility>

#include "common/base/log.h"
#include "common/rocks/space.h"

namespace assent::rocks {

namespace {

using rocksdb::Status;

// Another program can fill the volume while this database is idle.
constexpr std::chrono::seconds kCheckInterval{5};
// This much garbage is tolerated in addition to the size of the live data.
constexpr uint64_t kToleratedGarbageBytes = 16 << 20;
// These numbers of files in level 0 start a sweep and delay flushes, respectively.
constexpr size_t kSweepFileCount = 16;
constexpr size_t kOverloadFileCount = 48;
// A compaction that RocksDB chooses can need this much space.
constexpr uint64_t kLeveledFreeBytes = 4ull << 30;
constexpr uint64_t kMaxStepBytes = 512 << 20;
// The space for the manifest, and for the metadata of additional files.
constexpr uint64_t kStepOverheadBytes = 1 << 20;
// The ratio of the pause before a sweep of unknown gain to the duration of the previous sweep.
constexpr int kPauseFactor = 10;
// The same ratio and the minimum pause, if nothing indicates that the sweep is needed.
constexpr int kRoutinePauseFactor = 1000;
constexpr std::chrono::hours kRoutinePause{1};

// CompactFiles() works on the calling thread, and has no parameter for the boundaries.
thread_local const CompactionStep* running_step = nullptr;

class BoundaryPartitioner : public rocksdb::SstPartitioner {
  public:
    explicit BoundaryPartitioner(const std::vector<std::string>& keys) : keys_(keys) {}
    const char* Name() const override { return "BoundaryPartitioner"; }

    rocksdb::PartitionerResult ShouldPartition(const rocksdb::PartitionerRequest& at) override {
        while (next_ < keys_.size() && at.prev_user_key->compare(keys_[next_]) >= 0) ++next_;
        const bool is_boundary =
            next_ < keys_.size() && at.current_user_key->compare(keys_[next_]) >= 0;
        return is_boundary ? rocksdb::kRequired : rocksdb::kNotRequired;
    }
    bool CanDoTrivialMove(const rocksdb::Slice&, const rocksdb::Slice&) override { return false; }

  private:
    const std::vector<std::string>& keys_;
    size_t next_ = 0;
};

class BoundaryPartitionerFactory : public rocksdb::SstPartitionerFactory {
  public:
    const char* Name() const override { return "BoundaryPartitionerFactory"; }
    std::unique_ptr<rocksdb::SstPartitioner> CreatePartitioner(
        const rocksdb::SstPartitioner::Context&) const override {
        if (!running_step || running_step->boundaries.empty()) return nullptr;
        return std::make_unique<BoundaryPartitioner>(running_step->boundaries);
    }
};

// A step leaves room for concurrent writes, and uses the ledger's reserve only if it must.
StepLimits compute_limits(const FileSystemSpace& space) {
    const uint64_t spare_bytes = space.free - std::min(space.free, 2 * space.reserve());
    const uint64_t min_bytes = std::min(space.free / 2, 3 * space.file_bytes());
    return {space.file_bytes(), std::clamp(spare_bytes / 2, min_bytes, kMaxStepBytes)};
}

// Older versions would by default also undo the protection that follows an error in the manifest.
void enable_file_deletions(rocksdb::DB& db) {
#if ROCKSDB_MAJOR >= 9
    (void)db.EnableFileDeletions();
#else
    (void)db.EnableFileDeletions(/*force=*/false);
#endif
}

// Each flush of a quiet database creates a small blob file.
bool has_too_many_blob_files(const Layout& layout) {
    return layout.count_blob_files() > 256 + layout.count_bytes() / (256 << 10);
}

}  // namespace

uint64_t measure_file_bytes(rocksdb::DB& db) {
    uint64_t tables = 0, blobs = 0;
    db.GetAggregatedIntProperty(rocksdb::DB::Properties::kLiveSstFilesSize, &tables);
    db.GetAggregatedIntProperty(rocksdb::DB::Properties::kLiveBlobFileSize, &blobs);
    return tables + blobs;
}

void Compactor::configure(rocksdb::Options& options) {
    options.disable_auto_compactions = true;
    options.sst_partitioner_factory = std::make_shared<BoundaryPartitionerFactory>();
    // Leveled compaction then also keeps most of the data in the last level.
    options.level_compaction_dynamic_level_bytes = true;
    options.level0_file_num_compaction_trigger = 8;
}

Compactor::Compactor(rocksdb::DB& db, std::vector<Family*> families, CompactorOptions options)
    : db_(db), families_(std::move(families)), options_(std::move(options)),
      last_sweep_end_(Clock::now() - kCheckInterval) {
    worker_.poll_every(kCheckInterval);
    wake();
}

Compactor::~Compactor() {
    stop();
    worker_.stop();
}

void Compactor::stop() {
    {
        const std::lock_guard lock(mutex_);
        if (std::exchange(is_stopping_, true)) return;
        for (std::promise<Status>& request : std::exchange(requests_, {}))
            request.set_value(Status::ShutdownInProgress());
    }
    rocksdb::CancelAllBackgroundWork(&db_);
}

void Compactor::wake() { worker_.wake(); }

void Compactor::suggest_compaction(const rocksdb::Slice& from, const rocksdb::Slice& to) {
    if (is_leveled_)
        (void)rocksdb::experimental::SuggestCompactRange(&db_, families_.front(), &from, &to);
    else
        has_suggestion_ = true;
}

Status Compactor::sweep_completely() {
    std::unique_lock lock(mutex_);
    if (is_stopping_) return Status::ShutdownInProgress();
    std::future<Status> result = requests_.emplace_back().get_future();
    lock.unlock();
    wake();
    return result.get();
}

bool Compactor::is_overloaded() const {
    using Properties = rocksdb::DB::Properties;
    if (is_leveled_) {
        // Compactions stop after an error, which only the next write reports.
        uint64_t errors = 0, is_stopped = 0;
        db_.GetIntProperty(Properties::kBackgroundErrors, &errors);
        db_.GetIntProperty(Properties::kIsWriteStopped, &is_stopped);
        return is_stopped && !errors;
    }
    return is_working_ && std::ranges::any_of(families_, [this](Family* family) {
               std::string count;
               return db_.GetProperty(family, Properties::kNumFilesAtLevelPrefix + "0", &count) &&
                      std::stoul(count) >= kOverloadFileCount;
           });
}

void Compactor::run() {
    std::unique_lock lock(mutex_);
    if (is_stopping_) return;
    std::vector<std::promise<Status>> requests = std::exchange(requests_, {});
    lock.unlock();
    is_working_ = true;
    const Status status = run_due_work(!requests.empty());
    is_working_ = false;
    for (std::promise<Status>& request : requests) request.set_value(status);
}

Status Compactor::run_due_work(bool is_forced) {
    const FileSystemSpace space = refresh_space();
    const bool is_leveled = !is_forced && space.free >= kLeveledFreeBytes &&
                            measure_file_bytes(db_) >= options_.min_leveled_bytes;
    if (Status status = set_leveled(is_leveled); !status.ok()) return status;
    if (is_leveled) {
        // A suggestion can have arrived during the switch.
        if (!has_suggestion_.exchange(false)) return {};
        return rocksdb::experimental::SuggestCompactRange(&db_, nullptr, nullptr);
    }
    for (Family* family : families_) {
        if (read_layout(family).is_being_compacted()) return Status::Busy();
    }
    if (!is_forced && !is_sweep_due(space)) return merge_small_files(nullptr, 0);

    has_suggestion_ = false;
    const Clock::time_point start = Clock::now();
    Status result;
    // A family whose next step does not fit must not prevent the other families from freeing space.
    for (Family* family : families_) {
        if (Status status = sweep_family(family, is_forced); result.ok()) result = status;
    }
    last_sweep_end_ = Clock::now();
    last_sweep_duration_ = last_sweep_end_ - start;
    // The next periodic check comes before the minimum pause has ended.
    worker_.wake(kCheckInterval);
    if (!std::exchange(has_lacked_space_, result.IsNoSpace()) && result.IsNoSpace()) {
        ASSENT_WARNING("cannot free the garbage in {}: {}. Free that much space on its file system",
                       db_.GetName(), result.ToString());
    }
    if (result.IsNoSpace()) (void)merge_small_files(nullptr, 0);
    return result;
}

// If a Get() is in progress when a compaction ends, RocksDB keeps the input files until its next
// flush or compaction, which may never come on a full disk. Enabling deletions removes those files.
FileSystemSpace Compactor::refresh_space() {
    if (is_space_short_ || Clock::now() - last_step_end_ < 2 * kCheckInterval) {
        if (db_.DisableFileDeletions().ok()) enable_file_deletions(db_);
    }
    const FileSystemSpace space = measure_space(db_.GetName());
    is_space_short_ = space.is_short();
    return space;
}

Status Compactor::set_leveled(bool is_leveled) {
    if (is_leveled == is_leveled_) return {};
    for (Family* family : families_) {
        Status status =
            db_.SetOptions(family, {{"disable_auto_compactions", is_leveled ? "false" : "true"}});
        if (!status.ok()) return status;
    }
    is_leveled_ = is_leveled;
    return {};
}

bool Compactor::is_sweep_due(const FileSystemSpace& space) const {
    uint64_t bytes = 0, unswept_bytes = 0, estimate = 0;
    bool may_have_garbage = false;
    for (Family* family : families_) {
        const Layout layout = read_layout(family);
        if (layout.count_level0_files() >= kSweepFileCount || has_too_many_blob_files(layout))
            return true;
        bytes += layout.count_bytes();
        unswept_bytes += layout.count_unswept_bytes();
        estimate += layout.estimate_garbage();
        may_have_garbage = may_have_garbage || layout.may_have_garbage();
    }
    if (!may_have_garbage) return false;
    const uint64_t garbage =
        options_.count_live_bytes ? bytes - std::min(bytes, options_.count_live_bytes()) : estimate;
    const uint64_t tolerated = std::min(bytes - garbage + kToleratedGarbageBytes,
                                        std::max(space.free / 2, space.reserve()));
    if (garbage > tolerated) return true;
    // The last level can still hold deletions that a reader needed during the previous sweep.
    const bool has_kept_deletions = unswept_bytes == 0 && !options_.count_live_bytes;
    const Clock::duration pause = Clock::now() - last_sweep_end_;
    if (space.is_short() || has_suggestion_ || has_kept_deletions)
        return pause >= kCheckInterval && pause >= kPauseFactor * last_sweep_duration_;
    // The estimate misses the deletion of a few large values among many small ones.
    return !options_.count_live_bytes && bytes > kToleratedGarbageBytes && pause >= kRoutinePause &&
           pause >= kRoutinePauseFactor * last_sweep_duration_;
}

Status Compactor::sweep_family(Family* family, bool is_forced) {
    const Layout initial = read_layout(family);
    // Each sweep may rewrite all live values, so it must gain a fair share of their size.
    const double free_ratio =
        double(measure_space(db_.GetName()).free) / double(initial.count_bytes() + 1);
    Sweep sweep = initial.begin_sweep(
        is_forced || has_too_many_blob_files(initial) ? 0 : std::clamp(free_ratio / 4, 0.01, 0.25));
    for (;;) {
        const FileSystemSpace space = refresh_space();
        const std::optional<CompactionStep> step =
            read_layout(family).plan_sweep(sweep, compute_limits(space));
        if (!step) return {};
        if (Status status = run_step(family, *step); !status.ok()) return status;
        if (Status status = merge_small_files(family, sweep.remaining_files); !status.ok())
            return status;
    }
}

// The `excluded` oldest files of the family `swept` belong to a sweep.
Status Compactor::merge_small_files(const Family* swept, size_t excluded) {
    const StepLimits limits = compute_limits(measure_space(db_.GetName()));
    for (Family* family : families_) {
        const std::optional<CompactionStep> step =
            read_layout(family).plan_merge(limits, family == swept ? excluded : 0);
        if (!step) continue;
        if (Status status = run_step(family, *step); !status.ok() && !status.IsNoSpace())
            return status;
    }
    return {};
}

Status Compactor::run_step(Family* family, const CompactionStep& step) {
    const FileSystemSpace space = measure_space(db_.GetName());
    const uint64_t needed_bytes = step.bytes + kStepOverheadBytes;
    std::optional<SpaceReservation> reservation;
    if (space.free >= needed_bytes && space.free < 2 * needed_bytes + space.reserve())
        reservation.emplace(db_.GetName(), needed_bytes);
    if (space.free < needed_bytes || (reservation && reservation->has_failed()))
        return Status::NoSpace(fmt::format("the next step needs {} MiB", (needed_bytes >> 20) + 1));

    const rocksdb::Options current = db_.GetOptions(family);
    if (step.blob_fraction > 0 || current.enable_blob_garbage_collection) {
        Status status = db_.SetOptions(family, {{"enable_blob_garbage_collection",
                                                 step.blob_fraction > 0 ? "true" : "false"},
                                                {"blob_garbage_collection_age_cutoff",
                                                 fmt::format("{:.6f}", step.blob_fraction)}});
        if (!status.ok()) return status;
    }
    rocksdb::CompactionOptions options;
    options.compression = rocksdb::kNoCompression;
    if (step.output_level > 0) options.output_file_size_limit = space.file_bytes();
    running_step = &step;
    Status status = db_.CompactFiles(options, family, step.files, step.output_level);
    running_step = nullptr;
    last_step_end_ = Clock::now();
    return status;
}

Layout Compactor::read_layout(Family* family) const {
    rocksdb::ColumnFamilyMetaData metadata;
    db_.GetColumnFamilyMetaData(family, &metadata);
    return Layout(std::move(metadata));
}

}  // namespace assent::rocks
