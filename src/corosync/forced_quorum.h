// The file with which `assentctl repair force-quorum` makes this host's quorum device vote (rule
// R31 in doc/internals/protocol.md). It is in assentd's run directory, so it outlasts restarts of
// assentd and corosync, but not a reboot. It lists the IDs of the nodes that the ring must
// have: those that it had then, and any that assentd has since found running outside it.
#pragma once

#include <unistd.h>

namespace assent {

inline constexpr char kForcedQuorumName[] = "forced-quorum";
inline constexpr char kForcedQuorumPath[] = "/run/assent/forced-quorum";

// Returns whether an operator has forced corosync's quorum on this host. Thread-safe.
inline bool is_quorum_forced() { return ::access(kForcedQuorumPath, F_OK) == 0; }

}  // namespace assent
