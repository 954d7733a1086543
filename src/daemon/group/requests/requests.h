// Tracks the client requests of one group from arrival to reply. This class decides which node
// serves each request, and which error the client receives on a timeout.
//
// A write is retried here only until it has been forwarded or submitted to the core. If its reply
// is lost after that, the client immediately receives UNKNOWN and must resend the write with the
// same ID (rule R10), as libassent does. Reads and outcome requests are retried by this class, but
// a query is not taken away from an attached application that has received it, because the query
// may be what makes that application crash or hang.
#pragma once

#include <deque>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <unordered_map>
#include <utility>
#include <vector>

#include "common/status/causes.h"
#include "daemon/group/core.h"
#include "daemon/group/driver/application_driver.h"
#include "daemon/group/ports.h"
#include "daemon/group/requests/operator_requests.h"
#include "daemon/group/results/agreement.h"
#include "daemon/group/status/latencies.h"
#include "proto/peer.pb.h"

namespace assent {

// The source of a request, to which the reply is sent.
struct Origin {
    enum class Kind : uint8_t { client, peer, daemon } kind = Kind::client;
    // The client's session, or the ID of the node that forwarded the request.
    uint64_t id = 0;
    uint64_t request = 0;
    // The incarnation of the forwarding node. It is needed because each incarnation numbers its
    // requests from 1.
    Incarnation incarnation{};
    // A hash of the user's name on the forwarding node.
    uint64_t user_key = 0;
    bool relay = false;  // see Forwarded.relay in proto/peer.proto
    // True if the request is a lease renewal, whose reply may overtake queued data.
    bool urgent = false;
};

struct RequestCounters {
    status::Status::Reads reads;
    // The number of UNKNOWN replies, excluding writes that were returned to the client for a retry.
    uint64_t unknown = 0;
};

struct RequestOptions {
    NodeId self;
    // Must be different each time the daemon starts, so that late replies to an earlier incarnation
    // are not mistaken for replies to this one.
    Incarnation incarnation;
    std::string group;
    // The timeout of requests that do not specify a deadline.
    int64_t timeout_us = 5'000'000;
    // Receives the replies to the daemon's own requests.
    std::function<void(const pb::Reply&)> on_daemon_reply = {};
    // The limit that the driver enforces. It serves only to report the cause of a refusal.
    uint64_t max_write_bytes = UINT64_MAX;
    // Returns the reason for which a restore forbids new writes, if it does.
    std::function<Reason()> explain_stopped_writes = [] { return Reason(); };
    // Returns whether the local store may answer in place of the master's.
    std::function<bool()> is_store_verified = [] { return true; };
    // Decides when a confirmed write succeeds. If it is null, every confirmed write does.
    Agreement* agreement = nullptr;
};

class Requests {
  public:
    Requests(RequestOptions options, Core& core, ApplicationDriver& driver, const Ports& ports)
        : options_(std::move(options)), core_(core), driver_(driver), ports_(ports) {}

    void submit(const Origin& origin, pb::Request&& request);
    // Handles a request that a peer has forwarded, or a peer's reply to a request from this node.
    void on_forwarded(NodeId from, const pb::Forwarded& forwarded);
    // Handles the core's response to a request.
    void on_core_response(const Response& response);
    // Resumes the requests that are waiting for the entries up to `upto` to be applied. See
    // DriverCallbacks::on_applied().
    void on_applied(Index upto, const std::vector<AppliedResult>& results);
    // Handles the application's response to a query or a result lookup.
    void on_application_response(uint64_t key, const Result<std::string>& response, Index applied);
    // Fails a read whose query was running when the application crashed.
    void on_query_interrupted(uint64_t key);
    // Retries the requests that are waiting for a master. Called when the master or the connections
    // change.
    void retry_unrouted();
    // Retries or fails the requests that were forwarded to `node`, because the request or its reply
    // may have been lost.
    void retry_forwarded_to(NodeId node);
    void on_session_closed(uint64_t session);
    // Requests one read index for the reads of this batch. Called at the end of each batch.
    void flush();
    // Replies to the writes on whose results the applications now agree. Called after each batch.
    void review_agreements();

