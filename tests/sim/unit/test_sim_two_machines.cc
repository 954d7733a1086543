// Runs the simulator's scripts for rule R21.
#include <gtest/gtest.h>

#include "tests/sim/two_machines.h"

namespace assent::sim {
namespace {

void expect_seeds_pass(const std::string& aim, uint64_t seed_count) {
    RunOptions options;
    options.aim = aim;
    for (options.seed = 1; options.seed <= seed_count; ++options.seed) {
        const RunResult result = run_two_machines(options);
        EXPECT_EQ(result.failure, FailureKind::none)
            << "sim --aim=" << aim << " --seed " << options.seed << ": " << result.description;
    }
}

TEST(TwoMachineRuns, EveryCombinationOfOneWayCutsLetsTwoConnectedVotersContinue) {
    expect_seeds_pass("one-way-cuts", 64);
}

TEST(TwoMachineRuns, PartitionGivesAllGroupsToOneNode) { expect_seeds_pass("split-groups", 40); }

TEST(TwoMachineRuns, NodeWithoutPacketLossWins) { expect_seeds_pass("lossy-node", 20); }

TEST(TwoMachineRuns, FirstNodeStartsAloneUnlessItMissedWrites) {
    expect_seeds_pass("orderly-stop", 12);
}

TEST(TwoMachineRuns, MasterDoesNotResignForFrozenNode) { expect_seeds_pass("frozen-successor", 8); }

}  // namespace
}  // namespace assent::sim
