#include "rooms.hpp"

#include <assent/testing.hpp>
#include <gtest/gtest.h>

TEST(Rooms, RoomIsTakenUntilBookingExpires) {
    assent::TestCluster<Rooms> cluster;
    cluster.call(&Rooms::book, "attic", "alice", 60);
    EXPECT_THROW(cluster.call(&Rooms::book, "attic", "bob", 60), assent::Refused);
    EXPECT_EQ(cluster.call(&Rooms::list_bookings).at("attic").guest, "alice");

    cluster.advance(std::chrono::seconds(60));
    EXPECT_TRUE(cluster.call(&Rooms::list_bookings).empty());
}
