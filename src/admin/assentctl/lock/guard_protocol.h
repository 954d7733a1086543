// The private interface between `assentctl lock` and lock-guard. The two programs are installed
// together, so the interface is not versioned.
//
//   lock-guard CLAIM_TAG SOCKET_FD SETUP_FD
//
// CLAIM_TAG is a hash of the group and claim names, which lets a nested lock recognize an enclosing
// one. SETUP_FD is a file of NUL-terminated strings: the grace period in microseconds, the claim's
// name, the argument count of the release command, its arguments, and the arguments of the guarded
// command. These are not passed on the command line, because a `pkill -f` pattern that is meant for
// assentctl must not match the guard.
#pragma once

#include <cstdint>

namespace assent::ctl {

constexpr const char* kGuardProgram = "lock-guard";

// Allows the guarded command to run until a deadline.
struct GuardPermit {
    // The fencing number of the claim.
    uint64_t number = 0;
    // The secret of the claim's client lease.
    uint64_t secret = 0;
    // No other process can hold the claim before this time (CLOCK_BOOTTIME).
    int64_t good_until_us = 0;
};

// A message from assentctl to the guard.
struct GuardRequest {
    // Not used if `signal` is set.
    GuardPermit permit;
    // A signal that assentctl has received, or 0.
    int64_t signal = 0;
};

// A message from the guard to assentctl.
enum class GuardReport : char {
    ready,
    // The command exited some time ago, but its descendants are still running.
    descendants_remain,
    // The claim is about to expire, so the guard is sending SIGTERM or will not start the command.
    terminating,
    killing,
    // The guard was not scheduled until after its permit had expired, and the command exited in the
    // meantime.
    unsupervised,
};

}  // namespace assent::ctl
