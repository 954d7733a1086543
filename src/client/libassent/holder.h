// The client's state machine for one client lease. It decides which write to send next and how long
// the claim is guaranteed to be held. It performs no I/O, so the simulator can run it too.
//
// Safety: a node ends a lease only when one TTL has elapsed on its own clock since it applied the
// last renewal (see group/built_in/lease_keeper.h). The holder relies on the lease for only half a
// TTL, measured from just before it sent that renewal. This is safe even if the holder's clock runs
// 30% slow and the node's clock runs 30% fast.
#pragma once

#include <optional>
#include <string>

#include "proto/client.pb.h"
#include "proto/kv.pb.h"

namespace assent::lib {

// Times are in microseconds, on a clock that keeps running while the system is suspended.
class Holder {
  public:
    enum class Stage : uint8_t { waiting, held, in_doubt, ended };

    // All fields of `terms` except now_ms must be set.
    explicit Holder(pb::KvOpen terms) : terms_(std::move(terms)) {}

    // Returns the write that opens or renews the lease, if one is due. The caller must send it
    // after this call and pass the reply to handle_write_reply(). Only one write is in flight at a
    // time.
    std::optional<std::string> take_due_write(int64_t now_us, uint64_t wall_ms);
    void handle_write_reply(const pb::Reply& reply, int64_t now_us);
    // If a LockWaitRequest is due, returns the lease_id to use in it. Otherwise returns 0. The
    // caller must pass the reply to handle_wait_reply().
    uint64_t take_due_wait(int64_t now_us);
    void handle_wait_reply(const pb::Reply& reply, int64_t now_us);
    // Called when a new session is established. The cluster might have been restored from a backup,
    // so the lease's ID might now belong to another client's lease. A waiting holder therefore
    // renews immediately, and ignores fencing numbers from LockWaitRequest replies until a renewal
    // has been confirmed.
    void note_new_session();
    // Returns the time at which the next request is due or the stage changes.
    int64_t next_us(int64_t now_us) const;
    // Returns the serialized write that ends the lease with this secret.
    static std::string make_release_write(uint64_t secret, uint64_t wall_ms);

    Stage stage(int64_t now_us) const;
    uint64_t fencing_number() const { return fencing_number_; }
    int64_t good_until_us() const { return good_until_us_; }
    // Returns whether the lease ended before the claim was granted, so that a new Holder can retry.
    bool expired_while_waiting() const {
        return has_ended_ && !was_held_ && code_ == pb::CANCELLED;
    }
    bool is_opening() const { return is_write_pending_ && !id_; }
    // Returns whether the lease exists and waits behind another holder.
    bool is_queued() const { return id_ && !is_granted() && !has_ended_; }
    bool is_writing() const { return is_write_pending_; }
    const pb::KvOpen& terms() const { return terms_; }
    // The reason why the lease ended. While the lease still exists, this is the most recent error.
    pb::Code code() const { return code_; }
    const std::string& reason() const { return reason_; }

  private:
    int64_t ttl_us() const { return int64_t(terms_.ttl_ms()) * 1000; }
    bool outlives_process() const {
        return terms_.ends_with() == pb::KV_HOST || terms_.ends_with() == pb::KV_BOOT;
    }
    bool is_granted() const { return id_ && (fencing_number_ || terms_.lock().empty()); }
    void handle_confirmed_write(const std::string& bytes, int64_t now_us);
    void record_fencing_number(uint64_t number, int64_t now_us);
    void end(pb::Code code, std::string reason);

    pb::KvOpen terms_;
    uint64_t id_ = 0;
    uint64_t fencing_number_ = 0;
    bool is_write_pending_ = false;
    // True if the write in flight converts the process lease to a host or boot lease.
    bool is_converting_ = false;
    bool is_converted_ = false;
    bool is_wait_pending_ = false;
    // True if a write has been confirmed in the current session, which proves that `id_` identifies
    // this lease.
    bool is_id_verified_ = false;
    bool was_held_ = false;
    bool has_ended_ = false;
    int64_t sent_at_us_ = 0;
    int64_t next_write_us_ = 0;
    int64_t next_wait_us_ = 0;
    int64_t good_until_us_ = 0;
    pb::Code code_ = pb::DONE;
    std::string reason_;
};

}  // namespace assent::lib
