// Handles requests from clients and attached applications. Each request is checked against the
// session's permissions, and is then either handled here or passed to its group.
#include <fmt/format.h>

#include "base/log.h"
#include "base/users.h"
#include "base/version.h"
#include "programs/assentd/daemon.h"
#include "programs/assentd/memfd_lease_page.h"
#include "programs/assentd/memfd_progress_page.h"
#include "programs/assentd/processes.h"
#include "programs/assentd/sessions.h"
#include "status/causes.h"

namespace assent {

// Returns the permission that a request needs. The user of a group's application may move the
// master, because the application can already attract it with assent_prefer_master().
static Permission select_permission(const net::SessionInfo& session, HostedGroup& group,
                                    const pb::Request& request) {
    if (request.has_move_master() && session.local && group.application_user() == session.uid)
        return Permission::write;
    return group->reveals_secrets(request) ? Permission::admin : required_permission(request);
}

namespace {

// For this long after startup, a missing connection to corosync is not reported as a problem.
constexpr int64_t kStartupGraceUs = 5'000'000;

}  // namespace

net::ClientServer::Handlers Daemon::make_client_handlers() {
    net::ClientServer::Handlers handlers;
    handlers.on_hello = [this](const auto& session, const auto& hello, auto& reply) {
        on_hello(session, hello, reply);
    };
    handlers.on_request = [this](const auto& session, pb::Request&& message) {
        on_request(session, std::move(message));
    };
    handlers.on_closed = [this](net::SessionId session) { on_closed(session); };
    handlers.on_attach = [this](const auto& session, const pb::Attach& attach,
                                pb::AttachReply& reply) { on_attach(session, attach, reply); };
    handlers.on_attached = [this](net::SessionId session) {
        applications_.at(session)->handle_attached(session);
    };
    handlers.on_application = [this](net::SessionId session, const pb::FromApplication& message) {
        const auto found = applications_.find(session);
        if (found != applications_.end())
            found->second->handle_application_message(session, message);
    };
    handlers.on_continuation = [this](net::SessionId session, const pb::ClientFrame& frame) {
        on_continuation(session, frame);
    };
    handlers.is_urgent = [this](const pb::Request& request) {
        HostedGroup* group = find_group(request.group());
        return group && (*group)->is_renewal(request);
    };
    return handlers;
}

std::string Daemon::describe_unknown_group(const std::string& name) const {
    std::string available;
    for (const auto& [group, unused] : groups_)
        available += (available.empty() ? "" : ", ") + group;
    return fmt::format(
        "unknown group '{}' (available: {}). Check the name, or see 'groups' in assent.conf(5)",
        name, available);
}

std::string Daemon::describe_startup_delay() const {
    if (failure_) return fmt::format("assentd cannot start on this node: {}", failure_->what());
    if (std::string problem = config_problem(); !problem.empty()) return problem;
    if (!corosync_error_.empty())
        return fmt::format(
            "assentd cannot reach corosync on this host ({}). Run 'systemctl start corosync'. If "
            "corosync is running, check its log and assentd's log",
            corosync_error_);
    if (raw_now_us() - started_at_us_ < kStartupGraceUs)
        return "assentd has just started and is connecting to corosync; try again";
    return "corosync on this host is not responding. Check its log and restart it";
}

void Daemon::on_hello(const net::SessionInfo& session, const pb::Hello& hello,
                      pb::HelloReply& reply) {
    reply.set_version(software_version());
    // Accept the session anyway. Each of its requests is then rejected with this reason.
    if (const std::string delay = explain_closed_group(hello.group()); !delay.empty()) {
        reply.set_cause(ASSENT_CAUSE_GROUP_NOT_OPEN);
        reply.set_reason(delay);
        return;
    }
    if (permissions_.highest_permission_of(session) == Permission::none) {
        reply.set_code(pb::NOT_PERMITTED);
        reply.set_reason(
            fmt::format("{} has no permission in any group. Grant access with the 'status', "
                        "'read', 'write' or 'admin' setting; see assent.conf(5)",
                        session.peer_description));
        return;
    }
    reply.set_node(cluster_->local.value);
    if (session.local) {
        reply.set_boot(current_boot().id);
        reply.set_pid_namespace(current_boot().pid_namespace);
        reply.set_pid(uint32_t(session.pid));
    }
    for (const GroupConfig& group : config_->groups) reply.add_groups(group.name);
    if (hello.group().empty()) return;
    HostedGroup* hosted = find_group(hello.group());
    if (!hosted) {
        reply.set_code(pb::BAD_REQUEST);
        reply.set_cause(ASSENT_CAUSE_UNKNOWN_GROUP);
        reply.set_reason(describe_unknown_group(hello.group()));
        return;
    }
    hosted->sessions().insert(session.id);
    reply.set_cluster_high((*hosted)->cluster().high);
    reply.set_cluster_low((*hosted)->cluster().low);
    ClientId id = (*hosted)->create_client_id();
    reply.mutable_client()->set_creation_index(id.created_at.value);
    reply.mutable_client()->set_random(id.random);
}

void Daemon::on_request(const net::SessionInfo& session, pb::Request&& request) {
    if (const std::string delay = explain_closed_group(request.group()); !delay.empty())
        return reject_request(session.id, request, groups_open_ ? pb::BUSY : pb::NO_MAJORITY, delay,
                              ASSENT_CAUSE_GROUP_NOT_OPEN);
    if (request.has_members() && request.group().empty()) {
        if (permissions_.highest_permission_of(session) >= Permission::status)
            return handle_hosts_request(session, request);
        return reject_request(session.id, request, pb::NOT_PERMITTED,
                              fmt::format("{} has no permission in any group on this node",
                                          session.peer_description));
    }
    if (request.has_sessions()) return handle_sessions_request(session, request);
    if (request.has_arbiter_key()) return handle_arbiter_key_request(session, request);
    HostedGroup* hosted = find_group(request.group());
    if (!hosted) {
        reject_request(session.id, request, pb::BAD_REQUEST,
                       describe_unknown_group(request.group()), ASSENT_CAUSE_UNKNOWN_GROUP);
    } else if (const Permission needed = select_permission(session, *hosted, request);
               permissions_.permission_of(session, request.group()) < needed) {
        reject_request(session.id, request, pb::NOT_PERMITTED,
                       describe_missing_permission(session, needed, request.group()));
    } else {
        hosted->sessions().insert(session.id);
        if (request.has_caller()) *request.mutable_caller() = identify_caller(session, *hosted);
        (*hosted)->on_request(session.id, std::move(request));
    }
}

pb::Caller Daemon::identify_caller(const net::SessionInfo& session, HostedGroup& group) {
    const auto [principal, is_new] = principals_.try_emplace(session.id, "anonymous");
    if (is_new && session.local) principal->second = make_user_principal(session.uid);
    if (is_new && !session.identity.empty()) principal->second = "key:" + session.identity;
    pb::Caller caller;
    caller.set_principal(principal->second);
    caller.set_is_privileged(permissions_.permission_of(session, group->name()) >=
                                 Permission::admin ||
                             (session.local && group.application_user() == session.uid));
    return caller;
}

void Daemon::handle_arbiter_key_request(const net::SessionInfo& session,
                                        const pb::Request& request) {
    const std::string& group = config_->quorum_group;
    if (permissions_.permission_of(session, group) < Permission::admin)
        return reject_request(session.id, request, pb::NOT_PERMITTED,
                              describe_missing_permission(session, Permission::admin, group));
    if (!find_group(group))
        return reject_request(session.id, request, pb::BUSY, explain_closed_group(group),
                              ASSENT_CAUSE_GROUP_NOT_OPEN);
    pb::Reply reply;
    reply.set_id(request.id());
    reply.set_result(arbiter_key_line((*find_group(group))->arbiter_key()));
    if (reply.result().empty()) {
        reply.set_code(pb::BUSY);
        reply.set_reason(
            fmt::format("group {} has no arbiter key yet. The key will be created as soon as the "
                        "cluster has a master",
                        group));
    }
    server_->reply(session.id, reply);
}

void Daemon::handle_sessions_request(const net::SessionInfo& session, const pb::Request& request) {
    if (permissions_.highest_permission_of(session) < Permission::admin)
        return reject_request(session.id, request, pb::NOT_PERMITTED,
                              describe_missing_permission(session, Permission::admin,
                                                          config_->quorum_group));
    std::map<net::SessionId, std::string> applications;
    for (const auto& [id, group] : applications_) applications[id] = (*group)->name();
    pb::Reply reply;
    reply.set_id(request.id());
    reply.set_json(sessions_json(*server_, permissions_, applications, raw_now_us()));
    server_->reply(session.id, reply);
}

// Replies with the host reports, omitting the groups in which the session has no permission.
void Daemon::handle_hosts_request(const net::SessionInfo& session, const pb::Request& request) {
    // A client that has just changed the files waits until all reports equal this host's report.
    if (host_reports_->is_outdated()) report_groups();
    pb::Hosts hosts = host_reports_->current_reports();
    for (pb::Host& host : *hosts.mutable_hosts()) {
        for (pb::GroupReport& report : *host.mutable_groups()) {
            if (!find_group(report.group()) ||
                permissions_.permission_of(session, report.group()) < Permission::status)
                report.Clear();
        }
    }
    pb::Reply reply;
    reply.set_id(request.id());
    reply.set_result(hosts.SerializeAsString());
    server_->reply(session.id, reply);
    server_->flush();
}

// The frame is passed to every group. Only one of them recognizes it, because request IDs are
// unique within a session.
void Daemon::on_continuation(net::SessionId session, const pb::ClientFrame& frame) {
    for (auto& [name, group] : groups_) (*group)->on_request_frame(session, frame);
}

void Daemon::on_attach(const net::SessionInfo& session, const pb::Attach& attach,
                       pb::AttachReply& reply) {
    if (const std::string delay = explain_closed_group(attach.group()); !delay.empty()) {
        reply.set_code(pb::BUSY);
        reply.set_cause(ASSENT_CAUSE_GROUP_NOT_OPEN);
        reply.set_reason(delay);
        return;
    }
    HostedGroup* hosted = find_group(attach.group());
    if (!hosted) {
        reply.set_code(pb::BAD_CONFIGURATION);
        reply.set_cause(ASSENT_CAUSE_UNKNOWN_GROUP);
        reply.set_reason(describe_unknown_group(attach.group()));
        return;
    }
    hosted->handle_attach({session.id, session.pid,
                           session.program + ", " + session.peer_description,
                           hosted->describe_attach_denial(session.uid)},
                          attach, reply);
    if (reply.code() == pb::BAD_CONFIGURATION) reply.set_cause(ASSENT_CAUSE_INVALID_STORE);
    if (reply.code() != pb::DONE) return;
    applications_[session.id] = hosted;
    hosted->sessions().insert(session.id);
}

std::unique_ptr<ports::LeasePage> Daemon::share_lease_page(uint64_t session) {
    try {
        auto page = std::make_unique<MemfdLeasePage>();
        server_->send_descriptor(session, page->take_descriptor());
        return page;
    } catch (const Failure& failure) {
        ASSENT_WARNING(
            "cannot delegate the read lease to an application, because {}. Its reads will be "
            "slower; restart the application to try again",
            failure.what());
        return nullptr;
    }
}

std::unique_ptr<ports::ProgressPage> Daemon::share_progress_page(uint64_t session) {
    try {
        auto page = std::make_unique<MemfdProgressPage>();
        server_->send_descriptor(session, page->take_descriptor());
        return page;
    } catch (const Failure& failure) {
        ASSENT_WARNING(
            "cannot create a progress page for an application: {}. If the application crashes, the "
            "status cannot name the step; restart the application to try again",
            failure.what());
        return nullptr;
    }
}

void Daemon::on_closed(net::SessionId session) {
    applications_.erase(session);
    principals_.erase(session);
    for (auto& [name, group] : groups_) {
        group->sessions().erase(session);
        group->handle_session_closed(session);
    }
}

void Daemon::reject_request(net::SessionId session, const pb::Request& request, pb::Code code,
                            const std::string& reason, uint32_t cause) {
    pb::Reply reply;
    reply.set_id(request.id());
    reply.set_code(code);
    reply.set_cause(cause);
    reply.set_reason(reason);
    if (cause == ASSENT_CAUSE_UNKNOWN_GROUP) {
        for (const GroupConfig& group : config_->groups) reply.add_available_groups(group.name);
    }
    server_->reply(session, reply);
}

}  // namespace assent
