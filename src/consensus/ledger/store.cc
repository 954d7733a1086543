// Opening, recovering and reading the Store. See also the other store_*.cc files.
#include "consensus/ledger/store.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>

#include "consensus/core/text.h"
#include "consensus/ledger/advice.h"

namespace assent::ledger {
namespace {

// The number of bytes to read for the last entry of a range when its size is unknown.
constexpr uint64_t kLastEntryReadBytes = 64 << 10;

void throw_on_disk_error(const Result<void>& result) {
    if (result) return;
    throw Failure(
        fmt::format("{}. What to do: make sure that the disk is healthy and has free space, then "
                    "restart assentd. Restarting will not lose any data.",
                    result.error()));
}

// Reads consecutive entries, starting with index `from`, from the records at `offsets`, which has
// one element per entry. `end` is the offset at which the last record is expected to end.
Result<std::vector<EntryPtr>> read_entries(const Segment& segment, Index from,
                                           const std::vector<uint32_t>& offsets, uint64_t end,
                                           uint64_t max_bytes) {
    std::vector<EntryPtr> entries;
    uint64_t bytes = 0;
    BufferedReader reader(*segment.file, end - offsets.front());
    // A truncation may have removed the last entries of a run, so `offsets` determines its end.
    std::vector<EntryPtr> run;
    uint32_t run_offset = 0;
    for (const uint32_t offset : offsets) {
        const Index index(from.value + entries.size());
        if (offset != run_offset || index > run.back()->index) {
            auto decoded = read_run(reader, segment, offset, index);
            if (!decoded) {
                return Error{fmt::format("cannot read entry {} at offset {} of {}: {}", index,
                                         offset, segment.path, decoded.error())};
            }
            run = std::move(*decoded);
            run_offset = offset;
        }
        const EntryPtr& entry = run[index.value - run.front()->index.value];
        bytes += accounted_bytes(*entry);
        if (!entries.empty() && bytes > max_bytes) break;
        entries.push_back(entry);
    }
    return entries;
}

}  // namespace

Store::Store(Env& env, const LedgerOptions& options)
    : env_(env), options_(options), state_file_(env, options.dir) {}

std::unique_ptr<Store> Store::open(Env& env, const LedgerOptions& options, RecoveryInfo& recovery) {
    if (options.segment_bytes < kMinSegmentBytes || options.segment_bytes > kMaxSegmentBytes) {
        throw Failure(fmt::format("invalid ledger segment size {}: expected {} to {} bytes",
                                  options.segment_bytes, kMinSegmentBytes, kMaxSegmentBytes));
    }
    LedgerOptions aligned = options;
    aligned.segment_bytes = page_start(options.segment_bytes);
    std::unique_ptr<Store> store(new Store(env, aligned));
    store->recover(recovery);
    return store;
}

void Store::recover(RecoveryInfo& recovery) {
    const std::string& dir = options_.dir;
    auto lock = env_.lock(dir);
    if (!lock) throw Failure(lock.error());
    lock_ = std::move(*lock);
    recovery = RecoveryInfo();
    if (!state_file_.load(state_)) {
        format();
        recovery.formatted = true;
    }
    if (state_.state.node != options_.node) {
        throw Failure(fmt::format(
            "the ledger in {0} belongs to node {1}, but this is node {2}. Nothing was changed. "
            "What to do: set this host's nodeid back to {1} in corosync.conf (if two hosts were "
            "swapped, correct both), then restart corosync and assentd. Do not remove the "
            "directory, because a cluster that loses a majority of its ledgers cannot write. If "
            "this host was first started as a separate cluster, see assentd(8).",
            dir, state_.state.node.value, options_.node.value));
    }
    segments_ = open_segments(env_, dir, state_, Env::Access::write);
    // Sync before reading, because everything that recovery finds is treated as durable (rule R4).
    // The cache is dropped, because it can hide damage, and because a sync that failed in an
    // earlier incarnation may have left unwritten pages in it.
    for (auto& [number, segment] : segments_) {
        throw_on_disk_error(segment.file->sync());
        ++sync_count_;
        throw_on_disk_error(segment.file->drop_cache());
        segment_file_bytes_ += segment.bytes;
    }
    const auto watermark = options_.watermark ? options_.watermark->load() : std::nullopt;
    bool has_watermark_record = watermark && watermark->record.segment == 0;
    ReplayResult replayed =
        replay(dir, segments_,
               [&](const Segment& segment, uint32_t offset, const RecordHeader& header, auto) {
                   if (watermark && watermark->record == Location{segment.number, offset})
                       has_watermark_record = header.crc == watermark->record_crc;
               });
    recovery.compaction_point = check_consistency(env_, dir, state_, replayed);
    newest_compaction_point_ = recovery.compaction_point;
    compaction_point_ = replayed.compaction_point;
    points_ = std::move(replayed.points);
    outline_ = std::move(replayed.outline);
    table_ = std::move(replayed.table);
    next_index_ = next(outline_.last.index);
    load_tail(replayed);
    if (replayed.confirmation.sequence == state_.sequence &&
        replayed.confirmation.entry.position.index > state_.state.known_confirmed.position.index)
        state_.state.known_confirmed = replayed.confirmation.entry;
    if (!recovery.formatted) compare_with_watermark(watermark, has_watermark_record, recovery);
    if (replayed.is_tail_ambiguous) state_.state.unverified = true;
    // The node may have forgotten that its application has accepted an entry (rules R7 and R15).
    if (replayed.is_accepted_index_lost)
        state_.state.unverified = state_.state.rolled_back = recovery.has_lost_data = true;
    // Rewrite both state files, which repairs a damaged copy and gives this incarnation a unique
    // start number. If a discarded record is written again, it then has a different checksum, so
    // the stale records after it cannot rejoin the chain. The start number also exceeds that of any
    // incarnation whose records were lost in a rollback.
    state_.sequence = std::max<uint64_t>(state_.sequence, state_.state.forgotten_start_count) + 1;
    start_number_ = uint32_t(state_.sequence);
    throw_on_disk_error(state_file_.save(state_));
    for (const auto& [number, page] : replayed.restored_pages)
        throw_on_disk_error(restore_page(segments_.at(number), page));
    // The old watermark is replaced only now that the result of the comparison is durable, and that
    // no interrupted restoration can lose the last records again.
    watermark_ = {state_.state.ledger, state_.sequence, last_record_, last_record_crc_};
    publish_watermark();
    for (const auto& [number, segment] : segments_) {
        if (segment.has_damaged_header) throw_on_disk_error(rewrite_header(segment));
    }
    clean_up_leftover_files();
    if (segments_.empty()) throw_on_disk_error(create_next_segment());
    throw_on_disk_error(replayed.is_accepted_index_lost ? restate() : sync());
    recovery.state = state_.state;
    recovery.first = outline_.first;
    recovery.last = outline_.last;
    recovery.accepted_index = outline_.accepted_index;
    recovery.torn_bytes = replayed.torn_bytes;
    recovery.start_number = state_.sequence;
}

// Continues writing where the chain stops.
void Store::load_tail(const ReplayResult& replayed) {
    segment_ended_ = segments_.empty() || replayed.segment_ended;
    offset_ = synced_offset_ = replayed.link.offset;
    prev_crc_ = replayed.link.prev_crc.value_or(0);
    last_record_ = replayed.last_record;
    last_record_crc_ = replayed.last_record_crc;
    if (segments_.empty()) return;
    current_ = segments_.at(replayed.segment);
    tail_ = read_page(*replayed.views.at(replayed.segment).file, page_start(offset_)).value();
    tail_.resize(offset_ % kPageBytes);
}

// Sets the flags of rule R25 in state_. `has_record` is true if the chain contains the watermark's
// record. Later records and one later state are expected, because the previous process may have
// been killed before it updated the watermark.
void Store::compare_with_watermark(const std::optional<Watermark>& watermark, bool has_record,
                                   RecoveryInfo& recovery) {
    NodeState& state = state_.state;
    if (!watermark || watermark->ledger != state.ledger) {
        state.unverified = true;
        return;
    }
    if (!has_record || state_.sequence < watermark->sequence) {
        state.unverified = state.rolled_back = recovery.has_lost_data = true;
        // The next start number must exceed those of the lost incarnations.
        state_.sequence = std::max(state_.sequence, watermark->sequence);
    }
    if (state_.sequence > watermark->sequence + 1) state.unverified = true;
}

void Store::publish_watermark() {
    if (options_.watermark) options_.watermark->store(watermark_);
}

void Store::format() {
    const std::string& dir = options_.dir;
    auto names = env_.list(dir);
    if (!names) throw Failure(names.error());
    for (const std::string& name : *names) {
        if (segment_number(name) == 0) continue;
        throw Failure(fmt::format("{} contains {}, but the ballot files {} and {} are missing.{}",
                                  dir, name, StateFile::kNames[0], StateFile::kNames[1],
                                  recovery_advice(dir)));
    }
    if (!options_.create) throw Failure(fmt::format("there is no ledger in {}", dir));
    state_.state.ledger = options_.new_ledger_id;
    state_.state.node = options_.node;
    if (options_.initial_state) state_.state = *options_.initial_state;
    while (!state_.salt) {
        if (::getentropy(&state_.salt, sizeof state_.salt) != 0)
            throw Failure(fmt::format("cannot create a ledger in {}: getentropy() failed", dir));
    }
    throw_on_disk_error(state_file_.format(state_));
}

// Cleans up the files that the previous incarnation left behind, and fills spares_. Dropped
// segments are recycled. A segment that was prepared but never listed in the state block is
// deleted, because its number will be used again and two spares could then have the same name.
void Store::clean_up_leftover_files() {
    auto names = env_.list(options_.dir);
    if (!names) throw Failure(names.error());
    std::vector<Segment> unused;
    for (const std::string& name : *names) {
        const uint64_t number = segment_number(name);
        const bool is_temporary = name == "new" || name == kReplacementName ||
                                  name == std::string(StateFile::kNames[0]) + ".new" ||
                                  name == std::string(StateFile::kNames[1]) + ".new";
        if (number > state_.last_segment &&
            has_records(env_, options_.dir, state_, uint32_t(number))) {
            move_aside(name);
        } else if (is_temporary || number > state_.last_segment) {
            throw_on_disk_error(env_.unlink(path(name)));
        } else if (number != 0 && number < state_.first_segment) {
            unused.push_back({uint32_t(number), 0, 0, 0, path(name), nullptr});
        } else if (spare_number(name) != 0) {
            auto file = env_.open(path(name), Env::Access::read);
            if (!file) throw Failure(file.error());
            auto size = (*file)->size();
            if (!size) throw Failure(size.error());
            if (*size == options_.segment_bytes && spares_.size() < kMaxSpares) {
                spares_.push_back(name);
            } else {
                throw_on_disk_error(env_.unlink(path(name)));
            }
        }
    }
    throw_on_disk_error(recycle_segments(unused));
}

// Keeps a segment that remains from an interrupted cut of the ledger.
void Store::move_aside(const std::string& name) {
    const std::string aside = name_cut_directory(options_.dir, state_);
    throw_on_disk_error(env_.make_directory(aside));
    throw_on_disk_error(env_.rename(path(name), aside + "/" + name));
    throw_on_disk_error(env_.sync_dir(aside));
    throw_on_disk_error(env_.sync_dir(options_.dir));
}

Result<void> Store::fail(Error error) {
    // The failure is permanent, even if a shortage has caused it.
    if (!error_) error_ = Error{std::move(error.text)};
    return *error_;
}

Result<void> Store::save_state() {
    ++state_.sequence;
    // Overwriting the state files can run out of space on a copy-on-write file system.
    for (Result<void> result; !(result = state_file_.save(state_));) {
        if (!wait_for_retry(result.failure())) return fail(result.failure());
    }
    needs_confirmation_mirror_ = false;
    watermark_.sequence = state_.sequence;
    publish_watermark();
    return {};
}

Result<std::vector<EntryPtr>> Store::read(Index from, Index last_index, uint64_t max_bytes,
                                          bool* unreadable) const {
    constexpr size_t kMaxEntriesPerRead = 4096;
    // The offsets of the requested records in `segment`.
    std::vector<uint32_t> offsets;
    Segment segment;
    // The offset at which the last record ends, or 0 if it is unknown.
    uint64_t end = 0;
    {
        const std::lock_guard guard(mutex_);
        for (Index i = from; from <= last_index && table_.has(i); i = next(i)) {
            const Location& location = table_[i];
            if (offsets.empty()) {
                segment = make_view(segments_.at(location.segment),
                                    location.segment == durable_.segment ? durable_.tail : nullptr);
            } else if (location.segment != segment.number) {
                break;
            } else if (i > last_index || offsets.size() == kMaxEntriesPerRead ||
                       location.offset - offsets.front() > max_bytes) {
                if (location.offset != offsets.back()) end = location.offset;
                break;
            }
            offsets.push_back(location.offset);
        }
        if (offsets.empty()) {
            return Error{fmt::format("entry {} is not in the ledger in {}", from, options_.dir)};
        }
    }
    // Fetch all records with one disk read. A second read is needed only if the last record is
    // large and its size is unknown.
    if (offsets.back() != offsets.front() && end > offsets.front() + max_bytes) {
        end = offsets.back();
        while (offsets.back() == end) offsets.pop_back();
    }
    if (end == 0) end = offsets.back() + kLastEntryReadBytes;
    auto entries = read_entries(segment, from, offsets, end, max_bytes);
    if (!entries && unreadable) {
        const std::lock_guard guard(mutex_);
        // If the segment was dropped in the meantime, its file may have been reused. That is not
        // corruption.
        *unreadable = segments_.contains(segment.number);
    }
    return entries;
}

Index Store::first() const {
    const std::lock_guard guard(mutex_);
    return table_.locations.empty() ? next_index_ : table_.first;
}

void Store::for_each(Index from, const std::function<void(const EntryPtr&)>& fn) const {
    Index end;
    {
        const std::lock_guard guard(mutex_);
        if (table_.locations.empty()) return;
        from = std::max(from, table_.first);
        end = table_.end();
    }
    while (from < end) {
        auto entries = read(from, prior(end), 1 << 20);
        if (!entries) throw Failure(entries.error() + "." + recovery_advice(options_.dir));
        for (const EntryPtr& entry : *entries) fn(entry);
        from = Index(from.value + entries->size());
    }
}

}  // namespace assent::ledger
