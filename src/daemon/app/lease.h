// The daemon's view of the client leases of a built-in application. The application stores leases
// in its replicated state but has no clock, so the daemon tracks their deadlines and proposes a
// write that ends them when they expire.
#pragma once

#include <cstdint>

#include "common/status/status.h"
#include "consensus/core/types.h"

namespace assent {

// What a lease's lifetime is tied to. The values match KvEndsWith in proto/kv.proto.
enum class LeaseScope : uint8_t { session, process, host, boot };

// Identifies one boot of a host and the PID namespace in which a process ID is valid.
struct BootIdentity {
    // The boot ID, or 0 if it is unknown.
    uint64_t id = 0;
    uint64_t pid_namespace = 0;
    bool operator==(const BootIdentity&) const = default;
};

// A client lease. `node`, `boot` and `pid` identify the process that owns it.
struct Lease {
    // The index of the write that opened the lease.
    Index id;
    // The index of the write that last opened or renewed the lease.
    Index renewal_index;
    uint64_t secret = 0;
    // The fencing number of the claim that the lease holds, or 0 if it holds none.
    uint64_t fencing_number = 0;
    int64_t ttl_us = 0;
    LeaseScope scope = LeaseScope::session;
    NodeId node;
    BootIdentity boot;
    uint32_t pid = 0;
};

// Lease and claim counts and quotas in the applied state. They are shown in the status output.
struct LeaseUsage {
    // It counts the leases without a claim, and the keys that are attached to any lease.
    status::Status::Leases leases;
    status::Status::Claims claims;
};

// A change to the set of client leases, as reported by Application::take_lease_changes().
struct LeaseChange {
    enum class Kind : uint8_t {
        // The lease was opened, renewed or granted its claim.
        set,
        // The lease has ended. Only `lease.id` is valid.
        ended,
        // The state was replaced, so all known leases must be discarded. The leases of the new
        // state follow.
        reset,
    };
    Kind kind = Kind::set;
    Lease lease{};
};

}  // namespace assent
