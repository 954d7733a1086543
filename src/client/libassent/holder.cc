#include "client/libassent/holder.h"

#include <fmt/format.h>

#include <algorithm>

namespace assent::lib {

namespace {

// The number of renewals per TTL. The claim stays valid for half a TTL, which leaves time for
// failed renewals or an election.
constexpr int64_t kRenewalsPerTtl = 10;
constexpr int64_t kRetryDelayUs = 50'000;
constexpr const char* kLeaseEnded =
    "the lease has ended: it was not renewed in time, or an administrator released it";

}  // namespace

// A host or boot lease is opened as a process lease and converted once the claim is granted,
// because a waiter that has exited could otherwise be granted the claim and never release it.
std::optional<std::string> Holder::take_due_write(int64_t now_us, uint64_t wall_ms) {
    if (has_ended_ || is_write_pending_ || now_us < next_write_us_) return {};
    is_write_pending_ = true;
    sent_at_us_ = now_us;
    is_converting_ = outlives_process() && is_granted();
    pb::KvWrite write;
    if (id_) {
        write.mutable_renew()->set_secret(terms_.secret());
        write.mutable_renew()->set_id(id_);
        write.mutable_renew()->set_fencing_number(fencing_number_);
        if (is_converting_) write.mutable_renew()->set_ends_with(terms_.ends_with());
    } else {
        *write.mutable_open() = terms_;
        write.mutable_open()->set_now_ms(wall_ms);
        if (outlives_process()) write.mutable_open()->set_ends_with(pb::KV_PROCESS);
    }
    return write.SerializeAsString();
}

void Holder::handle_write_reply(const pb::Reply& reply, int64_t now_us) {
    is_write_pending_ = false;
    if (has_ended_) return;
    if (reply.code() == pb::DONE && !reply.no_result())
        return handle_confirmed_write(reply.result(), now_us);
    const bool refused = reply.code() == pb::BAD_REQUEST || reply.code() == pb::NOT_PERMITTED ||
                         reply.code() == pb::USAGE || reply.code() == pb::CANCELLED;
    if ((refused && !id_) || (reply.code() == pb::NOT_PERMITTED && !was_held_))
        return end(reply.code() == pb::CANCELLED ? pb::BAD_REQUEST : reply.code(), reply.reason());
    code_ = reply.code();
    reason_ = reply.reason();
    next_write_us_ = now_us + (refused ? ttl_us() / kRenewalsPerTtl : kRetryDelayUs);
}

void Holder::handle_confirmed_write(const std::string& bytes, int64_t now_us) {
    pb::KvResult result;
    const bool readable = result.ParseFromString(bytes);
    if (result.status() == pb::KV_LEASE_ENDED) return end(pb::CANCELLED, kLeaseEnded);
    if (result.status() == pb::KV_TOO_LARGE)
        return end(pb::BUSY, "the group has reached its maximum number of leases");
    if (result.status() == pb::KV_COMPARE_FAILED)
        return end(pb::COMPARE_FAILED, fmt::format("the lock is held by {} (fencing number {})",
                                                   result.holder(), result.fencing_number()));
    if (!readable || result.status() != pb::KV_OK || (!id_ && !result.id()))
        return end(pb::BAD_REQUEST,
                   "received an invalid reply; locks require a group that runs the kv application");
    if (!id_) id_ = result.id();
    is_id_verified_ = true;
    code_ = pb::DONE;
    reason_.clear();
    good_until_us_ = sent_at_us_ + ttl_us() / 2;
    next_write_us_ = sent_at_us_ + ttl_us() / kRenewalsPerTtl;
    is_converted_ = is_converted_ || is_converting_;
    record_fencing_number(result.fencing_number(), now_us);
}

// A lease keeps its fencing number until it ends, so the number is valid even if it comes from a
// node that is behind.
void Holder::record_fencing_number(uint64_t number, int64_t now_us) {
    if (number) fencing_number_ = number;
    if (!is_granted() || was_held_) return;
    was_held_ = now_us < good_until_us_ && (is_converted_ || !outlives_process());
    if (!was_held_) next_write_us_ = 0;
}

uint64_t Holder::take_due_wait(int64_t now_us) {
    if (has_ended_ || is_wait_pending_ || !id_ || is_granted() || now_us < next_wait_us_) return 0;
    is_wait_pending_ = true;
    return id_;
}

// If the reply reports that the lease does not exist, this only triggers a renewal. The lease is
// considered ended only if the renewal fails for the same reason.
void Holder::handle_wait_reply(const pb::Reply& reply, int64_t now_us) {
    is_wait_pending_ = false;
    next_wait_us_ = now_us + kRetryDelayUs;
    if (reply.code() == pb::DONE && is_id_verified_)
        return record_fencing_number(reply.index(), now_us);
    if (reply.code() == pb::NO_SUCH_KEY || reply.code() == pb::DONE) next_write_us_ = 0;
}

void Holder::note_new_session() {
    is_id_verified_ = false;
    if (!is_granted()) next_write_us_ = 0;
}

void Holder::end(pb::Code code, std::string reason) {
    has_ended_ = true;
    good_until_us_ = 0;
    code_ = code;
    reason_ = std::move(reason);
}

Holder::Stage Holder::stage(int64_t now_us) const {
    if (has_ended_) return Stage::ended;
    if (!was_held_) return Stage::waiting;
    return now_us < good_until_us_ ? Stage::held : Stage::in_doubt;
}

int64_t Holder::next_us(int64_t now_us) const {
    int64_t next = INT64_MAX;
    if (has_ended_) return next;
    if (!is_write_pending_) next = next_write_us_;
    if (!is_wait_pending_ && id_ && !is_granted()) next = std::min(next, next_wait_us_);
    return stage(now_us) == Stage::held ? std::min(next, good_until_us_) : next;
}

std::string Holder::make_release_write(uint64_t secret, uint64_t wall_ms) {
    pb::KvWrite write;
    write.mutable_end()->add_leases()->set_secret(secret);
    write.mutable_end()->set_now_ms(wall_ms);
    return write.SerializeAsString();
}

}  // namespace assent::lib
