// Tests each refusal of `assentctl restore`.
#include <gtest/gtest.h>

#include "admin/plans/restore_plan.h"

namespace assent::admin {
namespace {

using status::ApplicationKind;

class PlanRestore : public testing::Test {
  protected:
    // A healthy group whose writes have not been saved yet.
    PlanRestore() {
        status_.can_read = status_.can_write = true;
        status_.application.kind = ApplicationKind::attached;
        status_.application.state = status::Health::healthy;
        status_.index.applied = 90;
        target_.assessment.set_risks(pb::RISK_UNSAVED_WRITES);
        target_.assessment.set_last_index(100);
        target_.assessment.set_unsaved_index(100);
    }

    void add_risk(pb::RestoreRisk risk) {
        target_.assessment.set_risks(target_.assessment.risks() | risk);
    }
    std::string list_failed_checks() const {
        std::string names;
        for (const Refusal& refusal : plan_restore(facts_).refusals)
            names += (names.empty() ? "" : ",") + std::string(refusal.check.name);
        return names;
    }
    void expect_refusal(const char* name, const char* text, bool can_be_forced = true) const {
        ASSERT_EQ(list_failed_checks(), name);
        const Refusal refusal = plan_restore(facts_).refusals.front();
        EXPECT_PRED_FORMAT2(testing::IsSubstring, text, refusal.message);
        EXPECT_EQ(refusal.check.can_be_forced(), can_be_forced);
        EXPECT_EQ(std::ranges::count(kRestoreChecks, std::string(name), &Check::name),
                  can_be_forced);
    }

