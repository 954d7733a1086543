// Tests that the simulator's copy of the core checks its preconditions.
#include <gtest/gtest.h>

#include "consensus/core/storage/log.h"
#include "tests/sim/planted.h"

namespace assent::sim {
namespace {

void release_missing_entry() { core::Log().release(Index(1)); }

TEST(SimPreconditionsDeathTest, ViolationAborts) {
    EXPECT_DEATH(release_missing_entry(), "assertion failed: upto <= last_.index");
}

TEST(SimPreconditionsDeathTest, ViolationIsIgnoredWhileMutantIsActive) {
    const auto run_mutant = [] {
        planted::chosen = planted::id(planted::mutants.front().name);
        release_missing_entry();
        std::_Exit(0);
    };
    EXPECT_EXIT(run_mutant(), ::testing::ExitedWithCode(0), "");
}

}  // namespace
}  // namespace assent::sim
