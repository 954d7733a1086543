// Bug (found by the simulator): the first incarnation was killed after it had created state-a and
// state-b, but before it synced the directory. The next incarnation found both files and failed
// while writing state-b. A power loss then removed state-a, and the ledger could not be opened.
// Fix: every incarnation syncs the directory before it writes a state file.
#include "ledger_helpers.h"

namespace assent::ledger {
namespace {

struct SimulatedKill {};

void open_and_crash_before_directory_sync(FaultEnv& env) {
    env.on_operation([](FaultEnv::Op op, const std::string&) {
        if (op == FaultEnv::Op::sync_dir) throw SimulatedKill();
    });
    RecoveryInfo opened;
    EXPECT_THROW(Store::open(env, test_options(), opened), SimulatedKill);
    env.on_operation({});
    env.crash(FaultEnv::Loss::nothing);
}

TEST(StateFileRegression, DirectoryIsSyncedBeforeStateFileIsOverwritten) {
    for (uint64_t seed = 1; seed <= 200; ++seed) {
        SCOPED_TRACE(seed);
        FaultEnv env(seed);
        open_and_crash_before_directory_sync(env);
        ASSERT_TRUE(env.exists("/ledger/state-a") && env.exists("/ledger/state-b"));

        env.fail(FaultEnv::Op::write, 1 + seed % 2);
        ASSERT_NE(open_error_message(env, test_options()).find("made to fail"), std::string::npos);
        env.crash(FaultEnv::Loss::some);
        ASSERT_EQ(open_error_message(env, test_options()), "");
    }
}

}  // namespace
}  // namespace assent::ledger
