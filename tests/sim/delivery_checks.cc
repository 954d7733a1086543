#include "delivery_checks.h"

#include "consensus/core/text.h"

namespace assent::sim {

DeliveryChecks::DeliveryChecks(World& world) : world_(world) {
    world.on_append = [this](const Entry& entry, int64_t age_us) {
        const int64_t now_us = world_.schedule().now();
        if (entry.stamp)
            creation_times_.try_emplace({entry.position(), entry.digest},
                                        Span{now_us - age_us, now_us});
    };
    world.on_send_to_application = [this](Node& node, const pb::ToApplication& message) {
        if (message.has_confirm() && !world_.is_interrupted() && !node.is_abandoned())
            check_confirm(node.id(), message.confirm());
    };
}

void DeliveryChecks::check_confirm(NodeId node, const pb::ToApplication::Confirm& confirm) {
    scan_decided_entries();
    const Index index(confirm.index());
    if (index > scanned_index_) return;  // World::check_applied() reports this.
    if (confirm.fencing_number() != world_.cluster().decided(index)->fencing_number)
        world_.require(
            fmt::format("R19: node {} delivers the wrong fencing number at {}", node, index));
    if (const ClusterId history{confirm.history_high(), confirm.history_low()})
        sent_histories_[node] = history;
    check_history(node, index);
}

void DeliveryChecks::check_history(NodeId node, Index index) {
    const ClusterId sent = sent_histories_[node];
    auto& [own_start, own_id] = *std::prev(histories_.upper_bound(index));
    if (!own_id) own_id = sent;
    for (const auto& [start, id] : histories_) {
        if ((start == own_start) != (id == sent))
            world_.require(
                fmt::format("R19: node {} delivers the wrong history at {}", node, index));
    }
}

void DeliveryChecks::scan_decided_entries() {
    const ClusterInvariants& cluster = world_.cluster();
    while (scanned_index_ < cluster.decided()) {
        const EntryPtr& entry = cluster.decided(scanned_index_ = next(scanned_index_));
        const ClusterId previous = scanned_cluster_;
        if (entry->config) scanned_cluster_ = entry->config->cluster;
        if (entry->kind == EntryKind::history || entry->kind == EntryKind::skip ||
            scanned_cluster_ != previous)
            histories_[entry->index];
        if (!entry->stamp || cluster.is_cancelled(entry->index)) continue;
        if (last_stamped_write_) check_elapsed_time(*entry);
        last_stamped_write_ = entry;
    }
}

void DeliveryChecks::check_elapsed_time(const Entry& entry) {
    const Entry& previous = *last_stamped_write_;
    const uint64_t counted_us = entry.epoch == previous.epoch ? previous.stamp->elapsed_us : 0;
    const auto step_us = int64_t(entry.stamp->elapsed_us - counted_us);
    const int64_t true_us = creation_times_.at({entry.position(), entry.digest}).max_us -
                            creation_times_.at({previous.position(), previous.digest}).min_us;
    constexpr int64_t kRoundingUs = 10;
    if (step_us <= true_us + true_us * world_.setup().clock_ppm / 1'000'000 + kRoundingUs) return;
    world_.require(
        fmt::format("R18: timers advance by {} us at index {}, but only {} us have passed", step_us,
                    entry.index, true_us));
}

}  // namespace assent::sim
