// Tests calls between the versions of a C++ class. tests/python/test_calls.py has the cases that
// do not depend on the language.
#include <gtest/gtest.h>

#include <assent/testing.hpp>

namespace calls_test {

using assent::Json;

struct Shop {
    Json last;
    ASSENT_FIELDS(last)

    Json store(Json value) { return last = value; }
    int order(int cpus, int gib) { return cpus * 100 + gib; }
    int count(int gib) const { return gib; }
    void wait(std::chrono::seconds) {}

    static void describe(assent::Methods<Shop>& methods) {
        methods.add("store", &Shop::store, "value");
        methods.add("order", &Shop::order, "cpus", "gib");
        methods.add("count", &Shop::count, "gib");
        methods.add("wait", &Shop::wait, "value");
    }
};

struct Shop2 : Shop {
    static constexpr uint32_t version = 2;
    using Previous = Shop;

    int order(int gib, std::optional<int> gpus, int cpus) { return gpus ? 0 : cpus * 100 + gib; }
    int count(int gpus, std::optional<int>) const { return gpus; }
    void wait(std::chrono::milliseconds) {}

    static void describe(assent::Methods<Shop2>& methods) {
        methods.inherit<Shop>();
        methods.add("order", &Shop2::order, "gib", "gpus", "cpus");
        methods.add("count", &Shop2::count, "gpus", "value");
        methods.add("wait", &Shop2::wait, "value");
    }
};

TEST(MachineCalls, ArgumentsAreMatchedByNameOrRefused) {
    assent::TestCluster<Shop2, Shop> cluster;
    EXPECT_EQ(cluster.call(&Shop2::order, 16, std::nullopt, 2), 216);
    EXPECT_THROW(cluster.call(&Shop2::order, 16, 1, 2), assent::Unsupported);
    cluster.force_upgrade();
    auto old = cluster.add_old_client();
    EXPECT_EQ(old.call(&Shop::order, 2, 16), 216);
    EXPECT_THROW(old.call(&Shop::count, 16), assent::Unsupported);
    EXPECT_THROW(old.call(&Shop::wait, std::chrono::seconds(1)), assent::Unsupported);
    EXPECT_THROW(cluster.call(&Shop::wait, std::chrono::seconds(1)), assent::Invalid);
}

TEST(MachineCalls, JsonValuesAreCheckedAndSurviveASwitch) {
    assent::TestCluster<Shop2, Shop> cluster;
    const Json value = Json::Object{{"a", Json::Array{-1, 1.0, true, Json(), "text"}}};
    EXPECT_TRUE(cluster.call(&Shop::store, value) == value);
    EXPECT_THROW(cluster.add_old_client().call(&Shop::store, Json("\xff")), assent::Invalid);
    cluster.force_upgrade();
    EXPECT_TRUE(cluster.state().last == value);
}

}  // namespace calls_test
