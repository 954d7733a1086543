// One simulation run: a cluster that is derived from a seed goes through a fault phase and a
// recovery phase.
#pragma once

#include <deque>
#include <string>
#include <vector>

#include "durability_oracle.h"
#include "failure_kind.h"
#include "fault.h"
#include "path_counts.h"
#include "rare_branches.h"
#include "recovery_paths.h"

namespace assent::sim {

struct RunOptions {
    uint64_t seed = 1;
    // Changes the random delays while keeping the setup and the faults.
    uint64_t salt = 0;
    uint32_t nodes = 0;    // 0: chosen by the seed
    uint32_t clients = 0;  // 0: chosen by the seed
    // The length of the fault phase; 0 lets the seed choose it.
    int64_t faults_us = 0;
    // If false, only the faults that `faults` lists are injected.
    bool all_faults = true;
    // Fault numbers in ascending order.
    std::vector<uint32_t> faults;
    bool trace = false;
    // Print World::fingerprint() at the end of the run.
    bool fingerprint = false;
    // Permit faults and commands that the contract does not cover.
    bool outside_contract = false;
    // Use attached applications, which must accept each write.
    bool attached = false;
    // Like `attached`, but the clients ask for stamps and the applications have versions.
    bool stamps = false;
    // Use a small cluster with arbiters.
    bool arbiters = false;
    // Add claimants and clock drift of up to 30 %.
    bool claims = false;
    // Add processes that join the group and subscribe.
    bool subscribers = false;
    // Like `stamps`, and the run ends with the rare events of incidents.h.
    bool incidents = false;
    // The run ends with the restores of backup_restores.h.
    bool backups = false;
    // The value of `replication` on all nodes, or "mixed": each node chooses at each start.
    std::string replication = "auto";
    // The name of the targeted fault sequence that replaces most faults, if any.
    std::string aim{};
};

// Totals for one or more runs. The struct is trivially copyable because it is sent through a pipe.
struct Counts {
    uint64_t runs = 0;
    uint64_t steps = 0;
    // The number of decided entries.
    uint64_t decided = 0;
    // The number of writes that clients saw confirmed.
    uint64_t confirmed = 0;
    uint64_t cancelled = 0;
    uint64_t unknown = 0;
    // Runs in which a node or an arbiter lost synced data.
    uint64_t lost_data = 0;
    // Runs that skipped some checks, because of a fork or an outage that the contract permits.
    uint64_t partly_checked = 0;
    // Those of them that did not have to converge either, because no remedy exists.
    uint64_t excused = 0;
    // For each exception, the runs whose history forked under it, and the writes that it excused.
    ExceptionCounts forks{};
    ExceptionCounts lost_writes{};
    RecoveryCounts recoveries{};
    uint64_t reads = 0;
    // The number of claims that were granted.
    uint64_t claims = 0;
    uint64_t simulated_us = 0;
    uint64_t cpu_us = 0;
    FaultCounts faults{};
    PathCounts paths;

    uint64_t operations() const { return confirmed + cancelled + unknown + reads; }
    void add(const Counts& other);
};

struct RunResult {
    FailureKind failure = FailureKind::none;
    std::string description;
    // The last log lines.
    std::deque<std::string> lines;
    // A hash of everything that happened, for the determinism check.
    uint64_t digest = 0;
    Counts counts;
    RareCounts rare;
    // The starting point for shrinking: the injected faults, the length of the fault phase up to
    // the failure, and the numbers of clients and nodes.
    std::vector<uint32_t> injected;
    int64_t faults_us = 0;
    uint32_t clients = 0;
    uint32_t nodes = 0;
};

RunResult run_once(const RunOptions& options);

// Returns the last log lines of the current run for a crash handler, or null if no run is active.
const std::deque<std::string>* lines_so_far();

}  // namespace assent::sim
