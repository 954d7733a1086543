// Checks that need knowledge from outside a node: a node acknowledges only writes that its
// application accepted, and all client tables are identical.
#pragma once

#include <algorithm>
#include <map>
#include <set>
#include <string>

#include "consensus/core/replica.h"

namespace assent::sim {

// Checks the accepted index of one node, across restarts.
class AcceptCheck {
  public:
    // Records that the application accepted the entry at this position.
    void record_accept(Position p) { accepted_.insert(p); }
    // Records that the application loaded a snapshot that covers the entries up to `index`.
    void record_snapshot(Index index) { loaded_ = index; }
    void set_healthy(bool healthy) { healthy_ = healthy; }
    // Checks that the accepted index does not pass a WRITE that the application has not accepted
    // (R5). Entries up to `applied` are exempt because they are decided. Returns the violation or
    // an empty string.
    std::string check_accepted_index(const Replica& replica, Index accepted_index,
                                     bool uses_prepare, Index applied);
    void record_truncation(Index from) { accepted_index_ = std::min(accepted_index_, prior(from)); }
    void record_restart(Index accepted_index) {
        accepted_index_ = accepted_index;
        healthy_ = true;
    }

  private:
    std::set<Position> accepted_;
    bool healthy_ = true;
    Index accepted_index_;
    Index loaded_;
};

// Checks that the client table at a given index is the same on all nodes (R10).
class TableCheck {
  public:
    std::string check(NodeId node, Index index, const ClientTable& table);

  private:
    std::map<Index, uint64_t> digests_;
};

}  // namespace assent::sim
