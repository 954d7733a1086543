// Bug: after a recovery, two clusters shared one ring. A node that needed a snapshot also asked
// nodes of the other cluster, and its attached application loaded the result. State digests were
// compared across the clusters as well.
#include <gtest/gtest.h>

#include "daemon/group/cluster_peers.h"
#include "tests/unit/daemon/group/fake_environment.h"

namespace assent::test {
namespace {

struct ClusterNode : FakeEnvironment {
    explicit ClusterNode(ClusterId cluster_id) : id(cluster_id) {}
    ClusterId cluster() const override { return id; }
    bool forward(NodeId, std::string bytes) override { return sent.ParseFromString(bytes); }
    ClusterId id;
    ClusterPeers peers{*this, *this};
    pb::Forwarded sent;
};

TEST(ClusterPeersRegression, MessageFromOtherClusterIsRecognized) {
    ClusterNode requester({1, 2});
    pb::Forwarded forwarded;
    forwarded.set_group("kv");
    forwarded.set_key(5);
    forwarded.set_to_server("frame");
    ASSERT_TRUE(requester.peers.forward(NodeId(2), forwarded.SerializeAsString()));
    EXPECT_EQ(requester.sent.key(), 5u);
    EXPECT_EQ(requester.sent.to_server(), "frame");
    EXPECT_TRUE(ClusterNode({1, 2}).peers.is_from_own_cluster(requester.sent));
    EXPECT_FALSE(ClusterNode({1, 3}).peers.is_from_own_cluster(requester.sent));
    EXPECT_TRUE(ClusterNode(ClusterId()).peers.is_from_own_cluster(requester.sent))
        << "a node without a cluster may be about to join this one";
}

}  // namespace
}  // namespace assent::test
