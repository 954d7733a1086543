// Tests requests that are forwarded to the master or received from a peer.
#include "requests_support.h"

namespace assent::test {
namespace {

// ---- Requests that are forwarded

// An empty Reply would be parsed as DONE. It can occur if a message of an unknown kind is forwarded
// with the same key.
TEST_F(RequestsTest, IgnoresEmptyPeerReply) {
    master_ = NodeId(2);
    request(read_request(pb::LEVEL_LINEARIZABLE));
    ASSERT_EQ(sent_.size(), 1u);
    requests_.on_forwarded(NodeId(2), make_reply_to(sent_[0]));
    EXPECT_TRUE(replies_.empty());
    peer_replies(sent_[0], pb::DONE);
    EXPECT_EQ(replies_.size(), 1u);
}

TEST_F(RequestsTest, ForwardsToMasterAndReturnsReply) {
    master_ = NodeId(2);
    request(write(9, "data"));
    EXPECT_TRUE(events_.empty());
    ASSERT_EQ(sent_.size(), 1u);
    EXPECT_EQ(sent_[0].to, NodeId(2));
    pb::Request r = sent_[0].request();
    EXPECT_EQ(r.write().data(), "data");
    EXPECT_EQ(r.sequence(), 9u);
    EXPECT_EQ(r.client().random(), kClient.random);
    // The forwarded deadline is shorter, so that the reply arrives in time.
    EXPECT_LT(r.deadline_ms() * 1000, uint64_t{kLimitUs});
    EXPECT_GT(r.deadline_ms() * 1000, uint64_t{kLimitUs - 100'000});
    peer_replies(sent_[0], pb::DONE, "", "result");
    EXPECT_EQ(only_reply().code(), pb::DONE);
    EXPECT_EQ(only_reply().id(), 509u);
    EXPECT_EQ(only_reply().result(), "result");
    EXPECT_EQ(replies_[0].first, kSession);
    peer_replies(sent_[0], pb::DONE, "", "again");
    EXPECT_EQ(replies_.size(), 1u);
}

TEST_F(RequestsTest, ReportsFullDisksAsBusyWhenDeadlineIsTooCloseToForward) {
    master_ = NodeId(2);
    availability_.reason = {ReasonCode::disks_full};
    pb::Request late = write();
    late.set_deadline_ms(10);
    request(late);
    EXPECT_TRUE(sent_.empty());
    wait(Requests::kTickUs + 10'000);
    EXPECT_EQ(only_reply().code(), pb::BUSY);
    EXPECT_TRUE(reason_contains(only_reply(), "no disk space"));
}

TEST_F(RequestsTest, IgnoresReplyFromWrongNode) {
    master_ = NodeId(2);
    request(write());
    ForwardedMessage s = sent_.at(0);
    s.to = NodeId(3);
    peer_replies(s, pb::DONE);
    EXPECT_TRUE(replies_.empty());
}

TEST_F(RequestsTest, RetriesAtNextMasterAfterNotMasterReply) {
    master_ = NodeId(2);
    request(write(6));
    master_ = NodeId(3);
    peer_is_not_master(sent_.at(0));
    ASSERT_EQ(sent_.size(), 2u);
    EXPECT_EQ(sent_[1].to, NodeId(3));
    EXPECT_EQ(sent_[1].request().client().creation_index(), kClient.creation_index.value);
    EXPECT_EQ(sent_[1].request().client().random(), kClient.random);
    EXPECT_EQ(sent_[1].request().sequence(), 6u);
    // The request had no effect on node 2, so this node may report that it had no effect.
    peer_replies(sent_[1], pb::NO_MAJORITY, "nothing was done");
    EXPECT_EQ(only_reply().code(), pb::NO_MAJORITY);
}

TEST_F(RequestsTest, RetriesSameNodeOnlyAtNextTick) {
    master_ = NodeId(2);
    request(write());
    peer_is_not_master(sent_.at(0));
    // The request is not resent immediately.
    EXPECT_EQ(sent_.size(), 1u);
    wait(Requests::kTickUs);
    EXPECT_EQ(sent_.size(), 2u);
}

TEST_F(RequestsTest, NotMasterReplyAfterProposalIsUnknown) {
    // Node 2 proposed the write and lost mastership, so its not_master reply includes UNKNOWN.
    master_ = NodeId(2);
    request(write());
    master_ = NodeId();
    pb::Reply unknown;
    unknown.set_code(pb::UNKNOWN);
    pb::Forwarded f = make_reply_to(sent_.at(0));
    f.set_not_master(true);
    unknown.SerializeToString(f.mutable_reply());
    requests_.on_forwarded(NodeId(2), f);
    EXPECT_EQ(only_reply().code(), pb::UNKNOWN);
}

TEST_F(RequestsTest, WriteIsUnknownImmediatelyWhenConnectionIsLost) {
    master_ = NodeId(2);
    request(write());
    connected_ = false;
    requests_.retry_forwarded_to(NodeId(2));
    EXPECT_EQ(only_reply().code(), pb::UNKNOWN);
    // The client needs its ID to query the outcome.
    EXPECT_EQ(only_reply().client().random(), kClient.random);
    EXPECT_EQ(only_reply().sequence(), 1u);
}

TEST_F(RequestsTest, WriteToUnresponsiveMasterIsUnknownAtDeadline) {
    master_ = NodeId(2);
    request(write());
    wait_for_timeout(kLimitUs);
    EXPECT_EQ(only_reply().code(), pb::UNKNOWN);
}

TEST_F(RequestsTest, IgnoresLostConnectionToOtherNode) {
    master_ = NodeId(2);
    request(write());
    requests_.retry_forwarded_to(NodeId(3));
    EXPECT_EQ(sent_.size(), 1u);
}

TEST_F(RequestsTest, PassesOnBusyFromPeer) {
    master_ = NodeId(2);
    request(write());
    peer_replies(sent_.at(0), pb::BUSY);
    EXPECT_EQ(only_reply().code(), pb::BUSY);
}

TEST_F(RequestsTest, MasterChangeMakesWriteUnknownAndRetriesRead) {
    master_ = NodeId(2);
    request(write(8));
    request(read_request(pb::LEVEL_LINEARIZABLE));
    master_ = NodeId(3);
    wait(Requests::kTickUs);
    wait(Requests::kTickUs);
    EXPECT_EQ(only_reply().code(), pb::UNKNOWN);
    EXPECT_EQ(only_reply().sequence(), 8u);
    ASSERT_EQ(sent_.size(), 3u);
    EXPECT_EQ(sent_[2].to, NodeId(3));
    EXPECT_TRUE(sent_[2].request().has_read());
    // This late reply is ignored.
    peer_replies(sent_[0], pb::NO_MASTER);
    EXPECT_EQ(replies_.size(), 1u);
}

TEST_F(RequestsTest, WriteHasNoEffectWithoutConnectionToMaster) {
    master_ = NodeId(2);
    connected_ = false;
    request(write());
    wait(kLimitUs);
    EXPECT_EQ(only_reply().code(), pb::TIMED_OUT);
}

// The master would receive the request, but its reply could not arrive, for example because a port
// is blocked.
TEST_F(RequestsTest, DoesNotForwardToMasterThatCannotReply) {
    master_ = NodeId(2);
    can_receive_replies_ = false;
    request(write());
    request(write(2));
    wait(Requests::kTickUs);
    EXPECT_TRUE(sent_.empty());
    can_receive_replies_ = true;
    wait(Requests::kTickUs);
    EXPECT_EQ(sent_.size(), 2u);
    can_receive_replies_ = false;
    request(read_request(pb::LEVEL_LINEARIZABLE), kSession + 1);
    wait(kLimitUs);
    ASSERT_EQ(replies_.size(), 3u);
    const auto reads = [](const auto& r) { return r.first == kSession + 1; };
    EXPECT_EQ(std::find_if(replies_.begin(), replies_.end(), reads)->second.code(), pb::TIMED_OUT);
}

// ---- Requests from a peer

// If the full reply does not fit into the send queue, the peer must still learn the outcome.
TEST_F(RequestsTest, OversizedReplyIsSentWithoutResult) {
    max_message_bytes_ = 1'000;
    submit_from(NodeId(2), 41, write());
    answer(last_event<event::Submit>().token, ResponseKind::confirmed, Index(11));
    apply(Index(11), {{Index(11), std::string(2'000, 'r')}});
    ASSERT_EQ(sent_.size(), 1u);
    EXPECT_EQ(sent_[0].reply().code(), pb::DONE);
    EXPECT_EQ(sent_[0].reply().index(), 11u);
    EXPECT_TRUE(sent_[0].reply().no_result());
    submit_from(NodeId(2), 42, read_request(pb::LEVEL_LOCAL));
    requests_.on_application_response(queries_.at(0).first, std::string(2'000, 'r'), Index(11));
    ASSERT_EQ(sent_.size(), 2u);
    EXPECT_EQ(sent_[1].reply().code(), pb::BUSY);
}

TEST_F(RequestsTest, RepliesToForwardingPeer) {
    submit_from(NodeId(2), 41, write());
    answer(last_event<event::Submit>().token, ResponseKind::confirmed, Index(11));
    apply(Index(11), {{Index(11), "r"}});
    EXPECT_TRUE(replies_.empty());
    ASSERT_EQ(sent_.size(), 1u);
    EXPECT_EQ(sent_[0].to, NodeId(2));
    EXPECT_EQ(sent_[0].f.key(), 41u);
    EXPECT_EQ(sent_[0].reply().code(), pb::DONE);
    EXPECT_EQ(sent_[0].reply().result(), "r");
}

TEST_F(RequestsTest, ForwardedRequestIsNotForwardedAgain) {
    for (NodeId master : {NodeId(3), NodeId()}) {
        sent_.clear();
        master_ = master;
        submit_from(NodeId(2), 41, write());
        ASSERT_EQ(sent_.size(), 1u);
        EXPECT_EQ(sent_[0].to, NodeId(2));
        EXPECT_EQ(sent_[0].f.key(), 41u);
        EXPECT_TRUE(sent_[0].f.not_master());
        EXPECT_TRUE(sent_[0].f.request().empty());
        EXPECT_TRUE(sent_[0].f.reply().empty());
        EXPECT_FALSE(requests_.has_pending());
    }
}

TEST_F(RequestsTest, ReturnsForwardedRequestThatCoreRefuses) {
    submit_from(NodeId(2), 41, write());
    master_ = NodeId(3);
    answer(last_event<event::Submit>().token, ResponseKind::not_master);
    ASSERT_EQ(sent_.size(), 1u);
    EXPECT_EQ(sent_[0].to, NodeId(2));
    EXPECT_TRUE(sent_[0].f.not_master());
    EXPECT_TRUE(sent_[0].f.reply().empty());
}

TEST_F(RequestsTest, ForwardedWriteThatMayBeProposedIsUnknown) {
    submit_from(NodeId(2), 41, write());
    master_ = NodeId();
    answer(last_event<event::Submit>().token, ResponseKind::unknown);
    wait(Requests::kTickUs);
    ASSERT_EQ(sent_.size(), 1u);
    EXPECT_TRUE(sent_[0].f.not_master());
    EXPECT_EQ(sent_[0].reply().code(), pb::UNKNOWN);
}

TEST_F(RequestsTest, ReportsInvalidForwardedRequestToPeer) {
    submit_from(NodeId(2), 41, write(1, "bad"));
    // The reply must not go to session 2, which is unrelated to node 2.
    EXPECT_TRUE(replies_.empty());
    ASSERT_EQ(sent_.size(), 1u);
    EXPECT_EQ(sent_[0].to, NodeId(2));
    EXPECT_EQ(sent_[0].f.key(), 41u);
    EXPECT_EQ(sent_[0].reply().code(), pb::BAD_REQUEST);
}

TEST_F(RequestsTest, DropsUnparsableForwardedRequest) {
    pb::Forwarded f;
    f.set_request("\xff\xff");
    requests_.on_forwarded(NodeId(2), f);
    EXPECT_FALSE(requests_.has_pending());
    EXPECT_TRUE(sent_.empty());
}

TEST_F(RequestsTest, UnparsableReplyIsNotTreatedAsNoEffect) {
    master_ = NodeId(2);
    request(write());
    pb::Forwarded f = make_reply_to(sent_.at(0));
    f.set_reply("\xff\xff");
    requests_.on_forwarded(NodeId(2), f);
    EXPECT_EQ(only_reply().code(), pb::UNKNOWN);
}

// ---- Lost results and expired clients

TEST_F(RequestsTest, RequestsLostResultFromOtherNodes) {
    members_ = {NodeId(3), kSelf, NodeId(2)};
    request(write());
    answer(last_event<event::Submit>().token, ResponseKind::confirmed, Index(5));
    const auto lost = [this] {
        requests_.on_application_response(lookups_.back().first, Error{"not remembered"}, applied_);
    };
    lost();
    ASSERT_EQ(lookups_.size(), 2u) << "each node once, in order";
    lost();
    ASSERT_EQ(sent_.size(), 1u);
    EXPECT_EQ(sent_[0].to, NodeId(2));
    EXPECT_EQ(sent_[0].request().outcome().index(), 5u);
    EXPECT_EQ(sent_[0].request().outcome().sequence(), 1u);
    wait(50'000);
    EXPECT_EQ(sent_.size(), 1u) << "a result lookup is not routed to the master";
    pb::Reply reply;
    *reply.mutable_client() = sent_[0].request().outcome().client();
    reply.set_sequence(1);
    reply.set_index(5);
    reply.set_no_result(true);
    pb::Forwarded f = make_reply_to(sent_[0]);
    f.set_reply(reply.SerializeAsString());
    requests_.on_forwarded(NodeId(2), f);
    ASSERT_EQ(sent_.size(), 2u);
    EXPECT_EQ(sent_[1].to, NodeId(3));
    reply.set_no_result(false);
    reply.set_result("seven");
    f = make_reply_to(sent_[1]);
    f.set_reply(reply.SerializeAsString());
    requests_.on_forwarded(NodeId(3), f);
    EXPECT_EQ(only_reply().code(), pb::DONE);
    EXPECT_EQ(only_reply().result(), "seven");
    EXPECT_EQ(only_reply().index(), 5u);
    EXPECT_EQ(only_reply().epoch(), 2u);
    EXPECT_EQ(only_reply().id(), 501u);
}

// A hung node uses only its share of the time, and a node whose reply was lost is asked again.
TEST_F(RequestsTest, EachNodeGetsShareOfTimeForResultLookup) {
    members_ = {kSelf, NodeId(2), NodeId(3)};
    request(write());
    answer(last_event<event::Submit>().token, ResponseKind::confirmed, Index(5));
    while (sent_.empty())
        requests_.on_application_response(lookups_.back().first, Error{"not remembered"}, applied_);
    EXPECT_EQ(sent_[0].to, NodeId(2));
    EXPECT_LE(sent_[0].request().deadline_ms(), uint64_t(kLimitUs / 2'000));
    wait(kLimitUs / 2 + 50'000);
    ASSERT_EQ(sent_.size(), 2u);
    EXPECT_EQ(sent_[1].to, NodeId(3));
    requests_.retry_forwarded_to(NodeId(3));
    ASSERT_EQ(sent_.size(), 3u);
    EXPECT_EQ(sent_[2].to, NodeId(3));
    peer_replies(sent_[2], pb::DONE, "", "seven");
    EXPECT_EQ(only_reply().result(), "seven");
}

// The peer's lookup times out. That refusal applies to the lookup, and not to the write.
TEST_F(RequestsTest, WriteStaysConfirmedWhenResultLookupFails) {
    members_ = {kSelf, NodeId(2)};
    request(write());
    answer(last_event<event::Submit>().token, ResponseKind::confirmed, Index(5));
    while (sent_.empty())
        requests_.on_application_response(lookups_.back().first, Error{"not remembered"}, applied_);
    pb::Reply reply;
    *reply.mutable_client() = sent_[0].request().outcome().client();
    reply.set_sequence(1);
    reply.set_code(pb::BUSY);
    reply.set_reason("too many requests are waiting on this node; nothing was done");
    pb::Forwarded f = make_reply_to(sent_[0]);
    f.set_reply(reply.SerializeAsString());
    requests_.on_forwarded(NodeId(2), f);
    EXPECT_EQ(only_reply().code(), pb::UNKNOWN);
    EXPECT_NE(only_reply().reason().find("was already confirmed at index 5"), std::string::npos)
        << only_reply().reason();
}

TEST_F(RequestsTest, ReturnsCachedResultToPeer) {
    pb::Request outcome_query = outcome();
    outcome_query.mutable_outcome()->set_index(12);
    master_ = NodeId(2);
    submit_from(NodeId(3), 44, outcome_query);
    EXPECT_TRUE(lookups_.empty()) << "the write is not applied on this node yet";
    apply(Index(12), {{Index(12), "seven"}});
    ASSERT_EQ(sent_.size(), 1u);
    EXPECT_EQ(sent_[0].f.key(), 44u);
    EXPECT_EQ(sent_[0].reply().result(), "seven");
    EXPECT_EQ(sent_[0].reply().index(), 12u);
}

TEST_F(RequestsTest, RefusesWriteOfExpiredClientImmediately) {
    request(write());
    answer(last_event<event::Submit>().token, ResponseKind::client_expired);
    EXPECT_EQ(only_reply().code(), pb::BUSY) << "the write had no effect";
    EXPECT_TRUE(only_reply().client_id_expired());
    replies_.clear();
    request(outcome());
    answer(last_event<event::QueryOutcome>().token, ResponseKind::client_expired);
    EXPECT_EQ(only_reply().code(), pb::UNKNOWN);
}

}  // namespace
}  // namespace assent::test
