// Builds the facts of a healthy cluster for the tests of the findings.
#pragma once

#include <gtest/gtest.h>

#include "admin/diagnosis/host/rules.h"
#include "admin/diagnosis/overview.h"
#include "common/settings/config.h"

namespace assent::diagnosis {

using Ids = std::vector<std::string>;

inline Section conf(int nodes) {
    Section all = {{"totem.version", "2"},
                   {"totem.cluster_name", "shop"},
                   {"totem.crypto_cipher", "aes256"},
                   {"totem.crypto_hash", "sha256"},
                   {"totem.token", "1000"},
                   {"quorum.provider", "corosync_votequorum"}};
    for (int i = 0; i < nodes; i++) {
        const std::string node = "nodelist.node." + std::to_string(i) + ".";
        all[node + "nodeid"] = std::to_string(i + 1);
        all[node + "ring0_addr"] = "10.0.0." + std::to_string(i + 1);
    }
    return all;
}

inline pb::Host make_host(uint32_t node) {
    pb::Host h;
    h.set_node(node);
    h.set_version("1.0");
    for (uint32_t i = 0; i < 4; i++) h.add_config_digests(100 + i);
    return h;
}

// Returns the status of one arbiter.
inline status::Arbiter make_arbiter(const std::string& address, bool reachable = true) {
    status::Arbiter arbiter;
    arbiter.address = address;
    arbiter.is_reachable = arbiter.can_store = arbiter.is_up_to_date = reachable;
    return arbiter;
}

struct TestFacts : HostFacts {
    // The status of the selected group. It is not used if its node is 0.
    status::Status status;
};

inline Overview evaluate(const TestFacts& seen) {
    HostFacts facts = seen;
    if (seen.status.node) facts.groups.insert(facts.groups.begin(), seen.status);
    facts.check = check_host(facts);
    return make_overview(facts);
}

inline std::vector<Finding> find_problems(const TestFacts& seen) { return evaluate(seen).findings; }

// Returns the facts of a healthy cluster, as its first node sees them.
inline TestFacts healthy_cluster(uint32_t nodes = 3) {
    TestFacts observed;
    observed.file_conf = conf(int(nodes));
    observed.running_conf = observed.file_conf;
    (*observed.running_conf)["nodelist.local_node_pos"] = "0";
    observed.votes = VoteCounts{nodes, nodes / 2 + 1};
    observed.node = observed.status.node = 1;
    observed.status.can_write = observed.status.is_quorate = true;
    for (uint32_t i = 1; i <= nodes; i++) {
        status::Participant& voter = observed.status.voters.emplace_back();
        voter.node = i;
        voter.votes = 1;
        voter.is_present = true;
        *observed.reports.add_hosts() = make_host(i);
    }
    if (nodes == 2) observed.status.arbiters = {make_arbiter("third")};
    return observed;
}

// Sets a key of corosync or, with the prefix "assent.", one of the cluster's settings.
inline void set_key(HostFacts& observed, const std::string& key, const std::string& value) {
    if (key.starts_with("assent."))
        (*observed.cluster_settings)[key.substr(key.find('.') + 1)] = value;
    else
        (*observed.file_conf)[key] = (*observed.running_conf)[key] = value;
}

// Returns the facts of a healthy cluster with these additional settings.
inline TestFacts cluster_with(uint32_t nodes, const std::vector<Section>& settings) {
    TestFacts observed = healthy_cluster(nodes);
    observed.votes.reset();
    for (const Section& section : settings) {
        for (const auto& [key, value] : section) set_key(observed, key, value);
    }
    observed.status.arbiters.clear();
    if (observed.cluster_settings->contains("arbiters"))
        observed.status.arbiters = {make_arbiter("third")};
    return observed;
}

inline Ids finding_ids(const TestFacts& facts) {
    Ids all;
    for (const Finding& observed : find_problems(facts)) {
        EXPECT_EQ(observed.cause.find(". "), std::string::npos)
            << "not one sentence: " << observed.cause;
        EXPECT_EQ((observed.cause + observed.remedy).find('$'), std::string::npos) << observed.id;
        EXPECT_GT(observed.remedy.size(), 1u) << observed.id;
        all.push_back(observed.id);
    }
    return all;
}

}  // namespace assent::diagnosis
