// Turns the status of a group into the findings that the status page shows.
#include "admin/exporter/diagnosis.h"

#include <fmt/format.h>

#include <algorithm>

#include "admin/diagnosis/rules.h"

namespace assent::exporter {
namespace {

using Findings = std::vector<Finding>;

// Capitalizes a message from assentd and appends a period. A leading program name stays in lower
// case.
std::string to_sentence(std::string clause) {
    if (clause.empty()) return clause;
    const bool starts_with_program_name =
        clause.starts_with("assent") || clause.starts_with("corosync");
    if (!starts_with_program_name && clause[0] >= 'a' && clause[0] <= 'z')
        clause[0] = char(clause[0] - 'a' + 'A');
    return clause.ends_with('.') || clause.ends_with('?') ? clause : clause + ".";
}

std::string format_nodes(const status::Nodes& nodes, const char* separator) {
    std::string text;
    for (const uint32_t node : nodes)
        text += fmt::format("{}node {}", text.empty() ? "" : separator, node);
    return text;
}

Finding make_finding(const diagnosis::Problem& problem) {
    using Level = diagnosis::Severity;
    const bool is_bad = problem.severity == Level::danger || problem.id == "no-writes";
    std::string details = to_sentence(problem.cause);
    if (!problem.remedy.empty())
        details += (details.empty() ? "" : " ") + to_sentence(problem.remedy);
    return {is_bad                                ? Severity::bad
            : problem.severity == Level::progress ? Severity::busy
                                                  : Severity::warning,
            problem.title, details};
}

std::string describe_fault_tolerance(const Status& status) {
    const uint64_t tolerated_failures = status.tolerated_failures;
    if (tolerated_failures == 1) return "The cluster can tolerate the failure of any one node.";
    if (tolerated_failures > 1)
        return fmt::format("The cluster can tolerate the failure of any {} nodes.",
                           tolerated_failures);
    const std::string needed = format_nodes(status.critical_nodes, " or ");
    if (needed.empty()) return "The cluster cannot tolerate another failure.";
    return fmt::format("The cluster cannot tolerate another failure: writes will stop if {} fails.",
                       needed);
}

Finding make_headline(const Status& status, const Findings& findings) {
    if (findings.empty() && status.master != status.node) {
        return {Severity::good, "Healthy, as seen from this node",
                fmt::format("Writes are being confirmed. Only the master (node {}) can report "
                            "whether other nodes are lagging.",
                            status.master)};
    }
    if (findings.empty())
        return {Severity::good, "Healthy",
                "Writes are being confirmed. " + describe_fault_tolerance(status)};
    return {findings.front().severity, findings.front().summary,
            "Writes are still being confirmed. " + describe_fault_tolerance(status)};
}

}  // namespace

const char* css_class(Severity severity) {
    return severity == Severity::good      ? "good"
           : severity == Severity::busy    ? "busy"
           : severity == Severity::warning ? "warning"
                                           : "bad";
}

std::string display_name(const Member& member) {
    return member.name.empty() ? fmt::format("node {}", member.node) : member.name;
}

Finding diagnose_member(const Member& member) {
    using Kind = diagnosis::MemberCondition::Kind;
    const diagnosis::MemberCondition condition = diagnosis::classify_member(member);
    return {condition.kind == Kind::healthy       ? Severity::good
            : condition.kind == Kind::catching_up ? Severity::busy
            : condition.kind == Kind::unhealthy   ? Severity::warning
                                                  : Severity::bad,
            condition.label};
}

Diagnosis diagnose(const GroupSample& group) {
    if (!group.status) return {{Severity::bad, "No status from assentd", to_sentence(group.error)}};
    Findings findings;
    std::optional<Finding> outage;
    std::vector<diagnosis::Problem> problems = diagnosis::find_problems(*group.status);
    // Advice must not displace a current problem from the headline.
    std::stable_partition(problems.begin(), problems.end(), [](const diagnosis::Problem& problem) {
        return problem.severity != diagnosis::Severity::advice;
    });
    for (const diagnosis::Problem& problem : problems) {
        // The lack of redundancy is part of the headline if another finding explains it.
        if (problem.id == "no-fault-tolerance" && !findings.empty()) continue;
        if (problem.id == "no-writes")
            outage = make_finding(problem);
        else
            findings.push_back(make_finding(problem));
    }
    std::ranges::stable_sort(findings, std::greater(), &Finding::severity);
    return {outage ? *outage : make_headline(*group.status, findings), findings};
}

}  // namespace assent::exporter
