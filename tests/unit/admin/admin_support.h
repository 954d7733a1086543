// Builds the facts of a healthy cluster for the tests of the administrative commands.
#pragma once

#include <fmt/ranges.h>
#include <gtest/gtest.h>

#include "admin/plans/facts.h"
#include "common/settings/document.h"
#include "tests/support/expect_failure.h"

namespace assent::admin {

using Names = std::vector<std::string>;
using Intent = pb::NodeIntent;

inline Intent make_node(uint32_t id, Intent::State state = Intent::ACTIVE) {
    Intent node;
    node.set_id(id);
    node.set_name(fmt::format("n{}", id));
    node.add_addresses(fmt::format("192.0.2.{}", id));
    node.set_state(state);
    return node;
}

// Returns the facts as node 1 sees them. It is the master of every group.
inline ClusterFacts make_cluster(uint32_t nodes, const Section& values = {}) {
    ClusterFacts facts;
    facts.node = 1;
    facts.now_ms = 1000;
    facts.document.set_version(2);
    settings::set_values(facts.document, values);
    const DaemonConfig config = facts.config();
    status::Status group;
    group.node = group.master = 1;
    group.cluster_id = "old";
    group.can_write = group.is_quorate = true;
    group.tolerated_failures = (nodes - config.arbiters.empty()) / 2;
    for (const std::string& address : config.arbiters) {
        group.arbiters.emplace_back().address = address;
        group.arbiters.back().is_reachable = true;
    }
    for (uint32_t id = 1; id <= nodes; ++id) {
        if (id > 1) settings::put_intent(facts.document, make_node(id));
        facts.hosts[id].set_run(id);
        facts.hosts[id].mutable_inspection();
        status::Participant& voter = group.voters.emplace_back();
        voter.node = id;
        voter.is_present = true;
        voter.health = status::Health::healthy;
        if (!config.arbiters.empty()) group.in_sync.push_back(id);
        if (!group.tolerated_failures) group.critical_nodes.push_back(id);
    }
    for (const GroupConfig& item : config.groups)
        facts.groups.emplace_back(group).group = item.name;
    facts.groups.emplace_back(group).group = kSettingsGroup;
    facts.corosync_conf =
        apply_intents(create_corosync_conf("shop", make_node(1)), facts.document, 1);
    facts.nodes = list_nodes(facts.corosync_conf);
    return facts;
}

// Makes a node fail, after which the groups either need all other nodes or cannot write.
inline ClusterFacts without_node(ClusterFacts facts, uint32_t id) {
    facts.hosts.erase(id);
    for (status::Status& group : facts.groups) {
        group.voters[id - 1].is_present = false;
        group.voters[id - 1].health = status::Health::offline;
        std::erase(group.in_sync, id);
        group.can_write = group.is_quorate = std::exchange(group.tolerated_failures, 0) > 0;
        group.critical_nodes.clear();
        for (const auto& [node, host] : facts.hosts) group.critical_nodes.push_back(node);
    }
    if (!facts.groups.back().can_write) facts.settings_error = "the settings have no quorum";
    return facts;
}

// Returns the sorted names of the failed checks, separated by spaces.
inline std::string list_refusals(const Plan& plan) {
    std::set<std::string> names;
    for (const Refusal& refusal : plan.refusals) {
        EXPECT_FALSE(refusal.message.empty() || refusal.message.ends_with('.')) << refusal.message;
        names.insert(refusal.check.name);
    }
    return fmt::format("{}", fmt::join(names, " "));
}

inline bool contains(const std::string& text, const std::string& part) {
    return text.find(part) != text.npos;
}

}  // namespace assent::admin
