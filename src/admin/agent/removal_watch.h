// Compares this host's removals with those of other hosts, and closes this host if another node
// proves that it was removed (rule R27). The functions block, are thread-safe, and throw Failure.
#pragma once

#include <mutex>

#include "admin/plans/agents.h"

namespace assent::agent {

// Reads only files, because assentd starts after the agent.
pb::RemovalState read_removal_state();

class RemovalWatch {
  public:
    // Exchanges the states with the removed hosts, and with the nodes that may have other settings.
    void poll();
    // Evaluates another host's state. It can close this host only if it comes from an address in
    // the nodelist, because a removed host still has the nodes' key.
    void compare(const pb::RemovalState& other, const std::string& address, bool is_listed);
    // Adds the conflicts that were observed recently.
    void report(pb::HostInspection& inspection);

  private:
    std::mutex mutex_;
    // For each node ID, its conflict and when that expires.
    std::map<uint32_t, std::pair<pb::RemovalConflict, admin::TimePoint>> conflicts_;
};

}  // namespace assent::agent
