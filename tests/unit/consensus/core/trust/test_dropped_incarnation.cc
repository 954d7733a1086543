// Bug: a virtual machine was rolled back, including its memory, to a time before assentd last
// started. The peers had seen the later incarnation and dropped all messages of the earlier one,
// which then waited forever for entries from the master.
// Fix: STATUS lists the dropped incarnations, and a process exits if it is listed for some time.
#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

constexpr uint64_t kEarlierIncarnation = 502;
constexpr uint64_t kLaterIncarnation = 602;

TEST(DroppedIncarnation, IsListedInStatus) {
    Bench bench(3, Bench::voter_state(1), Bench::bootstrapped_ledger(3));
    bench.connect_all_nodes();
    bench.receive(2, bench.peer_status(), kEarlierIncarnation);
    bench.receive(2, bench.peer_status(), kLaterIncarnation);
    bench.sleep(300'000);
    bench.take_all_sent();
    bench.receive(2, HeartbeatResponse{Epoch(1), 1}, kEarlierIncarnation, false);
    bench.sleep(300'000);
    const std::vector<RoutedMessage> statuses = bench.take_sent<Status>();
    ASSERT_FALSE(statuses.empty());
    EXPECT_EQ(std::get<Status>(statuses.front().message).dropped_incarnations,
              std::vector{Incarnation(kEarlierIncarnation)});
}

TEST(DroppedIncarnation, ExitsOnlyWhenListedContinuously) {
    for (const bool is_continuous : {true, false}) {
        Bench bench(3, Bench::voter_state(1), Bench::bootstrapped_ledger(3));
        bench.connect_all_nodes();
        Status dropping = bench.peer_status();
        dropping.observations.front().incarnation =
            Incarnation(Bench::default_options().incarnation.value + 1);
        dropping.dropped_incarnations = {Bench::default_options().incarnation};
        // Occasional reports are harmless, because delayed messages can cause them.
        for (int i = 0; i < 10; ++i) {
            bench.receive(2, dropping);
            bench.sleep(is_continuous ? 600'000 : 6'000'000);
        }
        EXPECT_EQ(bench.exit_kind() == ExitKind::restart, is_continuous);
    }
}

// The machine may also be rolled back within one incarnation, whose sequence numbers then repeat.
TEST(DroppedIncarnation, ResumedProcessIsHeardAgainInLaterRing) {
    Bench bench(3, Bench::voter_state(1), Bench::bootstrapped_ledger(3));
    const auto is_heard = [&](uint64_t ring, uint64_t sequence, uint64_t confirmed) {
        Header header;
        header.from = NodeId(2);
        header.ledger = kVoter2.ledger;
        header.incarnation = Incarnation(kEarlierIncarnation);
        header.cluster = bench.view().state.cluster;
        header.ring = {NodeId(1), ring};
        header.sequence = sequence;
        Status status = bench.peer_status();
        status.missing = {{Epoch(1), Index(confirmed)}, 0};
        bench.deliver(event::MessageReceived{header, status, true});
        return bench.view().state.known_confirmed == status.missing;
    };
    EXPECT_TRUE(is_heard(4, 1'000, 5));
    EXPECT_FALSE(is_heard(4, 10, 6));
    EXPECT_TRUE(is_heard(8, 11, 7));
    EXPECT_TRUE(is_heard(8, 12, 8));
}

}  // namespace
}  // namespace assent
