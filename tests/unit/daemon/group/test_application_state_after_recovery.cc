// Bug: 'assentctl repair recover' ran on the last surviving node before its attached application
// had started. The application had applied the last write, which the ledger alone did not show as
// confirmed. It was therefore rejected as belonging to another cluster and told to discard its
// store, the only copy of the state.
// Fix: the application on the node that ran the recovery keeps its state.
#include "attached_support.h"

namespace assent::test {
namespace {

constexpr ClusterId kOldClusterId{7, 7}, kNewClusterId{1, 2};

EntryPtr config_at(uint64_t index, Config config) {
    auto entry = std::make_shared<Entry>();
    entry->index = Index(index);
    entry->kind = EntryKind::config;
    entry->config = std::make_shared<Config>(std::move(config));
    return entry;
}

class AttachAfterRecoveryTest : public AttachedTest {
  protected:
    // Opens the group on `node`. Node 1 recovered the cluster at index 9, when it knew that the
    // entries up to index 5 were confirmed. Node 2 joined later.
    void open_on_node(NodeId node) {
        const Voter first{NodeId(1), LedgerId(101), 1}, second{NodeId(2), LedgerId(102), 1};
        const Ancestor ancestor{kOldClusterId, Index(5)};
        all_configs = {config_at(1, {kOldClusterId, {first, second}, {}, {}}),
                       config_at(9, {kNewClusterId, {first}, {}, ancestor}),
                       config_at(12, {kNewClusterId, {first, second}, {}, ancestor}),
                       config_at(15, {kNewClusterId, {second}, {}, ancestor})};
        voters = *all_configs.back()->config;
        options_.node = node;
        open();
    }
    pb::Code attach_result(uint64_t applied) {
        return try_attach(store(applied, kOldClusterId), make_process(1)).code();
    }
};

TEST_F(AttachAfterRecoveryTest, RecoveringNodeKeepsStateBeyondKnownConfirmedIndex) {
    open_on_node(NodeId(1));
    EXPECT_EQ(attach_result(8), pb::DONE);
}

TEST_F(AttachAfterRecoveryTest, OtherNodeKeepsStateOnlyUpToKnownConfirmedIndex) {
    open_on_node(NodeId(2));
    EXPECT_EQ(attach_result(6), pb::BAD_CONFIGURATION)
        << "the recovered cluster may have decided entry 6 differently";
    EXPECT_EQ(attach_result(5), pb::DONE);
}

// A snapshot may come from any node, so the exception for the recovering node does not apply to it.
// The first version of the fix missed this.
TEST_F(AttachAfterRecoveryTest, SnapshotBeyondKnownConfirmedIndexIsRefused) {
    open_on_node(NodeId(1));
    for (const uint64_t index : {8, 5}) {
        driver_->restore_snapshot({77, 7, INT64_MAX}, {Index(index), 5, kOldClusterId});
        const bool refused = !replies_.empty() && replies_.back().code() == pb::BAD_CONFIGURATION;
        EXPECT_EQ(refused, index == 8) << index;
        replies_.clear();
    }
}

// The store could contain a write that was skipped while this node was away.
TEST_F(AttachAfterRecoveryTest, OldClusterStateIsReplacedIfTheLedgerIsNew) {
    durable_index = Index();
    open_on_node(NodeId(2));
    durable_index = Index(15);
    pb::Attach old_store = store(5, kOldClusterId);
    old_store.set_snapshots(true);
    EXPECT_EQ(try_attach(old_store, make_process(1)).code(), pb::DONE);
    EXPECT_EQ(invalid_from, Index(1));
}

TEST_F(AttachAfterRecoveryTest, OldClusterStateAtRecoveryIndexIsRefused) {
    open_on_node(NodeId(1));
    EXPECT_EQ(attach_result(9), pb::BAD_CONFIGURATION)
        << "this state can only come from a continuation of the old cluster";
}

}  // namespace
}  // namespace assent::test
