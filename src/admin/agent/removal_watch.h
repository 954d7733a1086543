// Compares this host's removals with those of other hosts, and closes this host if another node
// proves that it was removed (rule R27). Also sends the groups the last write in each ledger of a
// removed host (rule R24). The functions block, are thread-safe, and throw Failure.
#pragma once

#include <mutex>
#include <set>

#include "admin/plans/agents.h"

namespace assent::agent {

class RemovalWatch {
  public:
    // Returns this host's state. Reads only files, because assentd starts after the agent.
    pb::RemovalState read_state();
    // Exchanges the states with the removed hosts, and with the nodes that may have other settings.
    void poll();
    // Evaluates another host's state. It can close this host only if it comes from an address in
    // the nodelist, because a removed host still has the nodes' key.
    void compare(const pb::RemovalState& other, const std::string& address, bool is_listed);
    // Reads the ledgers that this host has abandoned. Unless the host is closed, sends their last
    // writes and those of the closed hosts to assentd. Call it regularly, and on only one thread.
    void report_abandoned_writes();
    // Adds the conflicts that were observed recently.
    void report(pb::HostInspection& inspection);

  private:
    void read_abandoned_ledgers(bool is_closed);

    // The directories that read_abandoned_ledgers() has read.
    std::set<std::string> read_directories_;
    // Protects the remaining members.
    std::mutex mutex_;
    // The encoded pb::AbandonedWrite messages that no master has evaluated yet.
    std::set<std::string> abandoned_writes_;
    // For each node ID, its conflict and when that expires.
    std::map<uint32_t, std::pair<pb::RemovalConflict, admin::TimePoint>> conflicts_;
};

}  // namespace assent::agent
