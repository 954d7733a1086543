// Runs all checks of `assentctl check`, and implements the helpers that they share.
#include <fmt/format.h>

#include <algorithm>
#include <numeric>
#include <set>

#include "common/base/failure.h"
#include "corosync/addresses.h"
#include "corosync/cmap_adapter.h"
#include "common/settings/syntax.h"
#include "common/settings/config.h"
#include "common/settings/keys.h"
#include "admin/assentctl/check/problem_finder.h"
#include "admin/assentctl/check/section_values.h"
#include "admin/assentctl/check/split_findings.h"

namespace assent::ctl {

std::string join_list(const std::vector<std::string>& items) {
    return escape_text(diagnosis::join_list(items));
}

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

Section effective_conf(const Facts& facts) {
    return facts.running_conf ? *facts.running_conf : facts.file_conf.value_or(Section());
}

std::vector<Finding> ProblemFinder::run() {
    if (!conf_.empty()) {
        check_two_node();
        check_quorum_provider();
        if (facts_.cluster_settings) check_splits();
        check_device_votes();
        check_device_conflicts();
        check_fixed_device_votes();
        check_device_with_pcs();
        check_silent_device();
        check_expected_votes();
        check_last_man_standing();
        check_encryption();
        check_token_timeout();
        check_qnetd_cluster_name();
        check_arbiter_placement();
    }
    check_corosync_conf();
    check_name_resolution();
    check_assent_conf();
    if (facts_.running_conf) check_reloads(*facts_.running_conf);
    if (facts_.running_conf && facts_.file_conf)
        check_unapplied_changes(*facts_.file_conf, *facts_.running_conf);
    check_host_differences();
    check_daemon();
    check_groups();
    check_cpg_groups();
    check_hosts();
    check_backups();
    std::stable_sort(findings_.begin(), findings_.end(),
                     [](const Finding& a, const Finding& b) { return a.severity < b.severity; });
    return std::move(findings_);
}

void ProblemFinder::add(const char* id, Severity severity, std::string consequence,
                        std::string cause, std::string remedy) {
    findings_.push_back(
        {id, severity, std::move(consequence), std::move(cause), std::move(remedy)});
}

bool ProblemFinder::has_finding(const std::string& id) const {
    return std::any_of(findings_.begin(), findings_.end(),
                       [&](const Finding& f) { return f.id == id; });
}

const char* severity_name(Severity severity) {
    switch (severity) {
        case Severity::danger: return "danger";
        case Severity::outage: return "outage";
        case Severity::advice: return "advice";
        default: return "";
    }
}

std::vector<Finding> find_problems(const Facts& facts) { return ProblemFinder(facts).run(); }

}  // namespace assent::ctl
