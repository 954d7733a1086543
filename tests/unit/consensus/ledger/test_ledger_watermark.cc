// Tests when a ledger trusts its disk (rule R25).
#include <unistd.h>

#include "ledger_helpers.h"

namespace assent::ledger {
namespace {

class LedgerWatermark : public ::testing::Test {
  protected:
    const NodeState& open() {
        store_.reset();
        store_ = Store::open(env_, options_, recovery_);
        return recovery_.state;
    }
    void restore(const std::map<std::string, std::string>& files) {
        store_.reset();
        env_.wipe();
        for (const auto& [path, contents] : files) env_.set_contents(path, contents);
    }

    FaultEnv env_;
    LedgerOptions options_ = test_options();
    RecoveryInfo recovery_;
    std::unique_ptr<Store> store_;
};

TEST_F(LedgerWatermark, TrustsDiskAfterKillAtAnyPoint) {
    EXPECT_FALSE(open().unverified);
    EXPECT_FALSE(open().unverified);
    write_and_sync(*store_, make_append_unit(1, 3));
    EXPECT_FALSE(open().unverified);
    const Persist unsynced = make_append_unit(4, 3);
    ASSERT_TRUE(store_->write(std::span(&unsynced, 1)));
    EXPECT_FALSE(open().unverified);
    EXPECT_FALSE(recovery_.state.rolled_back);
}

TEST_F(LedgerWatermark, StaysUnverifiedAfterBootUntilCoreClearsFlag) {
    open();
    options_.watermark->erase();
    EXPECT_TRUE(open().unverified);
    EXPECT_TRUE(open().unverified);
    EXPECT_FALSE(recovery_.state.rolled_back);
    Persist unit;
    unit.state = recovery_.state;
    unit.state->unverified = false;
    write_and_sync(*store_, unit);
    EXPECT_FALSE(open().unverified);
}

TEST_F(LedgerWatermark, DetectsLostRecords) {
    open();
    write_and_sync(*store_, make_append_unit(1, 3));
    const auto copy = env_.durable();
    write_and_sync(*store_, make_append_unit(4, 1));
    restore(copy);
    EXPECT_TRUE(open().rolled_back);
    EXPECT_TRUE(recovery_.state.unverified && recovery_.has_lost_data);
    EXPECT_TRUE(open().rolled_back);
}

TEST_F(LedgerWatermark, DetectsLostVote) {
    Persist unit;
    unit.state = open();
    const auto copy = env_.durable();
    unit.state->ballot = Epoch(2);
    write_and_sync(*store_, unit);
    restore(copy);
    EXPECT_TRUE(open().rolled_back);
}

TEST_F(LedgerWatermark, DoesNotTrustWatermarkOfAnotherLedger) {
    open();
    const auto copy = env_.durable();
    restore({});
    options_.new_ledger_id = LedgerId(5);
    EXPECT_FALSE(open().unverified);
    restore(copy);
    EXPECT_TRUE(open().unverified);
    EXPECT_FALSE(recovery_.state.rolled_back);
}

TEST_F(LedgerWatermark, FileOutlivesItsMapping) {
    const std::string path = ::testing::TempDir() + "watermark-" + std::to_string(::getpid());
    EXPECT_FALSE((*map_watermark(path))->load());
    (*map_watermark(path))->store({LedgerId(3), 4, {5, 6}, 7});
    EXPECT_EQ((*map_watermark(path))->load().value().sequence, 4u);
    ::unlink(path.c_str());
}

}  // namespace
}  // namespace assent::ledger
