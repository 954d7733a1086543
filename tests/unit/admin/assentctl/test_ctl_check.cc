// Tests how `assentctl status` and `assentctl check` present the findings.
#include <nlohmann/json.hpp>

#include "admin/assentctl/table.h"
#include "ctl_support.h"
#include "tests/unit/admin/diagnosis/findings_support.h"

namespace assent::ctl {
namespace {

using diagnosis::cluster_with, diagnosis::healthy_cluster, diagnosis::Ids, diagnosis::TestFacts;

// The fake assentd passes on the agent's check, as it does for a remote client.
struct HealthCommands : ::testing::Test {
    FakeDaemon daemon;
    Printout run(std::vector<std::string> arguments, TestFacts facts,
                 pb::Code group_code = pb::DONE) {
        *facts.reports.mutable_hosts(0)->mutable_check() = check_host(facts);
        facts.reports.set_now_ms(1);
        daemon.queue_reply(pb::DONE, "", 0, facts.reports.SerializeAsString());
        for (const char* group : {"kv", kSettingsGroup}) {
            facts.status.group = group;
            if (group_code == pb::DONE)
                daemon.queue_json(to_json(facts.status));
            else
                daemon.queue_reply(group_code, "the group is closed");
        }
        return daemon.run(arguments);
    }
};

TEST_F(HealthCommands, StatusFitsOnOneScreen) {
    TestFacts observed = healthy_cluster(2);
    observed.status.names.nodes = {{1, "alpha"}, {2, "beta"}};
    observed.status.master = 1;
    observed.status.view.online_nodes = {1};
    observed.status.voters[0].health = status::Health::healthy;
    observed.status.voters[1].is_present = false;
    observed.reports.mutable_hosts()->RemoveLast();
    (*observed.running_conf)["runtime.members.1.status"] = "joined";
    const Printout output = run({"status"}, observed);
    EXPECT_EQ(output.code, ExitCode::done);
    EXPECT_EQ(output.out, R"(shop: DEGRADED. Writes work, but another failure would stop them.

  beta is offline. Start it, or see "Replace a node" in the runbook. [node-missing]

NODE           STATE    LINKS       GROUP  MASTER  WRITES  COPIES
alpha          online   1 of 1      kv     alpha   yes     1 of 2
beta           offline
arbiter third  voting
)");
}

TEST_F(HealthCommands, CheckSortsBySeverityAndIgnoresAdviceInExitCode) {
    TestFacts observed = healthy_cluster();
    observed.reports.mutable_hosts(1)->set_version("2.0");
    EXPECT_EQ(run({"check"}, observed).code, ExitCode::done);
    set_key(observed, "quorum.two_node", "1");
    const Printout output = run({"-o", "json", "check"}, observed);
    EXPECT_EQ(output.code, ExitCode::error);
    const Json json = Json::parse(output.out);
    EXPECT_EQ(json["findings"][0]["id"], "quorum-unsupported");
    EXPECT_EQ(json["findings"][0]["severity"], "danger");
    EXPECT_EQ(json["findings"][1]["id"], "versions-differ");
    const Json status = Json::parse(run({"-o", "json", "status"}, observed).out);
    EXPECT_EQ(status, (Json{{"schema", 1}, {"health", json}}));
}

TEST_F(HealthCommands, CheckPrintsSafeConfigurationBelowFinding) {
    const Section settings = {{"quorum.two_node", "1"}, {"assent.arbiters", "third"}};
    const std::string text = run({"check"}, cluster_with(2, {settings})).out;
    EXPECT_NE(text.find("\nwarning: quorum-unsupported: "), std::string::npos) << text;
    EXPECT_NE(text.find("\n    quorum {\n        provider: corosync_votequorum\n"),
              std::string::npos)
        << text;
}

TEST_F(HealthCommands, CheckFailsWithoutTheStatusOfAnyGroup) {
    const Printout output = run({"check"}, healthy_cluster(), pb::BUSY);
    EXPECT_EQ(output.code, ExitCode::error);
    EXPECT_NE(output.out.find("outage: no-status: "), std::string::npos) << output.out;
    EXPECT_EQ(run({"check"}, healthy_cluster(), pb::NOT_PERMITTED).code, ExitCode::error);
}

}  // namespace
}  // namespace assent::ctl
