// Requests to this host's assentd. Each function uses a connection of its own, blocks for a few
// seconds at most, and is thread-safe.
#pragma once

#include <cstdint>
#include <set>
#include <string>
#include <vector>

#include "base/failure.h"

namespace assent::ctl::setup {

// The parts of a group's status on which the setup commands depend.
struct GroupState {
    std::string name;
    uint32_t node = 0;
    bool is_bootstrapped = false;
    bool is_restoring = false;
    bool can_write = false;
    // Why the group cannot write, or why the status is unavailable.
    std::string reason;
    // Why this node is not a healthy voter, or empty if it is one.
    std::string local_problem;
    // A pending change of the voters, or empty if there is none.
    std::string voter_change;
    bool is_application_absent = false;
    bool survives_failure = false;
    std::set<uint32_t> voters, healthy_voters, online_nodes;
    // The nodes without which the group could not write.
    std::set<uint32_t> needed_nodes;
    std::set<std::string> arbiters, reachable_arbiters, agreeing_arbiters;
};

// Throws Failure if `json` is not a status.
GroupState parse_group_state(const std::string& json);
Result<std::string> query_status_json(const std::string& group);
// If the status is unavailable, returns a state that contains only the name and the reasons.
GroupState query_group_state(const std::string& group);

// Waits up to three seconds until all nodes report the same configuration and this node reaches all
// arbiters, so that an `assentctl check` after a change does not report a passing state.
void wait_until_settled();

// Returns the groups that assentd has opened or is opening, or none if it is not running.
std::vector<std::string> list_open_groups();

// Returns the line that `assentctl arbiter key` prints.
Result<std::string> query_arbiter_key();

// Requests a bootstrap unless the group exists. Returns why it does not exist yet, or an empty
// string.
std::string try_bootstrap(const std::string& group, bool without_absent_nodes);

// Makes assentd read assent.conf, if it is running. Throws Failure if it cannot be signalled.
void reload_daemon();

}  // namespace assent::ctl::setup
