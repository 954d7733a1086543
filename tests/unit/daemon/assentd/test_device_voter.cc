// Tests of rule R31: when the quorum device votes, and what survives a restart of assentd.
#include <gtest/gtest.h>

#include <fstream>

#include "corosync/forced_quorum.h"
#include "daemon/assentd/device_voter.h"
#include "tests/support/temporary_directory.h"

namespace assent {
namespace {

// Node 1 of a pair is alone in its ring.
struct DeviceVoterTest : testing::Test {
    DeviceVoterTest() {
        device.ring = {NodeId(1), 8};
        device.nodes = {NodeId(1)};
        device.total_votes = 1;
        device.quorum = 2;
        restart();
    }
    void restart() { voter.emplace(directory.path(), now_us); }
    // Returns the vote after the facts have lasted longer than any grace period.
    DeviceVote settle() {
        voter->decide(device, facts, now_us);
        return voter->decide(device, facts, now_us += 10'000'000);
    }
    void prove() {
        facts.master_ring = device.ring;
        ASSERT_EQ(settle(), DeviceVote::yes);
        facts.master_ring = {};
    }
    void force() {
        std::ofstream(directory.path() + "/" + kForcedQuorumName) << "1\n";
        voter->read_forced_quorum();
    }

    test::TemporaryDirectory directory;
    int64_t now_us = 1;
    DeviceState device;
    VoteFacts facts{.group = "kv",
                    .master_timeout_us = 1'000'000,
                    .restore = restore::Involvement()};
    std::optional<DeviceVoter> voter;
};

TEST_F(DeviceVoterTest, DoesNotStartVoteWithoutMaster) { EXPECT_EQ(settle(), DeviceVote::no); }

TEST_F(DeviceVoterTest, ProofOutlastsMasterAndRestart) {
    prove();
    EXPECT_EQ(settle(), DeviceVote::yes);
    restart();
    facts.restore.reset();
    EXPECT_EQ(settle(), DeviceVote::yes);
}

TEST_F(DeviceVoterTest, ProofEndsIfRingChangesWhileDaemonIsDown) {
    prove();
    restart();
    device.ring.sequence += 4;
    EXPECT_EQ(settle(), DeviceVote::no);
    device.ring.sequence -= 4;
    restart();
    EXPECT_EQ(settle(), DeviceVote::no) << "corosync can repeat the ID of a ring";
}

TEST_F(DeviceVoterTest, ProofOfAnotherBootDoesNotCount) {
    prove();
    std::fstream(directory.path() + "/quorum-proof").put('0');
    restart();
    EXPECT_EQ(settle(), DeviceVote::no);
}

TEST_F(DeviceVoterTest, ProofOfAnotherGroupDoesNotCount) {
    prove();
    facts.group = "jobs";
    EXPECT_EQ(settle(), DeviceVote::no);
}

TEST_F(DeviceVoterTest, ProofOutlastsRestoreInOwnRing) {
    prove();
    facts.restore = {.coordinator = NodeId(1), .awaits_successor = true, .granted_ring = {}};
    facts.is_retired = true;
    restart();
    EXPECT_EQ(settle(), DeviceVote::yes);
}

TEST_F(DeviceVoterTest, ProofEndsPermanentlyIfAnotherSideReplacesCluster) {
    const VoteFacts healthy = facts;
    for (const auto replace : std::initializer_list<void (*)(VoteFacts&)>{
             [](VoteFacts& changed) { changed.is_retired = true; },
             [](VoteFacts& changed) { changed.is_removed = true; },
             [](VoteFacts& changed) {
                 changed.restore = {NodeId(2), true, {}};
             }}) {
        prove();
        replace(facts);
        EXPECT_EQ(settle(), DeviceVote::no);
        facts = healthy;
        restart();
        EXPECT_EQ(settle(), DeviceVote::no);
    }
}

TEST_F(DeviceVoterTest, ForcedVoteIsWithheldOnceAbsentNodeHasRun) {
    force();
    facts.running_nodes = {NodeId(1)};
    EXPECT_EQ(settle(), DeviceVote::yes);
    facts.running_nodes = {NodeId(1), NodeId(2)};
    EXPECT_EQ(settle(), DeviceVote::no);

    restart();
    facts.running_nodes.clear();
    EXPECT_EQ(settle(), DeviceVote::no) << "the node's assentd or the arbiter may be restarting";

    force();
    restart();
    EXPECT_EQ(voter->decide(device, facts, now_us), DeviceVote::wait_for_events)
        << "the new process has not reached the arbiter yet";
    EXPECT_EQ(settle(), DeviceVote::yes);
}

TEST_F(DeviceVoterTest, ForcedVoteLeavesNoProof) {
    force();
    ASSERT_EQ(settle(), DeviceVote::yes);
    voter->end_forced_quorum();
    EXPECT_EQ(settle(), DeviceVote::no);
}

}  // namespace
}  // namespace assent
