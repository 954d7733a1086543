// Tests the conditions of rule R22 that the simulator rarely reaches.
#include <gtest/gtest.h>

#include "consensus/wire/entry_codec.h"
#include "daemon/group/restore/assessment.h"

namespace assent::restore {
namespace {

class RestoreAssessment : public testing::Test {
  protected:
    static constexpr ClusterId kOld{1, 1}, kNew{2, 2};
    static constexpr ArbiterId kArbiter{9};

    static VoterId make_member(uint32_t node) { return {NodeId(node), LedgerId(100 + node)}; }

    // Two nodes get an arbiter.
    void create_cluster(uint32_t size) {
        for (uint32_t node = 1; node <= size; ++node) {
            config_.voters.push_back({NodeId(node), make_member(node).ledger});
            survey_.nodelist.emplace_back(node);
        }
        if (size == 2) config_.arbitration = {1, {{"third", kArbiter}}};
    }

    pb::LedgerSummary& add_retired_node(uint32_t node) {
        pb::RetirementRecord& record = *survey_.reports[NodeId(node)].mutable_record();
        *record.mutable_successor() = to_key(kNew);
        record.set_is_pending(true);
        pb::LedgerSummary& ledger = *record.mutable_last_ledger();
        *ledger.mutable_cluster() = to_key(kOld);
        ledger.set_ledger(make_member(node).ledger.value);
        ledger.set_last_epoch(5);
        ledger.set_last_index(50);
        ledger.set_knows_holders(true);
        Entry entry;
        entry.index = Index(1);
        entry.kind = EntryKind::config;
        entry.config = std::make_shared<Config>(config_);
        wire::encode_entry(entry, *ledger.mutable_config());
        return ledger;
    }

    uint32_t list_risks() const { return assess_restore(survey_).summary.risks(); }
    bool is_safe() const { return !list_risks(); }

    Config config_{kOld, {}, {}};
    Survey survey_{kNew, kOld};
};

TEST_F(RestoreAssessment, ArbiterCountsOnlyWithItsFinalVoteForAPresentNode) {
    create_cluster(2);
    add_retired_node(1);
    ArbiterRecord& record = survey_.arbiter_records[{kOld, kArbiter}];
    record = {Epoch(5), make_member(1), {Epoch(5), 1, {make_member(1), make_member(2)}}};
    EXPECT_FALSE(is_safe());
    record.ballot = kAbandonedEpoch;
    EXPECT_TRUE(is_safe());
    record.voted_for = make_member(2);
    EXPECT_FALSE(is_safe());
}

TEST_F(RestoreAssessment, ArbiterGrantsNothingAfterItsFinalVote) {
    const VoterId member = make_member(2);
    ArbiterRecord record{kAbandonedEpoch, make_member(1), {Epoch(5), 1, {member}}};
    for (const Epoch epoch : {Epoch(6), kAbandonedEpoch, next(kAbandonedEpoch)})
        EXPECT_FALSE(would_grant_vote(record, {epoch, member, {member}, Epoch(5)}));
    EXPECT_FALSE(apply_arbiter_request(record, InSyncSet{Epoch(5), 2, {member}}));
}

TEST_F(RestoreAssessment, RolledBackOrWipedNodeDoesNotCount) {
    create_cluster(3);
    add_retired_node(1);
    pb::LedgerSummary& ledger = add_retired_node(2);
    EXPECT_TRUE(is_safe());
    ledger.set_rolled_back(true);
    EXPECT_FALSE(is_safe());
    ledger.set_rolled_back(false);
    ledger.set_ledger(7);
    EXPECT_FALSE(is_safe());
}

TEST_F(RestoreAssessment, EarlierCoordinatorMustBePresent) {
    create_cluster(3);
    add_retired_node(1);
    add_retired_node(2);
    survey_.reports[NodeId(2)].mutable_record()->add_coordinators(3);
    EXPECT_FALSE(is_safe());
    add_retired_node(3);
    EXPECT_TRUE(is_safe());
}

TEST_F(RestoreAssessment, OnlyTheMostRecentLedgerKnowsTheHolders) {
    create_cluster(2);
    add_retired_node(1).mutable_holders()->add_lasting();
    pb::LedgerSummary& newest = add_retired_node(2);
    newest.set_last_index(51);
    newest.mutable_holders()->set_wait_us(9'500'000);
    EXPECT_TRUE(is_safe());
    EXPECT_EQ(assess_restore(survey_).wait_us, 10'000'000);
    newest.set_knows_holders(false);
    EXPECT_EQ(list_risks(), uint32_t(pb::RISK_LASTING_LEASES | pb::RISK_UNKNOWN_LEASES));
}

TEST_F(RestoreAssessment, BackupOfAnotherClusterNeedsForce) {
    create_cluster(1);
    pb::LedgerSummary& ledger = add_retired_node(1);
    survey_.snapshot_cluster = {3, 3};
    EXPECT_FALSE(is_safe());
    *ledger.add_replaced() = to_key({3, 3});
    EXPECT_TRUE(is_safe());
}

TEST_F(RestoreAssessment, LastWriteMustBeInASavedCopyOfItsCluster) {
    create_cluster(1);
    add_retired_node(1).set_last_write_index(48);
    for (const auto& saved : {make_saved_state(kOld, 47), make_saved_state({3, 3}, 48)}) {
        survey_.saved = saved;
        EXPECT_EQ(list_risks(), uint32_t(pb::RISK_UNSAVED_WRITES));
    }
    *survey_.reports[NodeId(1)].mutable_record()->add_saved() = make_saved_state(kOld, 48);
    EXPECT_TRUE(is_safe());
}

TEST_F(RestoreAssessment, NewClusterNeedsTheUsualQuorumOfThePresentNodes) {
    create_cluster(5);
    for (const auto& [node, voters] : {std::pair(1u, 1u), {2, 2}, {3, 2}, {4, 4}, {5, 4}}) {
        add_retired_node(node).mutable_holders();
        EXPECT_EQ(assess_restore(survey_).min_voters, voters) << node;
    }
}

TEST_F(RestoreAssessment, OnlyArbitersLetOneWorkingApplicationContinue) {
    create_cluster(2);
    add_retired_node(1).mutable_holders();
    add_retired_node(2);
    EXPECT_EQ(assess_restore(survey_).min_voters, 1u);
    config_.arbitration = {};
    for (const uint32_t node : {1u, 2u}) add_retired_node(node).clear_config();
    EXPECT_EQ(assess_restore(survey_).min_voters, 2u);
}

TEST_F(RestoreAssessment, FirstVoterOfAnInterruptedRestoreIsNoQuorum) {
    create_cluster(1);
    survey_.nodelist = {NodeId(1), NodeId(2), NodeId(3)};
    add_retired_node(1);
    survey_.reports[NodeId(1)].mutable_record()->set_min_voters(2);
    EXPECT_EQ(list_risks(), uint32_t(pb::RISK_ABSENT_NODES));
}

}  // namespace
}  // namespace assent::restore
