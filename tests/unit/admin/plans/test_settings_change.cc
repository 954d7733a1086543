// Tests the plans that change the cluster's settings, groups, arbiters and keys.
#include "admin/plans/agents.h"
#include "admin/plans/client_keys.h"
#include "admin/plans/rekey.h"
#include "admin/plans/removal.h"
#include "admin/plans/settings_change.h"
#include "tests/unit/admin/admin_support.h"

namespace assent::admin {
namespace {

std::string refuse_values(const ClusterFacts& facts, const Section& values) {
    return list_refusals(plan_settings_change(facts, values));
}

TEST(SettingsChange, IsIdempotent) {
    const Section values{{"kv.read", "a, b"}, {"assent-etcd.watch_progress_ms", "1000"}};
    ClusterFacts facts = make_cluster(3);
    const SettingsPlan plan = plan_settings_change(facts, values);
    ASSERT_EQ(plan.steps.size(), 1u);
    EXPECT_EQ(plan.advice, "\nRestart assent-etcd on each node, one node at a time.");
    EXPECT_TRUE(plan.refusals.empty() && plan.consequences.empty());
    facts.document = plan.document;
    EXPECT_TRUE(plan_settings_change(facts, values).steps.empty());
    EXPECT_EQ(plan_settings_change(facts, {{"kv.read", "a"}}).consequences,
              Names{"b will lose the access that kv.read grants."});
}

TEST(SettingsChange, RefusesValuesThatTheClusterCannotUse) {
    const ClusterFacts pair = make_cluster(2, {{"arbiters", "third"}, {"groups", "kv,jobs"}});
    EXPECT_EQ(refuse_values(make_cluster(3), {{"port", "7"}}), "host-setting");
    EXPECT_EQ(refuse_values(make_cluster(3), {{"kv.application", "attached"}}), "group-exists");
    EXPECT_EQ(refuse_values(pair, {{"arbiters", "third"}, {"groups", "jobs"}}), "quorum-group");
    EXPECT_EQ(refuse_values(without_node(make_cluster(3), 3), {{"groups", "kv,a"}}),
              "absent-nodes");
    EXPECT_EQ(refuse_values(without_node(make_cluster(3), 3), {{"kv.read", "a"}}), "");
    EXPECT_EQ(refuse_values(without_node(make_cluster(2), 2), {}), "settings-quorum");
    ClusterFacts removed = make_cluster(2);
    settings::put_intent(removed.document, make_node(1, Intent::REMOVED));
    EXPECT_EQ(refuse_values(removed, {}), "not-a-member");
    EXPECT_THROW(refuse_values(pair, {{"heartbeat_ms", "5000"}}), Failure);
}

TEST(SettingsChange, AsksBeforeAChangeThatCanStopClients) {
    const Section current{{"groups", "kv,jobs"}, {"client_port", "5408"}};
    for (const auto& [key, value] : Section{{"quorum_group", "jobs"},
                                            {"client_port", "5410"},
                                            {"client_tls", "off"},
                                            {"master_timeout_ms", "9000"},
                                            {"max_write_bytes", "65536"},
                                            {"assent-etcd.group", "other"}}) {
        Section values = current;
        values[key] = value;
        EXPECT_NE(plan_settings_change(make_cluster(3, current), values).consequences, Names())
            << key;
    }
}

TEST(SettingsChange, RefusesQuotaThatTheLedgerNearlyFills) {
    ClusterFacts facts = make_cluster(2);
    EXPECT_EQ(refuse_values(facts, {{"ledger_quota_bytes", "1G"}}), "");
    facts.groups.front().ledger.bytes = 600 << 20;
    EXPECT_EQ(refuse_values(facts, {{"ledger_quota_bytes", "1G"}}), "quota-too-small");
}

TEST(SettingsChange, RefusesPortInUseAndWarnsAboutUnknownUsers) {
    const ClusterFacts facts = make_cluster(2);
    EXPECT_EQ(list_refusals(
                  plan_settings_change(facts, {{"client_port", "22"}}, {.nodes_using_port = {2}})),
              "port-in-use");
    const SettingsPlan plan =
        plan_settings_change(facts, {{"kv.read", "wbe"}}, {.unknown_names = {"wbe"}});
    EXPECT_EQ(list_refusals(plan), "");
    EXPECT_NE(plan.advice.find("does not know wbe"), std::string::npos);
}

TEST(Facts, HandoverIsNotMistakenForAnOutage) {
    std::vector<uint32_t> causes{ASSENT_CAUSE_NO_MAJORITY, ASSENT_CAUSE_HANDOVER_IN_PROGRESS};
    Session session;
    session.fake_daemon = [&causes](const pb::Request&) {
        status::Status group = make_cluster(1).groups[0];
        group.can_write = false;
        group.cause = assent_cause_t(causes.back());
        causes.pop_back();
        pb::Reply reply;
        reply.set_json(to_json(group));
        return reply;
    };
    EXPECT_EQ(read_group_status(session, "kv").cause, ASSENT_CAUSE_NO_MAJORITY);
}

TEST(Rekey, HostThatHasFetchedThePreviousKeyCannotJoin) {
    pb::ClusterSettings document;
    pb::IntentChange change;
    *change.add_intents() = make_node(2, Intent::JOINING);
    change.set_authkey_digest("");
    document.set_authkey_digest("new");
    EXPECT_THROW(merge_intents(document, change), Failure);
    change.set_authkey_digest("new");
    EXPECT_NO_THROW(merge_intents(document, change));
}

TEST(Rekey, NeedsTheStandardKeyFileAndTheAgentsOfAllNodes) {
    EXPECT_EQ(list_refusals(plan_rekey(make_cluster(3))), "");
    EXPECT_EQ(list_refusals(plan_rekey(without_node(make_cluster(3), 3))), "nodes-not-ready");
    EXPECT_EQ(list_refusals(plan_rekey(without_node(make_cluster(2), 2))),
              "nodes-not-ready settings-quorum");
    ClusterFacts facts = make_cluster(3);
    facts.hosts[2].clear_inspection();
    EXPECT_EQ(list_refusals(plan_rekey(facts)), "nodes-not-ready");
    for (const uint32_t node : {1, 2})
        facts.hosts[node].mutable_inspection()->set_authkey_digest(node);
    EXPECT_EQ(list_refusals(plan_drain(facts)), "unsafe-restart");
    EXPECT_EQ(list_refusals(plan_rekey(facts)), "nodes-not-ready");
    facts = make_cluster(3);
    EXPECT_EQ(list_refusals(plan_rekey(facts, "a pending edit")), "nodes-not-ready");
    facts.hosts[3].mutable_inspection()->set_agent_error("corosync cannot load its new key");
    EXPECT_EQ(list_refusals(plan_drain(facts)), "unsafe-restart");
    facts = make_cluster(3);
    settings::put_intent(facts.document, make_node(4, Intent::JOINING));
    EXPECT_EQ(list_refusals(plan_rekey(facts)), "nodes-not-ready");
    for (const char* line : {"keyfile: /srv/key", "crypto_cipher: none"}) {
        facts = make_cluster(3);
        facts.corosync_conf += fmt::format("totem {{\n{}\n}}\n", line);
        EXPECT_EQ(list_refusals(plan_rekey(facts)), "no-authkey") << line;
    }
}

TEST(SettingsChange, RefusesArbitersThatWouldWeakenTheCluster) {
    const Section third{{"arbiters", "third"}};
    ClusterFacts facts = make_cluster(2);
    EXPECT_EQ(refuse_values(facts, third), "");
    EXPECT_EQ(list_refusals(plan_settings_change(facts, third, {{"no route"}})),
              "arbiter-unreachable");
    for (const char* address : {"n2", "192.0.2.2:7"})
        EXPECT_EQ(refuse_values(facts, {{"arbiters", address}}), "arbiter-on-node");
    facts.corosync_conf += "quorum {\ntwo_node: 1\n}\n";
    EXPECT_EQ(refuse_values(facts, third), "tie-breaker");

    facts = make_cluster(2, third);
    EXPECT_EQ(refuse_values(facts, {}), "");
    EXPECT_FALSE(plan_settings_change(facts, {}).consequences.empty());
    EXPECT_EQ(refuse_values(without_node(facts, 2), {}), "group-needs-arbiter");
    EXPECT_EQ(refuse_values(facts, {{"arbiters", "third,third:5409"}}), "arbiter-repeated");
    facts.groups.back().arbiters[0].is_reachable = false;
    EXPECT_EQ(refuse_values(facts, {{"arbiters", "third,fourth"}}), "arbiter-unreachable");
    EXPECT_EQ(refuse_values(facts, {{"arbiters", "fourth"}}), "");
}

TEST(SettingsChange, RefusesMasterTimeoutThatDoesNotFitTheQuorumDevice) {
    const auto with_timeout = [](const char* milliseconds) {
        return Section{{"arbiters", "third"}, {"master_timeout_ms", milliseconds}};
    };
    EXPECT_EQ(refuse_values(make_cluster(2), {{"master_timeout_ms", "2000"}}), "");
    EXPECT_EQ(refuse_values(make_cluster(2), with_timeout("2000")), "device-timeout");
    ClusterFacts unmanaged = make_cluster(2);
    unmanaged.corosync_conf.insert(0, "\n");
    EXPECT_EQ(refuse_values(unmanaged, with_timeout("2000")), "") << "it gets no device";

    ClusterFacts facts = make_cluster(2, {{"arbiters", "third"}});
    EXPECT_EQ(refuse_values(facts, with_timeout("1499")), "");
    EXPECT_EQ(refuse_values(facts, with_timeout("1500")), "device-timeout");
    facts.corosync_conf += "quorum {\ndevice {\nmodel: assent\nsync_timeout: 5000\n}\n}\n";
    EXPECT_EQ(refuse_values(facts, with_timeout("2000")), "");
    const SettingsProbes unloaded{.loaded_sync_timeout_ms = 3000};
    EXPECT_EQ(list_refusals(plan_settings_change(facts, with_timeout("2000"), unloaded)),
              "device-timeout");
}

TEST(SettingsChange, EachRemovalOfAGroupStartsANewGeneration) {
    ClusterFacts facts = make_cluster(3);
    Section values;
    for (const uint32_t generation : {1, 2}) {
        add_group_values(values, "jobs", {{"jobs.read", "a"}});
        add_group_values(values, "jobs", {{"jobs.read", "a"}});
        EXPECT_THROW(add_group_values(values, "jobs", {{"jobs.read", "b"}}), Refused);
        SettingsPlan plan = plan_settings_change(facts, values);
        EXPECT_EQ(plan.kinds.back().kind, SettingsStep::bootstrap);
        facts.document = plan.document;
        remove_group_values(values, "jobs");
        plan = plan_settings_change(facts, values);
        EXPECT_EQ(plan.consequences.size(), 1u);
        facts.document = plan.document;
        EXPECT_EQ(settings::get_generation(facts.document, "jobs"), generation);
        EXPECT_TRUE(facts.document.new_groups().empty());
    }
    EXPECT_EQ(values, (Section{{"groups", "kv"}}));
    EXPECT_THROW(remove_group_values(values, "kv"), Failure);
}

struct ClientKeys : testing::Test {
    using Kind = KeyChange::Kind;
    ClusterFacts facts = make_cluster(3, {{"kv.status", "key:*"}});

