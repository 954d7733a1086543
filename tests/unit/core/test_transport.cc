// Tests which path each message takes and what the transport reports to the core.
#include <gtest/gtest.h>

#include "core/options.h"
#include "transport/transport.h"

namespace assent {
namespace {

class TransportTest : public testing::Test {
  protected:
    using Nodes = std::vector<NodeId>;
    static constexpr NodeId kOne{1}, kTwo{2}, kThree{3};

    explicit TransportTest(bool replicate_by_cpg = false)
        : options_{.node = kOne,
                   .incarnation = Incarnation(7),
                   .replicate_by_cpg = replicate_by_cpg} {
        for (NodeId n : {kOne, kTwo, kThree}) config_.voters.push_back({n, LedgerId(n.value)});
        transport_.observe(event::View{{}, {kOne, kTwo, kThree}}, now_us_);
        connect({kTwo, kThree});
    }
    void connect(const Nodes& up) { transport_.observe(event::Connections{up}, now_us_); }
    Route send(Message message, NodeId to = {}) {
        last_ = {{}, std::move(message)};
        last_.header.from = kOne;
        last_.header.to = to;
        last_.header.incarnation = Incarnation(7);
        return transport_.route(last_, {config_, in_sync_}, now_us_);
    }
    bool deliver_own() {
        return transport_.observe(event::MessageReceived{last_.header, last_.message, true},
                                  now_us_);
    }
    void receive(NodeId from, Message message, bool by_cpg = false) {
        Header header;
        header.from = from;
        EXPECT_TRUE(transport_.observe(event::MessageReceived{header, std::move(message), by_cpg},
                                       now_us_));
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
    static Propose proposal_of(size_t bytes) {
        return {Epoch(1), {}, {entry_of(bytes)}, Index(2), {}};
    }

    const TransportOptions options_;
    Transport transport_{options_};
    Config config_;
    std::vector<Member> in_sync_;
    int64_t now_us_ = 1'000'000;
    OutgoingMessage last_;
    event::TransportReport reported_;
};

TEST_F(TransportTest, UnicastUsesConnectionOrFallsBackToCpg) {
    EXPECT_EQ(send(Ack{}, kTwo).connections, Nodes{kTwo});
    EXPECT_EQ(last_.header.sequence, 0u);
    connect({kThree});
    const Route route = send(Ack{}, kTwo);
    EXPECT_TRUE(route.cpg);
    EXPECT_TRUE(route.connections.empty());
}

TEST_F(TransportTest, CpgSequenceNumbersHaveNoGaps) {
    send(Status{});
    EXPECT_EQ(last_.header.sequence, 1u);
    send(Ack{}, kTwo);
    transport_.observe(event::CpgLost{}, now_us_);
    EXPECT_FALSE(send(Status{}).cpg) << "there is no view";
    transport_.observe(event::View{{}, {kOne}}, now_us_);
    send(Status{});
    EXPECT_EQ(last_.header.sequence, 2u);
}

TEST_F(TransportTest, ConnectionsCarryAllMessagesWhileCpgIsStalled) {
    EXPECT_TRUE(send(Status{}).connections.empty());
    EXPECT_EQ(transport_.deadline_us(), now_us_ + Transport::kCpgStallTimeoutUs);
    now_us_ += Transport::kCpgStallTimeoutUs - 1;
    EXPECT_FALSE(report().cpg_stalled);
    ++now_us_;
    EXPECT_TRUE(report().cpg_stalled);
    EXPECT_EQ(send(Vote{}, kTwo).connections, Nodes{kTwo});
    const Route route = send(VoteRequest{});
    EXPECT_EQ(route.connections, (Nodes{kTwo, kThree}));
    EXPECT_TRUE(route.cpg) << "a delivery on CPG ends the stall";
    EXPECT_FALSE(deliver_own()) << "a node's own messages are not passed to the core";
    EXPECT_FALSE(report().cpg_stalled);
    EXPECT_EQ(transport_.deadline_us(), kNever);
    EXPECT_TRUE(send(Vote{}, kTwo).cpg);
}

TEST_F(TransportTest, ProposalsUseCpgWhileResponsiveMemberHasNoConnection) {
    EXPECT_EQ(send(proposal_of(10)).connections, (Nodes{kTwo, kThree}));
    EXPECT_EQ(report().batch_bytes, options_.max_tcp_batch_bytes);
    connect({kTwo});
    EXPECT_TRUE(send(proposal_of(10)).cpg);
    deliver_own();
    EXPECT_EQ(report().batch_bytes, options_.cpg_batch_bytes);
    now_us_ += kResponseTimeoutUs + 1;
    receive(kTwo, HeartbeatResponse{Epoch(1)});
    EXPECT_TRUE(report().direct) << "node 3 hangs";
    EXPECT_EQ(send(proposal_of(10)).connections, Nodes{kTwo});
}

TEST_F(TransportTest, LimitsProposalsInFlightOnCpg) {
    connect({});
    for (uint64_t n = 0; n < options_.max_cpg_messages_in_flight; ++n) {
        EXPECT_FALSE(report().congested);
        send(proposal_of(10));
    }
    EXPECT_TRUE(report().congested);
    deliver_own();
    EXPECT_FALSE(report().congested);
}

TEST_F(TransportTest, LargeEntryIsOnlyAnnouncedIfQuorumCanFetchIt) {
    connect({kTwo});
    EXPECT_TRUE(send(proposal_of(options_.cpg_inline_entry_bytes + 1)).cpg);
    EXPECT_TRUE(std::get<Propose>(last_.message).entries.empty());
    EXPECT_GT(report().entry_bytes, options_.cpg_max_entry_bytes);
    // Node 2 reports no connection to this node.
    receive(kTwo, Status{});
    send(proposal_of(options_.cpg_inline_entry_bytes + 1));
    EXPECT_EQ(std::get<Propose>(last_.message).entries.size(), 1u);
    EXPECT_EQ(report().entry_bytes, options_.cpg_max_entry_bytes);
}

TEST_F(TransportTest, EntriesForANodeWithoutAConnectionFitCpg) {
    connect({kTwo});
    EXPECT_EQ(transport_.max_entry_bytes(kTwo, 1 << 22), 1u << 22);
    EXPECT_EQ(transport_.max_entry_bytes(kThree, 1 << 22), options_.cpg_batch_bytes);
    Entries entries;
    entries.entries = {entry_of(options_.cpg_max_entry_bytes)};
    EXPECT_TRUE(send(entries, kThree).cpg);
    entries.entries = {entry_of(options_.cpg_max_entry_bytes + 1)};
    EXPECT_FALSE(send(entries, kThree).cpg);
}

TEST_F(TransportTest, AutoModeIgnoresLateDeliveries) {
    connect({kTwo});
    send(proposal_of(10));
    now_us_ += Transport::kCpgStallTimeoutUs;
    deliver_own();
    EXPECT_FALSE(report().direct);
}

TEST_F(TransportTest, AutoModeCountsPathsButNoFallbacks) {
    send(proposal_of(10));
    send(Ack{}, kTwo);
    const ReplicationStatus& status = transport_.replication();
    EXPECT_EQ(status.proposals.tcp, 1u);
    EXPECT_EQ(status.acks.tcp, 1u);
    EXPECT_EQ(status.fallbacks.backlogged, 0u);
}

class CpgModeTest : public TransportTest {
  protected:
    CpgModeTest() : TransportTest(true) {}

