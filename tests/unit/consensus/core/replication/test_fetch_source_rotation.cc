// Bug: two followers fetched only from each other and never asked the master again.
// Fix: after an empty ENTRIES response, a follower fetches from another node.
#include <gtest/gtest.h>

#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

TEST(FetchSource, ChangesAfterEmptyResponse) {
    Bench bench(3, Bench::voter_state(), Bench::bootstrapped_ledger(3));
    bench.connect_all_nodes();
    bench.deliver(event::Connections{{NodeId(2), NodeId(3)}});
    auto take_only_fetch = [&bench]() -> RoutedMessage {
        auto fetches = bench.take_sent<Fetch>();
        EXPECT_EQ(fetches.size(), 1u);
        return fetches.empty() ? RoutedMessage() : fetches.back();
    };
    uint64_t heartbeat_id = 0;
    auto receive_heartbeat = [&] {
        bench.receive(2, Heartbeat{Epoch(1), ++heartbeat_id, {Epoch(1), Index(5)}, {}});
    };
    receive_heartbeat();
    receive_heartbeat();
    bench.sync();
    EXPECT_EQ(take_only_fetch().header.to, NodeId(2)) << "the first FETCH goes to the master";
    bench.sleep(510'000);
    RoutedMessage second = take_only_fetch();
    ASSERT_EQ(second.header.to, NodeId(3)) << "the master did not respond in time";
    Entries empty_response;
    empty_response.epoch = Epoch(1);
    empty_response.id = std::get<Fetch>(second.message).id;
    empty_response.previous = bench.view().last;
    empty_response.last = empty_response.previous;
    bench.receive(3, empty_response);
    receive_heartbeat();
    EXPECT_EQ(take_only_fetch().header.to, NodeId(2));
}

}  // namespace
}  // namespace assent
