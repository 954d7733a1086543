// A follower at a round-trip time of 150 ms never caught up with 9 MB/s of writes. It fetched one
// piece per round trip, dropped whatever its disk could not take at once, and shared the connection
// with proposals that it discarded.
#include <gtest/gtest.h>

#include <deque>

#include "tests/unit/consensus/core/replica_bench.h"

namespace assent {
namespace {

// A master (node 1) and a returning follower (node 3) on a simulated link, in virtual time. The
// test plays node 2, which acknowledges every entry at once.
class DistantFollower : public testing::Test {
  protected:
    static constexpr uint64_t kMB = 1'000'000;
    static constexpr uint64_t kValueBytes = 60'000;
    static constexpr int64_t kSecondUs = 1'000'000;
    static constexpr int64_t kStepUs = 5'000;
    static constexpr int64_t kSyncIntervalUs = 20'000;
    static constexpr int64_t kOneWayUs = 75'000;

    struct InFlight {
        int64_t arrival_us;
        Message message;
    };

    // The limit on unsynced entries is the daemon's for ledger segments of 8 MiB.
    static Options follower_options() {
        Options options = Bench::default_options();
        options.node = NodeId(3);
        options.incarnation = Incarnation(503);
        options.max_unsynced_bytes = 2 << 20;
        return options;
    }
    static NodeState follower_state() {
        NodeState state = Bench::voter_state();
        state.node = NodeId(3);
        state.ledger = LedgerId(103);
        return state;
    }
    static uint64_t size_of(const Message& message) {
        const auto* propose = std::get_if<Propose>(&message);
        const auto* batch = std::get_if<Entries>(&message);
        uint64_t bytes = 100;
        if (propose || batch) {
            for (const EntryPtr& e : propose ? propose->entries : batch->entries)
                bytes += accounted_bytes(*e);
        }
        return bytes;
    }

    // Lets the follower miss three seconds of writes.
    void SetUp() override {
        master_.become_master_of_three();
        ASSERT_TRUE(master_.replica().is_master());
        run(3 * kSecondUs);
        follower_.emplace(3, follower_state(), Bench::bootstrapped_ledger(3), follower_options(),
                          std::nullopt, Bench::tcp_mode());
        follower_->connect_all_nodes();
        follower_->deliver(event::Connections{{NodeId(1)}});
    }

    void run(int64_t duration_us) {
        for (const int64_t end_us = now_us_ + duration_us; now_us_ < end_us;) {
            now_us_ += kStepUs;
            step_master();
            if (follower_) step_follower();
        }
    }

    // Runs until the follower has appended proposals for two seconds without fetching. Returns the
    // time until its last fetch, or kNever.
    int64_t run_until_caught_up(int64_t limit_us) {
        const int64_t start_us = last_fetch_us_ = now_us_;
        while (now_us_ - last_fetch_us_ < 2 * kSecondUs) {
            if (last_fetch_us_ - start_us > limit_us) return kNever;
            run(kStepUs);
        }
        const uint64_t lag =
            master_.replica().last().index.value - follower_->replica().durable().value;
        EXPECT_LE(lag * kValueBytes, write_rate_ / 4);
        return last_fetch_us_ - start_us;
    }

    void step_master() {
        master_.sleep(kStepUs);
        for (unwritten_ += write_rate_ * kStepUs / kSecondUs; unwritten_ >= kValueBytes;
             unwritten_ -= kValueBytes)
            master_.deliver(
                event::Submit{Token(++writes_), {}, 0, 0, std::string(kValueBytes, 'x')});
        master_.deliver(event::Flush{});
        master_.sync();
        const Position last = master_.replica().last();
        master_.receive(2, Ack{last.epoch, last.index, last.index, {}}, 0, false);
        for (const DecidedEntry& decided : master_.take_decided_entries())
            ledger_[decided.entry->index] = decided.entry;
        master_.deliver(event::Applied{master_.replica().delivered().confirm});
        for (; !to_master_.empty() && to_master_.front().arrival_us <= now_us_;
             to_master_.pop_front())
            master_.receive(3, std::move(to_master_.front().message), 0, false);
        for (const ReadEntriesRequest& serve : master_.take_serves()) read_ledger(serve);
        for (RoutedMessage& out : master_.take_all_sent()) {
            if (const auto* heartbeat = std::get_if<Heartbeat>(&out.message))
                master_.receive(2, HeartbeatResponse{heartbeat->epoch, heartbeat->id}, 0, false);
            const std::vector<NodeId>& nodes = out.route.connections;
            if (follower_ && std::count(nodes.begin(), nodes.end(), NodeId(3)))
                transmit(std::move(out.message));
        }
    }

