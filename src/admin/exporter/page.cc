// Assembles the sections of the status page.
#include "admin/exporter/page.h"

#include <algorithm>

#include "admin/diagnosis/number_format.h"
#include "admin/diagnosis/rules.h"
#include "admin/exporter/charts.h"
#include "admin/exporter/cluster_diagram.h"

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

Html render_header(const diagnosis::Overview& overview, bool has_fleet) {
    return html(R"(<header class="top"><span class="brand">assent</span>{}<p>{}{}</p></header>)",
                has_fleet ? html(R"(<nav><a href="fleet">Sites of this arbiter</a></nav>)")
                          : Html(),
                overview.node.empty() ? Html() : html("seen from <b>{}</b> at ", overview.node),
                format_event_time(overview, overview.time_ms));
}

Html render_findings(const diagnosis::Overview& overview) {
    constexpr const char* kSeverityTones[] = {"bad", "bad", "warning", "busy"};
    constexpr const char* kStateTones[] = {"bad", "bad", "warning", "warning", "good"};
    Html items;
    for (const diagnosis::Finding& finding : overview.findings)
        items +=
            html(R"(<li class="dot {}" data-finding="{}"><b>{}</b> {} <code>{}: {}</code></li>)",
                 kSeverityTones[size_t(finding.severity)], finding.id, finding.cause,
                 finding.remedy, to_string(finding.severity), finding.id);
    return html(R"(<section class="card headline {}"><h1>{}</h1><p>{}</p>{}</section>)",
                kStateTones[size_t(overview.state)], format_title(overview), overview.summary,
                overview.findings.empty() ? Html() : html("<ul>{}</ul>", items));
}

Html render_cluster_section(const Status& status) {
    return html(
        R"(<section class="card picture"><header><h2>Replication</h2><p>epoch {}</p></header>{})"
        R"(<p class="legend"><span class="key replicating">replicating, with ack latency</span> )"
        R"(<span class="key idle">connected</span> )"
        R"(<span class="key here">this node</span></p></section>)",
        status.epoch, render_cluster_diagram(status));
}

// Renders one table cell. On narrow screens the table header is hidden, and `label` is shown in the
// cell instead.
Html render_cell(const char* label, const std::string& text, const std::string& caption = "",
                 const char* tone = "good") {
    return html(R"(<td data-label="{}"><span class="{}">{}</span><small>{}</small></td>)", label,
                tone, text, caption);
}

Html render_overview(const diagnosis::Overview& overview) {
    using diagnosis::format_share;
    Html hosts, groups, events, sections;
    for (const diagnosis::Overview::Host& host : overview.hosts) {
        const char* const tone = host.is_healthy ? "good" : "warning";
        hosts +=
            html(R"(<tr><th scope="row"><span class="dot {}">{}</span></th>{}{}</tr>)", tone,
                 host.label(), render_cell("State", host.state, "", tone),
                 render_cell(host.links ? "Links" : "", format_share(host.links_up, host.links), "",
                             host.links_up == host.links ? "good" : "warning"));
    }
    for (const diagnosis::Overview::Group& group : overview.groups) {
        const char* const tone = group.copies == group.voters ? "good" : "warning";
        groups += html(R"(<tr><th scope="row"><span class="dot {}">{}</span></th>{}{}{}</tr>)",
                       group.can_write ? tone : "bad", group.name,
                       render_cell("Master", group.master.empty() ? "none" : group.master),
                       render_cell("Writes", group.can_write ? "yes" : "no", "",
                                   group.can_write ? "good" : "bad"),
                       render_cell("Copies", format_share(group.copies, group.voters), "", tone));
    }
    for (const diagnosis::Overview::Event& event : overview.events)
        events += html("<li><time>{}</time> {}</li>", format_event_time(overview, event.time_ms),
                       event.text);
    if (!overview.hosts.empty())
        sections += html(
            "<table><thead><tr><th>Node</th><th>State</th><th>Links</th></tr></thead><tbody>{}</"
            "tbody></table>",
            hosts);
    if (!overview.groups.empty())
        sections += html(
            "<table><thead><tr><th>Group</th><th>Master</th><th>Writes</th><th>Copies</th></tr></"
            "thead><tbody>{}</tbody></table>",
            groups);
    if (!overview.events.empty()) sections += html(R"(<ol aria-label="Events">{}</ol>)", events);
    return sections.markup.empty()
               ? Html()
               : html(R"(<section class="card overview">{}</section>)", sections);
}