    // Handles deadlines and retries. Must be called every kTickUs while has_pending() is true.
    void tick();
    bool has_pending() const { return !pending_requests_.empty(); }
    // Returns whether a write of the client `session` is waiting for its outcome.
    bool has_pending_writes(uint64_t session) const;
    static constexpr int64_t kTickUs = 20'000;
    // The limit on the estimated work of the writes that the master has admitted but not yet
    // applied. Once it is reached, further writes that read stored data are throttled. See
    // WriteTraits::work.
    static constexpr uint64_t kMaxWorkInFlight = 8 << 20;

    const RequestCounters& counters() const { return counters_; }
    // The latencies of successful requests, from their arrival on this node until the reply.
    const Latencies& write_latencies() const { return write_latencies_; }
    const Latencies& read_latencies() const { return read_latencies_; }

  private:
    enum class Stage : uint8_t {
        unrouted,         // waiting for a reachable master
        throttled,        // queued on the master until less work is in flight
        core,             // submitted to this node's core
        peer,             // forwarded to another node
        read_index,       // waiting for a read index that several reads share
        applying,         // confirmed, and waiting to be applied
        application,      // waiting for the response to a query or a result lookup
        agreement,        // confirmed, and waiting for the applications of other nodes
        own_application,  // succeeded, but not yet applied by the process that has sent it
        awaiting_index,   // a local read or barrier that waits for its index to be applied
    };
    using BarrierPoint = std::shared_ptr<const pb::HistoryPoint>;
    // Marks the key of a shared request for a read index. The other bits contain the key of the
    // last request that had arrived when the index was requested.
    static constexpr uint64_t kReadIndexFlag = uint64_t(1) << 63;
    // The error of a request that times out.
    struct Explanation {
        pb::Code code = pb::TIMED_OUT;
        uint32_t cause = 0;
        std::string reason;
        // The index of a confirmed write whose result is missing, or 0.
        Index confirmed_index{};
        // With NOT_ACKNOWLEDGED, which applications have applied the write.
        std::vector<pb::Receipt> receipts{};
    };
    struct PendingRequest {
        // The key in the table. It is also the request's token for the core and the driver.
        uint64_t key = 0;
        Origin origin;
        pb::Request request;
        WriteTraits traits;
        uint64_t bytes = 0;
        // The request's share of work_in_flight_.
        uint64_t work = 0;
        int64_t arrival_us = 0;
        int64_t deadline_us = 0;
        Stage stage = Stage::unrouted;
        NodeId peer;
        Index index;
        Epoch epoch;
        // The number of masters that have received the request.
        unsigned masters_tried = 0;
        // The last master that received the request.
        NodeId last_master;
        // Whether the deadline has passed.
        bool is_expired = false;
        // Whether the client's ID has expired.
        bool client_id_expired = false;
        // Whether the write is confirmed but its result is unknown.
        bool is_result_unknown = false;
        // Whether the applications are known to agree on the result, and whether they have differed.
        bool is_agreed = false, was_undecided = false;
        // The result of the local application, once it is known.
        std::optional<std::string> own_result;
        bool is_own_result_refusal = false;
        // The reply that waits in Stage::own_application.
        std::unique_ptr<pb::Reply> held_reply;
        // The last node that was asked for the missing result, or 0 if no node was asked.
        NodeId result_node;
        int64_t result_deadline_us = 0;
        // Whether `peer` received the request as a relay rather than as the known master.
        bool relayed = false;
        // The number of voters that were considered as relays in the current round.
        size_t relay_attempts = 0;
        // The time of the last relay attempt, and the master that was known then.
        int64_t relay_time_us = 0;
        NodeId master_at_relay_time;
        // When this node last sent the notice that the query is still running, or 0.
        int64_t running_notice_us = 0;
        // When this node last sent a wait notice, or 0.
        int64_t wait_notice_us = 0;
        // The latest wait notice from `peer`, or null.
        std::unique_ptr<Explanation> peer_explanation;
        // Before this time, a forwarded query stays with `peer` even if the master has changed,
        // and a follower read stays on this node.
        int64_t retry_after_us = 0;
        // The master's position that a read barrier waits for.
        BarrierPoint barrier_point;
        // The client has requested LEVEL_NEAREST. While this node's application is to answer, the
        // level in `request` is LEVEL_BARRIER.
        bool is_nearest = false;

