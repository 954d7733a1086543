#include "etcd/store/auth_table.h"

#include <algorithm>

#include "etcd/store/checksum.h"

namespace assent::etcd {
namespace {

// The name of the user that must exist while authentication is enabled, and of its built-in role.
constexpr std::string_view kRoot = "root";

const Status kInvalidAuthChange{Code::invalid_argument, "etcdserver: invalid auth management"};

Status make_auth_conflict(const char* problem) {
    return {Code::failed_precondition, std::string("etcdserver: ") + problem};
}

// Returns the first user or role whose name is not lower than `name`.
template <typename List> auto find_lower_bound(List& list, std::string_view name) {
    return std::partition_point(list.begin(), list.end(),
                                [name](const auto& item) { return item.name() < name; });
}

template <typename List> auto* find_by_name(List& list, std::string_view name) {
    const auto found = find_lower_bound(list, name);
    return found != list.end() && found->name() == name ? &*found : nullptr;
}

template <typename List> auto& insert_by_name(List& list, const std::string& name) {
    const auto position = find_lower_bound(list, name) - list.begin();
    auto& item = *list.Add();
    item.set_name(name);
    std::rotate(list.pointer_begin() + position, list.pointer_end() - 1, list.pointer_end());
    return item;
}

// Returns whether any element was removed.
template <typename List, typename Predicate> bool erase_matches(List& list, Predicate matches) {
    const auto end = std::remove_if(list.begin(), list.end(), matches);
    const bool has_match = end != list.end();
    list.erase(end, list.end());
    return has_match;
}

// Returns the exclusive end of a range, which is empty if the range has no end.
std::string get_exclusive_end(KeyRange range) {
    if (range.end.empty()) return std::string(range.first) + '\0';
    return range.is_unbounded() ? std::string() : std::string(range.end);
}

// Applies one change to a copy of the state.
class AuthEditor {
  public:
    explicit AuthEditor(pb::AuthState& state)
        : state_(state), users_(*state.mutable_users()), roles_(*state.mutable_roles()) {}

    Status apply(const pb::AuthChange& change) {
        using Change = pb::AuthChange;
        switch (change.kind_case()) {
            case Change::kSetEnabled: return set_enabled(change.set_enabled());
            case Change::kAddUser: return add_user(change.add_user());
            case Change::kChangePassword: return change_password(change.change_password());
            case Change::kDeleteUser: return delete_user(change.delete_user().name());
            case Change::kGrantRole: return grant_role(change.grant_role());
            case Change::kRevokeRole: return revoke_role(change.revoke_role());
            case Change::kAddRole: return add_role(change.add_role().name());
            case Change::kDeleteRole: return delete_role(change.delete_role().role());
            case Change::kGrantPermission: return grant_permission(change.grant_permission());
            case Change::kRevokePermission: return revoke_permission(change.revoke_permission());
            case Change::kReplace: return replace_state(change.replace());
            default: return kInvalidAuthChange;
        }
    }

  private:
    Status count_change() {
        state_.set_revision(state_.revision() + 1);
        return {};
    }

    bool is_protected(std::string_view name) const { return state_.is_enabled() && name == kRoot; }

    Status set_enabled(bool is_enabled) {
        if (is_enabled == state_.is_enabled()) return {};
        state_.set_is_enabled(is_enabled);
        if (!is_enabled) return count_change();
        const pb::AuthUser* root = find_by_name(users_, kRoot);
        if (!root) return make_auth_conflict("root user does not exist");
        if (!has_role(*root, kRoot)) return make_auth_conflict("root user does not have root role");
        return {};
    }

    Status add_user(const pb::AuthUser& request) {
        if (request.name().empty()) return kUserEmpty;
        if (find_by_name(users_, request.name()))
            return make_auth_conflict("user name already exists");
        insert_by_name(users_, request.name()).set_no_password(request.no_password());
        return change_password(request);
    }

    Status change_password(const pb::AuthUser& request) {
        pb::AuthUser* user = find_by_name(users_, request.name());
        if (!user) return kUserNotFound;
        const bool is_unchanged =
            user->no_password() || user->password_hash() == request.password_hash();
        if (is_unchanged && user->password_revision() != 0) return {};
        if (!user->no_password()) user->set_password_hash(request.password_hash());
        user->set_token_key(request.token_key());
        user->set_password_revision(state_.revision() + 1);
        return count_change();
    }

    Status delete_user(const std::string& name) {
        if (is_protected(name)) return kInvalidAuthChange;
        if (!find_by_name(users_, name)) return kUserNotFound;
        users_.erase(find_lower_bound(users_, name));
        return count_change();
    }

