// The protocol state of one attached application: what it has been sent and which responses are
// outstanding. This class implements doc/reference/application-protocol.md.
#pragma once

#include <deque>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "common/base/sequence_map.h"
#include "daemon/app/application.h"
#include "daemon/group/core.h"
#include "daemon/group/driver/application_session.h"
#include "daemon/group/ports.h"

namespace assent::attached {

// See AttachReply.max_preceding_accepts.
constexpr uint32_t kMaxPrecedingAccepts = 1024;

// The indexes from `first` to `last`. The range is empty if both are 0.
struct IndexRange {
    Index first;
    Index last;

    bool is_empty() const { return !first; }
    bool contains(Index index) const { return first <= index && index <= last; }
    bool overlaps(const IndexRange& other) const {
        return first <= other.last && other.first <= last;
    }
};

struct SessionLimits {
    // The maximum number and total size of confirmed writes that are delivered but not yet applied.
    size_t window_entries = 4096;
    uint64_t window_bytes = 8 << 20;
    // The upper limit for Attach.max_pending.
    size_t max_pending = 4096;
    size_t max_queries = 256;
    // The maximum number of parked queries, which do not count towards `max_queries`.
    size_t max_parked_queries = 65'536;
    // No further work is sent while at least this many bytes are queued on the socket.
    size_t max_queued_bytes = 4 << 20;
    // The maximum number of outstanding digest requests. Older requests are abandoned.
    size_t max_digest_requests = 16;
};

// The responses that an application has sent since the last call to take_replies().
struct Replies {
    std::vector<Index> accepted;
    std::vector<Rejection> rejected;
    std::vector<AppliedResult> results;
    struct QueryResponse {
        Token token;
        Result<std::string> response;
        // The applied index when the response arrived, which identifies the state that was queried.
        Index applied;
    };
    std::vector<QueryResponse> responses;
    std::vector<Token> parked_queries;
    struct Digest {
        Index index;
        uint64_t value = 0;
        // The time from the request until the response.
        int64_t duration_us = 0;
    };
    std::vector<Digest> digests;
};

class SocketSession final : public ApplicationSession {
  public:
    // `id` identifies the application's session in `clients`. `clients` and `core` must outlive
    // this object.
    SocketSession(const pb::Attach& attach, const SessionLimits& limits, ports::Clients& clients,
                  uint64_t id, const Core& core);

    // ---- Messages to the application

    bool can_deliver() const override;
    bool is_interested_in(EntryKind kind) const override {
        return kind == EntryKind::write || (kind == EntryKind::members && wants_members_);
    }
    void deliver(const DecidedEntry& decided, int64_t now_us) override;
    // Gives the application no other work while it applies a confirmed write in `range`, so that a
    // crash identifies the write.
    void isolate_confirmed_writes(IndexRange range) { isolated_writes_ = range; }
    bool is_applying_isolated_write() const;
    // Requests a digest once exactly the entries up to `index` have been delivered. Does nothing if
    // that point has passed, or if the application does not support digests.
    void schedule_digest(Index index, int64_t now_us);
    // Returns whether a prepare request for `index` may be sent now. If `is_isolated` is set, the
    // application must have no other write in progress.
    bool can_prepare(Index index, bool is_isolated) const;
    // Sends a prepare request for an undecided entry, unless one is outstanding or the application
    // has already accepted the entry. `is_promised` means that an earlier session accepted it.
    void send_prepare(const EntryPtr& entry, bool is_promised, int64_t now_us);
    // Withdraws the prepare requests for index `from` and above, and discards their results.
    void withdraw(Index from);
    bool can_query(int64_t now_us) const;
    // Sends a query, and returns its ID. `caller` is omitted if it has no principal.
    uint64_t query(Token token, const std::string& request, int64_t now_us,
                   const pb::Caller& caller = {});
    // Discards the response to the query with this token when it arrives.
    void forget(Token token);
    // Sends a Ping, unless one is outstanding. See Ping.lease_clock_run_us.
    void ping(int64_t now_us, int64_t lease_clock_run_us);
    // Sends the reason why the application's state is invalid. An empty `invalid_reason` means that
    // the state is valid. Does nothing if the value has not changed since the last call.
    void send_validity(const std::string& invalid_reason);
    void send(pb::ToApplication&& message) override;
    // Sends the last run of writes. Must be called after a series of calls to deliver() and
    // send_prepare(), because those functions collect consecutive writes in one message.
    void finish_run();

    // ---- Messages from the application

    // Handles a message from the application. An error is a protocol violation, after which the
    // caller must close the session.
    Result<void> handle_message(const pb::FromApplication& message, int64_t now_us);
    // Returns and clears the responses that have been collected.
    Replies take_replies();

    // ---- Progress

    Index delivered_index() const override { return delivered_index_; }
    Index applied() const override {
        return unapplied_writes_.empty() ? delivered_index_
                                         : prior(unapplied_writes_.front().index);
    }
    Index durable() const override { return durable_index_; }
    // Returns the index of the last confirmed write that was delivered, or the index of the store's
    // initial state if there was none.
    Index last_write() const { return last_write_index_; }
    // Continues after `index` without delivering entries. Only valid before the first delivery, and
    // only if no confirmed write is skipped.
    void skip_to(Index index) { delivered_index_ = index; }
    bool supports_snapshots() const override { return supports_snapshots_; }
    void begin_save() override;
    Index last_equivalent_index(Index saved_index) const override;
    void restart(Index index) override;
    // Returns the time of the application's last response or, if that is later, the time at which
    // it stopped being idle. Returns 0 if it has no pending work.
    int64_t busy_since_us() const { return busy_since_us_; }
    // Returns the time at which the outstanding Ping was sent, or 0 if there is none.
    int64_t ping_sent_us() const { return ping_sent_us_; }
    // The write that the application is processing, assuming that it works in order: the first
    // unapplied confirmed write or, if there is none, the first unanswered prepare request.
    struct CurrentWrite {
        Position entry;
        // The confirmed writes that were delivered but not reported as applied, or an empty range.
        // The application may have applied some of them, because it batches its reports.
        IndexRange unapplied;
        // The highest index with an unanswered prepare request.
        Index highest_prepare_index;
    };
    std::optional<CurrentWrite> current_write() const;
    uint64_t ignored_response_count() const { return ignored_response_count_; }

