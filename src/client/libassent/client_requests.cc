#include "client/libassent/client_requests.h"

#include <algorithm>
#include <utility>

#include "common/codec/request_kinds.h"
#include "common/status/causes.h"

namespace assent::lib {

namespace {

using std::chrono::milliseconds;

// Requests are queued on the session only while its output is smaller than this, because a request
// that has not been sent can still fail with a definite result.
constexpr size_t kMaxSessionOutputBytes = 256u << 10;
// The daemon's deadline is this much earlier than the client's, so that the reply usually arrives
// in time. If the reply is late, the latest wait notice replaces it.
constexpr milliseconds kReplyMargin{20};
// Only the reply can show that a request had no effect. For a request that can change the group, a
// tenth of the timeout, up to this maximum, is therefore reserved for a refusal to arrive.
constexpr milliseconds kMaxRefusalMargin{250};
constexpr milliseconds kMaxRetryDelay{500};
constexpr milliseconds kMinRetryTime{100};
constexpr milliseconds kFailoverGrace{200};
// A read with LEVEL_NEAREST has a long timeout, because the application may park it. It is retried
// only for this time, so that a watcher learns of an outage promptly.
constexpr milliseconds kMaxWatchOutage{3'000};
// How long the client stays with one server after all servers have been unavailable.
constexpr milliseconds kFailoverPause{5'000};
// The idle time after which a client ID is replaced. An ID cannot be evicted sooner, because that
// would require writes from 65,536 other clients within this time.
constexpr milliseconds kClientIdIdleTime{1'000};
// The minimum interval between two searches of all requests for approaching deadlines.
constexpr milliseconds kTimerHorizon{250};
constexpr size_t kMaxSpareNodes = 256;

std::string describe_unknown_outcome(const pb::Request& request, const std::string& reason) {
    if (!request.has_write()) return "the operation may or may not take effect later: " + reason;
    return "the write may or may not be confirmed later; the last attempt reported: " + reason;
}

// Returns whether the daemon cannot reach a master or a majority.
bool is_unavailable(pb::Code code) {
    return code == pb::NO_MAJORITY || code == pb::NO_MASTER || code == pb::NOT_REACHABLE;
}

// Returns whether only a master can answer the request.
bool requires_master(const pb::Request& request) {
    const pb::ReadLevel level = request.read().level();
    return request.has_write() || request.has_outcome() ||
           (request.has_read() && level != pb::LEVEL_LOCAL && level != pb::LEVEL_APPLIED_AFTER);
}

// Returns whether the attempt definitely had no effect and a retry would fail too.
bool is_permanent_refusal(pb::Code code) {
    return code == pb::USAGE || code == pb::BAD_REQUEST || code == pb::NOT_PERMITTED;
}

size_t payload_size(const pb::Request& request) {
    return request.write().data().size() + request.read().query().size();
}

// A second move could select an unintended master, and a second history would disturb the clients
// of the application again.
bool is_repeatable(const pb::Request& request) {
    return !request.has_move_master() && !request.has_new_history();
}

// Returns whether the reply to a write states that the write is confirmed.
bool is_confirmation(const pb::Reply& reply) {
    return reply.code() == pb::DONE || reply.code() == pb::NOT_ACKNOWLEDGED ||
           (reply.code() == pb::UNKNOWN && reply.index() != 0);
}

// Adds the reply to an AckRequest to the reply to its confirmed write.
void add_receipts(pb::Reply& written, pb::Reply&& acks) {
    const bool has_failed = written.code() == pb::NOT_ACKNOWLEDGED;
    if (!has_failed || acks.code() == pb::NOT_ACKNOWLEDGED)
        written.mutable_receipts()->Swap(acks.mutable_receipts());
    if (acks.code() == pb::DONE || written.cause() == ASSENT_CAUSE_RESULTS_DIFFER) return;
    if (has_failed && acks.code() != pb::NOT_ACKNOWLEDGED) return;
    written.set_code(pb::NOT_ACKNOWLEDGED);
    written.clear_cause();
    written.clear_no_result();
    written.set_reason(acks.code() == pb::NOT_ACKNOWLEDGED
                           ? acks.reason()
                           : "the write is confirmed, but its acknowledgements are unknown: " +
                                 acks.reason());
}

}  // namespace

bool is_transient(pb::Code code) {
    return code == pb::BUSY || code == pb::NO_MAJORITY || code == pb::NO_MASTER ||
           code == pb::TIMED_OUT || code == pb::NOT_REACHABLE;
}

cs_error_t to_cs_error(pb::Code code) {
    switch (code) {
        case pb::DONE: return CS_OK;
        case pb::USAGE:
        case pb::BAD_REQUEST: return CS_ERR_INVALID_PARAM;
        case pb::NOT_PERMITTED: return CS_ERR_ACCESS;
        case pb::CANCELLED: return CS_ERR_FAILED_OPERATION;
        case pb::COMPARE_FAILED: return CS_ERR_EXIST;
        case pb::NOT_ACKNOWLEDGED:
        case pb::UNKNOWN: return CS_ERR_TIMEOUT;
        default: return is_transient(code) ? CS_ERR_TIMEOUT : CS_ERR_LIBRARY;
    }
}

ClientRequests::ClientRequests(Reactor& reactor, DaemonSession& session, Policy rules,
                               std::function<void()> writable)
    : reactor_(reactor), session_(session), rules_(rules), on_writable_(std::move(writable)) {}

// ---- Submitting

bool ClientRequests::admit(const pb::Request& request, bool is_blocking) {
    const size_t used_slots = (is_blocking ? count_pending() : outstanding()) +
                              (request.has_awaited_acks() ? ack_wait_count_ : 0);
    // A request that exceeds the byte limit on its own is admitted if no other payload is queued.
    const bool has_room = used_slots < rules_.outstanding &&
                          (bytes_ == 0 || bytes_ + payload_size(request) <= rules_.bytes);
    if (!has_room) is_writable_armed_ = true;
    return has_room;
}

uint64_t ClientRequests::submit(pb::Request&& request, Time deadline, CompletionFn done,
                                AllowRetry repeat) {
    if (request.has_awaited_acks()) done = await_acks(request, deadline, std::move(done));
    const uint64_t id = next_request_id();
    Pending& pending = add_pending(id);
    pending.request = std::move(request);
    pending.request.set_id(id);
    if (pending.request.group().empty()) pending.request.set_group(session_.group());
    pending.deadline = deadline;
    pending.done = std::move(done);
    pending.repeat = repeat;
    // The caller chose the write's ID, so an earlier incarnation of the caller may have sent it.
    if (pending.request.sequence() != 0) {
        pending.client_id = std::make_shared<ClientIdState>();
        pending.client_id->unanswered_sequences = {
            std::min(pending.request.first_unanswered(), pending.request.sequence())};
        pending.may_have_taken_effect = true;
    }
    if (pending.request.ordered())
        ordered_writes_.emplace_hint(ordered_writes_.end(), id, &pending);
    bytes_ += payload_size(pending.request);
    if (pending.request.has_lock_wait()) ++claim_waiter_count_;
    if (pending.request.has_acks()) ++ack_wait_count_;
    if (repeat == AllowRetry::beyond_deadline && deadline != kNever)
        timers_.emplace(pending.report_at = std::exchange(pending.deadline, kNever), id);
    track_deadline(id, pending.deadline);
    reactor_.wake_at(deadline);
    if (!session_.up()) start_outage_timer(id, pending, Clock::now());
    send_queue_.push_back(id);
    return id;
}

ClientRequests::Pending& ClientRequests::add_pending(uint64_t id) {
    if (spare_nodes_.empty()) return table_.try_emplace(table_.end(), id)->second;
    Table::node_type node = std::move(spare_nodes_.back());
    spare_nodes_.pop_back();
    node.key() = id;
    return table_.insert(table_.end(), std::move(node))->second;
}

void ClientRequests::remove_pending(Table::iterator it) {
    Table::node_type node = table_.extract(it);
    if (table_.empty()) first_distant_deadline_ = kNever;
    if (spare_nodes_.size() == kMaxSpareNodes) return;
    std::destroy_at(&node.mapped());
    new (&node.mapped()) Pending;
    spare_nodes_.push_back(std::move(node));
}

// The wait is a request of its own, so that it holds back none of the later writes.
ClientRequests::CompletionFn ClientRequests::await_acks(pb::Request& write, Time deadline,
                                                        CompletionFn done) {
    pb::Request wait;
    wait.set_group(write.group());
    *wait.mutable_acks() = write.awaited_acks();
    return [this, wait, deadline, done = std::move(done)](pb::Reply&& written) mutable {
        if (!done) return;
        const bool has_receipts =
            wait.acks().scope() == pb::AckRequest::MAJORITY && !written.receipts().empty();
        if (!is_confirmation(written) || has_receipts) return done(std::move(written));
        wait.mutable_acks()->set_index(written.index());
        wait.mutable_acks()->set_epoch(written.epoch());
        // Even after a late confirmation, the daemon needs a moment to name the missing nodes.
        submit(std::move(wait), std::max(deadline, Clock::now() + kMinRetryTime),
               [written = std::move(written), done = std::move(done)](pb::Reply&& acks) mutable {
                   add_receipts(written, std::move(acks));
                   done(std::move(written));
               });
    };
}

void ClientRequests::submit_urgent(pb::Request&& request, Time deadline, CompletionFn done) {
    const uint64_t id = submit(std::move(request), deadline, std::move(done));
    table_.at(id).urgent = true;
    send_queue_.pop_back();
    send_queue_.push_front(id);
}

// ---- Sending

void ClientRequests::enqueue(uint64_t id, const Pending& pending) {
    if (pending.urgent)
        send_queue_.push_front(id);
    else
        send_queue_.push_back(id);
}

bool ClientRequests::has_room_to_send() const {
    return session_.up() && session_.out().bytes() < kMaxSessionOutputBytes;
}

void ClientRequests::send_queued(Time now) {
    while (has_room_to_send() && !send_queue_.empty()) {
        const uint64_t id = send_queue_.front();
        send_queue_.pop_front();
        const auto it = table_.find(id);
        if (it == table_.end() || it->second.is_in_flight) continue;
        if (it->second.request.ordered())
            send_ordered(id, now);
        else if (it->second.request.has_write() && !it->second.client_id &&
                 !ensure_client_id(*client_id_, now))
            awaiting_client_id_.push_back(id);
        else
            send(id, it->second, now);
    }
    send_ordered(UINT64_MAX, now);
}

// Sends ordered writes in the order of submission, without waiting for replies. Stops at the first
// one that cannot be sent yet, because the master would refuse all that follow.
void ClientRequests::send_ordered(uint64_t upto_id, Time now) {
    for (auto it = ordered_writes_.lower_bound(next_ordered_id_);
         it != ordered_writes_.end() && it->first <= upto_id; ++it) {
        Pending& pending = *it->second;
        const Pending* previous = it == ordered_writes_.begin() ? nullptr : std::prev(it)->second;
        if (pending.is_in_flight) {
            // The predecessor was resent after this write, so the master may be about to refuse it.
            if (previous && previous->attempt > pending.attempt) return;
        } else {
            if (!has_room_to_send() || pending.retry_at != kNever) return;
            if (pending.client_id && pending.client_id->is_evicted &&
                !pending.may_have_taken_effect)
                discard_write_id(pending);
            if (!pending.client_id && !ensure_client_id(*ordered_client_id_, now)) return;
            // The master orders writes only within one client ID.
            if (previous &&
                previous->client_id != (pending.client_id ? pending.client_id : ordered_client_id_))
                return;
            const uint64_t predecessor = previous ? previous->request.sequence() : 0;
            pending.request.set_predecessor(
                pending.client_id && predecessor >= pending.request.sequence() ? 0 : predecessor);
            send(it->first, pending, now);
            if (!pending.is_in_flight) return;
        }
        next_ordered_id_ = it->first + 1;
    }
}

const std::shared_ptr<ClientRequests::ClientIdState>& ClientRequests::current_client_id(
    const Pending& pending) const {
    return pending.request.ordered() ? ordered_client_id_ : client_id_;
}

// Returns whether the next write can use this client ID. If not, requests a new ID as soon as the
// current one can be replaced. The daemon responds to that request immediately.
bool ClientRequests::ensure_client_id(ClientIdState& client_id, Time now) {
    if (client_id.unanswered_sequences.empty() && now - client_id.last_used > kClientIdIdleTime)
        client_id.is_stale = true;
    if (!client_id.is_stale || client_id.has_unfenced_write()) return true;
    if (can_replace(client_id)) request_client_id();
    return false;
}

// Returns whether the client ID can be replaced safely. That is the case if none of its ordered
// writes could take effect after a future write.
bool ClientRequests::can_replace(const ClientIdState& client_id) const {
    const bool has_pending =
        !ordered_writes_.empty() && ordered_writes_.begin()->second->client_id.get() == &client_id;
    return client_id.is_evicted || (!has_pending && !client_id.has_unfenced_write());
}

// Replaces `client_id`, which is either client_id_ or ordered_client_id_. Both may be derived from
// the same `client`.
void ClientRequests::replace_client_id(std::shared_ptr<ClientIdState>& client_id,
                                       const pb::ClientIdentity& client, Time now) {
    client_id = std::make_shared<ClientIdState>();
    client_id->client = client;
    client_id->last_used = now;
    // Derive a separate ID for unordered writes. Negating the random part never yields 0, and it
    // changes every value except 2^63.
    if (rules_.has_ordered_writes && &client_id == &client_id_)
        client_id->client.set_random(0 - client.random());
}

void ClientRequests::assign_write_id(Pending& pending) {
    if (!pending.client_id) {
        pending.client_id = current_client_id(pending);
        *pending.request.mutable_client() = pending.client_id->client;
        pending.request.set_sequence(++pending.client_id->last_sequence);
        pending.client_id->unanswered_sequences.push_back(pending.request.sequence());
    }
    pending.request.set_first_unanswered(*pending.client_id->unanswered_sequences.begin());
}

void ClientRequests::ClientIdState::mark_answered(uint64_t sequence) {
    std::deque<uint64_t>& sequences = unanswered_sequences;
    if (!sequences.empty() && sequences.front() == sequence) return sequences.pop_front();
    const auto [first, last] = std::equal_range(sequences.begin(), sequences.end(), sequence);
    sequences.erase(first, last);
}

// Clears the ID of a write whose client ID has been evicted. Call this only if no master can have
// received the write.
void ClientRequests::discard_write_id(Pending& pending) {
    pending.client_id->mark_answered(pending.request.sequence());
    pending.client_id->is_stale = pending.client_id->is_evicted = true;
    pending.client_id.reset();
}

void ClientRequests::send(uint64_t id, Pending& pending, Time now) {
    const auto remaining = std::chrono::duration_cast<milliseconds>(pending.deadline - now);
    if (remaining.count() <= 0) return;  // The next tick() expires the request.
    if (pending.request.has_write()) assign_write_id(pending);
    // A lease renewal uses all of its time, because its holder needs no definite refusal.
    if (pending.attempt == 0 && can_change_group(pending.request) && !pending.urgent)
        pending.refusal_margin = std::min(kMaxRefusalMargin, remaining / 10);
    pending.request.set_refusal_margin_ms(
        pending.may_have_taken_effect ? 0 : uint32_t(pending.refusal_margin.count()));
    const auto margin = std::min(kReplyMargin, remaining / 4);
    pending.request.set_deadline_ms(uint64_t(std::max<int64_t>((remaining - margin).count(), 1)));
    pending.request.set_wants_wait_notices(true);
    // A write that may have taken effect does not fail fast, because its outcome is still needed.
    pending.request.set_fail_fast(rules_.fail_fast && !pending.may_have_taken_effect);
    session_.push(pending.request);
    pending.is_in_flight = true;
    pending.wait_notice.reset();
    pending.attempt = ++last_attempt_;
    pending.end_offset = session_.out().pushed();
    if (pending.retry_at != kNever) timers_.erase({pending.retry_at, id});
    pending.retry_at = kNever;
}

// ---- Session events

bool ClientRequests::on_up(const pb::HelloReply& hello, Time now) {
    const assent_cluster_id_t cluster{hello.cluster_high(), hello.cluster_low()};
    const bool knows_cluster = cluster_.high || cluster_.low;
    const bool reports_cluster = cluster.high || cluster.low;
    // The daemon names its node even if the group is closed.
    if (hello.node()) node_ = hello.node();
    if (hello.client().random() == 0 && !session_.group().empty()) {
        session_.fail(pb::NO_MAJORITY, hello.cause(),
                      "the daemon has not joined its cluster yet: " + hello.reason());
        return false;
    }
    if (knows_cluster && !reports_cluster) {
        session_.fail(
            pb::NO_MAJORITY,
            "the daemon's ledger is empty, and the daemon has not rejoined its cluster yet");
        return false;
    }
    groups_.assign(hello.groups().begin(), hello.groups().end());
    ++connect_count_;
    if (knows_cluster && (cluster.high != cluster_.high || cluster.low != cluster_.low))
        handle_cluster_change("the daemon now belongs to a different cluster");
    if (reports_cluster) cluster_ = cluster;
    for (std::shared_ptr<ClientIdState>* client_id : {&client_id_, &ordered_client_id_}) {
        if (!*client_id ||
            (((*client_id)->is_stale || (*client_id)->unanswered_sequences.empty()) &&
             can_replace(**client_id)))
            replace_client_id(*client_id, hello.client(), now);
    }
    send_queue_.clear();
    awaiting_client_id_.clear();
    for (auto& [id, pending] : table_) {
        if (pending.retry_at == kNever) enqueue(id, pending);
    }
    // The next flush sends the queued requests. The watches are restarted first, so that they
    // observe these writes.
    return true;
}

// Discards the client IDs. Writes that a master of the old cluster may have received end as
// UNKNOWN, because they must not be repeated in the new cluster.
void ClientRequests::handle_cluster_change(const std::string& reason) {
    client_id_.reset();
    ordered_client_id_.reset();
    for (auto it = table_.begin(); it != table_.end();) {
        const auto current = it++;
        Pending& pending = current->second;
        if (!pending.client_id && !pending.request.has_acks()) continue;
        if (pending.may_have_taken_effect || pending.request.has_acks()) {
            pending.confirmation.reset();
            pb::Reply reply;
            reply.set_code(pb::UNKNOWN);
            if (pending.repeat == AllowRetry::beyond_deadline)
                reply.set_cause(ASSENT_CAUSE_MEMBERSHIP_ENDED);
            reply.set_reason(reason);
            finish(current, std::move(reply));
        } else {
            pending.client_id.reset();
        }
    }
}

void ClientRequests::on_down(bool is_permanent) {
    send_queue_.clear();
    awaiting_client_id_.clear();
    client_id_request_ = next_ordered_id_ = 0;
    for (auto it = table_.begin(); it != table_.end();) {
        const auto current = it++;
        Pending& pending = current->second;
        const bool sent = std::exchange(pending.is_in_flight, false);
        // The daemon cannot have processed a request that was not sent completely.
        if (sent && can_change_group(pending.request) &&
            session_.out().written() >= pending.end_offset)
            pending.may_have_taken_effect = true;
        start_outage_timer(current->first, pending, Clock::now());
        if (!sent && !is_permanent) continue;
        // Prefer an earlier reply from the daemon, because it is more specific than a lost session.
        if (pending.code == pb::DONE || is_permanent) {
            pending.code = session_.code();
            pending.cause = session_.cause();
            pending.reason = session_.reason();
        }
        const bool must_not_repeat =
            pending.repeat == AllowRetry::no || !is_repeatable(pending.request);
        // A write that a master may have received waits for its deadline, because the group may
        // become available again.
        if ((sent && must_not_repeat) || (is_permanent && !pending.may_have_taken_effect))
            expire(current);
    }
}

void ClientRequests::on_reply(pb::Reply&& reply, Time now) {
    if (reply.id() == client_id_request_ && client_id_request_ != 0) {
        client_id_request_ = 0;
        const bool was_issued = reply.code() == pb::DONE && reply.client().random() != 0;
        for (std::shared_ptr<ClientIdState>* client_id : {&client_id_, &ordered_client_id_}) {
            if (!(*client_id)->is_stale || !can_replace(**client_id)) continue;
            if (was_issued) replace_client_id(*client_id, reply.client(), now);
            // If no new client ID was issued, the old one remains in use.
            (*client_id)->last_used = now;
            (*client_id)->is_stale = (*client_id)->is_evicted = false;
        }
        send_queue_.insert(send_queue_.begin(), awaiting_client_id_.begin(),
                           awaiting_client_id_.end());
        awaiting_client_id_.clear();
        return;
    }
    const auto it = table_.find(reply.id());
    if (it == table_.end() || !it->second.is_in_flight) return;  // The request has expired.
    Pending& pending = it->second;
    pending.is_in_flight = false;
    if (pending.client_id) pending.client_id->last_used = now;
    const bool undecided =
        pending.request.has_write() && reply.code() == pb::UNKNOWN && reply.index() == 0;
    const bool is_newly_undecided =
        undecided && !std::exchange(pending.may_have_taken_effect, true);
    if (reply.client_id_expired() && reply.code() == pb::BUSY && pending.client_id &&
        !pending.may_have_taken_effect)
        discard_write_id(pending);
    if (should_retry(pending, reply, now)) {
        pending.code = reply.code();
        pending.cause = reply.cause();
        pending.reason = reply.reason();
        if (pending.request.ordered()) next_ordered_id_ = std::min(next_ordered_id_, it->first);
        // Resend immediately, because the daemon holds the write until there is a master again.
        if (is_newly_undecided) return enqueue(it->first, pending);
        schedule_retry(it->first, pending, now);
        start_outage_timer(it->first, pending, now);
        return fail_over_if_unavailable(reply, now);
    }
    if (reply.code() == pb::DONE && requires_master(pending.request)) {
        unavailable_servers_ = 0;
        unavailable_since_ = next_failover_at_ = Time();
    }
    const bool is_final =
        is_confirmation(reply) || reply.code() == pb::CANCELLED || reply.code() == pb::UNKNOWN;
    const bool had_no_effect = !pending.may_have_taken_effect &&
                               (is_transient(reply.code()) || is_permanent_refusal(reply.code()));
    if (pending.request.has_write() && !is_final && !had_no_effect) {
        // An earlier attempt may have reached a master, or this library does not know the reply
        // code.
        reply.set_code(pb::UNKNOWN);
        reply.set_reason(describe_unknown_outcome(pending.request, reply.reason()));
        reply.clear_index();
    }
    finish(it, std::move(reply));
}

void ClientRequests::on_wait_notice(pb::Reply&& notice) {
    const auto it = table_.find(notice.id());
    if (it == table_.end() || !it->second.is_in_flight) return;
    if (!is_valid_wait_notice(notice, it->second.request)) return;
    if (notice.code() == pb::NOT_ACKNOWLEDGED && it->second.request.has_write())
        it->second.confirmation = std::make_unique<pb::Reply>(notice);
    it->second.wait_notice = std::make_unique<pb::Reply>(std::move(notice));
}

// Returns whether to switch to another server, which may be able to reach the master. Updates the
// failover timers.
bool ClientRequests::should_try_other_server(pb::Code code, Time now) {
    if (!is_unavailable(code) || session_.server_count() < 2) return false;
    if (unavailable_since_ == Time()) unavailable_since_ = now;
    if (unavailable_servers_ + 1 < session_.server_count()) return true;
    if (next_failover_at_ == Time())
        next_failover_at_ = now + kFailoverPause;  // All servers are unavailable.
    if (now < next_failover_at_) return false;
    unavailable_servers_ = 0;
    next_failover_at_ = Time();
    return true;
}

// Switches to the next server if the current one is unavailable. Requests in flight get a short
// grace period, and are then resent to the next server with the same IDs.
void ClientRequests::fail_over_if_unavailable(const pb::Reply& reply, Time now) {
    if (should_try_other_server(reply.code(), now))
        fail_over(reply, now - unavailable_since_ < kFailoverGrace);
}

void ClientRequests::fail_over(const pb::Reply& reply, bool in_grace_period) {
    const auto delays_failover = [in_grace_period](const auto& item) {
        const Pending& pending = item.second;
        return pending.is_in_flight && (in_grace_period || pending.repeat == AllowRetry::no ||
                                        !is_repeatable(pending.request));
    };
    if (std::any_of(table_.begin(), table_.end(), delays_failover)) return;
    unavailable_since_ = Time();
    ++unavailable_servers_;
    for (auto& [id, pending] : table_) {
        if (pending.retry_at == kNever) continue;
        timers_.erase({pending.retry_at, id});
        pending.retry_at = kNever;  // The next session sends the request immediately.
    }
    session_.fail_over(reply.code(), reply.reason());
}

std::pair<pb::Code, std::string> ClientRequests::find_last_failure(uint64_t id) const {
    const auto found = table_.find(id);
    if (found == table_.end()) return {pb::DONE, {}};
    return {found->second.code, found->second.reason};
}

bool ClientRequests::should_retry(const Pending& pending, const pb::Reply& reply, Time now) {
    if (reply.client_id_expired() && pending.may_have_taken_effect)
        return false;  // No master can know the outcome.
    if (pending.request.has_write() && reply.code() == pb::UNKNOWN) return reply.index() == 0;
    if (pending.repeat == AllowRetry::no) return false;
    // Do not retry a read that the daemon timed out. Either its deadline has passed, or the query
    // may be what crashes the applications.
    if (pending.request.has_read() && reply.code() == pb::TIMED_OUT) return false;
    const bool should_fail_fast = (rules_.fail_if_no_majority && reply.code() == pb::NO_MAJORITY) ||
                                  (rules_.fail_fast && is_unavailable(reply.code()));
    if (should_fail_fast && !pending.may_have_taken_effect &&
        !should_try_other_server(reply.code(), now))
        return false;
    return is_transient(reply.code());
}

void ClientRequests::schedule_retry(uint64_t id, Pending& pending, Time now) {
    pending.retry_at = now + pending.backoff;
    // A retry just before the deadline would probably time out, and thereby turn a definite refusal
    // into an unknown outcome. Schedule it after the deadline, so that the refusal is reported.
    const bool is_too_late = pending.deadline - pending.retry_at <
                             pending.refusal_margin + std::min(pending.backoff, kMinRetryTime);
    if (is_too_late && !pending.may_have_taken_effect)
        pending.retry_at = pending.deadline + pending.backoff;
    pending.backoff = std::min(2 * pending.backoff, kMaxRetryDelay);
    timers_.emplace(pending.retry_at, id);
    reactor_.wake_at(pending.retry_at);
}

void ClientRequests::start_outage_timer(uint64_t id, Pending& pending, Time now) {
    if (pending.request.read().level() != pb::LEVEL_NEAREST || pending.outage_deadline != kNever)
        return;
    pending.outage_deadline = now + kMaxWatchOutage;
    timers_.emplace(pending.outage_deadline, id);
    reactor_.wake_at(pending.outage_deadline);
}

// ---- Finishing

void ClientRequests::discard_pending() {
    while (!table_.empty()) {
        Pending& pending = table_.begin()->second;
        pending.code = pb::CANCELLED;
        pending.cause = ASSENT_CAUSE_MEMBERSHIP_ENDED;
        pending.reason = "the sender was removed from the group";
        if (pending.request.has_write()) pending.wait_notice.reset();
        expire(table_.begin());
    }
}

void ClientRequests::report_overdue(Pending& pending) {
    pb::Reply reply;
    reply.set_code(pb::UNKNOWN);
    reply.set_reason("the write was not confirmed in time, and remains queued");
    pending.report_at = kNever;
    if (const CompletionFn done = std::exchange(pending.done, nullptr)) done(std::move(reply));
}

void ClientRequests::expire(Table::iterator it) {
    const Pending& pending = it->second;
    if (pending.is_in_flight && pending.wait_notice)
        return finish(it, pb::Reply(*pending.wait_notice));
    pb::Reply reply;
    const auto set_reply = [&reply](pb::Code code, uint32_t cause, const std::string& reason) {
        reply.set_code(code);
        reply.set_cause(cause);
        reply.set_reason(reason);
    };
    // An ordered write that was held back reports the error of the first pending write.
    const Pending& source =
        pending.request.ordered() && !pending.is_in_flight && pending.code == pb::DONE
            ? *ordered_writes_.begin()->second
            : pending;
    if (pending.code != pb::DONE || is_transient(source.code))
        set_reply(source.code, source.cause, source.reason);
    else if (pending.is_in_flight)
        set_reply(pb::TIMED_OUT, ASSENT_CAUSE_DAEMON_UNRESPONSIVE,
                  "the daemon did not respond in time");
    else if (session_.up())
        set_reply(pb::BUSY, ASSENT_CAUSE_DAEMON_UNRESPONSIVE,
                  "the daemon is not accepting requests");
    else
        set_reply(session_.code(), session_.cause(), session_.reason());
    const bool already_unknown = reply.code() == pb::UNKNOWN && !reply.reason().empty();
    const bool is_undecided = pending.may_have_taken_effect ||
                              (pending.is_in_flight && can_change_group(pending.request));
    if (is_undecided && !already_unknown)
        set_reply(pb::UNKNOWN, reply.cause(),
                  describe_unknown_outcome(pending.request, reply.reason()));
    finish(it, std::move(reply));
}

void ClientRequests::finish(Table::iterator it, pb::Reply&& reply) {
    Pending& pending = it->second;
    if (pending.confirmation && reply.code() == pb::UNKNOWN && reply.index() == 0)
        reply = *pending.confirmation;
    if (pending.client_id) {
        *reply.mutable_client() = pending.request.client();
        reply.set_sequence(pending.request.sequence());
        ClientIdState& client_id = *pending.client_id;
        const uint64_t sequence = pending.request.sequence();
        if (reply.code() != pb::UNKNOWN || reply.index() != 0) {
            client_id.mark_answered(sequence);
            if (is_confirmation(reply))
                client_id.last_confirmed_sequence =
                    std::max(client_id.last_confirmed_sequence, sequence);
        } else {
            client_id.is_stale = true;
            if (pending.request.ordered())
                client_id.last_abandoned_sequence =
                    std::max(client_id.last_abandoned_sequence, sequence);
            if (pending.client_id == client_id_) request_client_id();
        }
    } else if (pending.request.has_outcome()) {
        *reply.mutable_client() = pending.request.outcome().client();
        reply.set_sequence(pending.request.outcome().sequence());
    }
    if (pending.deadline <= timer_horizon_) timers_.erase({pending.deadline, it->first});
    if (pending.retry_at != kNever) timers_.erase({pending.retry_at, it->first});
    if (pending.outage_deadline != kNever) timers_.erase({pending.outage_deadline, it->first});
    if (pending.report_at != kNever) timers_.erase({pending.report_at, it->first});
    bytes_ -= payload_size(pending.request);
    if (pending.request.has_lock_wait()) --claim_waiter_count_;
    if (pending.request.has_acks()) --ack_wait_count_;
    const CompletionFn done = std::move(pending.done);
    if (pending.request.ordered()) ordered_writes_.erase(it->first);
    remove_pending(it);
    if (done) done(std::move(reply));
    if (on_request_finished) on_request_finished();
    report_writable_if_drained();
}

void ClientRequests::release_slot() {
    --reserved_slots_;
    report_writable_if_drained();
}

void ClientRequests::report_writable_if_drained() {
    if (!is_writable_armed_ || outstanding() > rules_.outstanding / 2 || bytes_ > rules_.bytes / 2)
        return;
    is_writable_armed_ = false;
    on_writable_();
}

// Requests a new client ID, because the daemons may have evicted the current one and would then
// report every outcome as unknown.
void ClientRequests::request_client_id() {
    if (!session_.up() || client_id_request_ != 0) return;
    client_id_request_ = next_request_id();
    pb::Request request;
    request.set_id(client_id_request_);
    request.set_group(session_.group());
    request.mutable_identity();
    session_.push(request);
}

// ---- Timers

void ClientRequests::track_deadline(uint64_t id, Time deadline) {
    if (deadline <= timer_horizon_) {
        timers_.emplace(deadline, id);
    } else {
        first_distant_deadline_ = std::min(first_distant_deadline_, deadline);
    }
}

Time ClientRequests::next_tick() const {
    return std::min(first_distant_deadline_, timers_.empty() ? kNever : timers_.begin()->first);
}

void ClientRequests::tick(Time now) {
    if (first_distant_deadline_ <= now) {
        timer_horizon_ = now + kTimerHorizon;
        first_distant_deadline_ = kNever;
        for (const auto& [id, pending] : table_) track_deadline(id, pending.deadline);
    }
    while (!timers_.empty() && timers_.begin()->first <= now) {
        const auto [time, id] = *timers_.begin();
        timers_.erase(timers_.begin());
        const auto it = table_.find(id);
        if (it == table_.end()) continue;
        if (it->second.deadline <= now) {
            expire(it);
        } else if (time == it->second.report_at) {
            report_overdue(it->second);
        } else if (time == it->second.outage_deadline) {
            it->second.outage_deadline = kNever;
            if (!it->second.is_in_flight) expire(it);
        } else {
            it->second.retry_at = kNever;
            enqueue(id, it->second);
        }
    }
}

}  // namespace assent::lib
