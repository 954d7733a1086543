// The members whose sessions are on this node (rule R28). This class reports them to the master,
// notifies them when the roster adds or removes them, and feeds those that are subscribers.
#pragma once

#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>

#include "daemon/group/members/event_sender.h"
#include "daemon/group/members/ring_membership.h"
#include "daemon/group/options.h"
#include "daemon/group/ports.h"
#include "proto/members.pb.h"

namespace assent {

class LocalMembers {
  public:
    struct Options : GroupOptions {
        // See AckWaits::Options.
        bool counts_subscribers = false;
        Subscription::Redactor redact{};
        // Sends a report to the master, which may be this node. The report may be lost.
        std::function<void(pb::MemberReport)> send_report{};
        // Returns whether a write of this session may still enter the ledger.
        std::function<bool(uint64_t session)> has_pending_writes{};
        // Returns why no MEMBERS entry can be decided now, or an empty string.
        std::function<std::string()> explain_outage{};
    };

    // The objects that the references and `ports` refer to must outlive this object.
    LocalMembers(Options options, const Roster& roster, RingMembership& ring,
                 const DecidedEntryCache& cache, const Core& core, const Ports& ports)
        : options_(std::move(options)), roster_(roster), ring_(ring), cache_(cache), core_(core),
          ports_(ports) {}

    // Handles a JoinRequest, whose permissions the caller must have checked.
    void join(uint64_t session, const pb::Request& request);
    void handle_update(uint64_t session, const pb::MemberUpdate& update);
    void handle_session_closed(uint64_t session);
    void handle_ring_change();
    // Must be called when the roster has changed.
    void schedule_review() { is_review_due_ = true; }
    // Must be called every ApplicationDriver::kTickUs.
    void tick();
    // Sends the events and the reports that are due. Must be called at the end of each batch.
    void flush();

    bool has_subscribers() const { return readers_.is_in_use(); }
    // Returns whether a subscriber has acknowledged an event since the previous call.
    bool test_and_clear_progress() { return std::exchange(has_progress_, false); }
    // Returns the highest index that any subscriber has acknowledged.
    Index last_acknowledged() const { return last_acknowledged_; }
    // Returns the last event that was acknowledged under `name` on this node, or 0.
    Index find_position(const std::string& name) const;
    // Returns the index up to which events have been sent to each current subscriber.
    std::vector<Index> list_sent_indexes() const;
    // Returns whether every current subscriber has acknowledged the events up to `index`.
    bool have_all_acknowledged(Index index) const;
    // Returns the receipts of the current and the recent subscribers for the write at `index`.
    std::vector<pb::Receipt> list_receipts(Index index) const;

  private:
    using Key = StreamKey;
    struct Local {
        // The join index is 0 until the member has joined.
        pb::GroupMember member;
        // Set until a resumed member has been found in this node's history.
        std::optional<pb::JoinRequest> resumption;
        // The time since which that history has been current without reaching the member's point.
        int64_t behind_since_us = 0;
        // The confirm index that this node must reach before it knows whether the member has left.
        std::optional<Index> catch_up_index;
        // The last time at which the member was cut off and the group could not write.
        int64_t last_outage_us = 0;
        // The subscriber's progress in the roster, and the last time at which it changed or was
        // current.
        std::optional<Index> recorded_progress;
        int64_t progress_recorded_us = 0;
        bool wants_to_leave = false;
        // Whether the member has sent a keepalive since the last report.
        bool has_sent_keepalive = true;
        std::unique_ptr<Subscription> subscription;
    };
    // A member whose request has ended, but that the roster may still contain or add.
    struct Departure {
        pb::GroupMember member;
        uint64_t session = 0;
        int64_t time_us = 0;
    };
    // What this process knows about a kept position beyond the roster.
    struct Cursor {
        Index acknowledged;
        // No event above this index was ever sent under the name.
        Index sent;
        // Whether `sent` also covers earlier runs of the daemon, which only a new join ensures.
        bool covers_earlier_runs = false;
    };
    struct FormerSubscriber {
        pb::GroupMember member;
        AcknowledgedWrites acknowledged;
    };

    std::optional<pb::Reply> check_join(const pb::GroupMember& member) const;
    // Returns the member's row in the roster, or null if the roster lacks this membership.
    const pb::GroupMember* find_row(const pb::GroupMember& member) const;
    // Returns the reply that ends the request, if the membership has ended.
    std::optional<pb::Reply> review(const Key& key, Local& local);
    std::optional<pb::Reply> verify_resumption(Local& local);
    // Returns whether the roster would show the departure of a resumed or cut-off member.
    bool catch_up_for(Local& local) const;
    // Returns whether a full disk keeps this node from receiving the confirmed entries.
    bool is_ledger_blocked() const;
    // Returns whether the process of a member that follows the ring still has its handle.
    bool is_handle_open(const pb::GroupMember& member) const;
    void follow_ring(Local& local) const;
    void report_cut_without_subscription(const Key& key, Local& local);
    void finish_join(const Key& key, Local& local, const pb::GroupMember& row);
    void subscribe(Local& local, Subscription::Start start);
    pb::Reply describe_departure(const Local& local) const;
    void record_sent_events(const Local& local);
    // Forgets the member. Unless `reason` is NONE, the master is asked to remove it.
    void remove(const Key& key, pb::GroupMember::Reason reason);
    void end_request(const Key& key, pb::Reply reply,
                     pb::GroupMember::Reason reason = pb::GroupMember::NONE);
    pb::MemberReport make_report();
    void report_departures(pb::MemberReport& report, int64_t now_us);
    void report_progress(pb::MemberReport& report);

    const Options options_;
    const Roster& roster_;
    RingMembership& ring_;
    const DecidedEntryCache& cache_;
    const Core& core_;
    const Ports ports_;
    const EventSender sender_{core_, ports_};
    FeedReaderPool readers_{ports_.ledger, ports::Reader::first_subscriber};
    StreamTable<Local> members_;
    // By member ID.
    std::map<uint64_t, Departure> departures_;
    // By name.
    std::map<std::string, Cursor> cursors_;
    std::deque<FormerSubscriber> former_subscribers_;
    bool is_review_due_ = false;
    bool is_report_due_ = false;
    bool has_progress_ = false;
    Index last_acknowledged_;
    // When the members that need no keepalives must be reported again.
    int64_t next_alive_report_us_ = 0;
};

}  // namespace assent
