// Bug: the ledger was compacted after startup, and then the application lost its store. The core
// still used the first index from startup and assumed that the ledger could rebuild the state, so
// the node became master on its own without any application state.
#include <gtest/gtest.h>

#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

bool becomes_master_alone(Index first_index) {
    Bench bench{2, Bench::voter_state(1), Bench::ledger_with_arbiter(2, 1),
                Bench::options_with_application(), Index(3)};
    bench.deliver(event::View{RingId{NodeId(1), 4}, {NodeId(1)}});
    bench.deliver(event::Quorum{true});
    bench.deliver(event::ArbitersConfigured{{"a"}, false});
    bench.deliver(event::ArbiterConnection{"a", ArbiterId(7)});
    bench.deliver(event::ApplicationAttached{Index(0), first_index});
    ArbiterRecord record{Epoch(1), kVoter1, {Epoch(1), 1, {kVoter1, kVoter2}}};
    bench.run_with_arbiters(3'000'000, record);
    return bench.replica().is_master();
}

TEST(LostApplicationStore, LoneNodeIsElectedOnlyWithUncompactedLedger) {
    EXPECT_TRUE(becomes_master_alone(Index(1)));
    EXPECT_FALSE(becomes_master_alone(Index(3)));
}

}  // namespace
}  // namespace assent
