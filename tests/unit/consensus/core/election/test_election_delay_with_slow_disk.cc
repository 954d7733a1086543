// Bug: the preferred candidate could not start an election because it had been rolled back, and
// this node had a slow disk. Its election delay was longer than a round of STATUS messages, and
// each round restarted the delay, so no master was ever elected.
#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

TEST(ElectionDelay, IsNotRestartedByStatusRounds) {
    Bench bench(3, Bench::voter_state(), Bench::bootstrapped_ledger(3));
    bench.connect_all_nodes();
    bench.receive(3, VoteRequest{Epoch(1), {Epoch(0), Index(1)}, false, nullptr});
    bench.sleep(700'000);
    // This sync took 700 ms, so the node expects its next sync to be slow too.
    bench.sync();
    Status preferred = bench.peer_status();
    preferred.last = {Epoch(1), Index(9)};
    bool has_requested_votes = false;
    for (int i = 0; i < 400 && !has_requested_votes; ++i) {
        bench.sleep(50'000);
        for (const RoutedMessage& out : bench.take_all_sent()) {
            has_requested_votes |= std::holds_alternative<VoteRequest>(out.message);
            const auto* status = std::get_if<Status>(&out.message);
            if (!status || !status->reply_requested) continue;
            bench.receive(2, preferred);
            bench.receive(3, bench.peer_status());
        }
        if (bench.view().role == Role::candidate) bench.sync();
    }
    EXPECT_TRUE(has_requested_votes);
}

}  // namespace
}  // namespace assent
