// Client permissions. Local clients are identified by their Unix user and groups, and remote
// clients by the identity of their TLS key. Names are resolved in advance, so that a connecting
// client never waits for a directory service.
#pragma once

#include <sys/types.h>

#include <map>
#include <string>
#include <vector>

#include "common/settings/config.h"
#include "daemon/network/client_server.h"
#include "proto/client.pb.h"

namespace assent {

// The user of the packaged exporter, who has the permission `status` in every group.
inline constexpr char kExporterUser[] = "assent-exporter";

// Each permission includes all those before it.
enum class Permission : uint8_t { none, status, read, write, admin };

// Returns the name of the permission, which is also its configuration key.
const char* permission_name(Permission permission);
// Returns the permission that a request requires.
Permission required_permission(const pb::Request& request);

// The permissions in one group.
class GroupPermissions {
  public:
    // Resolves the names in `group`, and appends a message to `warnings` for each unknown name.
    // Root, the daemon's user and members of the 'assent' Unix group always have admin permission.
    GroupPermissions(const GroupConfig& group, std::vector<std::string>& warnings);

    Permission permission_of(const net::SessionInfo& session) const;
    // Returns true if a local user other than the built-in administrators has any permission.
    bool has_additional_local_users() const;
    void keep_only_administrators() { grants_.resize(1); }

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
                               std::vector<std::string>& warnings);
    static bool matches(const Grant& grant, const net::SessionInfo& session);

    // Ordered from the highest permission to the lowest.
    std::vector<Grant> grants_;
};

// The permissions in all groups.
class Permissions {
  public:
    Permissions() = default;
    Permissions(const std::vector<GroupConfig>& groups, std::vector<std::string>& warnings);

    Permission permission_of(const net::SessionInfo& session, const std::string& group) const;
    // Admits only the built-in administrators to a new group, whose names are not resolved yet.
    // There must already be a group.
    void reset_group(const std::string& group);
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
// Returns the error message for a session that lacks the `needed` permission.
std::string describe_missing_permission(const net::SessionInfo& session, Permission needed,
                                        const std::string& group);

}  // namespace assent
