#include "etcd/api/auth_service.h"

#include "common/base/base64.h"

namespace assent::etcd {
namespace {

const Status kAuthDisabled{Code::failed_precondition, "etcdserver: authentication is not enabled"};
const Status kWrongPassword{Code::invalid_argument,
                            "etcdserver: authentication failed, invalid user ID or password"};

pb::AuthUser& get_changed_user(pb::Command& command) {
    pb::AuthChange& change = *command.mutable_auth();
    return change.has_add_user() ? *change.mutable_add_user() : *change.mutable_change_password();
}

}  // namespace

void AuthService::authenticate(const CallPtr& call, std::string_view request) {
    pb::AuthenticateRequest parsed;
    if (!runner_.access().admit(*call, runner_.access().check_connection(call->peer())) ||
        !runner_.parse(*call, request, parsed))
        return;
    runner_.catch_up(call, [this, call, parsed] { check_password(call, parsed); });
}

void AuthService::check_password(const CallPtr& call, const pb::AuthenticateRequest& request) {
    const AuthTable& auth = runner_.access().auth();
    const pb::AuthUser* user = auth.find_user(request.name());
    // Unlike etcd, this issues tokens before authentication is enabled, so that streams stay valid
    // afterwards. The Go client 3.4 never sends a token unless its first login has succeeded.
    const bool is_enabled = auth.is_enabled();
    if (!is_enabled && (!user || !runner_.access().is_trusted(call->peer())))
        return call->finish(kAuthDisabled);
    // If the password changes during the check, this token is no longer valid.
    pb::AuthenticateResponse response;
    if (user) response.set_token(make_token(*user));
    passwords_.check(call, user, request.password(),
                     [this, call, response, is_enabled](bool is_correct) mutable {
                         if (!is_enabled && !is_correct) return call->finish(kAuthDisabled);
                         if (runner_.access().admit(*call, is_correct ? Status{} : kWrongPassword))
                             runner_.respond(*call, response);
                     });
}

void AuthService::start_call(const CallPtr& call, std::string_view request,
                             const pb::Caller& caller) {
    const auto parse = [&](auto* message) { return runner_.parse(*call, request, *message); };
    pb::Command command;
    *command.mutable_caller() = caller;
    pb::AuthChange& change = *command.mutable_auth();
    switch (call->method()) {
        case Method::auth_enable: change.set_set_enabled(true); break;
        case Method::auth_disable: change.set_set_enabled(false); break;
        case Method::user_add:
            if (pb::UserAddRequest user; parse(&user)) {
                change.mutable_add_user()->set_name(user.name());
                change.mutable_add_user()->set_no_password(user.options().no_password());
                set_password(call, std::move(command), user.password(), user.hashedpassword());
            }
            return;
        case Method::user_change_password:
            if (pb::UserChangePasswordRequest user; parse(&user)) {
                change.mutable_change_password()->set_name(user.name());
                set_password(call, std::move(command), user.password(), user.hashedpassword());
            }
            return;
        case Method::user_delete: parse(change.mutable_delete_user()); break;
        case Method::user_grant_role: parse(change.mutable_grant_role()); break;
        case Method::user_revoke_role: parse(change.mutable_revoke_role()); break;
        case Method::role_add: parse(change.mutable_add_role()); break;
        case Method::role_delete: parse(change.mutable_delete_role()); break;
        case Method::role_grant_permission: parse(change.mutable_grant_permission()); break;
        case Method::role_revoke_permission: parse(change.mutable_revoke_permission()); break;
        default:
            // A RoleRequest is encoded like a NameRequest, and the other requests are empty.
            if (pb::NameRequest query; parse(&query)) {
                runner_.scan_linearizably(call, [this, query](const CallPtr& reader) {
                    answer_query(*reader, query.name());
                });
            }
            return;
    }
    if (call->is_open()) runner_.write_and_respond(call, std::move(command));
}

void AuthService::set_password(const CallPtr& call, pb::Command command,
                               const std::string& password, const std::string& encoded_hash) {
    get_changed_user(command).set_token_key(make_random_key());
    const auto write = [this, call, command](const std::string& hash) {
        pb::Command complete = command;
        get_changed_user(complete).set_password_hash(hash);
        runner_.write_and_respond(call, std::move(complete));
    };
    if (get_changed_user(command).no_password()) return write("");
    if (password.empty() && !encoded_hash.empty()) {
        const std::optional<std::string> hash = decode_base64(encoded_hash);
        if (hash && is_valid_password_hash(*hash)) return write(*hash);
        runner_.access().admit(*call, {Code::invalid_argument,
                                       "assent-etcd: hashedPassword must be the base64 encoding of "
                                       "a bcrypt hash with a cost of at most 14"});
    } else if (is_hashable_password(password)) {
        if (command.auth().has_add_user()) return passwords_.hash(call, password, write);
        runner_.catch_up(call, [=, this] {
            rehash_password(call, command.auth().change_password().name(), password, write);
        });
    } else {
        runner_.access().admit(*call, {Code::invalid_argument,
                                       "assent-etcd: a password may have at most 72 bytes, none of "
                                       "which may be zero"});
    }
}

void AuthService::rehash_password(const CallPtr& call, const std::string& name,
                                  const std::string& password,
                                  const std::function<void(std::string)>& done) {
    AccessControl& access = runner_.access();
    if (!access.admit(*call, access.check_root(*call))) return;
    const pb::AuthUser* user = access.auth().find_user(name);
    const std::string hash = user ? user->password_hash() : "";
    passwords_.check(call, user, password, [=, this](bool is_unchanged) {
        if (is_unchanged) {
            done(hash);
        } else {
            passwords_.hash(call, password, done);
        }
    });
}

// A user other than root may read only its own user and roles.
void AuthService::answer_query(Call& call, const std::string& name) {
    AccessControl& access = runner_.access();
    const AuthTable& auth = access.auth();
    const Method method = call.method();
    pb::Caller caller;
    if (!access.admit(call, access.identify(call.peer(), call.token(), caller))) return;
    const pb::AuthUser* own = auth.find_user(caller.user());
    const bool is_own = own && ((method == Method::user_get && name == own->name()) ||
                                (method == Method::role_get && has_role(*own, name)));
    if (!is_own && !access.admit(call, auth.check_root(caller))) return;

    if (method == Method::auth_status) {
        pb::AuthStatusResponse response;
        response.set_enabled(auth.is_enabled());
        // etcd counts from 1.
        response.set_authrevision(auth.state().revision() + 1);
        runner_.respond(call, response);
    } else if (method == Method::user_list) {
        pb::UserListResponse response;
        for (const pb::AuthUser& user : auth.state().users()) response.add_users(user.name());
        runner_.respond(call, response);
    } else if (method == Method::role_list) {
        pb::RolesResponse response;
        for (const pb::AuthRole& role : auth.state().roles()) response.add_roles(role.name());
        runner_.respond(call, response);
    } else if (method == Method::user_get) {
        const pb::AuthUser* user = auth.find_user(name);
        if (!user) return call.finish(kUserNotFound);
        pb::RolesResponse response;
        *response.mutable_roles() = user->roles();
        runner_.respond(call, response);
    } else {
        const pb::AuthRole* role = auth.find_role(name);
        if (!role) return call.finish(kRoleNotFound);
        pb::RoleGetResponse response;
        *response.mutable_perm() = role->permissions();
        runner_.respond(call, response);
    }
}

}  // namespace assent::etcd
