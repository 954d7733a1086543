// Tests of rule R11: how compaction points are created, when they are sent to a peer, and how a
// follower resets its ledger to one.
#include "replica_bench.h"

namespace assent {
namespace {

CompactionPointPtr point_with_client(Position at) {
    auto compaction_point = compaction_point_at(at, Bench::bootstrapped_ledger(3));
    compaction_point->clients.clients = {
        {{Index(0), 77}, 50, at.index, {{50, {Outcome::confirmed, 17, at.index}}}}};
    return compaction_point;
}

TEST(Compaction, ReplicaCreatesCompactionPointAndRestartsFromIt) {
    Options options = Bench::default_options();
    options.compaction_point_bytes = 250;
    std::vector<EntryPtr> ledger = Bench::bootstrapped_ledger(3);
    for (uint64_t i = 2; i <= 5; ++i) ledger.push_back(steady_state_write(i));
    RecoveredLedger recovered(options, Bench::voter_state(1), Index(5));
    for (const EntryPtr& e : ledger) recovered.add(e);
    Replica replica(options, std::move(recovered));
    const Update started = replica.step(1, event::Start{});
    ASSERT_TRUE(started.persist && started.persist->compaction_point);
    const CompactionPointPtr compaction_point = started.persist->compaction_point;
    EXPECT_EQ(compaction_point->position, (Position{Epoch(1), Index(4)}));
    EXPECT_FALSE(started.persist->resets_ledger);

    RecoveredLedger reopened(options, Bench::voter_state(1), Index(5), compaction_point);
    reopened.add(steady_state_write(5));
    EXPECT_EQ(reopened.clients.digest(), replica.clients().digest());
    EXPECT_EQ(reopened.decided().confirm, Index(4));
    EXPECT_EQ(reopened.configs.size(), 1u);
    Replica second(options, std::move(reopened));
    EXPECT_EQ(second.last(), (Position{Epoch(1), Index(5)}));
    EXPECT_EQ(second.position_at(Index(1)), (Position{Epoch(0), Index(1)}));
    EXPECT_EQ(second.clients().find({Index(0), 77}, 3).outcome, Outcome::confirmed);
}

TEST(Compaction, PeerThatNeedsDroppedEntriesReceivesCompactionPoint) {
    Options options = Bench::default_options();
    options.compaction_point_bytes = 1;
    std::vector<EntryPtr> ledger = Bench::bootstrapped_ledger(3);
    for (uint64_t i = 2; i <= 9; ++i) ledger.push_back(steady_state_write(i));
    Bench bench(3, Bench::voter_state(1), ledger, options);
    bench.deliver(event::Connections{{NodeId(2), NodeId(3)}});
    bench.become_master_of_three();
    const Epoch epoch = bench.view().state.ballot;
    bench.take_all_sent();
    bench.deliver(event::EntriesRead{NodeId(2), 3, epoch, {Epoch(0), Index(1)}, {}, true});
    bench.sync();
    const auto sent = bench.take_sent<Entries>();
    ASSERT_EQ(sent.size(), 1u);
    const auto& response = std::get<Entries>(sent[0].message);
    ASSERT_TRUE(response.compaction_point);
    EXPECT_EQ(response.previous, response.compaction_point->position);
    EXPECT_GE(response.compaction_point->position.index, Index(8));
    bench.deliver(event::EntriesRead{NodeId(3), 4, epoch, {Epoch(0), Index(1)}, {}, false});
    EXPECT_TRUE(bench.take_sent<Entries>().empty())
        << "a failed read of entries that were not dropped must not send a compaction point";
}

class LedgerResetTest : public ::testing::Test {
  protected:
    // Returns the initial ledger of this node, which ends at index 6. Its master, node 2, has
    // dropped all entries up to index 100.
    static std::vector<EntryPtr> initial_ledger() {
        std::vector<EntryPtr> ledger = Bench::bootstrapped_ledger(3);
        for (uint64_t i = 2; i <= 6; ++i) ledger.push_back(steady_state_write(i));
        return ledger;
    }
    LedgerResetTest() : bench_(3, Bench::voter_state(3), initial_ledger()) {
        bench_.connect_all_nodes();
        bench_.deliver(event::Connections{{NodeId(2), NodeId(3)}});
        bench_.receive(2, Heartbeat{Epoch(3), 1, {Epoch(3), Index(110)}, {}, {}, {}});
        bench_.sync();
        bench_.take_all_sent();
    }
    void receive_compaction_point(Position at) {
        Entries response;
        response.epoch = Epoch(3);
        response.previous = at;
        response.compaction_point = point_with_client(at);
        response.last = {Epoch(3), Index(110)};
        response.announced = {Index(105), Index(110)};
        bench_.receive(2, response);
    }
    Bench bench_;
};

TEST_F(LedgerResetTest, FollowerContinuesAfterCompactionPoint) {
    receive_compaction_point({Epoch(2), Index(100)});
    EXPECT_EQ(bench_.view().last, (Position{Epoch(2), Index(100)}));
    EXPECT_EQ(bench_.view().confirmed, Index(100));
    EXPECT_EQ(bench_.view().applied, Index()) << "the application still needs a snapshot";
    EXPECT_EQ(bench_.view().durable, Index()) << "the reset is not synced yet";
    const auto last_acked_index = [this] {
        Index durable;
        for (const RoutedMessage& out : bench_.take_sent<Ack>())
            durable = std::get<Ack>(out.message).durable;
        return durable;
    };
    EXPECT_EQ(last_acked_index(), Index());
    bench_.sync();
    EXPECT_EQ(last_acked_index(), Index(100));
    bench_.receive(2, Entries{Epoch(3),
                              0,
                              {Epoch(2), Index(100)},
                              {steady_state_write(101, 3)},
                              {Epoch(3), Index(110)},
                              {}});
    EXPECT_EQ(bench_.view().last, (Position{Epoch(3), Index(101)}));
    EXPECT_EQ(bench_.replica().clients().find({Index(0), 77}, 50).outcome, Outcome::confirmed);
}

// In seed 80009074, two of three nodes accepted writes on top of a state that only the third node
// had.
TEST_F(LedgerResetTest, FollowerAcceptsNothingUntilApplicationHasSnapshot) {
    receive_compaction_point({Epoch(2), Index(100)});
    bench_.sync();
    bench_.receive(2, Entries{Epoch(3),
                              0,
                              {Epoch(2), Index(100)},
                              {steady_state_write(101, 3)},
                              {Epoch(3), Index(110)},
                              {}});
    bench_.sync();
    EXPECT_EQ(bench_.replica().durable(), Index(101));
    EXPECT_EQ(bench_.replica().accepted(), Index(100));
    bench_.deliver(event::ApplicationAttached{Index(100)});
    bench_.sync();
    EXPECT_EQ(bench_.replica().accepted(), Index(101));
}

// The master treats "durable but not accepted" as proof that a node never accepted an entry, but a
// rolled-back node may have forgotten an acceptance (seed 90012689).
TEST_F(LedgerResetTest, AckIsNoProofUntilRollbackCheckCompletes) {
    Bench unchecked(3, Bench::voter_state(3), initial_ledger());
    event::View view;
    view.ring = RingId{NodeId(1), 4};
    view.online_nodes = {NodeId(1), NodeId(2), NodeId(3)};
    unchecked.deliver(std::move(view));
    unchecked.deliver(event::Connections{{NodeId(2), NodeId(3)}});
    unchecked.receive(2, Heartbeat{Epoch(3), 1, {Epoch(3), Index(110)}, {}, {}, {}}, 0, false);
    Entries response;
    response.epoch = Epoch(3);
    response.previous = {Epoch(2), Index(100)};
    response.compaction_point = point_with_client(response.previous);
    response.last = {Epoch(3), Index(110)};
    unchecked.receive(2, response, 0, false);
    unchecked.receive(2,
                      Entries{Epoch(3),
                              0,
                              {Epoch(2), Index(100)},
                              {steady_state_write(101, 3)},
                              {Epoch(3), Index(110)},
                              {}},
                      0, false);
    unchecked.sync();
    EXPECT_EQ(unchecked.replica().durable(), Index(101));
    const auto acks = unchecked.take_sent<Ack>();
    ASSERT_FALSE(acks.empty());
    for (const RoutedMessage& out : acks)
        EXPECT_TRUE(std::get<Ack>(out.message).may_have_forgotten);
}

TEST_F(LedgerResetTest, LedgerThatContainsCompactionPointIsNotReset) {
    bench_.receive(2, Entries{Epoch(3),
                              0,
                              {Epoch(1), Index(6)},
                              {steady_state_write(7, 2), steady_state_write(8, 3)},
                              {Epoch(3), Index(110)},
                              {}});
    const Position last = bench_.view().last;
    receive_compaction_point({Epoch(2), Index(7)});
    EXPECT_EQ(bench_.view().last, last)
        << "acknowledged entries above the compaction point must be kept";
}

}  // namespace
}  // namespace assent
