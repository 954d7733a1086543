// The application role of a handle (see doc/reference/application-protocol.md). It keeps the
// application attached across any number of daemon sessions. An index counts as delivered only when
// its callback starts. When a session is lost, its queued events are therefore dropped, and the
// daemon sends them again.
#pragma once

#include <deque>
#include <map>
#include <memory>
#include <set>
#include <span>
#include <string>
#include <vector>

#include "client/libassent/application_snapshots.h"
#include "client/libassent/daemon_session.h"
#include "client/libassent/events.h"
#include "client/libassent/progress_writer.h"
#include "common/base/clock.h"
#include "common/base/lease_clock.h"
#include "common/base/sequence_map.h"

namespace assent::lib {

// A set of indexes that are added in increasing order. It stores ranges, because an application may
// reject every write for hours.
class IndexRangeSet {
  public:
    void add(uint64_t index) {
        if (!ranges_.empty() && ranges_.rbegin()->second + 1 == index)
            ++ranges_.rbegin()->second;
        else
            ranges_[index] = index;
    }
    bool contains(uint64_t index) const {
        const auto after = ranges_.upper_bound(index);
        return after != ranges_.begin() && std::prev(after)->second >= index;
    }
    // Removes the ranges that end at or before `upto`.
    void erase_up_to(uint64_t upto) {
        while (!ranges_.empty() && ranges_.begin()->second <= upto) ranges_.erase(ranges_.begin());
    }
    void clear() { ranges_.clear(); }

  private:
    // Maps the first index of each range to its last index.
    std::map<uint64_t, uint64_t> ranges_;
};

// Implements the application functions of assent.h, which documents their contracts. Not
// thread-safe: the caller holds the handle's lock.
class ApplicationRole {
  public:
    ApplicationRole(const assent_model_v1_data_t& model, Reactor& reactor, Events& events,
                    const std::string& address, const std::string& program,
                    const std::string& spool);

    cs_error_t attach(const std::string& group, uint64_t applied,
                      const assent_cluster_id_t& cluster, Time now);
    // If `graceful` is false, closes the session as if the process had crashed, so that the daemon
    // attributes the failure to the write that the application was processing.
    cs_error_t detach(bool graceful = true);
    bool is_attach_requested() const { return stage_ != Stage::none; }
    cs_error_t set_members_callback(assent_members_fn_t callback) {
        if (is_attach_requested()) return CS_ERR_EXIST;
        on_members_ = callback;
        return CS_OK;
    }

    cs_error_t accept(uint64_t token);
    cs_error_t reject(uint64_t token, const char* reason);
    cs_error_t applied(uint64_t index, uint64_t durable, const void* result, size_t length,
                       std::optional<uint64_t> checksum, bool is_refusal = false);
    cs_error_t report_batch(std::span<const assent_write_result_t> results, uint64_t durable);
    cs_error_t answer(uint64_t query, const char* error, const void* data, size_t length);
    cs_error_t get_query_caller(uint64_t query, assent_caller_t& caller) const;
    cs_error_t park_query(uint64_t query);
    cs_error_t begin_query(uint64_t query);
    cs_error_t send_report(const assent_report_t& report);
    cs_error_t discard_state(uint64_t index);
    bool may_snapshot_lag(uint64_t snapshot) const { return snapshots_.may_lag(snapshot); }
    cs_error_t snapshot_saved(uint64_t snapshot, uint64_t index, const char* error);
    cs_error_t snapshot_loaded(uint64_t snapshot, const char* error, Time now);
    cs_error_t digest(uint64_t index, uint64_t value);
    cs_error_t set_longest_lease(uint64_t duration_ms);

    DaemonSession& session() { return session_; }
    // Unlike the other methods, this one and its result may be used without the handle's lock.
    ProgressWriter& progress() { return progress_; }
    // Forgets the descriptors without closing them, because the program has already closed them.
    void abandon() {
        session_.abandon();
        snapshots_.abandon();
    }
    void tick(Time now) { session_.tick(now); }
    Time next_tick() const { return session_.next_tick(); }
    // Writes pending output without blocking. Pauses reading while too many events are undelivered.
    void flush();

    assent_attachment_t state() const { return reported_state_; }
    assent_cluster_id_t cluster() const { return cluster_; }
    bool is_master() const { return is_master_; }
    int64_t read_lease_clock_us() const { return lease_clock_.read_us(raw_now_us()); }
    uint64_t delivered() const { return delivered_index_; }
    uint64_t applied_index() const { return applied_index_; }

  private:
    enum class Stage : uint8_t { none, waiting, attach_sent, attached, refused };
    struct PrepareRequest {
        uint64_t index = 0;
        // The daemon's ID for this prepare request. It is valid only in the current session.
        uint64_t request_id = 0;
    };

    // The runs that have been received. Each write of a run has its own event, which increments
    // `started_count` before its callback starts.
    struct PreparedRun {
        pb::ToApplication::Prepare message;
        // The value of `generation_` when the run was received.
        uint64_t generation = 0;
        // The first write's token for assent_accept() and assent_reject().
        uint64_t first_token = 0;
        size_t started_count = 0;

        const pb::ToApplication::Write& write_at(uint64_t index) const {
            return message.writes(int(index - message.index()));
        }
    };
    struct ConfirmedRun {
        pb::ToApplication::Confirm message;
        uint64_t generation = 0;
        assent_cluster_id_t history{};
        // For each write that `message` omits, the run that contains the write.
        std::vector<std::shared_ptr<const PreparedRun>> sources;
        size_t started_count = 0;

