// Which way a message takes, and what the core is told of the ways.
#include <gtest/gtest.h>

#include "core/options.h"
#include "transport/transport.h"

namespace assent {
namespace {

class TransportTest : public testing::Test {
  protected:
    using Nodes = std::vector<NodeId>;
    static constexpr NodeId kOne{1}, kTwo{2}, kThree{3};

    TransportTest() {
        for (NodeId n : {kOne, kTwo, kThree}) config_.voters.push_back({n, LedgerId(n.value)});
        transport_.hear(event::View{{}, {kOne, kTwo, kThree}}, now_us_);
        connect({kTwo, kThree});
    }
    void connect(const Nodes& up) { transport_.hear(event::Connections{up}, now_us_); }
    Route send(Message message, NodeId to = {}) {
        last_ = {{}, std::move(message)};
        last_.header.from = kOne;
        last_.header.to = to;
        last_.header.incarnation = Incarnation(7);
        return transport_.route(last_, {config_, in_sync_}, now_us_);
    }
    bool deliver_own() { return transport_.hear(event::Received{last_.header, last_.message, true}, now_us_); }
    void hear(NodeId from, Message message) {
        Header header;
        header.from = from;
        EXPECT_TRUE(transport_.hear(event::Received{header, std::move(message), false}, now_us_));
    }
    const event::TransportReport& report() {
        reported_ = transport_.report({config_, in_sync_}, now_us_).value_or(reported_);
        return reported_;
    }
    static EntryPtr entry_of(size_t bytes) {
        auto entry = std::make_shared<Entry>();
        entry->data.assign(bytes, 'x');
        return entry;
    }
    static Propose proposal_of(size_t bytes) { return {Epoch(1), {}, {entry_of(bytes)}, Index(2), {}}; }

    const TransportOptions options_{.node = kOne, .incarnation = Incarnation(7)};
    Transport transport_{options_};
    Config config_;
    std::vector<Member> in_sync_;
    int64_t now_us_ = 1'000'000;
    Outgoing last_;
    event::TransportReport reported_;
};

TEST_F(TransportTest, ToOneGoesOverItsConnectionOrElseOnCpg) {
    EXPECT_EQ(send(Ack{}, kTwo).connections, Nodes{kTwo});
    EXPECT_EQ(last_.header.sequence, 0u);
    connect({kThree});
    const Route route = send(Ack{}, kTwo);
    EXPECT_TRUE(route.cpg);
    EXPECT_TRUE(route.connections.empty());
}

TEST_F(TransportTest, NumbersOnCpgHaveNoHoles) {
    send(Status{});
    EXPECT_EQ(last_.header.sequence, 1u);
    send(Ack{}, kTwo);
    transport_.hear(event::CpgLost{}, now_us_);
    EXPECT_FALSE(send(Status{}).cpg) << "there is no view";
    transport_.hear(event::View{{}, {kOne}}, now_us_);
    send(Status{});
    EXPECT_EQ(last_.header.sequence, 2u);
}

TEST_F(TransportTest, ConnectionsCarryAllWhileCpgIsSilent) {
    EXPECT_TRUE(send(Status{}).connections.empty());
    EXPECT_EQ(transport_.deadline_us(), now_us_ + Transport::kCpgSilentUs);
    now_us_ += Transport::kCpgSilentUs - 1;
    EXPECT_FALSE(report().cpg_silent);
    ++now_us_;
    EXPECT_TRUE(report().cpg_silent);
    EXPECT_EQ(send(Vote{}, kTwo).connections, Nodes{kTwo});
    const Route route = send(VoteRequest{});
    EXPECT_EQ(route.connections, (Nodes{kTwo, kThree}));
    EXPECT_TRUE(route.cpg) << "its delivery ends the silence";
    EXPECT_FALSE(deliver_own()) << "the core does not hear itself";
    EXPECT_FALSE(report().cpg_silent);
    EXPECT_EQ(transport_.deadline_us(), kNever);
    EXPECT_TRUE(send(Vote{}, kTwo).cpg);
}

TEST_F(TransportTest, ProposalsGoOnCpgWhileAMemberThatAnswersHasNoConnection) {
    EXPECT_EQ(send(proposal_of(10)).connections, (Nodes{kTwo, kThree}));
    EXPECT_EQ(report().batch_bytes, options_.connection_bytes);
    connect({kTwo});
    EXPECT_TRUE(send(proposal_of(10)).cpg);
    deliver_own();
    EXPECT_EQ(report().batch_bytes, options_.cpg_batch_bytes);
    now_us_ += kSilentUs + 1;
    hear(kTwo, HeartbeatAnswer{Epoch(1)});
    EXPECT_TRUE(report().direct) << "node 3 hangs";
    EXPECT_EQ(send(proposal_of(10)).connections, Nodes{kTwo});
}

TEST_F(TransportTest, CpgTakesFewProposalsAtATime) {
    connect({});
    for (uint64_t n = 0; n < options_.cpg_in_flight; ++n) {
        EXPECT_FALSE(report().congested);
        send(proposal_of(10));
    }
    EXPECT_TRUE(report().congested);
    deliver_own();
    EXPECT_FALSE(report().congested);
}

TEST_F(TransportTest, CpgOnlyAnnouncesWhatAMajorityCanFetch) {
    connect({kTwo});
    EXPECT_TRUE(send(proposal_of(options_.cpg_entry_bytes + 1)).cpg);
    EXPECT_TRUE(std::get<Propose>(last_.message).entries.empty());
    EXPECT_GT(report().entry_bytes, options_.cpg_most_bytes);
    hear(kTwo, Status{});  // has no connection back
    send(proposal_of(options_.cpg_entry_bytes + 1));
    EXPECT_EQ(std::get<Propose>(last_.message).entries.size(), 1u);
    EXPECT_EQ(report().entry_bytes, options_.cpg_most_bytes);
}

TEST_F(TransportTest, EntriesForANodeWithoutAConnectionFitCpg) {
    connect({kTwo});
    EXPECT_EQ(transport_.entries_bytes(kTwo, 1 << 22), 1u << 22);
    EXPECT_EQ(transport_.entries_bytes(kThree, 1 << 22), options_.cpg_batch_bytes);
    Entries entries;
    entries.entries = {entry_of(options_.cpg_most_bytes)};
    EXPECT_TRUE(send(entries, kThree).cpg);
    entries.entries = {entry_of(options_.cpg_most_bytes + 1)};
    EXPECT_FALSE(send(entries, kThree).cpg);
}

}  // namespace
}  // namespace assent
