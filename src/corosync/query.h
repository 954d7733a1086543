// Single requests to the running corosync, for programs that keep no connection to it.
#pragma once

#include <chrono>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "corosync/cluster.h"
#include "corosync/votequorum_adapter.h"

namespace assent {

// The node ID and the process ID of the members of each of corosync's CPG groups.
using CpgGroups = std::map<std::string, std::vector<std::pair<uint32_t, uint32_t>>>;

struct CorosyncInfo {
    // True if corosync is not running.
    bool not_running = false;
    // A human-readable reason why the query failed, or empty if `keys` is valid.
    std::string problem;
    // The cmap keys of the configuration, and the runtime keys that corosync derives from it.
    Section keys;
    std::optional<VoteCounts> votes;
    // True if votequorum ignores a vote that `keys` gives to this node or to a quorum device.
    bool is_vote_ignored = false;
    // DeviceState::problem, as assentd has published it.
    std::string device_problem;
    // The nodes with the addresses that corosync uses. Empty if they could not be read.
    std::vector<Node> nodes;
    // The node ID and the link number for each LinkEnds::dead.
    std::vector<std::pair<uint32_t, uint32_t>> dead_links;
};

// Reads the state of the local corosync. Returns nothing at `deadline`. A thread then remains
// blocked until corosync responds.
std::optional<CorosyncInfo> query_corosync_until(std::chrono::steady_clock::time_point deadline);
// Returns nothing after an error or at `deadline`, and may likewise leave a blocked thread.
std::optional<CpgGroups> query_cpg_groups_until(std::chrono::steady_clock::time_point deadline);
// Sets keys below "runtime.assent." in the same way. Errors are ignored, so repeat the call.
void write_status_keys_until(StatusKeys keys, std::chrono::steady_clock::time_point deadline);

// Returns the keys of totem, nodelist and quorum in which corosync.conf differs from the running
// configuration. Performs no I/O.
std::vector<std::string> list_unloaded_keys(const Section& file, const Section& running);
// Returns the votes of the nodelist and the quorum device, or nothing if the nodelist does not
// determine the expected votes.
std::optional<uint32_t> count_configured_votes(const Section& keys, const VoteCounts& votes);

}  // namespace assent
