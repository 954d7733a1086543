// Bug: assent_watch revealed the client ID of each write. A user with permission to watch and write
// could then write under another client's ID, so that the victim's writes were cancelled or falsely
// reported as confirmed.
// Fix: a client ID is secret, and watchers receive only a hash of it.
#include <gtest/gtest.h>

#include "daemon/group/watches/watches.h"
#include "fake_environment.h"

namespace assent::test {
namespace {

class WatchClientIdTest : public testing::Test, public FakeEnvironment {
  protected:
    std::vector<pb::WatchedWrite> watched_writes_;

    using FakeEnvironment::send;
    void send(uint64_t, uint64_t, const std::shared_ptr<const std::string>& bytes) override {
        pb::Watched watched;
        ASSERT_TRUE(watched.ParseFromString(*bytes));
        watched_writes_.insert(watched_writes_.end(), watched.writes().begin(),
                               watched.writes().end());
    }
};

TEST_F(WatchClientIdTest, WatcherReceivesOnlyHashOfClientId) {
    constexpr uint64_t kSecret = 0x1234567890abcdef, kHash = 42;
    WatchOptions options;
    options.one_way_hash = [](uint64_t secret) { return secret == kSecret ? kHash : 0; };
    for (uint64_t i = 1; i <= 2; ++i) {
        auto entry = std::make_shared<Entry>(*write_at(i, "x"));
        entry->client = {Index(1), kSecret};
        entry->sequence = i;
        ledger.push_back(std::move(entry));
    }
    test::NullDriver driver;
    Watches watches(options, driver, cache(), ports(), *this);
    pb::Request request;
    request.set_id(1);
    request.mutable_watch()->set_from(1);
    watches.start_watch(7, request);
    decide(2);
    watches.on_decided();
    watches.flush();
    ASSERT_EQ(watched_writes_.size(), 2u);
    for (const pb::WatchedWrite& write : watched_writes_) EXPECT_EQ(write.client().random(), kHash);
}

}  // namespace
}  // namespace assent::test
