// Leases of a built-in application, as the daemon has to know them. The application has them in its replicated state and knows no time;
// the daemon ends them when they are due (group/lease_keeper.h).
#pragma once

#include "core/types.h"

namespace assent {

enum class EndsWith : uint8_t { session, process, host, boot };  // see KvEndsWith of proto/kv.proto

// One boot of a host, and the numbering of its processes.
struct Boot {
    uint64_t id = 0;  // 0: not known
    uint64_t pid_namespace = 0;
    bool operator==(const Boot&) const = default;
};

struct Lease {
    Index id;
    Index renewed;
    uint64_t secret = 0;
    uint64_t number = 0;  // of the claim that it holds; 0: none
    int64_t ttl_us = 0;
    EndsWith ends_with = EndsWith::session;
    NodeId node;
    Boot boot;
    uint32_t pid = 0;
};

// Counts and quotas of the applied state, for the status.
struct LeaseUsage {
    // Leases without a claim, and the keys that are attached to any lease.
    uint64_t leases = 0;
    uint64_t keys = 0;
    uint64_t lease_bytes = 0;
    uint64_t lease_quota_bytes = 0;
    uint64_t claims_held = 0;
    uint64_t claims_waiting = 0;
    // Both are 0 in a store format in which claims count against the quota of leases.
    uint64_t claim_bytes = 0;
    uint64_t claim_quota_bytes = 0;
};

struct LeaseChange {
    enum class Kind : uint8_t {
        set,    // opened, renewed, or given its claim
        ended,  // only the id counts
        anew,   // the state is another one: all leases that it has follow
    };
    Kind kind = Kind::set;
    Lease lease{};
};

}  // namespace assent
