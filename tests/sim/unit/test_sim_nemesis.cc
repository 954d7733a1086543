// Tests that stopping the nemesis ends the faults on every node.
#include <gtest/gtest.h>

#include "tests/sim/nemesis.h"

namespace assent::sim {
namespace {

// Regression test for seed 3900180066 with --attached. Faults were not cleared on a node that
// stayed off, so its application still hung when it later rejoined as a voter, and all writes were
// blocked.
TEST(SimNemesis, ClearsFaultsOnNodeThatStaysOff) {
    sim::Setup setup;
    setup.seed = 1;
    setup.nodes = 3;
    setup.options.auto_accept = false;
    World world(setup);
    const NodeId last(3);
    const auto wait = [&world](int64_t us) { world.run(world.schedule().now() + us, nullptr); };
    for (uint32_t n = 1; n <= setup.nodes; ++n) world.boot(NodeId(n));
    wait(5'000'000);
    ASSERT_TRUE(world.node(last).replica().is_application_healthy());

    Nemesis nemesis(world, {{1, 1'000, FaultKind::hang_application, last, 1}});
    nemesis.start();
    wait(2'000);
    nemesis.stop({last});
    wait(5'000'000);
    ASSERT_FALSE(world.node(last).is_running());
    world.boot(last);
    wait(5'000'000);
    EXPECT_TRUE(world.node(last).replica().is_application_healthy());
    EXPECT_FALSE(world.has_failed()) << world.description();
}

}  // namespace
}  // namespace assent::sim
