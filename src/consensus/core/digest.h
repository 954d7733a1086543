// The running digest of a ledger (rule R16). After a disk or machine is rolled back, an epoch and
// index can be reused for a different entry, so they alone do not identify it. Two ledgers with the
// same digest at an index are identical up to that index.
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include <string_view>

#include "consensus/core/types.h"

namespace assent {

// Returns the digest of the ledger up to and including `entry`. The result is never 0. The master
// computes it and the other nodes verify it. EPOCH entries contain random data, so two histories
// that reuse an epoch have different digests from the start of that epoch.
uint64_t compute_digest(uint64_t previous_digest, const Entry& entry);

// Returns whether two digests for the same index are compatible. An unknown digest (0) is
// compatible with every digest.
constexpr bool digests_agree(uint64_t a, uint64_t b) { return a == b || a == 0 || b == 0; }

// Returns whether `entry` is a valid successor of the ledger whose digest is `previous_digest`.
inline bool extends_digest(uint64_t previous_digest, const Entry& entry) {
    return !previous_digest || digests_agree(compute_digest(previous_digest, entry), entry.digest);
}

// Returns the seed for random numbers that the application receives with a stamped write.
uint64_t derive_seed(const Entry& entry);

// Returns a hash of a write's data. It is used to detect a client that reuses a sequence number for
// different data.
uint32_t hash_write_data(std::string_view data);

}  // namespace assent