        Token token() const { return Token(key); }
        // Returns whether this node has obtained an index to answer a read in place of the master.
        bool is_follower_read() const {
            return barrier_point && request.read().level() == pb::LEVEL_LINEARIZABLE;
        }
        bool is_waiting_for_peer() const {
            return stage == Stage::peer || stage == Stage::read_index;
        }
        // Returns whether the write may overtake others, both in the send queue and on the master.
        bool is_urgent() const { return traits.is_renewal && !request.ordered(); }
    };
    using RequestTable = std::unordered_map<uint64_t, PendingRequest>;

    template <typename Fn> void for_each_pending(std::vector<uint64_t> keys, const Fn& fn);
    Result<WriteTraits> validate(const pb::Request& request) const;
    void start_read(PendingRequest& pending);
    bool can_share_read_index(const PendingRequest& pending) const;
    void await_read_index(PendingRequest& pending);
    void on_read_index_reply(const pb::Forwarded& forwarded);
    // Continues the waiting reads up to `last_key`. If `point` is null, routes them individually.
    void resume_read_index_waiters(uint64_t last_key, const BarrierPoint& point);
    PendingRequest* find_read_index_waiter(uint64_t key);
    // Lets the master answer a linearizable read that this node's application cannot answer.
    void leave_read_to_master(PendingRequest& pending);
    bool is_stranded_nearest_read(const PendingRequest& pending) const;
    void query(const PendingRequest& pending, Index after);
    void deliver(const Origin& to, const pb::Reply& reply);
    void route(PendingRequest& pending);
    void admit_or_throttle(PendingRequest& pending);
    void admit(PendingRequest& pending);
    bool can_admit_work() const;
    void admit_throttled();
    void release_work(PendingRequest& pending);
    std::optional<Stamp> make_stamp(const PendingRequest& pending) const;
    void submit_to_core(PendingRequest& pending);
    void park(PendingRequest& pending);
    void handle_lost_reply(PendingRequest& pending);
    static bool may_have_changed_group(const PendingRequest& pending) {
        return is_operator_request(pending.request) && pending.masters_tried > 0;
    }
    void refuse(PendingRequest& pending);
    // Returns the prefix for the reason of a refused request.
    static std::string refusal_prefix(const pb::Request& request);
    bool can_master_serve(const PendingRequest& pending) const;
    void start_local_read(PendingRequest& pending);
    // Resumes a local read or a read barrier once this node has applied `index`.
    void await_index(PendingRequest& pending, Index index);
    void start_barrier(PendingRequest& pending, const BarrierPoint& point);
    void run_local_read(PendingRequest& pending, Index after);
    void handle_confirmed(PendingRequest& pending, Index index, Epoch epoch);
    static bool has_exhausted_masters(const PendingRequest& pending, NodeId master);
    static void record_master_attempt(PendingRequest& pending, NodeId master);
    uint64_t user_key_of(const Origin& origin);
    void fail_exhausted_read(PendingRequest& pending);
    void fail_expired_client_id(PendingRequest& pending);
    // Removes a request from the table. The request remains valid while the result exists.
    RequestTable::node_type drop(PendingRequest& pending);
    void update_statistics(const PendingRequest& pending, pb::Code code);
    pb::Reply make_final_reply(const PendingRequest& pending, pb::Code code,
                               const std::string& reason, uint32_t cause = 0) const;
    void finish(PendingRequest& pending, const pb::Reply& reply);
    void finish(PendingRequest& pending, pb::Code code, const std::string& reason,
                const std::string& result = std::string(), uint32_t cause = 0);
    void fail(PendingRequest& pending, pb::Code code, uint32_t cause, const std::string& reason) {
        finish(pending, code, reason, "", cause);
    }
    static int64_t expiry_us_of(const PendingRequest& pending);
    void expire(PendingRequest& pending);
    void fail_expired(PendingRequest& pending, bool has_no_effect);