    RestoreFacts facts_{
        "the backup", "/backups", true, true, {{"jobs", 10, false, ApplicationKind::attached}}};
    RestoreTarget& target_ = facts_.targets.front();
    status::Status& status_ = target_.status.emplace();
};

TEST_F(PlanRestore, HealthyGroupNeedsOnlyConfirmation) {
    EXPECT_EQ(list_failed_checks(), "");
    EXPECT_FALSE(plan_restore(facts_).consequences.empty());
}

TEST_F(PlanRestore, AddsOnlyAKeyValueGroupAndOnlyWithForce) {
    target_.status.reset();
    expect_refusal("unknown-group", "group add", false);
    target_.backup_kind = ApplicationKind::kv;
    expect_refusal("new-group", "lacks the group");
    EXPECT_TRUE(select_accepted_risks(target_, {.forced = {"new-group"}}) & pb::RISK_OTHER_CLUSTER);
    facts_.can_add_groups = false;
    expect_refusal("unknown-group", "group add", false);
}

TEST_F(PlanRestore, RefusesToPauseAVoteThatCorosyncNeeds) {
    facts_.group_needed_for_quorum = "jobs";
    expect_refusal("quorum-pause", "Pacemaker");
    target_.assessment.set_keeps_device_vote(true);
    EXPECT_EQ(list_failed_checks(), "");
}

TEST_F(PlanRestore, RefusesAnotherKindOfApplication) {
    target_.backup_kind = ApplicationKind::kv;
    expect_refusal("other-application", "'kv' in the backup", false);
}

TEST_F(PlanRestore, RefusesBackupThatDoesNotLoad) {
    target_.trial.set_code(pb::BAD_REQUEST);
    target_.trial.set_reason("it needs version 2");
    expect_refusal("load-failed", "it needs version 2", false);
}

TEST_F(PlanRestore, ExplainsHowToRestoreTheGroupsThatLoad) {
    const RestoreTarget healthy = target_;
    target_.trial.set_code(pb::BAD_REQUEST);
    facts_.targets.push_back(healthy);
    expect_refusal("load-failed", "with -g GROUP", false);
}

TEST_F(PlanRestore, UntestedLoadNeedsForceOnlyIfTheGroupHasData) {
    target_.trial.set_code(pb::NEEDS_FORCE);
    expect_refusal("load-untested", "not tested");
    target_.assessment.Clear();
    EXPECT_EQ(list_failed_checks(), "");
}

TEST_F(PlanRestore, NamesAbsentNodes) {
    add_risk(pb::RISK_ABSENT_NODES);
    target_.assessment.add_absent_nodes(2);
    target_.assessment.add_absent_nodes(3);
    expect_refusal("absent-nodes", "node 2 and node 3");
}

TEST_F(PlanRestore, RefusesBackupOfAnotherCluster) {
    add_risk(pb::RISK_OTHER_CLUSTER);
    expect_refusal("other-cluster", "switch off");
}

TEST_F(PlanRestore, RefusesUnknownLeases) {
    add_risk(pb::RISK_UNKNOWN_LEASES);
    expect_refusal("unknown-leases", "Stop every program");
}

TEST_F(PlanRestore, NamesTheHoldersOfLastingLeases) {
    add_risk(pb::RISK_LASTING_LEASES);
    pb::LastingLease& lease = *target_.assessment.add_lasting_leases();
    lease.set_ttl_us(3'600'000'000);
    expect_refusal("lasting-leases", "TTL of 3600 s");
    lease.set_id(7);
    target_.claims[7] = {"disk", "mounter\n"};
    expect_refusal("lasting-leases", R"("disk" of "mounter\n")");
}

TEST_F(PlanRestore, NodeWithoutMasterMustHaveAllWrites) {
    status_.can_read = status_.can_write = false;
    target_.assessment.set_unsaved_node(3);
    expect_refusal("unsaved-data", "on node 3");
    status_.index.applied = 100;
    EXPECT_EQ(list_failed_checks(), "");
}

TEST_F(PlanRestore, RefusesUnwritableDirectory) {
    facts_.is_directory_writable = false;
    expect_refusal("unsaved-data", "--save-to");
}

TEST_F(PlanRestore, AbsentApplicationNeedsForceUnlessARestoreWasInterrupted) {
    target_.assessment.clear_risks();
    status_.application.state = status::Health::absent;
    expect_refusal("unsaved-data", "overwrites its files");
    target_.trial.set_code(pb::NEEDS_FORCE);
    status_.is_restoring = true;
    status_.can_write = false;
    EXPECT_EQ(list_failed_checks(), "");
    // The other nodes have continued to write since the interruption.
    add_risk(pb::RISK_UNSAVED_WRITES);
    expect_refusal("unsaved-data", "lacks writes");
}

TEST_F(PlanRestore, ForceAcceptsOnlyTheNamedRisks) {
    EXPECT_EQ(select_accepted_risks(target_, {}), 0u);
    EXPECT_EQ(select_accepted_risks(target_, {.forced = {"absent-nodes", "new-group"}}),
              uint32_t(pb::RISK_ABSENT_NODES));
}

TEST_F(PlanRestore, ImportNeedsAnAttachedApplicationWithExistingData) {
    const auto refuse = [this] {
        const Plan plan = plan_import(status_, "/backups");
        return plan.refusals.empty() ? "" : plan.refusals.front().check.name;
    };
    EXPECT_STREQ(refuse(), "no-data");
    status_.ancestor = {"old", 1};
    EXPECT_STREQ(refuse(), "");
    EXPECT_TRUE(plan_import(status_, "/backups").steps.empty());
    status_.application.awaits_import = true;
    EXPECT_STREQ(refuse(), "");
    status_.is_restoring = true;
    status_.can_write = false;
    EXPECT_STREQ(refuse(), "no-data");
    status_.application.state = status::Health::absent;
    const Plan repetition = plan_import(status_, "/backups", "/backups/copy");
    ASSERT_EQ(repetition.refusals.size(), 1u);
    EXPECT_STREQ(repetition.refusals.front().check.name, "unsaved-data");
    status_.is_restoring = false;
    status_.application.state = status::Health::failed;
    EXPECT_STREQ(refuse(), "no-data");
    status_.application.kind = ApplicationKind::kv;
    EXPECT_STREQ(refuse(), "other-application");
}

}  // namespace
}  // namespace assent::admin
