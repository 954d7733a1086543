// Tests which changes of the settings concern permissions, and when a node has missed one.
#include <gtest/gtest.h>

#include "common/settings/document.h"
#include "daemon/assentd/peer_permissions.h"

namespace assent {
namespace {

// This node has version 5 with the digest "own".
struct PeerReports : testing::Test {
    PeerPermissions peers;

    int64_t observe(int64_t now_us, uint64_t version, const char* digest, bool is_applied = true) {
        pb::HostState state;
        state.set_settings_version(version);
        state.set_permissions_digest(digest);
        state.set_has_applied_settings(is_applied);
        peers.observe(2, state, 5, true, now_us);
        peers.dismiss_adopted(5, "own");
        return peers.pending_since_us();
    }
};

TEST_F(PeerReports, LaggingPeerAndEqualPermissionsDoNotCount) {
    EXPECT_EQ(observe(10, 4, "old"), kNever);
    EXPECT_EQ(observe(20, 4, "old"), kNever);
    EXPECT_EQ(observe(30, 9, "own"), kNever);
}

TEST_F(PeerReports, NeitherFurtherChangesNorALostDiskPostponeTheDeadline) {
    EXPECT_EQ(observe(10, 6, "new"), 10);
    EXPECT_EQ(observe(20, 7, "newer"), 10);
    EXPECT_EQ(observe(30, 5, "own", false), 10);
}

TEST_F(PeerReports, OnlyALaterReadDismissesALostVersion) {
    observe(10, 9, "lost");
    peers.dismiss_before(9);
    EXPECT_EQ(observe(20, 9, "lost"), 10);
    peers.dismiss_before(11);
    EXPECT_EQ(observe(30, 9, "lost"), kNever);
}

TEST_F(PeerReports, ChangeAfterARecoveryCountsDespiteItsLowerVersion) {
    observe(10, 5, "own");
    EXPECT_EQ(observe(20, 3, "new"), 20);
}

TEST_F(PeerReports, PeerInDoubtWithdrawsOnlyALowerVersionUntilItsNextRead) {
    observe(10, 5, "own");
    observe(20, 3, "other");
    EXPECT_EQ(observe(30, 3, "other", false), kNever);
    EXPECT_EQ(observe(40, 3, "other"), 40);
    observe(50, 6, "new");
    EXPECT_EQ(observe(60, 6, "new", false), 40);
}

TEST(Grants, OnlyAWithdrawalReducesAccess) {
    const auto reduces = [](const Section& from, const Section& to) {
        pb::ClusterSettings before, after;
        settings::set_values(before, from);
        settings::set_values(after, to);
        return settings::reduces_access(before, after);
    };
    EXPECT_TRUE(reduces({{"kv.read", "a,b"}}, {{"kv.read", "a"}}));
    EXPECT_TRUE(reduces({}, {{"assent-etcd.local_users", "root"}}));
    EXPECT_TRUE(reduces({{"client_port", "1"}}, {}));
    EXPECT_TRUE(reduces({{"client_port", "1"}, {"client_tls", "off"}}, {{"client_port", "1"}}));
    EXPECT_FALSE(reduces({{"kv.read", "a"}}, {{"kv.read", "b,a"}, {"client_port", "1"}}));
    EXPECT_FALSE(reduces({{"heartbeat_ms", "200"}}, {}));
}

}  // namespace
}  // namespace assent
