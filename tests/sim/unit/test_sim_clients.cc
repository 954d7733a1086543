// Tests the simulator's clients.
#include <gtest/gtest.h>

#include "tests/sim/clients.h"

namespace assent::sim {
namespace {

TEST(SimClients, ProbeMovesToAnotherNodeWhenItsNodeStaysOff) {
    World world{sim::Setup()};
    Sessions sessions(world, SessionTimes());
    Clients clients(world, sessions, ClientsSetup());
    for (uint32_t n = 1; n <= world.size(); ++n) world.boot(NodeId(n));
    ASSERT_TRUE(world.run(10'000'000, [&] { return world.cluster().decided().value > 1; }));
    clients.probe(NodeId(1));
    world.power_off(NodeId(1));
    clients.stop();
    EXPECT_TRUE(world.run(60'000'000, [&] { return clients.is_idle(); }))
        << clients.describe_pending() << world.description();
    EXPECT_FALSE(clients.has_served(NodeId(1)));
}

}  // namespace
}  // namespace assent::sim