  private:
    enum class PrepareResult : uint8_t { none, accepted, rejected };
    struct PrepareRequest {
        uint64_t request_id = 0;
        Epoch epoch;
        PrepareResult result = PrepareResult::none;
    };
    struct DigestRequest {
        Index index;
        int64_t sent_us = 0;
    };
    struct DeliveredWrite {
        Position entry() const { return {epoch, index}; }
        Index index;
        Epoch epoch;
        uint64_t bytes;
    };
    // A Prepare or Confirm message that has not been sent yet. It is empty if `last` is 0.
    struct Run {
        pb::ToApplication message;
        Position last;
        uint64_t bytes = 0;
    };

    Result<void> handle_message(const pb::FromApplication::Accept& accept);
    Result<void> handle_message(const pb::FromApplication::Reject& reject);
    Result<void> handle_message(const pb::FromApplication::Applied& applied);
    Result<void> handle_message(const pb::FromApplication::QueryAnswer& response);
    Result<void> park_query(uint64_t id);
    Result<void> handle_message(const pb::FromApplication::Digest& digest, int64_t now_us);
    void send_decided_entry(const DecidedEntry& decided, int64_t now_us);
    // Adds `entry` to a Confirm message. `is_kept` means that the application has its contents.
    void queue_confirm(const Entry& entry, const std::vector<uint32_t>& skipped_steps,
                       bool is_kept);
    // Makes `entry` the last write of `run_`. Returns false if that has required a new run, whose
    // message is still empty. `is_compatible` means that the current message can describe `entry`.
    bool extend_run(const Entry& entry, bool is_compatible);
    std::optional<uint64_t> compute_checksum(
        const pb::FromApplication::Applied::Result& result) const;
    // Marks the writes up to `upto` as applied. Returns whether `upto` was an unapplied write.
    bool mark_applied(Index upto);
    Result<void> record_acceptance(uint64_t index, uint64_t request_id);
    void request_digest(int64_t now_us);
    Result<void> find_prepare(uint64_t index, uint64_t request_id, PrepareRequest*& found);
    bool has_pending_work() const;
    void mark_busy(int64_t now_us);
    void record_progress(int64_t now_us);

    const SessionLimits limits_;
    ports::Clients& clients_;
    const uint64_t id_;
    const Core& core_;
    const size_t max_pending_;
    // Whether the application supports DigestRequest.
    const bool supports_digests_;
    // Whether the application supports SnapshotSave and SnapshotLoad.
    const bool supports_snapshots_;
    // Whether the application supports Confirm.prepared_count.
    const bool keeps_prepares_;
    // See Attach.wants_members. A MEMBERS entry then counts as a write in this class.
    const bool wants_members_;
    const bool is_state_machine_;
    Index delivered_index_;
    // The applied index that the application last reported in Attach or Applied.
    Index reported_applied_;
    Index durable_index_;
    Index last_write_index_;
    std::deque<DeliveredWrite> unapplied_writes_;
    uint64_t unapplied_bytes_ = 0;
    IndexRange isolated_writes_;
    // The history of the last confirmed write that was delivered.
    ClusterId sent_history_;
    // The last argument of send_validity().
    std::optional<std::string> sent_invalid_reason_;
    // The prepare requests for entries that have not been delivered as decided yet.
    SequenceMap<Index, PrepareRequest> prepares_;
    uint64_t last_prepare_id_ = 0;
    // The number of requests in prepares_ that have no result yet.
    size_t unanswered_prepare_count_ = 0;
    // The outstanding queries by query ID.
    std::map<uint64_t, Token> queries_;
    // The queries that wait for a change of the state, and therefore do not count as work.
    std::map<uint64_t, Token> parked_queries_;
    uint64_t last_query_id_ = 0;
    // The indexes of the confirmed writes that were not yet applied at begin_save() or have been
    // delivered since then. At most kMaxTrackedWrites are added.
    std::deque<Index> write_indexes_;
    // `write_indexes_` is complete between these indexes. An older state lacks unknown writes.
    Index first_tracked_index_, last_tracked_index_;
    // The last confirmed write that the application has applied.
    Index last_applied_write_ = last_write_index_;
    // The index at which the next digest is requested, or 0 if none is scheduled.
    Index scheduled_digest_index_;
    std::deque<DigestRequest> digest_requests_;
    // The highest index for which a digest was requested.
    Index last_digest_index_;
    uint64_t last_ping_id_ = 0;
    int64_t ping_sent_us_ = 0;
    int64_t busy_since_us_ = 0;
    // The number of responses that were ignored because they were late or duplicates.
    uint64_t ignored_response_count_ = 0;
    Run run_;
    Replies replies_;
};

// Copies the stamp of `entry` to `write`, and also its data if it is a WRITE entry.
void encode_write(const Entry& entry, pb::ToApplication::Write& write);
// Appends the contents of a WRITE or MEMBERS entry to a Confirm message.
void copy_contents(const Entry& entry, pb::ToApplication::Confirm& confirm);

}  // namespace assent::attached
