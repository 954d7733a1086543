// Tests the arbiter's record store across crashes, removed clusters and full disks.
#include <gtest/gtest.h>

#include <poll.h>

#include <atomic>
#include <chrono>

#include "arbiter/arbiterd/record_store.h"
#include "arbiter_support.h"
#include "tests/support/enrollment.h"
#include "tests/support/memory_env.h"

namespace assent::arbiter {
namespace {

using ledger::FaultEnv;

wire::ArbiterRequestFrame make_request(ArbiterRequest request, ClusterId group = kGroup) {
    return {7, group, "kv", std::move(request)};
}
wire::ArbiterRequestFrame vote(uint64_t epoch, const VoterId& candidate, ClusterId group = kGroup) {
    return make_request(ArbiterVoteRequest{Epoch(epoch), candidate, {candidate}, Epoch()}, group);
}
wire::ArbiterRequestFrame record(uint64_t epoch, uint64_t generation,
                                 std::vector<VoterId> members) {
    return make_request(InSyncSet{Epoch(epoch), generation, std::move(members)});
}

class ArbiterStore : public testing::Test {
  protected:
    ArbiterStore() { open(); }

    void open(const StoreLimits& limits = {}) {
        store_.reset();
        store_ = std::make_unique<RecordStore>(env_, "/arbiter", limits,
                                               [this](const std::string&) { failed_ = true; });
    }
    // Simulates a killed process or a power failure, and reopens the store.
    void crash(FaultEnv::Loss loss) {
        env_.crash(loss);
        open();
    }
    bool wait(uint64_t batch) {
        while (store_->durable_batch() < batch) {
            store_->flush();
            pollfd p{store_->event_fd(), POLLIN, 0};
            if (::poll(&p, 1, 20'000) <= 0) return false;
            store_->poll_writer();
        }
        return true;
    }
    // Returns false on a timeout. A failed write does not signal the descriptor, so it is polled.
    bool wait_durable_or_failed(uint64_t batch) {
        const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(20);
        while (store_->durable_batch() < batch && store_->last_error().empty()) {
            if (std::chrono::steady_clock::now() > deadline) return false;
            store_->flush();
            pollfd event{store_->event_fd(), POLLIN, 0};
            ::poll(&event, 1, 10);
            store_->poll_writer();
        }
        return true;
    }
    // Processes a request, waits until its result is durable, and returns whether it was granted.
    bool is_granted(ClusterRecord& cluster, const wire::ArbiterRequestFrame& request) {
        const RecordStore::RequestResult result = store_->handle_request(cluster, request);
        EXPECT_TRUE(wait(result.batch));
        return result.response.granted;
    }
    ClusterRecord& add(char digit) {
        ClusterRecord& cluster = **store_->add(key(digit));
        EXPECT_TRUE(wait(store_->latest_batch()));
        return cluster;
    }
    ClusterRecord& get(char digit) { return *store_->find(key(digit).identity); }

    FaultEnv env_;
    std::atomic<bool> failed_ = false;
    std::unique_ptr<RecordStore> store_;
};

TEST_F(ArbiterStore, AcknowledgedChangesSurvivePowerFailure) {
    ClusterRecord& cluster = add('a');
    const ArbiterId id = cluster.id;
    EXPECT_TRUE(is_granted(cluster, record(3, 1, {kVoter1, kVoter2})));
    EXPECT_TRUE(is_granted(cluster, vote(4, kVoter1)));
    crash(FaultEnv::Loss::everything);
    EXPECT_EQ(get('a').id, id);
    EXPECT_FALSE(is_granted(get('a'), vote(4, kVoter2)));
    EXPECT_TRUE(is_granted(get('a'), vote(4, kVoter1)));
    // This in-sync set comes from an earlier master.
    EXPECT_FALSE(is_granted(get('a'), record(3, 2, {kVoter2})));
    EXPECT_TRUE(is_granted(get('a'), record(4, 1, {kVoter1})));
    // VoterId 2 is no longer in the in-sync set.
    EXPECT_FALSE(is_granted(get('a'), vote(5, kVoter2)));
}

TEST_F(ArbiterStore, ResponsesWaitUntilRecordIsDurable) {
    ClusterRecord& cluster = add('a');
    const uint64_t before = store_->durable_batch();
    const RecordStore::RequestResult result = store_->handle_request(cluster, vote(4, kVoter1));
    EXPECT_GT(result.batch, before);
    // A denied vote and a query must wait too, because they reveal the changed record.
    EXPECT_EQ(store_->handle_request(cluster, vote(4, kVoter2)).batch, result.batch);
    EXPECT_EQ(store_->handle_request(cluster, make_request(ArbiterQuery{})).batch, result.batch);
    EXPECT_EQ(store_->handle_request(cluster, make_request(ArbiterQuery{}, {9, 9})).batch, 0u);
    EXPECT_TRUE(wait(result.batch));
}

TEST_F(ArbiterStore, OneSyncCoversAllPendingChanges) {
    ClusterRecord& cluster = add('a');
    const uint64_t before = store_->syncs();
    uint64_t last = 0;
    for (uint64_t i = 1; i <= 60; ++i)
        last = store_->handle_request(cluster, vote(4, kVoter1, {i, i})).batch;
    EXPECT_TRUE(wait(last));
    EXPECT_EQ(store_->syncs(), before + 1);
}

TEST_F(ArbiterStore, IsolatesClusters) {
    ClusterRecord& one = add('a');
    ClusterRecord& other = add('b');
    EXPECT_NE(one.id, other.id);
    EXPECT_TRUE(is_granted(one, record(3, 1, {kVoter1})));
    // The other cluster uses the same cluster_id.
    EXPECT_TRUE(is_granted(other, vote(9, kVoter2)));
    EXPECT_FALSE(is_granted(one, vote(9, kVoter2)));
    EXPECT_EQ(one.groups.at(kGroup).record.ballot, Epoch());
}

// The arbiter has lost the cluster's records, so it must not keep its previous ID.
TEST_F(ArbiterStore, ReaddedClusterGetsNewArbiterId) {
    const ArbiterId id = add('a').id;
    EXPECT_TRUE(is_granted(get('a'), vote(4, kVoter1)));
    store_->remove(get('a'));
    // The removal and the addition share one batch.
    EXPECT_NE(add('a').id, id);
    EXPECT_TRUE(get('a').groups.empty());
    const ArbiterId new_id = get('a').id;
    for (int i = 0; i < 2; ++i) {
        open();
        EXPECT_EQ(get('a').id, new_id);
        EXPECT_TRUE(get('a').groups.empty());
    }
    store_->remove(get('a'));
    open();
    EXPECT_EQ(store_->clusters().size(), 0u);
}

TEST_F(ArbiterStore, RejectsDifferentSecretForExistingIdentity) {
    add('a');
    net::TlsKey other = key('a');
    EXPECT_TRUE(store_->add(other));
    other.secret = key('b').secret;
    EXPECT_FALSE(store_->add(other));
    EXPECT_EQ(get('a').key, key('a'));
}

TEST_F(ArbiterStore, EnforcesClusterAndGroupLimits) {
    open({.clusters = 2, .max_groups_per_cluster = 3, .groups = 4});
    add('a');
    add('b');
    EXPECT_FALSE(store_->add(key('c')));
    for (uint64_t i = 1; i <= 3; ++i) EXPECT_TRUE(is_granted(get('a'), vote(1, kVoter1, {i, i})));
    const RecordStore::RequestResult over_limit =
        store_->handle_request(get('a'), vote(1, kVoter1, {4, 4}));
    EXPECT_FALSE(over_limit.response.granted);
    EXPECT_NE(over_limit.response.refused, "");
    // A query creates no record, so the limit does not apply.
    EXPECT_TRUE(
        store_->handle_request(get('a'), make_request(ArbiterQuery{}, {4, 4})).response.granted);
    EXPECT_TRUE(is_granted(get('a'), vote(2, kVoter1, {3, 3})));
    EXPECT_TRUE(is_granted(get('b'), vote(1, kVoter1, {1, 1})));
    EXPECT_NE(store_->handle_request(get('b'), vote(1, kVoter1, {2, 2})).response.refused, "");
    store_->remove(get('a'));
    EXPECT_TRUE(is_granted(get('b'), vote(1, kVoter1, {2, 2})));
}

TEST_F(ArbiterStore, FileSizeStaysBounded) {
    add('a');
    for (uint64_t epoch = 1; epoch < 3000; ++epoch)
        ASSERT_TRUE(is_granted(get('a'), vote(epoch, kVoter1)));
    EXPECT_LT(env_.contents("/arbiter/records").size(), 1u << 20);
    crash(FaultEnv::Loss::some);
    EXPECT_EQ(get('a').groups.at(kGroup).record.ballot, Epoch(2999));
}

TEST_F(ArbiterStore, RetriesWriteUntilDiskHasSpace) {
    add('a');
    env_.set_free_bytes(0);
    uint64_t epoch = 1;
    uint64_t batch = 0;
    // Change the record until the file has to be rewritten. Each change waits for the writer,
    // because the store merges pending changes, and the file would not grow with a slow writer.
    while (store_->last_error().empty() && epoch < 100'000) {
        batch = store_->handle_request(get('a'), vote(epoch++, kVoter1)).batch;
        ASSERT_TRUE(wait_durable_or_failed(batch));
    }
    ASSERT_NE(store_->last_error(), "");
    EXPECT_LT(store_->durable_batch(), batch);
    env_.set_free_bytes(UINT64_MAX);
    EXPECT_TRUE(wait(batch));
    EXPECT_EQ(store_->last_error(), "");
    EXPECT_FALSE(failed_);
}

TEST_F(ArbiterStore, FailedSyncIsFatal) {
    add('a');
    env_.fail(FaultEnv::Op::sync);
    const uint64_t batch = store_->handle_request(get('a'), vote(4, kVoter1)).batch;
    store_->flush();
    while (!failed_) std::this_thread::yield();
    store_->poll_writer();
    store_->flush();
    EXPECT_LT(store_->durable_batch(), batch);
}

TEST_F(ArbiterStore, TokensExpireAndAreBoundedAndARepetitionDoesNotExtendThem) {
    open({.tokens = 1});
    pb::ArbiterToken token = test::make_token_request({"old", "secret"}, 1).add_token();
    token.set_expires_ms(wall_now_ms());
    EXPECT_TRUE(*store_->add_token(token));
    EXPECT_FALSE(store_->find_token("old") || store_->add_with_token(key('a'), "old"));
    EXPECT_TRUE(*store_->add_token(test::make_token_request({"new", "secret"}, 1).add_token()));
    EXPECT_FALSE(*store_->add_token(test::make_token_request({"new", "secret"}, 9).add_token()));
    EXPECT_EQ(store_->find_token("new")->remaining_uses(), 1u);
    EXPECT_FALSE(store_->add_token(test::make_token_request({"third", "secret"}, 1).add_token()));
}

TEST_F(ArbiterStore, DoesNotStartOnDiskThatRefusesWrites) {
    add('a');
    env_.fail(FaultEnv::Op::write);
    EXPECT_THROW(open(), Failure);
}

class IdleArbiterStore : public ArbiterStore {
  protected:
    IdleArbiterStore() {
        add('a');
        open({.disk_test = {.interval = std::chrono::milliseconds(1)}});
    }
    static bool becomes_true(const std::function<bool()>& condition) {
        const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(20);
        while (!condition() && std::chrono::steady_clock::now() < deadline)
            std::this_thread::yield();
        return condition();
    }
};

TEST_F(IdleArbiterStore, NoticesFailingDisk) {
    env_.fail(FaultEnv::Op::sync);
    EXPECT_TRUE(becomes_true([this] { return failed_.load(); }));
}

TEST_F(IdleArbiterStore, ReportsFullDiskUntilItHasSpace) {
    env_.set_free_bytes(0);
    EXPECT_TRUE(
        becomes_true([this] { return store_->describe_disk_problem() == "its disk is full"; }));
    EXPECT_TRUE(is_granted(get('a'), vote(4, kVoter1))) << "the file still has room";
    env_.set_free_bytes(UINT64_MAX);
    EXPECT_TRUE(becomes_true([this] { return store_->describe_disk_problem().empty(); }));
}

TEST_F(IdleArbiterStore, DiskTestsDoNotChangeFile) {
    ASSERT_TRUE(is_granted(get('a'), vote(4, kVoter1)));
    const std::string before = env_.contents("/arbiter/records");
    const uint64_t syncs = env_.operations(FaultEnv::Op::sync);
    ASSERT_TRUE(becomes_true([&] { return env_.operations(FaultEnv::Op::sync) > syncs + 5; }));
    EXPECT_TRUE(env_.contents("/arbiter/records") == before);
}

TEST_F(ArbiterStore, RepairsLatentDamageWhileWriting) {
    add('a');
    open({.disk_test = {.interval = std::chrono::milliseconds(0)}});
    const std::string header = env_.contents("/arbiter/records").substr(0, 8);
    env_.damage("/arbiter/records", 0, "????????", /*visible=*/false);
    // The writer alternates between batches and tests that are due.
    for (uint64_t epoch = 1; epoch <= 3; ++epoch)
        ASSERT_TRUE(is_granted(get('a'), vote(epoch, kVoter1)));
    store_.reset();
    EXPECT_EQ(env_.durable().at("/arbiter/records").substr(0, 8), header);
}

TEST(ArbiterWait, IsAtMostTenMinutesWhateverTheNodeRequests) {
    wire::ArbiterRequestFrame request = vote(1, kVoter1);
    request.requester.startup_wait_us = INT64_MAX;
    const auto received = wire::decode_arbiter_request(wire::encode(request));
    ASSERT_TRUE(received);
    EXPECT_EQ(received->requester.startup_wait_us, 600'000'000);
}

TEST_F(ArbiterStore, LocksStateDirectory) {
    EXPECT_THROW(RecordStore(env_, "/arbiter", {}, [](const std::string&) {}), Failure);
}

}  // namespace
}  // namespace assent::arbiter
