// Compares SequenceMap with std::map.
#include "common/base/sequence_map.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <map>
#include <random>

namespace assent::test {
namespace {

TEST(SequenceMap, BehavesLikeStandardMap) {
    std::mt19937 random(1);
    SequenceMap<uint64_t, int> map;
    std::map<uint64_t, int> expected;
    for (int step = 0; step < 5'000; ++step) {
        const uint64_t key = uint64_t(step) / 10 + random() % 12;
        ASSERT_EQ(map.count(key), expected.count(key));
        ASSERT_EQ(map.lower_bound(key) - map.begin(),
                  std::distance(expected.begin(), expected.lower_bound(key)));
        switch (random() % 16) {
            case 0:
                map.erase(map.begin(), map.upper_bound(key));
                expected.erase(expected.begin(), expected.upper_bound(key));
                break;
            case 1:
                if (map.find(key) != map.end()) map.erase(map.find(key));
                expected.erase(key);
                break;
            default: map[key] += step, expected[key] += step;
        }
        const auto is_equal = [](const auto& a, const auto& b) {
            return a.first == b.first && a.second == b.second;
        };
        ASSERT_TRUE(std::equal(map.begin(), map.end(), expected.begin(), expected.end(), is_equal));
    }
}

}  // namespace
}  // namespace assent::test
