#include "admin/diagnosis/facts.h"

#include <algorithm>

#include "common/settings/config.h"

namespace assent::diagnosis {

static pb::Reply to_error(pb::Reply reply) {
    if (reply.code() != pb::DONE) return reply;
    reply.set_code(pb::BAD_REQUEST);
    reply.set_reason("its reply is malformed. Install one version of assent");
    return reply;
}

static void parse_statuses(const pb::Host& host, std::vector<status::Status>& statuses) {
    for (const pb::GroupReport& report : host.groups())
        if (auto status = status::parse_status(report.status()))
            statuses.push_back(std::move(*status));
}

void Facts::add_hosts(const pb::Reply& reply) {
    if (reply.code() != pb::DONE || !reports.ParseFromString(reply.result()) ||
        reports.hosts().empty()) {
        reports.Clear();
        daemon_error = to_error(reply);
        return;
    }
    now_ms = reports.now_ms();
    if (!check && reports.hosts(0).has_check()) check = reports.hosts(0).check();
    for (int i = 1; i < reports.hosts_size(); ++i) parse_statuses(reports.hosts(i), peer_groups);
    std::stable_partition(peer_groups.begin(), peer_groups.end(),
                          [](const auto& status) { return status.group != kSettingsGroup; });
    for (const pb::Host& host : reports.lost_hosts()) parse_statuses(host, lost_groups);
}

void Facts::add_status(const std::string& group, const pb::Reply& reply) {
    if (auto status = status::parse_status(reply.json()))
        groups.push_back(std::move(*status));
    else
        group_errors[group] = to_error(reply);
}

uint32_t Facts::find_own_id() const {
    if (!reports.hosts().empty()) return reports.hosts(0).node();
    return check ? check->node() : 0;
}

status::Names Facts::collect_names() const {
    status::Names names = groups.empty() ? status::Names() : groups.front().names;
    if (!check) return names;
    if (names.cluster.empty()) names.cluster = check->cluster_name();
    for (const pb::HostCheck::Node& node : check->nodes())
        if (!std::ranges::count(names.nodes, node.id(), &status::Names::Node::node))
            names.nodes.push_back({node.id(), node.name()});
    return names;
}

const pb::Host* Facts::find_host(uint32_t node) const {
    for (const pb::Host& host : reports.hosts())
        if (host.node() == node) return &host;
    return nullptr;
}

pb::HostCheck::Node Facts::find_listed_node(uint32_t node) const {
    if (check)
        for (const pb::HostCheck::Node& entry : check->nodes())
            if (entry.id() == node) return entry;
    return {};
}

uint64_t Facts::find_loss_time_ms(uint32_t node) const {
    uint64_t time_ms = 0;
    for (const pb::Hosts::Contact& contact : reports.contacts())
        if (contact.node() == node) time_ms = contact.is_up() ? 0 : contact.time_ms();
    return time_ms;
}

bool Facts::is_blocked_by_import(const status::Status& group) const {
    size_t count = 0;
    for (const auto* statuses : {&groups, &peer_groups})
        for (const status::Status& other : *statuses)
            if (other.group == group.group && other.application.awaits_import)
                count += std::ranges::count(group.voters, other.node, &status::Participant::node);
    return count && 2 * count >= group.voters.size();
}

const status::Status& Facts::find_last_backup(const status::Status& group) const {
    const status::Status* last = &group;
    for (const auto* statuses : {&peer_groups, &lost_groups})
        for (const status::Status& other : *statuses)
            if (other.group == group.group && other.last_backup_ms > last->last_backup_ms)
                last = &other;
    return *last;
}

}  // namespace assent::diagnosis
