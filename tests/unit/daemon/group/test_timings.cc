// Tests latency measurements and the detection of nodes that delay writes.
#include <gtest/gtest.h>

#include "daemon/group/status/reports.h"
#include "daemon/group/status/timings.h"

namespace assent::test {
namespace {

TEST(CpuWaitProbe, DetectsCpuQuota) {
    constexpr int64_t kPeriodUs = 100'000, kQuotaUs = 5'000;
    CpuWaitProbe probe;
    for (int64_t now_us = kPeriodUs; now_us < 60'000'000;) {
        probe.sample(now_us, now_us / kPeriodUs * kQuotaUs);
        if (now_us > 6'000'000) {
            EXPECT_GT(probe.wait_us(), 10'000);
        }
        now_us = probe.due_us();
        if (now_us % kPeriodUs >= kQuotaUs) now_us += kPeriodUs - now_us % kPeriodUs;
    }
}

TEST(CpuWaitProbe, IgnoresOwnWorkAndSingleStalls) {
    CpuWaitProbe busy, stalled;
    for (int i = 0; i < 30; ++i) {
        const int64_t now_us = busy.due_us() + 100'000;
        busy.sample(now_us, now_us);
        stalled.sample(stalled.due_us() + (i % 5 ? 100 : 3'000'000), 0);
    }
    EXPECT_EQ(busy.wait_us(), 1);
    EXPECT_EQ(stalled.wait_us(), 100);
}

TEST(Latencies, PercentileErrorIsAtMostOneEighth) {
    for (int64_t us = 1; us < 100'000'000; us += us / 7 + 1) {
        Latencies l;
        l.add(us, 1);
        EXPECT_GE(l.recent_percentiles(1).p50_us, uint64_t(us));
        EXPECT_LE(l.recent_percentiles(1).p50_us, uint64_t(us + us / 8));
    }
    Latencies l;
    for (int i = 0; i < 98; ++i) l.add(1'024, 1);
    l.add(65'536, 1);
    l.add(INT64_MAX / 2, 1);
    EXPECT_EQ(l.recent_percentiles(1).p50_us, 1'024u);
    EXPECT_EQ(l.recent_percentiles(1).p99_us, 65'536u);
}

TEST(Latencies, HistogramKeepsSamplesOlderThanOneMinute) {
    Latencies l;
    l.add(128, 1'000'000);
    l.add(129, 31'000'000);
    EXPECT_EQ(l.recent_percentiles(60'000'000).p50_us, 128u);
    EXPECT_GT(l.recent_percentiles(66'000'000).p50_us, 128u);
    // This sample replaces the first time slice.
    l.add(64, 66'000'000);
    EXPECT_EQ(l.recent_percentiles(96'000'000).p99_us, 64u);
    EXPECT_FALSE(l.recent_percentiles(131'000'000));
    const status::Histogram h = l.histogram();
    EXPECT_EQ(h.count, 3u);
    EXPECT_EQ(h.sum_us, 321u);
    using Bucket = std::pair<uint64_t, uint64_t>;
    EXPECT_EQ(std::vector(h.buckets.begin(), h.buckets.begin() + 3),
              (std::vector<Bucket>{{64, 1}, {128, 2}, {256, 3}}));
}

// Node 1 is the master of three nodes.
class Bottlenecks : public testing::Test {
  protected:
    Bottlenecks() {
        for (uint32_t n : {1, 2, 3}) config_.voters.push_back({NodeId(n), LedgerId(n)});
    }
    // Simulates ten writes. The arguments are the latencies in milliseconds of the local disk, of
    // the two other nodes, and of a whole write.
    std::optional<Bottleneck> with(int64_t disk_ms, int64_t second_ms, int64_t third_ms,
                                   int64_t write_ms) {
        now_us_ += 20'000'000;
        for (int i = 0; i < 10; ++i, now_us_ += 500'000) {
            Update update;
            timings_.record_persist(PersistSeq(++last_), now_us_);
            update.messages.push_back(
                {{}, Propose{Epoch(1), {}, {std::make_shared<Entry>()}, Index(last_), {}}});
            timings_.after_step(update, now_us_);
            timings_.before_step(event::Persisted{PersistSeq(last_)}, now_us_ + disk_ms * 1000);
            ack(2, second_ms);
            ack(3, third_ms);
            writes_.add(write_ms * 1000, now_us_);
        }
        return timings_.bottleneck(NodeId(1), config_, writes_, Latencies(), now_us_);
    }
    void ack(uint32_t node, int64_t after_ms) {
        Header header;
        header.from = NodeId(node);
        if (after_ms)
            timings_.before_step(
                event::MessageReceived{header, Ack{Epoch(1), Index(last_), Index(last_), {}}},
                now_us_ + after_ms * 1000);
    }

    Config config_;
    Timings timings_;
    Latencies writes_;
    uint64_t last_ = 0;
    int64_t now_us_ = 0;
};

TEST_F(Bottlenecks, ReportsSlowNodeOnlyWhileWritesWaitForIt) {
    EXPECT_FALSE(with(1, 2, 2, 2));
    EXPECT_FALSE(with(1, 2, 140, 2)) << "a majority forms without the slow node";
    EXPECT_EQ(with(1, 0, 140, 141).value().node, NodeId(3)) << "node 2 is offline";
    EXPECT_EQ(with(1, 100, 400, 101).value().node, NodeId(2))
        << "the faster of the two slow nodes completes the majority";
    EXPECT_EQ(with(140, 2, 2, 141).value().node, NodeId(1));
    EXPECT_FALSE(with(100, 101, 101, 102)) << "all nodes are equally slow";
    EXPECT_FALSE(with(1, 0, 10, 10)) << "the latency is below the threshold";
}

TEST(Reports, DescribesLikelyCauseOfBottleneck) {
    const Bottleneck slow{NodeId(3), 140'000, 1'250};
    const Percentiles quick{500, 2'000}, slowly{130'000, 200'000}, just_now{500, 130'000};
    EXPECT_EQ(describe_bottleneck(slow, {slowly, quick, {}}),
              "it takes 140 ms per write, while the fastest node takes 1.2 ms: check its disk");
    EXPECT_TRUE(describe_bottleneck(slow, {just_now, quick, {}}).ends_with("its disk"));
    EXPECT_TRUE(describe_bottleneck(slow, {just_now, slowly, {}}).ends_with("its application"));
    EXPECT_TRUE(describe_bottleneck(slow, {quick, quick, {}}).ends_with("the network"));
}

TEST(Reports, RecognizesStoppedApplication) {
    using enum status::Health;
    status::Participants peers;
    for (const status::Health health : {healthy, absent, hung, slow}) {
        status::Participant& peer = peers.voters.emplace_back();
        peer.node = uint32_t(peers.voters.size());
        peer.health = health;
    }
    for (const uint32_t node : {1u, 2u, 3u, 4u, 5u})
        EXPECT_EQ(has_stopped_application(peers, NodeId(node)), node == 2 || node == 3) << node;
}

TEST(Reports, ReportsStarvedNodeOnlyIfWritesDependOnIt) {
    const NodeId master(1), other(2);
    Reports reports;
    reports.times[master].stall_us = 100;
    reports.times[other].stall_us = 100'000;
    EXPECT_FALSE(find_starved_node(reports, master, {master, other})) << "there are no writers";
    reports.times[master].has_writers = true;
    EXPECT_EQ(find_starved_node(reports, master, {master, other}), other);
    EXPECT_FALSE(find_starved_node(reports, master, {}));
    reports.times[other].has_writers = true;
    EXPECT_EQ(find_starved_node(reports, master, {}), other);
}

TEST(Reports, TakesBottleneckOnlyFromMaster) {
    pb::Hosts hosts;
    for (uint32_t n : {1, 2}) {
        pb::Host& host = *hosts.add_hosts();
        host.set_node(n);
        pb::GroupReport& report = *host.add_groups();
        report.set_group("kv");
        report.set_bottleneck(n + 1);
        *report.mutable_disk() = to_proto_times({n, n});
        host.add_groups()->set_group("other");
    }
    const Reports reports = extract_reports(hosts, "kv", NodeId(1));
    EXPECT_EQ(reports.bottleneck, NodeId(2));
    EXPECT_EQ(reports.times.at(NodeId(2)).disk.p50_us, 2u);
}

}  // namespace
}  // namespace assent::test
