// Tests the cache that all kv stores of a daemon share.
#include <gtest/gtest.h>

#include "daemon/kv/value_cache.h"

namespace assent::kv {
namespace {

class SharedCache : public testing::Test {
  protected:
    static constexpr uint64_t kMaxBytes = 256 << 10;

    static ValueCache::Key key(uint64_t owner, std::string_view name) {
        return {owner, name, std::hash<std::string_view>()(name)};
    }
    std::string find(const ValueCache::Key& wanted) {
        std::string buffer;
        const auto found = cache_.find(wanted, buffer);
        return std::string(found ? found->value_or("absent") : "uncached");
    }

    ValueCache cache_{kMaxBytes};
};

TEST_F(SharedCache, SeparatesOwnersAndKeepsNoOutdatedValue) {
    cache_.insert(key(1, "a"), "", false);
    cache_.insert(key(2, "a"), std::nullopt, false);
    EXPECT_EQ(find(key(1, "a")), "");
    EXPECT_EQ(find(key(2, "a")), "absent");
    cache_.update(key(1, "a"), std::string(kMaxBytes, 'x'));
    cache_.update(key(2, "a"), "old");
    cache_.update(key(2, "a"), "new");
    cache_.update(key(3, "a"), "new");
    cache_.update(key(3, "a"), std::nullopt);
    EXPECT_EQ(find(key(1, "a")), "uncached");
    EXPECT_EQ(find(key(2, "a")), "new");
    EXPECT_EQ(find(key(3, "a")), "uncached");
}

TEST_F(SharedCache, KeepsOneLimitForAllOwnersAndRetainsKeysInUse) {
    cache_.insert(key(1, "hot"), "value", false);
    cache_.insert(key(1, "cold"), "value", false);
    for (uint64_t n = 0; n < 10'000; ++n) {
        ASSERT_EQ(find(key(1, "hot")), "value");
        cache_.insert(key(2 + n % 15, std::to_string(n)), std::string(n % 200, 'x'), true);
        ASSERT_LE(cache_.measure_bytes(), kMaxBytes);
    }
    EXPECT_GT(cache_.measure_bytes(), kMaxBytes * 9 / 10);
    EXPECT_EQ(find(key(1, "cold")), "uncached");
}

TEST_F(SharedCache, RefusesLongChainsOfCollidingKeys) {
    for (int n = 0; n < 50; ++n) cache_.insert({1, std::to_string(n), 7}, "value", true);
    EXPECT_EQ(find({1, "3", 7}), "value");
    EXPECT_EQ(find({1, "49", 7}), "uncached");
}

}  // namespace
}  // namespace assent::kv
