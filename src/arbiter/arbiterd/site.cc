#include "arbiter/arbiterd/site.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/text/encoding.h"

namespace assent::arbiter {
namespace {

pb::Site::State to_site_state(status::ClusterState state) {
    constexpr pb::Site::State kStates[] = {pb::Site::OUTAGE, pb::Site::DANGER, pb::Site::DEGRADED,
                                           pb::Site::UNKNOWN, pb::Site::HEALTHY};
    return kStates[size_t(state)];
}

void explain_silence(const ClusterRecord& cluster, const SiteFacts& facts, pb::Site& site) {
    site.set_state(pb::Site::DARK);
    if (!cluster.last_contact_ms) {
        site.set_reason("The key was added, but no node has ever connected.");
    } else if (facts.is_starting) {
        site.set_state(pb::Site::UNKNOWN);
        site.set_reason("The arbiter has just started and waits for the nodes.");
    } else {
        site.set_reason(facts.connections.empty() ? "No node reaches the arbiter."
                                                  : "The connected nodes have stopped reporting.");
    }
}

void add_site_nodes(const std::vector<Server::Node>& connections, pb::Site& site) {
    std::map<uint32_t, pb::Site::Node> rows;
    for (const Server::Node& connection : connections) {
        if (!connection.summary) continue;
        for (const auto& [node, name] : connection.summary->names)
            if (rows.size() < wire::kMaxArbiterVoters) rows[node].set_name(ctl::escape_text(name));
        rows[connection.node].set_state(to_site_state(connection.summary->verdict.state));
    }
    for (auto& [node, row] : rows) {
        row.set_id(node);
        if (row.name().empty()) row.set_name(fmt::format("node {}", node));
        *site.add_nodes() = std::move(row);
    }
}

}  // namespace

pb::Site describe_site(const ClusterRecord& cluster, const SiteFacts& facts) {
    pb::Site site;
    site.set_key(facts.key);
    site.set_name(cluster.name.empty() ? facts.key : ctl::escape_text(cluster.name));
    site.set_last_contact_ms(uint64_t(cluster.last_contact_ms));
    status::Verdict worst{status::ClusterState::healthy};
    std::set<std::string> versions;
    for (const Server::Node& node : facts.connections) {
        if (!node.summary) continue;
        versions.insert(node.software);
        worst.state = std::min(worst.state, node.summary->verdict.state);
        for (const auto& [id, severity] : node.summary->verdict.findings)
            worst.add_finding(id, severity);
    }
    site.set_state(to_site_state(worst.state));
    if (versions.empty()) explain_silence(cluster, facts, site);
    for (const std::string& version : versions) site.add_versions(ctl::escape_text(version));
    std::multimap<status::Severity, std::string> ids;
    for (const auto& [id, severity] : worst.findings) ids.emplace(severity, id);
    for (const auto& [severity, id] : ids) {
        pb::Verdict::Finding& finding = *site.add_findings();
        finding.set_id(id);
        finding.set_severity(uint32_t(severity));
    }
    add_site_nodes(facts.connections, site);
    return site;
}

}  // namespace assent::arbiter
