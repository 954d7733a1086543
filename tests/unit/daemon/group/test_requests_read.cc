// Tests reads at each consistency level, outcome requests, master moves and bootstrap requests.
#include "consensus/core/status/conversions.h"
#include "requests_support.h"

namespace assent::test {
namespace {

// ---- Reads

TEST_F(RequestsTest, LocalReadNeedsNoMaster) {
    master_ = NodeId();
    request(read_request(pb::LEVEL_LOCAL));
    EXPECT_TRUE(events_.empty());
    ASSERT_EQ(queries_.size(), 1u);
    EXPECT_EQ(queries_[0].second, "q");
    requests_.on_application_response(queries_[0].first, std::string("value"), Index(10));
    EXPECT_EQ(only_reply().code(), pb::DONE);
    EXPECT_EQ(only_reply().result(), "value");
    EXPECT_EQ(only_reply().index(), 10u);
    EXPECT_EQ(requests_.counters().reads.local, 1u);
}

TEST_F(RequestsTest, MalformedQueryIsABadRequest) {
    request(read_request(pb::LEVEL_LOCAL));
    requests_.on_application_response(queries_.at(0).first, Error{"what is that"}, Index(10));
    EXPECT_EQ(only_reply().code(), pb::BAD_REQUEST);
    EXPECT_EQ(only_reply().reason(), "what is that");
}

TEST_F(RequestsTest, ReadAfterIndexWaitsUntilItIsApplied) {
    request(read_request(pb::LEVEL_APPLIED_AFTER, 12));
    apply(Index(11));
    EXPECT_TRUE(queries_.empty());
    apply(Index(12));
    ASSERT_EQ(queries_.size(), 1u);
    requests_.on_application_response(queries_[0].first, std::string("value"), Index(12));
    EXPECT_EQ(only_reply().index(), 12u);
    EXPECT_EQ(requests_.counters().reads.local, 1u);

    // Index 12 has already been applied.
    request(read_request(pb::LEVEL_APPLIED_AFTER, 12));
    EXPECT_EQ(queries_.size(), 2u);
}

TEST_F(RequestsTest, ReadAfterUnreachedIndexTimesOut) {
    request(read_request(pb::LEVEL_APPLIED_AFTER, 12));
    wait_for_timeout(kLimitUs);
    EXPECT_EQ(only_reply().code(), pb::TIMED_OUT);
    EXPECT_TRUE(
        reason_contains(only_reply(), "applied up to index 10, but the read requires index 12"));
    apply(Index(12));
    EXPECT_TRUE(queries_.empty());
}

TEST_F(RequestsTest, LocalReadTimeoutDoesNotMentionMaster) {
    master_ = NodeId();
    request(read_request(pb::LEVEL_LOCAL));
    wait(kLimitUs);
    EXPECT_EQ(only_reply().code(), pb::TIMED_OUT);
    EXPECT_TRUE(reason_contains(only_reply(), "application"));
}

TEST_F(RequestsTest, ManyReadsAfterUnreachedIndexTimeOut) {
    for (int round = 0; round < 3; ++round) {
        for (int i = 0; i < 2'000; ++i) request(read_request(pb::LEVEL_APPLIED_AFTER, 1'000'000));
        wait(kLimitUs);
    }
    EXPECT_EQ(replies_.size(), 6'000u);
    request(read_request(pb::LEVEL_APPLIED_AFTER, 1'000'000));
    apply(Index(1'000'000));
    EXPECT_EQ(queries_.size(), 1u);
}

TEST_F(RequestsTest, MasterReadGoesThroughTheCore) {
    request(read_request(pb::LEVEL_LINEARIZABLE));
    Token token = last_event<event::Read>().token;
    EXPECT_TRUE(queries_.empty());
    answer(token, ResponseKind::read_ready, Index(10));
    ASSERT_EQ(queries_.size(), 1u);
    requests_.on_application_response(queries_[0].first, std::string("value"), Index(10));
    EXPECT_EQ(only_reply().result(), "value");
    EXPECT_EQ(requests_.counters().reads.master, 1u);
    EXPECT_EQ(requests_.counters().reads.local, 0u);
}

TEST_F(RequestsTest, MasterReadIsForwardedAndNeverUnknown) {
    master_ = NodeId(2);
    request(read_request(pb::LEVEL_LINEARIZABLE));
    ASSERT_EQ(sent_.size(), 1u);
    EXPECT_EQ(sent_[0].request().read().query(), "q");
    EXPECT_EQ(requests_.counters().reads.forwarded, 1u);
    wait(kLimitUs);
    EXPECT_EQ(only_reply().code(), pb::TIMED_OUT);
}

// The read itself may be what crashes each master's application.
TEST_F(RequestsTest, ReadIsSentToLimitedNumberOfMasters) {
    master_ = NodeId(2);
    request(read_request(pb::LEVEL_LINEARIZABLE));
    for (const uint32_t next : {3, 2, 3}) {
        EXPECT_TRUE(replies_.empty());
        master_ = NodeId(next);
        wait(Requests::kTickUs);
        wait(Requests::kTickUs);
    }
    EXPECT_EQ(sent_.size(), 3u);
    EXPECT_EQ(only_reply().code(), pb::TIMED_OUT);
    EXPECT_NE(only_reply().reason().find("3 masters"), std::string::npos) << only_reply().reason();
}

TEST_F(RequestsTest, RunningQueryStaysOnItsNodeAndIsAnnounced) {
    submit_from(NodeId(2), 9, read_request(pb::LEVEL_LINEARIZABLE));
    answer(last_event<event::Read>().token, ResponseKind::read_ready, Index(10));
    is_running_query_ = true;
    is_application_responsive_ = false;
    set_master(NodeId(3));
    wait(1'000'000);
    ASSERT_EQ(sent_.size(), 1u);
    EXPECT_TRUE(sent_[0].f.is_responsive());
    requests_.on_application_response(queries_.at(0).first, std::string("slow"), Index(10));
    EXPECT_EQ(sent_.back().reply().result(), "slow");
}

TEST_F(RequestsTest, ForwardedQueryIsRetriedOnlyAfterItsNoticesEnd) {
    set_master(NodeId(2));
    request(read_request(pb::LEVEL_LINEARIZABLE));
    pb::Forwarded notice = make_reply_to(sent_.at(0));
    notice.set_is_responsive(true);
    requests_.on_forwarded(NodeId(2), notice);
    set_master(NodeId(3));
    for (const int64_t us : {1'000'000, 1}) wait(us);
    EXPECT_EQ(sent_.size(), 1u);
    for (const int64_t us : {1'000'000, 1}) wait(us);
    EXPECT_EQ(sent_.back().to, NodeId(3));
}

class BarrierTest : public RequestsTest {
  protected:
    // Starts a barrier on a follower, for which the master names `index` in `epoch`.
    void start_barrier(uint64_t index, uint64_t epoch) {
        for (uint64_t i = 1; i <= 12; ++i) ledger.push_back(write_at(i));
        set_master(NodeId(2));
        request(read_request(pb::LEVEL_BARRIER));
        requests_.flush();
        pb::Reply reply;
        reply.mutable_point()->set_index(index);
        reply.mutable_point()->set_epoch(epoch);
        pb::Forwarded forwarded = make_reply_to(sent_.at(0));
        reply.SerializeToString(forwarded.mutable_reply());
        requests_.on_forwarded(NodeId(2), forwarded);
    }
};

TEST_F(BarrierTest, WaitsForTheLocalApplicationAndRunsNoQuery) {
    start_barrier(12, 1);
    apply(Index(11));
    EXPECT_TRUE(replies_.empty());
    apply(Index(12));
    EXPECT_EQ(only_reply().code(), pb::DONE);
    EXPECT_TRUE(queries_.empty());
}

TEST_F(BarrierTest, RefusesTheSameIndexInAnotherHistory) {
    start_barrier(5, 2);
    EXPECT_EQ(only_reply().code(), pb::BUSY);
}

TEST_F(BarrierTest, RefusesAnInvalidState) {
    validity_ = Error{"invalid"};
    start_barrier(5, 1);
    EXPECT_EQ(only_reply().code(), pb::BUSY);
}

class FollowerReadTest : public RequestsTest {
  protected:
    FollowerReadTest() {
        for (uint64_t i = 1; i <= 12; ++i) ledger.push_back(write_at(i));
        set_master(NodeId(2));
    }
    void submit_batch(int count, pb::ReadLevel level = pb::LEVEL_LINEARIZABLE) {
        pb::Request get = read_request(level);
        get.mutable_read()->set_query("get");
        for (int i = 0; i < count; ++i) request(get);
        requests_.flush();
    }
    void reply_with_index(size_t message, uint64_t index, uint64_t epoch = 1) {
        pb::Reply reply;
        reply.mutable_point()->set_index(index);
        reply.mutable_point()->set_epoch(epoch);
        pb::Forwarded forwarded = make_reply_to(sent_.at(message));
        reply.SerializeToString(forwarded.mutable_reply());
        requests_.on_forwarded(NodeId(2), forwarded);
    }
    auto count_forwarded_gets() const {
        return std::count_if(sent_.begin(), sent_.end(), [](const ForwardedMessage& message) {
            return message.request().read().query() == "get";
        });
    }
};

TEST_F(FollowerReadTest, BatchSharesOneIndexAndWaitsUntilItIsApplied) {
    request(read_request(pb::LEVEL_NEAREST));
    submit_batch(2);
    reply_with_index(0, 11);
    EXPECT_TRUE(queries_.empty());
    apply(Index(11));
    ASSERT_EQ(queries_.size(), 3u);
    requests_.on_application_response(queries_[1].first, std::string("value"), applied_);
    EXPECT_EQ(only_reply().result(), "value");
    EXPECT_EQ(sent_.size(), 1u);
}

TEST_F(FollowerReadTest, IgnoresIndexThatWasRequestedBeforeTheReadArrived) {
    submit_batch(1);
    submit_batch(1);
    reply_with_index(0, 10);
    EXPECT_EQ(queries_.size(), 1u);
    reply_with_index(1, 10);
    EXPECT_EQ(queries_.size(), 2u);
}

TEST_F(FollowerReadTest, LaggingFollowerForwardsUntilItHasCaughtUp) {
    submit_batch(1);
    reply_with_index(0, 12);
    wait(Requests::kTickUs);
    peer_replies(sent_.at(1), pb::DONE, "", "value");
    EXPECT_EQ(only_reply().result(), "value");
    wait(2'000'000);
    submit_batch(1);
    EXPECT_EQ(count_forwarded_gets(), 2);
    apply(Index(12));
    EXPECT_TRUE(queries_.empty());
    submit_batch(1);
    EXPECT_EQ(count_forwarded_gets(), 2);
}

TEST_F(FollowerReadTest, ForwardsIfTheApplicationDoesNotRespond) {
    submit_batch(1);
    reply_with_index(0, 10);
    wait(Requests::kTickUs);
    EXPECT_EQ(forgotten_.size(), 1u);
    submit_batch(1);
    EXPECT_EQ(count_forwarded_gets(), 2);
}

TEST_F(FollowerReadTest, ForwardsIfTheStateIsUnusable) {
    is_application_responsive_ = false;
    submit_batch(1);
    is_application_responsive_ = true;
    validity_ = Error{"invalid"};
    submit_batch(1);
    validity_ = {};
    submit_batch(1);
    reply_with_index(2, 10, 2);
    EXPECT_EQ(count_forwarded_gets(), 3);
    EXPECT_TRUE(queries_.empty());
}

TEST_F(FollowerReadTest, ForwardsIfTheIndexIsRefusedOrLost) {
    submit_batch(1);
    requests_.retry_forwarded_to(NodeId(2));
    submit_batch(1);
    peer_is_not_master(ForwardedMessage(sent_.back()));
    EXPECT_EQ(count_forwarded_gets(), 2);
    EXPECT_TRUE(queries_.empty());
}

TEST_F(FollowerReadTest, MovesToTheNextMaster) {
    submit_batch(1);
    set_master(NodeId(3));
    for (int i = 0; i < 2; ++i) wait(Requests::kTickUs);
    EXPECT_EQ(sent_.back().to, NodeId(3));
}

TEST_F(RequestsTest, ReadSurvivesTemporaryLossOfMaster) {
    master_ = NodeId(2);
    request(read_request(pb::LEVEL_LINEARIZABLE));
    for (int times = 1; times <= 5; ++times) {
        for (const uint32_t seen : {0, 2}) {
            master_ = NodeId(seen);
            wait(Requests::kTickUs);
            wait(Requests::kTickUs);
        }
    }
    EXPECT_TRUE(replies_.empty()) << "no other master received the read";
    EXPECT_EQ(sent_.size(), 6u);
}

// The master must be able to distinguish the users of a forwarding node in order to schedule
// fairly.
TEST_F(RequestsTest, ForwardedReadsTakeTurnsByUser) {
    for (const uint64_t user : {7, 8})
        submit_from(NodeId(2), user, read_request(pb::LEVEL_LOCAL), Incarnation(90), user);
    submit_from(NodeId(3), 9, read_request(pb::LEVEL_LOCAL), Incarnation(90), 7);
    ASSERT_EQ(user_keys_.size(), 3u);
    EXPECT_EQ(std::set<uint64_t>(user_keys_.begin(), user_keys_.end()).size(), 3u);
    master_ = NodeId(2);
    request(read_request(pb::LEVEL_LINEARIZABLE));
    ASSERT_FALSE(sent_.empty());
    EXPECT_NE(sent_.back().f.user_key(), 0u);
}

TEST_F(RequestsTest, ReadsOfAClosedSessionAreDropped) {
    request(read_request(pb::LEVEL_LOCAL));
    request(read_request(pb::LEVEL_APPLIED_AFTER, 12));
    request(read_request(pb::LEVEL_LOCAL), kSession + 1);
    request(write());
    requests_.on_session_closed(kSession);
    EXPECT_EQ(forgotten_, (std::vector<uint64_t>{queries_.at(0).first}));
    apply(Index(12));
    ASSERT_EQ(queries_.size(), 2u);
    requests_.on_application_response(queries_[0].first, std::string("of nobody"), applied_);
    EXPECT_TRUE(replies_.empty());
    requests_.on_application_response(queries_[1].first, std::string("value"), applied_);
    EXPECT_EQ(only_reply().result(), "value");
    EXPECT_EQ(replies_[0].first, kSession + 1);
    // The write continues.
    EXPECT_TRUE(requests_.has_pending());
}

TEST_F(RequestsTest, ExpiredQueryIsAbandoned) {
    request(read_request(pb::LEVEL_LOCAL));
    wait(kLimitUs);
    EXPECT_EQ(only_reply().code(), pb::TIMED_OUT);
    EXPECT_EQ(forgotten_, (std::vector<uint64_t>{queries_.at(0).first}));
}

TEST_F(RequestsTest, ClosingSessionKeepsReadsOfPeerWithSameId) {
    submit_from(NodeId(2), 41, read_request(pb::LEVEL_LOCAL));
    requests_.on_session_closed(2);
    requests_.on_application_response(queries_.at(0).first, std::string("value"), applied_);
    ASSERT_EQ(sent_.size(), 1u);
    EXPECT_EQ(sent_[0].reply().result(), "value");
}

// ---- Outcomes and mastership

TEST_F(RequestsTest, OutcomeConfirmed) {
    request(outcome());
    EXPECT_EQ(last_event<event::QueryOutcome>().client, kClient);
    EXPECT_EQ(last_event<event::QueryOutcome>().sequence, 4u);
    answer(last_event<event::QueryOutcome>().token, ResponseKind::confirmed, Index(7));
    requests_.on_application_response(lookups_.at(0).first, std::string("r"), applied_);
    EXPECT_EQ(only_reply().code(), pb::DONE);
    EXPECT_EQ(only_reply().index(), 7u);
    EXPECT_EQ(only_reply().result(), "r");
    EXPECT_EQ(only_reply().sequence(), 4u);
    EXPECT_EQ(requests_.write_latencies().histogram().count, 0u);
}

TEST_F(RequestsTest, OutcomeConfirmedWithoutItsResult) {
    request(outcome());
    answer(last_event<event::QueryOutcome>().token, ResponseKind::confirmed, Index(7));
    requests_.on_application_response(lookups_.at(0).first, Error{"gone"}, applied_);
    EXPECT_EQ(only_reply().code(), pb::DONE);
    EXPECT_TRUE(reason_contains(only_reply(), "confirmed"));
}

TEST_F(RequestsTest, OutcomeCancelled) {
    request(outcome());
    answer(last_event<event::QueryOutcome>().token, ResponseKind::cancelled, Index(7));
    EXPECT_EQ(only_reply().code(), pb::CANCELLED);
}

TEST_F(RequestsTest, OutcomeUnknown) {
    request(outcome());
    answer(last_event<event::QueryOutcome>().token, ResponseKind::unknown);
    EXPECT_EQ(only_reply().code(), pb::UNKNOWN);
    EXPECT_TRUE(reason_contains(only_reply(), "the outcome is not known"));
}

TEST_F(RequestsTest, NewHistoryWithAnUnknownOutcomeIsNotRepeated) {
    pb::Request r;
    r.mutable_new_history();
    request(r);
    answer(last_event<event::NewHistory>().token, ResponseKind::unknown);
    EXPECT_EQ(only_reply().code(), pb::UNKNOWN);
}

TEST_F(RequestsTest, MasterMoves) {
    pb::Request r;
    r.mutable_move_master()->set_node(3);
    request(r);
    EXPECT_EQ(last_event<event::MoveMaster>().target, NodeId(3));
    answer(last_event<event::MoveMaster>().token, ResponseKind::done);
    EXPECT_EQ(only_reply().code(), pb::DONE);
    replies_.clear();
    request(r);
    answer(last_event<event::MoveMaster>().token, ResponseKind::refused);
    EXPECT_EQ(only_reply().code(), pb::OTHER_ERROR);
}

TEST_F(RequestsTest, BootstrapIsHandledLocally) {
    master_ = NodeId();
    pb::Request r;
    r.mutable_bootstrap()->set_force(true);
    request(r);
    ASSERT_TRUE(last_event<event::Bootstrap>().force);
    answer(last_event<event::Bootstrap>().token, ResponseKind::needs_force);
    EXPECT_EQ(only_reply().code(), pb::NEEDS_FORCE);
}

// The request arrives late, after the cluster has already been recovered.
TEST_F(RequestsTest, RefusesRecoveryRequestForEarlierCluster) {
    cluster_id = {7, 8};
    pb::Request r;
    r.mutable_recover()->set_force(true);
    r.mutable_recover()->set_cluster_id(format_cluster_id(ClusterId{7, 9}));
    request(r);
    EXPECT_EQ(count<event::Recover>(), 0u);
    EXPECT_EQ(only_reply().code(), pb::OTHER_ERROR);
    r.mutable_recover()->set_cluster_id(format_cluster_id(cluster_id));
    request(r);
    EXPECT_EQ(count<event::Recover>(), 1u);
}

// The CONFIG entry may still become durable. If the reply said that nothing was done, the
// administrator might bootstrap a second cluster elsewhere.
TEST_F(RequestsTest, UnfinishedBootstrapIsUnknown) {
    master_ = NodeId();
    pb::Request r;
    r.set_deadline_ms(1000);
    r.mutable_recover()->set_force(true);
    request(r);
    const Token token = last_event<event::Recover>().token;
    now_ += 2'000'000;
    requests_.tick();
    answer(token, ResponseKind::unknown);
    EXPECT_EQ(only_reply().code(), pb::UNKNOWN);
}

}  // namespace
}  // namespace assent::test
