#include "admin/exporter/fleet_page.h"

#include <fmt/chrono.h>

#include <algorithm>

#include "admin/exporter/html.h"
#include "arbiter/connection/site_text.h"

namespace assent::exporter {
namespace {

using arbiter::name_state;

// A browser cannot refresh many more rows once per second.
constexpr int kMaxShownSites = 1000;

struct SiteStyle {
    pb::Site::State state;
    const char* css_class;
    const char* label;
    // The meaning of the state, and the remedy.
    const char* help;
};

constexpr SiteStyle kSiteStyles[] = {
    {pb::Site::DARK, "bad", "Dark",
     "The site is off or cut off, and may still work locally. Check its power and uplink."},
    {pb::Site::OUTAGE, "bad", "Outage",
     "A node cannot serve its clients. Run 'assentctl status' at the site."},
    {pb::Site::DANGER, "bad", "Danger", "Data is at risk. Run 'assentctl status' at the site."},
    {pb::Site::DEGRADED, "warning", "Degraded",
     "The site works, but needs attention. Run 'assentctl status' at the site."},
    {pb::Site::UNKNOWN, "quiet", "Unknown", "A node has not reported its verdict."},
    {pb::Site::HEALTHY, "good", "Healthy", "The nodes report nothing worse than advice."}};

struct FleetHeadline {
    const char* css_class;
    std::string title, details;
};

int count_sites(const FleetSample& fleet, pb::Site::State state) {
    return int(std::ranges::count(fleet.status.sites(), state, &pb::Site::state));
}

FleetHeadline make_fleet_headline(const FleetSample& fleet) {
    if (!fleet.error.empty())
        return {"bad", "The arbiter is not responding",
                "The state of the sites is unknown, and they may not survive the loss of a node. "
                "Cause: " +
                    fleet.error + "."};
    if (!fleet.status.disk_problem().empty())
        return {"bad", "The arbiter cannot store votes",
                "The sites may not survive the loss of a node. Check the disk: " +
                    fleet.status.disk_problem() + "."};
    const int total = fleet.status.sites_size();
    if (!total)
        return {"quiet", "The arbiter has no sites yet",
                "Run 'assent-arbiterctl token' here, and then 'assentctl arbiter add' at a site."};
    if (is_isolated(fleet))
        return {"bad", "The arbiter may be cut off",
                fmt::format("{} of {} sites are dark, so check the arbiter's own network first.",
                            count_sites(fleet, pb::Site::DARK), total)};
    const int affected = total - count_sites(fleet, pb::Site::HEALTHY);
    if (!affected)
        return {"good",
                total == 1 ? "The site is healthy" : fmt::format("All {} sites are healthy", total),
                ""};
    return {fleet.status.sites(0).state() <= pb::Site::DANGER ? "bad" : "warning",
            total == 1 ? "The site needs attention"
                       : fmt::format("{} of {} sites need{} attention", affected, total,
                                     affected == 1 ? "s" : ""),
            ""};
}

Html render_site_row(const pb::Site& site, int64_t now_ms) {
    constexpr const char* kSeverityClasses[] = {"bad", "bad", "warning", "quiet"};
    Html nodes, versions, findings = html("{}", site.reason());
    for (const pb::Site::Node& node : site.nodes())
        for (const SiteStyle& style : kSiteStyles)
            if (style.state == node.state())
                nodes += html(R"(<span class="chip {0} {1}" title="{1}">{2}</span> )",
                              style.css_class, name_state(style.state), node.name());
    for (const pb::Verdict::Finding& finding : site.findings()) {
        const status::Severity severity = arbiter::get_severity(finding);
        findings += html(R"(<code class="{}" title="{}">{}</code> )",
                         kSeverityClasses[size_t(severity)], to_string(severity), finding.id());
    }
    for (const std::string& version : site.versions())
        versions += html(R"(<small title="{}">{}</small>)", version,
                         version.substr(0, version.find_first_of("~+")));
    return html(R"(<tr id="site-{0}"><th scope="row">{1} <small>{0}</small></th>)"
                "<td>{2}</td><td>{3}</td><td>{4}</td><td>{5}</td></tr>",
                site.key(), site.name() == site.key() ? "unnamed" : site.name(), nodes, findings,
                versions, arbiter::format_last_contact(site, now_ms));
}

// Renders the first `limit` sites that have the state of `style`.
Html render_site_table(const FleetSample& fleet, const SiteStyle& style, int limit) {
    Html rows;
    int count = 0;
    for (const pb::Site& site : fleet.status.sites())
        if (site.state() == style.state && ++count <= limit)
            rows += render_site_row(site, fleet.wall_ms);
    return html(
        R"(<section class="card sites {}"><header><h2 class="dot">{} <span>{}</span></h2>)"
        "<p>{}</p></header><table><thead><tr><th>Site</th><th>Nodes</th><th>Findings</th>"
        "<th>Version</th><th>Last contact</th></tr></thead><tbody>{}</tbody></table>{}</section>",
        style.css_class, style.label, count, style.help, rows,
        count > limit
            ? html("<small>'assent-arbiterctl status' lists {} more.</small>", count - limit)
            : Html());
}

// Renders one square for each of the first `limit` sites that have the state of `style`.
Html render_site_squares(const FleetSample& fleet, const SiteStyle& style, int limit) {
    Html squares;
    for (const pb::Site& site : fleet.status.sites())
        if (site.state() == style.state && limit-- > 0)
            squares +=
                html(R"(<a class="{}" href="fleet#site-{}" title="{}: {}" tabindex="-1"></a>)",
                     style.css_class, site.key(), site.name(), style.label);
    return squares;
}

}  // namespace

bool is_isolated(const FleetSample& fleet) {
    int known = 0, dark = 0;
    for (const pb::Site& site : fleet.status.sites()) {
        if (!site.last_contact_ms()) continue;
        ++known;
        dark += site.state() == pb::Site::DARK;
    }
    // A few sites can fail by coincidence, and each of them then needs its own alert.
    return dark == known ? dark > 1 : dark > 10 && 2 * dark > known;
}

std::string render_fleet_page(const FleetSample& fleet, const std::string& state, bool is_node) {
    Html tabs, squares, tables;
    int remaining = kMaxShownSites;
    for (const SiteStyle& style : kSiteStyles) {
        const int count = count_sites(fleet, style.state);
        const bool is_selected = state == name_state(style.state);
        if (!count && !is_selected) continue;
        tabs +=
            html(R"(<a class="dot {}" href="fleet?state={}" aria-current="{}">{} <b>{}</b></a>)",
                 style.css_class, name_state(style.state), is_selected ? "page" : "false",
                 style.label, count);
        squares += render_site_squares(fleet, style, remaining);
        if (is_selected || state.empty())
            tables += render_site_table(fleet, style, is_selected ? kMaxShownSites : remaining);
        remaining -= std::min(count, remaining);
    }
    const Html sites =
        fleet.status.sites().empty()
            ? Html()
            : html(R"(<nav aria-label="States">)"
                   R"(<a href="fleet" aria-current="{}">All <b>{}</b></a>{}</nav>{})",
                   state.empty() ? "page" : "false", fleet.status.sites_size(), tabs, tables);
    const Html about = !fleet.error.empty()
                           ? Html()
                           : html("assent-arbiterd {} · started {} · ", fleet.status.software(),
                                  arbiter::format_age(fleet.status.started_ms(), fleet.wall_ms));
    const FleetHeadline headline = make_fleet_headline(fleet);
    return html(R"(<!DOCTYPE html>
<html lang="en"><head><meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>{0} · assent</title><link rel="icon" href="data:,"><link rel="stylesheet" href="page.css">
<script src="page.js" defer></script>
<noscript><meta http-equiv="refresh" content="5"></noscript></head>
<body>
<p id="stale" role="alert" hidden>assent-exporter is not responding. This page is out of date.</p>
<main><header class="top"><span class="brand">assent</span>
<nav>{1}<a href="fleet" aria-current="page">Fleet</a></nav>
<p>seen from the arbiter at {2} UTC</p></header>
<section class="card headline fleet {3}"><h1>{0}</h1><p>{4}</p>
<div class="squares" aria-hidden="true">{5}</div></section>
{6}
<footer>{7}<a href="metrics">metrics</a></footer></main></body></html>
)",
                headline.title, is_node ? html(R"(<a href=".">This node</a>)") : Html(),
                fmt::format("{:%T}", fmt::gmtime(std::time_t(fleet.wall_ms / 1000))),
                headline.css_class, headline.details, squares, sites, about)
        .markup;
}

}  // namespace assent::exporter
