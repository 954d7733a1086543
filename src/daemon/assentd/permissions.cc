#include "daemon/assentd/permissions.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>

#include "common/base/users.h"

namespace assent {
namespace {

constexpr std::string_view kKeyPrefix = "key:";
constexpr char kExporterUser[] = "assent-exporter";

}  // namespace

const char* permission_name(Permission permission) {
    constexpr const char* kNames[] = {"none", "status", "read", "write", "admin"};
    return kNames[size_t(permission)];
}

Permission required_permission(const pb::Request& request) {
    switch (request.what_case()) {
        case pb::Request::kStatus:
        case pb::Request::kParticipants:
        case pb::Request::kIdentity: return Permission::status;
        case pb::Request::kRead:
        case pb::Request::kLockWait:
        case pb::Request::kMemberTable:
        case pb::Request::kWatch: return Permission::read;
        case pb::Request::kJoin:
            return request.join().member().is_listener() ? Permission::read : Permission::write;
        case pb::Request::kBacklog:
            return request.backlog().has_forget() && !request.backlog().forget().node()
                       ? Permission::write
                       : Permission::admin;
        case pb::Request::kWrite:
        case pb::Request::kAcks:
        case pb::Request::kOutcome: return Permission::write;
        default: return Permission::admin;
    }
}

GroupPermissions::GroupPermissions(const GroupConfig& group, const UnixIds& ids) {
    Grant built_in_admins{Permission::admin};
    built_in_admins.uids = {0, ::geteuid()};
    // This is the Unix group that owns the client socket.
    built_in_admins.gids = {find_local_id("@assent").value_or(::getegid())};
    grants_.push_back(std::move(built_in_admins));
    grants_.push_back(resolve_grant(Permission::admin, group.admin, ids));
    grants_.push_back(resolve_grant(Permission::write, group.write, ids));
    if (group.application != ApplicationKind::kv)
        grants_.push_back(resolve_grant(Permission::write, {group.user}, ids));
    grants_.push_back(resolve_grant(Permission::read, group.read, ids));
    grants_.push_back(resolve_grant(Permission::status, group.status, ids));
    if (const auto exporter = find_local_id(kExporterUser))
        grants_.back().uids.push_back(*exporter);
}

GroupPermissions::Grant GroupPermissions::resolve_grant(Permission permission,
                                                        const std::vector<std::string>& names,
                                                        const UnixIds& ids) {
    Grant grant{permission};
    for (const std::string& name : names) {
        if (name == "*") {
            grant.matches_all = true;
        } else if (name.starts_with(kKeyPrefix)) {
            grant.identities.push_back(name.substr(kKeyPrefix.size()));
        } else if (ids.contains(name)) {
            (name.starts_with('@') ? grant.gids : grant.uids).push_back(ids.at(name));
        }
    }
    return grant;
}

bool GroupPermissions::matches(const Grant& grant, const net::SessionInfo& session) {
    if (grant.matches_all) return true;
    if (!session.local)
        return std::ranges::contains(grant.identities, "*") ||
               std::ranges::contains(grant.identities, net::get_principal(session.identity));
    return std::ranges::contains(grant.uids, session.uid) ||
           std::any_of(session.groups.begin(), session.groups.end(),
                       [&](gid_t group) { return std::ranges::contains(grant.gids, group); });
}

Permission GroupPermissions::permission_of(const net::SessionInfo& session) const {
    const auto found = std::find_if(grants_.begin(), grants_.end(),
                                    [&](const Grant& grant) { return matches(grant, session); });
    return found == grants_.end() ? Permission::none : found->permission;
}

bool GroupPermissions::has_additional_local_users() const {
    return std::any_of(std::next(grants_.begin()), grants_.end(), [](const Grant& grant) {
        return grant.matches_all || !grant.uids.empty() || !grant.gids.empty();
    });
}

Permissions::Permissions(const std::vector<GroupConfig>& groups, const UnixIds& ids) {
    for (const GroupConfig& group : groups)
        groups_.emplace(group.name, GroupPermissions(group, ids));
}

Permission Permissions::permission_of(const net::SessionInfo& session,
                                      const std::string& group) const {
    const auto found = groups_.find(group);
    if (found == groups_.end()) return Permission::none;
    const Permission permission = found->second.permission_of(session);
    // The health of the settings concerns every client, unlike their contents.
    if (permission != Permission::none || group != kSettingsGroup) return permission;
    return std::min(highest_permission_of(session), Permission::status);
}

std::map<std::string, Permission> Permissions::permissions_by_group(
    const net::SessionInfo& session) const {
    std::map<std::string, Permission> by_group;
    for (const auto& [group, permissions] : groups_) {
        if (const Permission permission = permissions.permission_of(session);
            permission != Permission::none && group != kSettingsGroup)
            by_group[group] = permission;
    }
    return by_group;
}

Permission Permissions::highest_permission_of(const net::SessionInfo& session) const {
    Permission highest = Permission::none;
    for (const auto& [group, permissions] : groups_)
        highest = std::max(highest, permissions.permission_of(session));
    return highest;
}

bool Permissions::has_additional_local_users() const {
    return std::any_of(groups_.begin(), groups_.end(),
                       [](const auto& group) { return group.second.has_additional_local_users(); });
}

bool Permissions::is_reduced_by(const Permissions& updated, const net::SessionInfo& session) const {
    return std::any_of(groups_.begin(), groups_.end(), [&](const auto& group) {
        return updated.groups_.contains(group.first) &&
               group.second.permission_of(session) > updated.permission_of(session, group.first);
    });
}

std::vector<GroupConfig> list_grants(const DaemonConfig& config) {
    std::vector<GroupConfig> groups = config.groups;
    groups.push_back({kSettingsGroup, ApplicationKind::settings});
    for (GroupConfig& group : groups)
        group.admin.insert(group.admin.end(), config.admins.begin(), config.admins.end());
    return groups;
}

std::set<std::string> list_unix_names(const std::vector<GroupConfig>& groups) {
    std::set<std::string> names;
    for (const GroupConfig& group : groups) {
        names.insert(group.user);
        for (const auto* list : {&group.admin, &group.write, &group.read, &group.status})
            names.insert(list->begin(), list->end());
    }
    std::erase_if(names, [](const std::string& name) {
        return name.empty() || name == "*" || name.starts_with(kKeyPrefix);
    });
    return names;
}

std::string describe_unknown_name(const std::string& name) {
    return fmt::format("unknown {}: its permissions are ignored on this host until it is created",
                       name.starts_with('@') ? "Unix group " + name.substr(1) : "user " + name);
}

std::string describe_missing_permission(const net::SessionInfo& session, Permission needed,
                                        const std::string& group) {
    return fmt::format(
        "{} lacks the permission '{}' in {}. Grant it with the setting {}; see "
        "assent.conf(5)",
        session.peer_description, permission_name(needed), describe_group(group),
        group == kSettingsGroup ? "admins" : group + "." + permission_name(needed));
}

}  // namespace assent