    // Returns the failed checks, or else makes the change and returns all identities.
    std::string change(Kind kind, const char* name, char secret = 'a', const Names& grants = {}) {
        const KeyPlan plan = plan_key_change(facts, {kind, name, std::string(32, secret), grants});
        if (!plan.refusals.empty()) return list_refusals(plan);
        facts.document = plan.document;
        Names identities;
        for (const auto& key : plan.document.keys())
            identities.push_back(settings::format_identity(key));
        return fmt::format("{}", fmt::join(identities, " "));
    }
    Names list_grants() const {
        return list_key_grants(settings::get_values(facts.document), "web");
    }
};

TEST_F(ClientKeys, PrincipalKeepsItsRightsDuringRotationsAndLosesThemWhenRevoked) {
    EXPECT_EQ(change(Kind::add, "web", 'a', {"kv.read"}), "web");
    EXPECT_EQ(change(Kind::add, "web", 'a', {"kv.read", "assent-gateway.keys"}), "web");
    EXPECT_EQ(change(Kind::add, "web", 'b'), "key-exists");
    EXPECT_EQ(change(Kind::rotate, "web", 'b'), "web web/2");
    EXPECT_EQ(change(Kind::rotate, "web", 'b'), "web web/2");
    EXPECT_EQ(change(Kind::rotate, "web", 'c'), "rotation-pending");
    EXPECT_EQ(change(Kind::revoke_previous, "web"), "web/2");
    EXPECT_EQ(change(Kind::revoke_previous, "web"), "web/2");
    EXPECT_EQ(change(Kind::rotate, "web", 'c'), "web/2 web/3");
    EXPECT_EQ(list_grants(), (Names{"assent-gateway.keys", "kv.read", "kv.status"}));
    EXPECT_EQ(change(Kind::add, "batch", 'd', {"kv.read"}), "web/2 web/3 batch");
    EXPECT_EQ(change(Kind::revoke, "web"), "batch");
    EXPECT_EQ(settings::get_values(facts.document),
              (Section{{"kv.read", "key:batch"}, {"kv.status", "key:*"}}));
    for (const Kind kind : {Kind::rotate, Kind::revoke_previous})
        EXPECT_EQ(change(kind, "web"), "no-such-key");
    EXPECT_EQ(change(Kind::revoke, "web"), "batch");
}

TEST_F(ClientKeys, KeyHasExactlyTheNamedPermissions) {
    facts = make_cluster(3, {{"admins", "key:web"}, {"kv.write", "root,key:web"}});
    EXPECT_EQ(change(Kind::add, "web", 'a', {"kv.write", "assent-gateway.keys"}), "web");
    EXPECT_EQ(list_grants(), (Names{"assent-gateway.keys", "kv.write"}));
    const KeyChange narrowing{Kind::add, "web", std::string(32, 'a'), {"kv.read"}};
    EXPECT_EQ(plan_key_change(facts, narrowing).consequences.size(), 2u);
    EXPECT_EQ(change(Kind::add, "web", 'a', {"kv.read"}), "web");
    EXPECT_EQ(settings::get_values(facts.document),
              (Section{{"kv.read", "key:web"}, {"kv.write", "root"}}));
    EXPECT_TRUE(plan_key_change(facts, narrowing).steps.empty());
}

TEST_F(ClientKeys, RefusesKeyThatWouldGetMoreThroughAWildcard) {
    for (const char* wildcard : {"*", "key:*"}) {
        facts = make_cluster(3, {{"kv.write", wildcard}});
        EXPECT_EQ(change(Kind::add, "web", 'a', {"kv.read"}), "wider-access");
        EXPECT_EQ(change(Kind::add, "web", 'a', {"kv.admin"}), "web");
    }
}

TEST_F(ClientKeys, PreviousKeyIsTheOneWithTheLowerSerial) {
    for (const char* identity : {"web/3", "web/2"})
        settings::add_key(facts.document, identity, std::string(32, 'a'), 0);
    facts.hosts[2].add_key_sessions()->set_identity("web/2");
    facts.hosts[2].mutable_key_sessions(0)->set_sessions(4);
    EXPECT_EQ(plan_key_change(facts, {Kind::revoke_previous, "web"}).consequences,
              Names{"The sessions that use the key web/2 will be closed (4 now)."});
    EXPECT_EQ(change(Kind::revoke_previous, "web"), "web/3");
}

TEST_F(ClientKeys, RefusesInvalidNamesAndGrantsAndAChangeWithoutQuorum) {
    for (const char* name : {"", "*", "web/2", "a,root", "a b"})
        EXPECT_THROW(change(Kind::add, name), Failure) << name;
    for (const char* grant : {"jobs.read", "kv.user", "groups"})
        EXPECT_THROW(change(Kind::add, "web", 'a', {grant}), Failure) << grant;
    facts.settings_error = "the settings have no quorum";
    EXPECT_EQ(change(Kind::add, "web", 'a', {"kv.status"}), "settings-quorum");
}

TEST(SettingsChange, WarnsOfAccessForEveryone) {
    ClusterFacts facts = make_cluster(3);
    EXPECT_PRED2(contains, plan_settings_change(facts, {{"kv.read", "*"}}).advice, "every key");
}

TEST(SettingsChange, RefusesANewSettingUntilEveryNodeReportsItsLevel) {
    const auto refuse = [](const ClusterFacts& facts, uint32_t level) {
        Plan plan;
        require_settings_level(facts, "new_key", level, plan);
        return list_refusals(plan);
    };
    ClusterFacts facts = make_cluster(3);
    for (const uint32_t node : {1, 2}) facts.hosts[node].set_settings_level(1);
    EXPECT_EQ(refuse(facts, 1), "not-upgraded");
    facts.hosts[3].set_settings_level(2);
    EXPECT_EQ(refuse(facts, 1), "");
    EXPECT_EQ(refuse(without_node(facts, 3), 1), "not-upgraded");
    EXPECT_EQ(refuse(without_node(facts, 3), 0), "");
}

TEST(SettingsChange, ExplainsAnUnfinishedRemovalAndAMissingSection) {
    ClusterFacts facts = make_cluster(2);
    facts.corosync_conf.replace(facts.corosync_conf.find("quorum {"), 6, "other");
    EXPECT_FAILURE(plan_settings_change(facts, {{"arbiters", "third"}}), "lacks the section");
    facts = without_node(facts, 2);
    settings::put_intent(facts.document, make_node(1, Intent::LEAVING));
    EXPECT_PRED2(contains, plan_settings_change(facts, {}).refusals.at(0).message,
                 "may have continued without it");
}

TEST(AddArbiter, WaitNamesTheArbitersRefusal) {
    status::Status state;
    state.voter_changes.emplace_back().waits_for = "no response from the arbiter";
    state.arbiters.emplace_back().address = "192.0.2.9";
    EXPECT_TRUE(contains(find_arbiter_obstacle(state, {}, "192.0.2.9"), "no response"));
    state.arbiters[0].refusal = "it has another version";
    EXPECT_TRUE(contains(find_arbiter_obstacle(state, {}, "192.0.2.9"), "another version"));
}

}  // namespace
}  // namespace assent::admin
