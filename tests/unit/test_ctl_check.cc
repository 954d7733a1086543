// What `assentctl check` finds, each thing on its own in a cluster that is well otherwise.
#include <nlohmann/json.hpp>

#include "ctl/check.h"
#include "ctl_support.h"

namespace assent::ctl {
namespace {

using Ids = std::vector<std::string>;

Section conf(int nodes) {
    Section all = {
        {"totem.version", "2"},          {"totem.cluster_name", "shop"}, {"totem.crypto_cipher", "aes256"},
        {"totem.crypto_hash", "sha256"}, {"totem.token", "1000"},        {"quorum.provider", "corosync_votequorum"},
        {"assent.port", "5407"}};
    for (int i = 0; i < nodes; i++) {
        const std::string node = "nodelist.node." + std::to_string(i) + ".";
        all[node + "nodeid"] = std::to_string(i + 1);
        all[node + "ring0_addr"] = "10.0.0." + std::to_string(i + 1);
    }
    return all;
}

pb::Host host(uint32_t node) {
    pb::Host h;
    h.set_node(node);
    h.set_version("1.0");
    for (uint32_t i = 0; i < 4; i++) h.add_conf(100 + i);
    return h;
}

// "address", and does it answer?
Json arbiter(const std::string& address, bool reachable = true) {
    return {{"address", address}, {"reachable", reachable}, {"agrees", reachable}};
}

struct Seen : Facts {
    Json status;
};

std::vector<Finding> find_problems(const Seen& seen) { return find_problems(seen, seen.status); }

// A cluster that is well, as its first node sees it.
Seen well(uint32_t nodes = 3) {
    Seen f;
    f.file = conf(int(nodes));
    f.running = f.file;
    (*f.running)["nodelist.local_node_pos"] = "0";
    (*f.running)["runtime.config.totem.token"] = "1000";
    (*f.running)["runtime.config.totem.consensus"] = "1200";
    f.votes = VoteCounts{nodes, nodes, nodes / 2 + 1};
    f.status = Json{{"can_write", true}, {"voters", Json::array()}};
    for (uint32_t i = 1; i <= nodes; i++) {
        f.status["voters"].push_back({{"node", i}, {"present", true}});
        f.hosts.push_back(host(i));
    }
    if (nodes == 2) f.status["arbiters"] = {arbiter("third")};
    return f;
}

void set(Facts& f, const std::string& key, const std::string& value) { (*f.file)[key] = (*f.running)[key] = value; }

Ids ids(const Seen& facts) {
    Ids all;
    for (const Finding& f : find_problems(facts)) {
        EXPECT_FALSE(f.what.empty() || f.why.empty() || f.remedy.empty()) << f.id;
        all.push_back(f.id);
    }
    return all;
}

TEST(Findings, NothingInAClusterThatIsWell) {
    for (uint32_t nodes : {1, 2, 3, 5}) EXPECT_EQ(ids(well(nodes)), Ids());
    Seen two = well(2);
    set(two, "quorum.two_node", "1");
    EXPECT_EQ(ids(two), Ids());
}

TEST(Findings, TwoNodeWithThreeNodes) {
    Seen f = well();
    set(f, "quorum.two_node", "1");
    EXPECT_EQ(ids(f), Ids{"two-node"});
    EXPECT_EQ(find_problems(f)[0].severity, Severity::danger);
    f.running.reset();  // without root, from the file alone
    f.votes.reset();
    EXPECT_EQ(ids(f), Ids{"two-node"});
}

TEST(Findings, ReportsDivergedNodeAndMismatch) {
    Seen diverged = well();
    diverged.status["voters"][1]["application"] = "diverged";
    EXPECT_EQ(ids(diverged), Ids{"diverged"});
    Seen differing = well();
    differing.status["mismatch"] = {{"index", 8}, {"nodes", {1, 2, 3}}, {"reason", "they differ"}};
    EXPECT_EQ(ids(differing), Ids{"replicas-differ"});
}

TEST(Findings, NoQuorumProvider) {
    Seen f = well();
    f.file->erase("quorum.provider");
    f.running->erase("quorum.provider");
    EXPECT_EQ(ids(f), Ids{"no-quorum-provider"});
}

// Two parts may both be quorate where the nodes' votes alone, and the other nodes' with the device's, reach what is left of
// the quorum.
TEST(Findings, VotesOfAQuorumDeviceWrittenOut) {
    const auto with_device = [](uint32_t nodes, uint32_t votes) {
        Seen f = well(nodes);
        set(f, "quorum.device.model", "net");
        if (votes) set(f, "quorum.device.votes", std::to_string(votes));
        const uint32_t all = nodes + (votes ? votes : nodes - 1);
        f.votes = VoteCounts{all, all, all / 2 + 1};
        return f;
    };
    EXPECT_EQ(ids(with_device(2, 1)), Ids());
    EXPECT_EQ(ids(with_device(4, 1)), Ids());
    EXPECT_EQ(ids(with_device(3, 0)), Ids());
    EXPECT_EQ(ids(with_device(3, 1)), Ids{"device-votes"});
    EXPECT_EQ(ids(with_device(3, 2)), Ids{"device-votes"});
    Seen lowered = with_device(3, 2);
    lowered.votes->expected = 4;
    EXPECT_NE(find_problems(lowered).at(0).remedy.find("expected_votes: 5"), std::string::npos);
    Seen said = with_device(3, 1);
    set(said, "quorum.expected_votes", "4");
    EXPECT_EQ(ids(said), Ids());
}

TEST(Findings, AQuorumDeviceThatIsDown) {
    Seen f = well(4);
    set(f, "quorum.device.model", "net");
    f.votes = VoteCounts{.expected = 5, .highest_expected = 5, .quorum = 3, .total = 4, .device_votes = 1};
    EXPECT_EQ(ids(f), Ids{"device-silent"});
    f.votes->device_casts = true;
    EXPECT_EQ(ids(f), Ids());
}

TEST(Findings, ExpectedVotesThatAreNotThoseOfTheNodes) {
    Seen f = well();
    f.votes = VoteCounts{3, 5, 3};  // some other node's file says 5
    EXPECT_EQ(ids(f), Ids{"expected-votes"});
    EXPECT_EQ(find_problems(f)[0].severity, Severity::outage);
    EXPECT_EQ(find_problems(f)[0].remedy.find("remove"), std::string::npos) << "there is nothing to remove here";
    f.votes = VoteCounts{2, 2, 2, 2};
    EXPECT_EQ(find_problems(f).at(0).severity, Severity::danger);
    set(f, "quorum.last_man_standing", "1");
    EXPECT_EQ(ids(f), Ids());
}

TEST(Findings, AReloadThatTakesTheQuorumFromTheLastMen) {
    Seen f = well(4);
    set(f, "quorum.last_man_standing", "1");
    f.votes = VoteCounts{.expected = 3, .highest_expected = 3, .quorum = 2, .total = 3};
    EXPECT_EQ(ids(f), Ids()) << "three of four are enough as it is";
    f.votes = VoteCounts{.expected = 2, .highest_expected = 2, .quorum = 2, .total = 2};
    EXPECT_EQ(ids(f), Ids{"reload-fells"});
    EXPECT_NE(find_problems(f)[0].remedy.find("quorumtool -e 2"), std::string::npos);
}

TEST(Findings, NoCrypto) {
    Seen f = well();
    set(f, "totem.crypto_cipher", "none");
    EXPECT_EQ(ids(f), Ids{"no-crypto"});
    EXPECT_NE(find_problems(f)[0].what.find("writes while a connection is missing"), std::string::npos);
    set(f, "totem.secauth", "on");
    EXPECT_EQ(ids(f), Ids{"no-crypto"}) << "what is written for the cipher itself counts";
    set(f, "totem.crypto_cipher", "aes256");
    set(f, "totem.transport", "udpu");
    EXPECT_EQ(ids(f), Ids{"no-crypto"});
}

TEST(Findings, SlowToken) {
    Seen f = well();
    (*f.running)["runtime.config.totem.token"] = "3650";
    (*f.running)["runtime.config.totem.consensus"] = "4380";
    EXPECT_EQ(ids(f), Ids{"slow-token"});
    EXPECT_NE(find_problems(f)[0].what.find("8.0 s"), std::string::npos);
}

TEST(Findings, CommonNameAtQnetd) {
    Seen f = well(2);
    set(f, "quorum.device.model", "net");
    set(f, "quorum.device.votes", "1");
    f.votes = VoteCounts{3, 3, 2};
    set(f, "totem.cluster_name", "debian");
    EXPECT_EQ(ids(f), Ids{"qnetd-name"});
}

TEST(Findings, AnAddressThatChanged) {
    Seen f = well();
    (*f.file)["nodelist.node.2.ring0_addr"] = "10.0.0.33";
    EXPECT_EQ(ids(f), Ids{"address-changed"});
    (*f.running)["config.reload_status"] = "7";
    EXPECT_EQ(ids(f), Ids{"address-changed"});
    EXPECT_NE(find_problems(f)[0].why.find("node 3 from 10.0.0.3 to 10.0.0.33"), std::string::npos);
}

TEST(Findings, ComparesAddressesByLinkNumber) {
    Seen f = well();
    for (const std::string node : {"0", "1", "2"}) {
        set(f, "nodelist.node." + node + ".ring1_addr", "10.1.0.1" + node);
        f.file->erase("nodelist.node." + node + ".ring0_addr");
    }
    EXPECT_EQ(ids(f), Ids{"not-reloaded"});
}

TEST(Findings, AcceptsGeneratedNodeIds) {
    Seen f = well();
    set(f, "totem.transport", "udpu");
    f.file->erase("nodelist.node.2.nodeid");
    EXPECT_EQ(ids(f), (Ids{"no-crypto", "not-reloaded"})) << "the ID changes from 3 at the next restart";
    (*f.running)["nodelist.node.2.nodeid"] = "167772163";
    f.status["voters"][2]["node"] = 167772163;
    EXPECT_EQ(ids(f), Ids{"no-crypto"});
    set(f, "nodelist.node.2.ring0_addr", "larch");
    EXPECT_EQ(ids(f), Ids{"no-crypto"});
    f.running.reset();
    f.votes.reset();
    (*f.file)["quorum.expected_votes"] = "3";
    EXPECT_EQ(ids(f), Ids{"no-crypto"}) << "a node without a known ID still has a vote";
}

// Returns a healthy cluster in which corosync has resolved node 3's name to 10.0.0.3.
Seen with_named_node() {
    Seen f = well();
    set(f, "nodelist.node.2.ring0_addr", "larch");
    f.running_nodes = {Node{NodeId(3), "", {{0, "larch"}}, 1, {{0, "10.0.0.3"}}}};
    f.resolved = {{"larch", "10.0.0.3"}, {"10.0.0.3", "10.0.0.3"}};
    return f;
}

TEST(Findings, ReportsNameThatNoLongerResolvesToAddressInUse) {
    Seen f = with_named_node();
    EXPECT_EQ(ids(f), Ids());
    f.resolved["larch"] = "10.0.0.33";
    EXPECT_EQ(ids(f), Ids{"name-resolution"});
    f.resolved["larch"] = std::nullopt;
    (*f.running)["config.reload_status"] = "7";
    EXPECT_EQ(ids(f), Ids{"name-resolution"});
}

TEST(Findings, ReplacingNameWithItsAddressIsNotAnAddressChange) {
    Seen f = with_named_node();
    (*f.file)["nodelist.node.2.ring0_addr"] = "10.0.0.3";
    EXPECT_EQ(ids(f), Ids{"not-reloaded"});
}

TEST(Findings, ReportsArbiterAtResolvedAddressOfNode) {
    Seen f = with_named_node();
    set(f, "assent.arbiter_1", "10.0.0.3");
    EXPECT_EQ(ids(f), Ids{"arbiter-on-node"});
}

TEST(Findings, ReloadsThatWereRefusedOrBrokeOff) {
    Seen f = well();
    (*f.running)["config.reload_status"] = "1";
    EXPECT_EQ(ids(f), Ids());
    (*f.running)["config.reload_status"] = "7";
    EXPECT_EQ(ids(f), Ids{"reload-refused"});
    (*f.running)["config.reload_status"] = "1";
    (*f.running)["config.totemconfig_reload_in_progress"] = "1";
    EXPECT_EQ(ids(f), Ids{"reload-stuck"});
    (*f.running)["config.reload_in_progress"] = "1";  // it is only under way
    EXPECT_EQ(ids(f), Ids());
}

TEST(Findings, AFileThatIsNotWhatRuns) {
    Seen f = well();
    (*f.file)["quorum.wait_for_all"] = "1";
    EXPECT_EQ(ids(f), Ids{"not-reloaded"});
    f = well();
    (*f.running)["assent.lease_msec"] = "1";
    EXPECT_EQ(ids(f), Ids{"stale-keys"});
    f.status["config_problem"] = "there is no key assent.lease_msec";  // the same thing
    EXPECT_EQ(ids(f), Ids{"stale-keys"});
    f = well();
    (*f.file)["assent.client_port"] = "5408";  // assentd reads it from corosync, which has not read it
    EXPECT_EQ(ids(f), Ids{"not-reloaded"});
    f = well();
    (*f.file)["assent.heartbeat"] = "100";  // a typo: to read it again is no advice
    EXPECT_EQ(ids(f), Ids{"conf-broken"});
    f = well();
    f.file.reset();
    f.file_problem = "corosync.conf, line 3: neither a key nor a section";
    EXPECT_EQ(ids(f), Ids{"conf-broken"});
}

TEST(Findings, WhatARunningDaemonCouldNotTakeOver) {
    Seen f = well();
    f.status["config_problem"] = "";
    EXPECT_EQ(ids(f), Ids());
    f.status["config_problem"] = "there is no key \"assent.heartbeat\"";
    EXPECT_EQ(ids(f), Ids{"not-taken-over"});
    EXPECT_NE(find_problems(f)[0].why.find("assent.heartbeat"), std::string::npos);
}

// assentd was started while corosync.conf still had one node.
TEST(Findings, NodesThatAreNoVoters) {
    Seen f = well();
    f.status["voters"].erase(2);
    EXPECT_EQ(ids(f), Ids{"no-voters"});
    EXPECT_EQ(find_problems(f)[0].severity, Severity::advice);
    f.status["voters"].erase(1);
    EXPECT_EQ(find_problems(f).at(0).severity, Severity::outage);
    EXPECT_NE(find_problems(f)[0].why.find("node 2, node 3"), std::string::npos);
}

TEST(Findings, FilesAndVersionsThatDiffer) {
    Seen f = well();
    f.hosts[2].set_conf(2, 7);
    EXPECT_EQ(ids(f), Ids{"files-differ"});
    EXPECT_NE(find_problems(f)[0].why.find("node 3: quorum"), std::string::npos);
    f.hosts[2].clear_conf();
    EXPECT_EQ(ids(f), Ids{"files-differ"});
    f = well();
    f.hosts[1].set_version("2.0");
    EXPECT_EQ(ids(f), Ids{"versions-differ"});
}

TEST(Findings, WhatDoesNotRun) {
    Seen f = well();
    f.status["voters"][2]["present"] = false;
    EXPECT_EQ(ids(f), Ids{"voter-missing"});
    EXPECT_NE(find_problems(f)[0].remedy.find("start it there"), std::string::npos);
    (*f.running)["runtime.members.1.status"] = "joined";
    EXPECT_EQ(ids(f), Ids{"voter-missing"});
    EXPECT_NE(find_problems(f)[0].why.find("does not reach node 3"), std::string::npos);
    f.status["can_write"] = false;
    EXPECT_EQ(ids(f), Ids{"no-writes"});
    EXPECT_NE(find_problems(f)[0].remedy.find("assentctl status"), std::string::npos);
    f.status["quorate"] = false;
    EXPECT_NE(find_problems(f)[0].remedy.find("authkey"), std::string::npos);
    Seen down;
    down.file = conf(3);
    down.corosync_missing = true;
    down.assentd_problem = "no socket";
    EXPECT_EQ(ids(down), (Ids{"no-corosync", "no-assentd"}));
}

TEST(Findings, ANodeThatOnlyCorosyncReaches) {
    Seen f = well();
    f.status["view"]["members"] = {1, 2, 3};
    f.status["links"] = Json::parse(R"([{"node":2,"up":true},{"node":3,"up":false},{"node":4,"up":false},7])");
    EXPECT_EQ(ids(f), Ids{"no-link"});
    EXPECT_EQ(find_problems(f)[0].why, "no TCP connection with node 3");
}

TEST(Findings, Arbiters) {
    Seen f = well(2);
    f.status["arbiters"] = Json::array();
    EXPECT_EQ(ids(f), Ids{"no-arbiters"});
    EXPECT_EQ(find_problems(f)[0].severity, Severity::advice);
    f.status["arbiters"] = {arbiter("third"), arbiter("fourth", false), arbiter("fifth")};
    EXPECT_EQ(ids(f), Ids{"arbiter-missing"});
    EXPECT_EQ(find_problems(f)[0].severity, Severity::advice);
    f.status["arbiters"][2] = arbiter("fifth", false);
    EXPECT_EQ(find_problems(f)[0].severity, Severity::outage);
    EXPECT_NE(find_problems(f)[0].why.find("fourth, fifth"), std::string::npos);
}

TEST(Findings, ArbitersOnTheirOwnNodes) {
    Seen f = well();
    set(f, "assent.arbiter_1", "10.0.0.2:5409");
    EXPECT_EQ(ids(f), Ids{"arbiter-on-node"});
    EXPECT_NE(find_problems(f)[0].what.find("node 2"), std::string::npos);
    set(f, "assent.arbiter_2", "10.0.0.20");
    set(f, "assent.arbiter_3", "third");
    EXPECT_EQ(ids(f), Ids()) << "the other two are enough";
}

TEST(Findings, AllAreThereAndOneIsNeeded) {
    Seen f = well();
    f.status["survives"] = 0;
    f.status["needed"] = {3};
    EXPECT_EQ(ids(f), Ids{"no-spare"});
    EXPECT_NE(find_problems(f)[0].why.find("without node 3"), std::string::npos);
    f.status["survives"] = 1;
    EXPECT_EQ(ids(f), Ids());
    f.status["survives"] = 0;
    f.status["voters"] = Json::parse(R"([{"node":1,"disk":""},{"node":2,"disk":"nearly full"},{"node":3}])");
    EXPECT_EQ(ids(f), Ids{"disk-full"}) << "that is why";
    Seen two = well(2);  // of two both are needed
    two.status["survives"] = 0;
    two.status["needed"] = {1, 2};
    EXPECT_EQ(ids(two), Ids());
}

TEST(Findings, TwoClustersBesideEachOther) {
    Seen f = well();
    f.status["foreign"] = 3;
    f.status["config_problem"] = "node 3 belongs to another cluster";
    EXPECT_EQ(ids(f), Ids{"two-clusters"});
}

TEST(Findings, AFullDiskThatStopsWrites) {
    Seen f = well();
    f.status["can_write"] = false;
    f.status["voters"] = Json::parse(R"([{"node":1,"disk":"nearly full"},{"node":2,"disk":"nearly full"},{"node":3}])");
    EXPECT_EQ(ids(f), (Ids{"disk-full", "no-writes"}));
    EXPECT_EQ(find_problems(f)[1].remedy, "free space on those disks; if that is not it: assentctl status");
}

TEST(Findings, ReportsQuotasBeforeTheyAreReached) {
    Seen f = well();
    f.status["leases"] = f.status["claims"] = {{"bytes", 79 << 20}, {"quota_bytes", 100 << 20}};
    EXPECT_EQ(ids(f), Ids());
    f.status["leases"]["bytes"] = 80 << 20;
    EXPECT_EQ(ids(f), Ids{"lease-quota"});
    f.status["claims"]["bytes"] = 80 << 20;
    EXPECT_EQ(ids(f), (Ids{"lease-quota", "claim-quota"}));
}

TEST(Findings, ReportsLedgerQuotaOnlyIfEntriesCannotBeDropped) {
    Seen f = well();
    f.status["application"] = {{"state", "healthy"}};
    f.status["ledger"] = {{"bytes", 90 << 20}, {"quota_bytes", 100 << 20}, {"retain_bytes", 256 << 20}};
    EXPECT_EQ(ids(f), Ids());
    f.status["application"]["state"] = "absent";
    EXPECT_EQ(ids(f), Ids{"ledger-quota"});
    f.status["application"]["state"] = "healthy";
    f.status["ledger"]["retain_bytes"] = 10 << 20;
    EXPECT_EQ(ids(f), Ids{"ledger-quota"});
}

TEST(Findings, ASlowDisk) {
    Seen f = well();
    f.status["voters"] = Json::parse(R"([{"node":1,"disk":"slow","sync_us":412000},{"node":2,"disk":""},{"node":3}])");
    EXPECT_EQ(ids(f), Ids{"disk-slow"});
    EXPECT_NE(find_problems(f)[0].why.find("node 1 (412 ms)"), std::string::npos);
}

TEST(Findings, APathThatLosesLargePackets) {
    Seen f = well();
    f.status["links"] = Json::parse(R"([{"node":2,"up":true,"address":"10.0.0.2:5407","small_packets":true}])");
    EXPECT_EQ(ids(f), Ids{"path-mtu"});
    EXPECT_NE(find_problems(f)[0].why.find("node 2 at 10.0.0.2:5407"), std::string::npos);
}

struct Check : ::testing::Test {
    FakeDaemon daemon;
    Printed run(std::vector<std::string> arguments, Facts facts) {
        Parsed parsed = parse_options(std::move(arguments));
        EXPECT_TRUE(parsed.go_on) << parsed.text;
        Context context = daemon.context();
        return run_check(parsed.options, context, std::move(facts));
    }
    void will_be_well() {
        daemon.answers.push_back([](const pb::Request& request) {
            EXPECT_TRUE(request.has_status());
            pb::Reply reply;
            reply.set_json(R"({"can_write":true,"voters":[]})");
            return reply;
        });
        daemon.answers.push_back([](const pb::Request& request) {
            EXPECT_TRUE(request.has_members() && request.group().empty());
            pb::Hosts hosts;
            *hosts.add_hosts() = host(1);
            *hosts.add_hosts() = host(2);
            pb::Reply reply;
            reply.set_result(hosts.SerializeAsString());
            return reply;
        });
    }
};

Facts of_host() {
    Facts f = well();
    f.hosts.clear();
    return f;
}

TEST_F(Check, SaysWhatWasLookedAt) {
    will_be_well();
    const Printed p = run({"check"}, of_host());
    EXPECT_EQ(p.code, Exit::done);
    EXPECT_EQ(p.out,
              "nothing found that will hurt\n"
              "looked at: assentd's group kv; versions and corosync.conf of nodes 1, 2\n");
}

TEST_F(Check, WorstFirstAndExitCodes) {
    will_be_well();
    Facts f = of_host();
    (*f.running)["runtime.config.totem.consensus"] = "9000";
    Printed p = run({"-o", "json", "check"}, f);
    EXPECT_EQ(p.code, Exit::done);  // advice alone
    will_be_well();
    set(f, "quorum.two_node", "1");
    p = run({"-o", "json", "check"}, f);
    EXPECT_EQ(p.code, Exit::error);
    const Json json = Json::parse(p.out);
    EXPECT_EQ(json["schema"], 1);
    EXPECT_EQ(json["findings"][0]["id"], "two-node");
    EXPECT_EQ(json["findings"][0]["severity"], "danger");
    EXPECT_EQ(json["findings"][1]["id"], "slow-token");
}

TEST_F(Check, ADaemonThatIsAwayIsAFindingAndOneThatRefusesIsNot) {
    daemon.will(pb::NOT_PERMITTED, "you are not in the group assent");
    Printed p = run({"check"}, of_host());
    EXPECT_EQ(p.code, Exit::done);
    EXPECT_NE(p.out.find("not seen: the status of assentd: you are not"), std::string::npos) << p.out;
    EXPECT_NE(p.out.find("hurt, but not all was seen"), std::string::npos) << p.out;
    p = run({"check"}, of_host());  // silence
    EXPECT_EQ(p.code, Exit::error);
    EXPECT_NE(p.out.find("no-assentd"), std::string::npos) << p.out;
}

}  // namespace
}  // namespace assent::ctl
