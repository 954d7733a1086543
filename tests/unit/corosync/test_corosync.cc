// Tests the parts of src/corosync that do not need a running corosync. tests/cluster/adapter_probe
// covers the rest.
#include <gtest/gtest.h>

#include "corosync/addresses.h"
#include "corosync/cmap_adapter.h"
#include "corosync/outbox.h"
#include "corosync/publisher.h"
#include "corosync/quorum_device.h"
#include "corosync/view.h"

namespace assent {
namespace {

std::vector<NodeId> ids(std::initializer_list<uint32_t> list) {
    std::vector<NodeId> out;
    for (uint32_t n : list) out.emplace_back(n);
    return out;
}

// Builds an expected view. The ring can contain nodes that have no member process.
CpgView view(RingId ring, std::initializer_list<uint32_t> members) {
    return {ring, ids(members), ids(members)};
}
CpgView view(RingId ring, std::initializer_list<uint32_t> members,
             std::initializer_list<uint32_t> ring_nodes) {
    return {ring, ids(members), ids(ring_nodes)};
}

const RingId kFirstRing{NodeId(1), 5};
const RingId kSecondRing{NodeId(1), 9};

struct ViewTest : testing::Test {
    ViewTracker views;
    void SetUp() override { views.reset(NodeId(1)); }
    void start_as_only_member() {
        views.on_ring(kFirstRing, ids({1}));
        ASSERT_EQ(views.on_members(ids({1}), false), view(kFirstRing, {1}));
    }
};

TEST_F(ViewTest, FirstViewNeedsRingAndLocalMemberInEitherOrder) {
    EXPECT_EQ(views.on_ring(kFirstRing, ids({1, 2})), std::nullopt);
    EXPECT_EQ(views.on_members(ids({2, 1}), false), view(kFirstRing, {1, 2}));
    views.reset(NodeId(1));
    EXPECT_EQ(views.on_members(ids({1, 2}), false), std::nullopt);
    EXPECT_EQ(views.on_ring(kFirstRing, ids({1, 2})), view(kFirstRing, {1, 2}));
}

TEST_F(ViewTest, RingChangeProducesOneViewWhenRingIdArrives) {
    start_as_only_member();
    EXPECT_EQ(views.on_members(ids({1, 2}), true), std::nullopt);
    EXPECT_EQ(views.on_members(ids({1, 2, 3}), true), std::nullopt);
    // corosync reports a dead process in the middle of the ring change.
    EXPECT_EQ(views.on_members(ids({1, 2}), false), std::nullopt);
    EXPECT_EQ(views.on_ring(kSecondRing, ids({1, 2, 3})), view(kSecondRing, {1, 2}, {1, 2, 3}));
}

TEST_F(ViewTest, NewRingWithSameMembersProducesNewView) {
    start_as_only_member();
    EXPECT_EQ(views.on_ring(kSecondRing, ids({1})), view(kSecondRing, {1}));
    EXPECT_EQ(views.on_ring(kSecondRing, ids({1})), std::nullopt);
}

TEST_F(ViewTest, ProcessExitOrJoinChangesViewWithoutNewRing) {
    start_as_only_member();
    views.on_members(ids({1, 2}), true);
    views.on_ring(kSecondRing, ids({1, 2}));
    EXPECT_EQ(views.on_members(ids({1}), false), view(kSecondRing, {1}, {1, 2}));
    EXPECT_EQ(views.on_members(ids({1, 2}), false), view(kSecondRing, {1, 2}));
    // The view does not change when a second process on a node joins or exits.
    EXPECT_EQ(views.on_members(ids({1, 2, 2}), false), std::nullopt);
    EXPECT_EQ(views.on_members(ids({1, 2}), false), std::nullopt);
}

TEST_F(ViewTest, ExcludesMemberWhoseNodeIsNotInRing) {
    start_as_only_member();
    views.on_members(ids({1, 2, 3}), true);
    EXPECT_EQ(views.on_ring(kSecondRing, ids({1, 2})), view(kSecondRing, {1, 2}));
}

TEST_F(ViewTest, MessageEndsWaitForMissingRingId) {
    start_as_only_member();
    EXPECT_EQ(views.on_message(), std::nullopt);
    EXPECT_EQ(views.on_members(ids({1}), true), std::nullopt);
    EXPECT_EQ(views.on_message(), std::nullopt);  // The view is unchanged.
    views.on_ring(kSecondRing, ids({1, 2}));
    EXPECT_EQ(views.on_members(ids({1, 2}), true), std::nullopt);
    EXPECT_EQ(views.on_message(), view(kSecondRing, {1, 2}));
}

TEST_F(ViewTest, ReportsNoViewWithoutLocalNode) {
    views.on_ring(kFirstRing, ids({1, 2}));
    EXPECT_EQ(views.on_members(ids({2}), false), std::nullopt);
}

struct OutboxTest : testing::Test {
    std::vector<std::string> sent;
    CsStatus answer = CsStatus::ok;
    Outbox outbox{[this](std::string_view m) {
        if (answer == CsStatus::ok) sent.emplace_back(m);
        return answer;
    }};
};

TEST_F(OutboxTest, PreservesOrderAcrossRetries) {
    answer = CsStatus::try_again;
    EXPECT_TRUE(outbox.push("a"));
    EXPECT_EQ(outbox.flush(), Outbox::FlushResult::try_again);
    EXPECT_TRUE(outbox.push("bb"));
    EXPECT_EQ(outbox.queued_bytes(), 3u);
    answer = CsStatus::ok;
    EXPECT_EQ(outbox.flush(), Outbox::FlushResult::empty);
    EXPECT_EQ(sent, (std::vector<std::string>{"a", "bb"}));
    EXPECT_EQ(outbox.queued_bytes(), 0u);
    EXPECT_EQ(outbox.in_flight_count(), 2u);
}

TEST_F(OutboxTest, LimitsMessagesInFlight) {
    for (size_t i = 0; i < Outbox::kMaxInFlightMessages + 5; ++i)
        ASSERT_TRUE(outbox.push(std::to_string(i)));
    EXPECT_EQ(outbox.flush(), Outbox::FlushResult::window_full);
    EXPECT_EQ(sent.size(), Outbox::kMaxInFlightMessages);
    outbox.on_delivered(sent[0]);
    EXPECT_EQ(outbox.flush(), Outbox::FlushResult::window_full);
    EXPECT_EQ(sent.size(), Outbox::kMaxInFlightMessages + 1);
    // Earlier messages that were never delivered are lost, and must not block the queue.
    outbox.on_delivered(sent[100]);
    EXPECT_EQ(outbox.flush(), Outbox::FlushResult::empty);
    EXPECT_EQ(outbox.in_flight_count(), Outbox::kMaxInFlightMessages + 5 - 101);
    outbox.on_delivered("of an earlier connection");
    EXPECT_EQ(outbox.in_flight_count(), Outbox::kMaxInFlightMessages + 5 - 101);
}

TEST_F(OutboxTest, LimitsBytesInFlightButSendsLargeMessageAlone) {
    const std::string large(Outbox::kMaxMessageBytes, 'x');
    ASSERT_TRUE(outbox.push(large));
    ASSERT_TRUE(outbox.push("after"));
    EXPECT_EQ(outbox.flush(), Outbox::FlushResult::window_full);
    EXPECT_EQ(sent.size(), 1u);
    outbox.on_delivered(large);
    EXPECT_EQ(outbox.flush(), Outbox::FlushResult::empty);
    EXPECT_FALSE(outbox.push(large + "x"));
}

TEST_F(OutboxTest, RejectsMessagesWhenQueueIsFull) {
    answer = CsStatus::try_again;
    const std::string megabyte(1'000'000, 'x');
    size_t taken = 0;
    while (outbox.push(megabyte)) ++taken;
    EXPECT_EQ(taken, Outbox::kMaxQueuedBytes / megabyte.size());
    outbox.clear();
    EXPECT_TRUE(outbox.push(megabyte));
}

TEST_F(OutboxTest, ReportsFailedConnection) {
    answer = CsStatus::disconnected;
    ASSERT_TRUE(outbox.push("a"));
    EXPECT_EQ(outbox.flush(), Outbox::FlushResult::disconnected);
}

std::vector<std::string> updated_keys(const std::vector<Publisher::KeyUpdate>& updates) {
    std::vector<std::string> out;
    for (const auto& s : updates) out.push_back((s.value ? "+" : "-") + s.key);
    return out;
}

TEST(Publisher, WritesChangesAtMostOncePerSecond) {
    Publisher p;
    EXPECT_EQ(p.due_us(), std::nullopt);
    p.set_desired_keys({{"a", uint8_t(1)}, {"b", std::string("x")}});
    EXPECT_EQ(updated_keys(p.take_updates(100)), (std::vector<std::string>{"+a", "+b"}));
    EXPECT_EQ(p.due_us(), std::nullopt);
    p.set_desired_keys({{"b", std::string("y")}, {"c", uint64_t(2)}});
    EXPECT_EQ(p.due_us(), 100 + Publisher::kIntervalUs);
    EXPECT_TRUE(p.take_updates(99 + Publisher::kIntervalUs).empty());
    EXPECT_EQ(updated_keys(p.take_updates(100 + Publisher::kIntervalUs)),
              (std::vector<std::string>{"-a", "+b", "+c"}));
    p.set_desired_keys(
        {{"b", std::string("y")}, {"c", uint32_t(2)}});  // A different type counts as a change.
    EXPECT_EQ(updated_keys(p.take_updates(1'000'000'000)), (std::vector<std::string>{"+c"}));
}

TEST(Publisher, RewritesAllKeysAfterCorosyncRestart) {
    Publisher p;
    p.set_desired_keys({{"a", uint8_t(1)}});
    EXPECT_EQ(p.take_updates(1).size(), 1u);
    p.reset_written_keys();
    EXPECT_EQ(updated_keys(p.take_updates(2)), (std::vector<std::string>{"+a"}));
}

TEST(Publisher, DetectsKeysThatCmapWouldReject) {
    EXPECT_TRUE(is_valid_status_key("kv.voter.1.lag"));
    EXPECT_FALSE(is_valid_status_key(""));
    EXPECT_FALSE(is_valid_status_key("a b"));
    EXPECT_TRUE(is_valid_status_key(std::string(240, 'a')));
    EXPECT_FALSE(is_valid_status_key(std::string(241, 'a')));
}

TEST(Nodelist, IsParsedFromCmapKeys) {
    const Cluster c = parse_nodelist({{"node.0.nodeid", "9"},
                                      {"node.0.ring1_addr", "10.1.0.9"},
                                      {"node.0.ring0_addr", "10.0.0.9"},
                                      {"node.0.name", "nine"},
                                      {"node.1.nodeid", "2"},
                                      {"node.1.quorum_votes", "4"},
                                      {"node.2.ring0_addr", "10.0.0.7"},
                                      {"node.x.nodeid", "5"},
                                      {"node.3", "?"},
                                      {"node.4.nodeid", "-1"}});
    ASSERT_EQ(c.nodes.size(), 2u);
    EXPECT_EQ(c.nodes[0], (Node{NodeId(2), "", {}, 4}));
    EXPECT_EQ(c.nodes[1], (Node{NodeId(9), "nine", {{0, "10.0.0.9"}, {1, "10.1.0.9"}}, 1}));
    EXPECT_TRUE(c.has_node(NodeId(9)));
    EXPECT_FALSE(c.has_node(NodeId(5)));
    EXPECT_TRUE(parse_nodelist({}).nodes.empty());
}

TEST(Nodelist, GeneratesMissingIdsFromNumericAddresses) {
    const Section nodelist = {{"node.0.ring0_addr", "192.168.77.1"},
                              {"node.1.ring0_addr", "cedar"}};
    const Cluster plain = parse_nodelist(nodelist, {{"transport", "udpu"}});
    EXPECT_TRUE(plain.has_node(NodeId(3'232'255'233)));
    EXPECT_EQ(plain.unidentified.size(), 1u);
    const Cluster cleared =
        parse_nodelist(nodelist, {{"transport", "udp"}, {"clear_node_high_bit", "yes"}});
    EXPECT_TRUE(cleared.has_node(NodeId(1'084'771'585)));
    EXPECT_TRUE(parse_nodelist(nodelist).nodes.empty()) << "knet does not generate IDs";
}

TEST(Nodelist, RanksLinksByPriorityAndThenByNumber) {
    const Cluster cluster = parse_nodelist({}, {{"interface.0.knet_link_priority", "0"},
                                                {"interface.5.knet_link_priority", "20"},
                                                {"interface.7.knet_link_priority", "3"}});
    Node node;
    node.addresses = {{0, "a"}, {2, "b"}, {5, "c"}, {7, "d"}};
    EXPECT_EQ(rank_links(cluster, node), (std::vector<uint32_t>{5, 7, 0, 2}));
}

TEST(Nodelist, CanonicalAddressHasZoneOnlyIfLinkLocal) {
    EXPECT_EQ(canonical_address("192.0.2.1"), "192.0.2.1");
    EXPECT_EQ(canonical_address("FD00:0::1%2"), "fd00::1");
    EXPECT_EQ(canonical_address("fe80::1"), "fe80::1%2");
    EXPECT_EQ(canonical_address("fe80::1%eth0"), "fe80::1%2");
    for (const char* text : {"", "birch", "[fd00::1]", "%2"})
        EXPECT_EQ(canonical_address(text), std::nullopt);
}

TEST(Nodelist, ResolvesOnlyTheFamiliesThatIpVersionAllows) {
    EXPECT_EQ(resolve_like_corosync("192.0.2.1", {}), "192.0.2.1");
    EXPECT_EQ(resolve_like_corosync("fd00::1", {{"ip_version", "ipv4-6"}}), "fd00::1");
    EXPECT_EQ(resolve_like_corosync("fd00::1", {{"ip_version", "ipv4"}}), std::nullopt);
    EXPECT_EQ(resolve_like_corosync("fd00::1", {{"transport", "udp"}}), std::nullopt);
}

TEST(Nodelist, ExtractsLinkAddressFromMemberKey) {
    const std::string member = "r(0) ip(192.0.2.1) r(1) ip(fd00::1) ";
    EXPECT_EQ(member_address(member, 0), "192.0.2.1");
    EXPECT_EQ(member_address(member, 1), "fd00::1");
    EXPECT_EQ(member_address(member, 2), std::nullopt);
    EXPECT_EQ(member_address("r(0) ip(192", 0), std::nullopt);
    EXPECT_EQ(member_address("r(0) ip()", 0), std::nullopt);
    EXPECT_EQ(member_address("", 0), std::nullopt);
}

// Returns the vote counts for three nodes and a quorum device with two votes.
VoteCounts counts(uint32_t quorum) {
    VoteCounts c{5, quorum, 5, kDeviceName, 2};
    c.is_device_voting = true;
    return c;
}

TEST(DeviceProblem, NoneIfQuorumIsMajorityOfAllVotes) {
    EXPECT_EQ(describe_device_problem(counts(3), true, 3), "");
    VoteCounts without = counts(3);
    without.is_device_voting = false;
    EXPECT_EQ(describe_device_problem(without, false, 3), "");
}

TEST(DeviceProblem, ReportsQuorumThatTwoPartitionsCouldReach) {
    EXPECT_NE(describe_device_problem(counts(2), true, 3).find("requires only 2 of the 5 votes"),
              std::string::npos);
}

TEST(DeviceProblem, ReportsVoteThatIsAcceptedButNotCounted) {
    VoteCounts of_nothing = counts(3);
    of_nothing.device_votes = 0;
    VoteCounts forgotten = counts(3);
    forgotten.is_device_voting = false;
    for (const VoteCounts& c : {of_nothing, forgotten}) {
        EXPECT_NE(describe_device_problem(c, true, 3).find("is not counting it"),
                  std::string::npos);
    }
}

}  // namespace
}  // namespace assent
