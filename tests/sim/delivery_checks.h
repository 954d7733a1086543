// Checks the elapsed time (R18), the history and the fencing number (R19) of every write that a
// daemon delivers to an attached application.
#pragma once

#include <map>

#include "world.h"

namespace assent::sim {

class DeliveryChecks {
  public:
    // Installs the checks in `world`, which must not run after this object has been destroyed.
    explicit DeliveryChecks(World& world);

  private:
    void check_confirm(NodeId node, const pb::ToApplication::Confirm& confirm);
    void check_history(NodeId node, Index index);
    void check_elapsed_time(const Entry& entry);
    void scan_decided_entries();

    World& world_;
    // The bounds for the true time at which each stamped write was created.
    std::map<std::pair<Position, uint64_t>, Span> creation_times_;
    // The last decided entry that has been scanned, its cluster, and the last stamped write.
    Index scanned_index_;
    ClusterId scanned_cluster_;
    EntryPtr last_stamped_write_;
    // For the first index of each history, the ID that was delivered for it, if any.
    std::map<Index, ClusterId> histories_;
    // The history that each node has last sent in a Confirm.
    std::map<NodeId, ClusterId> sent_histories_;
};

}  // namespace assent::sim
