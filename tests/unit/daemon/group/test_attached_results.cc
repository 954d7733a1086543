// Tests what the driver of an attached application records about results and versions.
#include "attached_support.h"

namespace assent::test {
namespace {

class AttachedResultsTest : public AttachedTest {
  protected:
    void SetUp() override {
        options_.get_min_version = [this] { return configured_version_; };
        AttachedTest::SetUp();
        for (uint64_t i = 1; i <= 4; ++i) append(write_at(i));
    }
    uint32_t max_stamped_version() const override { return stamped_version_; }

    static pb::Attach make_attach(uint32_t version) {
        pb::Attach request = store(0);
        request.set_version(version);
        return request;
    }
    std::optional<uint64_t> find_checksum(uint64_t index) const {
        return driver_->result_log()->find(Index(index));
    }

    uint32_t configured_version_ = 0, stamped_version_ = 0;
};

TEST_F(AttachedResultsTest, OnlyExplicitResultsHaveChecksums) {
    const FakeApplication& app = attach(0);
    decide(4);
    send_applied(app, 1, 1, "same");
    send_applied(app, 3, 3, "same");
    send_applied(app, 4, 4, "other");
    EXPECT_EQ(driver_->result_log()->applied(), Index(4));
    EXPECT_TRUE(find_checksum(1));
    EXPECT_FALSE(find_checksum(2));
    EXPECT_EQ(find_checksum(3), find_checksum(1));
    EXPECT_NE(find_checksum(4), find_checksum(1));
}

TEST_F(AttachedResultsTest, WritesThatACrashHasUndoneNoLongerCount) {
    FakeApplication& app = attach(0);
    decide(4);
    send_applied(app, 4, 1, "result");
    crash(app);
    attach(1, 101);
    EXPECT_EQ(driver_->result_log()->applied(), Index(1));
    EXPECT_FALSE(find_checksum(4));
}

TEST_F(AttachedResultsTest, ResultsOfAnEarlierDaemonCountAsLost) {
    decide(4);
    FakeApplication& app = attach(2);
    send_applied(app, 4, 4, "result");
    crash(app);
    attach(4, 101);
    EXPECT_EQ(driver_->result_log()->lost_upto(), Index(2));
}

TEST_F(AttachedResultsTest, OutvotedApplicationStaysAttachedButIsNotHealthy) {
    const FakeApplication& app = attach(0);
    driver_->set_outvoted(Index(3));
    driver_->flush();
    EXPECT_EQ(driver_->status().state, AppState::diverged);
    EXPECT_TRUE(driver_->status().reason.contains("index 3")) << driver_->status().reason;
    EXPECT_EQ(app.detached, "");
    driver_->set_outvoted(Index());
    EXPECT_EQ(driver_->status().state, AppState::healthy);
}

TEST_F(AttachedResultsTest, RefusesVersionBelowTheMinimum) {
    for (uint32_t* minimum : {&configured_version_, &stamped_version_}) {
        *minimum = 7;
        const pb::AttachReply reply = try_attach(make_attach(6), make_process(100));
        EXPECT_EQ(reply.code(), pb::BAD_CONFIGURATION);
        EXPECT_TRUE(reply.reason().contains("version 6") && reply.reason().contains("version 7"))
            << reply.reason();
        EXPECT_TRUE(driver_->status().reason.contains(reply.reason()));
        crash(attach(make_attach(7)));
        EXPECT_FALSE(driver_->status().reason.contains("version"));
        *minimum = 0;
    }
}

TEST_F(AttachedResultsTest, OlderApplicationIsDetachedBeforeANewerWriteIsConfirmedToIt) {
    FakeApplication& app = attach(make_attach(1));
    stamped_version_ = 2;
    decide(1);
    EXPECT_EQ(app.detach_code, pb::BAD_CONFIGURATION);
    EXPECT_EQ(app.take_messages(), Strings{});
}

TEST_F(AttachedResultsTest, StateMachinesEnforceTheirOwnVersions) {
    stamped_version_ = configured_version_ = 2;
    pb::Attach request = make_attach(1);
    request.set_is_state_machine(true);
    EXPECT_EQ(attach(request).detached, "");
    EXPECT_EQ(driver_->snapshot_version(), 0U);
}

}  // namespace
}  // namespace assent::test