    void read_ledger(const ReadEntriesRequest& serve) {
        event::EntriesRead read{serve.to, serve.id, serve.epoch, serve.previous, {}};
        uint64_t bytes = 0;
        for (Index i = serve.first_index; i <= serve.last_index; i = next(i)) {
            bytes += accounted_bytes(*ledger_.at(i));
            if (bytes > serve.max_bytes) break;
            read.entries.push_back(ledger_.at(i));
        }
        master_.deliver(std::move(read));
    }

    void transmit(Message&& message) {
        const uint64_t bytes = size_of(message);
        link_bytes_ += bytes;
        link_free_us_ = std::max(link_free_us_, now_us_) + int64_t(bytes * kSecondUs / link_rate_);
        max_queue_us_ = std::max(max_queue_us_, link_free_us_ - now_us_);
        to_follower_.push_back({link_free_us_ + kOneWayUs, std::move(message)});
    }

    void step_follower() {
        follower_->sleep(kStepUs);
        for (; !to_follower_.empty() && to_follower_.front().arrival_us <= now_us_;
             to_follower_.pop_front())
            follower_->receive(1, std::move(to_follower_.front().message), 0, false);
        if (now_us_ % kSyncIntervalUs == 0) follower_->sync();
        follower_->take_decided_entries();
        follower_->deliver(event::Applied{follower_->replica().delivered().confirm});
        for (RoutedMessage& out : follower_->take_all_sent()) {
            if (std::holds_alternative<Fetch>(out.message)) last_fetch_us_ = now_us_;
            if (!out.route.connections.empty())
                to_master_.push_back({now_us_ + kOneWayUs, std::move(out.message)});
        }
    }

    Bench master_{3,  Bench::voter_state(), Bench::bootstrapped_ledger(3), Bench::default_options(),
                  {}, Bench::tcp_mode()};
    std::optional<Bench> follower_;
    // Bytes per second.
    uint64_t write_rate_ = 9 * kMB;
    // Bytes per second.
    uint64_t link_rate_ = 20 * kMB;

    // The decided entries of the master's ledger.
    std::map<Index, EntryPtr> ledger_;
    std::deque<InFlight> to_follower_, to_master_;
    int64_t now_us_ = 0;
    uint64_t unwritten_ = 0;
    uint64_t writes_ = 0;
    uint64_t link_bytes_ = 0;
    int64_t link_free_us_ = 0;
    int64_t max_queue_us_ = 0;
    int64_t last_fetch_us_ = 0;
};

TEST_F(DistantFollower, CatchesUpUnderWritesAndStaysCaughtUp) {
    EXPECT_LT(run_until_caught_up(10 * kSecondUs), 6 * kSecondUs);
    EXPECT_LT(max_queue_us_, 500'000) << "heartbeats wait behind the entries";
    EXPECT_LT(link_bytes_, writes_ * kValueBytes * 12 / 10) << "few entries are sent twice";
}

// This link cannot carry the writes twice, as discarded proposals and as fetched entries.
TEST_F(DistantFollower, CatchesUpWhenLinkIsOnlySlightlyFasterThanWrites) {
    link_rate_ = 13 * kMB;
    EXPECT_LT(run_until_caught_up(20 * kSecondUs), 15 * kSecondUs);
    EXPECT_LT(max_queue_us_, 700'000);
}

TEST_F(DistantFollower, CatchesUpAfterLosingMessagesInFlight) {
    run(2 * kSecondUs);
    to_follower_.clear();
    to_master_.clear();
    EXPECT_LT(run_until_caught_up(15 * kSecondUs), 10 * kSecondUs);
}

TEST_F(DistantFollower, StopsReceivingEntriesWhileDiskHangs) {
    run(2 * kSecondUs);
    follower_->set_disk_hung(true);
    write_rate_ = 0;
    run(kSecondUs);
    const uint64_t bytes_before = link_bytes_;
    run(2 * kSecondUs);
    EXPECT_LT(link_bytes_ - bytes_before, kValueBytes);
    follower_->set_disk_hung(false);
    EXPECT_LT(run_until_caught_up(10 * kSecondUs), 6 * kSecondUs);
}

}  // namespace
}  // namespace assent
