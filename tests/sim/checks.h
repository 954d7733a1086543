// What only the simulator can check, as it sees the application beside the node: what was accepted was asked, and
// client tables are alike.
#pragma once

#include <algorithm>
#include <map>
#include <set>
#include <string>

#include "core/replica.h"

namespace assent::sim {

// Of one node; lives over its restarts.
class AcceptCheck {
  public:
    // The application was told to have taken these, as the entries were when it was asked.
    void took(Position p) { taken_.insert(p); }
    // It has another node's state, with everything up to there.
    void loaded(Index upto) { loaded_ = upto; }
    void told_healthy(bool healthy) { healthy_ = healthy; }
    // The accepted index moves over no WRITE that the application did not take (R5). Empty, or what is wrong.
    // What lies at or below `applied` it has applied, or knows to be cancelled.
    std::string accepted(const Replica& replica, Index accepted_index, bool asked, Index applied);
    void cut(Index from) { accepted_index_ = std::min(accepted_index_, prior(from)); }
    void restarted(Index accepted_index) {
        accepted_index_ = accepted_index;
        healthy_ = true;
    }

  private:
    std::set<Position> taken_;
    bool healthy_ = true;
    Index accepted_index_;
    Index loaded_;
};

// Of all nodes: the client table after an index is the same everywhere (R10).
class TableCheck {
  public:
    std::string decided(NodeId node, Index upto, const ClientTable& table);

  private:
    std::map<Index, uint64_t> digests_;
};

}  // namespace assent::sim