    bool uses_only_cpg(Message message, NodeId to = {}) {
        const Route route = send(std::move(message), to);
        return route.cpg && route.connections.empty();
    }
    bool uses_only_tcp(Message message, NodeId to = {}) {
        const Route route = send(std::move(message), to);
        return !route.cpg && !route.connections.empty();
    }
    void deliver_one_message_late() {
        send(Status{});
        now_us_ += Transport::kCpgStallTimeoutUs;
        deliver_own();
        report();
    }
    const ReplicationStatus& counters() const { return transport_.replication(); }
};

TEST_F(CpgModeTest, OnlyProposalsAndAcksMoveToCpg) {
    EXPECT_EQ(report().batch_bytes, options_.cpg_batch_bytes);
    EXPECT_TRUE(uses_only_cpg(proposal_of(options_.cpg_inline_entry_bytes)));
    EXPECT_TRUE(uses_only_cpg(Ack{}, kTwo));
    EXPECT_TRUE(uses_only_tcp(Heartbeat{}, kTwo));
    EXPECT_TRUE(uses_only_tcp(Fetch{}, kTwo));
    EXPECT_EQ(counters().proposals.cpg, 1u);
    EXPECT_EQ(counters().acks.cpg, 1u);
}

TEST_F(CpgModeTest, HeartbeatAnswerCannotOvertakeItsAck) {
    receive(kTwo, Heartbeat{});
    EXPECT_TRUE(uses_only_tcp(Ack{}, kTwo));
    EXPECT_TRUE(uses_only_tcp(HeartbeatResponse{}, kTwo));
    EXPECT_EQ(counters().acks.tcp, 0u);
    transport_.observe(event::Tick{}, now_us_);
    EXPECT_TRUE(uses_only_cpg(Ack{}, kTwo));
}

TEST_F(CpgModeTest, FullWindowDelaysProposalsInsteadOfFallingBack) {
    for (uint64_t n = 0; n < options_.max_cpg_messages_in_flight; ++n) send(proposal_of(10));
    EXPECT_TRUE(report().congested);
    EXPECT_FALSE(report().direct);
}

TEST_F(CpgModeTest, LargeEntryIsOnlyAnnounced) {
    send(proposal_of(options_.cpg_inline_entry_bytes + 1));
    EXPECT_TRUE(std::get<Propose>(last_.message).entries.empty());
    EXPECT_EQ(counters().proposals.tcp, 1u);
    EXPECT_EQ(counters().fallbacks.too_large, 1u);
}

TEST_F(CpgModeTest, FallsBackWhileCpgIsSilent) {
    send(proposal_of(10));
    now_us_ += Transport::kCpgStallTimeoutUs;
    EXPECT_TRUE(report().direct);
    EXPECT_TRUE(uses_only_tcp(proposal_of(10)));
    EXPECT_TRUE(uses_only_tcp(Ack{}, kTwo));
    EXPECT_EQ(counters().fallbacks.silent, 2u);
}

TEST_F(CpgModeTest, FallsBackAfterLateDeliveryAndReturnsAfterHoldTime) {
    deliver_one_message_late();
    now_us_ += Transport::kBacklogHoldUs - 1;
    EXPECT_FALSE(report().cpg_stalled);
    EXPECT_TRUE(uses_only_tcp(proposal_of(10)));
    EXPECT_TRUE(uses_only_tcp(Ack{}, kTwo));
    EXPECT_EQ(counters().fallbacks.backlogged, 2u);
    ++now_us_;
    EXPECT_TRUE(uses_only_tcp(proposal_of(10))) << "the core still makes batches for TCP";
    EXPECT_EQ(report().batch_bytes, options_.cpg_batch_bytes);
    EXPECT_TRUE(uses_only_cpg(proposal_of(10)));
    EXPECT_TRUE(uses_only_cpg(Ack{}, kTwo));
}

TEST_F(CpgModeTest, StaysOnBackloggedCpgWithoutConnections) {
    connect({});
    deliver_one_message_late();
    EXPECT_TRUE(uses_only_cpg(proposal_of(10)));
    EXPECT_TRUE(uses_only_cpg(Ack{}, kTwo));
}

TEST_F(CpgModeTest, FallsBackWhenHungMemberHasTooMuchUnread) {
    send(proposal_of(10));
    deliver_own();
    now_us_ += kResponseTimeoutUs + 1;
    receive(kTwo, HeartbeatResponse{Epoch(1)});
    for (uint64_t bytes = 0; bytes < options_.max_cpg_backlog_bytes;
         bytes += options_.cpg_inline_entry_bytes) {
        ASSERT_TRUE(uses_only_cpg(proposal_of(options_.cpg_inline_entry_bytes)));
        deliver_own();
    }
    EXPECT_EQ(send(proposal_of(10)).connections, Nodes{kTwo});
    EXPECT_EQ(counters().fallbacks.backlogged, 1u);
}

TEST_F(CpgModeTest, AcksFollowThePathOfTheLatestProposal) {
    receive(kTwo, proposal_of(10), false);
    EXPECT_TRUE(uses_only_tcp(Ack{}, kTwo));
    EXPECT_EQ(counters().fallbacks.follows_master, 1u);
    receive(kTwo, proposal_of(10), true);
    EXPECT_TRUE(uses_only_cpg(Ack{}, kTwo));
}

TEST_F(CpgModeTest, AcksUseTcpIfCpgDoesNotReachTheMaster) {
    transport_.observe(event::View{{}, {kOne, kThree}}, now_us_);
    EXPECT_TRUE(uses_only_tcp(Ack{}, kTwo));
    transport_.observe(event::CpgLost{}, now_us_);
    EXPECT_TRUE(uses_only_tcp(Ack{}, kThree));
}

}  // namespace
}  // namespace assent
