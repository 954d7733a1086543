#include "daemon/group/requests/requests.h"

#include <algorithm>

#include "consensus/core/status/conversions.h"
#include "consensus/core/text.h"
#include "daemon/group/history.h"
#include "daemon/group/requests/messages.h"
#include "daemon/group/status/descriptions.h"

namespace assent {

namespace {

constexpr int64_t kMaxTimeoutUs = 600'000'000;
// How long a request waits for a membership view. There is no view for a short time after the
// daemon starts.
constexpr int64_t kViewWaitUs = 100'000;
constexpr size_t kMaxPendingRequests = 65'536;
// The maximum total payload size of all pending requests.
constexpr uint64_t kMaxPendingBytes = 256 << 20;
constexpr size_t kMaxStaleIndexEntries = 1'024;
// A read is sent to at most this many masters, because the read itself might be making their hosts
// fail.
constexpr unsigned kMaxMastersPerRead = 3;
constexpr const char* kOutvotedRefusal =
    "this node's application has returned another result than the majority. Read from another "
    "node, and see 'assentctl status'";

}  // namespace

// ---- Incoming requests

Result<WriteTraits> Requests::validate(const pb::Request& request) const {
    if (request.has_write()) {
        if (request.client().random() == 0)
            return Error{
                "a write requires a client ID: use the one from the session's hello message"};
        if (request.sequence() == 0)
            return Error{"invalid sequence number 0: sequence numbers start at 1"};
        if (request.predecessor() >= request.sequence())
            return Error{"a write's 'predecessor' must be lower than its sequence number"};
        return driver_.inspect_write(request.write().data());
    }
    if (request.has_outcome()) {
        if (request.outcome().client().random() == 0 || request.outcome().sequence() == 0)
            return Error{"an outcome request requires a non-zero client ID and sequence number"};
    } else if (is_operator_request(request)) {
        const Result<void> valid = validate_operator_request(request, driver_.traits().can_crash);
        if (!valid) return valid.failure();
    } else if (!pb::ReadLevel_IsValid(request.read().level())) {
        return Error{"the read level is not supported by this version"};
    } else if (!request.has_read() && !request.has_history_end()) {
        return Error{
            "the request type is not supported by this version, or it cannot be forwarded"};
    }
    return WriteTraits();
}

void Requests::submit(const Origin& origin, pb::Request&& request) {
    const Result<WriteTraits> traits = validate(request);
    if (!traits) {
        const bool is_too_large = request.write().data().size() > options_.max_write_bytes;
        return deliver(origin,
                       make_reply(request, pb::BAD_REQUEST, traits.error(),
                                  is_too_large ? ASSENT_CAUSE_WRITE_TOO_LARGE : ASSENT_CAUSE_NONE));
    }
    if (pending_requests_.size() >= kMaxPendingRequests || pending_bytes_ >= kMaxPendingBytes) {
        const std::string reason = "too many requests are waiting on this node";
        return deliver(origin, make_reply(request, pb::BUSY, refusal_prefix(request) + reason,
                                          ASSENT_CAUSE_OVERLOADED));
    }
    const int64_t now_us = ports_.clock.raw_us();
    PendingRequest& pending = pending_requests_[++last_key_];
    pending.key = last_key_;
    pending.traits = *traits;
    pending.origin = origin;
    pending.arrival_us = now_us;
    int64_t limit =
        request.deadline_ms()
            ? static_cast<int64_t>(std::min<uint64_t>(request.deadline_ms(), 600'000)) * 1000
            : options_.timeout_us;
    pending.deadline_us = now_us + std::min(limit, kMaxTimeoutUs);
    pending.request = std::move(request);
    pending.bytes = pending.request.write().data().size() + pending.request.read().query().size();
    pending_bytes_ += pending.bytes;
    // The index at which a write was confirmed is trusted only if it comes from another node.
    if (origin.kind == Origin::Kind::client && pending.request.has_outcome())
        pending.request.mutable_outcome()->clear_index();
    if (pending.request.has_read()) {
        start_read(pending);
    } else if (origin.kind == Origin::Kind::peer && pending.request.outcome().index() != 0) {
        handle_confirmed(pending, Index(pending.request.outcome().index()), Epoch());
    } else if (pending.request.has_bootstrap() || pending.request.has_recover() ||
               (pending.request.has_accept_loss() && !core_.master())) {
        // These requests are handled locally, because they are used when there is no master.
        submit_to_core(pending);
    } else {
        route(pending);
    }
}

void Requests::start_read(PendingRequest& pending) {
    pb::ReadRequest& read = *pending.request.mutable_read();
    const bool is_from_client = pending.origin.kind == Origin::Kind::client;
    if (read.level() == pb::LEVEL_NEAREST) {
        pending.is_nearest = true;
        // The reply must reach the sender before its own deadline, after which it would retry even
        // a query that has stopped an application.
        pending.deadline_us -= (pending.deadline_us - pending.arrival_us) / 20;
        if (is_from_client && !core_.is_master() && core_.is_application_healthy())
            read.set_level(pb::LEVEL_BARRIER);
    }
    if (can_share_read_index(pending)) return await_read_index(pending);
    if (pending.is_nearest || is_read_for_master(pending.request) || is_barrier(pending.request))
        return route(pending);
    const NodeId node(read.node());
    if (!is_from_client || !is_read_for_other_node(pending.request) || node == options_.self)
        return start_local_read(pending);
    if (!forward_to_peer(pending, node)) handle_lost_reply(pending);
}

void Requests::query(const PendingRequest& pending, Index after) {
    driver_.query(pending.token(), after, pending.request.read().query(),
                  user_key_of(pending.origin));
    if (pending.request.has_caller() || pending.is_nearest)
        driver_.describe_query(pending.token(), pending.request.caller(), pending.is_nearest);
}

// Returns the key for fair scheduling of queries. It identifies a user on this node or on the
// forwarding node.
uint64_t Requests::user_key_of(const Origin& origin) {
    if (origin.kind == Origin::Kind::peer) return origin.user_key ^ origin.id;
    if (cached_user_key_.first != origin.id)
        cached_user_key_ = {origin.id,
                            std::hash<std::string>()(ports_.clients.user_of(origin.id).name)};
    return cached_user_key_.second;
}

void Requests::start_local_read(PendingRequest& pending) {
    const pb::ReadRequest& read = pending.request.read();
    await_index(pending, Index(read.level() == pb::LEVEL_APPLIED_AFTER ? read.index() : 0));
}

// Continues a read barrier with the master's read index. The wait takes place on the client's node.
void Requests::start_barrier(PendingRequest& pending, const BarrierPoint& point) {
    pending.barrier_point = point;
    const Index index(point->index());
    if (pending.origin.kind != Origin::Kind::peer) return await_index(pending, index);
    finish(pending, pb::DONE, "");
}

void Requests::await_index(PendingRequest& pending, Index index) {
    if (index <= core_.applied()) return run_local_read(pending, core_.applied());
    pending.stage = Stage::awaiting_index;
    pending.index = index;
    driver_.request_apply(index);
    by_index_.emplace_hint(by_index_.end(), index, pending.key);
}

void Requests::run_local_read(PendingRequest& pending, Index after) {
    const Result<void> valid =
        pending.barrier_point && is_outvoted() ? Error{kOutvotedRefusal} : driver_.check_state();
    const bool can_use_master = pending.is_nearest || pending.is_follower_read();
    if (can_use_master && (!valid || !ledger_contains(core_, *pending.barrier_point)))
        return leave_read_to_master(pending);
    if (!valid)
        return fail(pending, pb::BUSY, ASSENT_CAUSE_REPLICA_NOT_CURRENT,
                    "local read refused: " + valid.error());
    if (pending.barrier_point && !can_use_master) {
        // After a restore from backup, this node can have the same index in another history.
        if (!ledger_contains(core_, *pending.barrier_point))
            return fail(pending, pb::BUSY, ASSENT_CAUSE_REPLICA_NOT_CURRENT,
                        "read refused: this node's ledger has a different history than the "
                        "master's. Read from another node, and see 'assentctl status'");
        pending.index = after;
        return finish(pending, pb::DONE, "");
    }
    ++counters_.reads.local;
    pending.stage = Stage::application;
    query(pending, after);
}

// ---- Routing to the master

void Requests::route(PendingRequest& pending) {
    const NodeId master = core_.is_master() ? options_.self : core_.master();
    if (master && has_exhausted_masters(pending, master)) return fail_exhausted_read(pending);
    if (core_.is_master()) {
        record_master_attempt(pending, master);
        admit_or_throttle(pending);
        return;
    }
    // A forwarded request is forwarded again only if its sender asked for that, and only once. This
    // prevents forwarding loops.
    const bool from_peer = pending.origin.kind == Origin::Kind::peer;
    const bool may_forward = !from_peer || (pending.origin.relay && pending.masters_tried == 0 &&
                                            pending.traits.is_renewal);
    if (may_forward && master && master != options_.self && forward_to_peer(pending, master))
        return record_master_attempt(pending, master);
    if (from_peer) return reply_not_master(pending, false);
    if (pending.traits.is_renewal && relay_renewal(pending)) return;
    if (core_.availability().refuses_requests && !may_have_changed_group(pending))
        return refuse(pending);
    if (pending.request.fail_fast() && !master && !may_have_changed_group(pending))
        return fail(pending, pb::NO_MASTER, to_cause(core_.availability().reason),
                    refusal_prefix(pending.request) + "no master is currently known");
    // Fail early, because corosync takes seconds to restart, and the other nodes may be healthy in
    // the meantime. A client that knows their addresses can then fail over.
    const WriteAvailability& availability = core_.availability();
    if (availability.reason.code == ReasonCode::no_view && !may_have_changed_group(pending) &&
        ports_.clock.raw_us() - pending.arrival_us >= kViewWaitUs)
        return fail(pending, pb::NO_MASTER, ASSENT_CAUSE_NO_VIEW,
                    refusal_prefix(pending.request) + describe(availability.reason));
    park(pending);
}

// Handles a request whose reply will never arrive, for example because the node that was handling
// it has failed.
void Requests::handle_lost_reply(PendingRequest& pending) {
    // The write is confirmed, and only its result is missing.
    if (pending.index && !pending.request.has_read()) return request_result_from_next_node(pending);
    // A request to move mastership without a target node is not retried, because a second move
    // could return mastership to the original node.
    if (pending.request.has_move_master() && !pending.request.move_master().node())
        return fail(pending, pb::UNKNOWN, ASSENT_CAUSE_MASTER_LOST,
                    "mastership may have moved: run 'assentctl status' to see the current master");
    if (pending.request.has_new_history())
        return fail(pending, pb::UNKNOWN, ASSENT_CAUSE_MASTER_LOST,
                    "the master was lost before it replied; try again");
    if (is_read_for_other_node(pending.request))
        return fail(pending, pb::OTHER_ERROR, ASSENT_CAUSE_NO_PEER_CONNECTION,
                    fmt::format("{:node} is not reachable. Run 'assentctl status'",
                                NodeId(pending.request.read().node())));
    if (pending.is_follower_read() || (pending.is_nearest && pending.barrier_point))
        return leave_read_to_master(pending);
    if (!pending.request.has_write()) return park(pending);
    if (pending.origin.kind == Origin::Kind::peer) return reply_not_master(pending, true);
    const auto dropped = drop(pending);
    deliver(
        pending.origin,
        make_reply(
            pending.request, pb::UNKNOWN,
            "the write may or may not be confirmed later: the master was lost before it replied",
            ASSENT_CAUSE_MASTER_LOST));
}

// Fails a request that no node can serve now or in the near future.
void Requests::refuse(PendingRequest& pending) {
    fail(pending, pb::NO_MAJORITY, to_cause(core_.availability().reason),
         refusal_prefix(pending.request) + describe(core_.availability().reason));
}

// The prefix for an outcome request must not say that nothing was done, because the write in
// question may have succeeded.
std::string Requests::refusal_prefix(const pb::Request& request) {
    if (request.has_outcome()) return "cannot query the outcome: ";
    // For reads and writes, the reply code already shows that the request had no effect.
    return request.has_write() || request.has_read() ? "" : "nothing was done: ";
}

void Requests::park(PendingRequest& pending) {
    release_work(pending);
    pending.stage = Stage::unrouted;
    parked_keys_.push_back(pending.key);
}

// Submits a write to the core, or queues it if too much work is in flight. A write of a few bytes
// can make every node read and store megabytes, and all later requests wait until it is applied.
// The master therefore proposes only a limited amount of such work at a time. Cheap writes are not
// throttled, unless they would overtake a throttled write from the same client.
void Requests::admit_or_throttle(PendingRequest& pending) {
    if (!pending.request.has_write() || pending.traits.is_renewal) return submit_to_core(pending);
    const uint64_t client = pending.request.client().random();
    const auto first_throttled = throttled_requests_.lower_bound({client, 0});
    const bool client_is_throttled =
        first_throttled != throttled_requests_.end() && first_throttled->first == client;
    const bool has_room =
        pending.traits.work == 0 || (throttled_requests_.empty() && can_admit_work());
    if (has_room && !client_is_throttled) return admit(pending);
    pending.stage = Stage::throttled;
    throttled_requests_.emplace(client, pending.key);
}

void Requests::admit(PendingRequest& pending) {
    pending.work = pending.traits.work;
    work_in_flight_ += pending.work;
    submit_to_core(pending);
}

// While the core refuses writes, throttling would only delay the refusal.
bool Requests::can_admit_work() const {
    return work_in_flight_ < kMaxWorkInFlight || core_.availability().refuses_requests;
}

// Admits throttled writes while there is room, in round-robin order among the clients. If this node
// is no longer the master, parks all of them instead.
void Requests::admit_throttled() {
    const bool is_master = core_.is_master();
    while (!abandoned_work_.empty() &&
           (!is_master || abandoned_work_.begin()->first <= core_.applied())) {
        work_in_flight_ -= abandoned_work_.begin()->second;
        abandoned_work_.erase(abandoned_work_.begin());
    }
    while (!throttled_requests_.empty() && (!is_master || can_admit_work())) {
        auto next = throttled_requests_.upper_bound({last_admitted_client_, UINT64_MAX});
        if (next == throttled_requests_.end()) next = throttled_requests_.begin();
        const auto [client, key] = *next;
        throttled_requests_.erase(next);
        last_admitted_client_ = client;
        PendingRequest& pending = pending_requests_.at(key);
        // The store may have changed while the write was waiting.
        if (const auto traits = driver_.inspect_write(pending.request.write().data()))
            pending.traits = *traits;
        if (is_master) {
            admit(pending);
        } else {
            park(pending);
        }
    }
}

// Removes a request from the throttle's accounting. A write that has timed out still counts toward
// the limit until it is applied, because a client could otherwise evade the limit by using short
// deadlines.
void Requests::release_work(PendingRequest& pending) {
    if (pending.stage == Stage::throttled)
        throttled_requests_.erase({pending.request.client().random(), pending.key});
    const uint64_t work = std::exchange(pending.work, 0);
    if (work && pending.is_expired) {
        abandoned_work_.emplace(pending.index ? pending.index : core_.durable(), work);
    } else {
        work_in_flight_ -= work;
    }
}

// Only renewals are relayed, so a peer that forwarded another write received it from the client.
std::optional<Stamp> Requests::make_stamp(const PendingRequest& pending) const {
    using enum ApplicationTraits::Stamps;
    const ApplicationTraits::Stamps stamps = driver_.traits().stamps;
    const bool is_wanted = stamps == all || pending.request.member() ||
                           (pending.request.stamp() && stamps == requested);
    if (!is_wanted) return std::nullopt;
    const bool is_forwarded = pending.origin.kind == Origin::Kind::peer;
    return Stamp{uint64_t(std::max<int64_t>(ports_.clock.wall_us(), 0)),
                 is_forwarded ? NodeId(uint32_t(pending.origin.id)) : options_.self,
                 0,
                 0,
                 pending.request.caller().principal(),
                 pending.request.caller().is_privileged(),
                 pending.request.pid(),
                 pending.request.member()};
}

void Requests::submit_to_core(PendingRequest& pending) {
    pending.stage = Stage::core;
    const Token token = pending.token();
    if (pending.request.has_write()) {
        if (const Reason stop = options_.explain_stopped_writes();
            stop && !pending.traits.is_renewal)
            return fail(pending, pb::BUSY, ASSENT_CAUSE_RESTORE_IN_PROGRESS, describe(stop));
        const bool frees_space =
            !core_.availability().can_write &&
            (driver_.traits().has_opaque_writes ? pending.request.may_use_disk_reserve()
                                                : pending.traits.may_use_disk_reserve);
        core_.post_write({token, client_of(pending.request.client()), pending.request.sequence(),
                          pending.request.first_unanswered(), pending.request.write().data(),
                          frees_space, pending.request.ordered(), pending.request.predecessor(),
                          pending.is_urgent(), make_stamp(pending)});
    } else if (pending.request.has_read() || pending.request.has_history_end()) {
        core_.post_read({token, pending.request.read().level() != pb::LEVEL_MASTER_LOCAL});
    } else if (pending.request.has_outcome()) {
        core_.post(event::QueryOutcome{token, client_of(pending.request.outcome().client()),
                                       pending.request.outcome().sequence()});
    } else if (const std::string& expected = pending.request.recover().cluster_id();
               !expected.empty() && expected != format_cluster_id(core_.cluster())) {
        finish(pending, pb::OTHER_ERROR,
               "nothing was done: this node's history has changed since the recovery was "
               "requested");
    } else {
        core_.post(make_operator_event(pending.request, token, ports_.clock.wall_ms()));
    }
}

// ---- Responses from the core

void Requests::on_core_response(const Response& response) {
    auto it = pending_requests_.find(response.token.value);
    if (it == pending_requests_.end() || it->second.stage != Stage::core) return;
    PendingRequest& pending = it->second;
    switch (response.kind) {
        case ResponseKind::confirmed:
            handle_confirmed(pending, response.index, response.epoch);
            return;
        case ResponseKind::client_expired: fail_expired_client_id(pending); return;
        case ResponseKind::sequence_reused:
            fail(pending, pb::BAD_REQUEST, ASSENT_CAUSE_SEQUENCE_REUSED,
                 fmt::format("nothing was done: sequence number {} was already used for another "
                             "write. Either two programs share one client ID, or the client was "
                             "restored from a backup. Request a new client ID",
                             pending.request.sequence()));
            return;
        case ResponseKind::cancelled:
            pending.index = response.index;
            pending.epoch = response.epoch;
            if (pending.request.member() && response.reason.empty())
                return fail(pending, pb::CANCELLED, ASSENT_CAUSE_MEMBERSHIP_ENDED,
                            "the write will never take effect, because its sender is no longer a "
                            "member or has abandoned the write");
            finish(pending, pb::CANCELLED,
                   response.reason.empty()
                       ? "the write will never take effect"
                       : "the write cannot be accepted by a majority of the applications: " +
                             response.reason,
                   response.reason,
                   response.reason.empty() ? ASSENT_CAUSE_CANCELLED : ASSENT_CAUSE_WRITE_REJECTED);
            return;
        case ResponseKind::read_ready:
            if (pending.request.has_history_end()) {
                // A new master may serve reads before it has decided all entries of earlier epochs.
                pending.index = std::max(response.index, core_.durable());
                return finish(pending, pb::DONE, "");
            }
            ++counters_.reads.master;
            if (is_barrier(pending.request))
                return start_barrier(pending, std::make_shared<pb::HistoryPoint>(
                                                  history_point(core_, response.index)));
            pending.stage = Stage::application;
            query(pending, response.index);
            if (pending.request.read().level() == pb::LEVEL_MASTERSHIP)
                driver_.allow_query_after_prepare(pending.token());
            return;
        case ResponseKind::done: finish(pending, pb::DONE, describe(response.detail)); return;
        case ResponseKind::needs_force:
            fail(pending, pb::NEEDS_FORCE, to_cause(response.detail), describe(response.detail));
            return;
        case ResponseKind::refused:
            if (response.detail)
                return fail(pending, pb::OTHER_ERROR, to_cause(response.detail),
                            "nothing was done: " + describe(response.detail));
            fail(pending, pb::OTHER_ERROR, ASSENT_CAUSE_HANDOVER_FAILED,
                 "that node cannot take over mastership: it is not a voter, is offline or not "
                 "responding, did not catch up in time, or lost the election; see 'assentctl "
                 "status'");
            return;
        case ResponseKind::busy:
            fail(pending, pb::BUSY,
                 response.detail ? to_cause(response.detail) : ASSENT_CAUSE_OVERLOADED,
                 refusal_prefix(pending.request) +
                     (response.detail ? describe(response.detail)
                                      : "too many writes are undecided") +
                     "; try again");
            return;
        case ResponseKind::out_of_order:
            fail(pending, pb::BUSY, ASSENT_CAUSE_WRITE_OUT_OF_ORDER,
                 "an earlier write from this client has not reached the master yet; try again");
            return;
        case ResponseKind::no_connections:
            fail(pending, pb::NO_MAJORITY, ASSENT_CAUSE_NO_PEER_CONNECTION,
                 "the write is too large for one corosync message, and the master is not "
                 "connected to a majority; see 'connections' in 'assentctl -g GROUP -o json "
                 "status'");
            return;
        case ResponseKind::no_majority:
            if (pending.is_expired) {
                fail_expired(pending, true);
            } else {
                refuse(pending);
            }
            return;
        // The entry was withdrawn on this node, but it may still be in the next master's ledger.
        case ResponseKind::unknown:
            if (pending.is_expired || pending.request.has_outcome()) {
                fail_expired(pending, false);
            } else {
                handle_lost_reply(pending);
            }
            return;
        case ResponseKind::not_master:
            if (pending.is_expired) {
                fail_expired(pending, true);
            } else {
                park(pending);
                if (core_.master() && !core_.is_master()) route(pending);
            }
            return;
    }
}

// Replies to a confirmed write with the application's result, once the entry has been applied on
// this node. If the result is known to be empty, replies immediately, which is safe because later
// reads are ordered after the write.
void Requests::handle_confirmed(PendingRequest& pending, Index index, Epoch epoch) {
    pending.index = index;
    pending.epoch = epoch;
    if (pending.traits.has_empty_result) return finish(pending, pb::DONE, "");
    if (index <= core_.applied()) {
        pending.stage = Stage::application;
        driver_.look_up_result(pending.token(), index);
        return;
    }
    pending.stage = Stage::applying;
    driver_.request_apply(index);
    by_index_.emplace_hint(by_index_.end(), index, pending.key);
}

// Fails a request whose client ID has expired. No master will accept another write from this
// client, and none can determine the outcome of its earlier writes.
void Requests::fail_expired_client_id(PendingRequest& pending) {
    pending.client_id_expired = true;
    if (pending.request.has_outcome()) {
        fail(pending, pb::UNKNOWN, ASSENT_CAUSE_CLIENT_ID_EXPIRED,
             "the outcome is not known: the write is older than the retained outcomes");
    } else {
        fail(pending, pb::BUSY, ASSENT_CAUSE_CLIENT_ID_EXPIRED,
             "the client ID has expired because it was unused for too long; retry with a new "
             "client ID");
    }
}

void Requests::on_applied(Index upto, const std::vector<AppliedResult>& results) {
    auto result = results.begin();
    while (!by_index_.empty() && by_index_.begin()->first <= upto) {
        auto [index, key] = *by_index_.begin();
        by_index_.erase(by_index_.begin());
        auto it = pending_requests_.find(key);
        if (it == pending_requests_.end()) continue;
        PendingRequest& pending = it->second;
        if (pending.stage == Stage::awaiting_index) {
            run_local_read(pending, upto);
        } else if (pending.stage == Stage::own_application) {
            finish(pending, *pending.held_reply);
        } else if (pending.stage == Stage::applying) {
            while (result != results.end() && result->index < index) ++result;
            if (result != results.end() && result->index == index && !result->is_lost) {
                handle_own_result(pending, result->result);
            } else {
                // The result is either empty or was lost in a crash. Only the driver knows which.
                pending.stage = Stage::application;
                driver_.look_up_result(pending.token(), index);
            }
        }
    }
    admit_throttled();
}

void Requests::on_application_response(uint64_t key, const Result<std::string>& response,
                                       Index applied) {
    auto it = pending_requests_.find(key);
    if (it == pending_requests_.end()) return;
    PendingRequest& pending = it->second;
    if (pending.request.has_read()) {
        pending.index = applied;
        if (is_outvoted() && (pending.is_nearest || is_read_for_master(pending.request))) {
            fail(pending, pb::BUSY, ASSENT_CAUSE_REPLICA_NOT_CURRENT, kOutvotedRefusal);
        } else if (response) {
            finish(pending, pb::DONE, "", *response);
        } else {
            fail(pending, pb::BAD_REQUEST, ASSENT_CAUSE_QUERY_REFUSED, response.error());
        }
    } else if (is_skipped(core_, {pending.index})) {
        fail_skipped_write(pending);
    } else if (response) {
        handle_own_result(pending, *response);
        admit_throttled();
    } else {
        request_result_from_next_node(pending);
    }
}

void Requests::on_query_interrupted(uint64_t key) {
    const auto found = pending_requests_.find(key);
    if (found == pending_requests_.end()) return;
    // libassent does not retry a read with either code. A watch continues after a timeout.
    fail(found->second, found->second.is_nearest ? pb::OTHER_ERROR : pb::TIMED_OUT,
         ASSENT_CAUSE_QUERY_INTERRUPTED,
         fmt::format("the application on {:node} exited while it was running this query. The "
                     "query was not sent to another node, because it may have caused the exit. "
                     "Check the application's log before you retry",
                     options_.self));
}

// ---- Replies

// Sends the reply to the client's session, the daemon or the forwarding node.
void Requests::deliver(const Origin& to, const pb::Reply& reply) {
    if (to.kind == Origin::Kind::client) return ports_.clients.reply(to.id, reply);
    if (to.kind == Origin::Kind::daemon) return options_.on_daemon_reply(reply);
    reply_to_peer(to, reply);
}

Requests::RequestTable::node_type Requests::drop(PendingRequest& pending) {
    release_work(pending);
    pending_bytes_ -= pending.bytes;
    return pending_requests_.extract(pending.key);
}

void Requests::update_statistics(const PendingRequest& pending, pb::Code code) {
    if (code == pb::UNKNOWN) ++counters_.unknown;
    if (code != pb::DONE || (!pending.request.has_write() && !pending.request.has_read())) return;
    const int64_t now_us = ports_.clock.raw_us();
    (pending.request.has_write() ? write_latencies_ : read_latencies_)
        .add(now_us - pending.arrival_us, now_us);
}

pb::Reply Requests::make_final_reply(const PendingRequest& pending, pb::Code code,
                                     const std::string& reason, uint32_t cause) const {
    pb::Reply message = make_reply(pending.request, code, reason, cause);
    message.set_index(pending.index.value);
    message.set_epoch(pending.epoch.value);
    message.set_client_id_expired(pending.client_id_expired);
    message.set_no_result(pending.is_result_unknown);
    if (pending.barrier_point && !pending.is_follower_read())
        *message.mutable_point() = *pending.barrier_point;
    if (pending.request.read().wants_point() && code == pb::DONE)
        *message.mutable_point() = with_cluster_id(core_, history_point(core_, pending.index));
    return message;
}

void Requests::finish(PendingRequest& pending, const pb::Reply& reply) {
    const auto dropped = drop(pending);
    update_statistics(pending, reply.code());
    deliver(pending.origin, reply);
}

void Requests::finish(PendingRequest& pending, pb::Code code, const std::string& reason,
                      const std::string& result, uint32_t cause) {
    pb::Reply reply = make_final_reply(pending, code, reason, cause);
    if (!result.empty()) reply.set_result(result);
    finish(pending, reply);
}

// ---- Timeouts and retries

void Requests::expire(PendingRequest& pending) {
    if (pending.is_expired && pending.stage == Stage::core) return;
    pending.is_expired = true;
    switch (pending.stage) {
        case Stage::core:
            // Only the core knows whether the write was proposed, so its response completes the
            // request.
            core_.post(event::AbandonRequest{pending.token()});
            return;
        case Stage::unrouted:
        case Stage::throttled:
        case Stage::awaiting_index: fail_expired(pending, !may_have_changed_group(pending)); return;
        case Stage::application:
        case Stage::peer:
        case Stage::read_index:
        case Stage::agreement:
        case Stage::own_application:
        case Stage::applying: fail_expired(pending, false); return;
    }
}

void Requests::fail_expired(PendingRequest& pending, bool has_no_effect) {
    const Explanation explanation = explain_timeout(pending, has_no_effect);
    if (pending.stage == Stage::application) driver_.forget(pending.token());
    if (explanation.code == pb::NOT_ACKNOWLEDGED)
        return fail_without_agreement(pending, explanation);
    if (explanation.confirmed_index) {
        pending.index = explanation.confirmed_index;
        pending.is_result_unknown = true;
    }
    fail(pending, explanation.code, explanation.cause, explanation.reason);
}

// Calls `fn` for the requests in arrival order, which is also the core's order. Each key is looked
// up again, because a reply may close a session and thereby remove other requests.
template <typename Fn> void Requests::for_each_pending(std::vector<uint64_t> keys, const Fn& fn) {
    std::sort(keys.begin(), keys.end());
    for (uint64_t key : keys) {
        if (const auto it = pending_requests_.find(key); it != pending_requests_.end())
            fn(it->second);
    }
}

void Requests::retry_unrouted() {
    admit_throttled();
    for_each_pending(std::exchange(parked_keys_, {}), [this](PendingRequest& pending) {
        if (pending.stage == Stage::unrouted) route(pending);
    });
}

void Requests::retry_forwarded_to(NodeId node) {
    std::vector<uint64_t> keys;
    for (const auto& [key, pending] : pending_requests_) {
        if (pending.is_waiting_for_peer() && pending.peer == node) keys.push_back(key);
    }
    for_each_pending(std::move(keys), [this](PendingRequest& pending) {
        // Ask the same node again, because it has not responded yet.
        if (pending.result_node) pending.result_node = NodeId(pending.result_node.value - 1);
        handle_lost_reply(pending);
    });
    retry_unrouted();
}

// A write that has already been submitted or forwarded continues, because its client may query the
// outcome later. The session's other requests are dropped, unless the core is processing them.
void Requests::on_session_closed(uint64_t session) {
    for (auto it = pending_requests_.begin(), next = it; it != pending_requests_.end(); it = next) {
        next = std::next(it);
        PendingRequest& pending = it->second;
        const bool can_drop = pending.request.has_read() ? pending.stage != Stage::core
                                                         : pending.stage == Stage::unrouted ||
                                                               pending.stage == Stage::throttled;
        if (pending.origin.kind != Origin::Kind::client || pending.origin.id != session ||
            !can_drop)
            continue;
        if (pending.stage == Stage::application) driver_.forget(pending.token());
        drop(pending);
    }
}

bool Requests::has_pending_writes(uint64_t session) const {
    return std::ranges::any_of(pending_requests_, [session](const auto& item) {
        const PendingRequest& pending = item.second;
        return pending.origin.kind == Origin::Kind::client && pending.origin.id == session &&
               pending.request.has_write() && !pending.index;
    });
}

// Returns whether the request is waiting for the local application and could be served by the
// master's application instead. This includes the result of a confirmed write.
bool Requests::can_master_serve(const PendingRequest& pending) const {
    if (pending.stage != Stage::applying && pending.stage != Stage::application) return false;
    if (!pending.request.has_read()) return true;
    return is_read_for_master(pending.request) && !driver_.is_running_query(pending.token());
}

// Returns whether a read with LEVEL_NEAREST waits for an application or a node that has failed.
bool Requests::is_stranded_nearest_read(const PendingRequest& pending) const {
    if (!pending.is_nearest ||
        (pending.stage != Stage::application && pending.stage != Stage::awaiting_index))
        return false;
    const bool can_master_help = !core_.is_application_healthy() && !core_.is_master();
    const bool is_cut_off = core_.availability().refuses_requests && !core_.master();
    return (can_master_help || is_cut_off) && !driver_.is_running_query(pending.token());
}

bool Requests::has_exhausted_masters(const PendingRequest& pending, NodeId master) {
    return pending.request.has_read() && pending.last_master != master &&
           pending.masters_tried == kMaxMastersPerRead;
}

void Requests::record_master_attempt(PendingRequest& pending, NodeId master) {
    if (std::exchange(pending.last_master, master) != master) ++pending.masters_tried;
}

void Requests::fail_exhausted_read(PendingRequest& pending) {
    fail(pending, pb::TIMED_OUT, ASSENT_CAUSE_MASTER_LOST,
         fmt::format("the read was sent to {} masters, and each lost mastership before replying: "
                     "the read may be causing the application to crash or hang",
                     kMaxMastersPerRead));
}

// A request that can still be refused expires early, because only a reply that arrives in time
// shows the client that the request had no effect.
int64_t Requests::expiry_us_of(const PendingRequest& pending) {
    // Likewise, only the reply has the result of a write that too few applications have applied.
    if (pending.stage == Stage::agreement) return pending.deadline_us - kTickUs;
    const bool can_be_refused =
        pending.stage == Stage::throttled ||
        (pending.stage == Stage::unrouted && !may_have_changed_group(pending));
    return pending.deadline_us -
           (can_be_refused ? int64_t(pending.request.refusal_margin_ms()) * 1000 : 0);
}

void Requests::tick() {
    const int64_t now_us = ports_.clock.raw_us();
    retry_unrouted();
    std::vector<uint64_t> expired;
    std::vector<uint64_t> unanswered;
    std::vector<uint64_t> unexplained;
    std::vector<uint64_t> stranded;
    const NodeId master = core_.master();
    const bool should_use_master =
        master && master != options_.self && !core_.is_application_healthy();
    for (auto& [key, pending] : pending_requests_) {
        maybe_send_running_notice(pending, now_us);
        const bool overdue = is_overdue(pending, master, now_us);
        if (overdue && pending.relayed) unresponsive_relay_ = pending.peer;
        if (now_us >= expiry_us_of(pending)) {
            expired.push_back(key);
        } else if (overdue || (should_use_master && can_master_serve(pending)) ||
                   is_stranded_nearest_read(pending) || is_stranded_renewal(pending) ||
                   is_agreed_without_own_result(pending, now_us)) {
            unanswered.push_back(key);
        } else if (pending.stage == Stage::agreement && pending.request.has_write() && !master) {
            stranded.push_back(key);
        } else if (is_wait_notice_due(pending, now_us)) {
            unexplained.push_back(key);
        }
    }
    for_each_pending(std::move(unexplained),
                     [this](PendingRequest& pending) { send_wait_notice(pending); });
    for_each_pending(std::move(unanswered), [this](PendingRequest& pending) {
        if (pending.stage == Stage::application) driver_.forget(pending.token());
        if (pending.stage == Stage::core) core_.post(event::AbandonRequest{pending.token()});
        handle_lost_reply(pending);
    });
    for_each_pending(std::move(stranded),
                     [this](PendingRequest& pending) { abandon_agreement(pending); });
    // A report may have been lost if the oldest write has waited since the previous tick.
    const Index oldest = awaiting_agreement_.empty() ? Index() : awaiting_agreement_.begin()->first;
    if (std::exchange(oldest_awaited_index_, oldest) == oldest && oldest)
        options_.agreement->request_reports(oldest);
    for_each_pending(std::move(expired), [this](PendingRequest& pending) { expire(pending); });
    std::erase_if(read_index_waiters_,
                  [this](uint64_t key) { return !find_read_index_waiter(key); });
    // Clean up by_index_. A read that expires while it is waiting for a far-off index leaves a
    // stale entry behind.
    if (by_index_.size() > 2 * pending_requests_.size() + kMaxStaleIndexEntries) {
        std::erase_if(by_index_, [this](const auto& item) {
            return !pending_requests_.contains(item.second);
        });
    }
}

}  // namespace assent
