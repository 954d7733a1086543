// Assembles the sections of the status page.
#include "admin/exporter/page.h"

#include <algorithm>
#include <ctime>

#include "admin/diagnosis/number_format.h"
#include "admin/exporter/charts.h"
#include "admin/exporter/cluster_diagram.h"
#include "admin/exporter/diagnosis.h"

namespace assent::exporter {
namespace {

// Returns the groups to display; there is always at least one. While assentd is unreachable, these
// are the groups that it last reported, because their charts show the minutes before the failure.
std::vector<GroupSample> select_displayed_groups(const Sample& sample, const History& history) {
    std::vector<GroupSample> groups = sample.groups;
    if (!groups.empty()) return groups;
    for (const std::string& name : history.groups()) groups.push_back({name, {}, sample.error});
    if (groups.empty()) groups.push_back({"", {}, sample.error});
    return groups;
}

Html render_header(const std::vector<GroupSample>& groups, const GroupSample& displayed,
                   int64_t wall_ms) {
    Html tabs, local_node_text;
    for (const GroupSample& group : groups) {
        if (group.name.empty()) continue;
        const Finding headline = diagnose(group).headline;
        tabs += html(R"(<a class="dot {}" href="?group={}" title="{}" aria-current="{}">{}</a>)",
                     css_class(headline.severity), group.name, headline.summary,
                     &group == &displayed ? "page" : "false", group.name);
    }
    for (const Member& member : list_members(displayed.status.value_or(Status()))) {
        if (member.node == displayed.status->node)
            local_node_text = html("seen from <b>{}</b> at ", display_name(member));
    }
    const std::time_t seconds = wall_ms / 1000;
    std::tm utc{};
    ::gmtime_r(&seconds, &utc);
    return html(R"(<header class="top"><span class="brand">assent</span>)"
                R"(<nav aria-label="Groups">{}</nav>)"
                "<p>{}{:02}:{:02}:{:02} UTC</p></header>",
                tabs, local_node_text, utc.tm_hour, utc.tm_min, utc.tm_sec);
}

// Adds a finding for each other group that is in a worse state than the displayed group, so that
// the headline "Healthy" does not hide a problem.
void add_findings_of_other_groups(const std::vector<GroupSample>& groups,
                                  const GroupSample& displayed, Diagnosis& diagnosis) {
    if (!displayed.status) return;
    for (const GroupSample& group : groups) {
        const Finding headline = diagnose(group).headline;
        if (&group == &displayed || headline.severity <= diagnosis.headline.severity) continue;
        diagnosis.findings.push_back({headline.severity,
                                      fmt::format("Group {}: {}", group.name, headline.summary),
                                      headline.details});
    }
    if (diagnosis.headline.severity == Severity::good && !diagnosis.findings.empty())
        diagnosis.headline.summary = fmt::format("Group {} is healthy", displayed.name);
}

Html render_diagnosis(const Diagnosis& diagnosis) {
    Html items;
    for (const Finding& finding : diagnosis.findings) {
        const Html title = finding.summary == diagnosis.headline.summary
                               ? Html()
                               : html("<b>{}.</b> ", finding.summary);
        items += html(R"(<li class="dot {}">{}{}</li>)", css_class(finding.severity), title,
                      finding.details);
    }
    return html(R"(<section class="card headline {}"><h1>{}</h1><p>{}</p>{}</section>)",
                css_class(diagnosis.headline.severity), diagnosis.headline.summary,
                diagnosis.headline.details,
                diagnosis.findings.empty() ? Html() : html("<ul>{}</ul>", items));
}

Html render_cluster_section(const Status& status) {
    return html(
        R"(<section class="card picture"><header><h2>Cluster</h2><p>epoch {}</p></header>{})"
        R"(<p class="legend"><span class="key replicating">replicating, with ack latency</span> )"
        R"(<span class="key idle">connected</span> )"
        R"(<span class="key here">this node</span></p></section>)",
        status.epoch, render_cluster_diagram(status));
}

// Renders one table cell. On narrow screens the table header is hidden, and `label` is shown in the
// cell instead.
Html render_cell(const char* label, const std::string& text, const std::string& caption = "",
                 Severity severity = Severity::good) {
    return html(R"(<td data-label="{}"><span class="{}">{}</span><small>{}</small></td>)", label,
                css_class(severity), text, caption);
}

Html render_latency_cell(const char* label, const std::optional<status::Percentiles>& percentiles,
                         const std::string& warning = "") {
    const Severity severity = warning.empty() ? Severity::good : Severity::warning;
    if (!percentiles) return render_cell(label, warning.empty() ? "–" : warning, "", severity);
    return render_cell(label,
                       diagnosis::format_duration(double(percentiles->p50_us)) +
                           (warning.empty() ? "" : ", " + warning),
                       "p99 " + diagnosis::format_duration(double(percentiles->p99_us)), severity);
}

Html render_connection_cell(const Status& status, const Member& member) {
    for (const status::Link& link : status.links) {
        if (link.node != member.node) continue;
        if (!link.is_up) return render_cell("Connection", "down", "", Severity::bad);
        std::string text = link.key_source == status::KeySource::none ? "up, not encrypted" : "up";
        if (link.has_small_packets) text += ", drops large packets";
        return render_cell("Connection", text, link.address);
    }
    return render_cell("Connection", member.node == status.node ? "this node" : "–");
}

Html render_member_row(const Status& status, const Member& member) {
    const Finding condition = diagnose_member(member);
    const bool has_lag = member.is_present && member.lag;
    const uint64_t lag = has_lag ? *member.lag : 0;
    const char* role = member.node == status.master ? "master"
                       : member.is_voter            ? "voter"
                                                    : "observer";
    const char* sync_state = status.in_sync.empty()                          ? ""
                             : status::has_node(status.in_sync, member.node) ? "in sync"
                                                                             : "not in sync";
    Html row =
        html(R"(<tr><th scope="row"><span class="dot {}">{}</span><small>node {}, {}</small></th>)",
             css_class(condition.severity), display_name(member), member.node, role);
    row += render_cell("State", condition.summary, sync_state, condition.severity);
    row += render_connection_cell(status, member);
    row += render_cell("Lag", has_lag ? diagnosis::format_count(double(lag)) : "–",
                       lag == 0   ? ""
                       : lag == 1 ? "entry"
                                  : "entries");
    row += render_latency_cell("Disk", member.disk_latency,
                               member.is_present ? to_string(member.disk) : "");
    row += render_latency_cell("Application", member.application_latency);
    row += render_latency_cell("Ack", member.ack_latency);
    row += html("</tr>");
    return row;
}

Html render_members_table(const Status& status) {
    Html rows;
    for (const Member& member : list_members(status)) rows += render_member_row(status, member);
    if (rows.markup.empty()) return {};
    return html(R"(<section class="card"><header><h2>Nodes</h2>)"
                "<p>latencies are medians over the last minute{}</p></header>"
                "<table><thead><tr><th>Node</th><th>State</th><th>Connection</th><th>Lag</th>"
                "<th>Disk</th><th>Application</th><th>Ack</th></tr></thead>"
                "<tbody>{}</tbody></table></section>",
                status.state == status::NodeState::master
                    ? ""
                    : "; only the master reports the lag of other nodes",
                rows);
}

Html render_statistics(const Status& status) {
    const auto render_item = [](const char* name, const std::string& text,
                                const std::string& caption) {
        return html("<div><dt>{}</dt><dd>{}<small>{}</small></dd></div>", name, text, caption);
    };
    const auto format_value = [](uint64_t value) { return diagnosis::format_count(double(value)); };
    const Status::Ledger& ledger = status.ledger;
    const Status::Indexes& index = status.index;
    Html items = render_item("Ledger size", diagnosis::format_size(ledger.bytes),
                             "quota: " + diagnosis::format_size(ledger.quota_bytes));
    items += render_item("Confirmed index", format_value(index.confirmed),
                         "applied on this node: " + format_value(index.applied));
    items +=
        render_item("Master changes", format_value(status.master_changes), "since assentd started");
    items += render_item("Sessions on this node", format_value(status.sessions),
                         "clients and applications");
    return html(R"(<dl class="card facts">{}</dl>)", items);
}

Html render_footer(const std::optional<Status>& status) {
    const Html version_text =
        status ? html("assentd {} · cluster {} · ", status->version, status->cluster_id) : Html();
    return html(R"(<footer>{}<a href="metrics">metrics</a></footer>)", version_text);
}

}  // namespace

// All URLs in the page are relative, so that a reverse proxy can serve it under any path.
std::string render_page(const Sample& sample, const History& history,
                        const std::string& requested_group) {
    const std::vector<GroupSample> groups = select_displayed_groups(sample, history);
    const auto found = std::ranges::find(groups, requested_group, &GroupSample::name);
    const GroupSample& displayed = found == groups.end() ? groups.front() : *found;
    Diagnosis diagnosis = diagnose(displayed);
    add_findings_of_other_groups(groups, displayed, diagnosis);
    const auto render_section = [&displayed](Html (*render)(const Status&)) {
        return displayed.status ? render(*displayed.status) : Html();
    };
    return html(R"(<!DOCTYPE html>
<html lang="en"><head><meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>{} · assent</title><link rel="icon" href="data:,"><link rel="stylesheet" href="page.css">
<script src="page.js" defer></script>
<noscript><meta http-equiv="refresh" content="5"></noscript></head>
<body>
<p id="stale" role="alert" hidden>assent-exporter is not responding. This page is out of date.</p>
<main>{}
{}
<div class="columns">{}<div class="charts">{}</div></div>
{}
{}
{}</main></body></html>
)",
                diagnosis.headline.summary, render_header(groups, displayed, sample.wall_ms),
                render_diagnosis(diagnosis), render_section(render_cluster_section),
                render_charts(history.points(displayed.name)), render_section(render_members_table),
                render_section(render_statistics), render_footer(displayed.status))
        .markup;
}

}  // namespace assent::exporter
