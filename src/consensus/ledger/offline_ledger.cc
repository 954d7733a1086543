#include "consensus/ledger/offline_ledger.h"

#include <fmt/format.h>

#include "consensus/ledger/replay.h"
#include "consensus/ledger/state_file.h"
#include "consensus/wire/compaction_point_codec.h"

namespace assent::ledger {

namespace {

template <typename T> T require_decoded(Result<T> decoded, const std::string& dir) {
    if (decoded) return std::move(*decoded);
    throw Failure(fmt::format("cannot decode a record in {}: {}", dir, decoded.error()));
}

}  // namespace

OfflineLedger::OfflineLedger(Env& env, std::string dir, const std::function<void()>& poll)
    : env_(env), dir_(std::move(dir)) {
    auto point = std::make_shared<const CompactionPoint>();
    ReplayResult replayed = inspect_ledger(
        env_, dir_,
        [&](const Segment&, uint32_t, const RecordHeader& header, std::string_view payload) {
            if (poll) poll();
            if (header.kind == RecordKind::compaction_point || header.kind == RecordKind::begin)
                point = require_decoded(wire::decode_compaction_point(payload), dir_);
        });
    outline_ = std::move(replayed.outline);
    table_ = std::move(replayed.table);
    StateBlock state;
    StateFile(env_, dir_).load(state, Env::Access::read);
    id_ = state.state.ledger;

    decided_ = point->position.index;
    runs_ = point->runs;
    configs_ = point->configs;
    directives_ = point->directives;
    history_.epoch = point->position.epoch.value;
    history_.digest = point->position.digest;
    history_.epoch_digest = point->runs.empty() ? 0 : point->runs.back().digest;
    history_.fencing_number = point->fencing_number;
    read_entries(Index(), [&](const EntryPtr& entry) {
        if (poll) poll();
        if (entry->kind == EntryKind::cancel) cancelled_.insert(entry->cancel.index);
        if (entry->index <= point->position.index) return;
        decided_ = std::max(decided_, entry->announced.confirm);
        if (entry->kind == EntryKind::config) configs_.push_back(entry);
        if (is_directive(entry->kind)) directives_.push_back(entry);
        if (entry->epoch.value != history_.epoch) {
            history_.epoch_digest = entry->digest;
            runs_.push_back({entry->epoch, entry->index, entry->digest});
        }
        history_.epoch = entry->epoch.value;
        history_.digest = entry->digest;
        history_.fencing_number = entry->fencing_number;
    });
}

ClusterId OfflineLedger::cluster() const {
    return configs_.empty() ? ClusterId() : configs_.back()->config->cluster;
}

EntryId OfflineLedger::find_last_write() const {
    Position write{Epoch(), prior(first())};
    read_entries(Index(), [&](const EntryPtr& entry) {
        if (entry->kind == EntryKind::write && !is_cancelled(entry->index))
            write = entry->position();
    });
    const auto run = std::find_if(runs_.rbegin(), runs_.rend(), [&](const EpochRun& other) {
        return other.first <= write.index;
    });
    if (run == runs_.rend()) return {};
    return {{run->epoch, write.index, write.digest}, run->digest};
}

// The files also contain truncated entries, which the table of locations excludes.
void OfflineLedger::read_entries(Index after,
                                 const std::function<void(const EntryPtr&)>& visit) const {
    inspect_ledger(env_, dir_,
                   [&](const Segment& segment, uint32_t offset, const RecordHeader& header,
                       std::string_view payload) {
                       if (header.kind != RecordKind::entry || header.last_index() <= after) return;
                       for (const EntryPtr& entry :
                            require_decoded(decode_entries(header, payload), dir_)) {
                           if (entry->index > after && table_.has(entry->index) &&
                               table_[entry->index] == Location{segment.number, offset})
                               visit(entry);
                       }
                   });
}

}  // namespace assent::ledger
