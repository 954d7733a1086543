// Serves clients and attached applications. Each request is checked against the session's
// permissions, and is then either handled here or passed to its group. Use it on the loop's thread
// only.
#pragma once

#include <filesystem>
#include <functional>
#include <map>
#include <set>
#include <string>

#include "common/base/file_watch.h"
#include "daemon/assentd/group_set.h"
#include "daemon/assentd/permissions.h"
#include "daemon/assentd/settings_keeper.h"
#include "daemon/network/client_server.h"

namespace assent {

class ClientService : public ports::Clients {
  public:
    struct Hooks {
        // Returns why no group is open yet, or an empty string.
        std::function<std::string()> explain_startup_delay;
        // Returns this node's ID, or 0 before the groups are open.
        std::function<NodeId()> get_node;
        std::function<pb::Hosts()> list_hosts;
        // Called before a group receives an administrator's request to perform a recovery.
        std::function<void()> on_recovery;
    };

    // Throws Failure if the socket cannot be created.
    ClientService(Loop& loop, const std::string& socket, SettingsKeeper& keeper, GroupSet& groups,
                  Hooks hooks);

    net::ClientServer& server() { return server_; }
    // Applies the keeper's keys and permissions at once. Only a user or group that has yet to be
    // found in a directory service gets its permissions later.
    void apply_settings();
    // Calls SettingsKeeper::review_permissions(), and closes the sessions that are then refused.
    void review_permissions(const pb::Hosts& hosts);
    // Applies changes of the host's users and groups. Must be called periodically.
    void follow_accounts();

    void reply(uint64_t session, const pb::Reply& reply) override {
        if (session == SettingsKeeper::kSession) return keeper_.handle_reply(reply);
        server_.reply(session, reply);
    }
    void send(uint64_t session, uint64_t request, const pb::ServerFrame& frame) override {
        server_.send(session, request, frame);
    }
    void send(uint64_t session, uint64_t request,
              const std::shared_ptr<const std::string>& watched) override {
        server_.send(session, request, watched);
    }
    void send(uint64_t session, pb::ToApplication&& message) override {
        server_.send(session, std::move(message));
    }
    size_t queued_bytes(uint64_t session) const override { return server_.queued_bytes(session); }
    ports::User user_of(uint64_t session) const override {
        const net::SessionInfo* info = server_.find(session);
        return info ? ports::User{info->user, info->trusted} : ports::User();
    }
    pid_t pid_of(uint64_t session) const override {
        const net::SessionInfo* info = server_.find(session);
        return info ? info->pid : 0;
    }
    void close(uint64_t session, pb::Code code, const std::string& reason) override {
        server_.close(session, code, reason);
    }
    std::unique_ptr<ports::ProgressPage> share_progress_page(uint64_t session) override;
    Result<void> share_member_lock(uint64_t session, const std::string& group,
                                   uint64_t number) override;
    bool is_member_lock_held(const std::string& group, uint64_t number) const override;

  private:
    net::ClientServer::Handlers make_handlers();
    bool is_locked_out(const net::SessionInfo& session, const std::string& group) const;
    void on_hello(const net::SessionInfo& session, const pb::Hello& hello, pb::HelloReply& reply);
    void on_request(const net::SessionInfo& session, pb::Request&& request);
    // Returns the reply to a request that concerns no single group, or nothing for other requests.
    std::optional<pb::Reply> answer_host_request(const net::SessionInfo& session,
                                                 const pb::Request& request);
    // Returns the JSON output of `assentctl debug sessions`.
    std::string describe_sessions() const;
    pb::Reply answer_settings_request(const net::SessionInfo& session, bool trusts_local_copy);
    pb::Reply list_cpg_members(const net::SessionInfo& session, const std::string& cpg_name);
    pb::Reply follow_recovery(LocalGroup& group, const std::string& cluster_id);
    pb::Caller identify_caller(const net::SessionInfo& session, LocalGroup& group);
    void on_attach(const net::SessionInfo& session, const pb::Attach& attach,
                   pb::AttachReply& reply);
    void on_closed(net::SessionId session);
    std::string explain_closed_group(const std::string& name) const;
    pb::Reply reject_unknown_group(const std::string& name) const;
    pb::Reply refuse_permission(const net::SessionInfo& session, Permission needed,
                                const std::string& group) const;
    pb::Reply refuse_access(const net::SessionInfo& session, const std::string& reason) const;
    void apply_permissions();

    Loop& loop_;
    SettingsKeeper& keeper_;
    GroupSet& groups_;
    const Hooks hooks_;
    net::ClientServer server_;
    // The groups whose permissions are in effect.
    std::vector<GroupConfig> granted_;
    Permissions permissions_;
    // The users and Unix groups in the settings that have been reported as unknown on this host.
    std::set<std::string> unknown_names_;
    FileWatch users_watch_{"/etc/passwd"}, unix_groups_watch_{"/etc/group"};
    UserLookup user_lookup_{loop_, [this] { apply_permissions(); }};
    // The group of each session that belongs to an attached application.
    std::map<net::SessionId, LocalGroup*> applications_;
    // The principal of each session that has asked to be named.
    std::map<net::SessionId, std::string> principals_;
    // The directory of the socket, which also contains the files with the members' locks.
    const std::filesystem::path run_directory_;
    std::set<net::SessionId> sessions_with_lock_;
};

}  // namespace assent
