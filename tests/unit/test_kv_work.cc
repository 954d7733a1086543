// The kv application estimates how much stored data a write reads or returns.
#include <gtest/gtest.h>

#include <filesystem>

#include "app/kv/kv.h"
#include "app/kv/kv_requests.h"
#include "proto/kv.pb.h"

namespace assent::kv {
namespace {

class WorkEstimate : public testing::Test {
  protected:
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

    const std::string large_ = std::string(kLarge, 'x');
    std::string directory_ = "/tmp/assent-work.XXXXXX";
    std::unique_ptr<Kv> kv_;
    uint64_t index_ = 0;
};

TEST_F(WorkEstimate, FollowsSizesOfValues) {
    apply(encode_put("a", large_));
    apply(encode_put("b", large_));
    read_small_values();
    EXPECT_EQ(kv_->estimate_work(gets({"a", "b"})), 2 * kLarge);
    EXPECT_EQ(kv_->estimate_work(encode_cas("a", "wrong", "new")), kLarge);
    EXPECT_EQ(kv_->estimate_work(gets({"small"})), ValueSizes::kSmallBytes);
    EXPECT_EQ(kv_->estimate_work(encode_put("a", "small")), 0u);
    apply(encode_put("a", "small"));
    apply(encode_del("b"));
    EXPECT_EQ(kv_->estimate_work(gets({"a", "b"})), 2 * ValueSizes::kSmallBytes);
}

TEST_F(WorkEstimate, IncludesValueThatIsNotAppliedYet) {
    read_small_values();
    EXPECT_EQ(kv_->estimate_work(encode_put("a", large_)), 0u);
    EXPECT_EQ(kv_->estimate_work(gets({"a"})), kLarge);
}

TEST_F(WorkEstimate, AssumesLargeValuesAfterRestartAndAfterUnexpectedLargeRead) {
    apply(encode_put("a", large_));
    apply(encode_put("b", large_));
    reopen();
    EXPECT_GE(kv_->estimate_work(gets({"a"})), kLarge);
    read_small_values();
    apply(gets({"a"}));
    EXPECT_EQ(kv_->estimate_work(gets({"b"})), kLarge);
    read_small_values();
    EXPECT_EQ(kv_->estimate_work(gets({"a"})), kLarge);
}

}  // namespace
}  // namespace assent::kv
