// Bug (seed 615502): the STATUS message that a node sent after loading a snapshot did not reach the
// master. No further STATUS followed because nothing changed, so the master never made that node a
// voter.
// Fix: STATUS is repeated every ten seconds.
#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

TEST(StatusMessage, IsRepeatedWithoutChanges) {
    Bench bench(3);
    bench.become_master_of_three();
    bench.run_as_master(1'000'000, {2, 3});
    size_t sent = 0;
    // Run for 11 s.
    for (int n = 0; n < 220; ++n) {
        bench.sleep(50'000);
        for (const RoutedMessage& out : bench.take_all_sent()) {
            sent += std::holds_alternative<Status>(out.message);
            const auto* heartbeat = std::get_if<Heartbeat>(&out.message);
            for (uint32_t other : {2, 3}) {
                if (heartbeat)
                    bench.receive(other, HeartbeatResponse{heartbeat->epoch, heartbeat->id});
            }
        }
    }
    EXPECT_EQ(bench.view().role, Role::master);
    EXPECT_EQ(sent, 1u);
}

}  // namespace
}  // namespace assent
