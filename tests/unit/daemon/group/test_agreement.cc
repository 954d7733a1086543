// Tests when a confirmed write succeeds, and which nodes report a difference (rule R33).
#include <gtest/gtest.h>

#include "daemon/group/results/agreement.h"
#include "fake_environment.h"

namespace assent {
namespace {

class AgreementTest : public testing::Test {
  protected:
    using State = Agreement::Verdict::State;
    static constexpr std::chrono::microseconds kPatience{500'000};

    struct Driver : test::NullDriver {
        const ResultLog* result_log() const override { return &log; }
        bool has_compared_results() const override { return true; }
        ResultLog log;
    };
    struct Member : test::FakeEnvironment {
        Member(AgreementTest& owner, NodeId id)
            : test(owner), agreement({{"jobs", id, {}, [](NodeId) { return Index(); }}, kPatience},
                                     driver, cache(), *this, ports()) {
            self = id;
            master_node = NodeId(1);
            for (uint64_t i = 1; i <= 4; ++i) ledger.push_back(test::write_at(i));
        }
        bool forward(NodeId to, std::string bytes) override {
            test.messages_.emplace_back(self, to, std::move(bytes));
            return true;
        }
        const Config& config() const override { return test.config_; }
        uint32_t protocol_version(NodeId node) const override {
            return node == test.old_node_ ? kProtocolWithResults - 1 : kProtocolWithResults;
        }

        AgreementTest& test;
        Driver driver;
        Agreement agreement;
    };

    void open(uint32_t size) {
        std::vector<NodeId> all;
        for (uint32_t n = 1; n <= size; ++n) {
            all.emplace_back(n);
            config_.voters.push_back({NodeId(n), LedgerId(n), 1});
        }
        for (const NodeId id : all) {
            Member& member = members_.try_emplace(id.value, *this, id).first->second;
            member.view_nodes = all;
            std::vector<NodeId> others = all;
            std::erase(others, id);
            member.agreement.handle_connections(others);
        }
    }
    ResultLog& log(uint32_t node) { return members_.at(node).driver.log; }
    Agreement& agreement(uint32_t node) { return members_.at(node).agreement; }
    void apply(uint32_t node, uint64_t index, uint64_t checksum) {
        log(node).add(Index(index), checksum);
        exchange();
    }
    void exchange(std::chrono::microseconds elapsed = {}) {
        for (auto& [id, member] : members_) member.now_us += elapsed.count();
        for (int round = 0; round < 3; ++round) {
            for (auto& [id, member] : members_) {
                member.agreement.tick();
                member.agreement.flush();
            }
            for (const auto& [from, to, bytes] : std::exchange(messages_, {})) {
                pb::Forwarded message;
                ASSERT_TRUE(message.ParseFromString(bytes));
                if (!drops_messages_) agreement(to.value).handle_forwarded(from, message);
            }
        }
    }
    State assess(uint32_t node, uint64_t index) {
        return agreement(node).assess(Index(index)).state;
    }

    Config config_;
    std::map<uint32_t, Member> members_;
    std::vector<std::tuple<NodeId, NodeId, std::string>> messages_;
    NodeId old_node_;
    bool drops_messages_ = false;
};

TEST_F(AgreementTest, WriteSucceedsOnceAMajorityHasAppliedIt) {
    open(5);
    apply(1, 1, 7);
    apply(4, 1, 7);
    EXPECT_EQ(assess(1, 1), State::waiting);
    std::vector<uint32_t> missing;
    for (const pb::Receipt& receipt : agreement(1).list_receipts(Index(1))) {
        if (receipt.is_missing()) missing.push_back(receipt.node());
    }
    EXPECT_EQ(missing, (std::vector<uint32_t>{2, 3, 5}));
    apply(5, 1, 7);
    EXPECT_EQ(assess(1, 1), State::agreed);
    EXPECT_EQ(assess(1, 2), State::waiting);
}

TEST_F(AgreementTest, MajorityOutvotesTheMaster) {
    open(3);
    apply(1, 1, 8);
    apply(2, 1, 101);
    EXPECT_EQ(assess(1, 1), State::undecided);
    apply(3, 1, 101);
    EXPECT_EQ(assess(1, 1), State::agreed);
    EXPECT_FALSE(agreement(1).assess(Index(1)).is_own_result_valid);
    EXPECT_TRUE(agreement(2).assess(Index(1)).is_own_result_valid);
    for (const uint32_t node : {1, 2, 3}) {
        EXPECT_EQ(agreement(node).disputes().is_outvoted(), node == 1);
        EXPECT_FALSE(agreement(node).disputes().mismatch());
    }
}

TEST_F(AgreementTest, StoreIsOutvotedAfterTheReplyAndThenSupportsNoWrite) {
    open(3);
    apply(1, 1, 101);
    apply(2, 1, 101);
    apply(3, 1, 8);
    EXPECT_TRUE(agreement(3).disputes().is_outvoted());
    apply(1, 2, 5);
    apply(3, 2, 5);
    EXPECT_EQ(assess(1, 2), State::waiting);
}

TEST_F(AgreementTest, OnlyTheDifferingWriteOfAPairFails) {
    open(2);
    apply(1, 1, 8);
    apply(2, 1, 101);
    apply(1, 2, 5);
    apply(2, 2, 5);
    EXPECT_EQ(assess(1, 1), State::differs);
    EXPECT_EQ(assess(1, 2), State::agreed);
    for (const uint32_t node : {1, 2}) {
        EXPECT_FALSE(agreement(node).disputes().is_outvoted());
        EXPECT_EQ(agreement(node).disputes().mismatch().value_or(Mismatch()).nodes.size(), 2U);
    }
}

TEST_F(AgreementTest, OtherVersionsAndMissingResultsAreNotCompared) {
    open(3);
    log(2).set_version(2);
    apply(1, 1, 8);
    apply(2, 1, 101);
    EXPECT_EQ(assess(1, 1), State::agreed);
    apply(1, 2, 8);
    log(3).set_applied(Index(2));
    exchange();
    EXPECT_EQ(assess(1, 2), State::agreed);
    EXPECT_FALSE(agreement(3).assess(Index(2)).is_own_result_valid);
    for (const uint32_t node : {1, 2, 3}) EXPECT_FALSE(agreement(node).has_dispute());
}

TEST_F(AgreementTest, LostResultDoesNotVouchForAnotherWhileAThirdNodeCanApplyTheWrite) {
    open(3);
    log(1).set_applied(Index(1));
    log(1).mark_lost(Index(1));
    apply(2, 1, 8);
    EXPECT_EQ(assess(2, 1), State::unverified);
    apply(3, 1, 101);
    for (const uint32_t node : {1, 2, 3}) {
        EXPECT_EQ(assess(node, 1), State::differs);
        EXPECT_EQ(agreement(node).disputes().mismatch().value_or(Mismatch()).nodes,
                  (std::vector{NodeId(2), NodeId(3)}));
    }
}

TEST_F(AgreementTest, PairWithAnArbiterWaitsForAStuckStoreOnlyUntilItIsStalled) {
    open(2);
    config_.arbitration = {1, {ArbiterEndpoint()}};
    members_.at(1).decide(1);
    apply(1, 1, 7);
    exchange(kPatience / 2);
    EXPECT_EQ(assess(1, 1), State::waiting);
    exchange(kPatience);
    EXPECT_EQ(assess(1, 1), State::agreed);
    EXPECT_EQ(agreement(1).list_stalled_nodes(), std::vector{NodeId(2)});

    apply(2, 1, 7);
    EXPECT_TRUE(agreement(1).list_stalled_nodes().empty());
    members_.at(1).decide(2);
    apply(1, 2, 7);
    EXPECT_EQ(assess(1, 2), State::waiting);
}

TEST_F(AgreementTest, NothingIsRequiredUntilAllVotersAreUpgraded) {
    open(3);
    old_node_ = NodeId(3);
    EXPECT_EQ(assess(1, 1), State::not_required);
    old_node_ = NodeId();
    EXPECT_EQ(assess(1, 1), State::waiting);
}

TEST_F(AgreementTest, LostReportIsRequestedAgain) {
    open(2);
    drops_messages_ = true;
    apply(1, 1, 8);
    apply(2, 1, 101);
    drops_messages_ = false;
    apply(1, 2, 5);
    apply(2, 2, 5);
    exchange(std::chrono::seconds(1));
    EXPECT_EQ(assess(1, 1), State::differs);
    EXPECT_EQ(assess(1, 2), State::agreed);
}

TEST_F(AgreementTest, MalformedReportIsIgnored) {
    open(2);
    apply(1, 1, 8);
    for (const uint32_t step : {0, 2}) {
        pb::Forwarded message;
        pb::ResultReport& report = *message.mutable_result_report();
        report.mutable_upto()->set_index(1);
        report.mutable_upto()->set_epoch(1);
        report.add_steps(step);
        report.add_checksums(8);
        EXPECT_TRUE(agreement(1).handle_forwarded(NodeId(2), message));
        EXPECT_EQ(assess(1, 1), State::waiting);
    }
}

}  // namespace
}  // namespace assent
