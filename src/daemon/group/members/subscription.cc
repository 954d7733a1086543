#include "daemon/group/members/subscription.h"

#include "common/codec/member_table.h"
#include "daemon/group/history.h"

namespace assent {

namespace {

// The limits for the events that are sent but not acknowledged.
constexpr size_t kSubscriberWindowEvents = 4'096;
constexpr uint64_t kSubscriberWindowBytes = 4 << 20;
// The size of the entries that one frame covers, so that a subscriber does not delay writes.
constexpr uint64_t kSubscriberFrameBytes = 256 << 10;
constexpr size_t kMaxKeptSubscriberResults = 4'096;
constexpr size_t kMaxKeptSubscriberResultBytes = 256 << 10;

// Returns whether confirmed writes may have been lost before `entry`.
bool reports_lost_writes(const Core& core, const Entry& entry) {
    return entry.kind == EntryKind::history || entry.loss ||
           (entry.config && entry.config->ancestor.cluster &&
            find_cluster_id(core, prior(entry.index)) != entry.config->cluster);
}

}  // namespace

// Lost entries may have contained a predecessor, which can have received any entry that survived.
Index find_repetition_limit(const Core& core, const pb::MemberTable& table,
                            const pb::GroupMember& member) {
    const pb::SubscriberPosition* kept = wire::find_position(table, member.node(), member.name());
    Index limit(kept && kept->received_upto() ? kept->received_upto() : UINT64_MAX);
    const auto include_loss = [&](const EntryPtr& entry) {
        if (reports_lost_writes(core, *entry)) limit = std::max(limit, entry->index);
    };
    std::ranges::for_each(core.configs(), include_loss);
    std::ranges::for_each(core.directives(), include_loss);
    return limit;
}

void AcknowledgedWrites::add(Index index, const std::string& result) {
    last_ = index;
    if (result.empty()) return;
    results_[index] = result;
    result_bytes_ += result.size();
    while (results_.size() > kMaxKeptSubscriberResults ||
           result_bytes_ > kMaxKeptSubscriberResultBytes) {
        discarded_upto_ = results_.begin()->first;
        result_bytes_ -= results_.begin()->second.size();
        results_.erase(results_.begin());
    }
}

std::optional<pb::Receipt> AcknowledgedWrites::find_receipt(const pb::GroupMember& member,
                                                            Index index) const {
    if (index < first_ || index > last_) return std::nullopt;
    pb::Receipt receipt;
    receipt.set_pid(member.pid());
    receipt.set_member(member.id());
    receipt.set_name(member.name());
    receipt.set_no_result(index <= discarded_upto_);
    if (const auto found = results_.find(index); found != results_.end())
        receipt.set_result(found->second);
    return receipt;
}

Subscription::Subscription(const Start& start, std::shared_ptr<FeedReader> reader,
                           const DecidedEntryCache& cache, const Roster& roster, const Core& core,
                           const Redactor& redact)
    : start_(start), feed_(cache, std::move(reader)), cache_(cache), roster_(roster), core_(core),
      redact_(redact), next_index_(start.next) {
    const pb::RestoredBacklog& backlog = roster.table().restored();
    if (!start.skips_restored_events && !start.has_lost_position &&
        next_index_.value > backlog.after() && next_index_ <= backup_index_)
        restored_.emplace(backlog);
    feed_.restart(restored_ ? restored_->next_entry() : next_index_);
    acknowledged_.restart(start.received_from ? start.received_from : next_index_);
    acknowledged_.add_without_results(start.acknowledged);
    stop_if_past_departure();
    last_ring_.set_is_cut_off(start.is_cut_off);
}

void Subscription::queue_ring(const pb::MemberEvents::Ring& ring, Index after) {
    constexpr size_t kMaxQueuedRings = 256;
    if (ring.SerializeAsString() == last_ring_.SerializeAsString()) return;
    if (queued_rings_.size() == kMaxQueuedRings) queued_rings_.pop_front();
    queued_rings_.push_back({last_ring_ = ring, after});
}

bool Subscription::is_ring_due() const {
    return has_queued_ring() && queued_rings_.front().after < next_index_ && !has_sent_departure_;
}

bool Subscription::can_send_event() const {
    if (has_queued_ring() ? is_ring_due() : is_cut_off()) return false;
    const bool has_room = unacknowledged_.size() < kSubscriberWindowEvents &&
                          unacknowledged_bytes_ < kSubscriberWindowBytes;
    // A cut-off program may be retrying a send in a callback, which only its return can end.
    return next_index_ <= cache_.last() && !has_sent_departure_ && (has_room || has_sent_cut_);
}

bool Subscription::add_events(pb::MemberEvents& frame) {
    if (start_.has_lost_position && next_index_ == start_.next)
        add_gap(frame, Index(start_.member.join_index()));
    if (restored_ && !is_ring_due()) return add_restored_events(frame) || is_ring_due();
    for (uint64_t bytes = 0; can_send_event(); next_index_ = next(next_index_), feed_.pop()) {
        if (bytes >= kSubscriberFrameBytes) return true;
        if (const Index first = std::min(core_.first(), cache_.first()); next_index_ < first)
            add_gap(frame, first);
        // A restore has undone the writes after its backup. A preceding gap already reports a loss.
        if (backup_index_ && next_index_ == next(backup_index_) && next_index_ != resumed_at_)
            add_gap(frame, next(next_index_));
        const DecidedEntry* decided = can_send_event() ? feed_.front() : nullptr;
        if (!decided) break;
        bytes += accounted_bytes(*decided->entry);
        if (decided->entry->kind != EntryKind::members && !has_inherited_events())
            last_passed_ = next_index_;
        if (!decided->cancel) add_entry(frame, *decided->entry);
    }
    if (!is_ring_due()) return false;
    *frame.mutable_ring() = std::move(queued_rings_.front().ring);
    queued_rings_.pop_front();
    has_sent_cut_ = frame.ring().is_cut_off();
    return true;
}

pb::MemberEvents::Event& Subscription::add_event(pb::MemberEvents& frame, Index index,
                                                 uint64_t bytes) {
    unacknowledged_.push_back({index, bytes});
    unacknowledged_bytes_ += bytes;
    pb::MemberEvents::Event& event = *frame.add_events();
    event.set_index(index.value);
    event.set_may_be_repeated(index <= start_.repeated_upto);
    return event;
}

void Subscription::add_gap(pb::MemberEvents& frame, Index resume_index) {
    pb::MemberEvents::Event& gap = add_event(frame, prior(resume_index), 0);
    gap.set_gap_from(next_index_.value);
    // The gap may hide changes of the members. If the roster has forgotten them, another follows.
    if (const auto* subscribers = roster_.find_subscribers_at(prior(resume_index));
        subscribers && resume_index.value > start_.member.join_index()) {
        pb::MemberTable& table = *gap.mutable_subscribers();
        table.mutable_members()->Add(subscribers->begin(), subscribers->end());
        has_sent_departure_ = !wire::find_member(table, start_.member.id());
    }
    resumed_at_ = next_index_ = resume_index;
    feed_.restart(next_index_);
    acknowledged_.restart(next_index_);
    stop_if_past_departure();
}

// A gap can hide the departure, and a successor would receive the later events without a mark.
void Subscription::stop_if_past_departure() {
    const pb::GroupMember& member = start_.member;
    const auto* kept = wire::find_position(roster_.table(), member.node(), member.name());
    has_sent_departure_ |= kept && member.join_index() < kept->received_upto() &&
                           kept->received_upto() < next_index_.value;
}

void Subscription::add_entry(pb::MemberEvents& frame, const Entry& entry) {
    if (reports_lost_writes(core_, entry))
        add_event(frame, entry.index, 0).set_gap_from(entry.index.value);
    if (!is_for_application(entry.kind)) return;
    std::optional<pb::MemberTable> change;
    if (entry.kind == EntryKind::members) {
        change = wire::decode_change(entry.data);
        if (change->changed_index() != entry.index.value) return;
        const pb::GroupMember* self = wire::find_member(*change, start_.member.id());
        has_sent_departure_ = entry.index.value > start_.member.join_index() &&
                              (!self || self->join_index() != start_.member.join_index());
    }
    pb::MemberEvents::Event& event = add_event(frame, entry.index, accounted_bytes(entry));
    event.set_epoch(entry.epoch.value);
    event.set_fencing_number(entry.fencing_number);
    if (change) return void(*event.mutable_change() = std::move(*change));
    std::optional<std::string> redacted = redact_(entry.data);
    event.set_write(redacted ? std::move(*redacted) : std::string(entry.data));
    if (!entry.stamp) return;
    event.set_node(entry.stamp->node.value);
    event.set_pid(entry.stamp->pid);
    event.set_member(entry.stamp->member);
}

// Returns true if add_events() can continue at once.
bool Subscription::add_restored_events(pb::MemberEvents& frame) {
    const Index first = std::min(core_.first(), cache_.first());
    const Index end = next(backup_index_);
    for (uint64_t bytes = 0; can_send_event();) {
        if (bytes >= kSubscriberFrameBytes) return true;
        if (pb::MemberEvents::Event* event = restored_->take()) {
            bytes += event->ByteSizeLong();
            if (Index(event->index()) >= next_index_) add_restored_event(frame, std::move(*event));
        } else if (restored_->is_complete() || next_index_ == end) {
            feed_.restart(next_index_ = end);
            restored_.reset();
            return true;
        } else if (restored_->is_broken() || restored_->next_entry() < first) {
            add_gap(frame, std::max(first, end));
            restored_.reset();
            return true;
        } else if (const DecidedEntry* decided = feed_.front()) {
            bytes += accounted_bytes(*decided->entry);
            restored_->add(*decided->entry);
            feed_.pop();
        } else {
            break;
        }
    }
    return false;
}

// The event is marked, because it may have been delivered between the backup and the restore.
void Subscription::add_restored_event(pb::MemberEvents& frame, pb::MemberEvents::Event&& event) {
    const Index index(event.index());
    if (event.has_gap_from()) {
        event.set_gap_from(std::clamp(event.gap_from(), next_index_.value, index.value));
        acknowledged_.restart(next(index));
    }
    has_sent_departure_ = event.has_change() && index.value > start_.member.join_index() &&
                          !wire::find_member(event.change(), start_.member.id());
    event.set_may_be_repeated(true);
    add_event(frame, index, event.ByteSizeLong()).Swap(&event);
    next_index_ = next(index);
}

void Subscription::acknowledge(Index index, const std::string& result) {
    if (index <= acknowledged_.last() || index > sent_index()) return;
    acknowledged_.add(index, result.substr(0, wire::kMaxSubscriberResultBytes));
    for (; !unacknowledged_.empty() && unacknowledged_.front().index <= index;
         unacknowledged_.pop_front())
        unacknowledged_bytes_ -= unacknowledged_.front().bytes;
}

}  // namespace assent
