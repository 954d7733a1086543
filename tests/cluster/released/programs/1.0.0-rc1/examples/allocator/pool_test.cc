// Tests the allocator without a daemon. Each call also checks that the replicas stay equal.
#include "pool.hpp"

#include <gtest/gtest.h>
#include <assent/testing.hpp>

using namespace std::chrono_literals;

TEST(Pool, GivesEachOwnerOneAddress) {
    assent::TestCluster<Pool> cluster;
    EXPECT_EQ(cluster.call(&Pool::allocate, "alice", 60), "192.0.2.1");
    EXPECT_EQ(cluster.call(&Pool::allocate, "bob", 60), "192.0.2.2");
    EXPECT_EQ(cluster.call(&Pool::allocate, "alice", 60), "192.0.2.1");
}

TEST(Pool, ReusesReleasedAddress) {
    assent::TestCluster<Pool> cluster;
    cluster.call(&Pool::allocate, "alice", 60);
    cluster.call(&Pool::release, "alice");
    EXPECT_THROW(cluster.call(&Pool::release, "alice"), assent::Refused);
    EXPECT_EQ(cluster.call(&Pool::allocate, "bob", 120), "192.0.2.1");
    cluster.advance(60s);
    EXPECT_EQ(cluster.call(&Pool::list).size(), 1u);
}

TEST(Pool, ExpiresLeaseUnlessRenewed) {
    assent::TestCluster<Pool> cluster;
    cluster.call(&Pool::allocate, "alice", 60);
    cluster.call(&Pool::allocate, "bob", 60);
    cluster.advance(59s);
    cluster.call(&Pool::allocate, "bob", 60);
    cluster.restart();
    cluster.advance(1s);
    const std::map<std::string, std::string> expected = {{"bob", "192.0.2.2"}};
    EXPECT_EQ(cluster.call(&Pool::list), expected);
}

TEST(Pool, RefusesWhenAllAddressesAreInUse) {
    assent::TestCluster<Pool> cluster;
    for (int i = 0; i < 254; ++i) cluster.call(&Pool::allocate, std::to_string(i), 60);
    EXPECT_THROW(cluster.call(&Pool::allocate, "late", 60), assent::Refused);
}
