// Tests requests that are served locally or cannot be served: results, deadlines and limits.
#include "requests_support.h"

namespace assent::test {
namespace {

// ---- Requests that are served locally

TEST_F(RequestsTest, WriteReturnsItsResultOnceApplied) {
    request(write(5, "data"));
    const auto& s = last_event<event::Submit>();
    EXPECT_EQ(s.client, kClient);
    EXPECT_EQ(s.sequence, 5u);
    EXPECT_EQ(s.first_unanswered, 1u);
    EXPECT_EQ(s.data, "data");
    answer(s.token, ResponseKind::confirmed, Index(12));
    apply(Index(11), {{Index(11), "other"}});
    EXPECT_TRUE(replies_.empty());
    now_ += 1'500;
    apply(Index(14), {{Index(12), "result"}, {Index(14), "later"}});
    EXPECT_EQ(only_reply().code(), pb::DONE);
    EXPECT_EQ(only_reply().id(), 505u);
    EXPECT_EQ(only_reply().index(), 12u);
    EXPECT_EQ(only_reply().epoch(), 2u);
    EXPECT_EQ(only_reply().result(), "result");
    EXPECT_EQ(only_reply().client().random(), kClient.random);
    EXPECT_EQ(only_reply().sequence(), 5u);
    EXPECT_EQ(replies_[0].first, kSession);
    EXPECT_FALSE(requests_.has_pending());
    EXPECT_EQ(requests_.write_latencies().histogram().sum_us, 1'500u);
}

TEST_F(RequestsTest, ResultsAreMatchedToTheirWrites) {
    request(write(1));
    Token first = last_event<event::Submit>().token;
    request(write(2));
    Token second = last_event<event::Submit>().token;
    request(write(3));
    Token third = last_event<event::Submit>().token;
    answer(third, ResponseKind::confirmed, Index(13));
    answer(first, ResponseKind::confirmed, Index(11));
    answer(second, ResponseKind::confirmed, Index(12));
    apply(Index(13), {{Index(11), "one"}, {Index(13), "three"}});
    ASSERT_EQ(lookups_.size(), 1u) << "one Applied event covers two writes";
    requests_.on_application_response(lookups_[0].first, std::string(), applied_);
    ASSERT_EQ(replies_.size(), 3u);
    std::map<uint64_t, std::string> results;
    for (const auto& [to, r] : replies_) results[r.sequence()] = r.result();
    EXPECT_EQ(results, (std::map<uint64_t, std::string>{{1, "one"}, {2, ""}, {3, "three"}}));
}

// The application applied the write and crashed before it reported the result. Its successor
// continues after that write.
TEST_F(RequestsTest, UnreportedResultIsNotTreatedAsEmpty) {
    request(write());
    answer(last_event<event::Submit>().token, ResponseKind::confirmed, Index(11));
    apply(Index(12), {{Index(12), "of another write"}});
    ASSERT_EQ(lookups_.size(), 1u);
    EXPECT_TRUE(replies_.empty());
    requests_.on_application_response(lookups_[0].first, Error{"not known"}, applied_);
    EXPECT_EQ(only_reply().code(), pb::UNKNOWN);
    EXPECT_EQ(only_reply().index(), 11u);
}

TEST_F(RequestsTest, RetriedWriteReturnsOriginalResult) {
    request(write());
    // Index 7 has already been applied.
    answer(last_event<event::Submit>().token, ResponseKind::confirmed, Index(7));
    ASSERT_EQ(lookups_.size(), 1u);
    EXPECT_EQ(lookups_[0].second, Index(7));
    requests_.on_application_response(lookups_[0].first, std::string("first"), applied_);
    EXPECT_EQ(only_reply().code(), pb::DONE);
    EXPECT_EQ(only_reply().result(), "first");
    EXPECT_EQ(only_reply().index(), 7u);
}

TEST_F(RequestsTest, RetriedWriteWithEvictedResultIsUnknown) {
    request(write());
    answer(last_event<event::Submit>().token, ResponseKind::confirmed, Index(7));
    requests_.on_application_response(lookups_.at(0).first, Error{"gone"}, applied_);
    EXPECT_EQ(only_reply().code(), pb::UNKNOWN);
    EXPECT_TRUE(reason_contains(only_reply(), "index 7"));
    EXPECT_EQ(requests_.counters().unknown, 1u);
}

TEST_F(RequestsTest, ReportsCancelledWrite) {
    request(write());
    answer(last_event<event::Submit>().token, ResponseKind::cancelled, Index(12));
    EXPECT_EQ(only_reply().code(), pb::CANCELLED);
    EXPECT_EQ(only_reply().index(), 12u);
    EXPECT_EQ(requests_.write_latencies().histogram().count, 0u);
}

TEST_F(RequestsTest, ConfirmedWriteTimesOutWaitingForApplication) {
    request(write());
    answer(last_event<event::Submit>().token, ResponseKind::confirmed, Index(12));
    wait_for_timeout(kLimitUs);
    EXPECT_EQ(only_reply().code(), pb::UNKNOWN);
    EXPECT_EQ(only_reply().index(), 12u);
    EXPECT_TRUE(reason_contains(only_reply(), "confirmed at index 12"));
    apply(Index(12), {{Index(12), "late"}});
    EXPECT_EQ(replies_.size(), 1u);
}

TEST_F(RequestsTest, RetriedWriteTimesOutWaitingForResultLookup) {
    request(write());
    answer(last_event<event::Submit>().token, ResponseKind::confirmed, Index(7));
    wait_for_timeout(kLimitUs);
    EXPECT_EQ(only_reply().code(), pb::UNKNOWN);
    EXPECT_TRUE(reason_contains(only_reply(), "confirmed at index 7"));
    requests_.on_application_response(lookups_.at(0).first, std::string("late"), applied_);
    EXPECT_EQ(replies_.size(), 1u);
}

// ---- Timeouts of requests that the core holds

TEST_F(RequestsTest, WriteThatExpiresInQueueHasNoEffect) {
    request(write());
    Token token = last_event<event::Submit>().token;
    wait(kLimitUs - 1);
    EXPECT_EQ(count<event::AbandonRequest>(), 0u);
    wait(1);
    EXPECT_EQ(last_event<event::AbandonRequest>().token, token);
    EXPECT_TRUE(replies_.empty());
    wait(Requests::kTickUs);
    EXPECT_EQ(count<event::AbandonRequest>(), 1u);
    answer(token, ResponseKind::not_master);
    EXPECT_EQ(only_reply().code(), pb::TIMED_OUT);
    EXPECT_EQ(requests_.counters().unknown, 0u);
}

TEST_F(RequestsTest, ExpiredWriteReportsMissingMajority) {
    availability_.reason = {ReasonCode::handover_in_progress};
    request(write());
    wait(kLimitUs);
    answer(last_event<event::AbandonRequest>().token, ResponseKind::not_master);
    EXPECT_EQ(only_reply().code(), pb::NO_MAJORITY);
    EXPECT_TRUE(reason_contains(only_reply(), "handed over"));
    EXPECT_EQ(only_reply().cause(), ASSENT_CAUSE_HANDOVER_IN_PROGRESS);
}

TEST_F(RequestsTest, WriteThatExpiresAfterProposalIsUnknown) {
    request(write());
    wait(kLimitUs);
    answer(last_event<event::AbandonRequest>().token, ResponseKind::unknown);
    EXPECT_EQ(only_reply().code(), pb::UNKNOWN);
    EXPECT_EQ(requests_.counters().unknown, 1u);
    EXPECT_FALSE(requests_.has_pending());
}

TEST_F(RequestsTest, WriteConfirmedDuringExpiryStillCompletes) {
    request(write());
    Token token = last_event<event::Submit>().token;
    wait(kLimitUs);
    answer(token, ResponseKind::confirmed, Index(12));
    EXPECT_TRUE(replies_.empty());
    wait(Requests::kTickUs);
    EXPECT_EQ(only_reply().code(), pb::UNKNOWN);
    EXPECT_TRUE(reason_contains(only_reply(), "confirmed at index 12"));
    EXPECT_FALSE(requests_.has_pending());
}

TEST_F(RequestsTest, UsesDeadlineFromRequest) {
    pb::Request r = write();
    r.set_deadline_ms(100);
    request(std::move(r));
    wait(99'000);
    EXPECT_EQ(count<event::AbandonRequest>(), 0u);
    wait(1'000);
    EXPECT_EQ(count<event::AbandonRequest>(), 1u);
}

TEST_F(RequestsTest, CapsVeryLongDeadline) {
    pb::Request r = write();
    r.set_deadline_ms(~uint64_t{0});
    request(std::move(r));
    wait(600'000'000 - 1);
    EXPECT_EQ(count<event::AbandonRequest>(), 0u);
    wait(1);
    EXPECT_EQ(count<event::AbandonRequest>(), 1u);
}

TEST_F(RequestsTest, RefusalOfLargeWriteNamesTheConnectionsInTheStatus) {
    request(write());
    answer(last_event<event::Submit>().token, ResponseKind::no_connections);
    EXPECT_TRUE(only_reply().reason().contains("see 'connections' in"));
}

TEST_F(RequestsTest, ReportsBusyWithoutRetrying) {
    request(write());
    answer(last_event<event::Submit>().token, ResponseKind::busy);
    EXPECT_EQ(only_reply().code(), pb::BUSY);
}

// The next master may still have the write. The client resends it; the daemon does not.
TEST_F(RequestsTest, WithdrawnWriteIsUnknownImmediately) {
    request(write());
    answer(last_event<event::Submit>().token, ResponseKind::unknown);
    EXPECT_EQ(only_reply().code(), pb::UNKNOWN);
    EXPECT_EQ(only_reply().index(), 0u);
    EXPECT_EQ(only_reply().sequence(), 1u);
    EXPECT_FALSE(requests_.has_pending());
    EXPECT_EQ(requests_.counters().unknown, 0u) << "the client will retry";
}

// ---- Requests without a master

TEST_F(RequestsTest, ReportsNoMasterAtDeadline) {
    master_ = NodeId();
    availability_.reason = {ReasonCode::no_master};
    request(write());
    EXPECT_TRUE(events_.empty());
    wait(kLimitUs - 1);
    EXPECT_TRUE(replies_.empty());
    wait(1);
    EXPECT_EQ(only_reply().code(), pb::NO_MASTER);
}

TEST_F(RequestsTest, ReportsNoMajorityInView) {
    master_ = NodeId();
    availability_.reason = {ReasonCode::not_quorate};
    availability_.blocked = true;
    request(write());
    wait(kLimitUs);
    EXPECT_EQ(only_reply().code(), pb::NO_MAJORITY);
    EXPECT_TRUE(reason_contains(only_reply(), "corosync is not quorate"));
    EXPECT_EQ(only_reply().cause(), ASSENT_CAUSE_NOT_QUORATE);
}

TEST_F(RequestsTest, RefusesImmediatelyAfterProlongedLossOfMajority) {
    master_ = NodeId();
    availability_.reason = {ReasonCode::not_quorate};
    availability_.blocked = true;
    request(write());
    // The request waits, because a new ring may still be forming.
    EXPECT_TRUE(replies_.empty());
    availability_.refuses_requests = true;
    wait(Requests::kTickUs);
    EXPECT_EQ(only_reply().code(), pb::NO_MAJORITY);
    EXPECT_EQ(only_reply().reason(), "corosync is not quorate");
    request(read_request(pb::LEVEL_LINEARIZABLE));
    EXPECT_EQ(replies_.size(), 2u);
    EXPECT_EQ(replies_[1].second.code(), pb::NO_MAJORITY);
    EXPECT_FALSE(requests_.has_pending());
}

TEST_F(RequestsTest, ReportsRefusalByCore) {
    availability_.reason = {ReasonCode::applications_unavailable};
    request(write());
    answer(last_event<event::Submit>().token, ResponseKind::no_majority);
    EXPECT_EQ(only_reply().code(), pb::NO_MAJORITY);
    EXPECT_TRUE(reason_contains(only_reply(), "no majority of the applications"));
}

// The master's application hangs while processing the requests, and mastership moves to another
// node.
TEST_F(RequestsTest, RequestsOfHungApplicationMoveToNextMaster) {
    members_ = {kSelf, NodeId(2)};
    request(read_request(pb::LEVEL_LINEARIZABLE));
    answer(last_event<event::Read>().token, ResponseKind::read_ready);
    request(write());
    answer(last_event<event::Submit>().token, ResponseKind::confirmed, Index(12));
    request(read_request(pb::LEVEL_LOCAL));
    master_ = NodeId(2);
    wait(Requests::kTickUs);
    // The application has not been declared unhealthy yet.
    EXPECT_TRUE(sent_.empty());
    is_application_responsive_ = false;
    wait(Requests::kTickUs);
    wait(Requests::kTickUs);
    ASSERT_EQ(sent_.size(), 2u);
    EXPECT_EQ(forgotten_.size(), 1u);
    for (const ForwardedMessage& s : std::vector<ForwardedMessage>(sent_))
        peer_replies(s, pb::DONE);
    EXPECT_EQ(replies_.size(), 2u);
    // Only the local application can serve the local read.
    EXPECT_TRUE(requests_.has_pending());
}

// The reply must show that the write can no longer fail.
TEST_F(RequestsTest, WriteStaysConfirmedWhenNoNodeHasItsResult) {
    request(write());
    answer(last_event<event::Submit>().token, ResponseKind::confirmed, Index(11));
    is_application_responsive_ = false;
    master_ = NodeId(2);
    connected_ = false;
    members_ = {kSelf, NodeId(2)};
    // The attempt to request the result from the other nodes fails.
    wait(Requests::kTickUs);
    wait(kLimitUs);
    EXPECT_EQ(only_reply().code(), pb::UNKNOWN);
    EXPECT_EQ(only_reply().index(), 11u);
    EXPECT_TRUE(only_reply().no_result());
    EXPECT_TRUE(reason_contains(only_reply(), "the write is confirmed at index 11"));
}

TEST_F(RequestsTest, WaitingWriteIsSubmittedOnceMasterExists) {
    master_ = NodeId();
    request(write());
    set_master(kSelf);
    EXPECT_EQ(count<event::Submit>(), 1u);
    requests_.retry_unrouted();
    // The write is submitted only once.
    EXPECT_EQ(count<event::Submit>(), 1u);
}

TEST_F(RequestsTest, WriteRefusedLocallyIsForwardedToMaster) {
    request(write());
    Token token = last_event<event::Submit>().token;
    master_ = NodeId(2);
    answer(token, ResponseKind::not_master);
    ASSERT_EQ(sent_.size(), 1u);
    EXPECT_EQ(sent_[0].to, NodeId(2));
    EXPECT_EQ(sent_[0].request().sequence(), 1u);
    requests_.retry_unrouted();
    EXPECT_EQ(sent_.size(), 1u);
}

// ---- Validation and limits

TEST_F(RequestsTest, MalformedRequestsAreRefused) {
    std::vector<pb::Request> bad;
    bad.push_back(write());
    bad.back().clear_client();
    bad.push_back(write(0));
    bad.push_back(write(1, "bad"));
    bad.push_back(outcome());
    bad.back().mutable_outcome()->clear_client();
    bad.push_back(outcome());
    bad.back().mutable_outcome()->clear_sequence();
    bad.emplace_back();
    for (pb::Request& r : bad) {
        replies_.clear();
        request(std::move(r));
        EXPECT_EQ(only_reply().code(), pb::BAD_REQUEST);
        EXPECT_FALSE(only_reply().reason().empty());
    }
    EXPECT_TRUE(events_.empty());
    EXPECT_FALSE(requests_.has_pending());
}

TEST_F(RequestsTest, PendingTableIsBounded) {
    for (uint64_t i = 1; i <= 65'536; ++i) request(write(i));
    EXPECT_TRUE(replies_.empty());
    request(write(65'537));
    EXPECT_EQ(only_reply().code(), pb::BUSY);
    EXPECT_EQ(count<event::Submit>(), 65'536u);
    submit_from(NodeId(2), 41, write(1));
    EXPECT_EQ(replies_.size(), 1u);
    ASSERT_EQ(sent_.size(), 1u);
    EXPECT_EQ(sent_[0].reply().code(), pb::BUSY);
}

TEST_F(RequestsTest, PendingBytesAreBounded) {
    master_ = NodeId();
    const std::string megabyte(1 << 20, 'x');
    for (uint64_t i = 1; i <= 256; ++i) request(write(i, megabyte));
    EXPECT_TRUE(replies_.empty());
    request(write(257, megabyte));
    EXPECT_EQ(only_reply().code(), pb::BUSY);
    requests_.on_session_closed(kSession);
    replies_.clear();
    request(write(258, megabyte));
    EXPECT_TRUE(replies_.empty()) << "the request must be accepted once there is room";
}

// Otherwise one user could fill the memory with writes from closed sessions that wait for a master.
TEST_F(RequestsTest, UnroutedRequestsAreDroppedWithTheirSession) {
    master_ = NodeId();
    request(write());
    requests_.on_session_closed(kSession);
    EXPECT_FALSE(requests_.has_pending());
    master_ = NodeId(2);
    request(write());
    requests_.on_session_closed(kSession);
    EXPECT_TRUE(requests_.has_pending()) << "the submitted write may still succeed";
}

// Between nodes, the index states where a write was confirmed. A client must not be able to forge
// it.
TEST_F(RequestsTest, IgnoresConfirmedIndexFromClient) {
    master_ = NodeId(2);
    pb::Request outcome_query = outcome();
    outcome_query.mutable_outcome()->set_index(3);
    request(outcome_query);
    ASSERT_EQ(sent_.size(), 1u);
    EXPECT_EQ(sent_[0].request().outcome().index(), 0u);
}

}  // namespace
}  // namespace assent::test