        const pb::ToApplication::Write& write_at(uint64_t index) const {
            const size_t offset = index - message.index();
            return offset < sources.size() ? sources[offset]->write_at(index)
                                           : message.writes(int(offset - sources.size()));
        }
    };

    void on_up();
    void on_frame(pb::ServerFrame&& frame, size_t bytes);
    void on_down(bool was_up, pb::Code code, const std::string& reason);
    void on_attach(const pb::AttachReply& reply);
    void on_message(pb::ToApplication&& message, size_t bytes);
    void on_role(const pb::ToApplication::Role& role);
    void on_query(pb::ToApplication::Query&& query, size_t bytes);
    void on_detach(const pb::Detach& detach);
    void on_snapshot(pb::ToApplication&& message);
    void on_digest(uint64_t index);
    void on_ping(const pb::ToApplication::Ping& ping);
    void on_withdraw(uint64_t from);

    void on_prepare(pb::ToApplication::Prepare&& prepare);
    void on_confirm(pb::ToApplication::Confirm&& confirm);
    // Call the application for the write of `run` that has started last. They run without the lock.
    void call_prepare(const PreparedRun& run);
    void call_confirm(const ConfirmedRun& run);
    bool begin_prepare(uint64_t token, uint64_t index, uint64_t request_id);
    bool begin_delivery(uint64_t index);
    void record_received_entry(uint64_t index);
    void forget_prepares(uint64_t from, uint64_t upto);
    void reset_session_state();
    void handle_refusal(pb::Code code, const std::string& reason);
    void report_attachment(assent_attachment_t state, pb::Code code, const std::string& reason,
                           uint64_t next = 0);
    void report_validity(bool is_valid, const std::string& reason);
    // Queues a callback that survives the loss of the session, but not a detach.
    void queue_attachment_event(std::function<void()> run);
    // Queues a callback that is dropped if the session is lost before the callback runs.
    void queue_session_event(std::function<bool()> begin, std::function<void()> run,
                             size_t bytes = 0);
    void send(pb::FromApplication&& message);
    // These two functions add a response to `run_response_`, so that the responses to consecutive
    // writes share one message.
    void queue_accept(uint64_t index, uint64_t request_id);
    pb::FromApplication::Applied& queue_applied(size_t result_bytes);
    // Sends `run_response_` if there is one. Must be called before any other message is sent.
    void send_run_response();

    const assent_model_v1_data_t& model_;
    assent_members_fn_t on_members_ = nullptr;
    Events& events_;
    DaemonSession session_;
    ApplicationSnapshots snapshots_;
    ProgressWriter progress_;
    LeaseClock lease_clock_;
    Stage stage_ = Stage::none;
    std::string group_;
    assent_cluster_id_t cluster_{};
    // The group's current history, and the history of the last Confirm that was received.
    assent_cluster_id_t current_history_{};
    assent_cluster_id_t received_history_{};
    // Incremented when a session is lost, which invalidates its queued events.
    uint64_t generation_ = 0;
    // Incremented on each detach, which invalidates all queued application events.
    uint64_t attachment_generation_ = 0;
    uint64_t last_token_ = 0;
    uint64_t delivered_index_ = 0;
    uint64_t applied_index_ = 0;
    uint64_t durable_index_ = 0;
    // The index of the last decided entry that was received in the current session.
    uint64_t last_received_index_ = 0;
    // Deferred Applied messages. They refer to entries that were delivered in an earlier session
    // but have not been received in the current session yet. The daemon's delivery window limits
    // their number.
    std::deque<pb::FromApplication> deferred_applied_;
    // The prepare requests that the application has not answered and whose entries are still
    // undecided, by token.
    SequenceMap<uint64_t, PrepareRequest> pending_prepares_;
    // Maps each undecided index for which the application has received a prepare to the token of
    // the latest one.
    SequenceMap<uint64_t, uint64_t> prepared_indexes_;
    // The writes for which this session has received a Prepare but no outcome or Withdraw, by
    // index. The daemon's `max_pending` limits their number.
    SequenceMap<uint64_t, std::shared_ptr<const PreparedRun>> undecided_writes_;
    // These frames are reused, in order to avoid allocations.
    pb::ClientFrame accept_frame_, applied_frame_;
    // Points to the frame above that has not been sent yet, or is null.
    const pb::ClientFrame* run_response_ = nullptr;
    // An upper bound for the size of the results in `applied_frame_`.
    size_t applied_bytes_ = 0;
    // See AttachReply.max_preceding_accepts.
    uint32_t max_preceding_accepts_ = 0;
    // Delivered indexes that were cancelled. The daemon may still send a prepare for them.
    IndexRangeSet cancelled_indexes_;
    // The unanswered queries, by token. A running callback shares the ownership of its message.
    std::map<uint64_t, std::shared_ptr<const pb::ToApplication::Query>> queries_;
    // The indexes for which a digest has been requested but the application has not provided it
    // yet.
    std::set<uint64_t> pending_digests_;
    uint64_t longest_lease_ms_ = 0;
    bool is_master_ = false;
    // The attachment state that was last reported to the application.
    assent_attachment_t reported_state_ = ASSENT_DETACHED;
    std::string reported_reason_;
    // The validity that was last reported to the application.
    bool is_state_valid_ = false;
    std::string invalid_reason_;
    // See Attach.unusable_from.
    uint64_t unusable_from_ = 0;
    // The value of session_.out().pushed() when flush() last checked it.
    uint64_t last_pushed_bytes_ = 0;
};

}  // namespace assent::lib
