// Tests which path each message takes and what the transport reports to the core.
#include <gtest/gtest.h>

#include <deque>

#include "consensus/core/options.h"
#include "consensus/transport/transport.h"
#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

using status::ReplicationMode;
using status::TcpReason;

class TransportTest : public testing::Test {
  protected:
    using Nodes = std::vector<NodeId>;
    static constexpr NodeId kOne{1}, kTwo{2}, kThree{3};

    explicit TransportTest(ReplicationMode mode = ReplicationMode::tcp)
        : options_{.node = kOne, .incarnation = Incarnation(7), .mode = mode} {
        for (NodeId n : {kOne, kTwo, kThree}) config_.voters.push_back({n, LedgerId(n.value)});
        transport_.observe(event::View{{}, {kOne, kTwo, kThree}}, now_us_);
        connect({kTwo, kThree});
        report();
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
        reported_ = transport_.report({config_, in_sync_}, master_, now_us_).value_or(reported_);
        return reported_;
    }
    status::Replication counters() const { return transport_.report_replication(); }
    void follow(NodeId master) {
        master_ = master;
        report();
    }
    static Entries entries_of(size_t bytes) {
        Entries entries;
        entries.entries = {entry_of(bytes)};
        return entries;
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
    SharedRing ring_;
    Transport transport_{options_, ring_};
    NodeId master_ = kOne;
    Config config_;
    std::vector<VoterId> in_sync_;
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

TEST_F(TransportTest, TcpModeKeepsEntriesOffTheRingWithoutConnections) {
    EXPECT_EQ(send(proposal_of(10)).connections, (Nodes{kTwo, kThree}));
    for (const Nodes& connected : {Nodes{kTwo}, Nodes{}}) {
        connect(connected);
        EXPECT_EQ(report().batch_bytes, options_.max_tcp_batch_bytes);
        const Route route = send(proposal_of(10));
        EXPECT_EQ(route.connections, connected);
        EXPECT_FALSE(route.cpg);
        EXPECT_FALSE(send(entries_of(10), kThree).cpg);
    }
}

TEST_F(TransportTest, HungNodeGetsNoProposals) {
    send(proposal_of(10));
    now_us_ += kResponseTimeoutUs + 1;
    receive(kTwo, HeartbeatResponse{Epoch(1)});
    EXPECT_EQ(send(proposal_of(10)).connections, Nodes{kTwo});
}

TEST_F(TransportTest, TcpModeCountsPathsButNoFallbacks) {
    send(proposal_of(10));
    send(Ack{}, kTwo);
    const status::Replication status = counters();
    EXPECT_EQ(status.reason, TcpReason::configured);
    EXPECT_EQ(status.proposals.tcp, 1u);
    EXPECT_EQ(status.acks.tcp, 1u);
    EXPECT_EQ(status.fallbacks.backlogged, 0u);
}

class CpgModeTest : public TransportTest {
  protected:
    explicit CpgModeTest(ReplicationMode mode = ReplicationMode::cpg) : TransportTest(mode) {}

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

TEST_F(CpgModeTest, LimitsProposalsInFlightOnCpg) {
    for (uint64_t n = 0; n < options_.max_cpg_messages_in_flight; ++n) {
        EXPECT_FALSE(report().congested);
        send(proposal_of(10));
    }
    EXPECT_TRUE(report().congested);
    EXPECT_FALSE(report().direct);
    deliver_own();
    EXPECT_FALSE(report().congested);
}

TEST_F(CpgModeTest, LargeEntryIsOnlyAnnouncedIfQuorumCanFetchIt) {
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

TEST_F(CpgModeTest, EntriesForANodeWithoutAConnectionFitCpg) {
    connect({kTwo});
    EXPECT_EQ(transport_.max_entry_bytes(kTwo, 1 << 22), 1u << 22);
    EXPECT_EQ(transport_.max_entry_bytes(kThree, 1 << 22), options_.cpg_batch_bytes);
    EXPECT_TRUE(send(entries_of(options_.cpg_max_entry_bytes), kThree).cpg);
    EXPECT_FALSE(send(entries_of(options_.cpg_max_entry_bytes + 1), kThree).cpg);
}

TEST_F(CpgModeTest, HeartbeatResponseCannotOvertakeItsAck) {
    receive(kTwo, Heartbeat{});
    EXPECT_TRUE(uses_only_tcp(Ack{}, kTwo));
    EXPECT_TRUE(uses_only_tcp(HeartbeatResponse{}, kTwo));
    EXPECT_EQ(counters().acks.tcp, 0u);
    transport_.observe(event::Tick{}, now_us_);
    EXPECT_TRUE(uses_only_cpg(Ack{}, kTwo));
}

TEST_F(CpgModeTest, LargeEntryIsOnlyAnnounced) {
    send(proposal_of(options_.cpg_inline_entry_bytes + 1));
    EXPECT_TRUE(std::get<Propose>(last_.message).entries.empty());
    EXPECT_EQ(counters().proposals.tcp, 1u);
    EXPECT_EQ(counters().fallbacks.too_large, 1u);
    EXPECT_EQ(counters().reason, TcpReason::too_large);
    send(proposal_of(10));
    EXPECT_EQ(counters().path, status::ReplicationPath::cpg);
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
    now_us_ += RingMonitor::kMinPauseUs - 1;
    EXPECT_FALSE(report().cpg_stalled);
    EXPECT_TRUE(uses_only_tcp(proposal_of(10)));
    EXPECT_EQ(counters().fallbacks.backlogged, 1u);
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

TEST_F(CpgModeTest, FollowerDoesNotReportCpgForEntriesThatBypassIt) {
    follow(kTwo);
    receive(kTwo, Propose{Epoch(1), {}, {}, Index(2), {}}, true);
    EXPECT_EQ(counters().reason, TcpReason::too_large);
    receive(kTwo, proposal_of(10), true);
    EXPECT_EQ(counters().path, status::ReplicationPath::cpg);
    connect({kThree});
    EXPECT_EQ(counters().path, status::ReplicationPath::unknown);
}

TEST_F(CpgModeTest, AcksUseTcpIfCpgDoesNotReachTheMaster) {
    transport_.observe(event::View{{}, {kOne, kThree}}, now_us_);
    EXPECT_TRUE(uses_only_tcp(Ack{}, kTwo));
    transport_.observe(event::CpgLost{}, now_us_);
    EXPECT_TRUE(uses_only_tcp(Ack{}, kThree));
}

TEST_F(CpgModeTest, HasNoBudgetAndToleratesSlowRing) {
    for (int n = 0; n < 100; ++n) {
        ASSERT_TRUE(uses_only_cpg(proposal_of(100'000)));
        now_us_ += 30'000;
        deliver_own();
        for (NodeId node : {kTwo, kThree}) receive(node, HeartbeatResponse{Epoch(1)});
        report();
        EXPECT_FALSE(transport_.take_probe(now_us_));
    }
}

class AutoModeTest : public CpgModeTest {
  protected:
    static constexpr int64_t kSecondUs = 1'000'000;
    static constexpr int64_t kStepUs = 500;

    AutoModeTest() : CpgModeTest(ReplicationMode::automatic) {}

    // Proposes `per_second` writes of `bytes` for `seconds`, and sends the probes that are due.
    void run(double seconds, int64_t per_second, size_t bytes = 10) {
        const auto track = [this](const Route& route) {
            if (route.cpg) pending_.emplace_back(now_us_ + delivery_us_, last_);
        };
        int64_t next_write_us = per_second ? now_us_ : kNever;
        for (const int64_t end_us = now_us_ + int64_t(seconds * kSecondUs); now_us_ < end_us;
             now_us_ += pending_.empty() && !per_second ? 20 * kStepUs : kStepUs) {
            for (; !pending_.empty() && pending_.front().first <= now_us_; pending_.pop_front()) {
                last_ = pending_.front().second;
                deliver_own();
            }
            for (NodeId node : {kTwo, kThree}) receive(node, HeartbeatResponse{Epoch(1)});
            report();
            if (const auto probe = transport_.take_probe(now_us_)) {
                ++probe_count_;
                track(send(probe->message, probe->header.to));
            }
            if (now_us_ < next_write_us) continue;
            next_write_us += kSecondUs / per_second;
            track(send(proposal_of(bytes)));
        }
    }
    // Returns the number of seconds until an idle group returns to CPG.
    int wait_for_cpg() {
        int seconds = 0;
        for (; seconds < 100 && counters().reason != TcpReason::none; ++seconds) run(1, 0);
        return seconds;
    }

    int64_t delivery_us_ = kStepUs;
    // The messages on CPG, with the times of their deliveries.
    std::deque<std::pair<int64_t, OutgoingMessage>> pending_;
    int probe_count_ = 0;
};

TEST_F(AutoModeTest, LightLoadAndBurstsUseOnlyCpgWithoutProbes) {
    run(5, 95);
    run(0.25, 1000);
    run(5, 50, 20'000);
    EXPECT_EQ(counters().proposals.tcp, 0u);
    EXPECT_EQ(probe_count_, 0);
    EXPECT_TRUE(uses_only_cpg(Ack{}, kTwo));
}

TEST_F(AutoModeTest, LeavesCpgAboveEitherLimitAndReturnsWhenIdle) {
    for (const auto& [per_second, bytes] : {std::pair(1000, 10), {30, 100'000}}) {
        run(1, per_second, bytes);
        EXPECT_EQ(counters().reason, TcpReason::over_budget);
        EXPECT_TRUE(uses_only_tcp(proposal_of(10)));
        run(2.5, 0);
        EXPECT_EQ(wait_for_cpg(), 1);
    }
}

TEST_F(AutoModeTest, OccasionalLargeEntryDoesNotExceedTheBudget) {
    run(3, 1, 2 << 20);
    EXPECT_EQ(counters().fallbacks.too_large, 3u);
    EXPECT_TRUE(uses_only_cpg(proposal_of(10)));
}

TEST_F(AutoModeTest, LoadNearTheBudgetKeepsItsPath) {
    run(1, 1000);
    for (int n = 0; n < 5; ++n) run(2, 80), run(2, 120);
    EXPECT_EQ(counters().path_changes, 1u);
    run(7, 50);
    for (int n = 0; n < 5; ++n) run(2, 120), run(2, 80);
    EXPECT_EQ(counters().path_changes, 2u);
}

TEST_F(AutoModeTest, GroupsShareTheBudgetAndTheirKnowledgeOfStalls) {
    run(0.1, 1);
    Transport other = transport_;
    const auto get_other_reason = [&] {
        Header header;
        header.from = kTwo;
        other.observe(event::MessageReceived{header, HeartbeatResponse{Epoch(1)}, false}, now_us_);
        other.report({config_, in_sync_}, kOne, now_us_);
        return other.report_replication().reason;
    };
    run(1, 1000);
    EXPECT_EQ(get_other_reason(), TcpReason::over_budget);
    wait_for_cpg();
    EXPECT_EQ(get_other_reason(), TcpReason::none);
    deliver_one_message_late();
    EXPECT_EQ(get_other_reason(), TcpReason::backlogged);
}

TEST_F(AutoModeTest, OneWriteRevealsSlowRingAndOnlyProbesTryItAgain) {
    delivery_us_ = 15'000;
    run(0.5, 1);
    EXPECT_EQ(counters().reason, TcpReason::slow);
    EXPECT_EQ(counters().ring_delay_us, 15'000u);
    run(30, 5);
    EXPECT_EQ(counters().proposals.cpg, 1u);
    EXPECT_EQ(probe_count_, 7 + 4 * 8) << "the pauses last 1, 2, 4, 8 and 16 seconds";
    delivery_us_ = kStepUs;
    EXPECT_LE(wait_for_cpg(), 6);
}

TEST_F(AutoModeTest, OccasionalLateDeliveriesKeepCpg) {
    for (int n = 0; n < 20; ++n) {
        send(Status{});
        now_us_ += 100'000;
        deliver_own();
        run(0.1, 50);
    }
    EXPECT_EQ(counters().proposals.tcp, 0u);
}

TEST_F(AutoModeTest, RepeatedStallsDoubleThePauseUntilRingStaysHealthy) {
    run(0.1, 1);
    for (const int pause : {1, 2, 4, 8, 16, 32, 32}) {
        deliver_one_message_late();
        EXPECT_EQ(wait_for_cpg(), pause + std::min(pause, 4));
    }
    run(33, 0);
    deliver_one_message_late();
    EXPECT_EQ(wait_for_cpg(), 2);
}

TEST_F(AutoModeTest, LongStallCountsOnceAndQueuesLittle) {
    delivery_us_ = 8 * kSecondUs;
    run(1, 1);
    connect({kTwo});
    uint64_t queued = 1;
    for (int n = 0; n < 100; ++n) queued += send(Heartbeat{}, kThree).cpg;
    EXPECT_EQ(queued, Transport::kMaxStalledMessages);
    run(6, 50);
    EXPECT_EQ(pending_.size(), 1u);
    EXPECT_EQ(counters().reason, TcpReason::silent);
    EXPECT_TRUE(send(Status{}).cpg);
    deliver_own();
    pending_.clear();
    delivery_us_ = kStepUs;
    EXPECT_EQ(wait_for_cpg(), 2);
}

TEST_F(AutoModeTest, AvoidsCpgThatWouldExposeWrites) {
    ring_.would_expose_writes = true;
    run(1, 10);
    EXPECT_EQ(counters().proposals.cpg, 0u);
    EXPECT_EQ(counters().reason, TcpReason::unencrypted);
    connect({});
    run(1, 10);
    EXPECT_EQ(counters().proposals.cpg, 0u);
    EXPECT_FALSE(send(entries_of(10), kTwo).cpg);
}

TEST_F(AutoModeTest, ExposureAppliesBeforeTheNextReport) {
    ring_.would_expose_writes = true;
    EXPECT_FALSE(send(proposal_of(10)).cpg);
}

TEST_F(AutoModeTest, FollowerNeitherMeasuresNorProbesTheRing) {
    follow(kTwo);
    for (int n = 0; n < 20; ++n) {
        deliver_one_message_late();
        receive(kTwo, proposal_of(10), true);
        EXPECT_TRUE(uses_only_cpg(Ack{}, kTwo));
        deliver_own();
    }
    EXPECT_FALSE(ring_.monitor.is_slow());
    // Another group of this node has found the ring slow.
    ring_.monitor.record_stall(now_us_, now_us_);
    run(10, 0);
    EXPECT_EQ(probe_count_, 0);
    EXPECT_EQ(counters().path, status::ReplicationPath::cpg);
    receive(kTwo, proposal_of(10), false);
    run(10, 0);
    EXPECT_EQ(counters().reason, TcpReason::follows_master);
}

TEST_F(AutoModeTest, BudgetCountsTheAcksOfAllNodes) {
    event::View view;
    for (uint32_t node = 1; node <= 9; ++node) view.online_nodes.emplace_back(node);
    transport_.observe(view, now_us_);
    run(20, 30);
    EXPECT_EQ(counters().proposals.tcp, 0u);
    run(10, 50);
    EXPECT_EQ(counters().reason, TcpReason::over_budget);
}

TEST_F(AutoModeTest, LoadAboveTheBudgetStaysOffTheRingWithoutConnections) {
    for (const Nodes& connected : {Nodes{kTwo}, Nodes{}}) {
        connect(connected);
        run(1, 1000);
        const uint64_t on_cpg = counters().proposals.cpg;
        run(1, 1000);
        EXPECT_EQ(counters().proposals.cpg, on_cpg);
        EXPECT_FALSE(send(entries_of(10), kThree).cpg);
    }
}

TEST_F(AutoModeTest, NodeWithoutAConnectionCatchesUpWithinTheBudget) {
    connect({kTwo});
    int sent = 0;
    for (int n = 0; n < 4000; ++n, now_us_ += 1000) sent += send(entries_of(32 << 10), kThree).cpg;
    EXPECT_NEAR(sent, 5 * 32, 2) << "a burst of 1 MiB, and 1 MiB per second";
}

TEST(LeavingCpg, MasterResendsUnstoredEntries) {
    Bench bench(3);
    bench.become_master_of_three();
    bench.run_as_master(200'000, {2, 3});
    bench.set_multicast_loss(true);
    bench.deliver(event::Submit{Token(1), ClientId(), 0, 0, "stuck"});
    bench.deliver(event::Flush{});
    ASSERT_TRUE(bench.take_sent<Propose>().back().route.cpg);
    bench.sleep(Transport::kCpgStallTimeoutUs);
    const auto resent = bench.take_sent<Propose>().at(0);
    EXPECT_EQ(resent.route.connections.size(), 2u);
    EXPECT_EQ(std::get<Propose>(resent.message).entries.at(0)->data, "stuck");
}

TEST(LeavingCpg, FollowerRepeatsItsAckWhicheverNodeNoticesTheStall) {
    for (const bool is_master_first : {false, true}) {
        Bench bench(3, Bench::voter_state(), Bench::bootstrapped_ledger(3));
        bench.connect_all_nodes();
        bench.set_multicast_loss(true);
        const Propose proposal{Epoch(2), bench.view().last, {}, bench.view().last.index, {}};
        bench.receive(2, proposal);
        bench.sync();
        ASSERT_TRUE(bench.take_sent<Ack>().at(0).route.cpg);
        if (is_master_first)
            bench.receive(2, proposal, 0, /*by_cpg=*/false);
        else
            bench.sleep(Transport::kCpgStallTimeoutUs);
        EXPECT_EQ(bench.take_sent<Ack>().at(0).route.connections.size(), 1u);
    }
}

TEST(RingMonitor, OneDelayOfManyGroupsIsOneSample) {
    RingMonitor monitor;
    for (int group = 0; group < 17; ++group) monitor.record_delivery(1'000, 51'000);
    EXPECT_FALSE(monitor.is_slow());
}

}  // namespace
}  // namespace assent
