// The fault schedule of a run. Faults are drawn in advance from a separate random stream, and each
// has its own seed for its parameters, so shrinking can remove one fault without changing the
// others.
#pragma once

#include <array>
#include <cstdint>
#include <vector>

#include "consensus/core/types.h"
#include "random.h"

namespace assent::sim {

enum class FaultKind : uint8_t {
    // Partitions the network, either for CPG alone or also for the peer connections.
    split,
    // Removes all partitions.
    heal,
    // A partition that changes again before all nodes have learned of it.
    hidden_view,
    // Kills the daemon with SIGKILL.
    kill,
    // A power loss on one host.
    power,
    // A simultaneous power loss on all hosts.
    power_all,
    // corosync crashes while the daemon keeps running.
    corosync_kill,
    // corosync is stopped cleanly.
    corosync_stop,
    // corosync restarts before the other nodes notice its absence.
    corosync_quick_restart,
    // Pauses the daemon with SIGSTOP.
    pause,
    // Suspends the host. The raw clock stops, and the time spent in suspend is reported.
    suspend,
    // A hypervisor pauses the host. All clocks stop, so the pause is undetectable.
    freeze,
    // The daemon handles its input late.
    slow_process,
    slow_disk,
    // Any other disk fault (see disk_faults.h).
    disk,
    hang_application,
    // Restarts only the application, from its durable state.
    restart_application,
    // The application temporarily rejects all writes.
    reject_all,
    // Blocks a peer connection in one or both directions, or blocks all peer connections.
    cut_connection,
    // Closes a peer connection.
    break_connection,
    // Delays the traffic on a peer connection.
    slow_connection,
    // corosync responds with TRY_AGAIN.
    cpg_busy,
    // CPG loses and duplicates messages.
    cpg_noise,
    // A process exits but stays in the member list.
    ghost,
    // corosync reports a random quorum state.
    false_quorum,
    // An administrator requests a handover.
    move_master,
    // The raw clock changes its rate, within the permitted drift.
    clock_drift,
    // The master is paused or slow, and may be partitioned from the other nodes at the same time.
    isolated_master,
    // Repeated handovers while one connection is slow.
    rapid_handovers,
    // A host's disks are rolled back to an earlier state.
    rollback,
    // A node is removed from or added to the nodelist, or its votes change.
    nodelist,
    // A change of the voters, during which some applications reject writes and masters fail.
    voters_change,
    // An arbiter stops, pauses or is cut off from a node, or its disk is wiped, damaged or reverted.
    arbiter,
    // Stops the daemon with SIGTERM, and sometimes the other daemons soon afterwards.
    orderly_stop,
    // A host loses a part of its packets.
    packet_loss,
    // A host's wall clock is set forwards or backwards.
    clock_step,
    // A targeted sequence of faults, used only with --aim.
    aimed,
    count
};
constexpr size_t kFaultKinds = size_t(FaultKind::count);
const char* name(FaultKind kind);

struct Fault {
    // Faults are numbered from 1 in chronological order.
    uint32_t number = 0;
    // The time since the start of the fault phase.
    int64_t at_us = 0;
    FaultKind kind = FaultKind::heal;
    NodeId node;
    uint64_t seed = 0;
};

using FaultCounts = std::array<uint64_t, kFaultKinds>;

// Returns the faults for a fault phase of length `duration_us`. A shorter phase gets a prefix of
// the same faults. Most runs omit some kinds of fault, so that the remaining kinds coincide more
// often.
std::vector<Fault> draw_faults(uint64_t seed, uint32_t nodes, int64_t duration_us);
// Returns the arbiter faults, in which `node` is the number of an arbiter. They use a separate
// random stream, so they do not affect the other faults.
std::vector<Fault> draw_arbiter_faults(uint64_t seed, uint32_t arbiters, int64_t duration_us);
// Returns steps of the wall clocks for half of the seeds, from another stream.
std::vector<Fault> draw_clock_steps(uint64_t seed, uint32_t nodes, int64_t duration_us);
// Returns orderly stops and periods of packet loss for a third of the seeds, from another stream.
std::vector<Fault> draw_stops_and_packet_loss(uint64_t seed, uint32_t nodes, int64_t duration_us);

}  // namespace assent::sim
