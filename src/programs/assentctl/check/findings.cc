// Runs all checks of `assentctl check`, and implements the helpers that they share.
#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>
#include <numeric>
#include <set>
#include <span>

#include "base/failure.h"
#include "corosync/addresses.h"
#include "corosync/cmap_adapter.h"
#include "corosync/conf_file.h"
#include "corosync/config.h"
#include "corosync/settings.h"
#include "programs/assentctl/check/problem_finder.h"
#include "programs/assentctl/check/section_values.h"
#include "programs/assentctl/check/split_findings.h"
#include "programs/assentctl/output/status_text.h"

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
    Section conf = facts.running_conf ? *facts.running_conf : facts.file_conf.value_or(Section());
    if (conf.empty() || facts.assent_conf.empty()) return conf;
    std::erase_if(conf, [](const auto& item) { return item.first.starts_with("assent."); });
    for (const auto& [key, text] : facts.assent_conf) conf["assent." + key] = text;
    return conf;
}

std::vector<Finding> ProblemFinder::run(const std::vector<Json>& other_groups) {
    if (!conf_.empty()) {
        check_two_node();
        check_quorum_provider();
        check_splits(other_groups);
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
    if (facts_.file_conf) check_portability(section_of(*facts_.file_conf, "assent"));
    if (facts_.running_conf) check_reloads(*facts_.running_conf);
    if (facts_.running_conf && facts_.file_conf)
        check_unapplied_changes(*facts_.file_conf, *facts_.running_conf);
    check_host_differences();
    check_daemon();
    check_group();
    for (const Json& status : other_groups) check_other_group(status);
    std::stable_sort(findings_.begin(), findings_.end(),
                     [](const Finding& a, const Finding& b) { return a.severity < b.severity; });
    return std::move(findings_);
}

// Adds the findings of another group, except those that it shares with an earlier group.
void ProblemFinder::check_other_group(const Json& status) {
    ProblemFinder other(facts_, status);
    other.findings_ = findings_;
    std::erase_if(other.findings_, [](const Finding& finding) { return !finding.group.empty(); });
    const size_t host_finding_count = other.findings_.size();
    other.check_group();
    for (Finding& finding : std::span(other.findings_).subspan(host_finding_count)) {
        const auto is_same = [&finding](const Finding& known) {
            return known.id == finding.id && known.cause == finding.cause;
        };
        if (std::ranges::none_of(findings_, is_same)) findings_.push_back(std::move(finding));
    }
}

void ProblemFinder::add(const char* id, Severity severity, std::string consequence,
                        std::string cause, std::string remedy) {
    if (const auto group = status_.find("group"); group != status_.end() && group->is_string())
        remedy = add_group_option(std::move(remedy), group->get<std::string>());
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

std::vector<Finding> find_problems(const Facts& facts, const Json& status) {
    return find_problems(facts, status, {});
}

std::vector<Finding> find_problems(const Facts& facts, const Json& status,
                                   const std::vector<Json>& other_groups) {
    return ProblemFinder(facts, status).run(other_groups);
}

}  // namespace assent::ctl
