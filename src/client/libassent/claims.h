// Manages the claims and client leases of one client. It requests each one, waits until it is
// granted, and renews it until it is released.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>

#include "client/libassent/client_requests.h"
#include "client/libassent/holder.h"
#include "common/base/clock.h"

namespace assent::lib {

constexpr uint32_t kDefaultTtlMs = 10'000;
constexpr size_t kMaxClaims = 1'024;

// Returns a random nonzero secret for a lease. Throws Failure if getrandom() fails.
uint64_t generate_lease_secret();
pb::Request make_write_request(std::string data);
// If `reply` belongs to a confirmed transaction that changed nothing, sets its code and reason to
// describe the failure.
void set_error_from_txn_result(pb::Reply& reply);

struct ClaimState {
    Holder::Stage stage = Holder::Stage::waiting;
    uint64_t number = 0;
    uint64_t secret = 0;
    // The time, on the boot_now_us() clock, until which the claim is guaranteed to be held.
    int64_t good_until_us = 0;
    // See Holder::code().
    pb::Code code = pb::DONE;
    std::string reason{};
    // See Holder::is_queued().
    bool is_queued = false;
};

class Claims {
  public:
    Claims(DaemonSession& session, ClientRequests& requests, std::string program)
        : session_(session), requests_(requests), program_(std::move(program)) {}

    // Starts acquiring a claim and returns its ID, or 0 if the client has too many claims. Fills in
    // the secret and the owner in `terms`, and applies the defaults for the TTL and the holder.
    // tick() calls `on_changed` whenever the stage changes. If `terms` specifies an owner PID, a
    // process lease ends when that process exits instead of this one.
    uint64_t acquire(pb::KvOpen terms, std::function<void()> on_changed = nullptr);
    // Returns nothing if the claim ID is unknown.
    std::optional<ClaimState> state(uint64_t claim) const;
    // Removes the claim and returns the write that ends its lease, or nothing if the ID is unknown.
    std::optional<pb::Request> release(uint64_t claim);

    void on_up(const pb::HelloReply& hello);
    void tick(Time now);
    Time next_tick() const;

  private:
    struct Claim {
        pb::KvOpen terms;
        std::function<void()> on_changed;
        // Null until the first session is established.
        std::shared_ptr<Holder> holder{};
        Holder::Stage reported_stage = Holder::Stage::waiting;
        // The reason why the claim cannot be requested; empty if it can.
        std::string refusal{};
        // The time at which to try another server if no renewal has been confirmed by then.
        Time failover_at = kNever;
        // The holder's good_until_us() when failover_at was set.
        int64_t good_until_us = 0;
        // The ID of the last request that tried to open the lease.
        uint64_t open_request_id = 0;
    };

    bool should_create_holder(const Claim& claim) const;
    void create_holder(Claim& claim);
    void submit_due_requests(uint64_t claim_id, const std::shared_ptr<Holder>& holder, Time now);
    void fail_over_if_stalled(Time now);
    ClaimState state_of(const Claim& claim) const;

    DaemonSession& session_;
    ClientRequests& requests_;
    const std::string program_;
    // The identity of this process, as reported by the daemon on this host.
    pb::KvOwner owner_;
    std::map<uint64_t, Claim> table_;
    uint64_t last_claim_id_ = 0;
};

}  // namespace assent::lib
