// Tests the permissions that a session gets from its Unix credentials or its TLS identity.
#include <grp.h>
#include <gtest/gtest.h>
#include <pwd.h>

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
    std::vector<std::string> warnings;
    GroupPermissions permissions(group, warnings);
    EXPECT_TRUE(warnings.empty()) << warnings.front();
    return permissions;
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

TEST(GroupPermissions, WarnsAboutUnknownNames) {
    GroupConfig group_config;
    group_config.read = {"no_such_user", "@no_such_group"};
    std::vector<std::string> warnings;
    const GroupPermissions permissions(group_config, warnings);
    EXPECT_EQ(warnings.size(), 2u);
    EXPECT_FALSE(permissions.has_additional_local_users());
}

TEST(GroupPermissions, FollowsChangedSettings) {
    std::vector<std::string> warnings;
    std::vector<GroupConfig> groups(2), now(2);
    groups[0].name = now[1].name = "one";
    groups[1].name = now[0].name = "two";
    groups[0].read = {"*"};
    const Permissions before(groups, warnings);
    EXPECT_EQ(before.permission_of(local_session(kUnlistedUid), "one"), Permission::read);
    EXPECT_EQ(before.highest_permission_of(local_session(kUnlistedUid)), Permission::read);
    EXPECT_TRUE(before.has_additional_local_users());
    now[0].read = now[0].write = {"*"};
    const Permissions after(now, warnings);
    EXPECT_EQ(after.permission_of(local_session(kUnlistedUid), "one"), Permission::none);
    EXPECT_EQ(after.permission_of(local_session(kUnlistedUid), "two"), Permission::write);
    EXPECT_TRUE(before.is_reduced_by(after, local_session(kUnlistedUid)))
        << "the permission was reduced in one group";
    EXPECT_FALSE(before.is_reduced_by(after, local_session(0)));
}

TEST(GroupPermissions, NewGroupAdmitsOnlyAdministratorsAndRemovalClosesNoOtherSession) {
    std::vector<std::string> warnings;
    std::vector<GroupConfig> groups(1);
    groups[0].name = "old";
    groups[0].read = {"*"};
    const Permissions original(groups, warnings);
    Permissions changed = original;
    for (const char* group : {"new", "old"}) {
        changed.reset_group(group);
        EXPECT_EQ(changed.permission_of(local_session(kUnlistedUid), group), Permission::none);
        EXPECT_EQ(changed.permission_of(local_session(0), group), Permission::admin);
    }
    EXPECT_FALSE(changed.is_reduced_by(original, local_session(0)));
}

TEST(GroupPermissions, KeyHasOnlyItsOwnRightsAndOnlyAdministratorsReadTheSettings) {
    using enum Permission;
    std::vector<std::string> warnings;
    const Permissions permissions(list_grants(parse_config({{"groups", "kv,etcd"},
                                                            {"admins", "key:ops"},
                                                            {"kv.read", "key:web"},
                                                            {"kv.admin", "key:owner"}})),
                                  warnings);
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
