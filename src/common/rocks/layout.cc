#include "common/rocks/layout.h"

#include <algorithm>
#include <utility>

namespace assent::rocks {

namespace {

constexpr size_t kMinFilesToMerge = 8;

void add_file(CompactionStep& step, const rocksdb::SstFileMetaData& file) {
    step.files.push_back(file.relative_filename);
    step.bytes += file.size;
}

}  // namespace

uint64_t Layout::estimate_garbage() const {
    uint64_t swept_entries = 0, unswept_entries = 0, deletions = 0;
    for (const rocksdb::LevelMetaData& level : family_.levels) {
        const bool is_swept = level.level == get_last_level();
        for (const File& file : level.files) {
            (is_swept ? swept_entries : unswept_entries) += file.num_entries;
            if (!is_swept) deletions += file.num_deletions;
        }
    }
    // The new values indicate the size of the old ones, unless the values are shrinking.
    const uint64_t average = swept_entries ? family_.levels.back().size / swept_entries : 0;
    const uint64_t replaced_bytes =
        std::max(count_unswept_bytes(), (unswept_entries - deletions) * average);
    return std::min(family_.size, replaced_bytes + deletions * average);
}

uint64_t Layout::count_blob_garbage() const {
    uint64_t bytes = 0;
    for (const rocksdb::BlobMetaData& file : family_.blob_files) bytes += file.garbage_blob_bytes;
    return bytes;
}

// The last level keeps deletions, and the values below them, that a reader's snapshot needed.
bool Layout::may_have_garbage() const {
    return count_unswept_bytes() > 0 || count_blob_garbage() > 0 ||
           std::ranges::any_of(get_files(get_last_level()),
                               [](const File& file) { return file.num_deletions > 0; });
}

bool Layout::is_being_compacted() const {
    return std::ranges::any_of(family_.levels, [](const rocksdb::LevelMetaData& level) {
        return std::ranges::any_of(level.files, &File::being_compacted);
    });
}

// A file joins only newer files of a similar total size, so that a quiet database, which flushes
// tiny files, rewrites each byte a logarithmic number of times.
std::optional<CompactionStep> Layout::plan_merge(const StepLimits& limits, size_t excluded) const {
    const std::vector<File>& files = get_files(0);  // newest first
    if (files.size() < excluded + kMinFilesToMerge) return {};
    CompactionStep step;
    for (size_t index = 0; index + excluded < files.size(); ++index) {
        const uint64_t size = files[index].size;
        if (size > 2 * step.bytes || step.bytes + size > limits.file_bytes) {
            if (step.files.size() > 1) break;
            step = {};
        }
        add_file(step, files[index]);
    }
    return step.files.size() > 1 ? std::optional(step) : std::nullopt;
}

Sweep Layout::begin_sweep(double tolerated_blob_garbage) const {
    uint64_t last = family_.blob_files.empty() ? 0 : family_.blob_files.back().blob_file_number;
    for (const rocksdb::LevelMetaData& level : family_.levels) {
        for (const File& file : level.files) last = std::max(last, file.file_number);
    }
    return {count_level0_files(), last, tolerated_blob_garbage};
}

std::optional<CompactionStep> Layout::plan_sweep(Sweep& sweep, const StepLimits& limits) const {
    // One pass is cheaper than two if the last level is not much larger than the rest.
    if (sweep.remaining_files > 0 &&
        family_.size <=
            std::min({limits.step_bytes, 4 * limits.file_bytes, 3 * count_unswept_bytes()})) {
        sweep.remaining_files = 0;
        return select_everything();
    }
    if (std::optional<CompactionStep> step = plan_staging(sweep, limits)) return step;
    for (int level = get_last_level() - 1; level > 0; --level) {
        if (!get_files(level).empty()) return plan_range(level, sweep, limits);
    }
    for (const File& file : get_files(get_last_level())) {
        if (file.num_deletions > 0 && file.file_number <= sweep.last_file_number)
            return select_range(file, get_last_level(), 0);
    }
    return plan_blobs(sweep, limits);
}

CompactionStep Layout::make_cutting_step(int output_level) const {
    CompactionStep step;
    step.output_level = output_level;
    for (const File& file : get_files(get_last_level()))
        step.boundaries.push_back(file.smallestkey);
    return step;
}

CompactionStep Layout::select_everything() const {
    CompactionStep step;
    step.output_level = get_last_level();
    for (const rocksdb::LevelMetaData& level : family_.levels) {
        for (const File& file : level.files) add_file(step, file);
    }
    return step;
}

// Selects the files from `first_level` on that overlap `seed`, directly or through each other. The
// preceding file of the last level is included if it is smaller than `small_bytes`, so that small
// files do not accumulate.
CompactionStep Layout::select_range(const File& seed, int first_level, uint64_t small_bytes) const {
    std::vector<const File*> files;
    for (int level = first_level; level <= get_last_level(); ++level) {
        for (const File& file : get_files(level)) files.push_back(&file);
    }
    std::ranges::sort(files, {}, &File::smallestkey);
    CompactionStep step;
    std::string_view end;
    bool has_seed = false;
    size_t first = 0;
    for (size_t index = 0; index < files.size(); ++index) {
        const File& file = *files[index];
        if (file.smallestkey > end) {
            if (has_seed) break;
            step = {};
            first = index;
        }
        add_file(step, file);
        end = std::max<std::string_view>(end, file.largestkey);
        has_seed = has_seed || &file == &seed;
    }
    const File* const last_level = get_files(get_last_level()).data();
    const bool follows_only_swept_files = first > 0 &&
                                          first <= get_files(get_last_level()).size() &&
                                          files[first - 1] == last_level + (first - 1);
    if (follows_only_swept_files && files[first - 1]->size < small_bytes)
        add_file(step, *files[first - 1]);
    step.output_level = get_last_level();
    return step;
}

// Moves the oldest files of level 0 to the deepest middle level that is above all older data.
std::optional<CompactionStep> Layout::plan_staging(Sweep& sweep, const StepLimits& limits) const {
    int level = 0;
    while (level + 1 < get_last_level() && get_files(level + 1).empty()) ++level;
    if (sweep.remaining_files == 0 || level == 0) return {};
    CompactionStep step = make_cutting_step(level);
    const std::vector<File>& files = get_files(0);
    for (auto file = files.rbegin(); file != files.rend() && sweep.remaining_files > 0; ++file) {
        if (!step.files.empty() && step.bytes + file->size > limits.step_bytes) break;
        add_file(step, *file);
        --sweep.remaining_files;
    }
    return step;
}

// Moves the first file of `level`, the deepest middle level with files, to the last level.
CompactionStep Layout::plan_range(int level, Sweep& sweep, const StepLimits& limits) const {
    const bool has_just_split = std::exchange(sweep.has_just_split, false);
    const File& seed = get_files(level).front();
    CompactionStep smallest_step;
    smallest_step.output_level = get_last_level();
    add_file(smallest_step, seed);
    for (const File& file : get_files(get_last_level())) {
        if (file.smallestkey <= seed.largestkey && file.largestkey >= seed.smallestkey)
            add_file(smallest_step, file);
    }
    const size_t overlaps = smallest_step.files.size() - 1;
    // RocksDB can ingest a file directly into a middle level, so not every file has been cut.
    if (overlaps > 1 && !has_just_split) {
        sweep.has_just_split = true;
        CompactionStep step = make_cutting_step(level);
        add_file(step, seed);
        return step;
    }
    for (const int first_level : {1, level}) {
        CompactionStep step = select_range(seed, first_level, limits.file_bytes / 2);
        if (step.bytes <= limits.step_bytes) return step;
    }
    return smallest_step;
}

// RocksDB can only relocate the oldest blob files, and does so while it rewrites the tables that
// refer to them. Those tables are small, because they contain no values.
std::optional<CompactionStep> Layout::plan_blobs(const Sweep& sweep,
                                                 const StepLimits& limits) const {
    if (double(count_blob_garbage()) <
        sweep.tolerated_blob_garbage * double(family_.blob_file_size))
        return {};
    CompactionStep step = select_everything();
    const uint64_t max_bytes =
        std::min(limits.step_bytes, std::max(4 * limits.file_bytes, 8 * family_.size));
    size_t count = 0;
    for (const rocksdb::BlobMetaData& file : family_.blob_files) {
        const uint64_t live_bytes = file.blob_file_size - file.garbage_blob_bytes;
        if (file.blob_file_number > sweep.last_file_number) break;
        if (count > 0 && step.bytes + live_bytes > max_bytes) break;
        step.bytes += live_bytes;
        ++count;
    }
    if (count == 0 || step.files.empty()) return {};
    // The addend prevents RocksDB from rounding down to one file less.
    step.blob_fraction = std::min(1.0, (double(count) + 0.1) / double(count_blob_files()));
    return step;
}

}  // namespace assent::rocks
