// Lets a follower answer linearizable reads from its own state (rule R8). All reads of one batch of
// the event loop share one request for the master's read index. Whenever that does not succeed
// promptly, each read is routed individually, which also determines its error.
#include <algorithm>

#include "daemon/group/messages.h"
#include "daemon/group/requests/requests.h"

namespace assent {

namespace {

// A read is left to the master if it is still unanswered this long after its index arrived.
constexpr int64_t kMaxLocalWaitUs = 20'000;
// After such a delay, all reads are left to the master for at least this time.
constexpr int64_t kLocalReadPauseUs = 1'000'000;
// The shared request may use this fraction of a read's timeout.
constexpr int64_t kReadIndexTimeoutDivisor = 4;

}  // namespace

bool Requests::can_share_read_index(const PendingRequest& pending) const {
    if (pending.origin.kind != Origin::Kind::client || core_.is_master() || !core_.master())
        return false;
    const pb::ReadRequest& read = pending.request.read();
    if (read.level() != pb::LEVEL_LINEARIZABLE) return read.level() == pb::LEVEL_BARRIER;
    const bool is_lagging = pending.arrival_us < lag_.until_us || core_.applied() < lag_.index;
    return !is_lagging && core_.is_application_healthy() && driver_.is_point_query(read.query()) &&
           options_.is_store_verified() && bool(driver_.check_state());
}

void Requests::await_read_index(PendingRequest& pending) {
    pending.stage = Stage::read_index;
    pending.peer = core_.master();
    record_master_attempt(pending, pending.peer);
    read_index_waiters_.push_back(pending.key);
    const int64_t timeout_us =
        (pending.deadline_us - pending.arrival_us) / kReadIndexTimeoutDivisor;
    read_index_timeout_us_ = std::min(read_index_timeout_us_.value_or(timeout_us), timeout_us);
}

void Requests::flush() {
    if (!read_index_timeout_us_) return;
    pb::Request request;
    request.mutable_read()->set_level(pb::LEVEL_BARRIER);
    request.set_deadline_ms(uint64_t(*read_index_timeout_us_ / 1000 + 1));
    read_index_timeout_us_.reset();
    pb::Forwarded forwarded =
        make_forwarded(options_.group, kReadIndexFlag | last_key_, options_.incarnation);
    request.SerializeToString(forwarded.mutable_request());
    const NodeId master = core_.master();
    const bool is_sent = master && master != options_.self &&
                         ports_.peers.can_receive_from(master) &&
                         send_to_peer(master, forwarded, false);
    if (!is_sent) resume_read_index_waiters(last_key_, nullptr);
}

void Requests::on_read_index_reply(const pb::Forwarded& forwarded) {
    pb::Reply reply;
    const bool has_index =
        reply.ParseFromString(forwarded.reply()) && reply.code() == pb::DONE && reply.has_point();
    resume_read_index_waiters(forwarded.key() & ~kReadIndexFlag,
                              BarrierPoint(has_index ? reply.release_point() : nullptr));
}

// A read with a higher key arrived after the index was requested. It must not use that index,
// because a write may have been confirmed in between.
void Requests::resume_read_index_waiters(uint64_t last_key, const BarrierPoint& point) {
    const int64_t now_us = ports_.clock.raw_us();
    while (!read_index_waiters_.empty() && read_index_waiters_.front() <= last_key) {
        PendingRequest* pending = find_read_index_waiter(read_index_waiters_.front());
        read_index_waiters_.pop_front();
        if (!pending) continue;
        pending->retry_after_us = now_us + kMaxLocalWaitUs;
        if (point) {
            start_barrier(*pending, point);
        } else {
            route(*pending);
        }
    }
}

Requests::PendingRequest* Requests::find_read_index_waiter(uint64_t key) {
    const auto it = pending_requests_.find(key);
    const bool is_waiting = it != pending_requests_.end() && it->second.stage == Stage::read_index;
    return is_waiting ? &it->second : nullptr;
}

void Requests::leave_read_to_master(PendingRequest& pending) {
    if (pending.is_nearest) {
        pending.request.mutable_read()->set_level(pb::LEVEL_NEAREST);
    } else {
        lag_ = {ports_.clock.raw_us() + kLocalReadPauseUs, Index(pending.barrier_point->index())};
    }
    pending.barrier_point.reset();
    pending.index = Index();
    route(pending);
}

}  // namespace assent