    Status grant_role(const pb::UserGrantRoleRequest& request) {
        pb::AuthUser* user = find_by_name(users_, request.user());
        if (!user) return kUserNotFound;
        if (request.role() != kRoot && !find_by_name(roles_, request.role())) return kRoleNotFound;
        if (has_role(*user, request.role())) return {};
        user->add_roles(request.role());
        std::sort(user->mutable_roles()->begin(), user->mutable_roles()->end());
        return count_change();
    }

    static bool remove_role(pb::AuthUser& user, const std::string& name) {
        return erase_matches(*user.mutable_roles(),
                             [&name](const std::string& role) { return role == name; });
    }

    Status revoke_role(const pb::UserRevokeRoleRequest& request) {
        if (is_protected(request.name()) && request.role() == kRoot) return kInvalidAuthChange;
        pb::AuthUser* user = find_by_name(users_, request.name());
        if (!user) return kUserNotFound;
        if (!remove_role(*user, request.role()))
            return make_auth_conflict("role is not granted to the user");
        return count_change();
    }

    Status replace_state(const pb::AuthState& next) {
        const auto is_misplaced = [](const auto& a, const auto& b) { return a.name() >= b.name(); };
        users_ = next.users();
        roles_ = next.roles();
        if (std::adjacent_find(users_.begin(), users_.end(), is_misplaced) != users_.end() ||
            std::adjacent_find(roles_.begin(), roles_.end(), is_misplaced) != roles_.end())
            return kInvalidAuthChange;
        for (const pb::AuthRole& role : roles_) {
            if (!std::ranges::is_sorted(role.permissions(), {}, &pb::Permission::key))
                return kInvalidAuthChange;
        }
        count_change();
        for (pb::AuthUser& user : users_) {
            if (user.name().empty() || !std::ranges::is_sorted(user.roles()))
                return kInvalidAuthChange;
            user.set_password_revision(state_.revision());
        }
        state_.set_is_enabled(false);
        return set_enabled(next.is_enabled());
    }

    Status add_role(const std::string& name) {
        if (name.empty()) return {Code::invalid_argument, "etcdserver: role name is empty"};
        if (find_by_name(roles_, name)) return make_auth_conflict("role name already exists");
        insert_by_name(roles_, name);
        return count_change();
    }

    Status delete_role(const std::string& name) {
        if (is_protected(name)) return kInvalidAuthChange;
        if (!find_by_name(roles_, name)) return kRoleNotFound;
        roles_.erase(find_lower_bound(roles_, name));
        for (pb::AuthUser& user : users_) remove_role(user, name);
        return count_change();
    }

    Status grant_permission(const pb::RoleGrantPermissionRequest& request) {
        if (!request.has_perm())
            return {Code::invalid_argument, "etcdserver: permission not given"};
        const pb::Permission& granted = request.perm();
        if (granted.key().empty() ||
            !KeyRange{granted.key(), granted.range_end()}.contains(granted.key()))
            return kInvalidAuthChange;
        pb::AuthRole* role = find_by_name(roles_, request.name());
        if (!role) return kRoleNotFound;
        auto& permissions = *role->mutable_permissions();
        // A role that was imported from etcd can have several permissions for one range.
        bool is_held = false, differs = false;
        for (const pb::Permission& held : permissions) {
            if (held.key() != granted.key() || held.range_end() != granted.range_end()) continue;
            (held.permtype() == granted.permtype() ? is_held : differs) = true;
        }
        if (is_held && !differs) return {};
        remove_permission(*role, granted.key(), granted.range_end());
        *permissions.Add() = granted;
        std::stable_sort(permissions.pointer_begin(), permissions.pointer_end(),
                         [](const auto* a, const auto* b) { return a->key() < b->key(); });
        return count_change();
    }

    static bool remove_permission(pb::AuthRole& role, std::string_view key, std::string_view end) {
        return erase_matches(*role.mutable_permissions(), [&](const pb::Permission& permission) {
            return permission.key() == key && permission.range_end() == end;
        });
    }

    Status revoke_permission(const pb::RoleRevokePermissionRequest& request) {
        pb::AuthRole* role = find_by_name(roles_, request.role());
        if (!role) return kRoleNotFound;
        if (!remove_permission(*role, request.key(), request.range_end()))
            return make_auth_conflict("permission is not granted to the role");
        return count_change();
    }

