// Tests the status output of assent-arbiterctl.
#include <gtest/gtest.h>

#include <nlohmann/json.hpp>

#include "arbiter/arbiterctl/status_text.h"
#include "consensus/core/arbiters/arbiter_record.h"

namespace assent::arbiterctl {
namespace {

constexpr int64_t kNow = 1'800'000'000'000;

pb::ArbiterStatus status() {
    pb::ArbiterStatus result;
    result.set_port(5409);
    for (const char* name : {"shop", "depot"}) {
        pb::ArbiterClusterStatus* cluster = result.add_clusters();
        cluster->mutable_cluster()->set_name(name);
        cluster->mutable_cluster()->set_identity(std::string(name) + "0123456789abcdef");
        cluster->mutable_cluster()->set_last_contact_ms(uint64_t(kNow - 3 * 3600'000));
    }
    for (uint32_t node : {2, 1}) result.mutable_clusters(0)->add_nodes()->set_node(node);
    pb::ArbiterGroup* kv = result.mutable_clusters(0)->add_groups();
    kv->set_name("kv\x1b[2J");
    kv->mutable_in_sync()->set_epoch(7);
    for (uint32_t node : {1, 2}) kv->mutable_in_sync()->add_voter_ids()->set_node(node);
    pb::ArbiterGroup* lone = result.mutable_clusters(1)->add_groups();
    lone->set_name("jobs");
    lone->mutable_in_sync()->set_epoch(9);
    lone->mutable_in_sync()->add_voter_ids()->set_node(5);
    pb::Site& site = *result.add_sites();
    site.set_name("depot");
    site.set_state(pb::Site::DARK);
    site.set_last_contact_ms(uint64_t(kNow - 3 * 3600'000));
    return result;
}

bool contains(const std::string& text, const std::string& part) {
    return text.find(part) != std::string::npos;
}

TEST(ArbiterStatus, SummaryStatesEffectOfStoppingArbiter) {
    pb::ArbiterStatus report = status();
    report.mutable_clusters(1)->add_nodes()->set_node(5);
    const std::string text = status_text(report, kNow);
    EXPECT_TRUE(
        contains(text.substr(0, 400),
                 "If this arbiter stops now, every group continues; 1 with only one in-sync node"))
        << text;
    EXPECT_TRUE(contains(text, "shop0123")) << text;
    EXPECT_TRUE(contains(text, "continues on node 5; restarting that node")) << text;
    EXPECT_FALSE(contains(text, "\x1b"))
        << "escape sequences from a cluster must not reach the terminal";
}

TEST(ArbiterStatus, ReportsDisconnectedClustersAndInSyncNodes) {
    const std::string text = status_text(status(), kNow);
    EXPECT_TRUE(contains(text, "Clusters by state: 1 dark.")) << text;
    EXPECT_TRUE(contains(text, "3 h ago")) << text;
    EXPECT_TRUE(contains(text, "No in-sync node is connected for 1 group")) << text;
    EXPECT_TRUE(contains(text, "every other group continues.")) << text;
    EXPECT_TRUE(contains(text, "in-sync node 5 is not connected to this arbiter")) << text;
}

TEST(ArbiterStatus, ExcludesAbandonedGroupFromSummary) {
    pb::ArbiterStatus report = status();
    report.mutable_clusters(1)->mutable_groups(0)->mutable_in_sync()->set_epoch(
        kAbandonedEpoch.value);
    const std::string text = status_text(report, kNow);
    EXPECT_TRUE(contains(text, "2 clusters with 1 group;")) << text;
    EXPECT_TRUE(contains(text, "If this arbiter stops now, every group continues.")) << text;
    EXPECT_TRUE(contains(text, "abandoned and bootstrapped again")) << text;
    EXPECT_TRUE(
        nlohmann::json::parse(status_json(report))["clusters"][1]["groups"][0]["epoch"].is_null());
}

TEST(ArbiterStatus, ReportsDiskErrorFirst) {
    pb::ArbiterStatus full = status();
    full.set_disk_problem("cannot write records.new: No space left on device");
    EXPECT_TRUE(
        status_text(full, kNow).starts_with("This arbiter cannot write its records: cannot write"));
}

TEST(ArbiterStatus, ReportsRefusedCopyAndDuplicateAddress) {
    pb::ArbiterStatus report = status();
    report.mutable_clusters(0)->add_refused_clones("192.0.2.7");
    for (const char* address : {"third:5409", "192.0.2.3:5409"}) {
        pb::ArbiterNodeStatus& node = *report.mutable_clusters(1)->add_nodes();
        node.set_node(5);
        node.set_arbiter_address(address);
    }
    const std::string text = status_text(report, kNow);
    EXPECT_TRUE(contains(text, "Refusing a clone of cluster shop (shop0123) at 192.0.2.7")) << text;
    EXPECT_TRUE(contains(text, "under several addresses (192.0.2.3:5409, third:5409)")) << text;
    EXPECT_TRUE(contains(text, "3 nodes are connected")) << text;
    EXPECT_EQ(nlohmann::json::parse(status_json(report))["clusters"][0]["refused_clones"][0],
              "192.0.2.7");
}

TEST(ArbiterStatus, RendersJson) {
    const auto json = nlohmann::json::parse(status_json(status()));
    EXPECT_EQ(json["schema"], 1);
    EXPECT_EQ(json["clusters"][1]["groups"][0]["in_sync"][0]["node"], 5);
    EXPECT_EQ(json["clusters"][0]["nodes"].size(), 2u);
    EXPECT_TRUE(json["problem"].is_null());
}

TEST(ArbiterStatus, EmptyArbiterExplainsHowToAddCluster) {
    const std::string text = status_text({}, kNow);
    EXPECT_TRUE(contains(text, "no group is affected")) << text;
    EXPECT_TRUE(contains(text, "assentctl arbiter add HOST TOKEN")) << text;
}

}  // namespace
}  // namespace assent::arbiterctl
