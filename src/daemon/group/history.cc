#include "daemon/group/history.h"

#include <algorithm>

#include "consensus/core/digest.h"

namespace assent {

namespace {

// Returns whether the cluster was bootstrapped from a snapshot that ends at `index`.
bool is_origin(const Core& core, Index index) {
    if (core.configs().empty()) return false;
    const Entry& first = *core.configs().front();
    return first.index == index && first.config->ancestor.last_index == index;
}

// Compaction keeps the first CONFIG entry of every cluster.
ClusterId find_cluster_in(const std::vector<EntryPtr>& configs, Index index,
                          const ClusterId& fallback) {
    const auto config = std::find_if(configs.rbegin(), configs.rend(),
                                     [index](const EntryPtr& e) { return e->index <= index; });
    return config == configs.rend() ? fallback : (*config)->config->cluster;
}

}  // namespace

ClusterId find_cluster_id(const Core& core, Index index) {
    return find_cluster_in(core.configs(), index, core.cluster());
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

pb::HistoryPoint with_cluster_id(const Core& core, pb::HistoryPoint point) {
    point.set_cluster(core.cluster().high ^ core.cluster().low);
    return point;
}

bool ledger_contains(const Core& core, const pb::HistoryPoint& point) {
    const std::optional<Position> local = core.position_at(Index(point.index()));
    if (!local) return false;
    // A ledger that was bootstrapped from a snapshot represents the entries in that snapshot as
    // epoch 0 without a digest. Its first CONFIG has the index and the digest of the snapshot.
    if (is_origin(core, local->index))
        return digests_agree(core.configs().front()->digest, point.digest());
    const bool is_local_unknown = !local->epoch && !local->digest;
    const bool is_point_unknown = !point.epoch() && !point.digest();
    if (is_local_unknown || is_point_unknown) return true;
    return local->epoch.value == point.epoch() && digests_agree(local->digest, point.digest()) &&
           digests_agree(core.epoch_digest(local->epoch), point.epoch_digest());
}

pb::HistoryPoint make_snapshot_point(const Core& core, Index index) {
    pb::HistoryPoint point = history_point(core, index);
    point.set_fencing_number(core.last_fencing_number());
    point.set_skip_digest(compute_skip_digest(core, index));
    return point;
}

ClusterId find_history_id(const Core& core, Index index) {
    return find_history_id(core.configs(), core.directives(), index, core.cluster());
}

ClusterId find_history_id(const std::vector<EntryPtr>& configs,
                          const std::vector<EntryPtr>& directives, Index index,
                          const ClusterId& cluster) {
    const ClusterId origin = find_cluster_in(configs, index, cluster);
    const auto found =
        std::find_if(directives.rbegin(), directives.rend(), [index](const EntryPtr& entry) {
            return entry->index <= index && entry->kind != EntryKind::loss;
        });
    if (found == directives.rend() || find_cluster_in(configs, (*found)->index, cluster) != origin)
        return origin;
    return {origin.high, (*found)->digest};
}

// The ID of a new cluster is known before the ledger has stored that cluster's first entry.
ClusterId find_current_history_id(const Core& core) {
    const Index stored = core.stored();
    return find_cluster_id(core, stored) == core.cluster() ? find_history_id(core, stored)
                                                           : core.cluster();
}

std::vector<uint32_t> find_skipped_steps(const Core& core, Index index) {
    return find_skipped_steps(core.directives(), index, core.stored());
}

std::vector<uint32_t> find_skipped_steps(const std::vector<EntryPtr>& directives, Index index,
                                         Index stored) {
    std::vector<uint32_t> steps;
    for (auto it = directives.rbegin(); it != directives.rend() && (*it)->index > index; ++it) {
        const Entry& entry = **it;
        if (entry.skip.index == index && entry.index <= stored) steps.push_back(entry.skip.step);
    }
    return steps;
}

bool is_skipped(const Core& core, WriteStep target) {
    return std::ranges::count(find_skipped_steps(core, target.index), target.step) != 0;
}

uint64_t compute_skip_digest(const Core& core, Index index) {
    uint64_t digest = 0;
    for (const EntryPtr& entry : core.directives()) {
        if (entry->kind == EntryKind::skip && entry->skip.index <= index && index < entry->index)
            digest ^= entry->digest;
    }
    return digest;
}

bool has_same_skips(const Core& core, const pb::HistoryPoint& point) {
    const Index index(point.index());
    return is_origin(core, index) || point.skip_digest() == compute_skip_digest(core, index);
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
