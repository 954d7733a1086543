// Scans of the store: a RocksDB snapshot, merged with the changes that are only in memory.
#include <rocksdb/db.h>
#include <rocksdb/snapshot.h>

#include <algorithm>
#include <span>

#include "common/base/clock.h"
#include "common/rocks/retrying_files.h"
#include "daemon/kv/rocks_store.h"

namespace assent::kv {

namespace {

// The maximum duration of one scan, which equals the maximum timeout of a request.
constexpr std::chrono::minutes kMaxScanDuration{10};
// The read-ahead size for a scan that continues over several calls.
constexpr size_t kReadAheadBytes = 512 << 10;
// An iterator is replaced after this time, because it pins files that have been compacted.
constexpr int64_t kMaxIteratorAgeUs = 1'000'000;

// If a view's own copy of the recent changes exceeds this size, the view counts against
// ScanLimits::max_scans_in_memory.
constexpr uint64_t kSmallCopyBytes = 1 << 20;

}  // namespace

// The changes that are missing from a view's RocksDB snapshot. Either part may be null.
struct Overlay {
    std::shared_ptr<const FrozenChanges> newer;
    std::shared_ptr<const FrozenChanges> older;
};

// Iterates over an overlay in key order. If both parts have a key, only the newer change is seen.
class OverlayCursor {
  public:
    OverlayCursor(const Overlay& overlay, std::string_view from)
        : newer_(starting_at(overlay.newer.get(), from)),
          older_(starting_at(overlay.older.get(), from)) {}

    // Removes and returns the next change if its key is less than `end`. Otherwise returns null.
    const WriteBuffer::Change* take_before(std::string_view end) {
        const WriteBuffer::Change* next = peek();
        return next && next->key < end ? take(next) : nullptr;
    }
    // Removes and returns the next change if it has this key. Otherwise returns null.
    const WriteBuffer::Change* take_at(std::string_view key) {
        const WriteBuffer::Change* next = peek();
        return next && next->key == key ? take(next) : nullptr;
    }

  private:
    using Changes = std::span<const WriteBuffer::Change>;

    static Changes starting_at(const FrozenChanges* copy, std::string_view from) {
        if (!copy) return {};
        const std::vector<WriteBuffer::Change>& all = copy->sorted();
        return {std::ranges::lower_bound(all, from, {}, &WriteBuffer::Change::key), all.end()};
    }
    const WriteBuffer::Change* peek() const {
        if (older_.empty()) return newer_.empty() ? nullptr : &newer_.front();
        return !newer_.empty() && newer_.front().key <= older_.front().key ? &newer_.front()
                                                                           : &older_.front();
    }
    const WriteBuffer::Change* take(const WriteBuffer::Change* next) {
        for (Changes* part : {&newer_, &older_}) {
            if (!part->empty() && part->front().key == next->key) *part = part->subspan(1);
        }
        return next;
    }

    Changes newer_;
    Changes older_;
};

class RocksStore::RocksView : public KvStore::View {
  public:
    RocksView(const RocksStore& store, std::shared_ptr<const FrozenChanges> newer,
              std::shared_ptr<const FrozenChanges> older)
        : store_(store), db_(store.db_), version_(store.empty_ranges_.add_reader()),
          snapshot_(db_.get()), overlay_{std::move(newer), std::move(older)},
          disk_was_full_(store.read_only_ || store.files_->is_waiting()) {}
    ~RocksView() override { store_.empty_ranges_.remove_reader(); }
    bool holds_large_copy() const override {
        return overlay_.newer && (disk_was_full_ || overlay_.newer->bytes() > kSmallCopyBytes);
    }
    const void* shared_memory() const override { return overlay_.older.get(); }
    void disable_deadline() { has_deadline_ = false; }
    void scan(std::string_view from, std::string_view end, const Visitor& visit) override {
        OverlayCursor changes(overlay_, from);
        const auto visit_changes_before = [&](std::string_view key) {
            while (const WriteBuffer::Change* change = changes.take_before(key)) {
                if (change->value && !visit(change->key, *change->value)) return false;
            }
            return true;
        };
        const auto merge = [&](std::string_view key, std::string_view value) {
            if (!visit_changes_before(key)) return false;
            const WriteBuffer::Change* change = changes.take_at(key);
            if (!change) return visit(key, value);
            return !change->value || visit(key, *change->value);
        };
        if (read(from, end, merge)) visit_changes_before(end);
    }

