// Tests the documented status JSON and cmap keys.
#include "daemon/group/status/status.h"

#include <gtest/gtest.h>

#include <nlohmann/json.hpp>

namespace assent {
namespace {

using Json = nlohmann::json;

Progress peer(uint32_t node, bool voter, uint64_t accepted) {
    Progress p;
    p.node = NodeId(node);
    p.ledger = LedgerId(0xab00 + node);
    p.votes = 1;
    p.present = true;
    p.voter = voter;
    p.application = "healthy";
    p.durable = Index(accepted + 1);
    p.accepted = Index(accepted);
    return p;
}

// Node 1 is the master, nodes 1 to 3 are voters, and node 4 is an observer.
GroupStatus sample() {
    GroupStatus s;
    s.group = "kv";
    s.node = NodeId(1);
    s.application_kind = "kv";
    s.first = Index(1);
    s.cluster.nodes = {{NodeId(1), "alpha", {}, 1}, {NodeId(2), "", {}, 1}};
    s.requests = {5, 6, 7, 8};
    s.connections = {{NodeId(2), true, "10.0.0.2:5407", "", "corosync"},
                     {NodeId(3), false, "", "10.0.0.3:5407: no PONG", "corosync"}};
    s.latency.write.last_minute.p50_us = 100;
    s.latency.write.last_minute.p99_us = 200;
    s.ledger.fsync_p99_us = 300;
    ReplicaStatus& v = s.view;
    v.role = Role::master;
    v.quorate = v.availability.can_write = v.availability.can_read = true;
    v.availability.critical_nodes = {NodeId(1), NodeId(2)};
    v.ring_changes = 9;
    v.broken_links = {{NodeId(2), NodeId(4)}};
    v.state.cluster = {0x1, 0xabcdef};
    v.state.ballot = Epoch(4);
    v.master = NodeId(1);
    v.ring = {NodeId(1), 88};
    v.members = {NodeId(1), NodeId(2), NodeId(4)};
    v.last = {Epoch(4), Index(50)};
    v.durable = Index(49);
    v.stored = Index(48);
    v.confirmed = Index(47);
    v.applied = Index(46);
    v.writes_confirmed = 30;
    v.writes_cancelled = 2;
    v.peers = {peer(1, true, 50), peer(2, true, 40), peer(3, true, 60), peer(4, false, 10)};
    v.peers[1].application = "hung";
    v.peers[1].has_space = false;
    s.rates[NodeId(2)] = {700, 3};
    v.peers[2].present = false;
    v.peers[2].application = "offline";
    v.peers[3].application = "no link";
    s.replication = {status::ReplicationMode::automatic,
                     {1, 2},
                     {3, 4},
                     {5, 6, 7, 8, 9},
                     status::ReplicationPath::tcp,
                     status::TcpReason::over_budget,
                     10};
    return s;
}

std::vector<std::string> keys_of(const Json& j) {
    std::vector<std::string> keys;
    for (const auto& [k, v] : j.items()) keys.push_back(k);
    return keys;
}

TEST(Status, ShowsOnlyReportedVersions) {
    GroupStatus s = sample();
    EXPECT_FALSE(Json::parse(status_json(s)).contains("version"));
    s.reports.versions = {{NodeId(1), "1.2"}, {NodeId(2), "1.3"}};
    EXPECT_EQ(Json::parse(status_json(s))["version"], "1.2");
    const Json members = Json::parse(members_json(s));
    EXPECT_EQ(members["voters"][1]["version"], "1.3");
    EXPECT_FALSE(members["voters"][2].contains("version"));
}

TEST(Status, ReportsOverdueCheckpoint) {
    GroupStatus s = sample();
    EXPECT_FALSE(Json::parse(status_json(s))["application"].contains("checkpoint_overdue"));
    s.application.is_checkpoint_overdue = true;
    EXPECT_EQ(Json::parse(status_json(s))["application"]["checkpoint_overdue"], true);
}

TEST(Status, JsonHasDocumentedFields) {
    Json j = Json::parse(status_json(sample()));
    EXPECT_EQ(keys_of(j), (std::vector<std::string>{"application",
                                                    "arbiters",
                                                    "bottleneck",
                                                    "can_read",
                                                    "can_write",
                                                    "cause",
                                                    "cluster_id",
                                                    "config_problem",
                                                    "critical_nodes",
                                                    "dead_paths",
                                                    "epoch",
                                                    "fencing_number",
                                                    "foreign_node",
                                                    "group",
                                                    "history_id",
                                                    "in_sync",
                                                    "in_sync_for_all_groups",
                                                    "index",
                                                    "lacks_confirmed_writes",
                                                    "last_backup_ms",
                                                    "latency",
                                                    "ledger",
                                                    "ledger_damage",
                                                    "links",
                                                    "losses",
                                                    "master",
                                                    "master_changes",
                                                    "mismatch",
                                                    "node",
                                                    "observers",
                                                    "quarantined",
                                                    "quorate",
                                                    "reads",
                                                    "reason",
                                                    "replaced_data",
                                                    "replication",
                                                    "restoring",
                                                    "schema",
                                                    "sessions",
                                                    "state",
                                                    "tolerance_reason",
                                                    "tolerated_failures",
                                                    "view",
                                                    "voter_changes",
                                                    "voters",
                                                    "writes"}));
    EXPECT_EQ(j["schema"], 1);
    EXPECT_EQ(j["group"], "kv");
    EXPECT_EQ(j["cluster_id"], "00000000000000010000000000abcdef");
    EXPECT_EQ(j["node"], 1);
    EXPECT_EQ(j["state"], "master");
    EXPECT_EQ(j["reason"], "");
    Json link = j["links"][0];
    EXPECT_EQ(link["round_trip"]["count"], 0);
    link.erase("round_trip");
    EXPECT_EQ(link, (Json{{"node", 2},
                          {"sent_bytes", 0},
                          {"received_bytes", 0},
                          {"failures", 0},
                          {"up", true},
                          {"address", "10.0.0.2:5407"},
                          {"reason", ""},
                          {"key_source", "corosync"},
                          {"small_packets", false}}));
    EXPECT_EQ(j["links"][1]["reason"], "10.0.0.3:5407: no PONG");
    EXPECT_EQ(j["quorate"], true);
    EXPECT_EQ(j["epoch"], 4);
    EXPECT_EQ(j["master"], 1);
    EXPECT_EQ(j["view"], Json::parse(R"({"ring":"1.58","members":[1,2,4],"changes":9})"));
    EXPECT_EQ(j["tolerated_failures"], 0);
    EXPECT_EQ(j["critical_nodes"], Json::parse("[1,2]"));
    EXPECT_EQ(j["dead_paths"], Json::parse("[[2,4]]"));
    EXPECT_EQ(j["index"],
              Json::parse(
                  R"({"first":1,"last":50,"durable":49,"stored":48,"confirmed":47,"applied":46})"));
    EXPECT_EQ(j["application"],
              Json::parse(
                  R"({"kind":"kv","state":"healthy","reason":"","applied":46,"durable":0})"));
    EXPECT_EQ(j["writes"], Json::parse(R"({"confirmed":30,"cancelled":2,"unknown":8})"));
    EXPECT_EQ(j["reads"], Json::parse(R"({"master":5,"forwarded":6,"local":7})"));
    ASSERT_EQ(j["voters"].size(), 3u);
    EXPECT_EQ(j["voters"][0],
              Json::parse(R"({"node":1,"name":"alpha","ledger_id":"000000000000ab01","votes":1,
        "present":true,"durable":51,"accepted":50,"lag":0,"per_second":null,"bytes_per_second":null,"seconds_left":null,
        "loading":null,"application":"healthy","disk":"","sync_us":null,
        "disk_us":null,"application_us":null,"ack_us":null})"));
    EXPECT_EQ(j["voters"][1], Json::parse(R"({"node":2,"ledger_id":"000000000000ab02","votes":1,
        "present":true,"durable":41,"accepted":40,"lag":10,"per_second":700,"bytes_per_second":0,"seconds_left":3,
        "loading":null,"application":"hung","disk":"nearly full","sync_us":null,
        "disk_us":null,"application_us":null,"ack_us":null})"));
    EXPECT_EQ(j["voters"][2]["application"], "offline");
    // The lag of a node that is ahead of the master must not wrap around.
    EXPECT_EQ(j["voters"][2]["lag"], 0);
    ASSERT_EQ(j["observers"].size(), 1u);
    EXPECT_EQ(j["observers"][0]["node"], 4);
    EXPECT_EQ(j["observers"][0]["application"], "no link");
}

TEST(Status, ReportsReplicationModeAndPaths) {
    const GroupStatus s = sample();
    EXPECT_EQ(Json::parse(status_json(s))["replication"], Json::parse(R"({"mode":"auto",
        "path":"tcp","reason":"over_budget","path_changes":10,
        "proposals":{"cpg":1,"tcp":2},"acks":{"cpg":3,"tcp":4},"fallbacks":
        {"too_large":5,"silent":6,"backlogged":7,"over_budget":8,"follows_master":9}})"));
}

TEST(Status, EstimatesCatchUpTime) {
    ReplicaStatus v;
    v.role = Role::master;
    v.last.index = Index(10'000);
    v.peers = {peer(2, true, 1'000), peer(3, true, 9'990)};
    CatchUpMeter catch_up;
    catch_up.sample(10'000'000, v);
    EXPECT_TRUE(catch_up.rates().empty());
    v.last.index = Index(11'000);
    v.peers = {peer(2, true, 5'000), peer(3, true, 10'990)};
    EXPECT_FALSE(catch_up.is_due(10'900'000)) << "the sampling interval has not elapsed yet";
    EXPECT_TRUE(catch_up.is_due(12'000'000));
    catch_up.sample(12'000'000, v);
    const auto& paces = catch_up.rates();
    EXPECT_EQ(paces.at(NodeId(2)).per_second, 2'000u);
    EXPECT_EQ(paces.at(NodeId(2)).seconds_left, 4u)
        << "the lag is 6,000 and shrinks by 1,500 per second";
    EXPECT_EQ(paces.at(NodeId(3)).per_second, 500u);
    EXPECT_EQ(paces.at(NodeId(3)).seconds_left, 0u);
    v.role = Role::follower;
    v.state.node = NodeId(2);
    catch_up.sample(14'000'000, v);
    EXPECT_TRUE(catch_up.rates().empty()) << "there is no master";
    v.master = NodeId(1);
    v.last.index = Index(5'000);
    v.master_last_index = Index(11'000);
    catch_up.sample(16'000'000, v);
    v.peers = {peer(2, true, 7'000), peer(3, true, 10'990)};
    v.last.index = Index(7'000);
    catch_up.sample(18'000'000, v);
    EXPECT_EQ(catch_up.rates().size(), 1u) << "a follower measures only itself";
    EXPECT_EQ(catch_up.rates().at(NodeId(2)).seconds_left, 4u)
        << "the lag is based on the master's last index";
}

TEST(Status, EstimatesSnapshotTransferTime) {
    GroupStatus s = sample();
    s.view.role = Role::master;
    s.view.peers = {peer(2, true, 0)};
    s.view.peers[0].loading = {100 << 20, 500 << 20};
    CatchUpMeter catch_up;
    catch_up.sample(10'000'000, s.view);
    s.view.peers[0].loading.bytes = 140 << 20;
    catch_up.sample(12'000'000, s.view);
    s.rates = catch_up.rates();
    const Json row = Json::parse(status_json(s))["voters"][0];
    EXPECT_EQ(row["loading"], (Json{{"bytes", 140 << 20}, {"estimated_bytes", 500 << 20}}));
    EXPECT_EQ(row["bytes_per_second"], 20 << 20);
    EXPECT_EQ(row["seconds_left"], 18);
    const auto speed = [&](int64_t now_us, uint64_t mib) {
        s.view.peers[0].loading.bytes = mib << 20;
        catch_up.sample(now_us, s.view);
        return catch_up.rates().at(NodeId(2)).bytes_per_second >> 20;
    };
    EXPECT_EQ(speed(13'000'000, 140), 20u) << "no new progress was reported";
    EXPECT_EQ(speed(14'000'000, 200), 30u) << "the rate must be averaged over two seconds";
    EXPECT_EQ(speed(15'000'000, 10), 0u) << "the transfer restarted";
    EXPECT_EQ(speed(16'000'000, 20), 10u);
    EXPECT_EQ(speed(30'000'000, 20), 0u) << "the transfer has stalled";
}

TEST(Status, ExplainsWhyOldestEntriesAreKept) {
    GroupStatus s = sample();
    s.first = Index(30);
    s.ledger.compaction_point = Index(45);
    s.ledger.retain_bytes = 64 << 20;
    const auto retention_reason = [&s] {
        return Json::parse(status_json(s))["ledger"]["retention_reason"].get<std::string>();
    };
    s.application.durable = Index(35);
    const std::string tail =
        "nodes that may be offline: at least the last 64 MiB (assent.ledger_retain_bytes)";
    EXPECT_EQ(retention_reason(), tail + "; currently needed by node 2")
        << "the application's index is irrelevant, and node 4 needs a snapshot";
    s.view.peers[2].durable = Index(38);
    EXPECT_EQ(retention_reason(), tail + "; currently needed by node 2, node 3 (offline)");
    s.view.peers[2].durable = Index();
    EXPECT_EQ(retention_reason(), tail + "; currently needed by node 2")
        << "the progress of node 3 is unknown";
    s.view.role = Role::follower;
    EXPECT_EQ(retention_reason(), tail);

    s.ledger.exceeds_retention = true;
    const std::string application = "the local application (its durable index is 35)";
    EXPECT_EQ(retention_reason(), application);
    s.ledger_held_for = NodeId(3);
    EXPECT_EQ(retention_reason(), "node 3, which is catching up");
    s.ledger_held_for = NodeId();
    s.ledger.is_space_low = true;
    const std::string no_space =
        "; there is not enough disk space to keep entries for offline nodes";
    EXPECT_EQ(retention_reason(), application + no_space);
    s.application.durable = Index(46);
    EXPECT_EQ(retention_reason(), "nothing (the newest entries are always kept)" + no_space);
}

TEST(Status, ProgressOfOthersIsNullOnFollower) {
    GroupStatus s = sample();
    s.view.role = Role::follower;
    s.view.master = NodeId(2);
    s.application = {AppState::hung, "why", Index(7)};
    Json j = Json::parse(status_json(s));
    EXPECT_EQ(j["application"]["state"], "hung");
    EXPECT_EQ(j["application"]["reason"], "why");
    EXPECT_EQ(j["application"]["durable"], 7);
    // A follower knows its own progress.
    EXPECT_EQ(j["voters"][0]["accepted"], 50);
    for (const char* key : {"durable", "accepted", "lag"})
        EXPECT_TRUE(j["voters"][1][key].is_null()) << key;
    // Without a master, no progress or lag is reported.
    s.view.master = NodeId();
    j = Json::parse(status_json(s));
    EXPECT_TRUE(j["master"].is_null());
    for (const char* key : {"durable", "accepted", "lag"})
        EXPECT_TRUE(j["voters"][0][key].is_null()) << key;
    EXPECT_FALSE(status_keys(s).contains("kv.voter.1.lag"));
}

TEST(Status, ReportsNodeWithoutCluster) {
    Json j = Json::parse(status_json(GroupStatus()));
    EXPECT_EQ(j["cluster_id"], "");
    EXPECT_EQ(j["state"], "waiting");
    EXPECT_TRUE(j["master"].is_null());
    EXPECT_EQ(j["voters"], Json::array());
    EXPECT_EQ(j["observers"], Json::array());
}

TEST(Status, ToleratesInvalidUtf8) {
    GroupStatus s = sample();
    s.cluster.nodes[0].name = "m\xfcnchen";
    s.view.availability.reason = {ReasonCode::arbiters_missing};
    s.view.availability.reason.names = {"\xff"};
    EXPECT_EQ(Json::parse(status_json(s))["voters"][0]["name"], "m\xEF\xBF\xBDnchen");
    EXPECT_EQ(Json::parse(members_json(s))["voters"].size(), 3u);
}

TEST(Status, MembersJsonHasOnlyMembership) {
    Json j = Json::parse(members_json(sample()));
    EXPECT_EQ(keys_of(j), (std::vector<std::string>{"arbiters", "bottleneck", "cluster_id", "group",
                                                    "in_sync", "observers", "reason", "schema",
                                                    "voter_changes", "voters"}));
    EXPECT_EQ(j["voters"], Json::parse(status_json(sample()))["voters"]);
}

TEST(Status, NamesNodeStates) {
    ReplicaStatus v = sample().view;
    EXPECT_EQ(get_node_state(v), status::NodeState::master);
    v.role = Role::follower;
    EXPECT_EQ(get_node_state(v), status::NodeState::follower);
    v.role = Role::candidate;
    EXPECT_EQ(get_node_state(v), status::NodeState::candidate);
    v.observer = true;
    EXPECT_EQ(get_node_state(v), status::NodeState::observer);
    v.members.clear();
    EXPECT_EQ(get_node_state(v), status::NodeState::waiting);
}

TEST(Status, CmapKeys) {
    StatusKeys keys = status_keys(sample());
    const StatusKeys expected = {
        {"kv.state", "master"},
        {"kv.reason", ""},
        {"kv.master", uint32_t{1}},
        {"kv.epoch", uint64_t{4}},
        {"kv.quorate", uint8_t{1}},
        {"kv.can_write", uint8_t{1}},
        {"kv.can_read", uint8_t{1}},
        {"kv.tolerated_failures", uint32_t{0}},
        {"kv.index.last", uint64_t{50}},
        {"kv.index.stored", uint64_t{48}},
        {"kv.index.confirmed", uint64_t{47}},
        {"kv.index.applied", uint64_t{46}},
        {"kv.writes.confirmed", uint64_t{30}},
        {"kv.writes.cancelled", uint64_t{2}},
        {"kv.writes.unknown", uint64_t{8}},
        {"kv.reads.master", uint64_t{5}},
        {"kv.reads.forwarded", uint64_t{6}},
        {"kv.reads.local", uint64_t{7}},
        {"kv.latency.write_p50_us", uint64_t{100}},
        {"kv.latency.write_p99_us", uint64_t{200}},
        {"kv.latency.fsync_p99_us", uint64_t{300}},
        {"kv.replication.path", "tcp"},
        {"kv.replication.reason", "over_budget"},
        {"kv.replication.proposals.cpg", uint64_t{1}},
        {"kv.replication.proposals.tcp", uint64_t{2}},
        {"kv.replication.acks.cpg", uint64_t{3}},
        {"kv.replication.acks.tcp", uint64_t{4}},
        {"kv.application.state", "healthy"},
        {"kv.application.reason", ""},
        {"kv.voter.1.present", uint8_t{1}},
        {"kv.voter.1.accepted", uint64_t{50}},
        {"kv.voter.1.lag", uint64_t{0}},
        {"kv.voter.2.present", uint8_t{1}},
        {"kv.voter.2.accepted", uint64_t{40}},
        {"kv.voter.2.lag", uint64_t{10}},
        {"kv.voter.3.present", uint8_t{0}},
        {"kv.voter.3.accepted", uint64_t{60}},
        {"kv.voter.3.lag", uint64_t{0}},
    };
    EXPECT_EQ(keys, expected);
}

TEST(Status, FollowersPublishNoProgressOfOthers) {
    GroupStatus s = sample();
    s.node = NodeId(2);
    s.view.role = Role::follower;
    StatusKeys keys = status_keys(s);
    EXPECT_TRUE(keys.contains("kv.voter.1.present"));
    EXPECT_FALSE(keys.contains("kv.voter.1.accepted"));
    EXPECT_FALSE(keys.contains("kv.voter.1.lag"));
    EXPECT_TRUE(keys.contains("kv.voter.2.accepted"));
}

TEST(StatusMismatch, ShowsDifferingNodesAsInconsistent) {
    GroupStatus s = sample();
    s.view.peers[3].application = "healthy";
    s.mismatch = Mismatch{Index(8), {NodeId(1), NodeId(2)}};
    const Json j = Json::parse(status_json(s));
    EXPECT_EQ(j["mismatch"]["index"], 8);
    EXPECT_EQ(j["application"]["state"], "inconsistent");
    EXPECT_EQ(j["voters"][0]["application"], "inconsistent");
    EXPECT_EQ(j["voters"][1]["application"], "hung");
    EXPECT_EQ(j["observers"][0]["application"], "healthy");
}

}  // namespace
}  // namespace assent
