// Tests digests of attached applications and the handling of divergence.
#include "attached_support.h"

namespace assent::test {
namespace {

class AttachedDigestTest : public AttachedTest {
  protected:
    void SetUp() override {
        options_.digest_every = 2;
        AttachedTest::SetUp();
        for (uint64_t i = 1; i <= 4; ++i) append(write_at(i));
    }
    void on_digest(Index index, uint64_t value) override {
        AttachedTest::on_digest(index, value);
        if (diverges_) driver_->set_diverged("one is not two");
    }
    bool diverges_ = false;
    static pb::Attach understands(uint64_t applied) {
        pb::Attach a = store(applied);
        a.set_digests(true);
        return a;
    }
};

TEST_F(AttachedDigestTest, RequestsDigestBetweenTwoEntries) {
    FakeApplication& app = attach(understands(0));
    driver_->compare_at(Index(2));
    decide(4);
    driver_->compare_at(Index(3));
    EXPECT_EQ(app.take_messages(), (Strings{"confirm 1 write 1", "confirm 2 write 2", "digest 2",
                                            "confirm 3 write 3", "confirm 4 write 4"}));
    digest(app, 2, 0xabc);
    EXPECT_EQ(digests_, (std::map<uint64_t, uint64_t>{{2, 0xabc}}));
    // The duplicate is ignored.
    digest(app, 2, 0xabc);
    EXPECT_EQ(app.detached, "");
    digest(app, 3, 0xabc);
    EXPECT_NE(app.detached, "") << "this digest was not requested";
}

TEST_F(AttachedDigestTest, IdleApplicationIsComparedRepeatedlyAtTheSameIndex) {
    decide(4);
    FakeApplication& app = attach(understands(4));
    for (const uint64_t value : {1, 2}) {
        driver_->compare_at(Index(4));
        EXPECT_EQ(app.take_messages(), Strings{"digest 4"});
        digest(app, 4, value);
        EXPECT_EQ(digests_.at(4), value);
    }
}

TEST_F(AttachedDigestTest, SkipsApplicationWithoutDigestSupport) {
    FakeApplication& app = attach(0);
    driver_->compare_at(Index(2));
    decide(4);
    EXPECT_EQ(app.take_messages().size(), 4u);
}

// An application that does not respond to a digest request must not be reported as slow.
TEST_F(AttachedDigestTest, UnansweredDigestIsNotPendingWork) {
    options_.session.max_digest_requests = 1;
    open();
    FakeApplication& app = attach(understands(0));
    for (const uint64_t index : {2, 4}) {
        driver_->compare_at(Index(index));
        decide(index);
    }
    send_applied(app, 4, 4);
    now_us += 2 * kHungUs;
    EXPECT_EQ(driver_->status().state, AppState::healthy);
    digest(app, 2, 1);
    EXPECT_TRUE(digests_.empty()) << "a late digest is not a protocol violation";
    EXPECT_EQ(app.detached, "");
    digest(app, 4, 1);
    EXPECT_EQ(digests_.size(), 1u);
}

// Regression test: the session was ended twice when the application's last message was a differing
// digest and a write was pending.
TEST_F(AttachedDigestTest, SurvivesCrashRightAfterDivergentDigest) {
    FakeApplication& app = attach(understands(0));
    driver_->compare_at(Index(2));
    decide(3);
    diverges_ = true;
    pb::FromApplication last;
    last.mutable_digest()->set_index(2);
    last.mutable_digest()->set_value(1);
    driver_->handle_message(app.session, last);
    driver_->handle_session_closed(app.session);
    driver_->flush();
    EXPECT_EQ(driver_->status().state, AppState::diverged);
    EXPECT_EQ(driver_->status().reason.find("crashed"), std::string::npos);
}

TEST_F(AttachedDigestTest, DivergedApplicationMayReattachOnlyWithEmptyStore) {
    FakeApplication& app = attach(understands(0));
    EXPECT_EQ(replaced_, 1);
    decide(2);
    send_applied(app, 2, 2);
    driver_->set_diverged("two is not three");
    EXPECT_EQ(app.detach_code, pb::BAD_CONFIGURATION);
    EXPECT_NE(app.detached.find("two is not three"), std::string::npos);
    EXPECT_FALSE(healthy_);
    EXPECT_EQ(driver_->status().state, AppState::diverged);
    prepare({environment_.ledger[2]});
    EXPECT_TRUE(accepted_.empty());
    const pb::AttachReply refused = try_attach(understands(2), make_process(101));
    EXPECT_EQ(refused.code(), pb::BAD_CONFIGURATION);
    EXPECT_NE(refused.reason().find("two is not three"), std::string::npos) << refused.reason();
    EXPECT_EQ(replaced_, 1);
    FakeApplication& empty = attach(understands(0), 102);
    EXPECT_EQ(empty.take_messages(), (Strings{"confirm 1 write 1", "confirm 2 write 2"}));
    EXPECT_EQ(replaced_, 2);
    EXPECT_TRUE(healthy_);
    EXPECT_NE(driver_->status().state, AppState::diverged);
}

}  // namespace
}  // namespace assent::test
