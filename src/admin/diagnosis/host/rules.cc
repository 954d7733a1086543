// Runs all checks of a host, and implements the helpers that they share.
#include <fmt/format.h>

#include <numeric>

#include "admin/diagnosis/host/problem_finder.h"
#include "common/settings/syntax.h"
#include "corosync/cmap_adapter.h"
#include "corosync/section_values.h"

namespace assent::diagnosis {

uint32_t sum_node_votes(const std::vector<Node>& nodes) {
    return std::accumulate(nodes.begin(), nodes.end(), 0u,
                           [](uint32_t sum, const Node& n) { return sum + n.votes; });
}

std::vector<Node> list_all_nodes(const Section& keys) {
    Cluster cluster = parse_nodelist(section_of(keys, "nodelist"), section_of(keys, "totem"));
    cluster.nodes.insert(cluster.nodes.end(), cluster.unidentified.begin(),
                         cluster.unidentified.end());
    return std::move(cluster.nodes);
}

ProblemFinder::ProblemFinder(const HostFacts& facts)
    : facts_(facts), conf_(facts.running_conf.value_or(facts.file_conf.value_or(Section()))),
      nodes_(list_all_nodes(conf_)) {
    for (const Node& node : nodes_) names_.nodes.push_back({node.id.value, node.name});
}

pb::HostCheck ProblemFinder::run() {
    pb::HostCheck result;
    if (facts_.is_unused) {
        *result.add_findings() = encode_finding(
            {"no-cluster", Severity::outage, "This host is not a node of an assent cluster",
             "Run 'assentctl cluster create' or 'assentctl cluster join', or 'assent-arbiterctl "
             "status' on an arbiter"});
        return result;
    }
    check_corosync();
    if (!conf_.empty()) {
        if (facts_.cluster_settings) check_quorum_section();
        check_device_with_pcs();
        check_silent_device();
        check_expected_votes();
        check_encryption();
        check_arbiter_placement();
    }
    check_corosync_conf();
    check_assent_conf();
    if (facts_.running_conf && facts_.file_conf)
        check_loaded_conf(*facts_.file_conf, *facts_.running_conf);
    check_host_differences();
    check_cpg_groups();
    check_hosts();
    for (const auto& [source, reason] : facts_.unchecked_sources)
        add_local("not-checked", Severity::warning,
                  fmt::format("Cannot check {} on $NODES: {}", source, reason),
                  "Remove that cause, and run 'assentctl check' there as root");

    for (const Finding& finding : findings_) *result.add_findings() = encode_finding(finding);
    result.set_cluster_name(get_value(conf_, "totem.cluster_name"));
    result.set_node(facts_.node);
    result.set_backup_timer_time_ms(facts_.backup_timer_time_ms);
    for (const Node& node : nodes_) {
        if (!node.id) continue;
        pb::HostCheck::Node& entry = *result.add_nodes();
        entry.set_id(node.id.value);
        entry.set_name(node.name);
        entry.set_has_votes(node.votes != 0);
        entry.set_is_in_ring(
            get_value(conf_, fmt::format("runtime.members.{}.status", node.id.value)) == "joined");
        entry.set_link_count(uint32_t(node.configured.size()));
    }
    return result;
}

void ProblemFinder::add(const char* id, Severity severity, std::string cause, std::string remedy,
                        status::Nodes nodes) {
    findings_.push_back({id, severity, std::move(cause), std::move(remedy), std::move(nodes)});
}

void ProblemFinder::add_local(const char* id, Severity severity, std::string cause,
                              std::string remedy) {
    add(id, severity, std::move(cause), std::move(remedy), {facts_.node});
    findings_.back().is_local = true;
}

pb::HostCheck check_host(const HostFacts& facts) { return ProblemFinder(facts).run(); }

}  // namespace assent::diagnosis
