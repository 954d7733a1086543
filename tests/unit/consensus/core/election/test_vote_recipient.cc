// Bug: a VOTE message did not name its candidate, so two candidates of the same epoch counted each
// other's votes.
// Fix: the header of a VOTE names the candidate, also on CPG, and other nodes ignore it.
#include <gtest/gtest.h>

#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

TEST(VoteRecipient, VoteForOtherCandidateIsNotCounted) {
    Bench bench(3);
    bench.connect_all_nodes();
    bench.receive(2, bench.peer_status());
    bench.receive(3, bench.peer_status());
    bench.sync();
    Epoch epoch = bench.view().state.ballot;
    Header header;
    header.from = NodeId(2);
    header.to = NodeId(3);
    header.ledger = LedgerId(102);
    header.incarnation = Incarnation(502);
    header.cluster = bench.cluster();
    header.sequence = 100;
    bench.deliver(event::MessageReceived{header, Vote{epoch, true, epoch, Position()}, true});
    EXPECT_FALSE(bench.replica().is_master());
    header.to = NodeId(1);
    header.sequence = 101;
    bench.deliver(event::MessageReceived{header, Vote{epoch, true, epoch, Position()}, true});
    EXPECT_TRUE(bench.replica().is_master());
}

TEST(VoteRecipient, VoteSentOverCpgNamesCandidate) {
    Bench bench(3, Bench::voter_state(), Bench::bootstrapped_ledger(3));
    bench.connect_all_nodes();
    bench.deliver(event::Connections{{NodeId(2), NodeId(3)}});
    // Wait until the rollback check (R15) has timed out.
    bench.sleep(1'000'000);
    bench.receive(2, VoteRequest{Epoch(1), bench.view().last, false, nullptr});
    bench.sync();
    auto votes = bench.take_sent<Vote>();
    ASSERT_EQ(votes.size(), 1u);
    EXPECT_TRUE(std::get<Vote>(votes[0].message).granted);
    EXPECT_TRUE(votes[0].route.cpg);
    EXPECT_EQ(votes[0].header.to, NodeId(2));
}

// Bug: a voter repeated its vote within an epoch without checking the candidate's ledger again.
// Fix: a candidate that now has a new, shorter ledger is refused.
TEST(RepeatedVoteRequest, IsRefusedAfterCandidateReplacedItsDisk) {
    std::vector<EntryPtr> ledger = Bench::bootstrapped_ledger(3);
    ledger.push_back(steady_state_write(2));
    Bench bench(3, Bench::voter_state(1), ledger);
    bench.connect_all_nodes();
    for (uint32_t n : {2, 3}) bench.receive(n, bench.peer_status());
    bench.sleep(500'000);
    bench.sync();
    const auto is_vote_granted = [&bench](const Position& last) {
        bench.take_all_sent();
        bench.receive(2, VoteRequest{Epoch(9), last, false, nullptr});
        bench.sync();
        const std::vector<RoutedMessage> votes = bench.take_sent<Vote>();
        return votes.size() == 1 && std::get<Vote>(votes[0].message).granted;
    };
    EXPECT_TRUE(is_vote_granted(bench.view().last));
    EXPECT_TRUE(is_vote_granted(bench.view().last));
    bench.replace_disk(2);
    EXPECT_FALSE(is_vote_granted({}));
}

}  // namespace
}  // namespace assent
