// Renders the status of an arbiter as text and as JSON.
#include "arbiter/arbiterctl/status_text.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <map>
#include <nlohmann/json.hpp>
#include <set>

#include "arbiter/connection/site_text.h"
#include "common/base/hex.h"
#include "common/text/encoding.h"
#include "common/text/table.h"
#include "consensus/core/arbiters/arbiter_record.h"

namespace assent::arbiterctl {

namespace {

using ctl::escape_text;
using ctl::Json;

constexpr size_t kShortIdDigits = 8;

// Formats a count with a singular or plural noun, such as "2 clusters".
std::string format_count(size_t n, const char* noun) {
    return fmt::format("{} {}{}", n, noun, n == 1 ? "" : "s");
}

// Returns the names of a group's in-sync nodes. The arbiter knows only the IDs of a dark site.
std::string name_in_sync_nodes(const pb::ArbiterStatus& status,
                               const pb::ArbiterClusterStatus& cluster,
                               const pb::ArbiterGroup& group) {
    std::map<uint32_t, std::string> names;
    for (const auto& voter_id : group.in_sync().voter_ids())
        names[voter_id.node()] = fmt::format("node {}", voter_id.node());
    for (const pb::Site& site : status.sites())
        for (const pb::Site::Node& node : site.nodes())
            if (cluster.cluster().identity().starts_with(site.key()) && names.contains(node.id()))
                names[node.id()] = node.name();
    std::string text;
    for (const auto& [node, name] : names) text += (text.empty() ? "" : ", ") + name;
    return text.empty() ? "-" : text;
}

// Returns whether a forced recovery has replaced the group that this record belongs to.
bool is_abandoned(const pb::ArbiterGroup& group) {
    return std::max(group.ballot(), group.in_sync().epoch()) >= kAbandonedEpoch.value;
}

// Returns true if the group has an in-sync set but none of its voters is connected to this
// arbiter.
bool lacks_in_sync_node(const pb::ArbiterClusterStatus& cluster, const pb::ArbiterGroup& group) {
    const auto& set = group.in_sync().voter_ids();
    return !is_abandoned(group) && !set.empty() &&
           std::ranges::none_of(set, [&cluster](const auto& voter) {
               return std::ranges::contains(cluster.nodes(), voter.node(),
                                            &pb::ArbiterNodeStatus::node);
           });
}

// Describes what happens to the group if this arbiter stops. The description is conditional,
// because the arbiter does not know how many other arbiters the group has.
std::string describe_effect_of_stop(const pb::ArbiterClusterStatus& cluster,
                                    const pb::ArbiterGroup& group, const std::string& in_sync) {
    const auto& set = group.in_sync();
    if (is_abandoned(group)) return "no effect: the group was abandoned and bootstrapped again";
    if (lacks_in_sync_node(cluster, group))
        return fmt::format("no effect: in-sync {} {} not connected to this arbiter", in_sync,
                           set.voter_ids_size() == 1 ? "is" : "are");
    if (set.epoch() == 0) return "continues; no in-sync set is recorded yet";
    if (set.voter_ids_size() == 1)
        return fmt::format(
            "continues on {}; restarting that node will require a majority of the arbiters",
            in_sync);
    return "continues; surviving a further node failure may require a majority of the arbiters";
}

// Returns the addresses under which each connected node has configured this arbiter.
std::map<uint32_t, std::set<std::string>> addresses_by_node(
    const pb::ArbiterClusterStatus& cluster) {
    std::map<uint32_t, std::set<std::string>> addresses;
    for (const auto& node : cluster.nodes()) addresses[node.node()].insert(node.arbiter_address());
    return addresses;
}

// Returns the site's findings that are worse than advice, or the reason why it has no verdict.
std::string explain_state(const pb::Site& site) {
    std::string text = site.reason();
    for (const pb::Verdict::Finding& finding : site.findings())
        if (arbiter::get_severity(finding) != status::Severity::advice)
            text += (text.empty() ? "" : ", ") + finding.id();
    return text;
}

std::string format_warnings(const pb::ArbiterClusterStatus& cluster) {
    std::string text;
    if (cluster.refused_clones_size() > 0) {
        text += fmt::format(
            "Refusing a clone of cluster {} at {}. Stop the clone, or disconnect it from this "
            "arbiter.\n",
            display_name(cluster.cluster()), fmt::join(cluster.refused_clones(), ", "));
    }
    for (const auto& [node, addresses] : addresses_by_node(cluster)) {
        if (addresses.size() < 2) continue;
        return text + fmt::format(
                          "Cluster {} has configured this arbiter under several addresses ({}), "
                          "but the arbiter has only one vote. Configure only one address.\n",
                          display_name(cluster.cluster()),
                          escape_text(fmt::format("{}", fmt::join(addresses, ", "))));
    }
    return text;
}

std::string format_summary(const pb::ArbiterStatus& status) {
    size_t nodes = 0, groups = 0, groups_without_nodes = 0, single_node_groups = 0;
    for (const auto& entry : status.clusters()) {
        nodes += addresses_by_node(entry).size();
        for (const pb::ArbiterGroup& group : entry.groups()) {
            if (is_abandoned(group)) continue;
            ++groups;
            if (lacks_in_sync_node(entry, group))
                ++groups_without_nodes;
            else if (group.in_sync().voter_ids_size() == 1)
                ++single_node_groups;
        }
    }
    std::string text;
    if (!status.disk_problem().empty())
        text += fmt::format("This arbiter cannot write its records: {}\n",
                            escape_text(status.disk_problem()));
    for (const auto& entry : status.clusters()) text += format_warnings(entry);
    text += fmt::format("This arbiter serves {} with {}; {} connected.\n",
                        format_count(size_t(status.clusters_size()), "cluster"),
                        format_count(groups, "group"),
                        format_count(nodes, "node") + (nodes == 1 ? " is" : " are"));
    std::map<pb::Site::State, size_t> site_counts;
    for (const pb::Site& site : status.sites()) ++site_counts[site.state()];
    std::vector<std::string> states;
    states.reserve(site_counts.size());
    for (const auto& [state, count] : site_counts)
        states.push_back(fmt::format("{} {}", count, arbiter::name_state(state)));
    if (!states.empty()) text += fmt::format("Clusters by state: {}.\n", fmt::join(states, ", "));
    if (groups == 0)
        return text +
               "If this arbiter stops now, no group is affected, because it has no records.\n";
    if (groups_without_nodes > 0)
        text += fmt::format("No in-sync node is connected for {}.\n",
                            format_count(groups_without_nodes, "group"));
    if (groups_without_nodes == groups) return text;
    text += fmt::format("If this arbiter stops now, every {}group continues",
                        groups_without_nodes > 0 ? "other " : "");
    if (single_node_groups > 0)
        text += fmt::format(
            "; {} with only one in-sync node, which can then restart only if a majority of the "
            "arbiters is reachable",
            single_node_groups);
    return text + ".\n";
}

}  // namespace

std::string display_name(const pb::ArbiterCluster& cluster) {
    const std::string id = escape_text(cluster.identity().substr(0, kShortIdDigits));
    return cluster.name().empty() ? id : escape_text(cluster.name()) + " (" + id + ")";
}

std::string status_text(const pb::ArbiterStatus& status, int64_t now_ms) {
    std::string text = format_summary(status);
    if (status.clusters().empty())
        return text +
               "\nTo add a cluster, run 'assent-arbiterctl token' here, and then run this on one "
               "of its nodes:\n    assentctl arbiter add HOST TOKEN\n";
    std::vector<ctl::TableRow> clusters{{"cluster", "key", "state", "last contact", "reason"}};
    for (const pb::Site& site : status.sites())
        clusters.push_back({site.name(), site.key(), arbiter::name_state(site.state()),
                            arbiter::format_last_contact(site, now_ms), explain_state(site)});
    std::vector<ctl::TableRow> groups{
        {"group", "cluster", "in sync", "epoch", "if this arbiter stops"}};
    for (const auto& entry : status.clusters()) {
        for (const auto& record : entry.groups()) {
            const bool abandoned = is_abandoned(record);
            const std::string in_sync = name_in_sync_nodes(status, entry, record);
            ctl::TableRow row{escape_text(record.name()), display_name(entry.cluster()),
                              abandoned ? "-" : in_sync,
                              abandoned ? "-" : std::to_string(record.in_sync().epoch()),
                              describe_effect_of_stop(entry, record, in_sync)};
            // Each restore of a group leaves one abandoned record.
            if (!abandoned || !std::ranges::contains(groups, row)) groups.push_back(std::move(row));
        }
    }
    text += "\n" + ctl::format_table(clusters);
    return groups.size() == 1 ? text : text + "\n" + ctl::format_table(groups);
}

std::string status_json(const pb::ArbiterStatus& status) {
    Json json{{"schema", 1},
              {"version", status.software()},
              {"started_ms", status.started_ms()},
              {"port", status.port()},
              {"syncs", status.syncs()}};
    json["problem"] = status.disk_problem().empty() ? Json() : Json(status.disk_problem());
    json["sites"] = Json::array();
    for (const pb::Site& site : status.sites()) {
        Json findings = Json::array();
        for (const pb::Verdict::Finding& finding : site.findings())
            findings.push_back(
                {{"id", finding.id()}, {"severity", to_string(arbiter::get_severity(finding))}});
        json["sites"].push_back({{"name", site.name()},
                                 {"key", site.key()},
                                 {"state", arbiter::name_state(site.state())},
                                 {"reason", explain_state(site)},
                                 {"findings", findings}});
    }
    json["clusters"] = Json::array();
    for (const auto& entry : status.clusters()) {
        Json cluster{{"key", entry.cluster().identity()},
                     {"arbiter", format_hex(entry.cluster().id())}};
        ctl::add_bytes(cluster, "name", entry.cluster().name());
        cluster["last_contact_ms"] =
            entry.cluster().last_contact_ms() ? Json(entry.cluster().last_contact_ms()) : Json();
        cluster["nodes"] = Json::array();
        for (const auto& n : entry.nodes()) {
            Json node{{"node", n.node()}, {"address", n.address()}, {"version", n.software()}};
            ctl::add_bytes(node, "arbiter_address", n.arbiter_address());
            cluster["nodes"].push_back(node);
        }
        cluster["refused_clones"] =
            std::vector<std::string>(entry.refused_clones().begin(), entry.refused_clones().end());
        cluster["groups"] = Json::array();
        for (const auto& record : entry.groups()) {
            Json group;
            ctl::add_bytes(group, "name", record.name());
            group["cluster_id"] =
                format_hex(record.cluster_high()) + format_hex(record.cluster_low());
            group["ballot"] = record.ballot();
            group["voted_for"] =
                record.voted_for().node() ? Json(record.voted_for().node()) : Json();
            group["abandoned"] = is_abandoned(record);
            group["epoch"] = is_abandoned(record) ? Json() : Json(record.in_sync().epoch());
            group["generation"] = record.in_sync().generation();
            group["in_sync"] = Json::array();
            for (const auto& m : record.in_sync().voter_ids())
                group["in_sync"].push_back(
                    {{"node", m.node()}, {"ledger_id", format_hex(m.ledger())}});
            group["effect_of_stop"] =
                describe_effect_of_stop(entry, record, name_in_sync_nodes(status, entry, record));
            cluster["groups"].push_back(group);
        }
        json["clusters"].push_back(cluster);
    }
    return ctl::dump_json(json) + "\n";
}

}  // namespace assent::arbiterctl
