#include "consensus/repair/damaged_ledger.h"

#include <fmt/format.h>

#include <algorithm>

#include "consensus/ledger/directory.h"
#include "consensus/wire/compaction_point_codec.h"
#include "consensus/wire/entry_codec.h"

namespace assent::repair {
namespace {

// A larger jump between the indexes of two records cannot be caused by damage to one segment.
constexpr uint64_t kMaxMissingEntries = ledger::kMaxSegmentBytes / wire::kMinPackedEntryBytes;

template <typename T> void require(const Result<T>& result) {
    if (result) return;
    throw Failure(fmt::format("cannot repair the ledger: {}. Check the disk and its free space",
                              result.error()));
}

// A segment that has lost its size and its header gets the largest capacity of the other segments.
ledger::Segments open_remaining_segments(ledger::Env& env, const std::string& dir,
                                         const ledger::StateBlock& state) {
    ledger::Segments segments;
    uint64_t capacity = 0;
    for (auto number = uint32_t(state.first_segment); number <= state.last_segment; ++number) {
        segments[number] = open_segment(env, dir, number, state, ledger::Env::Access::read);
        capacity = std::max(capacity, segments[number].capacity);
    }
    for (auto& [number, segment] : segments) {
        if (segment.remaining_bytes && segment.has_damaged_header)
            segment.bytes = segment.capacity = capacity;
    }
    return segments;
}

// Returns a view of a first segment whose chain skips to the record at `offset`, which refers to
// `crc`. The position in the start record is 0, which stands for an unknown predecessor.
ledger::Segment skip_records(const ledger::Segment& view, uint32_t offset, uint32_t crc) {
    RecordWriter writer(view, {}, 0);
    writer.append(ledger::RecordKind::start, {}, ledger::encode_start(Index()));
    writer.bridge_to(offset, crc);
    ledger::Overlay skipped{ledger::kFirstRecordOffset, writer.bytes()};
    skipped.bytes.resize(offset - skipped.offset, '\0');
    return make_view(view, std::move(skipped));
}

}  // namespace

DamagedLedger::DamagedLedger(ledger::Env& env, std::string dir, Index applied)
    : env_(env), dir_(std::move(dir)), applied_(applied) {
    if (!ledger::StateFile(env_, dir_).load(state_, ledger::Env::Access::read))
        throw Failure(fmt::format("there is no ledger in {}", dir_));
    gap_.emplace(dir_, ledger::replay(dir_, open_remaining_segments(env_, dir_, state_)));
    views_ = gap_->prefix().views;
    damage_ = gap_->prefix().damage;
    for (const auto& [number, view] : views_) {
        if (view.remaining_bytes && (damage_.empty() || number == gap_->prefix().segment))
            damage_ = describe_incomplete(view);
    }
    survey();
    // Records after the end of an undamaged ledger remain from an incomplete write.
    if (damage().empty()) last_ = gap_->prefix().outline.last;
}

// Reads every intact record, skipping the damaged ranges.
void DamagedLedger::survey() {
    for (auto& [number, view] : views_) {
        std::optional<ledger::Overlay> restored_page;
        for (uint64_t offset = ledger::kFirstRecordOffset; offset != 0;) {
            ledger::ChainReader chain(view, {uint32_t(offset)}, ledger::ChainReader::Shadow::use);
            auto record = chain.next();
            if (record) chain_starts_[{number, record->offset}] = record->header.prev_crc;
            for (; record; record = chain.next()) note_record(view, *record);
            if (chain.restored_page()) restored_page = chain.restored_page();
            offset = find_later_record(
                view, std::max<uint64_t>(chain.link().offset, offset + ledger::kRecordAlign), 0);
        }
        if (restored_page) view = make_view(view, *restored_page);
    }
}

void DamagedLedger::note_record(const ledger::Segment& view, const ledger::ParsedRecord& record) {
    using ledger::RecordKind;
    const RecordKind kind = record.header.kind;
    last_start_number_ = std::max(last_start_number_, record.header.start_number);
    const Position position{Epoch(record.header.epoch), record.header.last_index()};
    last_ =
        std::max(last_, kind == RecordKind::accepted_index ? Position{last_.epoch, position.index}
                                                           : position);
    if (kind == RecordKind::compaction_point || kind == RecordKind::begin) {
        compaction_point_ = position;
        compaction_payload_ = record.payload;
        const auto point = wire::decode_compaction_point(record.payload);
        if (point && !(*point)->configs.empty())
            arbiter_key_ = (*point)->configs.back()->config->arbiter_key;
    }
    if (kind != RecordKind::entry) return;
    if (arbiter_key_.empty()) {
        const Result<EntryPtr> entry = wire::decode_entry(record.payload);
        if (entry && (*entry)->config) arbiter_key_ = (*entry)->config->arbiter_key;
    }
    const Index index(record.header.index);
    if (index < table_.first ||
        index.value - table_.first.value > table_.locations.size() + kMaxMissingEntries)
        table_ = {};
    if (table_.locations.empty()) table_.first = index;
    const size_t slot = index.value - table_.first.value;
    const size_t end = slot + record.header.successors + 1;
    if (end > table_.locations.size()) table_.locations.resize(end);
    for (size_t i = slot; i < end; ++i) table_.locations[i] = {view.number, record.offset};
}

Response DamagedLedger::respond(const Request& request) const {
    if (table_.locations.empty()) return {};
    const auto read = [this](Index index) {
        if (!table_[index].segment) return std::vector<EntryPtr>();
        std::vector<EntryPtr> run = read_entries_up_to(views_, table_[index], index);
        // Later records may have replaced entries at the beginning or in the middle of the run.
        const auto replaced = std::find_if(run.rbegin(), run.rend(), [&](const EntryPtr& entry) {
            return table_[entry->index] != table_[index];
        });
        run.erase(run.begin(), replaced.base());
        return run;
    };
    return repair::respond(
        request, {state_.state.cluster, table_.first, {Epoch(), prior(table_.end())}, false, read});
}

// Returns whether an incomplete segment had no record in its lost part. That is known if the chain
// passes the segment, or if both places at which the chain could continue still exist.
bool DamagedLedger::has_lost_only_free_space(const ledger::Segment& view) const {
    const ledger::ReplayResult& prefix = gap_->prefix();
    if (view.number < prefix.segment || prefix.segment_ended) return true;
    const uint64_t needed_bytes = ledger::round_up_to_page(prefix.link.offset) + ledger::kPageBytes;
    return prefix.damage.empty() && !prefix.is_tail_ambiguous &&
           prefix.link.offset > ledger::kFirstRecordOffset &&
           state_.last_segment <= prefix.segment + 1 &&
           views_.at(prefix.segment).remaining_bytes.value_or(needed_bytes) >= needed_bytes;
}

// Returns whether an incomplete segment may have had records after the last intact one.
bool DamagedLedger::is_end_unknown() const {
    const uint32_t last_used = chain_starts_.empty() ? 0 : chain_starts_.rbegin()->first.segment;
    return std::any_of(views_.lower_bound(last_used), views_.end(),
                       [](const auto& item) { return item.second.remaining_bytes.has_value(); });
}

// A ledger that is at least as recent has every confirmed entry of this ledger (rule R2). If the
// end of this ledger is unknown, the intact ledgers must have all confirmed entries of the group.
bool DamagedLedger::is_covered_by(std::span<const Response> responses) const {
    const auto is_intact = [&](NodeId node) {
        const auto found = std::ranges::find(responses, node, &Response::sender);
        return found != responses.end() && found->intact_last.index;
    };
    return std::ranges::any_of(responses, [&](const Response& response) {
        const Position last = response.intact_last;
        if (!last.index || last < last_ || last.index < applied_) return false;
        return !is_end_unknown() ||
               (!response.holders.empty() && std::ranges::all_of(response.holders, is_intact));
    });
}

bool DamagedLedger::has_cut_permission() const {
    const auto names = env_.list(dir_);
    return names && std::ranges::count(*names, kCutPermissionName) != 0;
}

DamagedLedger::Outcome DamagedLedger::repair(std::span<const Response> responses, Index durable,
                                             bool awaits_peers) {
    if (damage().empty() && !applied_) return Outcome::repaired;
    const auto lock = env_.lock(dir_);
    require(lock);
    ledger::StateFile state_file(env_, dir_);
    if (ledger::StateBlock current; !state_file.load(current) || current != state_)
        throw Failure(fmt::format("the ledger in {} was replaced during its repair", dir_));

    if (!damage().empty() && fill_gap(responses)) return Outcome::repaired;
    const bool is_covered = is_covered_by(responses);
    const bool can_cut = is_covered || has_cut_permission();
    if ((can_cut || !awaits_peers) && drop_prefix(state_file, durable)) return Outcome::dropped;
    if (!can_cut) return Outcome::unchanged;
    cut(state_file, is_covered);
    return Outcome::cut;
}

bool DamagedLedger::fill_gap(std::span<const Response> responses) {
    for (const auto& [number, view] : gap_->prefix().views) {
        if (!view.remaining_bytes || !has_lost_only_free_space(view)) continue;
        replace_segment(view);
        return true;
    }
    const auto patch = gap_->fill(responses);
    const auto replayed = patch ? gap_->try_patch(*patch) : std::nullopt;
    // The patch is useless if the gap contained the only sufficient compaction point.
    if (!replayed || std::max(replayed->outline.compaction_point.index, compaction_point_.index) <
                         prior(std::max(replayed->outline.first, Index(1))))
        return false;
    const ledger::Segment& patched = replayed->views.at(patch->segment);
    // The replacement has the full size, so it would conceal that later records are lost.
    if (patched.remaining_bytes && replayed->segment == patch->segment) return false;
    replace_segment(patched);
    return true;
}

// Keeps the longest suffix that is a valid ledger by itself. After a crash between the two steps,
// the first segment is still damaged, and the repair is repeated.
bool DamagedLedger::drop_prefix(ledger::StateFile& state_file, Index durable) {
    if (damage().empty() || !durable || !has_compaction_point() || is_end_unknown()) return false;
    const ledger::Location damaged{gap_->prefix().segment, gap_->prefix().link.offset};
    for (const auto& [start, crc] : chain_starts_) {
        if (start <= damaged) continue;
        ledger::Segments kept(views_.find(start.segment), views_.end());
        ledger::Segment& first = kept.begin()->second;
        const bool is_partial = start.offset != ledger::kFirstRecordOffset;
        if (is_partial) first = skip_records(first, start.offset, crc);
        ledger::ReplayResult suffix;
        try {
            suffix = ledger::replay(dir_, kept);
            check_consistency(env_, dir_, state_, suffix);
        } catch (const Failure&) {
            continue;
        }
        // Only an intact entry shows which entries are lost. A chain from an earlier start remains
        // from an incomplete write.
        if (!suffix.outline.first || prior(suffix.outline.first) > durable ||
            suffix.start_number < last_start_number_)
            return false;
        ledger::StateBlock state = state_;
        ++state.sequence;
        state.first_segment = start.segment;
        require(state_file.save(state));
        if (is_partial) replace_segment(first);
        return true;
    }
    return false;
}

void DamagedLedger::replace_segment(const ledger::Segment& view) {
    const ledger::Overlay header{0, ledger::encode_header_page(state_, view.number, view.capacity)};
    require(copy_segment(env_, make_view(view, header), path(ledger::kReplacementName)));
    require(env_.rename(path(ledger::kReplacementName), view.path));
    require(env_.sync_dir(dir_));
}

// Returns the new contents of the segment that becomes the last one.
ledger::Segment DamagedLedger::make_cut_segment() const {
    const ledger::ReplayResult& prefix = gap_->prefix();
    const bool has_usable_prefix = prefix.link.prev_crc && !prefix.outline.lacks_compaction_point();
    const ledger::Segment& segment =
        has_usable_prefix ? prefix.views.at(prefix.segment) : prefix.views.begin()->second;
    ledger::Overlay end{prefix.link.offset, "", true};
    if (!has_usable_prefix) {
        // The compaction point preserves the voters, without which the node could not vote.
        RecordWriter writer(segment, {}, 0);
        if (compaction_point_.index) {
            writer.append(ledger::RecordKind::start, {}, ledger::encode_start(Index()));
            writer.append(ledger::RecordKind::begin, compaction_point_, compaction_payload_);
        }
        end = {ledger::kFirstRecordOffset, writer.bytes(), true};
    }
    return make_view(make_view(segment, std::move(end)),
                     ledger::Overlay{ledger::kShadowOffset, ledger::pad_to_page({'\0'})});
}

// The mark is durable before any record disappears. After a crash, recovery either finds the damage
// again or opens a shorter ledger, and moves the remaining segments aside.
void DamagedLedger::cut(ledger::StateFile& state_file, bool is_covered) {
    ledger::StateBlock state = state_;
    ++state.sequence;
    state.state.rolled_back = state.state.unverified = true;
    // Clients may have seen the entries that are cut off, so the group must record a loss (R24).
    const Index last = last_.index && is_end_unknown() ? next(last_.index) : last_.index;
    const Position end{last_.epoch, std::max(last, applied_)};
    if (!is_covered && end > state.state.known_confirmed.position)
        state.state.known_confirmed = {end, 0};
    if (damage().empty()) return require(state_file.save(state));

    const ledger::Segment shortened = make_cut_segment();
    const std::string aside = name_cut_directory(dir_, state);
    const auto aside_path = [&](uint32_t number) {
        return aside + "/" + ledger::segment_name(number);
    };
    require(env_.make_directory(aside));
    require(env_.sync_dir(dir_));
    if (shortened.remaining_bytes != 0u)
        require(copy_segment(env_, views_.at(shortened.number), aside_path(shortened.number)));
    require(ledger::replace_file_durably(env_, aside + "/" + ledger::StateFile::kNames[0],
                                         encode_state(state_)));
    require(ledger::replace_file_durably(env_, aside + "/why",
                                         damage() + ". These segments were cut off the ledger.\n"));
    require(state_file.save(state));
    replace_segment(shortened);
    // Until now, the later segments may have held the only compaction point, and the only evidence
    // of the damage.
    if (std::exchange(state.last_segment, shortened.number) != shortened.number) {
        ++state.sequence;
        require(state_file.save(state));
    }
    for (auto it = views_.upper_bound(shortened.number); it != views_.end(); ++it) {
        if (it->second.remaining_bytes != 0u)
            require(env_.rename(it->second.path, aside_path(it->first)));
    }
    require(env_.sync_dir(aside));
}

}  // namespace assent::repair
