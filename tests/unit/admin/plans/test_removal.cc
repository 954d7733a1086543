// Tests the plans of `cluster remove`, `cluster leave`, `node drain` and `repair recover`.
#include "admin/plans/agents.h"
#include "admin/plans/recovery.h"
#include "admin/plans/removal.h"
#include "tests/unit/admin/admin_support.h"

namespace assent::admin {
namespace {

ClusterFacts make_pair_with_arbiter() { return make_cluster(2, {{"arbiters", "third"}}); }

std::string refuse_removal(const ClusterFacts& facts, const Names& names) {
    return list_refusals(plan_removal(facts, names));
}

TEST(Consent, OverridesOnlyTheNamedChecksThatCanBeForced) {
    Plan plan;
    plan.refuse(kOnlyCopy, "x");
    EXPECT_THROW(approve_plan(plan, {true, true, {kLastNode.name}}), Refused);
    EXPECT_FALSE(approve_plan(plan, {true, true, {kOnlyCopy.name}}));
    EXPECT_TRUE(approve_plan(plan, {false, true, {kOnlyCopy.name}}));
    plan.refuse(kNodeNeeded, "y");
    EXPECT_THROW(approve_plan(plan, {false, true, {kOnlyCopy.name, kNodeNeeded.name}}), Refused);
    EXPECT_EQ(Refused(plan.refusals).exit_code(), kNodeNeeded.exit_code);
}

TEST(Removal, TwoHealthyNodesShrinkToOneAndTheIrreversibleStepsComeLast) {
    using enum RemovalStep;
    const RemovalPlan plan = plan_removal(make_cluster(2), {"n2", "2"});
    EXPECT_EQ(list_refusals(plan), "");
    EXPECT_EQ(plan.leaving.size(), 1u);
    EXPECT_EQ(plan.kinds, (std::vector{demote, await_groups, remove}));
    EXPECT_FALSE(plan.consequences.empty());
    EXPECT_EQ(plan_removal(make_cluster(2), {}).kinds,
              (std::vector{demote, await_groups, remove, uninstall}));
}

TEST(Removal, RefusesWhatWouldStopTheCluster) {
    const ClusterFacts degraded = without_node(make_cluster(3), 3);
    EXPECT_EQ(refuse_removal(degraded, {"n3"}), "");
    EXPECT_EQ(refuse_removal(degraded, {"n2"}), "node-needed");
    EXPECT_EQ(refuse_removal(degraded, {}), "node-needed");
    EXPECT_EQ(refuse_removal(make_cluster(3), {"n1"}), "own-node");
    EXPECT_THROW(refuse_removal(degraded, {"n4"}), Failure);
    EXPECT_EQ(refuse_removal(without_node(make_cluster(2), 2), {"n2"}),
              "group-unavailable settings-quorum");
    ClusterFacts facts = make_cluster(3);
    facts.hosts[2].clear_inspection();
    EXPECT_EQ(refuse_removal(facts, {"n3"}), "agent-missing");
    facts = make_pair_with_arbiter();
    facts.groups[0].arbiters[0].is_reachable = false;
    EXPECT_EQ(refuse_removal(facts, {"n2"}), "arbiters-needed");
}

TEST(Removal, RefusesToAddAQuorumDeviceThatTheMasterTimeoutDoesNotFit) {
    Section values{{"arbiters", "third"}};
    EXPECT_EQ(refuse_removal(make_cluster(3, values), {"n3"}), "");
    values["master_timeout_ms"] = "2000";
    EXPECT_EQ(refuse_removal(make_cluster(3, values), {"n3"}), "device-timeout");
}

TEST(Removal, RefusesToRemoveTheOnlyCurrentCopy) {
    ClusterFacts facts = make_pair_with_arbiter();
    facts.groups[0].can_write = false;
    EXPECT_EQ(refuse_removal(facts, {"n2"}), "group-unavailable");
    facts.groups[0].in_sync = {2};
    EXPECT_EQ(refuse_removal(facts, {"n2"}), "group-unavailable only-copy");
    facts = make_cluster(3);
    facts.groups[0].can_write = false;
    EXPECT_EQ(refuse_removal(facts, {"n2"}), "group-unavailable");
    EXPECT_EQ(refuse_removal(facts, {"n2", "n3"}), "group-unavailable only-copy");
    facts.groups[0].observers = {facts.groups[0].voters[0]};
    EXPECT_EQ(refuse_removal(facts, {"n2"}), "group-unavailable only-copy")
        << "node 1 has lost its ledger";
}

TEST(Removal, NodeIsTheLastOneBeforeTheNodelistHasFollowed) {
    ClusterFacts facts = make_cluster(2);
    settings::put_intent(facts.document, make_node(2, Intent::REMOVED));
    EXPECT_EQ(refuse_removal(facts, {}), "last-node");
}

TEST(Removal, RemovedHostCanOnlyLeave) {
    EXPECT_EQ(refuse_removal(make_cluster(1), {}), "last-node");
    ClusterFacts facts = make_cluster(3);
    facts.settings_error = "the settings have no quorum";
    EXPECT_EQ(refuse_removal(facts, {}), "still-member");
    settings::put_intent(facts.document, make_node(1, Intent::REMOVED));
    EXPECT_EQ(refuse_removal(facts, {"n2"}), "not-a-member");
    EXPECT_EQ(refuse_removal(facts, {}), "");
    EXPECT_EQ(plan_removal(facts, {}).kinds, std::vector{RemovalStep::uninstall});
}

TEST(Removal, RepeatedCommandHasNothingToDo) {
    ClusterFacts facts = make_cluster(2);
    settings::put_intent(facts.document, make_node(3, Intent::REMOVED));
    EXPECT_TRUE(plan_removal(facts, {"n3"}).steps.empty());
}

TEST(Drain, RefusesIfAGroupNeedsThisNode) {
    for (const ClusterFacts& facts :
         {make_cluster(1), make_cluster(2), without_node(make_cluster(3), 3),
          without_node(make_cluster(2), 2), without_node(make_pair_with_arbiter(), 2)})
        EXPECT_EQ(list_refusals(plan_drain(facts)), "node-needed");
    ClusterFacts facts = make_cluster(3);
    facts.settings_error = "the settings have no quorum";
    EXPECT_EQ(list_refusals(plan_drain(facts)), "no-reservation");
}

TEST(Drain, ReservationExcludesOtherNodesUntilItExpiresOrItsHolderRestarts) {
    ClusterFacts facts = make_pair_with_arbiter();
    EXPECT_EQ(plan_drain(facts).kinds, (std::vector{DrainStep::reserve, DrainStep::move_masters}));
    const auto refuse = [&facts](uint32_t node, uint64_t run, int64_t remaining_ms) {
        facts.document.mutable_reservation()->set_node(node);
        facts.document.mutable_reservation()->set_run(run);
        facts.document.mutable_reservation()->set_expires_ms(facts.now_ms + remaining_ms);
        return list_refusals(plan_drain(facts));
    };
    EXPECT_EQ(refuse(2, 2, 1), "reserved");
    EXPECT_EQ(refuse(2, 2, 0), "");
    EXPECT_EQ(refuse(2, 7, 1), "");
    EXPECT_EQ(refuse(1, 1, 1), "");
}

// Gives each online node a replica of each group. If `leader` is 0, the groups have a master.
RecoveryFacts assess(const ClusterFacts& cluster, uint32_t leader) {
    RecoveryFacts facts{cluster, {}, {}};
    for (const status::Status& group : {cluster.groups.back(), cluster.groups.front()}) {
        auto& replicas = facts.groups.emplace_back();
        for (const auto& [node, host] : cluster.hosts) {
            RecoveryFacts::Replica& replica = replicas[node] = {group, {}};
            replica.status.master = leader ? 0 : 1;
            replica.assessment.set_code(node == leader ? pb::NEEDS_FORCE : pb::OTHER_ERROR);
            if (!leader) replica.assessment.set_cause(ASSENT_CAUSE_MASTER_EXISTS);
            replica.assessment.set_reason("the assessment");
        }
    }
    return facts;
}

Names describe_steps(const RecoveryPlan& plan) {
    constexpr const char* kKinds[] = {"quorum", "recover", "follow", "bootstrap", "settings"};
    Names steps;
    for (size_t i = 0; i < plan.steps.size(); ++i) {
        const RecoveryStep& step = plan.kinds.at(i);
        steps.push_back(step.node ? fmt::format("{} {} {} {}", kKinds[step.kind], step.group,
                                                step.node, step.cluster_id)
                                  : kKinds[step.kind]);
    }
    return steps;
}

// Each step names the old cluster, so that a delayed duplicate cannot replace the new one.
TEST(Recovery, RecoversAllGroupsFromTheBestNodeAndContinuesAfterAnInterruption) {
    RecoveryFacts facts = assess(without_node(without_node(make_cluster(4), 4), 3), 2);
    const RecoveryPlan plan = plan_recovery(facts);
    EXPECT_EQ(list_refusals(plan), "");
    EXPECT_EQ(plan.lost_nodes.size(), 2u);
    EXPECT_EQ(describe_steps(plan),
              (Names{"quorum", "recover _settings 2 old", "follow _settings 1 old", "settings",
                     "recover kv 2 old", "follow kv 1 old"}));
    facts.cluster.groups.back().is_quorate = true;
    status::Status& recovered = facts.groups[0][2].status;
    recovered.master = 2;
    recovered.cluster_id = "new";
    recovered.ancestor = {"old", 7};
    EXPECT_EQ(describe_steps(plan_recovery(facts)),
              (Names{"follow _settings 1 old", "settings", "recover kv 2 old", "follow kv 1 old"}));
}

TEST(Recovery, ChangesNothingWhileTheGroupsHaveAMaster) {
    const RecoveryPlan plan = plan_recovery(assess(without_node(make_cluster(3), 3), 0));
    EXPECT_EQ(list_refusals(plan), "");
    EXPECT_TRUE(plan.steps.empty() && plan.lost_nodes.empty());
}

TEST(Recovery, RemovesAnArbiterOnlyIfItIsLost) {
    ClusterFacts cluster = without_node(make_pair_with_arbiter(), 2);
    EXPECT_EQ(plan_recovery(assess(cluster, 1)).lost_arbiters, Names());
    cluster.groups.back().arbiters[0].is_reachable = false;
    EXPECT_EQ(plan_recovery(assess(cluster, 1)).lost_arbiters, Names{"third"});
}

TEST(Recovery, RefusesWithoutASuitableReplicaOrWhileALostNodeResponds) {
    const ClusterFacts cluster = without_node(make_cluster(2), 2);
    EXPECT_EQ(list_refusals(plan_recovery(assess(cluster, 2))), "cannot-recover");
    RecoveryFacts facts = assess(cluster, 1);
    facts.responsive_nodes = {2};
    EXPECT_EQ(list_refusals(plan_recovery(facts)), "node-alive");
    for (const Intent::State state : {Intent::JOINING, Intent::DEMOTED, Intent::REMOVED}) {
        facts = assess(cluster, 1);
        settings::put_intent(facts.cluster.document, make_node(1, state));
        EXPECT_EQ(list_refusals(plan_recovery(facts)), "not-a-member");
    }
}

TEST(Recovery, AdvisesOnWhatItCannotChange) {
    RecoveryFacts facts = assess(without_node(without_node(make_cluster(4), 4), 3), 1);
    for (auto& replicas : facts.groups) replicas.erase(2);
    facts.cluster.corosync_conf.insert(0, "\n");
    const std::string advice = plan_recovery(facts).advice;
    EXPECT_PRED2(contains, advice, "n2 has no agent");
    EXPECT_PRED2(contains, advice, "Remove n3, n4 from corosync.conf");
}

// Each pair is a node ID and a ledger ID.
pb::RemovalState make_removal_state(std::pair<uint32_t, uint64_t> self,
                                    const std::vector<uint32_t>& listed,
                                    const std::vector<std::pair<uint32_t, uint64_t>>& removals) {
    const auto identify = [](Intent& node, std::pair<uint32_t, uint64_t> voter) {
        node.set_id(voter.first);
        node.add_ledger_ids(voter.second);
        node.set_removal_ms(int64_t(voter.second));
    };
    pb::RemovalState state;
    identify(*state.mutable_self(), self);
    state.mutable_listed_nodes()->Add(listed.begin(), listed.end());
    for (const auto& removal : removals) identify(*state.add_removals(), removal);
    return state;
}

TEST(MissedRemoval, IsProvenOnlyForTheSameLedgerAndUnlessItIsMutual) {
    using Conflict = pb::RemovalConflict;
    // Node 3 has joined the survivor again.
    const pb::RemovalState survivor = make_removal_state({1, 10}, {1, 3}, {{2, 20}, {3, 30}});
    const struct {
        const char* name;
        pb::RemovalState host;
        Conflict::Kind conflict;
        bool is_proven;
    } cases[] = {
        {"missed", make_removal_state({2, 20}, {1, 2, 3}, {}), Conflict::SELF_REMOVED, true},
        {"reused ID", make_removal_state({3, 30}, {1, 2, 3}, {}), Conflict::SELF_REMOVED, true},
        {"both removed 3", make_removal_state({2, 20}, {1, 2}, {{3, 30}}), Conflict::SELF_REMOVED,
         true},
        {"survivor predates 4", make_removal_state({2, 20}, {1, 2}, {{4, 40}}),
         Conflict::SELF_REMOVED, true},
        {"other ledger", make_removal_state({2, 21}, {1, 2, 3}, {}), Conflict::SELF_REMOVED, false},
        {"mutual", make_removal_state({2, 20}, {2}, {{1, 10}}), Conflict::MUTUAL, false},
        {"mutual, other ledger", make_removal_state({2, 20}, {2}, {{1, 11}}), Conflict::MUTUAL,
         false},
        {"joined again", make_removal_state({2, 21}, {1, 2}, {{2, 20}}), Conflict::NONE, false},
        {"joined, then wiped", make_removal_state({3, 32}, {1, 3}, {}), Conflict::NONE, false}};
    for (const auto& [name, host, conflict, is_proven] : cases) {
        SCOPED_TRACE(name);
        EXPECT_EQ(compare_removals(host, survivor).conflict, conflict);
        EXPECT_EQ(compare_removals(host, survivor).proof != nullptr, is_proven);
        EXPECT_EQ(compare_removals(survivor, host).conflict,
                  conflict == Conflict::SELF_REMOVED ? Conflict::OTHER_OPEN : conflict);
        EXPECT_EQ(compare_removals(survivor, host).proof, nullptr);
    }
}

TEST(Drain, NamesTheFullDiskThatMakesThisNodeNecessary) {
    ClusterFacts facts = make_cluster(2);
    facts.groups[0].voters[1].disk = status::DiskState::nearly_full;
    EXPECT_PRED2(contains, plan_drain(facts).refusals.at(0).message, "node 2 is nearly full");
}

}  // namespace
}  // namespace assent::admin
