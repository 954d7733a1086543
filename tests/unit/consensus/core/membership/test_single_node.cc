// Bug: a single-node cluster never bootstrapped, because only a STATUS message from another node
// triggered the attempt.
// Fix: quorum notifications from corosync and timers trigger it too.
#include <gtest/gtest.h>

#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

TEST(SingleNodeBootstrap, StartsOnQuorumAndConfirmsWrite) {
    Bench bench(1);
    bench.connect_all_nodes();
    bench.sync();
    ASSERT_TRUE(bench.replica().is_master());
    bench.deliver(event::Submit{Token(1), ClientId{Index(0), 11}, 1, 1, "x"});
    bench.deliver(event::Flush{});
    EXPECT_TRUE(bench.take_responses().empty()) << "no response may be sent before the sync";
    bench.sync();
    auto responses = bench.take_responses();
    ASSERT_EQ(responses.size(), 1u);
    EXPECT_EQ(responses[0].kind, ResponseKind::confirmed);
    EXPECT_EQ(responses[0].index, Index(3));
    // The decided entries are CONFIG, EPOCH and the write.
    EXPECT_EQ(bench.take_decided_entries().size(), 3u);
}

TEST(SingleNodeBootstrap, StartsWhenNodelistArrivesLast) {
    Bench bench(1);
    bench.deliver(event::NodeList{});
    bench.connect_all_nodes();
    bench.sync();
    ASSERT_FALSE(bench.cluster());
    bench.deliver(event::NodeList{{{NodeId(1), 1}}});
    bench.sleep(400'000);
    bench.sync();
    EXPECT_TRUE(bench.replica().is_master());
}

// A node had quarantined its data in favour of its peers' data, and restarted with a nodelist that
// contained only itself (seed 7026633 with attached applications).
TEST(SingleNodeBootstrap, RequiresAdministratorAfterQuarantine) {
    Options options = Bench::default_options();
    options.quarantined = true;
    Bench bench(1, Bench::empty_state(), {}, options);
    bench.connect_all_nodes();
    bench.sleep(5'000'000);
    bench.sync();
    EXPECT_FALSE(bench.cluster());
    EXPECT_NE(describe(bench.availability().reason).find("was quarantined"), std::string::npos)
        << describe(bench.availability().reason);
    bench.deliver(event::Bootstrap{Token(1), true});
    bench.sync();
    EXPECT_TRUE(bench.cluster()) << "a forced bootstrap is still allowed";
}

}  // namespace
}  // namespace assent
