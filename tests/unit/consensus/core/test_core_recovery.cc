// Tests of disaster recovery (R9), for a cluster that has permanently lost a majority or everything
// except a snapshot.
#include "replica_bench.h"

namespace assent {
namespace {

// The cluster ID that the bench uses.
constexpr ClusterId kOldClusterId{7, 7};

// Returns a ledger with a CONFIG entry of three voters and writes up to index 4. The outcome of the
// last write is unknown.
std::vector<EntryPtr> ledger_with_three_writes() {
    std::vector<EntryPtr> ledger = Bench::bootstrapped_ledger(3);
    for (uint64_t i = 2; i <= 4; ++i) ledger.push_back(steady_state_write(i));
    return ledger;
}

NodeState voter_state() {
    NodeState state = Bench::voter_state(1);
    return state;
}

void set_quorate_view(Bench& bench, std::vector<NodeId> members) {
    bench.deliver(event::View{RingId{NodeId(1), 4}, std::move(members)});
    bench.deliver(event::Quorum{true});
}

Response take_only_response(Bench& bench) {
    const std::vector<Response> responses = bench.take_responses();
    EXPECT_EQ(responses.size(), 1u);
    return responses.empty() ? Response() : responses[0];
}

TEST(Recovery, ForcedRecoveryCreatesSingleVoterClusterFromLocalLedger) {
    Bench bench(3, voter_state(), ledger_with_three_writes());
    set_quorate_view(bench, {NodeId(1)});
    bench.deliver(event::Recover{Token(1), false});
    const Response plan = take_only_response(bench);
    EXPECT_EQ(plan.kind, ResponseKind::needs_force);
    EXPECT_NE(reason_of(plan).find("node 2 (offline), node 3 (offline)"), std::string::npos)
        << reason_of(plan);
    EXPECT_NE(reason_of(plan).find("up to entry 4; the outcomes of the entries after 3"),
              std::string::npos)
        << reason_of(plan);
    bench.sync();
    EXPECT_EQ(bench.cluster(), kOldClusterId);

    bench.deliver(event::Recover{Token(2), true});
    EXPECT_TRUE(bench.take_responses().empty());
    EXPECT_EQ(bench.cluster(), kOldClusterId) << "the CONFIG is not durable yet";
    bench.deliver(event::Recover{Token(3), true});
    EXPECT_EQ(take_only_response(bench).kind, ResponseKind::refused)
        << "a second request must not displace the pending one";
    bench.sync();
    EXPECT_EQ(take_only_response(bench).kind, ResponseKind::done);
    EXPECT_NE(bench.cluster(), kOldClusterId);
    bench.sleep(2'000'000);
    bench.sync();
    const ReplicaView view = bench.view();
    EXPECT_EQ(view.role, Role::master);
    EXPECT_EQ(view.confirmed, view.last.index);
    ASSERT_EQ(view.config.voters.size(), 1u);
    EXPECT_EQ(view.config.ancestor, (Ancestor{kOldClusterId, Index(3)}));
    EXPECT_TRUE(is_state_in_lineage(bench.replica().configs(), kOldClusterId, Index(3)));
    EXPECT_FALSE(is_state_in_lineage(bench.replica().configs(), kOldClusterId, Index(4)))
        << "the old cluster may have decided entry 4 differently";
}

// Reports a confirmed write of `cluster` to a lone master, and returns the number of its losses.
size_t report_abandoned_write(Bench& bench, const ClusterId& cluster, Position position,
                              uint64_t epoch_digest = 0) {
    bench.take_responses();
    bench.deliver(
        event::AbandonedWrite{Token(9), cluster, {{position, epoch_digest}, NodeId(2), 1}});
    bench.sync();
    EXPECT_EQ(take_only_response(bench).kind, ResponseKind::done);
    return bench.status().losses.size();
}

void elect_lone_node(Bench& bench) {
    bench.sync();
    bench.sleep(2'000'000);
    bench.sync();
    ASSERT_EQ(bench.view().role, Role::master);
}

TEST(Recovery, MasterWithoutQuorumStepsDownInTheOldCluster) {
    Bench bench(3, voter_state(), ledger_with_three_writes());
    const Epoch epoch = bench.start_election();
    bench.receive(2, Vote{epoch, true, epoch, Position()});
    bench.run_as_master(200'000, {2, 3});
    set_quorate_view(bench, {NodeId(1)});
    ASSERT_EQ(bench.view().role, Role::master);
    bench.take_all_sent();
    bench.deliver(event::Recover{Token(1), true});
    const auto sent = bench.take_sent<StepDown>();
    ASSERT_EQ(sent.size(), 1u);
    EXPECT_EQ(sent[0].header.cluster, kOldClusterId);
    elect_lone_node(bench);
    EXPECT_NE(bench.view().state.cluster, kOldClusterId);
}

TEST(Recovery, RecordsEachWriteThatOnlyTheOldClusterHasOnce) {
    Bench bench(3, voter_state(), ledger_with_three_writes());
    set_quorate_view(bench, {NodeId(1)});
    bench.deliver(event::Recover{Token(1), true});
    elect_lone_node(bench);
    EXPECT_EQ(report_abandoned_write(bench, kOldClusterId, {Epoch(1), Index(4)}), 0u) << "kept";
    EXPECT_EQ(report_abandoned_write(bench, {5, 5}, {Epoch(1), Index(6)}), 0u) << "unrelated";
    EXPECT_EQ(report_abandoned_write(bench, kOldClusterId, {Epoch(1), Index(6)}), 1u);
    EXPECT_EQ(report_abandoned_write(bench, kOldClusterId, {Epoch(1), Index(5)}), 1u) << "known";
    EXPECT_EQ(report_abandoned_write(bench, kOldClusterId, {Epoch(2), Index(5)}, 99), 2u)
        << "both clusters have used epoch 2";
    bench.deliver(event::AcceptLoss{Token(2), true});
    bench.run_as_master(200'000, {});
    EXPECT_EQ(report_abandoned_write(bench, kOldClusterId, {Epoch(1), Index(6)}), 0u) << "accepted";
}

TEST(Recovery, WritesThatRestoreHasUndoneAreNoLoss) {
    Bench bench(3);
    set_quorate_view(bench, {NodeId(1)});
    bench.deliver(
        event::Bootstrap{.token = Token(1), .ancestor = {{5, 5}, Index(500)}, .cluster = {6, 6}});
    elect_lone_node(bench);
    EXPECT_EQ(report_abandoned_write(bench, {5, 5}, {Epoch(3), Index(900)}), 0u);
}

// Bug: the only surviving node refused a store that was last written two recoveries earlier.
TEST(Recovery, LineageSpansSeveralRecoveries) {
    const ClusterId second{8, 8}, third{9, 9};
    std::vector<EntryPtr> configs;
    for (const Config& c :
         {Config{kOldClusterId, {}, {}, {}}, Config{second, {}, {}, {kOldClusterId, Index(30)}},
          Config{second, {}, {}, {kOldClusterId, Index(30)}},
          Config{third, {}, {}, {second, Index(50)}}}) {
        auto entry = std::make_shared<Entry>();
        entry->config = std::make_shared<Config>(c);
        configs.push_back(entry);
    }
    EXPECT_TRUE(is_state_in_lineage(configs, kOldClusterId, Index(30)));
    EXPECT_FALSE(is_state_in_lineage(configs, kOldClusterId, Index(31)));
    EXPECT_TRUE(is_state_in_lineage(configs, second, Index(50)));
    EXPECT_TRUE(is_state_in_lineage(configs, third, Index(99)));
    EXPECT_FALSE(is_state_in_lineage(configs, {5, 5}, Index(1)));
    EXPECT_FALSE(is_state_in_lineage(configs, ClusterId(), Index()));
}

TEST(Recovery, IsRefusedIfMajorityOrNewerLedgerIsPresent) {
    Bench majority(3, voter_state(), ledger_with_three_writes());
    set_quorate_view(majority, {NodeId(1), NodeId(2)});
    majority.deliver(event::Recover{Token(1), true});
    EXPECT_EQ(take_only_response(majority).kind, ResponseKind::refused);

    Bench lagging(5, voter_state(), Bench::bootstrapped_ledger(5));
    set_quorate_view(lagging, {NodeId(1), NodeId(2)});
    Status status = lagging.peer_status();
    status.last = {Epoch(1), Index(9)};
    lagging.receive(2, status);
    lagging.deliver(event::Recover{Token(1), true});
    const Response refusal = take_only_response(lagging);
    EXPECT_EQ(refusal.kind, ResponseKind::refused);
    EXPECT_NE(reason_of(refusal).find("node 2 has a more recent ledger"), std::string::npos)
        << reason_of(refusal);
}

// Power was lost when the CONFIG entry was durable but the new cluster ID was not.
TEST(Recovery, ResumesAfterCrash) {
    std::vector<EntryPtr> ledger = ledger_with_three_writes();
    auto config = std::make_shared<Entry>();
    config->index = Index(5);
    config->epoch = Epoch(2);
    config->kind = EntryKind::config;
    config->config = std::make_shared<Config>(
        Config{{8, 8}, {{NodeId(1), LedgerId(101), 1}}, {}, {kOldClusterId, Index(3)}});
    ledger.push_back(config);
    NodeState state = voter_state();
    state.ballot = Epoch(2);
    Bench bench(3, state, ledger);
    set_quorate_view(bench, {NodeId(1)});
    bench.sleep(2'000'000);
    bench.sync();
    bench.sleep(2'000'000);
    bench.sync();
    EXPECT_EQ(bench.cluster(), (ClusterId{8, 8}));
    EXPECT_EQ(bench.view().role, Role::master);
}

// Corosync may report quorum before it reports the members.
TEST(Recovery, BootstrapIsRefusedBeforeFirstView) {
    Bench bench(3);
    event::NodeList nodes;
    nodes.nodes.push_back({NodeId(1), 1});
    bench.deliver(nodes);
    bench.deliver(event::Quorum{true});
    bench.deliver(event::Bootstrap{Token(1), true, {}});
    EXPECT_EQ(take_only_response(bench).kind, ResponseKind::refused);
}

TEST(Recovery, EmptyNodeBootstrapsOnlyOnRequest) {
    Options options = Bench::default_options();
    options.auto_bootstrap = false;
    Bench bench(1, Bench::empty_state(), {}, options);
    set_quorate_view(bench, {NodeId(1)});
    bench.sleep(5'000'000);
    bench.sync();
    EXPECT_FALSE(bench.cluster());
    EXPECT_NE(describe(bench.availability().reason).find("assentctl repair bootstrap"),
              std::string::npos)
        << describe(bench.availability().reason);
    bench.deliver(event::Bootstrap{Token(1)});
    bench.sync();
    EXPECT_EQ(take_only_response(bench).kind, ResponseKind::done);
    EXPECT_TRUE(bench.cluster());
}

TEST(Recovery, BootstrapFromSnapshotResetsLedgerToSnapshotIndex) {
    Bench bench(3);
    set_quorate_view(bench, {NodeId(1)});
    const Update update = bench.deliver(
        event::Bootstrap{.token = Token(1), .ancestor = {{5, 5}, Index(500)}, .cluster = {6, 6}});
    ASSERT_TRUE(update.persist && update.persist->compaction_point);
    EXPECT_TRUE(update.persist->resets_ledger);
    EXPECT_EQ(update.persist->compaction_point->position.index, Index(500));
    bench.sync();
    EXPECT_EQ(take_only_response(bench).kind, ResponseKind::done);
    bench.sleep(2'000'000);
    bench.sync();
    EXPECT_EQ(bench.view().role, Role::master);
    EXPECT_EQ(bench.view().config.ancestor, (Ancestor{{5, 5}, Index(500)}));
    // The snapshot does not record which client writes it contains, so earlier clients must be
    // treated as unknown to prevent duplicates.
    EXPECT_EQ(bench.replica().clients().find({Index(400), 9}, 1).outcome, Outcome::unknown);
}

}  // namespace
}  // namespace assent
