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
    Bench bench(3, Bench::member_state(1), Bench::bootstrapped_ledger(3));
    bench.connect_all_nodes();
    bench.receive(2, bench.peer_status(), kEarlierIncarnation);
    bench.receive(2, bench.peer_status(), kLaterIncarnation);
    bench.sleep(300'000);
    bench.take_all_sent();
    bench.receive(2, HeartbeatResponse{Epoch(1), 1, true}, kEarlierIncarnation, false);
    bench.sleep(300'000);
    const std::vector<RoutedMessage> statuses = bench.take_sent<Status>();
    ASSERT_FALSE(statuses.empty());
    EXPECT_EQ(std::get<Status>(statuses.front().message).dropped_incarnations,
              std::vector{Incarnation(kEarlierIncarnation)});
}

TEST(DroppedIncarnation, ExitsOnlyWhenListedContinuously) {
    for (const bool is_continuous : {true, false}) {
        Bench bench(3, Bench::member_state(1), Bench::bootstrapped_ledger(3));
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

}  // namespace
}  // namespace assent
