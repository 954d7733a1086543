// The synchronous implementation of the ledger: data is durable after write() and sync(). The
// simulator uses this class directly, and Ledger wraps it in a writer thread.
#pragma once

#include <memory>
#include <mutex>
#include <span>
#include <utility>

#include "common/base/writeback.h"
#include "consensus/ledger/image.h"
#include "consensus/ledger/ledger.h"
#include "consensus/ledger/state_file.h"
#include "consensus/ledger/watermark.h"

namespace assent::ledger {

// read(), for_each(), first(), image(), release() and the methods for the backlog are thread-safe.
// All other methods must be called by one thread. After the first error, every method that writes
// returns that error and does nothing, and the store must be reopened.
class Store {
  public:
    // Opens and recovers the store. See Ledger::open().
    static std::unique_ptr<Store> open(Env& env, const LedgerOptions& options,
                                       RecoveryInfo& recovery);
    // Closes the files without syncing, like a crash. Call close() for a clean shutdown.
    ~Store() = default;
    Store(const Store&) = delete;
    Store& operator=(const Store&) = delete;

    // Writes the persist requests in order, except that the last NodeState in the batch is written
    // and synced first. The records are neither durable nor readable until sync() returns.
    Result<void> write(std::span<const Persist> batch);
    // Makes all written records durable with one fdatasync of the current segment. Earlier segments
    // were synced when they became full.
    Result<void> sync();

    // See Ledger::release().
    void release(Index applied);
    // See the methods of Ledger that have these names.
    void retain_backlog(std::optional<Index> after);
    uint64_t measure_backlog(Index after) const;
    CompactionPointPtr read_backlog_point() const;
    // Removes the segments that are no longer needed. Must not be called between write() and
    // sync(). If `is_low_on_space` is set, it also removes spare files and the segments retained
    // for peers, except for `affordable_bytes` of those segments.
    Result<void> compact(bool is_low_on_space = false, uint64_t affordable_bytes = 0);
    // Returns whether the store keeps more old segments than LedgerOptions::retain_bytes requires,
    // as of the last compact().
    bool exceeds_retention() const;
    // Returns LedgerStats::backlog_held_upto as of the last compact().
    Index backlog_held_upto() const { return backlog_held_upto_; }
    // Returns whether the current segment is full enough to start preallocating the next one.
    bool needs_next_segment() const;
    // Returns whether preallocation has fallen behind the records, so that a step is due even while
    // the ledger is busy.
    bool needs_next_segment_urgently() const;
    // Performs one step of preallocating the next segment, which writes `step_bytes` (a multiple of the page size) or all overdue zeros. If a space waiter is set, a lack of space does not fail, and shortage_reason() reports it.
    Result<void> prepare_next_segment(uint64_t step_bytes = StepSizer::kMinStepBytes);
    // Returns why the next segment could not be created, or an empty string if there is no problem.
    const std::string& shortage_reason() const { return shortage_reason_; }
    // Returns whether less than a quarter of the current segment is still free.
    bool is_segment_nearly_full() const {
        const uint64_t quarter = std::min(current_.capacity, options_.segment_bytes) / 4;
        return segment_ended_ || end_offset() + quarter > current_.capacity;
    }
    // Called when a write cannot continue for lack of space. Returns true to retry, or false to
    // fail the write. If no waiter is set, every shortage is a failure.
    using SpaceWaiter = std::function<bool(const std::string& reason)>;
    void set_space_waiter(SpaceWaiter waiter) { space_waiter_ = std::move(waiter); }
    // Syncs all data, appends a close record and writes both copies of the last page. The next
    // recovery can then repair damage to that page, and can distinguish damage to the last batch
    // from an incomplete write. Call it when the ledger is idle.
    Result<void> seal();
    // Returns whether the ledger needs a seal(). If write() only saves that the last entry is
    // confirmed, it appends the close record itself, and seal() adds a copy in a state file.
    bool should_seal() const { return !is_sealed_ || needs_confirmation_mirror_; }
    // Seals the store and releases its lock.
    Result<void> close();

