#include "daemon/assentd/client_service.h"

#include <assent/causes.h>
#include <fcntl.h>
#include <fmt/ranges.h>

#include <cstring>

#include "common/base/clock.h"
#include "common/base/descriptors.h"
#include "common/base/log.h"
#include "common/base/users.h"
#include "common/base/version.h"
#include "common/codec/cpg_name.h"
#include "common/net/token_key.h"
#include "common/settings/document.h"
#include "common/settings/keys.h"
#include "daemon/assentd/arbiter_connections.h"
#include "daemon/assentd/memfd_progress_page.h"
#include "daemon/assentd/processes.h"
#include "daemon/group/messages.h"

namespace assent {
namespace {

// Returns the permission that a request needs. The user of a group's application may move the
// master, as etcd's MoveLeader call requires. Only that user and administrators may join as the
// application.
Permission select_permission(const net::SessionInfo& session, LocalGroup& group,
                             const pb::Request& request) {
    if (request.has_move_master() || request.join().member().is_application()) {
        const bool is_application = session.local && group.application_user() == session.uid;
        return is_application ? Permission::write : Permission::admin;
    }
    return group->reveals_secrets(request) ? Permission::admin : required_permission(request);
}

pb::Reply refuse_locked_out_client() {
    return make_refusal(pb::BUSY, ASSENT_CAUSE_SETTINGS_NOT_CURRENT, kOutdatedPermissions);
}

template <typename Reply> void copy_refusal(const pb::Reply& refusal, Reply& reply) {
    reply.set_code(refusal.code());
    reply.set_cause(refusal.cause());
    reply.set_reason(refusal.reason());
}

net::ClientServerOptions make_server_options(const std::string& socket) {
    net::ClientServerOptions options;
    options.path = socket;
    options.quotas = net::QuotaLimits::for_descriptor_limit(raise_descriptor_limit());
    return options;
}

// Returns the parts of the settings that the programs need.
pb::ClusterSettings select_program_settings(const NodeSettings& all) {
    pb::ClusterSettings part;
    part.set_version(all.document.version());
    Section values = settings::get_values(all.document);
    std::erase_if(values, [](const auto& item) {
        return settings::find_setting(item.first)->program() == "assentd";
    });
    settings::set_values(part, values);
    const auto gateway_keys = settings::Values(values).list("assent-gateway.keys");
    for (pb::ClientKey key : all.document.keys()) {
        key.set_secret(net::digest_secret(key.secret()));
        if (std::ranges::contains(gateway_keys, key.name())) *part.add_keys() = std::move(key);
    }
    return part;
}

Result<void> check_request_format(const LocalGroup& group, const pb::Request& request) {
    if (request.format() == pb::Request::KEY_VALUE &&
        group.application() == ApplicationKind::subscribers) {
        return Error{fmt::format("group '{}' has subscribers instead of keys. Use 'assentctl send'",
                                 request.group())};
    }
    if ((request.format() == pb::Request::MESSAGE || request.join().member().has_own_format()) &&
        group.application() == ApplicationKind::kv) {
        return Error{
            fmt::format("group '{}' is a key-value store, and carries no messages. Select a "
                        "group that was added with 'application=subscribers'",
                        request.group())};
    }
    return {};
}

Fd open_member_locks(const std::filesystem::path& directory, const std::string& group) {
    return Fd(::open((directory / (group + ".members")).c_str(),
                     O_RDONLY | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600));
}

struct flock describe_member_lock(short type, uint64_t number) {
    struct flock lock {};
    lock.l_type = type;
    lock.l_start = off_t(number);
    lock.l_len = 1;
    return lock;
}

}  // namespace

ClientService::ClientService(Loop& loop, const std::string& socket, SettingsKeeper& keeper,
                             GroupSet& groups, Hooks hooks)
    : loop_(loop), keeper_(keeper), groups_(groups), hooks_(std::move(hooks)),
      server_(loop, make_server_options(socket), make_handlers()),
      run_directory_(std::filesystem::path(socket).parent_path()) {}

// ---- Keys and permissions

void ClientService::apply_settings() {
    std::optional<std::vector<net::TlsKey>> keys;
    if (keeper_.config().client_tls && keeper_.config().client_port) {
        keys.emplace();
        for (const pb::ClientKey& key : keeper_.settings().document.keys())
            keys->push_back({settings::format_identity(key), key.secret()});
    }
    server_.set_keys(keys);
    if (!keeper_.accepts_keys() || !keeper_.config().client_port)
        server_.close_if([](const auto& session) { return !session.local; }, pb::BUSY,
                         "this node no longer accepts remote clients");
    const auto previous = std::exchange(granted_, list_grants(keeper_.config()));
    if (previous != granted_) apply_permissions();
    follow_accounts();
    // A reload may follow the creation of a user.
    user_lookup_.start_round();
}

// The user of a group's application is exempt in that group, because it has all of the data anyway,
// and because the other nodes depend on its writes, such as the expiry of leases.
bool ClientService::is_locked_out(const net::SessionInfo& session, const std::string& group) const {
    if (!keeper_.has_outdated_permissions()) return false;
    if (!session.local) return true;
    if (session.uid == 0 || session.uid == ::geteuid()) return false;
    const LocalGroup* local_group = groups_.find(group);
    return local_group ? local_group->application_user() != session.uid : !session.trusted;
}

void ClientService::review_permissions(const pb::Hosts& hosts) {
    keeper_.review_permissions(hosts);
    if (!keeper_.has_outdated_permissions()) return;
    const auto is_refused = [this](const net::SessionInfo& session) {
        for (auto& [name, group] : groups_)
            if (group->sessions().contains(session.id) && is_locked_out(session, name)) return true;
        return !session.local;
    };
    server_.close_if(is_refused, pb::BUSY, kOutdatedPermissions, ASSENT_CAUSE_SETTINGS_NOT_CURRENT);
}

// A package may create a user later.
void ClientService::follow_accounts() {
    const bool has_new_users = users_watch_.take_change();
    if (unix_groups_watch_.take_change() || has_new_users) apply_permissions();
}

void ClientService::apply_permissions() {
    std::set<std::string> names = list_unix_names(granted_);
    const UnixIds ids = user_lookup_.resolve(names);
    const Permissions previous = std::exchange(permissions_, Permissions(granted_, ids));
    groups_.set_user_ids(ids);
    for (auto& [name, group] : groups_)
        if (const auto user = group->application_user()) server_.trust(*user);
    if (!user_lookup_.has_pending_names()) {
        std::erase_if(names, [&ids](const std::string& name) { return ids.contains(name); });
        for (const std::string& name : names)
            if (!unknown_names_.contains(name))
                ASSENT_WARNING("configuration: {}", describe_unknown_name(name));
        if (names.empty() && !unknown_names_.empty())
            ASSENT_NOTICE(
                "all users and Unix groups in the permission settings now exist on this host");
        unknown_names_ = std::move(names);
    }
    server_.set_world_accessible(permissions_.has_additional_local_users() ||
                                 user_lookup_.has_pending_names());
    // Close the sessions that lost a permission, so that long-running operations such as
    // watches end too. Sessions of attached applications are exempt, because they need no
    // permission.
    server_.close_if(
        [&](const auto& session) {
            return !applications_.contains(session.id) &&
                   previous.is_reduced_by(permissions_, session);
        },
        pb::NOT_PERMITTED,
        "the client's permissions were reduced by a change to the settings or to the user "
        "accounts on this host");
}

// A client retries if the permission may be about to take effect.
pb::Reply ClientService::refuse_access(const net::SessionInfo& session,
                                       const std::string& reason) const {
    if (!session.local || !user_lookup_.has_pending_names())
        return make_refusal(pb::NOT_PERMITTED, ASSENT_CAUSE_NOT_PERMITTED, reason);
    return make_refusal(
        pb::BUSY, ASSENT_CAUSE_SETTINGS_NOT_CURRENT,
        "this host's directory service has not resolved all users of the settings yet, and " +
            reason);
}

pb::Reply ClientService::refuse_permission(const net::SessionInfo& session, Permission needed,
                                           const std::string& group) const {
    return refuse_access(session, describe_missing_permission(session, needed, group));
}

// ---- Sessions

net::ClientServer::Handlers ClientService::make_handlers() {
    net::ClientServer::Handlers handlers;
    handlers.on_hello = std::bind_front(&ClientService::on_hello, this);
    handlers.on_request = std::bind_front(&ClientService::on_request, this);
    handlers.on_closed = std::bind_front(&ClientService::on_closed, this);
    handlers.on_attach = std::bind_front(&ClientService::on_attach, this);
    handlers.on_attached = [this](net::SessionId session) {
        applications_.at(session)->handle_attached(session);
    };
    handlers.on_application = [this](net::SessionId session, const pb::FromApplication& message) {
        const auto found = applications_.find(session);
        if (found != applications_.end())
            found->second->handle_application_message(session, message);
    };
    // Only one group recognizes the frame, because request IDs are unique within a session.
    handlers.on_continuation = [this](net::SessionId session, const pb::ClientFrame& frame) {
        for (auto& [name, group] : groups_) (*group)->on_request_frame(session, frame);
    };
    handlers.is_urgent = [this](const pb::Request& request) {
        LocalGroup* group = groups_.find(request.group());
        return group && (*group)->is_renewal(request);
    };
    return handlers;
}

std::string ClientService::explain_closed_group(const std::string& name) const {
    return hooks_.get_node() ? groups_.explain_closed_group(name) : hooks_.explain_startup_delay();
}

pb::Reply ClientService::reject_unknown_group(const std::string& name) const {
    // Clients treat an unknown group as a permanent error, but a node that has lost its disk or has
    // been offline may lack groups. The default group is exempt, because assentctl relies on its
    // rejection to select another group, also during an outage.
    LocalGroup* settings = groups_.find(kSettingsGroup);
    const bool awaits_copy =
        keeper_.settings().is_provisional && (!settings || (*settings)->cluster());
    if (awaits_copy || (!keeper_.is_current() && name != "kv"))
        return make_refusal(pb::BUSY, ASSENT_CAUSE_SETTINGS_NOT_CURRENT,
                            fmt::format("this node does not know the group '{}', but has not "
                                        "received the cluster's current settings yet. Check the "
                                        "name, and run 'assentctl status'",
                                        name));
    pb::Reply reply = make_refusal(pb::BAD_REQUEST, ASSENT_CAUSE_UNKNOWN_GROUP, "");
    for (const GroupConfig& group : keeper_.config().groups) reply.add_available_groups(group.name);
    reply.set_reason(fmt::format(
        "unknown group '{}' (available: {}). Check the name, or see 'assentctl group add'", name,
        fmt::join(reply.available_groups(), ", ")));
    return reply;
}

void ClientService::on_hello(const net::SessionInfo& session, const pb::Hello& hello,
                             pb::HelloReply& reply) {
    reply.set_version(software_version());
    // A local program needs a session without a group to learn that it must refuse its own clients.
    if (is_locked_out(session, hello.group()) && !(session.local && hello.group().empty()))
        return copy_refusal(refuse_locked_out_client(), reply);
    if (!session.local && !keeper_.accepts_keys())
        return copy_refusal(
            make_refusal(pb::BUSY, ASSENT_CAUSE_SETTINGS_NOT_CURRENT,
                         "this node accepts no remote clients until a quorum has confirmed its "
                         "keys. Use another node, or run 'assentctl key trust-local' on this node, "
                         "which can enable revoked keys again"),
            reply);
    reply.set_node(hooks_.get_node().value);
    // Accept the session anyway. Each of its requests is then rejected with this reason.
    if (const std::string delay = explain_closed_group(hello.group()); !delay.empty())
        return reply.set_reason(delay);
    if (permissions_.highest_permission_of(session) == Permission::none) {
        const std::string reason = fmt::format(
            "{} has no permission in any group. Grant access with the 'status', 'read', 'write' or "
            "'admin' setting; see assent.conf(5)",
            session.peer_description);
        return copy_refusal(keeper_.settings().is_provisional
                                ? make_refusal(pb::BUSY, ASSENT_CAUSE_SETTINGS_NOT_CURRENT, reason)
                                : refuse_access(session, reason),
                            reply);
    }
    if (session.local) {
        reply.set_boot(current_boot().id);
        reply.set_pid_namespace(current_boot().pid_namespace);
        reply.set_pid(uint32_t(session.pid));
    }
    for (const GroupConfig& group : keeper_.config().groups) reply.add_groups(group.name);
    if (hello.group().empty()) return;
    LocalGroup* local_group = groups_.find(hello.group());
    if (!local_group) return copy_refusal(reject_unknown_group(hello.group()), reply);
    local_group->sessions().insert(session.id);
    reply.set_cluster_high((*local_group)->cluster().high);
    reply.set_cluster_low((*local_group)->cluster().low);
    ClientId id = (*local_group)->create_client_id();
    reply.mutable_client()->set_creation_index(id.creation_index.value);
    reply.mutable_client()->set_random(id.random);
}

void ClientService::on_request(const net::SessionInfo& session, pb::Request&& request) {
    const std::string& name = request.group();
    LocalGroup* local_group = groups_.find(name);
    std::optional<pb::Reply> reply;
    if (request.has_settings()) {
        reply = answer_settings_request(session, request.settings().trusts_local_copy());
    } else if (is_locked_out(session, name)) {
        reply = refuse_locked_out_client();
    } else if (std::max(request.cpg_members().cpg_name().size(),
                        request.join().member().cpg_name().size()) > wire::kMaxCpgNameBytes) {
        reply = make_refusal(pb::BAD_REQUEST, ASSENT_CAUSE_BAD_REQUEST,
                             "the name of the CPG group exceeds 128 bytes");
    } else if (request.has_cpg_members() && hooks_.get_node()) {
        reply = list_cpg_members(session, request.cpg_members().cpg_name());
    } else if (const std::string delay = local_group ? "" : explain_closed_group(name);
               !delay.empty()) {
        reply = make_refusal(hooks_.get_node() ? pb::BUSY : pb::NO_MAJORITY,
                             ASSENT_CAUSE_GROUP_NOT_OPEN, delay);
    } else if ((reply = answer_host_request(session, request))) {
    } else if (!local_group) {
        reply = reject_unknown_group(name);
    } else if (const Permission needed = select_permission(session, *local_group, request);
               permissions_.permission_of(session, name) < needed) {
        reply = refuse_permission(session, needed, name);
    } else if (name == kSettingsGroup &&
               (request.has_restore() || request.has_snapshot_restore())) {
        reply =
            make_refusal(pb::BAD_REQUEST, ASSENT_CAUSE_BAD_REQUEST,
                         "the settings can be restored only into a new cluster, because revoked "
                         "keys would return. See 'assentctl cluster create --backup'");
    } else if (request.has_restore() &&
               settings::has_left(keeper_.settings().document, hooks_.get_node().value)) {
        reply = make_refusal(pb::NOT_PERMITTED, ASSENT_CAUSE_REMOVED_FROM_NODELIST,
                             "this host was removed from the cluster, whose arbiters a restore "
                             "would disable. Run the command on a node, or first run 'assentctl "
                             "cluster leave' and 'assentctl cluster create' here");
    } else if (const pb::GroupMember& member = request.join().member();
               request.has_join() && !session.local &&
               (member.is_subscriber() || !member.needs_keepalives())) {
        reply = make_refusal(pb::BAD_REQUEST, ASSENT_CAUSE_BAD_REQUEST,
                             "a remote client cannot subscribe, and must send keepalives. Connect "
                             "to the Unix socket of a node instead");
    } else if (const auto format = check_request_format(*local_group, request); !format) {
        reply = make_refusal(pb::BAD_REQUEST, ASSENT_CAUSE_BAD_REQUEST, format.error());
    } else if (request.recover().follows_other_node()) {
        reply = follow_recovery(*local_group, request.recover().cluster_id());
    } else {
        // Every node that takes part in a recovery first receives the request for its plan.
        if (name == kSettingsGroup && (request.has_recover() || request.has_accept_loss()))
            keeper_.expect_loss();
        if (request.recover().force() &&
            permissions_.permission_of(session, kSettingsGroup) == Permission::admin)
            hooks_.on_recovery();
        local_group->sessions().insert(session.id);
        if (request.has_caller())
            *request.mutable_caller() = identify_caller(session, *local_group);
        if (request.stamp() || request.member() || request.has_join() ||
            local_group->application() == ApplicationKind::subscribers)
            request.set_pid(session.reported_pid);
        return (*local_group)->on_request(session.id, std::move(request));
    }
    reply->set_id(request.id());
    server_.reply(session.id, *reply);
}

std::optional<pb::Reply> ClientService::answer_host_request(const net::SessionInfo& session,
                                                            const pb::Request& request) {
    pb::Reply reply;
    const std::string& quorum_group = keeper_.config().quorum_group;
    if (request.has_participants() && request.group().empty()) {
        if (permissions_.highest_permission_of(session) < Permission::status)
            return refuse_permission(session, Permission::status, quorum_group);
        pb::Hosts hosts = hooks_.list_hosts();
        const bool is_admin =
            permissions_.permission_of(session, kSettingsGroup) == Permission::admin;
        const auto redact = [&](pb::Host& host) {
            if (pb::HostState state; !is_admin && state.ParseFromString(host.state())) {
                state.clear_key_sessions();
                host.set_state(state.SerializeAsString());
            }
            for (pb::GroupReport& report : *host.mutable_groups()) {
                if (!groups_.find(report.group()) ||
                    permissions_.permission_of(session, report.group()) < Permission::status)
                    report.Clear();
            }
        };
        std::ranges::for_each(*hosts.mutable_hosts(), redact);
        std::ranges::for_each(*hosts.mutable_lost_hosts(), redact);
        reply.set_result(hosts.SerializeAsString());
    } else if (request.has_sessions()) {
        if (permissions_.highest_permission_of(session) < Permission::admin)
            return refuse_permission(session, Permission::admin, quorum_group);
        reply.set_json(describe_sessions());
    } else if (request.has_arbiter_key()) {
        // The key protects the records of all groups.
        if (permissions_.permission_of(session, kSettingsGroup) < Permission::admin)
            return refuse_permission(session, Permission::admin, kSettingsGroup);
        if (LocalGroup* group = groups_.find(quorum_group))
            reply.set_result(arbiter_key_line((*group)->arbiter_key()));
        if (reply.result().empty())
            return make_refusal(pb::BUSY, ASSENT_CAUSE_BUSY,
                                fmt::format("group {} has no arbiter key yet. The key will be "
                                            "created as soon as the cluster has a master",
                                            quorum_group));
    } else {
        return std::nullopt;
    }
    return reply;
}

std::string ClientService::describe_sessions() const {
    // Only the oldest sessions are listed, because the reply must fit into one frame.
    constexpr size_t kMaxListedSessions = 2'000;
    const int64_t now_us = raw_now_us();
    const auto seconds_since = [now_us](int64_t us) { return uint64_t((now_us - us) / 1'000'000); };
    status::Sessions out;
    std::map<std::string, size_t> by_key;
    for (const net::SessionInfo* session : server_.established_sessions()) {
        ++by_key[session->identity];
        if (++out.count > kMaxListedSessions) continue;
        status::Sessions::Session& row = out.sessions.emplace_back();
        row.from = session->identity.empty() ? session->peer_description : session->address;
        row.key = session->identity;
        row.program = session->program;
        for (const auto& [group, permission] : permissions_.permissions_by_group(*session))
            row.permissions[group] = permission_name(permission);
        if (applications_.contains(session->id))
            row.application_of = (*applications_.at(session->id))->name();
        row.age_s = seconds_since(session->accepted_at_us);
    }
    for (const auto& [identity, use] : server_.key_uses()) {
        out.keys.push_back({identity, by_key[identity], {}, use.at_us ? use.address : ""});
        if (use.at_us) out.keys.back().last_connected_s = seconds_since(use.at_us);
    }
    return to_json(out);
}

pb::Reply ClientService::answer_settings_request(const net::SessionInfo& session,
                                                 bool trusts_local_copy) {
    const NodeSettings& all = keeper_.settings();
    const Permission permission = permissions_.permission_of(session, kSettingsGroup);
    const Permission needed =
        trusts_local_copy || !session.local ? Permission::admin : Permission::status;
    if (permission < needed) return refuse_permission(session, needed, kSettingsGroup);
    const GroupConfig* config =
        all.config.find_group(settings::Values(all.values).text("assent-etcd.group"));
    const bool is_etcd_user = config && groups_.find_application_user(config->name) == session.uid;
    pb::LocalSettings local;
    pb::Reply reply;
    if (is_locked_out(session, kSettingsGroup)) {
        if (trusts_local_copy) return refuse_locked_out_client();
        if (is_etcd_user) *local.mutable_settings() = select_program_settings(all);
        local.set_is_provisional(!is_etcd_user);
        local.set_has_outdated_permissions(true);
        reply.set_result(local.SerializeAsString());
        return reply;
    }
    if (trusts_local_copy && !keeper_.trust_local_copy())
        return make_refusal(pb::NO_MAJORITY, ASSENT_CAUSE_SETTINGS_NOT_CURRENT,
                            "this node has no copy of the settings. Start the other nodes");
    *local.mutable_settings() =
        permission == Permission::admin ? all.document : select_program_settings(all);
    local.set_is_current(keeper_.is_current());
    local.set_accepts_keys(keeper_.accepts_keys());
    local.set_is_provisional(all.is_provisional);
    local.set_node(hooks_.get_node().value);
    local.set_has_secrets(permission == Permission::admin);
    local.set_has_outdated_permissions(keeper_.has_outdated_permissions());
    reply.set_result(local.SerializeAsString());
    return reply;
}

pb::Reply ClientService::list_cpg_members(const net::SessionInfo& session,
                                          const std::string& cpg_name) {
    const std::string selected = cpg_name.empty() ? "" : wire::map_cpg_name(cpg_name);
    std::vector<pb::GroupMember> rows;
    for (const GroupConfig& group : keeper_.config().groups) {
        if (group.application == ApplicationKind::kv ||
            (!selected.empty() && group.name != selected))
            continue;
        if (is_locked_out(session, group.name)) return refuse_locked_out_client();
        if (permissions_.permission_of(session, group.name) < Permission::read) {
            if (selected.empty()) continue;
            return refuse_permission(session, Permission::read, group.name);
        }
        LocalGroup* local_group = groups_.find(group.name);
        if (!local_group)
            return make_refusal(pb::BUSY, ASSENT_CAUSE_GROUP_NOT_OPEN,
                                explain_closed_group(group.name));
        std::ranges::move((*local_group)->member_service().list_cpg_members(cpg_name),
                          std::back_inserter(rows));
    }
    std::ranges::sort(rows, {}, [](const pb::GroupMember& row) {
        return std::tuple(std::string_view(row.cpg_name()), row.node(), row.pid());
    });
    pb::MemberTable table;
    table.mutable_members()->Add(rows.begin(), rows.end());
    pb::Reply reply;
    reply.set_result(table.SerializeAsString());
    return reply;
}

pb::Reply ClientService::follow_recovery(LocalGroup& group, const std::string& cluster_id) {
    if (cluster_id != format_cluster_id(group->cluster()) || group->replica().master())
        return make_refusal(pb::CANCELLED, ASSENT_CAUSE_CANCELLED,
                            "the group has a master or another history by now");
    loop_.defer([this, name = group->name()] {
        groups_.reset(name, "another node has recovered the group");
    });
    return {};
}

pb::Caller ClientService::identify_caller(const net::SessionInfo& session, LocalGroup& group) {
    const auto [principal, is_new] = principals_.try_emplace(session.id, "anonymous");
    if (is_new && session.local) principal->second = make_user_principal(session.uid);
    if (is_new && !session.identity.empty())
        principal->second = "key:" + net::get_principal(session.identity);
    pb::Caller caller;
    caller.set_principal(principal->second);
    caller.set_is_privileged(permissions_.permission_of(session, group->name()) >=
                                 Permission::admin ||
                             (session.local && group.application_user() == session.uid));
    return caller;
}

void ClientService::on_attach(const net::SessionInfo& session, const pb::Attach& attach,
                              pb::AttachReply& reply) {
    if (const std::string delay = explain_closed_group(attach.group()); !delay.empty()) {
        if (session.local) groups_.record_attach(session.uid, attach);
        return copy_refusal(make_refusal(pb::BUSY, ASSENT_CAUSE_GROUP_NOT_OPEN, delay), reply);
    }
    LocalGroup* local_group = groups_.find(attach.group());
    if (!local_group) {
        copy_refusal(reject_unknown_group(attach.group()), reply);
        if (reply.code() != pb::BUSY) reply.set_code(pb::BAD_CONFIGURATION);
        return;
    }
    const Result<void> permitted = local_group->check_application_user(session.uid);
    if (!permitted && !local_group->application_user() && user_lookup_.has_pending_names())
        return copy_refusal(refuse_access(session, permitted.error()), reply);
    local_group->handle_attach({session.id, session.pid,
                                session.program + ", " + session.peer_description,
                                permitted ? "" : permitted.error()},
                               attach, reply);
    if (reply.code() == pb::BAD_CONFIGURATION) reply.set_cause(ASSENT_CAUSE_INVALID_STORE);
    if (reply.code() != pb::DONE) return;
    applications_[session.id] = local_group;
    local_group->sessions().insert(session.id);
}

std::unique_ptr<ports::ProgressPage> ClientService::share_progress_page(uint64_t session) {
    try {
        auto page = std::make_unique<MemfdProgressPage>();
        server_.send_descriptor(session, page->take_descriptor());
        return page;
    } catch (const Failure& failure) {
        ASSENT_WARNING(
            "cannot create a progress page for an application: {}. If the application crashes, the "
            "status cannot name the step; restart the application to try again",
            failure.what());
        return nullptr;
    }
}

// The lock belongs to the open file description, so it moves to the client with the descriptor.
// Unlike a process ID, it also reveals an exec, and works across PID namespaces. See fcntl(2).
Result<void> ClientService::share_member_lock(uint64_t session, const std::string& group,
                                              uint64_t number) {
    if (sessions_with_lock_.contains(session)) return {};
    Fd file = open_member_locks(run_directory_, group);
    struct flock lock = describe_member_lock(F_RDLCK, number);
    if (!file || ::fcntl(file.get(), F_OFD_SETLK, &lock) != 0)
        return Error{fmt::format("assentd cannot lock a file in {}: {}", run_directory_.string(),
                                 std::strerror(errno))};
    sessions_with_lock_.insert(session);
    server_.send_descriptor(session, std::move(file));
    return {};
}

bool ClientService::is_member_lock_held(const std::string& group, uint64_t number) const {
    const Fd file = open_member_locks(run_directory_, group);
    struct flock lock = describe_member_lock(F_WRLCK, number);
    return ::fcntl(file.get(), F_OFD_GETLK, &lock) != 0 || lock.l_type != F_UNLCK;
}

void ClientService::on_closed(net::SessionId session) {
    sessions_with_lock_.erase(session);
    applications_.erase(session);
    principals_.erase(session);
    for (auto& [name, group] : groups_) {
        group->sessions().erase(session);
        group->handle_session_closed(session);
    }
}

}  // namespace assent
