// Streams the confirmed writes and the changes of the members to one subscriber, at its own pace
// (rule R28). No event is buffered for a slow subscriber, because the ledger has them.
#pragma once

#include <deque>
#include <functional>
#include <map>
#include <optional>

#include "daemon/group/core.h"
#include "daemon/group/members/restored_events.h"
#include "daemon/group/members/roster.h"
#include "daemon/group/streams/feed.h"

namespace assent {

// The writes that a subscriber has acknowledged, with the most recent of their results.
class AcknowledgedWrites {
  public:
    // Covers only the writes from `first` on, because the subscriber has not seen the earlier ones.
    void restart(Index first) { first_ = first; }
    void add(Index index, const std::string& result);
    void add_without_results(Index upto) { last_ = discarded_upto_ = upto; }
    Index last() const { return last_; }
    // Returns the receipt of `member` if it has acknowledged the write at `index`.
    std::optional<pb::Receipt> find_receipt(const pb::GroupMember& member, Index index) const;

  private:
    Index first_;
    Index last_;
    // The non-empty results above `discarded_upto_`.
    std::map<Index, std::string> results_;
    size_t result_bytes_ = 0;
    Index discarded_upto_;
};

// Returns an index above which no predecessor of `member` has received an event. `table` must
// contain the member.
Index find_repetition_limit(const Core& core, const pb::MemberTable& table,
                            const pb::GroupMember& member);

class Subscription {
  public:
    struct Start {
        // The member, which must have joined.
        pb::GroupMember member;
        // The first index to send.
        Index next;
        // The last event that the subscriber has already acknowledged.
        Index acknowledged;
        // The events up to this index are marked as possible repetitions.
        Index repeated_upto;
        // The subscriber's position is unknown, so everything before its join is a gap.
        bool has_lost_position = false;
        // In earlier sessions, the subscriber has received the events from this index on, if any.
        Index received_from{};
        // In an earlier session, the subscriber has received its own departure.
        bool has_departed = false;
        // In an earlier session, the subscriber has learned that it is cut off.
        bool is_cut_off = false;
        // The events from before a restore are reported as a gap.
        bool skips_restored_events = false;
    };
    // Returns the form of a write that clients may see, or nothing if it needs no change.
    using Redactor = std::function<std::optional<std::string>(std::string_view)>;

    // The references must outlive this object.
    Subscription(const Start& start, std::shared_ptr<FeedReader> reader,
                 const DecidedEntryCache& cache, const Roster& roster, const Core& core,
                 const Redactor& redact);

    // Returns whether add_events() may have anything to add.
    bool can_send() const { return is_ring_due() || can_send_event(); }
    // Appends the next events to `frame`. Returns true if a further frame can follow at once.
    bool add_events(pb::MemberEvents& frame);
    // Sends `ring` after the events up to `after`, unless it equals the previous ring. No event
    // follows a ring that is cut off until a further ring is queued.
    void queue_ring(const pb::MemberEvents::Ring& ring, Index after);
    bool is_cut_off() const { return last_ring_.is_cut_off(); }
    bool has_queued_ring() const { return !queued_rings_.empty(); }
    // Ignores an index that has not been sent.
    void acknowledge(Index index, const std::string& result);

    // Returns the index up to which all events have been sent.
    Index sent_index() const { return prior(next_index_); }
    // Returns an index up to which the subscriber needs no entry. An entry that only records
    // progress does not advance that index, because an idle group would otherwise keep writing.
    Index progress() const {
        return std::max(acknowledged_.last(), unacknowledged_.empty() ? last_passed_ : Index());
    }
    bool has_unacknowledged_events() const { return !unacknowledged_.empty(); }
    // Returns whether the subscriber's own departure has been sent, which is its last event.
    bool has_sent_departure() const { return has_sent_departure_; }
    const AcknowledgedWrites& acknowledged() const { return acknowledged_; }
    // Permits another ledger read after one has failed.
    void retry_read() { feed_.retry(); }

  private:
    struct SentEvent {
        Index index;
        uint64_t bytes = 0;
    };
    struct QueuedRing {
        pb::MemberEvents::Ring ring;
        Index after;
    };
    bool is_ring_due() const;
    bool can_send_event() const;
    pb::MemberEvents::Event& add_event(pb::MemberEvents& frame, Index index, uint64_t bytes);
    void add_gap(pb::MemberEvents& frame, Index resume_index);
    void stop_if_past_departure();
    void add_entry(pb::MemberEvents& frame, const Entry& entry);
    // Returns whether events that an earlier session has sent may still be unacknowledged.
    bool has_inherited_events() const { return next(acknowledged_.last()) < start_.next; }
    bool add_restored_events(pb::MemberEvents& frame);
    void add_restored_event(pb::MemberEvents& frame, pb::MemberEvents::Event&& event);

    const Start start_;
    DecidedEntryFeed feed_;
    const DecidedEntryCache& cache_;
    const Roster& roster_;
    const Core& core_;
    const Redactor& redact_;
    Index next_index_;
    bool has_sent_departure_ = start_.has_departed;
    std::deque<SentEvent> unacknowledged_;
    uint64_t unacknowledged_bytes_ = 0;
    AcknowledgedWrites acknowledged_;
    std::deque<QueuedRing> queued_rings_;
    pb::MemberEvents::Ring last_ring_;
    bool has_sent_cut_ = start_.is_cut_off;
    // The index of the backup from which the group was restored with its positions, or 0.
    const Index backup_index_{roster_.table().restored().index()};
    // Set while the next event precedes a restore. The feed is then at the entry that it expects.
    std::optional<RestoredEvents> restored_;
    // The last entry other than a MEMBERS entry that has been sent or passed over.
    Index last_passed_;
    // The index after the latest gap.
    Index resumed_at_;
};

}  // namespace assent
