#include "daemon/group/attached/store_validity.h"

#include "consensus/core/text.h"

namespace assent::attached {

namespace {

constexpr const char* kEmptyStoreHint =
    "if an application on another node has the group's data, move this store aside and start with "
    "an empty one, which will be repopulated automatically. Otherwise, keep the store, because it "
    "may be the only copy";
constexpr const char* kCannotReplaceHint =
    "and this application cannot load a snapshot: stop this application and the local assentd, and "
    "stop the application on another node. Then copy that node's store to this node, remove the "
    "'store-void' file from the group's directory, and restart all three processes";

}  // namespace

StoreValidity::Refusal StoreValidity::check_attach(const pb::Attach& attach, NodeId self,
                                                   bool is_retired,
                                                   bool has_pending_restore) const {
    const Index applied(attach.applied());
    if (attach.durable() > attach.applied())
        return {pb::BAD_REQUEST, "the application's durable index is above its applied index"};
    if (applied && applied == unchecked_.lost) {
        return {pb::BAD_CONFIGURATION,
                fmt::format(
                    "the application's store belongs to another history: it had applied index {} "
                    "before the group had confirmed that many entries. This happens when the "
                    "ledgers are restored from a backup without the store. Keep a copy of the "
                    "store, then restore it from the same backup, or start with an empty one",
                    applied)};
    }
    const ClusterId store_cluster{attach.cluster_high(), attach.cluster_low()};
    // A store from before a restore attaches in order to be replaced with a snapshot.
    if (core_.cluster() && is_retired && attach.snapshots()) return {};
    // invalid_from_ applies only to stores that belong to this cluster. check_store() handles all
    // other stores.
    if (contains_invalid_entries(highest_store_index(attach)) && store_cluster &&
        store_cluster == core_.cluster()) {
        if (attach.snapshots()) return {};
        if (core_.first() == Index(1)) {
            return {pb::BAD_CONFIGURATION,
                    "the application's store contains writes that may belong to another history, "
                    "and the application cannot load a snapshot. Keep a copy of the store, then "
                    "start with an empty one"};
        }
        return {pb::BAD_CONFIGURATION,
                fmt::format(
                    "the application's store contains writes that the other nodes do not have, {}",
                    kCannotReplaceHint)};
    }
    // A diverged store may attach only in order to be replaced by a pending restore.
    if (applied && !divergence_.empty() && !(has_pending_restore && attach.snapshots())) {
        return {pb::BAD_CONFIGURATION,
                fmt::format("the application's store has diverged: {}. Restore a snapshot with "
                            "'assentctl repair replica', or {}",
                            divergence_, kEmptyStoreHint)};
    }
    return check_store(self, applied, store_cluster, attach.snapshots());
}

StoreValidity::Refusal StoreValidity::check_store(NodeId source_node, Index applied,
                                                  const ClusterId& store_cluster,
                                                  bool can_load_snapshot) const {
    const ClusterId own_cluster = core_.cluster();
    if (applied && !store_cluster) {
        return {
            pb::BAD_CONFIGURATION,
            fmt::format("the application's store has applied index {} but has no cluster ID: {}",
                        applied, kEmptyStoreHint)};
    }
    if (store_cluster && !own_cluster) {
        return {pb::BUSY,
                "the application's store has data, but this node has not joined the group "
                "yet; try again later"};
    }
    if (store_cluster && store_cluster != own_cluster && core_.config().cluster != own_cluster) {
        return {pb::BUSY, "this node has not caught up with the others yet; try again later"};
    }
    if (store_cluster && store_cluster != own_cluster &&
        !is_state_in_lineage(core_.configs(), store_cluster, applied, source_node)) {
        return {pb::BAD_CONFIGURATION,
                std::string("the application's store has an unrelated history: ") +
                    kEmptyStoreHint};
    }
    if (applied > core_.durable()) {
        return {pb::BUSY,
                fmt::format(
                    "the application's store has applied index {}, but this node's ledger ends at "
                    "{}: the application can attach once this node has caught up with the others",
                    applied, core_.durable())};
    }
    if (next(skip_gap(applied)) < core_.first() && !can_load_snapshot) {
        return {pb::BAD_CONFIGURATION,
                fmt::format(
                    "the application's store has applied index {}, but this node's ledger begins "
                    "at {}: the missing writes exist only in the stores of other nodes, {}",
                    applied, core_.first(), kCannotLoadHint)};
    }
    return {};
}

Index StoreValidity::skip_gap(Index applied) const {
    return std::max(applied, std::min(ledger_.recorded_gap().extend(applied), cache_.last()));
}

bool StoreValidity::has_unexplained_entries(const pb::Attach& attach) const {
    const Index applied = highest_store_index(attach);
    if (applied <= max_delivered_index_ || contains_invalid_entries(applied)) return false;
    // Without snapshots, a copy of another node's store is the only way to repair a node whose
    // ledger was lost or no longer has all entries.
    const bool may_need_store_copy =
        !attach.snapshots() && (!max_delivered_index_ || core_.first() > Index(1));
    return !may_need_store_copy;
}

std::string StoreValidity::describe_divergence() const {
    if (divergence_.empty()) return {};
    return fmt::format(
        "the application's state differs from that on the other nodes: {}. Restore a snapshot as "
        "described under 'A replica has diverged' in the runbook; or, {}",
        divergence_, kEmptyStoreHint);
}

void StoreValidity::record_refusal(const pb::Attach& attach, pb::Code code) {
    if (code == pb::BUSY && Index(attach.applied()) > core_.durable() &&
        ClusterId{attach.cluster_high(), attach.cluster_low()} == core_.cluster())
        unchecked_.ahead = Index(attach.applied());
}

void StoreValidity::check_index(Index applied, Index history_end, bool is_attached) {
    if (applied != unchecked_.ahead) return;
    unchecked_.checked = applied;
    if (applied <= history_end) return;
    unchecked_.lost = applied;
    // Record the refusal on disk. Otherwise, a restarted daemon would accept the store once the
    // ledger has grown past the store's index.
    if (!is_attached && applied > max_delivered_index_) invalidate_unexplained_entries();
}

void StoreValidity::begin_session(Index highest_index) {
    unchecked_ = {};
    max_index_ = highest_index;
    is_invalid_ = contains_invalid_entries(max_index_);
    if (invalid_from_ && !is_invalid_ && max_index_)
        ledger_.record_invalid_from(invalid_from_ = Index());
}

void StoreValidity::end_session(Index last_write, Index durable) {
    max_index_ = std::max(max_index_, last_write);
    last_durable_index_ = durable;
    max_delivered_index_ = std::max(max_delivered_index_, core_.durable());
}

bool StoreValidity::record_replacement(Index index) {
    max_index_ = index;
    invalid_from_ = Index();
    const bool had_diverged = !std::exchange(divergence_, {}).empty();
    return std::exchange(is_invalid_, false) || had_diverged;
}

}  // namespace assent::attached
