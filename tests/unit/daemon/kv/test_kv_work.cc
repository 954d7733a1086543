// The kv application estimates how much stored data a write reads or returns.
#include <gtest/gtest.h>

#include <filesystem>

#include "common/codec/kv_requests.h"
#include "daemon/kv/kv.h"
#include "proto/kv.pb.h"

namespace assent::kv {
namespace {

class WorkEstimate : public testing::Test {
  protected:
    uint64_t estimate_work(const std::string& write) { return kv_->inspect_write(write)->work; }
    static constexpr uint64_t kLarge = 900'000;

    void SetUp() override {
        ASSERT_NE(::mkdtemp(directory_.data()), nullptr);
        reopen();
    }
    void TearDown() override {
        kv_.reset();
        std::filesystem::remove_all(directory_);
    }
    void reopen() {
        kv_.reset();
        KvOptions options;
        options.dir = directory_ + "/kv";
        kv_ = std::make_unique<Kv>(options);
    }
    void apply(const std::string& request) {
        auto entry = std::make_shared<Entry>();
        entry->index = Index(++index_);
        entry->data = request;
        std::vector<AppliedResult> results;
        kv_->apply({entry}, results);
    }
    void read_small_values() {
        for (int i = 0; i < 200; ++i) apply(gets({"small"}));
    }
    static std::string gets(std::initializer_list<const char*> keys) {
        pb::KvWrite write;
        for (const char* key : keys) {
            pb::KvOp& op = *write.mutable_txn()->add_ops();
            op.set_kind(pb::KvOp::GET);
            op.set_key(key);
        }
        return write.SerializeAsString();
    }

    // Returns a txn with 128 operations on different keys.
    static std::string large_txn(pb::KvOp::Kind kind) {
        pb::KvWrite write;
        for (int i = 0; i < 128; ++i) {
            pb::KvOp& op = *write.mutable_txn()->add_ops();
            op.set_kind(kind);
            op.set_key(std::to_string(i));
        }
        return write.SerializeAsString();
    }
    // Returns how many of the writes are applied by one call.
    size_t apply_batch(const std::vector<std::string>& requests) {
        std::vector<EntryPtr> entries;
        for (const std::string& request : requests) {
            auto entry = std::make_shared<Entry>();
            entry->index = Index(index_ + 1 + entries.size());
            entry->data = request;
            entries.push_back(std::move(entry));
        }
        std::vector<AppliedResult> results;
        const size_t applied = kv_->apply(entries, results);
        index_ += applied;
        return applied;
    }

    const std::string large_ = std::string(kLarge, 'x');
    std::string directory_ = "/tmp/assent-work.XXXXXX";
    std::unique_ptr<Kv> kv_;
    uint64_t index_ = 0;
};

TEST_F(WorkEstimate, FollowsSizesOfValues) {
    apply(encode_put("a", large_));
    apply(encode_put("b", large_));
    read_small_values();
    EXPECT_EQ(estimate_work(gets({"a", "b"})), 2 * kLarge);
    EXPECT_EQ(estimate_work(encode_cas("a", "wrong", "new")), kLarge);
    EXPECT_EQ(estimate_work(gets({"small"})), ValueSizes::kMaxSmallValueBytes);
    EXPECT_EQ(estimate_work(encode_put("a", "small")), 0u);
    apply(encode_put("a", "small"));
    apply(encode_del("b"));
    EXPECT_EQ(estimate_work(gets({"a", "b"})), 2 * ValueSizes::kMaxSmallValueBytes);
}

TEST_F(WorkEstimate, IncludesValueThatIsNotAppliedYet) {
    read_small_values();
    EXPECT_EQ(estimate_work(encode_put("a", large_)), 0u);
    EXPECT_EQ(estimate_work(gets({"a"})), kLarge);
}

TEST_F(WorkEstimate, AssumesLargeValuesAfterRestartAndAfterUnexpectedLargeRead) {
    apply(encode_put("a", large_));
    apply(encode_put("b", large_));
    reopen();
    EXPECT_GE(estimate_work(gets({"a"})), kLarge);
    read_small_values();
    apply(gets({"a"}));
    EXPECT_EQ(estimate_work(gets({"b"})), kLarge);
    read_small_values();
    EXPECT_EQ(estimate_work(gets({"a"})), kLarge);
}

TEST_F(WorkEstimate, CountsKeysThatTxnChanges) {
    EXPECT_EQ(estimate_work(large_txn(pb::KvOp::DELETE)), 128u << 10);
    EXPECT_EQ(estimate_work(large_txn(pb::KvOp::PUT)), 128u << 10);
}

TEST_F(WorkEstimate, BatchEndsAfterManyOperations) {
    EXPECT_EQ(apply_batch(std::vector(200, large_txn(pb::KvOp::DELETE))), 64u);
    EXPECT_EQ(apply_batch(std::vector(4096, encode_put("a", "b"))), 4096u);
}

}  // namespace
}  // namespace assent::kv
