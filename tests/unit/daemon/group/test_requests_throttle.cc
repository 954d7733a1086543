// The master limits the work of the writes that it has proposed but not yet applied.
#include "requests_support.h"

namespace assent::test {
namespace {

class ThrottleTest : public RequestsTest {
  protected:
    // Four of these writes reach the limit.
    void submit_expensive(uint64_t writes, uint64_t deadline_ms = 0) {
        for (uint64_t i = 0; i < writes; ++i) {
            pb::Request next = write(++sequence_, "expensive");
            next.set_deadline_ms(deadline_ms);
            request(next);
        }
    }
    void submit_as_other_client(const std::string& data) {
        pb::Request other = write(1, data);
        other.mutable_client()->set_random(kClient.random + 1);
        submit_from(NodeId(2), 1, other);
    }
    // Confirms the proposed write at the given position, using index 11 + position.
    void confirm(size_t position) {
        answer(event_at<event::Submit>(position).token, ResponseKind::confirmed,
               Index(11 + position));
    }
    void complete(size_t position) {
        confirm(position);
        apply(Index(11 + position), {{Index(11 + position), "result"}});
    }

    uint64_t sequence_ = 0;
};

TEST_F(ThrottleTest, ProposesExpensiveWritesInOrderAsEarlierOnesAreApplied) {
    submit_expensive(400);
    for (size_t done = 0; done < 400; ++done) {
        ASSERT_EQ(count<event::Submit>(), std::min<size_t>(done + 4, 400));
        ASSERT_EQ(event_at<event::Submit>(done).sequence, done + 1);
        complete(done);
    }
    EXPECT_EQ(replies_.size(), 400u);
    EXPECT_FALSE(requests_.has_pending());
}

TEST_F(ThrottleTest, DoesNotDelayReadsRenewalsOrCheapWritesOfOtherClients) {
    submit_expensive(400);
    submit_as_other_client("cheap");
    EXPECT_EQ(last_event<event::Submit>().data, "cheap");
    request(write(401, "renew"));
    EXPECT_EQ(last_event<event::Submit>().data, "renew");
    request(read_request(pb::LEVEL_LINEARIZABLE));
    EXPECT_EQ(count<event::Read>(), 1u);
}

TEST_F(ThrottleTest, CheapWriteDoesNotOvertakeWriteOfSameClient) {
    submit_expensive(5);
    request(write(6, "cheap"));
    EXPECT_EQ(count<event::Submit>(), 4u);
    complete(0);
    complete(1);
    EXPECT_EQ(count<event::Submit>(), 6u);
    EXPECT_EQ(last_event<event::Submit>().data, "cheap");
}

TEST_F(ThrottleTest, ClientsTakeTurns) {
    submit_expensive(400);
    submit_as_other_client("expensive");
    complete(0);
    complete(1);
    EXPECT_EQ(last_event<event::Submit>().client.random, kClient.random + 1);
}

TEST_F(ThrottleTest, TimedOutWritesStayChargedUntilApplied) {
    submit_expensive(5, 10);
    for (size_t i = 0; i < 4; ++i) confirm(i);
    wait(Requests::kTickUs);
    ASSERT_EQ(replies_.size(), 5u);
    EXPECT_EQ(replies_.back().second.code(), pb::TIMED_OUT)
        << "the throttled write was not proposed";
    submit_expensive(10);
    wait(Requests::kTickUs);
    EXPECT_EQ(count<event::Submit>(), 4u);
    apply(Index(14));
    EXPECT_EQ(count<event::Submit>(), 8u);
}

TEST_F(ThrottleTest, ForwardsThrottledWritesInOrderToNewMaster) {
    submit_expensive(7);
    set_master(NodeId(2));
    ASSERT_EQ(sent_.size(), 3u);
    for (size_t i = 0; i < 3; ++i) EXPECT_EQ(sent_[i].request().sequence(), 5 + i);
}

TEST_F(ThrottleTest, DropsThrottledWritesOfClosedSession) {
    submit_expensive(7);
    requests_.on_session_closed(kSession);
    for (size_t i = 0; i < 4; ++i) complete(i);
    EXPECT_EQ(count<event::Submit>(), 4u);
    EXPECT_FALSE(requests_.has_pending());
}

TEST_F(RequestsTest, SubmitsOnlyUnorderedRenewalsAsUrgent) {
    request(write(1, "renew"));
    EXPECT_TRUE(last_event<event::Submit>().urgent);
    request(write(2, "data"));
    EXPECT_FALSE(last_event<event::Submit>().urgent);
    pb::Request ordered = write(3, "renew");
    ordered.set_ordered(true);
    request(std::move(ordered));
    EXPECT_FALSE(last_event<event::Submit>().urgent);
}

}  // namespace
}  // namespace assent::test
