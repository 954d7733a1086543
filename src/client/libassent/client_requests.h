// Tracks client requests from submission until their reply, across any number of sessions. A write
// is resent with the same client ID and sequence number, so it takes effect at most once (rule
// R10). Writes marked `ordered` also keep their order: see "Sender order" in
// doc/reference/wire-format.md.
#pragma once

#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "assent/assent.h"
#include "client/libassent/daemon_session.h"
#include "proto/client.pb.h"

namespace assent::lib {

// Returns whether a request that failed with `code` had no effect, and a retry may succeed.
bool is_transient(pb::Code code);
cs_error_t to_cs_error(pb::Code code);

class ClientRequests {
  public:
    // Receives the daemon's reply, or a locally generated reply after a timeout or connection
    // failure. If a master may have received a write and its outcome is not known, the code is
    // UNKNOWN and the index is 0. UNKNOWN with a nonzero index means that the write was confirmed
    // at that index but its result is not known. The reply contains the write's ID if the write was
    // sent or if the request was an outcome query.
    using CompletionFn = std::function<void(pb::Reply&&)>;

    struct Policy {
        uint32_t outstanding = UINT32_MAX;
        size_t bytes = SIZE_MAX;
        // If true, a request fails immediately when there is no majority or the daemon is
        // unreachable. Otherwise, it is retried until its deadline.
        bool fail_if_no_majority = false;
        // Like `fail_if_no_majority`, but a request also fails immediately when there is no master.
        bool fail_fast = false;
        // Must be set if any write is marked `ordered`. Unordered writes then use a separate client
        // ID, because the master would otherwise conclude that they had overtaken the ordered
        // writes.
        bool has_ordered_writes = false;
    };
    // With `beyond_deadline`, the deadline only reports an unknown outcome, and the write remains.
    enum class AllowRetry : uint8_t { yes, no, beyond_deadline };

    // After admit() has rejected a request, `writable` is called once, as soon as usage has dropped
    // to half of the limits.
    ClientRequests(Reactor& reactor, DaemonSession& session, Policy rules,
                   std::function<void()> writable);

    // Returns whether the limits allow this request. If they do not, the `writable` callback is
    // armed. If `is_blocking` is true, replies that are waiting for their callbacks do not count
    // against the limit.
    bool admit(const pb::Request& request, bool is_blocking = false);
    // Queues a request and returns its ID. The caller sets the request's payload, and also its
    // group if that differs from the session's group. For a write with a caller-chosen ID, the
    // caller also sets `client`, `sequence` and `first_unanswered`. With AllowRetry::no, the
    // request ends if it is refused or the session is lost. A write is then resent only if the
    // daemon reports its outcome as unknown. A write with `awaited_acks` ends after that wait.
    uint64_t submit(pb::Request&& request, Time deadline, CompletionFn done,
                    AllowRetry repeat = AllowRetry::yes);
    // Like submit(), but for a small, unordered write. The write is sent ahead of all queued
    // requests, even after a retry or a reconnection.
    void submit_urgent(pb::Request&& request, Time deadline, CompletionFn done);
    // Fails all pending requests, because the membership on which they depend has ended.
    void discard_pending();
    // Returns the code and the reason with which the last attempt of the pending request `id`
    // failed. The code is DONE if there is no such attempt.
    std::pair<pb::Code, std::string> find_last_failure(uint64_t id) const;
    // Called after each request finishes, so that threads waiting for queue space can check again.
    std::function<void()> on_request_finished;
    // Moves queued requests to the session's output while it has room.
    void send_queued(Time now);

    // Called when a session is established. If the daemon is not usable yet, fails the session and
    // returns false.
    bool on_up(const pb::HelloReply& hello, Time now);
    // Called when the session is lost. If `is_permanent` is true, fails all requests except writes
    // that a master may have received.
    void on_down(bool is_permanent);
    void on_reply(pb::Reply&& reply, Time now);
    // Records why a request is waiting. The notice becomes the request's result if the deadline
    // passes before the reply arrives.
    void on_wait_notice(pb::Reply&& notice);

