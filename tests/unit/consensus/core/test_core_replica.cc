// Tests of a single replica that is driven event by event: which messages and responses it
// produces, and when.
#include <gtest/gtest.h>

#include "consensus/core/run.h"
#include "replica_bench.h"

namespace assent {
namespace {

TEST(Replica, BootstrapRequiresAllNodesWithSameNodelistAndEmptyLedger) {
    Bench bench(3);
    bench.connect_all_nodes();
    bench.receive(2, bench.peer_status());
    bench.sync();
    EXPECT_FALSE(bench.cluster());
    Status other_list = bench.peer_status();
    other_list.nodelist.pop_back();
    bench.receive(3, other_list);
    bench.sync();
    EXPECT_FALSE(bench.cluster());
    Status non_empty = bench.peer_status();
    non_empty.ledger_empty = false;
    bench.receive(3, non_empty);
    bench.sync();
    EXPECT_FALSE(bench.cluster());
    bench.receive(3, bench.peer_status());
    bench.sync();
    EXPECT_TRUE(bench.cluster());
}

// During a rolling upgrade, an upgraded node uses the old protocol version until all nodes are
// upgraded.
TEST(Replica, UsesHighestProtocolVersionThatAllNodesSupport) {
    Options options = Bench::default_options();
    options.protocol_max = kProtocolMax + 1;
    Bench bench(3, Bench::empty_state(), {}, options);
    const auto sent_versions = [&bench] {
        std::set<uint32_t> versions;
        bench.sleep(1'000'000);
        bench.sync();
        for (const RoutedMessage& out : bench.take_all_sent()) versions.insert(out.header.version);
        return versions;
    };
    Status older = bench.peer_status(), newer = older;
    newer.protocol_max = options.protocol_max + 1;
    bench.connect_all_nodes();
    bench.receive(2, newer);
    EXPECT_EQ(sent_versions(), std::set{kProtocolMin})
        << "node 3 has not reported its protocol version";
    bench.receive(3, older);
    EXPECT_EQ(sent_versions(), std::set{kProtocolMax});
    bench.receive(3, newer);
    EXPECT_EQ(sent_versions(), std::set{options.protocol_max});
}

TEST(Replica, RequestsVotesOnlyAfterOwnVoteIsDurable) {
    Bench bench(3);
    bench.connect_all_nodes();
    bench.receive(2, bench.peer_status());
    bench.receive(3, bench.peer_status());
    EXPECT_TRUE(bench.take_sent<VoteRequest>().empty());
    bench.sync();
    auto requests = bench.take_sent<VoteRequest>();
    ASSERT_EQ(requests.size(), 1u);
    EXPECT_NE(std::get<VoteRequest>(requests[0].message).first_config, nullptr);
}

TEST(Replica, GrantsOneVotePerEpochAfterSync) {
    Bench bench(3);
    bench.become_master_of_three();
    bench.take_sent<Vote>();
    Position last = bench.view().last;
    Epoch epoch = next(bench.view().state.ballot);
    bench.sleep(1'000'000);
    bench.receive(2, VoteRequest{epoch, last, false, nullptr});
    EXPECT_TRUE(bench.take_sent<Vote>().empty()) << "the vote is not durable yet";
    bench.sync();
    auto votes = bench.take_sent<Vote>();
    ASSERT_EQ(votes.size(), 1u);
    EXPECT_EQ(votes[0].header.to, NodeId(2));
    EXPECT_TRUE(std::get<Vote>(votes[0].message).granted);
    EXPECT_FALSE(bench.replica().is_master());
    bench.receive(3, VoteRequest{epoch, last, false, nullptr});
    bench.sync();
    votes = bench.take_sent<Vote>();
    ASSERT_EQ(votes.size(), 1u);
    EXPECT_FALSE(std::get<Vote>(votes[0].message).granted);
}

TEST(Replica, ConfirmsWriteOnlyAfterMajorityAccepts) {
    Bench bench(3);
    bench.become_master_of_three();
    ASSERT_TRUE(bench.replica().is_master());
    Epoch epoch = bench.view().state.ballot;
    bench.deliver(event::Submit{Token(1), ClientId{Index(0), 11}, 1, 1, "x"});
    bench.deliver(event::Flush{});
    bench.sync();
    EXPECT_TRUE(bench.take_responses().empty());
    // Node 2 reports the write as durable, but has not accepted it.
    bench.receive(2, Ack{epoch, Index(3), Index(2), {}});
    EXPECT_TRUE(bench.take_responses().empty());
    EXPECT_EQ(bench.view().stored, Index(3));
    EXPECT_EQ(bench.view().confirmed, Index(2));
    bench.receive(2, Ack{epoch, Index(3), Index(3), {}});
    auto responses = bench.take_responses();
    ASSERT_EQ(responses.size(), 1u);
    EXPECT_EQ(responses[0].kind, ResponseKind::confirmed);
}

TEST(Replica, IgnoresAckFromOtherLedgerOrEpoch) {
    Bench bench(3);
    bench.become_master_of_three();
    Epoch epoch = bench.view().state.ballot;
    Header header;
    header.from = NodeId(2);
    // Node 2 has a new disk.
    header.ledger = LedgerId(999);
    header.incarnation = Incarnation(777);
    header.cluster = bench.cluster();
    header.to = NodeId(1);
    bench.deliver(event::MessageReceived{header, Ack{epoch, Index(2), Index(2), {}}, false});
    EXPECT_EQ(bench.view().stored, Index(0));
    bench.receive(3, Ack{Epoch(0), Index(2), Index(2), {}});
    EXPECT_EQ(bench.view().stored, Index(0));
    bench.receive(3, Ack{epoch, Index(2), Index(2), {}});
    EXPECT_EQ(bench.view().stored, Index(2));
}

TEST(Replica, NonMasterAnswersRequestsWithNotMaster) {
    Bench bench(3);
    bench.connect_all_nodes();
    bench.deliver(event::Submit{Token(1), ClientId{Index(0), 11}, 1, 1, "x"});
    bench.deliver(event::Read{Token(2)});
    bench.deliver(event::QueryOutcome{Token(3), ClientId{Index(0), 11}, 1});
    bench.deliver(event::MoveMaster{Token(4), NodeId(2)});
    auto responses = bench.take_responses();
    ASSERT_EQ(responses.size(), 4u);
    for (const Response& response : responses)
        EXPECT_EQ(response.kind, ResponseKind::not_master) << response.token.value;
}

TEST(Replica, RepeatedWriteReceivesOriginalOutcome) {
    Bench bench(1);
    bench.connect_all_nodes();
    bench.sync();
    for (uint64_t token = 1; token <= 3; ++token) {
        bench.deliver(event::Submit{Token(token), ClientId{Index(0), 11}, 1, 1, "x"});
        if (token != 1) bench.deliver(event::Flush{});
    }
    bench.sync();
    bench.deliver(event::Submit{Token(4), ClientId{Index(0), 11}, 1, 1, "x"});
    bench.deliver(event::Flush{});
    bench.sync();
    auto responses = bench.take_responses();
    ASSERT_EQ(responses.size(), 4u);
    for (const Response& response : responses) {
        EXPECT_EQ(response.kind, ResponseKind::confirmed);
        EXPECT_EQ(response.index, Index(3));
    }
}

// A client that guesses or shares another client's ID must not be told that its own write was
// confirmed.
TEST(Replica, ReusedSequenceWithDifferentDataIsRefused) {
    Bench bench(1);
    bench.connect_all_nodes();
    bench.sync();
    const auto submit = [&bench](uint64_t token, const char* data) {
        bench.deliver(event::Submit{Token(token), ClientId{Index(0), 11}, 1, 1, data});
    };
    submit(1, "mine");
    // The original write is in the same batch.
    submit(2, "another");
    bench.deliver(event::Flush{});
    // The original write is in flight.
    submit(3, "another");
    bench.sync();
    // The original write is decided.
    submit(4, "another");
    submit(5, "mine");
    std::map<uint64_t, ResponseKind> kinds;
    for (const Response& response : bench.take_responses())
        kinds[response.token.value] = response.kind;
    EXPECT_EQ(kinds, (std::map<uint64_t, ResponseKind>{{1, ResponseKind::confirmed},
                                                       {2, ResponseKind::sequence_reused},
                                                       {3, ResponseKind::sequence_reused},
                                                       {4, ResponseKind::sequence_reused},
                                                       {5, ResponseKind::confirmed}}));
}

// A single master that receives ordered writes of one client.
struct OrderedWrites {
    OrderedWrites() {
        bench.connect_all_nodes();
        bench.sync();
    }
    void submit(uint64_t sequence, uint64_t predecessor, bool ordered = true) {
        bench.deliver(event::Submit{Token(sequence), client, sequence, 1, "data", false, ordered,
                                    predecessor});
    }
    // Decides all submitted writes and returns the newest answer for each sequence.
    std::map<uint64_t, ResponseKind> decide() {
        bench.deliver(event::Flush{});
        bench.sync();
        std::map<uint64_t, ResponseKind> kinds;
        for (const Response& response : bench.take_responses())
            kinds[response.token.value] = response.kind;
        return kinds;
    }
    const ClientId client{Index(0), 11};
    Bench bench{1};
};

TEST(SenderOrder, RefusesWriteUntilPredecessorIsInLedger) {
    OrderedWrites writes;
    writes.submit(2, 1);
    EXPECT_EQ(writes.decide()[2], ResponseKind::out_of_order);
    for (uint64_t sequence : {1, 2, 3}) writes.submit(sequence, sequence - 1);
    auto kinds = writes.decide();
    for (uint64_t sequence : {1, 2, 3}) EXPECT_EQ(kinds[sequence], ResponseKind::confirmed);
}

TEST(SenderOrder, CancelsWriteThatArrivesAfterLaterWrite) {
    OrderedWrites writes;
    writes.submit(5, 0);
    // The later write is in the same batch.
    writes.submit(1, 0);
    writes.bench.deliver(event::Flush{});
    // The later write is undecided.
    writes.submit(2, 0);
    auto kinds = writes.decide();
    EXPECT_EQ(kinds[5], ResponseKind::confirmed);
    EXPECT_EQ(kinds[1], ResponseKind::cancelled);
    EXPECT_EQ(kinds[2], ResponseKind::cancelled);
    // The later write is confirmed.
    writes.submit(3, 0);
    writes.submit(4, 0, false);
    kinds = writes.decide();
    EXPECT_EQ(kinds[3], ResponseKind::cancelled);
    EXPECT_EQ(kinds[4], ResponseKind::confirmed) << "a write that is not ordered is exempt";
}

TEST(SenderOrder, CancelInPlaceNeitherReleasesSuccessorNorOvertakes) {
    OrderedWrites writes;
    writes.bench.deliver(event::QueryOutcome{Token(2), writes.client, 2});
    EXPECT_EQ(writes.decide()[2], ResponseKind::cancelled);
    writes.submit(3, 2);
    writes.submit(1, 0);
    auto kinds = writes.decide();
    EXPECT_EQ(kinds[3], ResponseKind::out_of_order);
    EXPECT_EQ(kinds[1], ResponseKind::confirmed);
}

TEST(Replica, UrgentWritesEnterFullQueueDirectlyAfterItsHead) {
    Options options = Bench::default_options();
    options.max_queue_bytes = 3 * (1'000 + sizeof(Entry));
    Bench bench(1, Bench::empty_state(), {}, options);
    bench.connect_all_nodes();
    bench.sync();
    for (uint64_t n = 1; n <= 6; ++n) {
        event::Submit write{Token(n), ClientId{Index(0), n}, 1, 1, std::string(1'000, 'x')};
        write.urgent = n >= 5;
        bench.deliver(std::move(write));
    }
    bench.deliver(event::Flush{});
    bench.sync();
    std::map<Index, uint64_t> confirmed;
    for (const Response& response : bench.take_responses()) {
        EXPECT_EQ(response.kind,
                  response.token == Token(4) ? ResponseKind::busy : ResponseKind::confirmed);
        if (response.kind == ResponseKind::confirmed)
            confirmed[response.index] = response.token.value;
    }
    std::vector<uint64_t> order;
    for (const auto& [index, token] : confirmed) order.push_back(token);
    EXPECT_EQ(order, (std::vector<uint64_t>{1, 5, 6, 2, 3}));
}

TEST(Replica, RestartedMasterNeedsNewElection) {
    std::vector<EntryPtr> ledger;
    NodeState state;
    {
        Bench bench(1);
        bench.connect_all_nodes();
        bench.sync();
        ASSERT_TRUE(bench.replica().is_master());
        for (const DecidedEntry& decided : bench.take_decided_entries())
            ledger.push_back(decided.entry);
        state = bench.view().state;
    }
    Bench restarted(1, state, ledger);
    restarted.connect_all_nodes();
    EXPECT_FALSE(restarted.replica().is_master());
    restarted.sleep(400'000);
    restarted.sync();
    EXPECT_TRUE(restarted.replica().is_master());
    EXPECT_GT(restarted.view().state.ballot, state.ballot);
}

// The ledger records a decision only in the following batch. If an applied entry counted as
// undecided, it could be truncated and yet remain in the application's store.
TEST(RecoveredLedger, AppliedEntriesCountAsDecided) {
    Options options;
    RecoveredLedger recovered(options, Bench::voter_state(1), Index(5));
    std::vector<EntryPtr> ledger = Bench::bootstrapped_ledger(3);
    for (uint64_t i = 2; i <= 4; ++i) ledger.push_back(entry_at(i, 1));
    auto cancel = entry_at(5, 1, EntryKind::cancel);
    cancel->cancel.index = Index(3);
    ledger.push_back(cancel);
    for (const EntryPtr& e : ledger) recovered.add(e);
    EXPECT_EQ(recovered.decided(), DecidedIndexes());
    // An index beyond the end belongs to another ledger and is ignored.
    recovered.mark_applied(Index(9));
    EXPECT_EQ(recovered.decided(), DecidedIndexes());
    recovered.mark_applied(Index(4));
    EXPECT_EQ(recovered.decided(), (DecidedIndexes{Index(4), Index(5)}))
        << "the stored index must include the CANCEL";
    EXPECT_EQ(recovered.undecided_entries().size(), 1u);
}

TEST(RecoveredLedger, SplitsLedgerAtAnnouncedConfirmedIndex) {
    Options options;
    auto entry = [](uint64_t index, uint64_t epoch, EntryKind kind) {
        auto e = std::make_shared<Entry>();
        e->index = Index(index);
        e->epoch = Epoch(epoch);
        e->kind = kind;
        if (index == 5) e->announced = {Index(3), Index(3)};
        if (kind == EntryKind::config) e->config = std::make_shared<Config>();
        if (kind == EntryKind::write) e->client = ClientId{Index(0), index}, e->sequence = 1;
        return e;
    };
    RecoveredLedger recovered(options, NodeState(), Index(4));
    recovered.add(entry(1, 0, EntryKind::config));
    recovered.add(entry(2, 1, EntryKind::epoch));
    recovered.add(entry(3, 1, EntryKind::write));
    recovered.add(entry(4, 3, EntryKind::epoch));
    recovered.add(entry(5, 3, EntryKind::write));
    EXPECT_EQ(recovered.last, (Position{Epoch(3), Index(5)}));
    EXPECT_EQ(recovered.runs, (std::vector<assent::EpochRun>{{Epoch(0), Index(1)},
                                                             {Epoch(1), Index(2)},
                                                             {Epoch(3), Index(4)}}));
    EXPECT_EQ(recovered.configs.size(), 1u);
    ASSERT_EQ(recovered.undecided_entries().size(), 2u);
    EXPECT_EQ(recovered.undecided_entries()[0]->index, Index(4));
    EXPECT_EQ(recovered.decided(), (DecidedIndexes{Index(3), Index(3)}));
    EXPECT_EQ(recovered.clients.find(ClientId{Index(0), 3}, 1).outcome, Outcome::confirmed);
    EXPECT_EQ(recovered.clients.find(ClientId{Index(0), 5}, 1).outcome, Outcome::none);
}

TEST(Proposals, BusyMasterCollectsTheWritesOfAllClientsIntoOneRun) {
    Bench bench(3, Bench::voter_state(), Bench::bootstrapped_ledger(3));
    bench.become_master_of_three();
    bench.deliver(event::Connections{{NodeId(2), NodeId(3)}});
    bench.run_as_master(100'000, {2, 3});
    bench.take_all_sent();
    for (uint64_t client = 1; client <= 20; ++client) {
        bench.deliver(event::Submit{Token(client), ClientId{Index(0), client}, 1, 1, "x"});
        if (client >= 10) bench.deliver(event::Flush{});
    }
    EXPECT_EQ(bench.take_sent<Propose>().size(), 1u);
    const int64_t max_delay_us = Bench::default_options().proposal_spacing_us;
    EXPECT_LE(bench.time_to_deadline_us(), max_delay_us);
    bench.sleep(max_delay_us);
    bench.deliver(event::Flush{});
    const auto proposals = bench.take_sent<Propose>();
    ASSERT_EQ(proposals.size(), 1u);
    EntrySpan entries = std::get<Propose>(proposals[0].message).entries;
    EXPECT_EQ(take_run(entries).size(), 10u);
}

// The normal number of proposals in flight suffices for a short round trip. On a slow link, the
// master sends further proposals at fixed intervals without waiting for acknowledgements.
TEST(Proposals, AreSentAtIntervalsWhenInFlightLimitIsReached) {
    Bench bench(3, Bench::voter_state(), Bench::bootstrapped_ledger(3), Bench::default_options(),
                {}, Bench::tcp_mode());
    bench.become_master_of_three();
    bench.deliver(event::Connections{{NodeId(2), NodeId(3)}});
    bench.run_as_master(100'000, {2, 3});
    const Options defaults = Bench::default_options();
    bench.take_all_sent();
    for (uint64_t sequence = 1; sequence <= defaults.max_proposals_in_flight + 1; ++sequence) {
        bench.deliver(event::Submit{Token(sequence), ClientId{Index(0), 11}, sequence, 1, "x"});
        bench.deliver(event::Flush{});
    }
    EXPECT_EQ(bench.take_sent<Propose>().size(), defaults.max_proposals_in_flight);
    EXPECT_LE(bench.time_to_deadline_us(), defaults.proposal_spacing_us)
        << "the replica must set a deadline, because no other event may arrive";
    bench.sleep(defaults.proposal_spacing_us);
    bench.deliver(event::Flush{});
    EXPECT_EQ(bench.take_sent<Propose>().size(), 1u);
}

}  // namespace
}  // namespace assent
