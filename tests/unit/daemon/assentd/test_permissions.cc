// Tests the permissions that a session gets from its Unix credentials or its TLS identity.
#include <grp.h>
#include <gtest/gtest.h>
#include <pwd.h>

#include "common/base/users.h"
#include "daemon/assentd/permissions.h"

namespace assent {
namespace {

net::SessionInfo local_session(uid_t uid, std::vector<gid_t> groups = {12'345}) {
    net::SessionInfo s;
    s.local = true;
    s.uid = uid;
    s.groups = std::move(groups);
    return s;
}

net::SessionInfo remote_session(const std::string& identity) {
    net::SessionInfo s;
    s.identity = identity;
    return s;
}

GroupPermissions resolve_permissions(const GroupConfig& group) {
    UnixIds ids;
    for (const std::string& name : list_unix_names({group}))
        ids[name] = find_local_id(name).value();
    return GroupPermissions(group, ids);
}

constexpr uid_t kUnlistedUid = 54'321;

TEST(GroupPermissions, ByDefaultRootIsAdminAndRemoteClientsHaveNoPermission) {
    const GroupPermissions permissions = resolve_permissions({});
    EXPECT_EQ(permissions.permission_of(local_session(0)), Permission::admin);
    EXPECT_EQ(permissions.permission_of(local_session(kUnlistedUid)), Permission::none);
    EXPECT_EQ(permissions.permission_of(remote_session("web")), Permission::none);
    EXPECT_EQ(permissions.permission_of(remote_session("")), Permission::none) << "client_tls: off";
    EXPECT_FALSE(permissions.has_additional_local_users());
}

TEST(GroupPermissions, GrantsConfiguredPermissions) {
    const passwd* nobody = ::getpwnam("nobody");
    const group* daemon = ::getgrnam("daemon");
    ASSERT_TRUE(nobody && daemon);
    GroupConfig group_config;
    group_config.read = {"nobody", "key:web"};
    group_config.write = {"@daemon", "key:batch"};
    group_config.admin = {"key:ops"};
    const GroupPermissions permissions = resolve_permissions(group_config);
    EXPECT_EQ(permissions.permission_of(local_session(nobody->pw_uid)), Permission::read);
    EXPECT_EQ(permissions.permission_of(local_session(nobody->pw_uid, {1, daemon->gr_gid})),
              Permission::write)
        << "the highest permission applies";
    EXPECT_EQ(permissions.permission_of(local_session(kUnlistedUid)), Permission::none);
    EXPECT_EQ(permissions.permission_of(remote_session("web")), Permission::read);
    EXPECT_EQ(permissions.permission_of(remote_session("batch")), Permission::write);
    EXPECT_EQ(permissions.permission_of(remote_session("ops")), Permission::admin);
    EXPECT_EQ(permissions.permission_of(remote_session("other")), Permission::none);
    EXPECT_EQ(permissions.permission_of(remote_session("")), Permission::none);
    EXPECT_TRUE(permissions.has_additional_local_users());
}

TEST(GroupPermissions, WildcardMatchesEveryClient) {
    GroupConfig group_config;
    group_config.read = {"*"};
    group_config.write = {"key:*"};
    const GroupPermissions permissions = resolve_permissions(group_config);
    EXPECT_EQ(permissions.permission_of(local_session(kUnlistedUid)), Permission::read);
    EXPECT_EQ(permissions.permission_of(remote_session("")), Permission::write);
    EXPECT_TRUE(permissions.has_additional_local_users());
}

TEST(GroupPermissions, ApplicationUserCanWrite) {
    GroupConfig group_config;
    group_config.user = "nobody";
    EXPECT_FALSE(resolve_permissions(group_config).has_additional_local_users())
        << "the key 'user' has no effect for kv";
    group_config.application = ApplicationKind::attached;
    const GroupPermissions permissions = resolve_permissions(group_config);
    EXPECT_EQ(permissions.permission_of(local_session(::getpwnam("nobody")->pw_uid)),
              Permission::write);
    EXPECT_EQ(permissions.permission_of(remote_session("web")), Permission::none);
    EXPECT_TRUE(permissions.has_additional_local_users())
        << "the application's user must be able to open the socket";
}

TEST(GroupPermissions, IgnoresUnknownNames) {
    GroupConfig group_config;
    group_config.read = {"no_such_user", "@no_such_group", "key:web"};
    EXPECT_EQ(list_unix_names({group_config}).size(), 2u);
    EXPECT_FALSE(GroupPermissions(group_config, {}).has_additional_local_users());
}

TEST(GroupPermissions, FollowsChangedSettings) {
    std::vector<GroupConfig> groups(2), now(2);
    groups[0].name = now[1].name = "one";
    groups[1].name = now[0].name = "two";
    groups[0].read = {"*"};
    const Permissions before(groups, {});
    EXPECT_EQ(before.permission_of(local_session(kUnlistedUid), "one"), Permission::read);
    EXPECT_EQ(before.highest_permission_of(local_session(kUnlistedUid)), Permission::read);
    EXPECT_TRUE(before.has_additional_local_users());
    now[0].read = now[0].write = {"*"};
    const Permissions after(now, {});
    EXPECT_EQ(after.permission_of(local_session(kUnlistedUid), "one"), Permission::none);
    EXPECT_EQ(after.permission_of(local_session(kUnlistedUid), "two"), Permission::write);
    EXPECT_TRUE(before.is_reduced_by(after, local_session(kUnlistedUid)))
        << "the permission was reduced in one group";
    EXPECT_FALSE(before.is_reduced_by(after, local_session(0)));
}

TEST(GroupPermissions, RemovalOfGroupClosesNoOtherSession) {
    std::vector<GroupConfig> groups(2);
    groups[0].name = "kept";
    groups[1].name = "removed";
    EXPECT_FALSE(
        Permissions(groups, {}).is_reduced_by(Permissions({groups[0]}, {}), local_session(0)));
}

TEST(GroupPermissions, KeyHasOnlyItsOwnRightsAndOnlyAdministratorsReadTheSettings) {
    using enum Permission;
    const Permissions permissions(list_grants(parse_config({{"groups", "kv,etcd"},
                                                            {"admins", "key:ops"},
                                                            {"kv.read", "key:web"},
                                                            {"kv.admin", "key:owner"}})),
                                  {});
    const struct {
        const char* identity;
        Permission kv, etcd, settings;
    } cases[] = {{"web", read, none, status},    {"web/2", read, none, status},
                 {"web2", none, none, none},     {"owner", admin, none, status},
                 {"ops/7", admin, admin, admin}, {"", none, none, none}};
    for (const auto& item : cases) {
        SCOPED_TRACE(item.identity);
        const net::SessionInfo session = remote_session(item.identity);
        EXPECT_EQ(permissions.permission_of(session, "kv"), item.kv);
        EXPECT_EQ(permissions.permission_of(session, "etcd"), item.etcd);
        EXPECT_EQ(permissions.permission_of(session, kSettingsGroup), item.settings);
    }
    EXPECT_EQ(permissions.permission_of(local_session(kUnlistedUid), kSettingsGroup), none);
    EXPECT_EQ(permissions.permission_of(local_session(0), kSettingsGroup), admin);
}

TEST(GroupPermissions, MapsRequestsToRequiredPermissions) {
    pb::Request permissions;
    permissions.mutable_read();
    EXPECT_EQ(required_permission(permissions), Permission::read);
    permissions.mutable_write();
    EXPECT_EQ(required_permission(permissions), Permission::write);
    permissions.mutable_move_master();
    EXPECT_EQ(required_permission(permissions), Permission::admin);
    permissions.mutable_snapshot_save();
    EXPECT_EQ(required_permission(permissions), Permission::admin);
}

}  // namespace
}  // namespace assent
