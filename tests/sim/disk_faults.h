// Random disk faults.
#pragma once

#include "world.h"

namespace assent::sim {

// Injects a random fault into the node's disk, now or during one of its next operations. Every
// fault except damage and wipes is temporary.
void inject_disk_fault(World& world, NodeId n, Random& random);
// Damages or wipes the node's disk.
void destroy_disk_data(World& world, NodeId n, Random& random);
// Ends the disk faults on a node. Existing damage remains.
void clear_disk_faults(World& world, NodeId n);

}  // namespace assent::sim
