// What went wrong: each sync of the master's disk took 0.4 s, and the others' 2 ms. Every write waited for it, for as
// long as that lasted, and nothing showed it: only a disk that answered nothing at all made a master hand over. The
// fix: nodes tell what a sync usually takes. A master that is much slower for some seconds hands over, and a slow one
// is not elected while others can be.
#include <gtest/gtest.h>

#include "../unit/replica_bench.h"

namespace assent {
namespace {

constexpr int64_t kQuickUs = 2'000;

class SlowMaster : public ::testing::Test {
  protected:
    SlowMaster() : b_(3) { b_.become_master_of_three(); }
    void tell(uint32_t node, int64_t sync_us) {
        Status s = b_.status_of_other();
        s.ballot = b_.view().state.ballot;
        s.connections = {NodeId(1), NodeId(2), NodeId(3)};
        b_.hear(node, s);
        sync_us_[node] = sync_us;
    }
    // Writes one after the other, each of which takes so long to sync here. Who was handed over to; 0: nobody.
    NodeId write_for(int64_t us, int64_t sync_us) {
        for (const int64_t began = clock_; clock_ < began + us; clock_ += sync_us) {
            b_.give(event::Submit{Token(++sequence_), {Index(1), 9}, sequence_, 0, "x"});
            b_.give(event::Flush{});
            for (int64_t left = sync_us; left > 0; left -= 50'000) {
                b_.sleep(std::min<int64_t>(left, 50'000));
                const ReplicaView v = b_.view();
                for (const Routed& out : b_.take_all()) {
                    if (const auto* transfer = std::get_if<Transfer>(&out.message)) return transfer->target;
                    const auto* beat = std::get_if<Heartbeat>(&out.message);
                    if (!beat) continue;
                    b_.hear(out.header.to.value,
                            HeartbeatAnswer{beat->epoch, beat->id, true, sync_us_[out.header.to.value]});
                    b_.hear(out.header.to.value, Ack{beat->epoch, v.last.index, v.last.index, {}});
                }
            }
            b_.sync();
        }
        return {};
    }
    std::map<uint32_t, int64_t> sync_us_;  // of the others
    int64_t clock_ = 0;
    uint64_t sequence_ = 0;
    Bench b_;
};

TEST_F(SlowMaster, HandsOverToAQuickOne) {
    tell(2, 400'000);
    tell(3, kQuickUs);
    EXPECT_EQ(write_for(15'000'000, kQuickUs), NodeId()) << "it is as quick as any";
    EXPECT_EQ(write_for(2'000'000, 400'000), NodeId()) << "a few stalls are no slow disk";
    EXPECT_EQ(write_for(15'000'000, 400'000), NodeId(3));
}

TEST_F(SlowMaster, StaysWhereAllAreAsSlow) {
    tell(2, 300'000);
    tell(3, 400'000);
    EXPECT_EQ(write_for(30'000'000, 400'000), NodeId());
}

TEST_F(SlowMaster, IsShown) {
    tell(2, 400'000);
    tell(3, kQuickUs);
    write_for(1'000'000, kQuickUs);
    std::vector<bool> slow;
    for (const Progress& p : b_.status().peers) slow.push_back(p.slow_disk);
    EXPECT_EQ(slow, (std::vector{false, true, false}));
}

}  // namespace
}  // namespace assent
