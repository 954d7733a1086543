// Simulated processes that acquire claims with the library's Holder, using their host's clock, and
// then release them, get killed or pause. The checks are that no two processes rely on a claim at
// the same true time and that fencing numbers only increase (I10).
#pragma once

#include <map>
#include <optional>

#include "client/libassent/holder.h"
#include "sessions.h"

namespace assent::sim {

class Claimants {
  public:
    Claimants(World& world, Sessions& sessions, uint32_t claimants)
        : world_(world), sessions_(sessions), claimants_(claimants) {}

    void start();
    // Kills all claimants and, like an administrator, releases the leases that would outlive them.
    void stop();
    // Records that every machine was switched off to be restored. Claimants that start afterwards
    // must get greater fencing numbers than all earlier ones.
    void note_cluster_restore();
    // Returns whether any claimant assumes that it holds its claim.
    bool has_holder() const;
    // Keeps the checks active although confirmed writes may be lost (rule R22).
    void expect_restores() {
        expects_restores_ = true;
        // The hosts remember the PIDs of the claimants of the first phase as exited.
        pids_ = 1'000'000;
    }
    // Returns whether the master has no claims left.
    bool all_ended();
    uint64_t grant_count() const { return numbers_.size(); }

  private:
    struct Claimant {
        std::optional<lib::Holder> holder;
        NodeId host;
        uint64_t boot = 0;
        uint32_t pid = 0;
        uint64_t session = 0;
        // The ID of the pending write request, or 0.
        uint64_t write = 0;
        uint64_t wait = 0;
        int64_t sent_us = 0;
        // The true time at which the claimant exits.
        int64_t ends_us = 0;
        // The claimant is paused, as if by SIGSTOP, until this time.
        int64_t stopped_until_us = 0;
        int64_t frozen_at_write_us = 0;
        // The value of Node::frozen_us() when the claimant sent the write that last extended its
        // lease.
        int64_t frozen_at_promise_us = 0;
        // The highest fencing number before the last restore. This claimant's number must be
        // greater.
        uint64_t number_before_restore = 0;
        bool was_held = false;
        // The process has exited, but its host or boot lease still holds the claim.
        bool outlived = false;
    };

    void step(size_t claimant_index);
    void start_claimant(Claimant& claimant);
    void send_due_requests(size_t claimant_index);
    bool connect(size_t claimant_index);
    void disconnect(Claimant& claimant);
    void handle_reply(size_t claimant_index, const pb::Reply& reply);
    void stop_claimant(Claimant& claimant, bool releases_claim);
    void release(uint64_t secret, bool until_done);
    pb::Request make_write(NodeId at, std::string data);
    int64_t clock_us(const Claimant& claimant) const;
    bool relies_on_claim(const Claimant& claimant) const;
    void check(Claimant& claimant);
    void fail(const std::string& violation);

    World& world_;
    Sessions& sessions_;
    std::vector<Claimant> claimants_;
    uint64_t requests_ = 0;
    uint32_t pids_ = 0;
    bool stopped_ = false;
    bool expects_restores_ = false;
    uint64_t greatest_before_restore_ = 0;
    // The secrets of the host and boot leases, which might never expire.
    std::set<uint64_t> persistent_secrets_;
    std::map<std::string, uint64_t> highest_numbers_;
    // The secret of the lease that received each claim and fencing number.
    std::map<std::pair<std::string, uint64_t>, uint64_t> numbers_;
};

}  // namespace assent::sim