    void tick(Time now);
    Time next_tick() const;

    // Returns an unused request ID, for callers that send their own requests on this session.
    uint64_t next_request_id() { return ++last_id_; }
    bool has_pending() const { return !table_.empty(); }
    bool has_ordered_write_before(uint64_t id) const {
        return !ordered_writes_.empty() && ordered_writes_.begin()->first < id;
    }
    size_t outstanding() const { return count_pending() + reserved_slots_; }
    // Counts a finished request as outstanding until release_slot() is called. This keeps replies
    // from accumulating when callbacks are slow.
    void reserve_slot() { ++reserved_slots_; }
    void release_slot();
    // Returns the total payload size of the pending requests.
    size_t bytes() const { return bytes_; }
    const Policy& rules() const { return rules_; }
    assent_cluster_id_t cluster() const { return cluster_; }
    // Returns the names of the daemon's groups at the start of the latest session.
    const std::vector<std::string>& groups() const { return groups_; }
    uint32_t node() const { return node_; }
    uint64_t connect_count() const { return connect_count_; }
    // Closes the session because of `reply`, and continues with the next server. Does nothing while
    // a request is in flight that must not be resent, or any request if `in_grace_period` is true.
    void fail_over(const pb::Reply& reply, bool in_grace_period = false);

  private:
    // The state of one client ID. The daemons evict a client ID if it stays idle while 65,536 other
    // clients write. They can then no longer determine the outcome of writes that used it. The ID
    // is therefore replaced after an idle period and after a write with an unknown outcome.
    struct ClientIdState {
        pb::ClientIdentity client;
        // The time of the last activity under this ID.
        Time last_used;
        uint64_t last_sequence = 0;
        // The sequence numbers whose outcomes the daemons must still remember, in ascending order.
        std::deque<uint64_t> unanswered_sequences;
        // True if this ID should be replaced.
        bool is_stale = false;
        // True if the ID has been evicted, so that no master accepts writes under it.
        bool is_evicted = false;
        // The highest sequence number of a confirmed ordered write, and the highest of an ordered
        // write that ended as UNKNOWN.
        uint64_t last_confirmed_sequence = 0;
        uint64_t last_abandoned_sequence = 0;

        void mark_answered(uint64_t sequence);
        // Returns whether an abandoned write could still take effect. A master can prevent it from
        // taking effect after later writes only if those writes use the same client ID.
        bool has_unfenced_write() const {
            return !is_evicted && last_abandoned_sequence > last_confirmed_sequence;
        }
    };

    struct Pending {
        pb::Request request;
        Time deadline;
        CompletionFn done;
        AllowRetry repeat = AllowRetry::yes;
        bool urgent = false;
        // The client ID of a write; null until the write has been assigned one.
        std::shared_ptr<ClientIdState> client_id;
        // True if the request has been queued on the current session and has no reply yet.
        bool is_in_flight = false;
        // The request has been sent completely once the session's out().written() reaches this
        // value.
        uint64_t end_offset = 0;
        // True if a master may have received this change in an earlier attempt.
        bool may_have_taken_effect = false;
        // The serial number of this request's latest transmission. All requests of the client share
        // one counter.
        uint64_t attempt = 0;
        Time retry_at = kNever;
        // With AllowRetry::beyond_deadline, the time at which `done` is called at the latest.
        Time report_at = kNever;
        // A read with LEVEL_NEAREST fails at this time unless it is in flight.
        Time outage_deadline = kNever;
        std::chrono::milliseconds backoff{10};
        // The result of the last attempt, or DONE if there has been none.
        pb::Code code = pb::DONE;
        uint32_t cause = 0;
        std::string reason;
        // The daemon's latest wait notice for the current attempt, or null.
        std::unique_ptr<pb::Reply> wait_notice;
        // A notice of any attempt that has shown the write to be confirmed, or null.
        std::unique_ptr<pb::Reply> confirmation;
        // The time before the deadline that is reserved for the daemon's refusal to arrive.
        std::chrono::milliseconds refusal_margin{0};
    };
    // Pending requests by ID, which is also the order of submission.
    using Table = std::map<uint64_t, Pending>;

