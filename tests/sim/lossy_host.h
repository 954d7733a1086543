// A host whose switch port loses a part of its packets.
#pragma once

#include "world.h"

namespace assent::sim {

// Sets the loss on all paths of the host. A value of 0 ends the fault.
inline void set_packet_loss(World& world, NodeId n, uint32_t percent) {
    world.peer_network().set_packet_loss(n, percent);
    world.arbiters().set_packet_loss(n, percent);
    world.cpg().set_packet_loss(n, percent);
}

}  // namespace assent::sim
