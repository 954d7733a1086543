// Lease renewals on a node that does not know the master or cannot reach it.
#include "requests_support.h"

namespace assent::test {
namespace {

class RelayTest : public RequestsTest {
  protected:
    RelayTest() {
        for (uint32_t node : {1, 2, 3}) voters.voters.emplace_back().node = NodeId(node);
        master_ = NodeId();
        availability_.blocked = availability_.refuses_requests = true;
        availability_.reason = {ReasonCode::no_view};
    }

    void receive_relayed(const pb::Request& request) {
        pb::Forwarded forwarded;
        forwarded.set_key(8);
        forwarded.set_relay(true);
        request.SerializeToString(forwarded.mutable_request());
        requests_.on_forwarded(NodeId(3), forwarded);
    }
};

TEST_F(RelayTest, OffersRenewalToEachVoterUntilOneAccepts) {
    request(write(1, "renew"));
    ASSERT_EQ(sent_.size(), 1u);
    EXPECT_TRUE(sent_[0].f.relay());
    peer_is_not_master(sent_[0]);
    ASSERT_EQ(sent_.size(), 2u);
    EXPECT_EQ(sent_[1].to, NodeId(3));
    wait(300'000);
    peer_replies(sent_[1], pb::DONE, "", "renewed");
    EXPECT_EQ(only_reply().result(), "renewed");
}

TEST_F(RelayTest, RefusesRenewalWhenNoVoterAccepts) {
    request(write(1, "renew"));
    peer_is_not_master(sent_.at(0));
    peer_is_not_master(sent_.at(1));
    EXPECT_EQ(sent_.size(), 2u);
    EXPECT_EQ(only_reply().code(), pb::NO_MAJORITY);
}

TEST_F(RelayTest, DoesNotRelayOtherWrites) {
    request(write());
    EXPECT_TRUE(sent_.empty());
    EXPECT_EQ(only_reply().code(), pb::NO_MAJORITY);
}

TEST_F(RelayTest, ReportsUnknownAndAvoidsRelayThatTimedOut) {
    request(write(1, "renew"));
    wait_for_timeout(1'000'000);
    EXPECT_EQ(only_reply().code(), pb::UNKNOWN);
    request(write(1, "renew"));
    EXPECT_NE(sent_.at(1).to, sent_.at(0).to);
}

TEST_F(RelayTest, StopsWaitingForRelayWhenMasterIsElected) {
    request(write(1, "renew"));
    set_master(NodeId(3));
    wait(Requests::kTickUs);
    EXPECT_EQ(only_reply().code(), pb::UNKNOWN);
}

TEST_F(RelayTest, FormerMasterStopsWaitingOnlyForRenewals) {
    master_ = kSelf;
    request(write(1, "renew"));
    request(write(2));
    wait(Requests::kTickUs);
    EXPECT_TRUE(replies_.empty());
    set_master(NodeId());
    wait(Requests::kTickUs);
    EXPECT_EQ(only_reply().code(), pb::UNKNOWN);
    EXPECT_EQ(only_reply().sequence(), 1u);
    EXPECT_EQ(count<event::AbandonRequest>(), 1u);
}

TEST_F(RelayTest, ForwardsRelayedRenewalToMasterAndReturnsReply) {
    master_ = NodeId(2);
    receive_relayed(write(1, "renew"));
    EXPECT_EQ(sent_.at(0).to, NodeId(2));
    EXPECT_FALSE(sent_[0].f.relay());
    peer_replies(sent_[0], pb::DONE, "", "renewed");
    EXPECT_EQ(sent_.at(1).to, NodeId(3));
    EXPECT_EQ(sent_[1].f.key(), 8u);
    EXPECT_EQ(sent_[1].reply().result(), "renewed");
}

TEST_F(RelayTest, OnlyRenewalsAndTheirRepliesAreUrgent) {
    master_ = NodeId(2);
    receive_relayed(write(1, "renew"));
    peer_replies(sent_.at(0), pb::DONE);
    request(write(2));
    pb::Request ordered_renewal = write(3, "renew");
    ordered_renewal.set_ordered(true);
    request(ordered_renewal);
    receive_relayed(write(4));
    std::vector<bool> urgent;
    for (const ForwardedMessage& sent : sent_) urgent.push_back(sent.urgent);
    EXPECT_EQ(urgent, (std::vector{true, true, false, false, false}));
}

TEST_F(RelayTest, ForwardsRelayedRenewalOnlyOnce) {
    master_ = NodeId(2);
    receive_relayed(write(1, "renew"));
    peer_is_not_master(sent_.at(0));
    wait(Requests::kTickUs);
    ASSERT_EQ(sent_.size(), 2u);
    EXPECT_TRUE(sent_[1].f.not_master());
    EXPECT_TRUE(sent_[1].f.reply().empty()) << "a not-master response must not contain a reply";
}

}  // namespace
}  // namespace assent::test