    size_t count_pending() const { return table_.size() - claim_waiter_count_ - ack_wait_count_; }
    // Returns a callback that performs the wait in `awaited_acks`.
    CompletionFn await_acks(pb::Request& write, Time deadline, CompletionFn done);
    Pending& add_pending(uint64_t id);
    void remove_pending(Table::iterator it);
    void track_deadline(uint64_t id, Time deadline);
    void enqueue(uint64_t id, const Pending& pending);
    void send(uint64_t id, Pending& pending, Time now);
    void send_ordered(uint64_t upto_id, Time now);
    bool has_room_to_send() const;
    const std::shared_ptr<ClientIdState>& current_client_id(const Pending& pending) const;
    void assign_write_id(Pending& pending);
    void start_outage_timer(uint64_t id, Pending& pending, Time now);
    void schedule_retry(uint64_t id, Pending& pending, Time now);
    bool should_try_other_server(pb::Code code, Time now);
    void fail_over_if_unavailable(const pb::Reply& reply, Time now);
    bool should_retry(const Pending& pending, const pb::Reply& reply, Time now);
    void report_overdue(Pending& pending);
    void expire(Table::iterator it);
    void finish(Table::iterator it, pb::Reply&& reply);
    void report_writable_if_drained();
    void handle_cluster_change(const std::string& reason);
    void request_client_id();
    bool can_replace(const ClientIdState& client_id) const;
    void replace_client_id(std::shared_ptr<ClientIdState>& client_id,
                           const pb::ClientIdentity& client, Time now);
    void discard_write_id(Pending& pending);
    bool ensure_client_id(ClientIdState& client_id, Time now);

    Reactor& reactor_;
    DaemonSession& session_;
    const Policy rules_;
    const std::function<void()> on_writable_;
    Table table_;
    // The nodes of finished requests, which are too large for the fast paths of glibc's malloc.
    std::vector<Table::node_type> spare_nodes_;
    // The deadlines and retry times of pending requests, with their IDs.
    std::set<std::pair<Time, uint64_t>> timers_;
    // Deadlines after this time are not in timers_, because most requests finish long before.
    Time timer_horizon_{};
    // A lower bound for the deadlines after timer_horizon_.
    Time first_distant_deadline_ = kNever;
    // The IDs of requests to send. Some of them may already have finished.
    std::deque<uint64_t> send_queue_;
    // The IDs of writes that are waiting for a new client ID. Some may already have finished.
    std::deque<uint64_t> awaiting_client_id_;
    // The ordered writes in table_, by ID. Those with an ID below next_ordered_id_ are in flight.
    std::map<uint64_t, Pending*> ordered_writes_;
    uint64_t next_ordered_id_ = 0;
    uint64_t last_attempt_ = 0;
    size_t bytes_ = 0;
    size_t reserved_slots_ = 0;
    // The number of claim wait requests in table_. They do not count against Policy::outstanding,
    // because they can last indefinitely. The Claims class limits their number instead.
    size_t claim_waiter_count_ = 0;
    // Likewise the number of waits for acknowledgements, which limits only further such writes.
    size_t ack_wait_count_ = 0;
    // True if admit() has rejected a request and the `writable` callback has not been called since.
    bool is_writable_armed_ = false;
    uint64_t last_id_ = 0;
    // The client ID for writes that are not ordered.
    std::shared_ptr<ClientIdState> client_id_;
    std::shared_ptr<ClientIdState> ordered_client_id_;
    // The ID of the pending request for a new client ID, or 0.
    uint64_t client_id_request_ = 0;
    assent_cluster_id_t cluster_{};
    std::vector<std::string> groups_;
    uint32_t node_ = 0;
    uint64_t connect_count_ = 0;
    // The number of consecutive servers that reported no master or no majority.
    size_t unavailable_servers_ = 0;
    // The time at which the current server first reported that there is no master or no majority.
    Time unavailable_since_{};
    // If all servers are unavailable, the client stays with the current server until this time.
    Time next_failover_at_{};
};

}  // namespace assent::lib