    // ---- agreed_replies.cc
    void handle_own_result(PendingRequest& pending, std::string result);
    bool review_agreement(PendingRequest& pending);
    Agreement::Verdict assess(const PendingRequest& pending) const;
    bool is_outvoted() const {
        return options_.agreement && options_.agreement->disputes().is_outvoted();
    }
    bool is_agreed_without_own_result(const PendingRequest& pending, int64_t now_us) const;
    void abandon_agreement(PendingRequest& pending);
    // Returns the error of a confirmed write that lacks an application, or nothing if it lacks none.
    std::optional<Explanation> explain_missing_agreement(const PendingRequest& pending) const;
    void fail_without_agreement(PendingRequest& pending, const Explanation& explanation);
    void fail_skipped_write(PendingRequest& pending);
    void finish_after_own_application(PendingRequest& pending, pb::Reply&& reply);

    // ---- forwarding.cc
    bool send_to_peer(NodeId node, const pb::Forwarded& forwarded, bool urgent);
    bool forward_to_peer(PendingRequest& pending, NodeId node, bool relay = false);
    bool relay_renewal(PendingRequest& pending);
    bool is_stranded_renewal(const PendingRequest& pending) const;
    void on_peer_reply(NodeId from, const pb::Forwarded& forwarded);
    void request_result_from_next_node(PendingRequest& pending);
    int64_t allocate_result_timeout(PendingRequest& pending, int64_t remaining_us) const;
    bool is_overdue(const PendingRequest& pending, NodeId master, int64_t now_us) const;
    pb::Forwarded make_reply_envelope(const Origin& peer) const;
    void reply_to_peer(const Origin& to, const pb::Reply& reply);
    void reply_not_master(PendingRequest& pending, bool may_have_been_proposed);
    void maybe_send_running_notice(PendingRequest& pending, int64_t now_us);

    // ---- explanations.cc
    // Returns the error that applies if the request times out now. For a write or an operator's
    // request, the code is UNKNOWN unless `has_no_effect` is true.
    Explanation explain_timeout(const PendingRequest& pending, bool has_no_effect) const;
    Explanation explain_wait_for_application(const PendingRequest& pending) const;
    Explanation explain_wait_for_group(const PendingRequest& pending, bool has_no_effect) const;
    static bool is_wait_notice_due(const PendingRequest& pending, int64_t now_us);
    // Reports early why the request waits, because a busy host may send the reply too late.
    void send_wait_notice(PendingRequest& pending);
    void relay_wait_notice(PendingRequest& pending, const pb::Forwarded& forwarded);

    const RequestOptions options_;
    Core& core_;
    ApplicationDriver& driver_;
    const Ports ports_;
    RequestTable pending_requests_;
    // The total payload size of the requests in table_.
    uint64_t pending_bytes_ = 0;
    uint64_t last_key_ = 0;
    // Caches the user key of the most recently used session.
    std::pair<uint64_t, uint64_t> cached_user_key_;
    // The requests that wait until the local application has applied an index, by that index.
    std::multimap<Index, uint64_t> by_index_;
    // The requests in Stage::agreement by their indexes. May contain the keys of other requests.
    std::multimap<Index, uint64_t> awaiting_agreement_;
    // The lowest of those indexes at the last tick.
    Index oldest_awaited_index_;
    // The requests in Stage::unrouted. May contain the keys of completed requests.
    std::vector<uint64_t> parked_keys_;
    // The keys of the reads in Stage::read_index, in ascending order. May contain outdated keys.
    std::deque<uint64_t> read_index_waiters_;
    // The timeout for the next request for a read index, or nothing if no read needs one.
    std::optional<int64_t> read_index_timeout_us_;
    // Follower reads are suspended until this time has passed and this index has been applied.
    struct {
        int64_t until_us = 0;
        Index index;
    } lag_;
    // The last relay that did not respond in time.
    NodeId unresponsive_relay_;
    // The writes in Stage::throttled, as pairs of client ID and key.
    std::set<std::pair<uint64_t, uint64_t>> throttled_requests_;
    uint64_t last_admitted_client_ = 0;
    uint64_t work_in_flight_ = 0;
    // The work of requests that timed out before their write was applied, by the write's index.
    std::multimap<Index, uint64_t> abandoned_work_;
    RequestCounters counters_;
    Latencies write_latencies_;
    Latencies read_latencies_;
};

}  // namespace assent