  private:
    // Scans the RocksDB snapshot without the overlay. Returns false if `visit` stopped the scan.
    bool read(std::string_view from, std::string_view end, const Visitor& visit) {
        if (!iterator_ || !reads_ahead_ || end != end_ ||
            raw_now_us() - iterator_created_us_ >= kMaxIteratorAgeUs)
            create_iterator(end);
        for (seek(from, end); iterator_->Valid(); iterator_->Next()) {
            if (!visit(iterator_->key().ToStringView(), iterator_->value().ToStringView()))
                return false;
        }
        if (iterator_->status().IsTimedOut()) {
            iterator_.reset();
            throw ReadTimeout(
                "the scan timed out after ten minutes because of a slow disk or too many deleted "
                "keys; use a narrower prefix");
        }
        store_.check(iterator_->status(), "reading a range");
        return true;
    }

    // Positions the iterator at the first live key. If that was slow, caches the skipped empty
    // range.
    void seek(std::string_view from, std::string_view end) {
        const std::string begin = store_.empty_ranges_.skip_empty_range(from, version_);
        const int64_t started_us = raw_now_us();
        iterator_->Seek(begin);
        if (raw_now_us() - started_us < store_.options_.slow_seek_us || !iterator_->status().ok())
            return;
        std::string_view first = iterator_->Valid() ? iterator_->key().ToStringView() : end;
        // The range must end before any key in the overlay, because RocksDB will receive that key
        // later.
        OverlayCursor changes(overlay_, from);
        while (const WriteBuffer::Change* change = changes.take_before(first)) {
            if (change->value) first = change->key;
        }
        store_.empty_ranges_.record_empty_range(from, first, version_);
    }

    // Creates a new iterator. Read-ahead is enabled if the previous call was for the same range,
    // because the scan is then probably a long one.
    void create_iterator(std::string_view end) {
        reads_ahead_ = iterator_ && end == end_;
        iterator_.reset();
        end_ = end;
        end_slice_ = end_;
        iterator_created_us_ = raw_now_us();
        rocksdb::ReadOptions options;
        options.snapshot = snapshot_.snapshot();
        options.iterate_upper_bound = &end_slice_;
        options.fill_cache = false;
        if (has_deadline_)
            options.deadline =
                std::chrono::microseconds(db_->GetEnv()->NowMicros()) + kMaxScanDuration;
        if (reads_ahead_) options.readahead_size = kReadAheadBytes;
        iterator_.reset(db_->NewIterator(options));
    }

    const RocksStore& store_;
    // Shares ownership, because the store may reopen the database while this view exists.
    const std::shared_ptr<rocksdb::DB> db_;
    const EmptyRangeCache::Version version_;
    rocksdb::ManagedSnapshot snapshot_;
    const Overlay overlay_;
    const bool disk_was_full_;
    std::string end_;
    // Points to end_.
    rocksdb::Slice end_slice_;
    std::unique_ptr<rocksdb::Iterator> iterator_;
    bool reads_ahead_ = false;
    bool has_deadline_ = true;
    int64_t iterator_created_us_ = 0;
};

// This runs on the application thread, so it must not wait for the disk or spend much time on each
// recent change. If there are only a few changes, they are written to RocksDB directly. Otherwise
// the write buffer is rotated early, so that the background thread writes them. The view keeps
// any changes that have not reached RocksDB yet.
std::unique_ptr<KvStore::View> RocksStore::view() {
    if (flush_.valid() && flush_.wait_for(std::chrono::seconds(0)) == std::future_status::ready)
        wait_for_flush();
    if (!flush_.valid() && !read_only_ && active_buffer_->has_changes()) {
        if (active_buffer_->change_count() <= options_.max_inline_changes) {
            if (write_to_memtable(*active_buffer_)) active_buffer_->mark_written();
        } else if (is_committed_) {
            (void)rotate_write_buffer({});
        }
    }
    if (flush_.valid() && !flushing_changes_) {
        flushing_changes_ = std::make_shared<FrozenChanges>(previous_buffer_);
        is_previous_buffer_shared_ = true;
    }
    if (!active_buffer_->has_changes()) {
        active_copy_.reset();
    } else if (!active_copy_ || active_copy_index_ != applied_ || !is_committed_) {
        active_copy_ = std::make_shared<FrozenChanges>(*active_buffer_);
    }
    active_copy_index_ = applied_;
    return std::make_unique<RocksView>(*this, active_copy_, flushing_changes_);
}

// Internal scans have no deadline. RocksDB's deadlines use the wall clock, so a clock step could
// otherwise abort a scan that the store depends on.
void RocksStore::scan(std::string_view from, std::string_view end, const Visitor& visit) {
    const std::unique_ptr<View> current_view = view();
    static_cast<RocksView&>(*current_view).disable_deadline();
    current_view->scan(from, end, visit);
}

}  // namespace assent::kv