    // See Ledger::image().
    LedgerImage image() const;
    // See Ledger::repair(). Must not be called between write() and sync().
    Result<void> repair(const LedgerRepair& repair);

    // Reads durable entries; see Ledger::read(). On error, `*unreadable` is set if the entry is
    // stored but cannot be read.
    Result<std::vector<EntryPtr>> read(Index from, Index last_index, uint64_t max_bytes,
                                       bool* unreadable = nullptr) const;
    // See Ledger::first().
    Index first() const;
    void for_each(Index from, const std::function<void(const EntryPtr&)>& fn) const;

    const NodeState& state() const { return state_.state; }
    // Returns the outline of all written records, including those that are not durable yet.
    const Outline& outline() const { return outline_; }
    uint64_t syncs() const { return sync_count_ + state_file_.syncs(); }
    uint64_t bytes() const { return bytes_; }
    // For tests: returns the segment and offset at which the next record is written if it fits. The
    // segment's number is 0 if no segment is in use yet.
    std::pair<Segment, uint64_t> write_position() const { return {current_, end_offset()}; }
    // Returns the total size of the segment files and spare files.
    uint64_t kept_bytes() const {
        return segment_file_bytes_ + spares_.size() * options_.segment_bytes;
    }

  private:
    static constexpr size_t kMaxSpares = 2;

    // The copies of the last, partially filled page that are up to date.
    enum class TailPlace { home, shadow, both };

    Store(Env& env, const LedgerOptions& options);
    void recover(RecoveryInfo& recovery);
    void format();
    void load_tail(const ReplayResult& replayed);
    void move_aside(const std::string& name);
    void compare_with_watermark(const std::optional<Watermark>& watermark, bool has_record,
                                RecoveryInfo& recovery);
    void publish_watermark();
    void clean_up_leftover_files();
    std::string path(const std::string& name) const { return options_.dir + "/" + name; }

    // Records the first error, which makes all later writes fail, and returns it.
    Result<void> fail(Error error);
    bool wait_for_retry(const Error& error) {
        return error.is_shortage && space_waiter_ && space_waiter_(error.text);
    }
    Result<void> save_state();
    // Writing records (store_write.cc).
    Result<void> append_request(const Persist& request);
    EntrySpan select_run(EntrySpan entries) const;
    Result<void> append_run(EntrySpan run, bool accepted);
    Result<void> append_compaction_point(const CompactionPoint& compaction_point,
                                         bool resets_ledger);
    template <typename Encode>
    Result<void> append_record(RecordHeader header, const Encode& encode, Location& location);
    Result<void> append_empty_record(RecordKind kind, Index index);
    bool has_room_to_close(uint32_t payload_bytes) const;
    Result<void> write_close_record(std::string_view payload);
    Result<void> seal_with_confirmation();
    Result<void> mirror_confirmation();
    void append_start_record();
    void seal_record(size_t record_start, RecordHeader header);
    uint64_t end_offset() const { return offset_ + buffer_.size(); }
    bool has_room_for(uint64_t bytes) const;
    Result<void> switch_segment();
    Result<void> flush();
    void skip_endangered_page(std::span<const Persist> batch);
    bool is_tail_endangered() const { return !tail_.empty() && tail_place_ == TailPlace::home; }
    Result<void> write_pages(const Segment& segment, uint64_t offset, std::string_view bytes);
    Result<void> write_page(const Segment& segment, uint64_t offset, const std::string& bytes);
    Result<void> mirror_tail();
    Result<void> sync_segment();
    void update_durable_state();
    // Rewriting damaged data (store_repair.cc).
    Result<void> rewrite_header(const Segment& segment);
    Result<void> restore_page(const Segment& segment, const Overlay& page);
    Result<void> restate();
    std::vector<Index> list_patched_entries(const SegmentPatch& patch) const;
    bool can_apply(const SegmentPatch& patch) const;
    Result<void> apply_patch(const SegmentPatch& patch);
    // Managing segment files (store_segments.cc).
    uint64_t count_overdue_zeros() const;
    Result<void> abandon_next_segment(Error error);
    void discard_partial_segment();
    Result<void> create_next_segment(uint64_t step_bytes = UINT64_MAX);
    Result<void> install_segment(const std::string& from, std::unique_ptr<File> file,
                                 uint64_t capacity);
    uint32_t find_first_needed_segment(Index after, uint32_t point_segment) const;
    Index find_releasing_point() const;
    std::vector<Segment> drop_segments(bool is_low_on_space);
    std::map<Index, Location>::const_iterator find_backlog_point() const;
    Result<void> recycle_segments(const std::vector<Segment>& dropped,
                                  size_t max_spares = kMaxSpares);

