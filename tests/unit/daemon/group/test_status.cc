// Tests the documented status JSON and cmap keys.
#include "daemon/group/status/status.h"

#include <gtest/gtest.h>

#include <nlohmann/json.hpp>

#include "consensus/core/status/conversions.h"

namespace assent {
namespace {

using Json = nlohmann::json;

status::Participant make_participant(uint32_t node, uint64_t accepted, uint64_t lag) {
    status::Participant participant;
    participant.node = node;
    participant.ledger_id = "000000000000ab0" + std::to_string(node);
    participant.votes = 1;
    participant.is_present = true;
    participant.health = status::Health::healthy;
    participant.disk = status::DiskState::healthy;
    participant.durable = accepted + 1;
    participant.accepted = accepted;
    participant.lag = lag;
    return participant;
}

// Node 1 is the master, nodes 1 to 3 are voters, and node 4 is an observer.
status::Status sample() {
    status::Status s;
    s.group = "kv";
    s.node = s.master = 1;
    s.state = status::NodeState::master;
    s.is_quorate = true;
    s.epoch = 4;
    s.cluster_id = format_cluster_id({0x1, 0xabcdef});
    s.view = {"1.58", {1, 2, 4}, 9};
    s.dead_paths = {{2, 4}};
    s.index = {1, 50, 49, 48, 47, 46};
    s.writes = {30, 2, 8};
    s.reads = {5, 6, 7};
    s.links = {{2, true, false, "10.0.0.2:5407", "", true, 0, 0, 0, {}},
               {3, false, false, "", "10.0.0.3:5407: no PONG", {}, 0, 0, 0, {}}};
    s.latency.write.last_minute = {100, 200};
    s.ledger.fsync_p99_us = 300;
    s.voters = {make_participant(1, 50, 0), make_participant(2, 40, 10),
                make_participant(3, 60, 0)};
    s.voters[1].health = status::Health::hung;
    s.voters[1].disk = status::DiskState::nearly_full;
    s.voters[2].is_present = false;
    s.voters[2].health = status::Health::offline;
    s.observers = {make_participant(4, 10, 40)};
    s.observers[0].health = status::Health::no_link;
    s.application.kind = status::ApplicationKind::kv;
    WriteAvailability availability;
    availability.can_write = availability.can_read = true;
    availability.critical_nodes = {NodeId(1), NodeId(2)};
    fill_availability(s, availability);
    fill_participants(s, {{NodeId(1), "alpha", {}, 1}, {NodeId(2), "", {}, 1}}, {});
    fill_application(s, {}, {}, 0);
    s.replication = {status::ReplicationMode::automatic,
                     {1, 2},
                     {3, 4},
                     {5, 6, 7, 11, 8, 9},
                     status::ReplicationPath::tcp,
                     status::TcpReason::slow,
                     12'000,
                     10};
    return s;
}

std::vector<std::string> keys_of(const Json& j) {
    std::vector<std::string> keys;
    for (const auto& [k, v] : j.items()) keys.push_back(k);
    return keys;
}

TEST(Status, ShowsOnlyReportedVersions) {
    status::Status s = sample();
    EXPECT_FALSE(Json::parse(to_json(s)).contains("version"));
    Reports reports;
    reports.versions = {{NodeId(1), "1.2"}, {NodeId(2), "1.3"}};
    fill_participants(s, {}, reports);
    EXPECT_EQ(Json::parse(to_json(s))["version"], "1.2");
    const Json participants = Json::parse(to_json(status::Participants(s)));
    EXPECT_EQ(participants["voters"][1]["version"], "1.3");
    EXPECT_FALSE(participants["voters"][2].contains("version"));
}

TEST(Status, SuggestsRecoveryOnlyIfNoAbsentNodeCanHelp) {
    for (const bool is_wiped : {false, true}) {
        const NodeProblem problem{NodeId(3),
                                  is_wiped ? ProblemKind::different_ledger : ProblemKind::absent};
        for (const ReasonCode code : {ReasonCode::no_majority, ReasonCode::in_sync_nodes_missing,
                                      ReasonCode::rollback_needs_all_nodes}) {
            status::Status s = sample();
            if (is_wiped) s.voters[2].health = status::Health::different_ledger;
            WriteAvailability availability;
            availability.reason = {.code = code, .problems = {problem}};
            if (code == ReasonCode::in_sync_nodes_missing) availability.reason.nodes = {NodeId(3)};
            fill_availability(s, availability);
            EXPECT_EQ(s.reason.find("repair recover") != s.reason.npos, is_wiped) << s.reason;
        }
    }
}

TEST(Status, ReportsOverdueCheckpoint) {
    status::Status s = sample();
    EXPECT_FALSE(Json::parse(to_json(s))["application"].contains("checkpoint_overdue"));
    ApplicationStatus local;
    local.is_checkpoint_overdue = true;
    fill_application(s, local, {}, 0);
    EXPECT_EQ(Json::parse(to_json(s))["application"]["checkpoint_overdue"], true);
}

TEST(Status, JsonHasDocumentedFields) {
    Json j = Json::parse(to_json(sample()));
    EXPECT_EQ(keys_of(j), (std::vector<std::string>{"application",
                                                    "arbiters",
                                                    "backlog",
                                                    "bottleneck",
                                                    "can_read",
                                                    "can_write",
                                                    "cause",
                                                    "cluster_id",
                                                    "cluster_name",
                                                    "config_problem",
                                                    "connections",
                                                    "critical_nodes",
                                                    "dead_paths",
                                                    "disk_stalled",
                                                    "elections",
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
                                                    "losses",
                                                    "master",
                                                    "master_changes",
                                                    "mismatch",
                                                    "node",
                                                    "nodelist",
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
    Json link = j["connections"][0];
    EXPECT_EQ(link["round_trip"]["count"], 0);
    link.erase("round_trip");
    EXPECT_EQ(link, (Json{{"node", 2},
                          {"sent_bytes", 0},
                          {"received_bytes", 0},
                          {"failures", 0},
                          {"up", true},
                          {"address", "10.0.0.2:5407"},
                          {"reason", ""},
                          {"encrypted", true},
                          {"small_packets", false}}));
    EXPECT_EQ(j["connections"][1]["reason"], "10.0.0.3:5407: no PONG");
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
              Json::parse(R"({"kind":"kv","state":"healthy","reason":"","durable":0})"));
    EXPECT_EQ(j["writes"], Json::parse(R"({"confirmed":30,"cancelled":2,"unknown":8})"));
    EXPECT_EQ(j["reads"], Json::parse(R"({"master":5,"forwarded":6,"local":7})"));
    ASSERT_EQ(j["voters"].size(), 3u);
    EXPECT_EQ(j["voters"][0],
              Json::parse(R"({"node":1,"name":"alpha","ledger_id":"000000000000ab01","votes":1,
        "present":true,"durable":51,"accepted":50,"lag":0,"entries_per_second":null,
        "bytes_per_second":null,"seconds_left":null,
        "loading":null,"application":"healthy","disk":"","sync_us":null,
        "disk_us":null,"application_us":null,"ack_us":null})"));
    EXPECT_EQ(j["voters"][1], Json::parse(R"({"node":2,"ledger_id":"000000000000ab02","votes":1,
        "present":true,"durable":41,"accepted":40,"lag":10,"entries_per_second":null,
        "bytes_per_second":null,"seconds_left":null,
        "loading":null,"application":"hung","disk":"nearly full","sync_us":null,
        "disk_us":null,"application_us":null,"ack_us":null})"));
    EXPECT_EQ(j["voters"][2]["application"], "offline");
    ASSERT_EQ(j["observers"].size(), 1u);
    EXPECT_EQ(j["observers"][0]["node"], 4);
    EXPECT_EQ(j["observers"][0]["application"], "no connection");
}

TEST(Status, ReportsReplicationModeAndPaths) {
    const status::Status s = sample();
    EXPECT_EQ(Json::parse(to_json(s))["replication"], Json::parse(R"({"mode":"auto",
        "path":"tcp","reason":"slow","ring_delay_us":12000,"path_changes":10,
        "proposals":{"cpg":1,"tcp":2},"acks":{"cpg":3,"tcp":4},"fallbacks":
        {"too_large":5,"silent":6,"backlogged":7,"slow":11,"over_budget":8,"follows_master":9}})"));
}

// Samples the only participant, and returns that participant as JSON.
Json measure(CatchUpMeter& meter, int64_t now_us, const status::Participant& participant) {
    status::Participants participants;
    participants.voters = {participant};
    meter.sample(now_us, participants);
    meter.fill_status(participants);
    return Json::parse(to_json(participants))["voters"][0];
}

TEST(Status, EstimatesCatchUpTime) {
    CatchUpMeter meter;
    EXPECT_TRUE(measure(meter, 10'000'000, make_participant(2, 1'000, 9'000))["entries_per_second"]
                    .is_null());
    EXPECT_FALSE(meter.is_due(10'900'000)) << "the sampling interval has not elapsed yet";
    EXPECT_TRUE(meter.is_due(12'000'000));
    Json row = measure(meter, 12'000'000, make_participant(2, 5'000, 6'000));
    EXPECT_EQ(row["entries_per_second"], 2'000);
    EXPECT_EQ(row["seconds_left"], 4) << "the lag is 6,000 and shrinks by 1,500 per second";
    row = measure(meter, 14'000'000, make_participant(2, 17'000, 5'000));
    EXPECT_EQ(row["entries_per_second"], 6'000);
    EXPECT_EQ(row["seconds_left"], 0) << "the lag consists of writes in flight";
    status::Participant unknown = make_participant(2, 18'000, 0);
    unknown.accepted.reset();
    EXPECT_TRUE(measure(meter, 16'000'000, unknown)["entries_per_second"].is_null());
}

TEST(Status, EstimatesSnapshotTransferTime) {
    CatchUpMeter meter;
    Json row;
    const auto speed = [&](int64_t now_us, uint64_t mib) {
        status::Participant participant = make_participant(2, 0, 50);
        participant.loading = {mib << 20, 500 << 20};
        row = measure(meter, now_us, participant);
        return row["bytes_per_second"].is_null() ? 0 : uint64_t(row["bytes_per_second"]) >> 20;
    };
    speed(10'000'000, 100);
    EXPECT_EQ(speed(12'000'000, 140), 20u);
    EXPECT_EQ(row["loading"], (Json{{"bytes", 140 << 20}, {"estimated_bytes", 500 << 20}}));
    EXPECT_EQ(row["seconds_left"], 18);
    EXPECT_EQ(speed(13'000'000, 140), 20u) << "no new progress was reported";
    EXPECT_EQ(speed(14'000'000, 200), 30u) << "the rate must be averaged over two seconds";
    EXPECT_EQ(speed(15'000'000, 10), 0u) << "the transfer restarted";
    EXPECT_EQ(speed(16'000'000, 20), 10u);
    EXPECT_EQ(speed(30'000'000, 20), 0u) << "the transfer has stalled";
}

TEST(Status, ExplainsWhyOldestEntriesAreKept) {
    status::Status s = sample();
    ports::LedgerStats ledger;
    NodeId held_for;
    ledger.compaction_point = Index(45);
    ledger.retain_bytes = 64 << 20;
    const auto retention_reason = [&] {
        fill_ledger(s, ledger, Index(30), held_for);
        return Json::parse(to_json(s))["ledger"]["retention_reason"].get<std::string>();
    };
    s.application.durable = 35;
    const std::string tail =
        "nodes that may be offline: at least the last 64 MiB (assent.ledger_retain_bytes)";
    EXPECT_EQ(retention_reason(), tail + "; currently needed by node 2")
        << "the application's index is irrelevant, and node 4 needs a snapshot";
    s.voters[2].durable = 38;
    EXPECT_EQ(retention_reason(), tail + "; currently needed by node 2, node 3 (offline)");
    s.voters[2].durable = 0;
    EXPECT_EQ(retention_reason(), tail + "; currently needed by node 2")
        << "the progress of node 3 is unknown";
    s.voters[1].durable.reset();
    EXPECT_EQ(retention_reason(), tail);

    ledger.exceeds_retention = true;
    const std::string application = "the local application (its durable index is 35)";
    EXPECT_EQ(retention_reason(), application);
    held_for = NodeId(3);
    EXPECT_EQ(retention_reason(), "node 3, which is catching up");
    held_for = NodeId();
    ledger.is_space_low = true;
    const std::string no_space =
        "; there is not enough disk space to keep entries for offline nodes";
    EXPECT_EQ(retention_reason(), application + no_space);
    s.application.durable = 46;
    EXPECT_EQ(retention_reason(), "nothing (the newest entries are always kept)" + no_space);
}

TEST(Status, ReportsApplicationState) {
    status::Status s = sample();
    fill_application(s, {AppState::hung, "why", Index(7)}, {}, 0);
    Json j = Json::parse(to_json(s));
    EXPECT_EQ(j["application"]["state"], "hung");
    EXPECT_EQ(j["application"]["reason"], "why");
    EXPECT_EQ(j["application"]["durable"], 7);
}

TEST(Status, ToleratesInvalidUtf8) {
    status::Status s = sample();
    s.voters[0].name = "m\xfcnchen";
    s.reason = "\xff";
    EXPECT_EQ(Json::parse(to_json(s))["voters"][0]["name"], "m\xEF\xBF\xBDnchen");
    EXPECT_EQ(Json::parse(to_json(status::Participants(s)))["voters"].size(), 3u);
}

TEST(Status, MembersJsonHasOnlyMembership) {
    Json j = Json::parse(to_json(status::Participants(sample())));
    EXPECT_EQ(keys_of(j),
              (std::vector<std::string>{"arbiters", "bottleneck", "cluster_id", "cluster_name",
                                        "group", "in_sync", "nodelist", "observers", "reason",
                                        "schema", "voter_changes", "voters"}));
    EXPECT_EQ(j["voters"], Json::parse(to_json(sample()))["voters"]);
}

TEST(Status, CmapKeys) {
    StatusKeys keys = make_status_keys(sample());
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
        {"kv.replication.reason", "slow"},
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

TEST(Status, PublishesNoUnknownProgress) {
    status::Status s = sample();
    s.master = 0;
    s.voters[0].durable = s.voters[0].accepted = s.voters[0].lag = std::nullopt;
    const Json j = Json::parse(to_json(s));
    EXPECT_TRUE(j.at("master").is_null());
    for (const char* key : {"durable", "accepted", "lag"})
        EXPECT_TRUE(j["voters"][0].at(key).is_null()) << key;
    StatusKeys keys = make_status_keys(s);
    EXPECT_TRUE(keys.contains("kv.voter.1.present"));
    EXPECT_FALSE(keys.contains("kv.voter.1.accepted"));
    EXPECT_FALSE(keys.contains("kv.voter.1.lag"));
    EXPECT_TRUE(keys.contains("kv.voter.2.accepted"));
}

TEST(StatusMismatch, ShowsDifferingNodesAsInconsistent) {
    status::Status s = sample();
    s.observers[0].health = status::Health::healthy;
    fill_mismatch(s, {Index(8), {NodeId(1), NodeId(2)}});
    const Json j = Json::parse(to_json(s));
    EXPECT_EQ(j["mismatch"]["index"], 8);
    EXPECT_EQ(j["application"]["state"], "inconsistent");
    EXPECT_EQ(j["voters"][0]["application"], "inconsistent");
    EXPECT_EQ(j["voters"][1]["application"], "hung");
    EXPECT_EQ(j["observers"][0]["application"], "healthy");
}

}  // namespace
}  // namespace assent
