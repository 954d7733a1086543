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

}  // namespace

DamagedLedger::DamagedLedger(ledger::Env& env, std::string dir, Index applied)
    : env_(env), dir_(std::move(dir)), applied_(applied) {
    if (!ledger::StateFile(env_, dir_).load(state_, ledger::Env::Access::read))
        throw Failure(fmt::format("there is no ledger in {}", dir_));
    gap_.emplace(dir_, ledger::replay(dir_, open_segments(env_, dir_, state_,
                                                          ledger::Env::Access::read)));
    views_ = gap_->prefix().views;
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
            while (const auto record = chain.next()) note_record(view, *record);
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

// A ledger that is at least as recent has every confirmed entry of this ledger (rule R2).
bool DamagedLedger::is_covered_by(const Response& response) const {
    const Position last = response.intact_last;
    return last.index && last >= last_ && last.index >= applied_;
}

bool DamagedLedger::has_cut_permission() const {
    const auto names = env_.list(dir_);
    return names && std::ranges::count(*names, kCutPermissionName) != 0;
}

DamagedLedger::Outcome DamagedLedger::repair(std::span<const Response> responses) {
    if (damage().empty() && !applied_) return Outcome::repaired;
    const auto lock = env_.lock(dir_);
    require(lock);
    ledger::StateFile state_file(env_, dir_);
    if (ledger::StateBlock current; !state_file.load(current) || current != state_)
        throw Failure(fmt::format("the ledger in {} was replaced during its repair", dir_));

    if (const auto patch = damage().empty() ? std::nullopt : gap_->fill(responses)) {
        // The patch is useless if the gap contained the only sufficient compaction point.
        const auto replayed = gap_->try_patch(*patch);
        if (replayed &&
            std::max(replayed->outline.compaction_point.index, compaction_point_.index) >=
                prior(std::max(replayed->outline.first, Index(1)))) {
            replace_segment(replayed->views.at(patch->segment));
            return Outcome::repaired;
        }
    }
    const bool is_covered =
        std::ranges::any_of(responses, [this](const auto& item) { return is_covered_by(item); });
    if (!is_covered && !has_cut_permission()) return Outcome::unchanged;
    cut(state_file, is_covered);
    return Outcome::cut;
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
    const Position end{last_.epoch, std::max(last_.index, applied_)};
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
    for (auto it = views_.upper_bound(shortened.number); it != views_.end(); ++it)
        require(env_.rename(it->second.path, aside_path(it->first)));
    require(env_.sync_dir(aside));
}

}  // namespace assent::repair
