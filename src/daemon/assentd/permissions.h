// Client permissions. Local clients are identified by their Unix user and groups, and remote
// clients by the identity of their TLS key. Names are resolved in advance, so that a connecting
// client never waits for a directory service.
#pragma once

#include <sys/types.h>

#include <map>
#include <set>
#include <string>
#include <vector>

#include "common/base/user_lookup.h"
#include "common/settings/config.h"
#include "daemon/network/client_server.h"
#include "proto/client.pb.h"

namespace assent {

// Each permission includes all those before it.
enum class Permission : uint8_t { none, status, read, write, admin };

// Returns the name of the permission, which is also its configuration key.
const char* permission_name(Permission permission);
// Returns the permission that a request requires.
Permission required_permission(const pb::Request& request);

// The permissions in one group.
class GroupPermissions {
  public:
    // A name that `ids` lacks gets no permission. Root, the daemon's user and members of the
    // 'assent' Unix group always have admin permission, and the user of the exporter has `status`.
    GroupPermissions(const GroupConfig& group, const UnixIds& ids);

    Permission permission_of(const net::SessionInfo& session) const;
    // Returns true if a local user other than the built-in administrators has any permission.
    bool has_additional_local_users() const;

  private:
    struct Grant {
        Permission permission = Permission::none;
        bool matches_all = false;
        std::vector<uid_t> uids = {};
        std::vector<gid_t> gids = {};
        // Key identities. "*" matches every key.
        std::vector<std::string> identities = {};
    };
    static Grant resolve_grant(Permission permission, const std::vector<std::string>& names,
                               const UnixIds& ids);
    static bool matches(const Grant& grant, const net::SessionInfo& session);

    // Ordered from the highest permission to the lowest.
    std::vector<Grant> grants_;
};

// The permissions in all groups.
class Permissions {
  public:
    Permissions() = default;
    Permissions(const std::vector<GroupConfig>& groups, const UnixIds& ids);

    Permission permission_of(const net::SessionInfo& session, const std::string& group) const;
    // Returns the session's permission for each group in which it has one.
    std::map<std::string, Permission> permissions_by_group(const net::SessionInfo& session) const;
    Permission highest_permission_of(const net::SessionInfo& session) const;
    bool has_additional_local_users() const;
    // Returns true if `updated` gives the session a lower permission in any group that it has.
    bool is_reduced_by(const Permissions& updated, const net::SessionInfo& session) const;

  private:
    std::map<std::string, GroupPermissions> groups_;
};

// Returns all groups, including that of the settings, with `admins` among their administrators.
std::vector<GroupConfig> list_grants(const DaemonConfig& config);
// Returns the Unix users and groups that the permissions of `groups` name.
std::set<std::string> list_unix_names(const std::vector<GroupConfig>& groups);
// Returns the warning for such a name that is unknown on this host.
std::string describe_unknown_name(const std::string& name);
// Returns the error message for a session that lacks the `needed` permission.
std::string describe_missing_permission(const net::SessionInfo& session, Permission needed,
                                        const std::string& group);

}  // namespace assent
