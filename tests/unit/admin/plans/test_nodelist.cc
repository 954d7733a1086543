// Tests how intents change corosync.conf, conflict with each other, and expire.
#include "admin/plans/agents.h"
#include "tests/unit/admin/admin_support.h"

namespace assent::admin {
namespace {

pb::ClusterSettings make_intents(const Nodelist& intents, const Section& values = {}) {
    pb::ClusterSettings document;
    settings::set_values(document, values);
    for (const Intent& intent : intents) settings::put_intent(document, intent);
    return document;
}

TEST(Nodelist, ChangingNodeHasNoVoteAndDoesNotAffectTheQuorumDevice) {
    const Section arbiter{{"arbiters", "third"}};
    const std::string two = make_cluster(2, arbiter).corosync_conf;
    const std::string three = make_cluster(3, arbiter).corosync_conf;
    const auto edit = [&](const std::string& conf, Intent::State state) {
        return apply_intents(conf, make_intents({make_node(3, state)}, arbiter), 1);
    };
    EXPECT_EQ(parse_corosync_conf(two)["quorum.device.model"], "assent");
    EXPECT_EQ(parse_corosync_conf(three)["quorum.device.model"], "");
    for (const std::string& conf : {edit(two, Intent::JOINING), edit(three, Intent::LEAVING)}) {
        Section keys = parse_corosync_conf(conf);
        EXPECT_EQ(keys["nodelist.node.2.quorum_votes"], "0");
        EXPECT_EQ(keys["quorum.expected_votes"], "3");
        EXPECT_EQ(keys["quorum.device.votes"], "1");
        EXPECT_EQ(edit(conf, Intent::JOINING), conf);
        EXPECT_EQ(edit(conf, Intent::ACTIVE), three);
        EXPECT_EQ(edit(conf, Intent::REMOVED), two);
    }
}

TEST(Nodelist, KeepsOtherLinesAndSortsTheNodes) {
    const std::string one =
        make_cluster(1).corosync_conf + "# a comment {\nsystem {\n\tsched_rr: no\n}\n";
    const std::string three = apply_intents(one, make_intents({make_node(3), make_node(2)}), 1);
    EXPECT_EQ(three, apply_intents(one, make_intents({make_node(2), make_node(3)}), 1));
    const auto removal =
        make_intents({make_node(2, Intent::REMOVED), make_node(3, Intent::REMOVED)});
    EXPECT_EQ(apply_intents(three, removal, 1), one);
    EXPECT_EQ(parse_corosync_conf(apply_intents(three, removal, 3))["nodelist.node.1.quorum_votes"],
              "0")
        << "a removed host stays in its own list";
    const std::string manual = one + "quorum {\nexpected_votes: 1\n}\n";
    EXPECT_EQ(apply_intents(manual, {}, 1), manual);
    EXPECT_THROW(apply_intents(manual, make_intents({make_node(2)}), 1), Failure);
}

TEST(Nodelist, IdIsNotMistakenForANumericName) {
    Nodelist nodes{make_node(1), make_node(2)};
    nodes[0].set_name("2");
    for (const char* name : {"2", "n2", "192.0.2.2"}) EXPECT_EQ(find_node(nodes, name), &nodes[1]);
}

TEST(Intents, CommandCannotChangeTheIntentOfAnotherCommand) {
    const Intent member = make_node(3), joining = make_node(3, Intent::JOINING),
                 leaving = make_node(3, Intent::LEAVING), removed = make_node(3, Intent::REMOVED);
    const auto on_other_host = [](Intent intent) {
        intent.set_addresses(0, "192.0.2.99");
        return intent;
    };
    const struct {
        const char* name;
        Intent known, next;
        std::optional<Intent::State> expected;
        bool is_accepted;
    } cases[] = {{"promotion", joining, member, Intent::JOINING, true},
                 {"repeated promotion", member, member, Intent::JOINING, true},
                 {"repeated join", joining, joining, {}, true},
                 {"withdrawn join", joining, removed, Intent::JOINING, true},
                 {"return of a removed host", removed, joining, {}, true},
                 {"removal after a change of address", member, on_other_host(leaving), {}, true},
                 {"promotion after the expiry", removed, member, Intent::JOINING, false},
                 {"renewal after the expiry", member, leaving, Intent::LEAVING, false},
                 {"second removal", leaving, make_node(2, Intent::LEAVING), {}, false},
                 {"join during a removal", leaving, make_node(4, Intent::JOINING), {}, false},
                 {"second join with the same ID", joining, on_other_host(joining), {}, false},
                 {"withdrawal of that join", joining, on_other_host(removed), Intent::JOINING,
                  false},
                 {"join with the ID of a new member", member, on_other_host(joining), {}, false},
                 {"removal whose undoing would be a promotion", joining, leaving, {}, false}};
    for (const auto& item : cases) {
        SCOPED_TRACE(item.name);
        pb::ClusterSettings document = make_intents({item.known});
        pb::IntentChange change;
        *change.add_intents() = item.next;
        if (item.expected) change.set_expected(*item.expected);
        if (item.is_accepted) {
            merge_intents(document, change);
            EXPECT_EQ(document.nodes(0).state(), item.next.state());
        } else {
            EXPECT_THROW(merge_intents(document, change), Failure);
        }
    }
}

TEST(Intents, ExpireUnlessTheyAreRenewed) {
    const Nodelist nodes = make_cluster(4).nodes;
    pb::ClusterSettings document =
        make_intents({make_node(2, Intent::JOINING), make_node(3, Intent::LEAVING),
                      make_node(4, Intent::DEMOTED)});
    IntentWatch watch;
    const auto count_changes = [&](int seconds, const Nodelist& listed) {
        return watch.expire(document, listed, TimePoint(std::chrono::seconds(seconds))).size();
    };
    EXPECT_EQ(count_changes(100, nodes), 0u);
    document.mutable_nodes(1)->set_renewals(1);
    EXPECT_EQ(count_changes(120, nodes), 0u);
    EXPECT_EQ(count_changes(121, nodes), 1u);
    EXPECT_EQ(document.nodes(0).state(), Intent::REMOVED);
    EXPECT_EQ(count_changes(141, nodes), 1u);
    EXPECT_EQ(document.nodes(1).state(), Intent::ACTIVE);
    EXPECT_EQ(count_changes(999, {}), 0u) << "an empty file is no evidence of a removal";
    EXPECT_EQ(count_changes(999, make_cluster(3).nodes), 1u);
    EXPECT_EQ(document.nodes_size(), 2);
}

}  // namespace
}  // namespace assent::admin
