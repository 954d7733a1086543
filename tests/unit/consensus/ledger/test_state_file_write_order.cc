// Bug: a write of the second state file was torn. The next incarnation wrote the first file first,
// and that write was torn too. Two failed writes thus left no intact copy.
// Fix: the copy that is known to be intact is written last.
#include <gtest/gtest.h>

#include "consensus/ledger/state_file.h"
#include "tests/support/memory_env.h"

namespace assent::ledger {
namespace {

StateBlock make_state_block(uint64_t ballot, uint64_t sequence) {
    StateBlock result;
    result.state.node = NodeId(1);
    result.state.ballot = Epoch(ballot);
    result.sequence = sequence;
    return result;
}

// Simulates an incarnation that loads the ballot and then fails in the `nth` write while it saves a
// higher ballot.
void load_and_fail_to_save(FaultEnv& env, uint64_t sequence, uint64_t nth) {
    StateFile file(env, "/ledger");
    StateBlock loaded;
    ASSERT_TRUE(file.load(loaded));
    EXPECT_GE(loaded.state.ballot, Epoch(1));
    env.fail(FaultEnv::Op::write, nth);
    EXPECT_FALSE(file.save(make_state_block(sequence, sequence)));
    env.crash(FaultEnv::Loss::nothing);
}

TEST(StateFileRegression, OnlyIntactCopyIsOverwrittenLast) {
    for (uint64_t seed = 1; seed <= 200; ++seed) {
        FaultEnv env(seed);
        {
            StateFile file(env, "/ledger");
            StateBlock none;
            ASSERT_FALSE(file.load(none));
            ASSERT_TRUE(file.format(make_state_block(1, 1)));
        }
        env.crash(FaultEnv::Loss::nothing);
        for (uint64_t start = 2; start <= 8; ++start) {
            SCOPED_TRACE(testing::Message() << "seed " << seed << ", start " << start);
            ASSERT_NO_THROW(load_and_fail_to_save(env, start, seed % 3 ? 1 + start % 2 : 1));
        }
    }
}

}  // namespace
}  // namespace assent::ledger
