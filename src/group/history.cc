#include "group/history.h"

#include <algorithm>

#include "core/digest.h"

namespace assent {

// Compaction keeps the first CONFIG entry of every cluster.
ClusterId find_cluster_id(const Core& core, Index index) {
    const std::vector<EntryPtr>& configs = core.configs();
    const auto config = std::find_if(configs.rbegin(), configs.rend(),
                                     [index](const EntryPtr& e) { return e->index <= index; });
    return config == configs.rend() ? core.cluster() : (*config)->config->cluster;
}

pb::HistoryPoint history_point(const Core& core, const Position& position) {
    pb::HistoryPoint point;
    point.set_index(position.index.value);
    point.set_epoch(position.epoch.value);
    point.set_digest(position.digest);
    point.set_epoch_digest(core.epoch_digest(position.epoch));
    return point;
}

pb::HistoryPoint history_point(const Core& core, Index index) {
    if (const std::optional<Position> position = core.position_at(index))
        return history_point(core, *position);
    pb::HistoryPoint point;
    point.set_index(index.value);
    return point;
}

bool ledger_contains(const Core& core, const pb::HistoryPoint& point) {
    const std::optional<Position> local = core.position_at(Index(point.index()));
    if (!local) return false;
    // A ledger that was bootstrapped from a snapshot represents the entries in that snapshot as
    // epoch 0 without a digest. Its first CONFIG has the index and the digest of the snapshot.
    if (!core.configs().empty()) {
        const Entry& first = *core.configs().front();
        const bool is_origin =
            first.index == local->index && first.config->ancestor.last_index == first.index;
        if (is_origin) return digests_agree(first.digest, point.digest());
    }
    const bool is_local_unknown = !local->epoch && !local->digest;
    const bool is_point_unknown = !point.epoch() && !point.digest();
    if (is_local_unknown || is_point_unknown) return true;
    return local->epoch.value == point.epoch() && digests_agree(local->digest, point.digest()) &&
           digests_agree(core.epoch_digest(local->epoch), point.epoch_digest());
}

pb::HistoryPoint make_snapshot_point(const Core& core, Index index) {
    pb::HistoryPoint point = history_point(core, index);
    point.set_fencing_number(core.last_fencing_number());
    for (const EntryPtr& entry : core.directives()) {
        if (entry->kind == EntryKind::skip && entry->index <= core.stored())
            point.set_last_skip(entry->index.value);
    }
    return point;
}

ClusterId find_history_id(const Core& core, Index index) {
    const ClusterId cluster = find_cluster_id(core, index);
    const std::vector<EntryPtr>& directives = core.directives();
    const auto found =
        std::find_if(directives.rbegin(), directives.rend(), [index](const EntryPtr& entry) {
            return entry->kind == EntryKind::history && entry->index <= index;
        });
    if (found == directives.rend() || find_cluster_id(core, (*found)->index) != cluster)
        return cluster;
    return {cluster.high, (*found)->digest};
}

// The ID of a new cluster is known before the ledger has stored that cluster's first entry.
ClusterId find_current_history_id(const Core& core) {
    const Index stored = core.stored();
    return find_cluster_id(core, stored) == core.cluster() ? find_history_id(core, stored)
                                                           : core.cluster();
}

std::vector<uint32_t> find_skipped_steps(const Core& core, Index index) {
    std::vector<uint32_t> steps;
    const std::vector<EntryPtr>& directives = core.directives();
    for (auto it = directives.rbegin(); it != directives.rend() && (*it)->index > index; ++it) {
        const Entry& entry = **it;
        if (entry.skip.index == index && entry.index <= core.stored())
            steps.push_back(entry.skip.step);
    }
    return steps;
}

bool is_skipped(const Core& core, WriteStep target) {
    return std::ranges::count(find_skipped_steps(core, target.index), target.step) != 0;
}

bool may_contain_skipped_write(const Core& core, const pb::HistoryPoint& point) {
    const Index last_obeyed(std::max(point.index(), point.last_skip()));
    return std::ranges::any_of(core.directives(), [&](const EntryPtr& entry) {
        return entry->kind == EntryKind::skip && entry->index > last_obeyed &&
               entry->skip.index.value <= point.index();
    });
}

HistoryMatch match_history(const Core& core, Index decided, const pb::HistoryPoint& point) {
    if (point.index() <= decided.value)
        return ledger_contains(core, point) ? HistoryMatch::same : HistoryMatch::different;
    const std::optional<Position> last = core.position_at(decided);
    if (!last || !point.epoch()) return HistoryMatch::undetermined;
    // Epochs never decrease within a ledger. The first entry of each epoch contains random data, so
    // its digest reveals whether an epoch number was reused.
    const bool epoch_has_ended = last->epoch.value > point.epoch();
    const bool epoch_was_reused =
        last->epoch.value == point.epoch() &&
        !digests_agree(core.epoch_digest(last->epoch), point.epoch_digest());
    return epoch_has_ended || epoch_was_reused ? HistoryMatch::different
                                               : HistoryMatch::undetermined;
}

}  // namespace assent
