// Bug: a node restarted while the master was processing its forwarded requests. Because request
// keys start at 1 again, the node matched late replies to new requests, and reported "done" for a
// compare-and-set that had failed.
#include "requests_support.h"

namespace assent::test {
namespace {

class ForwardedReplyTest : public RequestsTest {};

TEST_F(ForwardedReplyTest, ReplyForEarlierIncarnationIsIgnored) {
    master_ = NodeId(2);
    request(write());
    ForwardedMessage stale = sent_.at(0);
    ASSERT_EQ(stale.f.incarnation(), kIncarnation.value);
    stale.f.set_incarnation(kIncarnation.value - 1);
    peer_replies(stale, pb::DONE);
    // A stale "not master" reply must not cause a resend either.
    peer_is_not_master(stale);
    wait(Requests::kTickUs);
    EXPECT_TRUE(replies_.empty());
    EXPECT_EQ(sent_.size(), 1u);
    peer_replies(sent_[0], pb::CANCELLED);
    EXPECT_EQ(only_reply().code(), pb::CANCELLED);
}

TEST_F(ForwardedReplyTest, ReplyCarriesIncarnationOfRequester) {
    submit_from(NodeId(2), 1, write(), Incarnation(40));
    // The second request reuses key 1.
    submit_from(NodeId(2), 1, write(2), Incarnation(41));
    const Token second = last_event<event::Submit>().token;
    master_ = NodeId(3);
    answer(second, ResponseKind::not_master);
    ASSERT_EQ(sent_.size(), 1u);
    EXPECT_TRUE(sent_[0].f.not_master());
    EXPECT_EQ(sent_[0].f.incarnation(), 41u);
    answer(Token(second.value - 1), ResponseKind::cancelled, Index(11));
    ASSERT_EQ(sent_.size(), 2u);
    EXPECT_EQ(sent_[1].f.incarnation(), 40u);
}

TEST_F(ForwardedReplyTest, ReplyForDifferentWriteIsIgnored) {
    master_ = NodeId(2);
    request(write(7));
    request(outcome());
    for (const ForwardedMessage& sent : std::vector<ForwardedMessage>(sent_)) {
        ForwardedMessage other = sent;
        pb::Request other_request = sent.request();
        if (other_request.has_write())
            other_request.set_sequence(6);
        else
            other_request.mutable_outcome()->mutable_client()->set_random(kClient.random + 1);
        other.f.set_request(other_request.SerializeAsString());
        peer_replies(other, pb::DONE);
        EXPECT_TRUE(replies_.empty());
        peer_replies(sent, pb::DONE);
        EXPECT_EQ(only_reply().code(), pb::DONE);
        replies_.clear();
    }
}

}  // namespace
}  // namespace assent::test
