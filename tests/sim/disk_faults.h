// Random disk faults. Damage and wipes are injected only if the cluster can tolerate the loss.
#pragma once

#include "world.h"

namespace assent::sim {

// Injects a random fault into the node's disk, now or during one of its next operations. Every
// fault except damage and wipes is temporary.
void inject_disk_fault(World& world, NodeId n, Random& random);
// Ends the disk faults on a node. Existing damage remains.
void clear_disk_faults(World& world, NodeId n);

}  // namespace assent::sim
