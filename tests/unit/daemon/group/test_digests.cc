// Tests which node detects that its application has diverged.
#include <gtest/gtest.h>

#include "daemon/group/driver/digests.h"
#include "fake_environment.h"

namespace assent {
namespace {

// Simulates three or more nodes and the digests that they exchange.
class DigestsTest : public testing::Test {
  protected:
    struct Played : test::FakeEnvironment {
        Played(DigestsTest& test, uint32_t node)
            : test(test), node(node), digests("jobs", NodeId(node), *this, *this) {}
        bool forward(NodeId to, std::string bytes) override {
            pb::Forwarded forwarded;
            EXPECT_TRUE(forwarded.ParseFromString(bytes));
            test.note(to.value,
                      test.nodes_.at(to.value)->digests.add_remote(NodeId(node), forwarded));
            return true;
        }
        const Config& config() const override { return test.config_; }

        DigestsTest& test;
        const uint32_t node;
        Digests digests;
    };
    std::map<uint32_t, std::unique_ptr<Played>> nodes_;
    std::map<uint32_t, std::string> diverged_;
    std::map<uint32_t, std::vector<NodeId>> connections_;
    Config config_;

    void open(uint32_t size) {
        for (uint32_t n = 1; n <= size; ++n) {
            config_.voters.push_back({NodeId(n), LedgerId(n), 1});
            for (uint32_t other = 1; other <= size; ++other)
                if (other != n) connections_[n].push_back(NodeId(other));
            make(n);
        }
    }
    void make(uint32_t n) {
        nodes_[n] = std::make_unique<Played>(*this, n);
        nodes_[n]->digests.on_connections(connections_[n]);
    }
    void note(uint32_t node, const Result<void>& agreement) {
        if (!agreement) diverged_[node] = agreement.error();
    }
    void report_digest(uint32_t node, uint64_t index, uint64_t value, uint32_t version = 0) {
        note(node, nodes_.at(node)->digests.add_local(Index(index), value, version));
    }
};

TEST_F(DigestsTest, EqualDigestsReportNoDivergence) {
    open(3);
    for (uint32_t n = 1; n <= 3; ++n) report_digest(n, 8, 0xabc);
    EXPECT_TRUE(diverged_.empty());
}

// Two nodes were abandoned and replaced. The digests that the old nodes sent for later entries do
// not belong to the recovered cluster.
TEST_F(DigestsTest, DiscardsDigestsAfterRecovery) {
    open(3);
    for (const uint32_t given_up : {2, 3}) report_digest(given_up, 8, 0xabc);
    nodes_.at(1)->cluster_id = {5, 5};
    report_digest(1, 8, 0xdef);
    EXPECT_EQ(diverged_.count(1), 0u) << diverged_[1];
}

TEST_F(DigestsTest, DigestsFromBeforeASkipDoNotOutvoteTheReplicaThatObeysIt) {
    open(3);
    for (auto& [id, node] : nodes_) node->add_skip_entry(9, 2);
    for (const uint32_t outdated : {2, 3}) report_digest(outdated, 8, 0xabc);
    nodes_.at(1)->add_skip_entry(10, 7);
    report_digest(1, 8, 0xdef);
    EXPECT_EQ(diverged_.count(1), 0u) << diverged_[1];
}

TEST_F(DigestsTest, OnlyMinorityNodeDiverges) {
    open(3);
    report_digest(1, 8, 0xabc);
    report_digest(2, 8, 0xdef);
    EXPECT_TRUE(diverged_.empty()) << "neither digest has a majority";
    report_digest(3, 8, 0xabc);
    ASSERT_EQ(diverged_.size(), 1u);
    EXPECT_NE(diverged_.at(2).find("at index 8,"), std::string::npos) << diverged_.at(2);
    EXPECT_NE(diverged_.at(2).find("def"), std::string::npos);
}

TEST_F(DigestsTest, DetectsDivergenceOnNodeThatReportsLast) {
    open(3);
    report_digest(1, 8, 0xabc);
    report_digest(3, 8, 0xabc);
    report_digest(2, 16, 0xdef);
    EXPECT_TRUE(diverged_.empty()) << "digests of different indexes must not be compared";
    report_digest(2, 8, 0xdef);
    EXPECT_EQ(diverged_.count(2), 1u);
}

TEST_F(DigestsTest, NoNodeDivergesWithoutMajority) {
    open(4);
    report_digest(1, 8, 1);
    report_digest(2, 8, 1);
    report_digest(3, 8, 2);
    report_digest(4, 8, 2);
    EXPECT_TRUE(diverged_.empty());
}

TEST_F(DigestsTest, MajorityCountsOnlyVotersAndTheirVotes) {
    open(5);
    // Nodes 4 and 5 are observers.
    config_.voters.resize(3);
    report_digest(1, 8, 1);
    report_digest(4, 8, 2);
    report_digest(5, 8, 2);
    report_digest(3, 8, 2);
    EXPECT_TRUE(diverged_.empty());
    config_.voters[2].votes = 3;
    report_digest(3, 8, 2);
    EXPECT_EQ(diverged_.count(1), 1u);
    EXPECT_EQ(diverged_.size(), 1u);
}

TEST_F(DigestsTest, ResendsDigestsToReconnectedNode) {
    open(3);
    nodes_.at(1)->digests.on_connections({NodeId(2)});
    nodes_.at(2)->digests.on_connections({NodeId(1)});
    for (uint32_t n = 1; n <= 2; ++n) report_digest(n, 8, 0xabc);
    report_digest(3, 8, 0xdef);
    EXPECT_TRUE(diverged_.empty());
    nodes_.at(1)->digests.on_connections({NodeId(2), NodeId(3)});
    EXPECT_TRUE(diverged_.empty());
    nodes_.at(2)->digests.on_connections({NodeId(1), NodeId(3)});
    EXPECT_EQ(diverged_.count(3), 1u);
}

TEST_F(DigestsTest, ReplacedStoreIsEvaluatedAgain) {
    open(3);
    report_digest(2, 8, 0xdef);
    nodes_.at(2)->digests.clear_local();
    report_digest(1, 8, 0xabc);
    report_digest(3, 8, 0xabc);
    EXPECT_TRUE(diverged_.empty());
    report_digest(2, 8, 0xabc);
    EXPECT_TRUE(diverged_.empty());
}

TEST_F(DigestsTest, KeepsOnlyRecentDigests) {
    open(3);
    report_digest(1, 1, 0xabc);
    report_digest(3, 1, 0xabc);
    for (uint64_t i = 2; i < 2 + Digests::kMaxDigestsPerNode; ++i) {
        report_digest(1, i, 0xabc);
        report_digest(3, i, 0xabc);
    }
    report_digest(2, 1, 0xdef);
    EXPECT_TRUE(diverged_.empty());
    report_digest(2, 2, 0xdef);
    EXPECT_EQ(diverged_.count(2), 1u);
}

TEST_F(DigestsTest, ReportsMismatchWhenAllDigestsDiffer) {
    open(3);
    for (uint32_t n = 1; n <= 3; ++n) report_digest(n, 8, n);
    EXPECT_TRUE(diverged_.empty());
    for (uint32_t n = 1; n <= 3; ++n) {
        const std::optional<Mismatch> mismatch = nodes_.at(n)->digests.mismatch();
        ASSERT_TRUE(mismatch);
        EXPECT_EQ(mismatch->index, Index(8));
        EXPECT_EQ(mismatch->nodes.size(), 3u);
    }
    for (uint32_t n = 1; n <= 3; ++n) report_digest(n, 16, 0xabc);
    EXPECT_FALSE(nodes_.at(1)->digests.mismatch());
}

TEST_F(DigestsTest, ReportsNoMismatchWhenMajorityAgrees) {
    open(3);
    for (uint32_t n = 1; n <= 3; ++n) report_digest(n, 8, n == 2);
    for (uint32_t n = 1; n <= 3; ++n) EXPECT_FALSE(nodes_.at(n)->digests.mismatch());
}

TEST_F(DigestsTest, MismatchOfTwoNodesEndsWhenStoreIsReplaced) {
    open(2);
    report_digest(1, 8, 1);
    EXPECT_FALSE(nodes_.at(1)->digests.mismatch());
    report_digest(2, 8, 2);
    EXPECT_TRUE(nodes_.at(1)->digests.mismatch());
    nodes_.at(2)->digests.announce_store_replaced();
    EXPECT_FALSE(nodes_.at(1)->digests.mismatch());
}

TEST_F(DigestsTest, IgnoresDigestsFromAnotherHistory) {
    open(3);
    for (uint32_t n = 1; n <= 3; ++n) {
        auto entry = std::make_shared<Entry>(*test::write_at(1));
        entry->digest = n == 1 ? 0x01d : 0x4e3;
        nodes_.at(n)->ledger = {entry};
        report_digest(n, 1, entry->digest);
    }
    EXPECT_TRUE(diverged_.empty());
    EXPECT_FALSE(nodes_.at(1)->digests.mismatch());
}

TEST_F(DigestsTest, ComparesOnlyApplicationsOfTheSameVersion) {
    open(3);
    for (uint32_t n = 1; n <= 3; ++n) report_digest(n, 8, 0xabc, 1);
    for (uint32_t n = 1; n <= 2; ++n) {
        report_digest(n, 8, 0xdef, 2);
        EXPECT_TRUE(diverged_.empty());
        for (const auto& [id, node] : nodes_) EXPECT_FALSE(node->digests.mismatch());
    }
    report_digest(3, 8, 0xbad, 2);
    EXPECT_EQ(diverged_.count(3), 1u);
}

// All applications of an idle group are replaced by a program with another digest function.
TEST_F(DigestsTest, DigestsOfAnEarlierComparisonProveNoDivergence) {
    open(3);
    const auto compare = [this](uint64_t id, const std::vector<uint64_t>& values) {
        for (const auto& [n, node] : nodes_) node->digests.begin_comparison(Index(8), id);
        for (uint32_t n = 1; n <= 3; ++n) report_digest(n, 8, values[n - 1]);
    };
    compare(1, {0xabc, 0xabc, 0xabc});
    compare(2, {0xdef, 0xdef, 0xdef});
    EXPECT_TRUE(diverged_.empty());
    compare(3, {0xbad, 0xdef, 0xdef});
    EXPECT_EQ(diverged_.size(), 1u);
    EXPECT_EQ(diverged_.count(1), 1u);
}

}  // namespace
}  // namespace assent
