#include "consensus/core/storage/compaction.h"

#include <algorithm>
#include <map>
#include <memory>
#include <utility>
#include <vector>

#include "consensus/core/assert.h"
#include "consensus/core/options.h"
#include "consensus/core/replication/local_application.h"
#include "consensus/core/replication/outcome_tracker.h"
#include "consensus/core/storage/hard_state.h"
#include "consensus/core/storage/log.h"
#include "consensus/core/storage/storage.h"
#include "consensus/core/trust/ledger_trust.h"
#include "consensus/core/update_builder.h"

namespace assent::core {

namespace {

// Returns the runs that begin at or before index `upto`.
std::vector<EpochRun> select_runs(const std::vector<EpochRun>& runs, Index upto) {
    const auto end = std::find_if(runs.begin(), runs.end(),
                                  [upto](const EpochRun& run) { return run.first > upto; });
    const auto begin = end - std::min<std::ptrdiff_t>(end - runs.begin(), kMaxRunsInPoint);
    std::vector<EpochRun> selected(begin, end);
    // Beyond the limit, the oldest runs are merged into one. A node whose ledger ends in the merged
    // range then finds no matching entry, and receives the compaction point instead.
    if (!selected.empty() && selected.front() != runs.front())
        selected.front() = {selected.front().epoch, runs.front().first};
    return selected;
}

// Returns the CONFIG entries up to index `upto` that are still needed. These are the last two, and
// the first of each cluster, because an application's store may come from any ancestor cluster.
std::vector<EntryPtr> select_configs(std::vector<EntryPtr> configs, Index upto) {
    std::erase_if(configs, [upto](const EntryPtr& entry) { return entry->index > upto; });
    std::vector<EntryPtr> selected;
    for (size_t i = 0; i < configs.size(); ++i) {
        const bool starts_cluster =
            i == 0 || configs[i]->config->cluster != configs[i - 1]->config->cluster;
        if (starts_cluster || i + 2 >= configs.size()) selected.push_back(configs[i]);
    }
    constexpr size_t kMaxConfigs = 15;  // the wire format allows 16
    if (selected.size() > kMaxConfigs)
        selected.erase(selected.begin() + 1, selected.end() - (kMaxConfigs - 1));
    return selected;
}

// Returns the newest directives of each kind up to index `upto`, oldest first.
std::vector<EntryPtr> select_directives(const std::vector<EntryPtr>& directives, Index upto) {
    std::vector<EntryPtr> selected;
    std::map<EntryKind, size_t> counts;
    for (auto it = directives.rbegin(); it != directives.rend(); ++it) {
        if ((*it)->index <= upto && ++counts[(*it)->kind] <= kMaxDirectivesPerKind)
            selected.push_back(*it);
    }
    return {selected.rbegin(), selected.rend()};
}

}  // namespace

Compaction::Compaction(const Components& components, CompactionPointPtr point)
    : options_(components.options), log_(components.log), hard_state_(components.hard_state),
      update_(components.update), storage_(components.storage), outcomes_(components.outcomes),
      application_(components.application), trust_(components.trust),
      latest_point_(std::move(point)) {}

void Compaction::maybe_create_point() {
    const uint64_t new_bytes = outcomes_.delivered_bytes() - delivered_bytes_at_point_;
    if (new_bytes < options_.compaction_point_bytes) return;
    delivered_bytes_at_point_ = outcomes_.delivered_bytes();

    const Index delivered = outcomes_.delivered_index();
    const Index cancel_horizon = outcomes_.cancel_horizon();
    auto point = std::make_shared<CompactionPoint>();
    point->position = log_.position_at(delivered);
    // The horizon lies beyond the ledger only if it came from the previous compaction point.
    point->last_cancel = log_.epoch_at(cancel_horizon) ? log_.position_at(cancel_horizon)
                                                       : latest_point_->last_cancel;
    point->runs = select_runs(log_.runs(), delivered);
    point->configs = select_configs(log_.configs(), delivered);
    point->clients = outcomes_.clients().records();
    point->directives = select_directives(log_.directives(), delivered);
    point->fencing_number = log_.fencing_number_at(delivered);
    point->members = outcomes_.delivered_members();
    point->max_stamped_version = outcomes_.max_stamped_version();
    latest_point_ = std::move(point);
    storage_.save_compaction_point(latest_point_);
}

bool Compaction::handle_received_point(NodeId server, const CompactionPointPtr& point) {
    if (point->position.epoch > hard_state_.ballot()) {
        update_.log("{:node} sent a compaction point from a later epoch: {}", server,
                    point->position);
        return false;
    }
    if (!trust_.verify_compaction_point(*point)) return false;
    // Keep the ledger if it contains the point, because this node may have acknowledged the entries
    // that follow it (Raft paper, section 7).
    if (log_.contains(point->position)) return true;
    update_.log(
        "resetting the ledger to start after {}: {:node} has compacted the entries after {}",
        point->position, server, log_.last());
    install_point(point);
    return true;
}

void Compaction::install_point(const CompactionPointPtr& point) {
    ASSENT_PRECONDITION(point->position.index > outcomes_.confirm_index());
    update_.withdraw_all_prepares(next(outcomes_.delivered_index()));
    outcomes_.reset_to(*point);
    application_.reset_to(point->position.index);
    storage_.reset_to(point);
    latest_point_ = point;
    delivered_bytes_at_point_ = outcomes_.delivered_bytes();
}

}  // namespace assent::core