Html render_tabs(const std::vector<GroupSample>& groups, const GroupSample& displayed) {
    if (displayed.name.empty()) return {};
    Html tabs;
    for (const GroupSample& group : groups)
        tabs += html(R"(<a href="?group={}" aria-current="{}">{}</a>)", group.name,
                     &group == &displayed ? "page" : "false", group.name);
    return html(
        R"(<header class="top"><h2>Details of group</h2><nav aria-label="Groups">{}</nav></header>)",
        tabs);
}

Html render_latency_cell(const char* label, const std::optional<status::Percentiles>& percentiles,
                         const std::string& warning = "") {
    const char* const tone = warning.empty() ? "good" : "warning";
    if (!percentiles) return render_cell(label, warning.empty() ? "–" : warning, "", tone);
    return render_cell(label,
                       diagnosis::format_duration(double(percentiles->p50_us)) +
                           (warning.empty() ? "" : ", " + warning),
                       "p99 " + diagnosis::format_duration(double(percentiles->p99_us)), tone);
}

Html render_connection_cell(const Status& status, const Participant& participant) {
    for (const status::Link& link : status.links) {
        if (link.node != participant.node) continue;
        if (!link.is_up) return render_cell("Connection", "down", "", "bad");
        std::string text = link.is_encrypted ? "up" : "up, not encrypted";
        if (link.has_small_packets) text += ", drops large packets";
        return render_cell("Connection", text, link.address);
    }
    return render_cell("Connection", participant.node == status.node ? "this node" : "–");
}

Html render_participant_row(const Status& status, const Participant& participant) {
    const bool has_lag = participant.is_present && participant.lag;
    const uint64_t lag = has_lag ? *participant.lag : 0;
    const char* role = participant.node == status.master ? "master"
                       : participant.is_voter            ? "voter"
                                                         : "observer";
    const char* sync_state = status.in_sync.empty()                               ? ""
                             : status::has_node(status.in_sync, participant.node) ? "in sync"
                                                                                  : "not in sync";
    Html row =
        html(R"(<tr><th scope="row"><span class="dot {}">{}</span><small>node {}, {}</small></th>)",
             select_tone(participant), status.names.describe(participant.node), participant.node,
             role);
    row += render_cell("State", diagnosis::classify_participant(participant).label, sync_state,
                       select_tone(participant));
    row += render_connection_cell(status, participant);
    row += render_cell("Lag", has_lag ? diagnosis::format_count(double(lag)) : "–",
                       lag == 0   ? ""
                       : lag == 1 ? "entry"
                                  : "entries");
    row += render_latency_cell("Disk", participant.disk_latency,
                               participant.is_present ? to_string(participant.disk) : "");
    row += render_latency_cell("Application", participant.application_latency);
    row += render_latency_cell("Ack", participant.ack_latency);
    row += html("</tr>");
    return row;
}

Html render_participants_table(const Status& status) {
    Html rows;
    for (const Participant& participant : list_participants(status))
        rows += render_participant_row(status, participant);
    if (rows.markup.empty()) return {};
    return html(R"(<section class="card"><header><h2>Copies</h2>)"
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
    const Html version_text = status ? html("assentd {} · ", status->version) : Html();
    return html(R"(<footer>{}<a href="health">health</a> · <a href="metrics">metrics</a></footer>)",
                version_text);
}

}  // namespace

// All URLs in the page are relative, so that a reverse proxy can serve it under any path.
std::string render_page(const Sample& sample, const History& history,
                        const std::string& requested_group, bool has_fleet) {
    const std::vector<GroupSample> groups = select_displayed_groups(sample, history);
    const auto found = std::ranges::find(groups, requested_group, &GroupSample::name);
    const GroupSample& displayed = found == groups.end() ? groups.front() : *found;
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
{}
{}
<div class="columns">{}<div class="charts">{}</div></div>
{}
{}
{}</main></body></html>
)",
                format_title(sample.overview), render_header(sample.overview, has_fleet),
                render_findings(sample.overview), render_overview(sample.overview),
                render_tabs(groups, displayed), render_section(render_cluster_section),
                render_charts(history.points(displayed.name)),
                render_section(render_participants_table), render_section(render_statistics),
                render_footer(displayed.status))
        .markup;
}

}  // namespace assent::exporter
