// Bug: while one assentd was stalled, its corosync buffered everything that the other nodes
// multicast, 1 GB in 90 s.
// Fix: a stalled member receives no proposals over its connection. The master also switches from
// CPG to the connections once it has multicast a limited number of bytes since a member last
// responded.
#include <gtest/gtest.h>

#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

constexpr uint64_t kUnreadBytes = 100'000;

class StalledMemberTest : public testing::Test {
  protected:
    explicit StalledMemberTest(status::ReplicationMode mode = status::ReplicationMode::tcp)
        : bench_(3, Bench::voter_state(), Bench::bootstrapped_ledger(3), Bench::default_options(),
                 {},
                 {.node = {},
                  .incarnation = {},
                  .mode = mode,
                  .max_cpg_backlog_bytes = kUnreadBytes}) {
        bench_.deliver(event::Connections{{NodeId(2), NodeId(3)}});
        bench_.become_master_of_three();
        epoch_ = bench_.view().state.ballot;
    }
    // Writes 10 kB every 10 ms for `us` microseconds. The nodes in `answering` respond to
    // heartbeats and acknowledge all entries.
    void write_for(int64_t us, const std::vector<uint32_t>& answering) {
        for (int64_t end = elapsed_us_ + us; elapsed_us_ < end; elapsed_us_ += 10'000) {
            bench_.deliver(
                event::Submit{Token(++token_), ClientId(), 0, 0, std::string(10'000, 'x')});
            bench_.deliver(event::Flush{});
            bench_.sync();
            for (uint32_t n : answering) {
                bench_.receive(n,
                               Ack{epoch_, bench_.view().last.index, bench_.view().last.index, {}});
                bench_.receive(n, HeartbeatResponse{epoch_, heartbeat_id_});
            }
            bench_.sleep(10'000);
            for (const RoutedMessage& out : bench_.take_all_sent()) record_message(out);
        }
    }
    void record_message(const RoutedMessage& out) {
        if (const auto* heartbeat = std::get_if<Heartbeat>(&out.message))
            heartbeat_id_ = heartbeat->id;
        cpg_message_count_ += out.route.cpg;
        const auto* propose = std::get_if<Propose>(&out.message);
        if (!propose) return;
        uint64_t bytes = 0;
        for (const EntryPtr& e : propose->entries)
            bytes += e->kind == EntryKind::write ? e->data.size() : 0;
        if (!bytes) return;
        if (out.route.cpg) cpg_bytes_ += bytes;
        for (NodeId n : out.route.connections) connection_bytes_[n.value] += bytes;
    }
    Bench bench_;
    Epoch epoch_;
    uint64_t token_ = 0;
    // The ID of the most recent heartbeat.
    uint64_t heartbeat_id_ = 0;
    int64_t elapsed_us_ = 0;
    uint64_t cpg_bytes_ = 0;
    uint64_t cpg_message_count_ = 0;
    std::map<uint32_t, uint64_t> connection_bytes_;
};

TEST_F(StalledMemberTest, ReceivesNoProposalsWhileOthersContinue) {
    write_for(1'000'000, {2, 3});
    EXPECT_EQ(cpg_bytes_, 0u) << "every node is reachable over a connection";
    EXPECT_GT(connection_bytes_[3], 900'000u);
    write_for(1'200'000, {2});
    connection_bytes_.clear();
    write_for(2'000'000, {2});
    EXPECT_EQ(cpg_bytes_, 0u);
    EXPECT_GT(connection_bytes_[2], 1'900'000u);
    EXPECT_EQ(connection_bytes_[3], 0u);
    EXPECT_GT(bench_.view().confirmed, Index(400));
    write_for(500'000, {2, 3});
    EXPECT_GT(connection_bytes_[3], 300'000u) << "node 3 responds again";
}

TEST_F(StalledMemberTest, NodeWithoutConnectionGetsOnlyPeriodicHeartbeats) {
    bench_.deliver(event::Connections{{NodeId(2)}});
    write_for(2'000'000, {2});
    EXPECT_GT(bench_.view().confirmed, Index(190));
    EXPECT_GT(cpg_message_count_, 0u);
    EXPECT_LT(cpg_message_count_, 50u);
}

class StalledCpgMemberTest : public StalledMemberTest {
  protected:
    StalledCpgMemberTest() : StalledMemberTest(status::ReplicationMode::cpg) {}
};

// When node 3 stalls, its corosync has to buffer the proposals.
TEST_F(StalledCpgMemberTest, MasterStopsUsingCpgUntilMemberResponds) {
    bench_.deliver(event::Connections{{NodeId(2)}});
    write_for(900'000, {2, 3});
    EXPECT_TRUE(connection_bytes_.empty());
    write_for(1'200'000, {2});
    cpg_bytes_ = 0;
    write_for(2'000'000, {2});
    EXPECT_EQ(cpg_bytes_, 0u);
    EXPECT_GT(connection_bytes_[2], 1'900'000u);
    write_for(100'000, {2, 3});
    connection_bytes_.clear();
    write_for(500'000, {2, 3});
    EXPECT_TRUE(connection_bytes_.empty()) << "node 3 responds again, so the master returns to CPG";
}

TEST_F(StalledCpgMemberTest, MasterKeepsUsingCpgIfConnectionsReachNoMajority) {
    bench_.deliver(event::Connections{{}});
    write_for(3'000'000, {2});
    EXPECT_TRUE(connection_bytes_.empty());
    EXPECT_GT(cpg_bytes_, 2'900'000u);
}

TEST_F(StalledCpgMemberTest, MasterKeepsUsingCpgIfOnlyStalledMemberIsConnected) {
    bench_.deliver(event::Connections{{NodeId(3)}});
    write_for(3'000'000, {2});
    EXPECT_GT(cpg_bytes_, 2'900'000u);
    EXPECT_GT(bench_.view().confirmed, Index(250));
}

}  // namespace
}  // namespace assent
