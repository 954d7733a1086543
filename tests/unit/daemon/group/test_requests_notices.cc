// Tests the notices that explain why a request is waiting.
#include "requests_support.h"

namespace assent::test {
namespace {

class WaitNotices : public RequestsTest {
  protected:
    static pb::Request with_notices(pb::Request request) {
        request.set_wants_wait_notices(true);
        return request;
    }
    void receive_notice(pb::Code code, const std::string& reason) {
        pb::Reply notice;
        notice.set_code(code);
        notice.set_reason(reason);
        pb::Forwarded forwarded = make_reply_to(sent_.back());
        forwarded.set_wait_notice(notice.SerializeAsString());
        requests_.on_forwarded(sent_.back().to, forwarded);
    }
};

TEST_F(WaitNotices, ReadLearnsItsErrorAfterEachQuarterOfItsTimeout) {
    request(with_notices(read_request(pb::LEVEL_APPLIED_AFTER, 99)));
    wait(kLimitUs / 4 - 1);
    EXPECT_TRUE(wait_notices_.empty());
    while (requests_.has_pending()) wait(Requests::kTickUs);
    ASSERT_EQ(wait_notices_.size(), 3u);
    EXPECT_EQ(wait_notices_[0].id(), only_reply().id());
    EXPECT_EQ(wait_notices_[0].code(), only_reply().code());
    EXPECT_EQ(wait_notices_[0].reason(), only_reply().reason());
}

TEST_F(WaitNotices, AreSentOnlyOnRequest) {
    request(read_request(pb::LEVEL_APPLIED_AFTER, 99));
    wait(kLimitUs / 2);
    EXPECT_TRUE(wait_notices_.empty());
}

TEST_F(WaitNotices, NeverPromiseThatWaitingWriteHasNoEffect) {
    master_ = NodeId();
    availability_.reason = {ReasonCode::disks_full};
    request(with_notices(write()));
    wait(kLimitUs / 4);
    EXPECT_EQ(wait_notices_.at(0).code(), pb::UNKNOWN);
    EXPECT_EQ(wait_notices_.at(0).index(), 0u);
    EXPECT_TRUE(reason_contains(wait_notices_.at(0), "no disk space"));
    set_master(kSelf);
    answer(last_event<event::Submit>().token, ResponseKind::confirmed, Index(11));
    wait(kLimitUs / 4);
    EXPECT_EQ(wait_notices_.at(1).index(), 11u);
}

TEST_F(WaitNotices, RefusalMarginShortensOnlyWritesThatNoMasterHasAccepted) {
    pb::Request confirmed = write(1), waiting = write(2);
    confirmed.set_refusal_margin_ms(250);
    waiting.set_refusal_margin_ms(250);
    request(confirmed);
    answer(last_event<event::Submit>().token, ResponseKind::confirmed, Index(11));
    master_ = NodeId();
    request(waiting);
    wait(kLimitUs - 250'000);
    EXPECT_EQ(only_reply().id(), waiting.id());
    EXPECT_EQ(only_reply().code(), pb::NO_MASTER);
}

TEST_F(WaitNotices, MasterNotifiesForwardingNode) {
    submit_from(NodeId(2), 7, with_notices(write()));
    wait(kLimitUs / 4);
    EXPECT_EQ(sent_.at(0).f.key(), 7u);
    EXPECT_FALSE(sent_.at(0).f.wait_notice().empty());
    EXPECT_TRUE(sent_.at(0).f.reply().empty());
}

TEST_F(WaitNotices, FollowerReportsMastersNoticeIfReplyIsLate) {
    master_ = NodeId(2);
    request(with_notices(read_request(pb::LEVEL_LINEARIZABLE)));
    receive_notice(pb::TIMED_OUT, "the master's reason");
    EXPECT_EQ(wait_notices_.at(0).reason(), "the master's reason");
    wait(kLimitUs);
    EXPECT_EQ(only_reply().reason(), "the master's reason");
}

TEST_F(WaitNotices, FollowerForgetsNoticeOfPreviousMaster) {
    master_ = NodeId(2);
    request(with_notices(read_request(pb::LEVEL_LINEARIZABLE)));
    receive_notice(pb::TIMED_OUT, "the master's reason");
    master_ = NodeId(3);
    requests_.retry_forwarded_to(NodeId(2));
    wait(kLimitUs);
    EXPECT_NE(only_reply().reason(), "the master's reason");
}

TEST_F(WaitNotices, FollowerIgnoresNoticeThatWouldDecideWrite) {
    master_ = NodeId(2);
    request(with_notices(write()));
    receive_notice(pb::BUSY, "refused");
    wait(kLimitUs);
    EXPECT_EQ(only_reply().code(), pb::UNKNOWN);
}

}  // namespace
}  // namespace assent::test
