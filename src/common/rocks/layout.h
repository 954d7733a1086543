// The files of a column family, and the choice of compactions that need little free space. Nothing
// here performs I/O.
//
// Flushed files arrive in level 0, and the last level holds one version of each key. A sweep moves
// everything to the last level. It first rewrites the files of level 0 into an empty middle level,
// cut at the boundaries of the last level's files, and then merges one key range at a time.
#pragma once

#include <rocksdb/metadata.h>

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

namespace assent::rocks {

// One call of rocksdb::DB::CompactFiles().
struct CompactionStep {
    std::vector<std::string> files;
    int output_level = 0;
    // An upper bound for the size of the output.
    uint64_t bytes = 0;
    // Each of these ascending keys begins a new output file.
    std::vector<std::string> boundaries;
    // The fraction of the blob files, oldest first, whose live values move to new files.
    double blob_fraction = 0;
};

struct StepLimits {
    // The size of an output file.
    uint64_t file_bytes = 0;
    // A step exceeds this size only if no smaller step makes progress.
    uint64_t step_bytes = 0;
};

// The progress of one sweep through one column family.
struct Sweep {
    // The number of the oldest files in level 0 that have yet to leave that level.
    size_t remaining_files = 0;
    // Files with higher numbers were created after the sweep had begun.
    uint64_t last_file_number = 0;
    // Blob files are rewritten until their garbage is at most this fraction of their size. With 0,
    // all of them are rewritten.
    double tolerated_blob_garbage = 0;
    bool has_just_split = false;
};

class Layout {
  public:
    explicit Layout(rocksdb::ColumnFamilyMetaData family) : family_(std::move(family)) {}

    // Returns the size of all table and blob files.
    uint64_t count_bytes() const { return family_.size + family_.blob_file_size; }
    // Returns the size of the table files above the last level.
    uint64_t count_unswept_bytes() const { return family_.size - family_.levels.back().size; }
    // Returns the size that a sweep would free if each unswept entry replaced an average one.
    uint64_t estimate_garbage() const;
    size_t count_level0_files() const { return get_files(0).size(); }
    size_t count_blob_files() const { return family_.blob_files.size(); }
    // Returns whether a sweep might free space.
    bool may_have_garbage() const;
    bool is_being_compacted() const;

    // Returns a step that merges small files within level 0, if that level has many files. The
    // `excluded` oldest files are left alone.
    std::optional<CompactionStep> plan_merge(const StepLimits& limits, size_t excluded) const;
    Sweep begin_sweep(double tolerated_blob_garbage) const;
    // Returns the next step and advances `sweep`, or returns nothing at the end. Abandon the sweep
    // if the step fails.
    std::optional<CompactionStep> plan_sweep(Sweep& sweep, const StepLimits& limits) const;

  private:
    using File = rocksdb::SstFileMetaData;

    const std::vector<File>& get_files(int level) const {
        return family_.levels[size_t(level)].files;
    }
    int get_last_level() const { return int(family_.levels.size()) - 1; }
    uint64_t count_blob_garbage() const;
    CompactionStep make_cutting_step(int output_level) const;
    CompactionStep select_everything() const;
    CompactionStep select_range(const File& seed, int first_level, uint64_t small_bytes) const;
    std::optional<CompactionStep> plan_staging(Sweep& sweep, const StepLimits& limits) const;
    CompactionStep plan_range(int level, Sweep& sweep, const StepLimits& limits) const;
    std::optional<CompactionStep> plan_blobs(const Sweep& sweep, const StepLimits& limits) const;

    rocksdb::ColumnFamilyMetaData family_;
};

}  // namespace assent::rocks