    // A change to table_ that is deferred until its record is durable.
    struct TableChange {
        Index index;
        Location location;
        bool is_truncation = false;
        // For a truncation: true if the entries below `index` are removed as well.
        bool is_reset = false;
        // The record is a compaction point, which belongs in points_ instead.
        bool is_point = false;
    };

    Env& env_;
    const LedgerOptions options_;
    std::unique_ptr<Env::Lock> lock_;
    StateFile state_file_;
    StateBlock state_;
    std::optional<Error> error_;
    SpaceWaiter space_waiter_;
    std::string shortage_reason_;
    // The number of segments before the current one that are retained for lagging peers.
    uint64_t retained_segments_ = 0;
    Index backlog_held_upto_;

    Outline outline_;
    // The location of the newest compaction point record.
    Location compaction_point_;
    CompactionPointPtr newest_compaction_point_;
    // The segment that is being written. Its number is 0 if there is none yet.
    Segment current_;
    // True if current_ has its end record or does not exist.
    bool segment_ended_ = true;
    // The offset in current_ at which buffer_ will be written.
    uint64_t offset_ = 0;
    // All data in current_ below this offset is durable.
    uint64_t synced_offset_ = 0;
    bool needs_sync_ = false;
    uint32_t prev_crc_ = 0;
    // The location and checksum of the last record other than a close record.
    Location last_record_;
    uint32_t last_record_crc_ = 0;
    // The bytes of current_ from the last page boundary up to offset_.
    std::string tail_;
    TailPlace tail_place_ = TailPlace::home;
    bool is_sealed_ = false;
    // True if only a close record has the current known_confirmed.
    bool needs_confirmation_mirror_ = false;
    // The durable state, which publish_watermark() copies to LedgerOptions::watermark.
    Watermark watermark_;
    uint32_t start_number_ = 0;
    // Encoded records that have not been written to the file yet.
    std::string buffer_;
    // The changes that sync() applies to table_.
    std::vector<TableChange> changes_;

    // The file named "new", which is being filled with zeros to become the next segment.
    struct {
        std::unique_ptr<File> file;
        uint64_t capacity = 0;
        // The end of the records in current_ when the file was created.
        uint64_t start_offset = 0;
        uint64_t zeroed_bytes = 0;
    } next_;
    // The names of full-size files that can be reused as segments.
    std::vector<std::string> spares_;
    // The total size of the files in segments_.
    uint64_t segment_file_bytes_ = 0;
    uint64_t sync_count_ = 0;
    uint64_t bytes_ = 0;

    // Guards the following fields. It is never held during I/O.
    mutable std::mutex mutex_;
    // The locations of all durable entries.
    LocationTable table_;
    // The index of the next entry. It is used only while table_ is empty.
    Index next_index_;
    Segments segments_;
    Index released_index_;
    std::optional<Index> backlog_after_;
    // The locations of the durable compaction points, by index.
    std::map<Index, Location> points_;
    // The end of the ledger as of the last sync().
    struct {
        ClusterId cluster;
        Position last;
        // The segment that contains `tail`, or 0 if there is none.
        uint32_t segment = 0;
        std::shared_ptr<const Overlay> tail;
        size_t tail_bytes_at_home = 0;
        size_t tail_bytes_in_shadow = 0;
    } durable_;
};

}  // namespace assent::ledger
