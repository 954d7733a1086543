// Bug (found by fuzz_ledger): state-a and state-b were restored from an older copy while the
// segments stayed current. The ledger opened, and the node had forgotten the votes
// that it had granted since the copy.
// Fix: each record stores the start number of the incarnation that wrote it, and state files with a
// lower start number are refused.
#include "ledger_helpers.h"

namespace assent::ledger {
namespace {

void open_and_append_entry(FaultEnv& env, uint64_t index) {
    RecoveryInfo opened;
    const auto store = Store::open(env, test_options(), opened);
    write_and_sync(*store, make_append_unit(index, 1));
}

TEST(StateFileRegression, StateFilesOlderThanLastRecordAreRefused) {
    FaultEnv env;
    open_and_append_entry(env, 1);
    const std::string state_a = env.contents("/ledger/state-a"),
                      state_b = env.contents("/ledger/state-b");
    open_and_append_entry(env, 2);
    open_and_append_entry(env, 3);
    env.set_contents("/ledger/state-a", state_a);
    env.set_contents("/ledger/state-b", state_b);
    const std::string error = open_error_message(env, test_options());
    EXPECT_NE(error.find("older than the last record"), std::string::npos)
        << "error from open (empty if it succeeded): " << error;
}

}  // namespace
}  // namespace assent::ledger