    pb::AuthState& state_;
    google::protobuf::RepeatedPtrField<pb::AuthUser>& users_;
    google::protobuf::RepeatedPtrField<pb::AuthRole>& roles_;
};

}  // namespace

bool has_role(const pb::AuthUser& user, std::string_view role) {
    return std::binary_search(user.roles().begin(), user.roles().end(), role);
}

AuthTable::AuthTable(pb::AuthState state) : state_(std::move(state)) {
    const std::string encoded = state_.SerializeAsString();
    digest_ = hash_bytes(encoded);
    size_bytes_ = encoded.size();
    // The permissions are sorted by key, so a new range can overlap only the last one.
    const auto add = [](Ranges& ranges, const pb::Permission& permission) {
        std::string end = get_exclusive_end({permission.key(), permission.range_end()});
        // An imported role can have an empty range, because etcd 3.4 accepts one.
        if (!end.empty() && end <= permission.key()) return;
        std::string* last_end = ranges.empty() ? nullptr : &ranges.rbegin()->second;
        if (!last_end || (!last_end->empty() && *last_end < permission.key())) {
            ranges.emplace(permission.key(), std::move(end));
        } else if (!last_end->empty() && (end.empty() || end > *last_end)) {
            *last_end = std::move(end);
        }
    };
    for (const pb::AuthRole& role : state_.roles()) {
        RoleRanges& ranges = ranges_by_role_[role.name()];
        for (const pb::Permission& permission : role.permissions()) {
            const pb::Permission::Type type = permission.permtype();
            const bool is_both = type == pb::Permission::READWRITE;
            if (is_both || type == pb::Permission::READ) add(ranges.readable, permission);
            if (is_both || type == pb::Permission::WRITE) add(ranges.writable, permission);
        }
    }
}

const pb::AuthUser* AuthTable::find_user(std::string_view name) const {
    return find_by_name(state_.users(), name);
}

const pb::AuthRole* AuthTable::find_role(std::string_view name) const {
    return find_by_name(state_.roles(), name);
}

Status AuthTable::check_user(const pb::Caller& caller) const {
    if (!is_enabled() || caller.is_server()) return {};
    if (caller.user().empty()) return kUserEmpty;
    const pb::AuthUser* user = find_user(caller.user());
    if (caller.password_revision() == 0) return user ? Status{} : kPermissionDenied;
    return user && user->password_revision() == caller.password_revision() ? Status{}
                                                                           : kInvalidToken;
}

Status AuthTable::check_root(const pb::Caller& caller) const {
    if (!is_enabled() || caller.is_server()) return {};
    if (Status status = check_user(caller); !status.is_ok()) return status;
    return has_role(*find_user(caller.user()), kRoot) ? Status{} : kPermissionDenied;
}

Status AuthTable::check_range(const pb::Caller& caller, KeyRange range, Access access) const {
    if (!is_enabled() || caller.is_server()) return {};
    if (Status status = check_user(caller); !status.is_ok()) return status;
    const pb::AuthUser& user = *find_user(caller.user());
    return has_role(user, kRoot) || covers(user, range, access) ? Status{} : kPermissionDenied;
}

std::optional<std::string_view> AuthTable::find_permitted_end(const pb::AuthUser& user,
                                                              std::string_view key,
                                                              Access access) const {
    std::string_view furthest = key;
    for (const std::string& role : user.roles()) {
        const auto found = ranges_by_role_.find(role);
        if (found == ranges_by_role_.end()) continue;
        const Ranges& ranges =
            access == Access::read ? found->second.readable : found->second.writable;
        const auto after = ranges.upper_bound(key);
        if (after == ranges.begin()) continue;
        const std::string_view end = std::prev(after)->second;
        if (end.empty()) return end;
        furthest = std::max(furthest, end);
    }
    return furthest == key ? std::nullopt : std::optional(furthest);
}

bool AuthTable::covers(const pb::AuthUser& user, KeyRange range, Access access) const {
    // All keys of the range before `uncovered` are covered.
    for (std::string_view uncovered = range.first;;) {
        const auto end = find_permitted_end(user, uncovered, access);
        if (!end || end->empty()) return end.has_value();
        uncovered = *end;
        if (!range.is_unbounded() && range.end <= uncovered) return true;
    }
}

Status AuthTable::make_next_state(const pb::AuthChange& change, pb::AuthState& next) const {
    next = state_;
    if (Status status = AuthEditor(next).apply(change); !status.is_ok()) return status;
    if (next.ByteSizeLong() <= kMaxBytes || change.has_set_enabled()) return {};
    return {Code::resource_exhausted,
            "assent-etcd: the users and roles would exceed 4 MiB; delete some of them"};
}

}  // namespace assent::etcd
