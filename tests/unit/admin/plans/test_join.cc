// Tests the plans of `cluster create` and `cluster join`.
#include "admin/plans/join.h"
#include "tests/unit/admin/admin_support.h"

namespace assent::admin {
namespace {

// Returns the facts of an unused host that has the name and the address of make_node(id).
JoinFacts make_join(const ClusterFacts& cluster, uint32_t id) {
    JoinFacts facts;
    facts.cluster = cluster;
    facts.token = "join-1";
    facts.local = make_node(id);
    if (id > cluster.nodes.size()) facts.local.set_id(0);
    put_file(facts.files, kCorosyncConfPath, 0644, cluster.corosync_conf);
    put_file(facts.files, kAuthkeyPath, 0400, "secret");
    put_document(facts.files, cluster.document);
    return facts;
}

SetupPlan plan_replacement(const JoinFacts& facts) { return plan_join(facts, {{}, true}); }

std::string refuse_join(const JoinFacts& facts) { return list_refusals(plan_join(facts, {})); }

TEST(Join, NewNodeGetsItsVoteOnlyAfterItHasCaughtUp) {
    using enum SetupStep;
    const SetupPlan plan = plan_join(make_join(make_cluster(1), 9), {});
    EXPECT_EQ(list_refusals(plan), "");
    EXPECT_EQ(plan.kinds, (std::vector{install, announce, start, catch_up, promote, finish}));
    EXPECT_EQ(plan.node.id(), 2u);
    const std::string conf = find_contents(plan.installation.files, kCorosyncConfPath);
    EXPECT_EQ(parse_corosync_conf(conf)["nodelist.node.1.quorum_votes"], "0");
    EXPECT_TRUE(plan.consequences.empty());
}

TEST(Join, ReusesAnIdOnlyWithItsAddress) {
    ClusterFacts cluster = make_cluster(1);
    settings::put_intent(cluster.document, make_node(5, Intent::REMOVED));
    EXPECT_EQ(plan_join(make_join(cluster, 5), {}).node.id(), 5u);
    EXPECT_EQ(plan_join(make_join(cluster, 9), {}).node.id(), 6u);
}

TEST(Join, RefusesConflictsAndAnUnhealthyCluster) {
    const std::pair<const char*, void (*)(JoinFacts&)> cases[] = {
        {"name-in-use", [](JoinFacts& f) { f.local.set_name("n2"); }},
        {"address-in-use", [](JoinFacts& f) { f.local = make_node(2); }},
        {"unreachable", [](JoinFacts& f) { f.probe_errors = {"port 5407 is closed"}; }},
        {"offline-nodes", [](JoinFacts& f) { f.cluster = without_node(f.cluster, 3); }},
        {"group-unavailable", [](JoinFacts& f) { f.cluster.groups[0].can_write = false; }},
        {"settings-quorum", [](JoinFacts& f) { f.cluster.settings_error = "no quorum"; }},
        {"other-tool", [](JoinFacts& f) { f.cluster.corosync_conf.insert(0, "\n"); }},
        {"other-cluster", [](JoinFacts& f) { f.host.corosync_conf = "totem {\ntoken: 1\n}\n"; }},
        {"other-cluster", [](JoinFacts& f) {
             f.host.corosync_conf = create_corosync_conf("other", make_node(9));
             f.host.is_corosync_running = true;
         }}};
    for (const auto& [expected, change] : cases) {
        JoinFacts facts = make_join(make_cluster(3), 9);
        change(facts);
        EXPECT_EQ(refuse_join(facts), expected);
    }
}

TEST(Join, RefusesToAddAQuorumDeviceThatTheMasterTimeoutDoesNotFit) {
    Section values{{"arbiters", "third"}};
    EXPECT_EQ(refuse_join(make_join(make_cluster(3, values), 9)), "");
    values["master_timeout_ms"] = "2000";
    EXPECT_EQ(refuse_join(make_join(make_cluster(3, values), 9)), "device-timeout");
}

TEST(Join, AsksBeforeItSetsDataAside) {
    JoinFacts facts = make_join(make_cluster(3), 9);
    facts.host.data = {"/var/lib/assent/kv"};
    const SetupPlan plan = plan_join(facts, {});
    EXPECT_TRUE(plan.installation.starts_empty);
    EXPECT_EQ(plan.consequences.size(), 1u);
}

TEST(Join, MemberKeepsItsDataItsSettingsAndItsName) {
    JoinFacts facts = make_join(make_cluster(3), 2);
    facts.host.corosync_conf = facts.cluster.corosync_conf;
    facts.host.node_secret = "secret";
    facts.host.has_confirmed_settings = facts.host.is_corosync_running = true;
    const SetupPlan plan = plan_join(facts, {});
    EXPECT_EQ(list_refusals(plan), "");
    EXPECT_FALSE(plan.installation.starts_empty || plan.installation.configures_corosync);
    ASSERT_EQ(plan.installation.files.size(), 1u);
    EXPECT_EQ(plan.installation.files[0].path, kAssentConfPath);
    EXPECT_EQ(list_refusals(plan_join(facts, {{"other", {}, {}}})), "already-member");
}

TEST(Join, ReplacesOnlyANodeThatIsOfflineAndDispensable) {
    EXPECT_EQ(list_refusals(plan_replacement(make_join(make_cluster(3), 9))), "nothing-to-replace");
    const ClusterFacts degraded = without_node(make_cluster(3), 3);
    const SetupPlan plan = plan_replacement(make_join(degraded, 9));
    EXPECT_EQ(list_refusals(plan), "");
    EXPECT_EQ(plan.replaced.value().id(), 3u);
    EXPECT_EQ(list_refusals(plan_replacement(make_join(degraded, 3))), "");
    EXPECT_EQ(list_refusals(plan_replacement(make_join(degraded, 2))), "node-needed");
    ClusterFacts pair = without_node(make_cluster(2, {{"arbiters", "third"}}), 2);
    pair.groups[0].can_write = false;
    pair.groups[0].in_sync = {2};
    EXPECT_EQ(list_refusals(plan_replacement(make_join(pair, 2))), "group-unavailable only-copy");
}

TEST(Join, InheritsTheSettingsOfTheHostButNotThoseOfTheNode) {
    JoinFacts facts = make_join(make_cluster(1), 9);
    put_file(facts.files, kAssentConfPath, 0644,
             format_assent_conf({{"listen", "192.0.2.1"},
                                 {"port", "7"},
                                 {"heartbeat_ms", "50"},
                                 {"assent-etcd.tls_listen", "192.0.2.1:1,192.0.2.11:1"}}));
    facts.host.settings = {{"kv.priority", "3"}, {"initial_keys", "/old"}, {"groups", "old"}};
    EXPECT_EQ(plan_join(facts, {}).installation.settings,
              (Section{{"port", "7"},
                       {"kv.priority", "3"},
                       {"assent-etcd.tls_listen", "192.0.2.9:1,192.0.2.11:1"}}));
}

TEST(Creation, TakesTheInitialSettingsAndKeysFromAssentConf) {
    HostFacts host;
    host.settings = {{"port", "7"}, {"groups", "jobs"}};
    host.initial_keys = {{"web", std::string(16, 'a')}};
    const HostFiles files = plan_creation(host, make_node(1), {}, {}).installation.files;
    const pb::ClusterSettings document = get_document(files);
    EXPECT_EQ(settings::get_values(document), (Section{{"groups", "jobs"}}));
    EXPECT_EQ(document.keys_size(), 1);
    EXPECT_EQ(document.new_groups_size(), 1);
    EXPECT_EQ(parse_assent_conf(find_contents(files, kAssentConfPath), ""),
              (Section{{"port", "7"}}));
}

TEST(Creation, UsesTheKeysOfABackupOnlyForANewCluster) {
    ClusterFacts old = make_cluster(2, {{"arbiters", "third"}, {"kv.read", "key:web"}});
    settings::add_key(old.document, "web", std::string(16, 'a'), 0);
    const HostFiles saved = make_join(old, 9).files;
    HostFacts host;
    const HostFiles files = plan_creation(host, make_node(1), saved, {}).installation.files;
    const pb::ClusterSettings document = get_document(files);
    EXPECT_EQ(settings::get_values(document), (Section{{"kv.read", "key:web"}}));
    EXPECT_EQ(document.keys_size(), 1);
    EXPECT_TRUE(document.nodes().empty() && document.new_groups().empty());
    EXPECT_EQ(find_contents(files, kAuthkeyPath).size(), 256u);

    host.corosync_conf = old.corosync_conf;
    host.has_confirmed_settings = true;
    EXPECT_EQ(list_refusals(plan_creation(host, make_node(1), saved, {})), "already-member");
    host.state.set_phase(pb::AgentState::FINISHED);
    host.state.set_command("create");
    EXPECT_EQ(list_refusals(plan_creation(host, make_node(1), saved, {})), "already-member");
    const SetupPlan repeated = plan_creation(host, make_node(1), {}, {});
    EXPECT_TRUE(repeated.refusals.empty() && repeated.steps.empty());
    host.state.set_command("join-1");
    EXPECT_EQ(list_refusals(plan_creation(host, make_node(1), {}, {})), "already-member");
}

TEST(Creation, AsksBeforeItSetsDataAsideAndKeepsTheNameOfACluster) {
    HostFacts host;
    host.data = {"/var/lib/assent/kv"};
    EXPECT_EQ(plan_creation(host, make_node(1), {}, {}).consequences.size(), 1u);
    host.corosync_conf = make_cluster(1).corosync_conf;
    host.state.set_phase(pb::AgentState::FINISHED);
    host.state.set_command("create");
    CreateOptions options;
    options.cluster_name = "other";
    EXPECT_EQ(list_refusals(plan_creation(host, make_node(1), {}, options)), "already-member");
}

TEST(Join, NeedsANameIfSeveralNodesAreOfflineAndOneAddressPerLink) {
    JoinFacts facts = make_join(without_node(without_node(make_cluster(5), 5), 4), 9);
    EXPECT_PRED2(contains, list_refusals(plan_replacement(facts)), "nothing-to-replace");
    facts.local.set_name("n5");
    EXPECT_EQ(plan_replacement(facts).replaced.value().id(), 5u);
    facts.local.add_addresses("198.51.100.9");
    EXPECT_FAILURE(plan_replacement(facts), "once for each");
}

TEST(Token, ErrorOmitsTheSecret) {
    const std::string secret(32, 'a');
    EXPECT_EQ(parse_token("join-1:" + secret + "@2001:db8::1\r\n").host, "2001:db8::1");
    try {
        parse_token("join-1:" + secret + "a@alpha");
        ADD_FAILURE() << "an odd number of digits was accepted";
    } catch (const Failure& failure) {
        EXPECT_EQ(std::string(failure.what()).find(secret), std::string::npos);
    }
}

TEST(Join, RefusesFilesWithInvalidPaths) {
    for (const std::string path : {"etc/key", "/etc/../key", kAgentStatePath}) {
        Installation installation;
        put_file(installation.files, path, 0600, "");
        EXPECT_FAILURE(check_installation(installation), "invalid path");
    }
}

}  // namespace
}  // namespace assent::admin
