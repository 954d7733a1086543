#include "admin/diagnosis/overview.h"

#include <fmt/chrono.h>

#include <algorithm>
#include <nlohmann/json.hpp>
#include <set>

#include "admin/diagnosis/rules.h"
#include "common/settings/config.h"

namespace assent::diagnosis {
namespace {

using Json = nlohmann::ordered_json;

std::string describe_node_state(uint32_t node, const Facts& facts, const Findings& findings) {
    const pb::Host* host = facts.find_host(node);
    if (has_finding(findings, "no-corosync", node)) return "no corosync";
    if (facts.daemon_error)
        return has_finding(findings, "no-assentd", node) ? "no assentd" : "unknown";
    const bool is_in_view = std::ranges::any_of(facts.groups, [node](const status::Status& group) {
        return status::has_node(group.view.online_nodes, node);
    });
    if (!host && is_in_view) return "no connection";
    if (!host && facts.find_listed_node(node).is_in_ring()) return "no assentd";
    const auto shows_loss = [node](const status::Status& group) {
        return group.can_write && !is_seen_by_arbiter(group, node);
    };
    if (!host) return std::ranges::any_of(facts.groups, shows_loss) ? "offline" : "unreachable";
    if (!is_in_view && !has_finding(findings, "no-corosync", facts.find_own_id()))
        return "not joined";
    return host->is_drained() ? "drained" : "online";
}

void add_nodes(const Facts& facts, const status::Names& names, Overview& overview) {
    std::set<uint32_t> nodes;
    for (const auto& [node, name] : names.nodes) nodes.insert(node);
    for (const status::Status& group : facts.groups)
        for (const status::Participant& voter : group.voters) nodes.insert(voter.node);
    for (const uint32_t node : nodes) {
        Overview::Host row{node, names.name(node),
                           describe_node_state(node, facts, overview.findings)};
        row.is_healthy = row.state == "online";
        if (const auto entry = facts.find_listed_node(node); entry.is_in_ring())
            row.links_up = row.links = entry.link_count();
        // A node that is alone and cannot write may have lost its own links.
        if (facts.reports.hosts_size() == 1 && has_finding(overview.findings, "no-writes"))
            row.links_up = row.links = 0;
        for (const Finding& finding : overview.findings)
            if (finding.id == "link-down" && status::has_node(finding.nodes, node) && row.links_up)
                --row.links_up;
        overview.hosts.push_back(std::move(row));
    }
}

// An arbiter's row shows its worst state in any group.
void add_arbiters(const status::Status& group, Overview& overview) {
    for (const status::Arbiter& arbiter : group.arbiters) {
        const bool is_running = arbiter.is_reachable || arbiter.rejects_key ||
                                arbiter.refuses_this_node_as_clone || !arbiter.refusal.empty();
        const Overview::Host row{0, arbiter.address,
                                 arbiter.can_store ? "voting"
                                 : is_running      ? "not voting"
                                                   : "offline",
                                 arbiter.can_store};
        const auto known = std::ranges::find_if(overview.hosts, [&row](const Overview::Host& host) {
            return !host.node && host.name == row.name;
        });
        if (known == overview.hosts.end())
            overview.hosts.push_back(row);
        else if (known->is_healthy)
            *known = row;
    }
}

void add_groups(const Facts& facts, const status::Names& names, Overview& overview) {
    for (const status::Status& group : facts.groups) {
        add_arbiters(group, overview);
        if (group.group == kSettingsGroup) continue;
        const auto is_copy = [](const status::Participant& voter) {
            // Without a TCP connection, a voter receives the writes over CPG.
            return (classify_participant(voter).kind == ParticipantCondition::Kind::healthy ||
                    voter.health == status::Health::no_link) &&
                   voter.disk != status::DiskState::nearly_full;
        };
        overview.groups.push_back(
            {group.group, group.master ? names.name(group.master) : "",
             group.can_write && !facts.is_blocked_by_import(group),
             group.master ? uint32_t(std::ranges::count_if(group.voters, is_copy)) : 0,
             group.master ? uint32_t(group.voters.size()) : 0,
             facts.find_last_backup(group).last_backup_ms});
    }
    for (const auto& [name, error] : facts.group_errors)
        if (name != kSettingsGroup && error.code() != pb::NOT_PERMITTED)
            overview.groups.push_back({name});
}

std::string summarize(const Facts& facts, const Overview& overview) {
    const std::string self = overview.node.empty() ? "this node" : overview.node;
    std::vector<std::string> stopped;
    for (const Overview::Group& group : overview.groups)
        if (!group.can_write) stopped.push_back(group.name);
    if (overview.state == State::unknown) return "The status of the groups is not available.";
    if (stopped.size() == overview.groups.size())
        return fmt::format("Writes through {} fail.", self);
    if (!stopped.empty())
        return fmt::format("Writes to {} through {} fail.", describe_groups(stopped), self);
    uint32_t tolerated = UINT32_MAX;
    for (const status::Status& group : facts.groups)
        if (group.group != kSettingsGroup)
            tolerated = std::min(tolerated, group.tolerated_failures);
    const char* const subject = facts.group_errors.size() > facts.group_errors.count(kSettingsGroup)
                                    ? "Writes to your groups"
                                    : "Writes";
    if (tolerated == 0)
        return fmt::format("{} work, but {} failure would stop them.", subject,
                           overview.state == State::healthy ? "one" : "another");
    return fmt::format("{} work, and would survive the loss of any {}.", subject,
                       tolerated == 1 ? "one node" : fmt::format("{} nodes", tolerated));
}

// The elections of several groups that had the same reason.
struct Failover : status::Status::Election {
    std::vector<std::string> groups;
};

bool is_simultaneous(uint64_t first_ms, uint64_t second_ms, uint64_t limit_ms = 3'000) {
    return std::max(first_ms, second_ms) - std::min(first_ms, second_ms) <= limit_ms;
}

std::vector<Failover> list_failovers(const Facts& facts) {
    std::vector<Failover> failovers;
    for (const status::Status& group : facts.groups) {
        for (const status::Status::Election& election : group.elections) {
            // A node that has just started cannot know when its first master was elected.
            if (group.group == kSettingsGroup || !election.previous_master) continue;
            auto same = std::ranges::find_if(failovers, [&](const Failover& known) {
                return known.master == election.master &&
                       known.previous_master == election.previous_master &&
                       is_simultaneous(known.time_ms, election.time_ms) &&
                       known.groups.back() != group.group;
            });
            if (same == failovers.end()) same = failovers.insert(same, {election, {}});
            same->groups.push_back(group.group);
            same->pause_ms = std::max(same->pause_ms, election.pause_ms);
        }
    }
    return failovers;
}

void add_events(const Facts& facts, const status::Names& names, Overview& overview) {
    constexpr size_t kMaxEvents = 5;
    std::vector<Overview::Event>& events = overview.events;
    const auto& contacts = facts.reports.contacts();
    for (const pb::Hosts::Contact& contact : contacts)
        events.push_back(
            {contact.time_ms(), names.describe(contact.node()) +
                                    (contact.is_up() ? " returned" : " stopped responding")});
    for (const Failover& failover : list_failovers(facts)) {
        const std::string text =
            fmt::format("{} {}{}{}", names.describe(failover.master),
                        failover.master == failover.previous_master
                            ? "was available again as master"
                            : "became master",
                        failover.groups.size() == overview.groups.size()
                            ? ""
                            : " of " + join_list(failover.groups),
                        failover.pause_ms < 50
                            ? ""
                            : fmt::format(" after {:.1f} s", double(failover.pause_ms) / 1000));
        const auto loss = std::find_if(contacts.begin(), contacts.end(), [&](const auto& contact) {
            return !contact.is_up() && contact.node() == failover.previous_master &&
                   contact.node() != failover.master &&
                   is_simultaneous(contact.time_ms(), failover.time_ms - failover.pause_ms);
        });
        if (loss == contacts.end())
            events.push_back({failover.time_ms, text});
        else
            events[loss - contacts.begin()].text += "; " + text;
    }
    std::ranges::stable_sort(events, std::greater(), &Overview::Event::time_ms);
    events.resize(std::min(events.size(), kMaxEvents));
    // The last backup is always shown.
    Overview::Event backup;
    for (const status::Status& group : facts.groups)
        if (const status::Status& last = facts.find_last_backup(group);
            last.last_backup_ms > backup.time_ms)
            backup = {last.last_backup_ms, "backup completed on " + names.describe(last.node)};
    if (backup.time_ms) events.push_back(backup);
    std::ranges::stable_sort(events, std::greater(), &Overview::Event::time_ms);
}

Json convert_findings(const Findings& findings) {
    Json list = Json::array();
    for (const Finding& finding : findings) {
        list.push_back({{"id", finding.id},
                        {"severity", to_string(finding.severity)},
                        {"cause", finding.cause},
                        {"remedy", finding.remedy},
                        {"nodes", finding.nodes},
                        {"groups", finding.groups}});
        if (!finding.configuration.empty()) list.back()["configuration"] = finding.configuration;
    }
    return list;
}

std::string dump_line(const Json& json) {
    return json.dump(-1, ' ', false, Json::error_handler_t::replace);
}

}  // namespace

Overview make_overview(const Facts& facts) {
    const status::Names names = facts.collect_names();
    Overview overview;
    overview.cluster = names.cluster;
    if (const uint32_t self = facts.find_own_id()) overview.node = names.describe(self);
    overview.time_ms = facts.now_ms;
    overview.findings = find_problems(facts);
    add_nodes(facts, names, overview);
    add_groups(facts, names, overview);
    add_events(facts, names, overview);
    constexpr State kStates[] = {State::outage, State::danger, State::degraded, State::healthy};
    overview.state = overview.findings.empty()
                         ? State::healthy
                         : kStates[size_t(overview.findings.front().severity)];
    if (overview.groups.empty() && overview.state != State::outage) overview.state = State::unknown;
    overview.summary = summarize(facts, overview);
    return overview;
}

std::string format_title(const Overview& overview) {
    std::string state = to_string(overview.state);
    for (char& letter : state) letter = char(std::toupper(letter));
    return overview.cluster.empty() ? state : overview.cluster + ": " + state;
}

std::string format_share(uint32_t part, uint32_t total) {
    return total ? fmt::format("{} of {}", part, total) : "";
}

std::string format_event_time(const Overview& overview, uint64_t time_ms) {
    const auto seconds = std::time_t(time_ms / 1000);
    std::tm local{};
    ::localtime_r(&seconds, &local);
    return is_simultaneous(overview.time_ms, time_ms, 86'400'000)
               ? fmt::format("{:%H:%M:%S}", local)
               : fmt::format("{:%Y-%m-%d %H:%M}", local);
}

std::string to_json(const Overview& overview) {
    Json json{{"schema", 1},
              {"cluster", overview.cluster},
              {"seen_from", overview.node},
              {"time_ms", overview.time_ms},
              {"status", to_string(overview.state)},
              {"summary", overview.summary},
              {"findings", convert_findings(overview.findings)}};
    for (const char* list : {"nodes", "arbiters", "groups", "events"}) json[list] = Json::array();
    for (const Overview::Host& host : overview.hosts) {
        if (host.node)
            json["nodes"].push_back({{"node", host.node},
                                     {"name", host.name},
                                     {"state", host.state},
                                     {"links_up", host.links_up},
                                     {"links", host.links}});
        else
            json["arbiters"].push_back({{"address", host.name}, {"state", host.state}});
    }
    for (const Overview::Group& group : overview.groups)
        json["groups"].push_back({{"group", group.name},
                                  {"master", group.master},
                                  {"can_write", group.can_write},
                                  {"copies", group.copies},
                                  {"voters", group.voters},
                                  {"last_backup_ms", group.last_backup_ms}});
    for (const Overview::Event& event : overview.events)
        json["events"].push_back({{"time_ms", event.time_ms}, {"text", event.text}});
    return dump_line(json);
}

std::string to_json(const Findings& findings) { return dump_line(convert_findings(findings)); }

}  // namespace assent::diagnosis
