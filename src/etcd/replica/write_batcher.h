// Packs commands into ledger entries, and keeps their callers until they are answered.
#pragma once

#include <array>
#include <deque>
#include <optional>
#include <unordered_map>
#include <vector>

#include "etcd/replica/replica.h"

namespace assent::etcd {

// The commands that may use the ledger's disk reserve have their own queue and limits, because a full
// disk must not delay them. Times are monotonic microseconds.
class WriteBatcher {
  public:
    static constexpr size_t kMaxEntryBytes = 128 << 10;
    // A larger command is split into fragments, which even corosync can carry.
    static constexpr size_t kMaxCommandBytes = 1'000'000;
    // These limits apply to each queue. Few entries are in flight, so that batches grow
    // under load.
    static constexpr size_t kMaxEntriesInFlight = 3;
    static constexpr size_t kMaxCalls = 32'768;
    static constexpr size_t kMaxCallBytes = 512 << 20;

    // An entry to propose. The caller must pass it to finish_proposal() afterwards.
    struct Proposal {
        std::string data;
        // The latest deadline of the commands.
        int64_t deadline_us = 0;
        std::vector<uint64_t> serials;
        size_t lane = 0;
        // Whether the entry only renews leases or frees space.
        bool may_use_disk_reserve = false;
    };

    // `origin` must be random and not 0.
    explicit WriteBatcher(uint64_t origin) : origin_(origin) {}
    uint64_t origin() const { return origin_; }

    void add(pb::Command command, int64_t deadline_us, Replica::WriteDone done);
    // Returns the next entry, if there is one and the limits allow it.
    std::optional<Proposal> take_proposal();
    // Records that the entry is no longer in flight. Its calls continue to wait.
    void finish_proposal(const Proposal& proposal);
    // Handles an entry that assentd refused for its size, by proposing its commands separately.
    void split_proposal(const Proposal& proposal);

    // These methods do nothing if the call has already been answered. With kPostponed, the
    // command is queued again instead.
    void complete_call(uint64_t serial, const Status& status, pb::CommandResult& result);
    void fail_call(uint64_t serial, const Status& status);
    // Fails the calls whose deadline has passed.
    void expire_calls(int64_t now_us);

  private:
    struct Call {
        std::string command;
        int64_t deadline_us = 0;
        Replica::WriteDone done;
        size_t lane = 0;
        bool needs_own_entry = false;
    };
    struct Lane {
        // The serials of the unsent commands. Some of the calls may have expired.
        std::deque<uint64_t> queue;
        size_t calls = 0;
        size_t call_bytes = 0;
        size_t entries_in_flight = 0;
        size_t bytes_in_flight = 0;
    };

    // Queues a call under `last_serial_`.
    void queue_call(Call call);
    void pack_entry(Lane& lane, Proposal& proposal);

    const uint64_t origin_;
    uint64_t last_serial_ = 0;
    std::unordered_map<uint64_t, Call> calls_;
    // The lanes for the commands that may use the disk reserve, and for all other commands.
    std::array<Lane, 2> lanes_;
};

}  // namespace assent::etcd
