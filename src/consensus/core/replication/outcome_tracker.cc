#include "consensus/core/replication/outcome_tracker.h"

#include <optional>
#include <utility>

#include "consensus/core/assert.h"
#include "consensus/core/digest.h"
#include "consensus/core/storage/durability.h"
#include "consensus/core/storage/log.h"
#include "consensus/core/update.h"
#include "consensus/core/update_builder.h"

namespace assent::core {

namespace {

// Returns the ID of the client write that `entry` contains or replaces, if any.
std::optional<WriteId> write_id_of(const Entry& entry) {
    if (entry.kind == EntryKind::write && entry.client.random != 0)
        return WriteId{entry.client, entry.sequence};
    if (entry.kind == EntryKind::cancel && entry.cancel.client.random != 0)
        return WriteId{entry.cancel.client, entry.cancel.sequence};
    return std::nullopt;
}

}  // namespace

OutcomeTracker::OutcomeTracker(const Components& components, RecoveredLedger& recovered)
    : log_(components.log), durability_(components.durability), update_(components.update),
      confirm_index_(recovered.decided().confirm),
      stored_index_(std::min(recovered.decided().stored, recovered.last.index)),
      delivered_index_(confirm_index_), cancel_horizon_(recovered.decided().stored),
      delivered_bytes_(recovered.decided_bytes), clients_(std::move(recovered.clients)),
      delivered_members_(recovered.members), max_stamped_version_(recovered.max_stamped_version) {}

void OutcomeTracker::track_recovered_entries() {
    for (Index index = next(confirm_index_); index <= log_.last_index(); index = next(index)) {
        track_entry(log_.entry(index));
    }
}

uint64_t OutcomeTracker::unstored_bytes() const { return log_.bytes_after(stored_index_); }

uint64_t OutcomeTracker::undelivered_bytes() const { return log_.bytes_after(delivered_index_); }

uint64_t OutcomeTracker::unapplied_bytes() const {
    return unapplied_batches_.empty()
               ? 0
               : delivered_bytes_ - unapplied_batches_.front().delivered_bytes_before;
}

const Entry* OutcomeTracker::find_cancel(Index target) const {
    const auto found = cancels_.find(target);
    return found == cancels_.end() ? nullptr : found->second.get();
}

EntryPtr OutcomeTracker::find_stored_cancel(Index target, Index stored) const {
    const auto found = cancels_.find(target);
    return found != cancels_.end() && found->second->index <= stored ? found->second : nullptr;
}

std::string OutcomeTracker::cancel_message(Index cancel_index) const {
    const auto found = recent_cancels_.find(cancel_index);
    return found == recent_cancels_.end() ? std::string() : found->second->data;
}

void OutcomeTracker::advance(const DecidedIndexes& indexes) {
    if (indexes.confirm > indexes.stored || indexes.stored > log_.last_index()) return;
    advance_stored_index(indexes.stored);
    if (indexes.confirm <= confirm_index_) return;
    confirm_index_ = indexes.confirm;
    // The queue grows while the disk is stalled. Replacing its last element loses nothing, because
    // the new pair covers the same entries.
    constexpr size_t kMaxQueuedDeliveries = 1024;
    if (delivery_queue_.size() >= kMaxQueuedDeliveries) delivery_queue_.pop_back();
    delivery_queue_.push_back({confirm_index_, std::min(stored_index_, log_.last_index())});
}

void OutcomeTracker::deliver_decided_entries() {
    while (!delivery_queue_.empty()) {
        const DecidedIndexes indexes = delivery_queue_.front();
        // Wait until the local ledger is durable up to the stored index, because the application
        // must never be ahead of the ledger, and because a restart must find the same CANCEL
        // entries in order to compute the same outcomes (rules R4 and R7).
        if (indexes.stored > durability_.durable_index()) break;
        delivery_queue_.pop_front();
        const uint64_t bytes_before = delivered_bytes_;
        update_.reserve_deliveries(indexes.confirm.value - delivered_index_.value, waiters_.size());
        while (delivered_index_ < indexes.confirm)
            deliver_entry(next(delivered_index_), indexes.stored);
        unapplied_batches_.push_back({delivered_index_, bytes_before});
    }
}

void OutcomeTracker::deliver_entry(Index index, Index stored) {
    ASSENT_PRECONDITION(index == next(delivered_index_) && index <= confirm_index_);
    ASSENT_PRECONDITION(stored >= index && stored <= durability_.durable_index());
    DecidedEntry decided{log_.entry(index), find_stored_cancel(index, stored)};
    const Entry& entry = *decided.entry;
    const EntryPtr& cancel = decided.cancel;
    clients_.record_decided(decided, untrack_entry(entry));
    cancels_.erase(index);
    if (entry.kind == EntryKind::write) ++(cancel ? counters_.cancelled : counters_.confirmed);
    if (entry.kind == EntryKind::members) delivered_members_ = decided.entry;
    max_stamped_version_ = std::max(max_stamped_version_, stamped_version(decided));
    if (cancel) {
        constexpr size_t kMaxRecentCancels = 1024;
        recent_cancels_[cancel->index] = cancel;
        if (recent_cancels_.size() > kMaxRecentCancels)
            recent_cancels_.erase(recent_cancels_.begin());
    }

    // A client waits on a CANCEL entry if that entry took the place of its write.
    const bool is_cancelled = cancel || entry.kind == EntryKind::cancel;
    const Entry& deciding_entry = cancel ? *cancel : entry;
    for (; !waiters_.empty() && waiters_.front().first == index; waiters_.pop_front()) {
        update_.reply(waiters_.front().second,
                      is_cancelled ? ResponseKind::cancelled : ResponseKind::confirmed,
                      deciding_entry.index, deciding_entry.epoch,
                      cancel ? cancel->data : std::string());
    }

    delivered_index_ = index;
    cancel_horizon_ = std::max(cancel_horizon_, deciding_entry.index);
    delivered_bytes_ += accounted_bytes(entry);
    update_.add_decided_entry(std::move(decided));
}

void OutcomeTracker::record_applied(Index applied) {
    while (!unapplied_batches_.empty() && unapplied_batches_.front().last <= applied)
        unapplied_batches_.pop_front();
}

const SequenceWindow<OutcomeTracker::PendingWrite>& OutcomeTracker::pending_writes(
    const ClientId& client) const {
    static const SequenceWindow<PendingWrite> kNoWrites;
    const auto found = pending_writes_.find(client);
    return found == pending_writes_.end() ? kNoWrites : found->second;
}

void OutcomeTracker::begin_mastership() {
    ASSENT_PRECONDITION(pending_writes_.empty());
    for (Index index = next(delivered_index_); index <= log_.last_index(); index = next(index))
        add_pending_write(*log_.entry(index));
}

void OutcomeTracker::add_pending_write(const Entry& entry) {
    ASSENT_PRECONDITION(entry.index > delivered_index_);
    const auto id = write_id_of(entry);
    if (!id) return;
    const uint32_t hash = entry.kind == EntryKind::write ? hash_write_data(entry.data) : 0;
    pending_writes_[id->client].insert(id->sequence, {entry.index, hash});
}

void OutcomeTracker::track_entry(const EntryPtr& entry) {
    if (entry->kind == EntryKind::cancel && entry->cancel.index > delivered_index_)
        cancels_.try_emplace(entry->cancel.index, entry);
    if (entry->kind == EntryKind::members) pending_members_.push_back(entry);
}

uint32_t OutcomeTracker::untrack_entry(const Entry& entry) {
    if (entry.kind == EntryKind::members)
        std::erase_if(pending_members_, [&](const EntryPtr& e) { return e->index == entry.index; });
    if (entry.kind == EntryKind::cancel) {
        const auto cancel = cancels_.find(entry.cancel.index);
        if (cancel != cancels_.end() && cancel->second->index == entry.index)
            cancels_.erase(cancel);
    }
    const auto id = write_id_of(entry);
    if (!id) return 0;
    const auto client = pending_writes_.find(id->client);
    if (client == pending_writes_.end()) return 0;
    SequenceWindow<PendingWrite>& writes = client->second;
    const auto pending = writes.find(id->sequence);
    if (pending == writes.end() || pending->second.index != entry.index) return 0;
    const uint32_t hash = pending->second.hash;
    writes.erase(pending);
    if (writes.empty()) pending_writes_.erase(client);
    return hash;
}

void OutcomeTracker::truncate_from(Index from) {
    for (Index index = from; index <= log_.last_index(); index = next(index))
        untrack_entry(*log_.entry(index));
    // The outcome is unknown rather than cancelled, because another node may still have the entry
    // and a later master may confirm it (rule R7; Raft paper, figure 8).
    std::erase_if(waiters_, [&](const auto& waiter) {
        if (waiter.first >= from) update_.reply(waiter.second, ResponseKind::unknown);
        return waiter.first >= from;
    });
    // Stored entries are truncated only if other nodes have been rolled back (rule R15). Delivery
    // must then stop waiting for those entries to become durable.
    for (DecidedIndexes& queued : delivery_queue_)
        queued.stored = std::min(queued.stored, prior(from));
    stored_index_ = std::min(stored_index_, prior(from));
}

void OutcomeTracker::reset_to(const CompactionPoint& point) {
    release_all_waiters();
    pending_writes_.clear();
    cancels_.clear();
    delivery_queue_.clear();
    unapplied_batches_.clear();
    clients_.restore(point.clients);
    delivered_members_ = point.members;
    max_stamped_version_ = point.max_stamped_version;
    pending_members_.clear();
    confirm_index_ = stored_index_ = delivered_index_ = point.position.index;
    cancel_horizon_ = point.last_cancel.index;
}

void OutcomeTracker::add_waiter(Index index, Token token) {
    ASSENT_PRECONDITION(index > delivered_index_);
    const auto is_earlier = [index](const auto& waiter) { return waiter.first <= index; };
    const bool is_last = waiters_.empty() || is_earlier(waiters_.back());
    waiters_.emplace(is_last ? waiters_.end()
                             : std::partition_point(waiters_.begin(), waiters_.end(), is_earlier),
                     index, token);
}

void OutcomeTracker::cancel_waiter(Token token) {
    const auto found = std::find_if(waiters_.begin(), waiters_.end(),
                                    [token](const auto& waiter) { return waiter.second == token; });
    if (found == waiters_.end()) return;
    waiters_.erase(found);
    update_.reply(token, ResponseKind::unknown);
}

void OutcomeTracker::release_all_waiters() {
    for (const auto& [index, token] : waiters_) update_.reply(token, ResponseKind::unknown);
    waiters_.clear();
}

}  // namespace assent::core
