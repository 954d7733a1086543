// A master under bulk writes, with simulated followers behind a link of limited bandwidth.
#include <map>

#include "replica_bench.h"

namespace assent {
namespace {

class ProposalWindowTest : public testing::Test {
  protected:
    static constexpr uint64_t kWriteBytes = 500'000;
    static constexpr uint64_t kOutstandingWrites = 24;
    static constexpr int64_t kStepUs = 5'000;
    static constexpr uint64_t kHundredMegabits = 12'000'000;  // bytes per second
    static constexpr uint64_t kTenGigabits = 100 * kHundredMegabits;

    ProposalWindowTest() {
        bench_.become_master_of_three();
        bench_.run_as_master(100'000, {2, 3});
        bench_.take_all_sent();
    }

    // Keeps the master busy for `duration_us`, and returns the confirmed bytes per second.
    uint64_t run(int64_t duration_us) {
        uint64_t confirmed = 0;
        max_heartbeat_delay_us_ = 0;
        for (const int64_t end_us = now_us_ + duration_us; now_us_ < end_us; now_us_ += kStepUs) {
            for (; outstanding_ < kOutstandingWrites; ++outstanding_, ++next_token_)
                bench_.deliver(event::Submit{Token(next_token_), ClientId(), 0, 0,
                                             std::string(kWriteBytes, 'x')});
            bench_.deliver(event::Flush{});
            bench_.sync();
            for (const RoutedMessage& out : bench_.take_all_sent()) transmit(out);
            for (; !responses_.empty() && responses_.begin()->first <= now_us_;
                 responses_.erase(responses_.begin()))
                bench_.receive(responses_.begin()->second.first.value,
                               responses_.begin()->second.second);
            for (const Response& answer : bench_.take_responses()) {
                --outstanding_;
                confirmed += answer.kind == ResponseKind::confirmed;
            }
            bench_.sleep(kStepUs);
            if (!bench_.replica().is_master()) {
                ADD_FAILURE() << "the master stepped down after " << now_us_ << " us";
                break;
            }
        }
        return confirmed * kWriteBytes * 1'000'000 / uint64_t(duration_us);
    }

    // Queues a message on the master's uplink, which all followers share, and schedules the
    // responses.
    void transmit(const RoutedMessage& out) {
        for (NodeId node : out.route.connections) {
            link_free_us_ = std::max(link_free_us_, now_us_);
            if (const auto* propose = std::get_if<Propose>(&out.message)) {
                for (const EntryPtr& entry : propose->entries)
                    link_free_us_ +=
                        int64_t(accounted_bytes(*entry) * 1'000'000 / bytes_per_second_);
                const Ack ack{propose->epoch, propose->last, propose->last, {}};
                responses_.insert({link_free_us_ + round_trip_us_ + sync_us_, {node, ack}});
            } else if (const auto* beat = std::get_if<Heartbeat>(&out.message)) {
                const HeartbeatResponse answer{beat->epoch, beat->id};
                responses_.insert({link_free_us_ + round_trip_us_, {node, answer}});
                max_heartbeat_delay_us_ =
                    std::max(max_heartbeat_delay_us_, link_free_us_ - now_us_);
            }
        }
    }

    // Returns the throughput that the fixed limits allow, apart from the window.
    uint64_t unrestricted_bytes_per_second() const {
        const uint64_t in_flight = Options().max_proposals_in_flight * 2 * kWriteBytes;
        return in_flight * 1'000'000 / uint64_t(round_trip_us_ + sync_us_ + 3 * kStepUs);
    }

    uint64_t bytes_per_second_ = kHundredMegabits;
    int64_t round_trip_us_ = 1'000;
    int64_t sync_us_ = 5'000;
    int64_t max_heartbeat_delay_us_ = 0;

  private:
    Bench bench_{3,  Bench::voter_state(), Bench::bootstrapped_ledger(3), Bench::default_options(),
                 {}, Bench::tcp_mode()};
    int64_t now_us_ = 0;
    int64_t link_free_us_ = 0;
    uint64_t outstanding_ = 0;
    uint64_t next_token_ = 1;
    std::multimap<int64_t, std::pair<NodeId, Message>> responses_;  // by time of arrival
};

TEST_F(ProposalWindowTest, SlowLinkIsSaturatedWithoutDelayingHeartbeats) {
    EXPECT_GT(run(5'000'000), kHundredMegabits / 2 * 9 / 10);
    EXPECT_LT(max_heartbeat_delay_us_, 450'000);
}

TEST_F(ProposalWindowTest, MasterKeepsItsRoleOnVerySlowLink) {
    bytes_per_second_ = kHundredMegabits / 3;
    EXPECT_GT(run(10'000'000), bytes_per_second_ / 2 * 8 / 10);
}

TEST_F(ProposalWindowTest, ShrinksWhenLinkBecomesSlow) {
    bytes_per_second_ = 10 * kHundredMegabits;
    run(500'000);
    bytes_per_second_ = kHundredMegabits;
    run(2'000'000);
    run(2'000'000);
    EXPECT_LT(max_heartbeat_delay_us_, 450'000);
}

TEST_F(ProposalWindowTest, DoesNotLimitFastLinkWithHighLatency) {
    bytes_per_second_ = kTenGigabits;
    round_trip_us_ = 150'000;
    run(1'000'000);
    EXPECT_GT(run(2'000'000), unrestricted_bytes_per_second() * 9 / 10);
}

TEST_F(ProposalWindowTest, DoesNotLimitFastLinkWithSlowDisks) {
    bytes_per_second_ = kTenGigabits;
    sync_us_ = 400'000;
    run(1'000'000);
    EXPECT_GT(run(4'000'000), unrestricted_bytes_per_second() * 9 / 10);
}

}  // namespace
}  // namespace assent
