// Bug: 'assentctl repair recover --yes' was accepted while the other hosts were still in the
// corosync ring and only their assentd was stopped. After a restart they continued as the old
// cluster, and both clusters confirmed writes.
// Fix: a node whose corosync is running does not count as lost.
#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

TEST(RecoveryPrecondition, IsRefusedWhileAbsentVoterIsInRing) {
    std::vector<EntryPtr> ledger = Bench::bootstrapped_ledger(3);
    ledger.push_back(steady_state_write(2));
    Bench bench(3, Bench::voter_state(1), ledger);
    bench.deliver(event::View{RingId{NodeId(1), 4}, {NodeId(1)}, {NodeId(1), NodeId(3)}});
    bench.deliver(event::Quorum{true});
    for (const bool force : {false, true}) {
        bench.deliver(event::Recover{Token(1), force});
        const std::vector<Response> responses = bench.take_responses();
        ASSERT_EQ(responses.size(), 1u);
        EXPECT_EQ(responses[0].kind, ResponseKind::refused);
        EXPECT_NE(reason_of(responses[0]).find("node 3 is not lost"), std::string::npos)
            << reason_of(responses[0]);
    }

    bench.deliver(event::View{RingId{NodeId(1), 8}, {NodeId(1)}, {NodeId(1)}});
    bench.deliver(event::Recover{Token(2), false});
    const std::vector<Response> responses = bench.take_responses();
    ASSERT_EQ(responses.size(), 1u);
    EXPECT_EQ(responses[0].kind, ResponseKind::needs_force) << reason_of(responses[0]);
}

}  // namespace
}  // namespace assent
