// The top-level object of assentd. It owns the event loop, the connections to corosync, peers,
// arbiters and clients, and the groups. It runs until it receives a signal or a fatal error occurs.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/clock.h"
#include "base/loop.h"
#include "corosync/corosync.h"
#include "corosync/config.h"
#include "corosync/settings.h"
#include "programs/assentd/arbiter_connections.h"
#include "programs/assentd/conf_check.h"
#include "programs/assentd/guard.h"
#include "programs/assentd/hosted_group.h"
#include "programs/assentd/host_reports.h"
#include "programs/assentd/ledger_repairs.h"
#include "programs/assentd/lost_settings.h"
#include "programs/assentd/permission_lookup.h"
#include "ledger/env.h"
#include "net/client_server.h"
#include "net/peer_connections.h"

namespace assent {

struct DaemonOptions {
    std::string state_dir = "/var/lib/assent";
    std::string run_dir = "/run/assent";
    // The file that is compared with the configuration of the running corosync.
    std::string conf = "/etc/corosync/corosync.conf";
    std::string assent_conf = kAssentConfPath;
};

// Logs an error, splitting it into several lines if necessary, because log lines are truncated at
// 480 bytes.
void log_long_error(const std::string& text);

class Daemon : private ports::Clients, private ports::Peers {
  public:
    // Throws Failure if the directories or the client socket cannot be created.
    Daemon(const DaemonOptions& options, Guard& guard);
    ~Daemon() override;

    // Runs until SIGTERM or SIGINT arrives. Throws Failure on a fatal error.
    void run();

  private:
    void on_config(Section section);
    void reload_assent_conf();
    void apply_settings(bool reads_assent_conf);
    Section select_settings(const Section& assent_conf_settings,
                            std::vector<std::string>& problems) const;
    void update_running_config(const DaemonConfig& new_config, std::vector<std::string>& problems);
    void update_running_groups(const DaemonConfig& new_config);
    void advance_generations();
    void record_first_settings();
    void check_config_files();
    std::vector<std::string> describe_config_files() const;
    void apply_initial_config(DaemonConfig config);
    // Sets the log level. -1 selects the level from the command line.
    void apply_log_level(int level);
    void refresh_permissions();
    void apply_permissions(ResolvedPermissions resolved);
    void on_cluster(const Cluster& cluster);
    // Replaces the configuration problems in `reported` with `current`, and logs the new ones.
    // Problems are shown in the status and in cmap until they are resolved.
    void report_problems(std::vector<std::string>& reported, std::vector<std::string> current);
    std::string config_problem() const;
    // Describes the unrepaired damage in the ledgers of all groups, or returns an empty string.
    std::string describe_ledger_damage() const;
    bool has_ledgers() const;
    void open_groups();
    HostedGroupOptions make_group_options(const GroupConfig& group);
    // Creates or reads the files of a group. Thread-safe. Throws Failure.
    std::unique_ptr<HostedGroup> open_group_files(const HostedGroupOptions& options);
    void start_group(const std::string& name, std::unique_ptr<HostedGroup> group);
    // Opens a group of `config_` in the background, and retries until that succeeds or
    // close_group() is called. Does nothing if the group is open or being opened.
    void open_group(const std::string& name);
    void load_group(const std::string& name, uint64_t attempt);
    bool is_opening(const std::string& name, uint64_t attempt) const;
    // Opens all groups at startup, and leaves those that fail to open_group(). Throws Failure if no
    // group is open or can be repaired.
    void open_initial_groups();
    void repair_group(const std::string& name, uint64_t attempt,
                      const std::shared_ptr<repair::DamagedLedger>& ledger, Index applied,
                      int64_t retry_us);
    LedgerRepairs::Hooks make_repair_hooks();
    // Stops a group at once, and closes its client sessions with `reason`. Its files are then
    // closed in the background, where `after_close` runs before any later open_group() reads them.
    // A Failure from `after_close` is logged. Must not be called while a group is handling an
    // input.
    void close_group(
        const std::string& name, const std::string& reason,
        std::function<void()> after_close = [] {});
    void retire_group(const std::string& name, const std::string& record);
    void close_group_files(std::unique_ptr<HostedGroup> group, std::function<void()> after_close);
    // Returns why requests for the group must be retried later, or an empty string.
    std::string explain_closed_group(const std::string& name) const;
    std::string bootstrap_file() const { return options_.state_dir + "/bootstrap.once"; }
    void maybe_remove_bootstrap_file();
    Result<void> listen_for_clients();
    void register_flush_hook();
    void on_frame(NodeId from, net::FrameKind kind, std::string_view payload);
    void on_connections(const std::vector<NodeId>& up);
    void send_host_report(NodeId to, const pb::Host& report);
    void on_hello(const net::SessionInfo& session, const pb::Hello& hello, pb::HelloReply& reply);
    void on_request(const net::SessionInfo& session, pb::Request&& request);
    void handle_arbiter_key_request(const net::SessionInfo& session, const pb::Request& request);
    void update_arbiter_key();
    void announce_arbiters_to_groups();
    // Keeps an arbiter on another node's host from counting towards the fault tolerance.
    void check_arbiter_placement();
    NodeReport make_node_report() const;
    void update_nodes_serving_all_groups();
    void update_device_vote();
    pb::Caller identify_caller(const net::SessionInfo& session, HostedGroup& group);
    void handle_sessions_request(const net::SessionInfo& session, const pb::Request& request);
    void handle_hosts_request(const net::SessionInfo& session, const pb::Request& request);
    void on_closed(net::SessionId session);
    void on_continuation(net::SessionId session, const pb::ClientFrame& frame);
    void on_attach(const net::SessionInfo& session, const pb::Attach& attach,
                   pb::AttachReply& reply);
    net::ClientServer::Handlers make_client_handlers();
    // ---- ports::Clients
    void reply(uint64_t session, const pb::Reply& reply) override {
        server_->reply(session, reply);
    }
    void send(uint64_t session, uint64_t request, const pb::ServerFrame& frame) override {
        server_->send(session, request, frame);
    }
    void send(uint64_t session, uint64_t request,
              const std::shared_ptr<const std::string>& watched) override {
        server_->send(session, request, watched);
    }
    void send(uint64_t session, pb::ToApplication&& message) override {
        server_->send(session, std::move(message));
    }
    size_t queued_bytes(uint64_t session) const override { return server_->queued_bytes(session); }
    ports::User user_of(uint64_t session) const override {
        const net::SessionInfo* info = server_->find(session);
        return info ? ports::User{info->user, info->trusted} : ports::User();
    }
    void close(uint64_t session, pb::Code code, const std::string& reason) override {
        server_->close(session, code, reason);
    }
    std::unique_ptr<ports::LeasePage> share_lease_page(uint64_t session) override;
    std::unique_ptr<ports::ProgressPage> share_progress_page(uint64_t session) override;
    // ---- ports::Peers
    void send(const std::vector<NodeId>& to, std::string message) override {
        connections_->send(to, std::move(message));
    }
    bool forward(NodeId to, std::string forwarded) override {
        return connections_->send(to, net::FrameKind::forward, std::move(forwarded));
    }
    bool forward_urgent(NodeId to, std::string forwarded) override {
        return connections_->forward_urgent(to, std::move(forwarded));
    }
    bool can_receive_from(NodeId node) const override {
        return connections_->is_receiving_from(node);
    }
    std::vector<net::PeerConnectionState> connections() const override {
        return connections_->states();
    }

    void reject_request(net::SessionId session, const pb::Request& request, pb::Code code,
                        const std::string& reason, uint32_t cause = 0);
    void exchange_keys();
    void set_peers();
    net::NodeAddresses own_addresses() const;
    net::NodeAddresses peer_addresses(const Node& peer) const;
    void announce_nodelist_to_groups();
    void report_groups();
    void run_periodic_tasks();
    void shut_down();
    void leave_all_groups(std::function<void()> done);
    // Calls `fn`. If it throws Failure, stores the failure and stops the loop, because loop
    // handlers must not throw.
    template <typename Fn> void run_or_stop(const Fn& fn);
    HostedGroup* find_group(const std::string& group);
    // Returns the message that tells a client why the groups are not open yet.
    std::string describe_startup_delay() const;
    // Returns the error message for a request that names an unknown group.
    std::string describe_unknown_group(const std::string& name) const;

    void send_heartbeat();

    const DaemonOptions options_;
    Guard& guard_;
    // The limit on open file descriptors.
    const size_t descriptor_limit_;
    Loop loop_;
    ledger::Env& env_;
    std::optional<DaemonConfig> config_;
    // True if assentd found corosync's default nodelist at startup and is waiting for a real one.
    bool is_waiting_for_nodelist_ = false;
    std::optional<Cluster> cluster_;
    std::vector<std::string> config_problems_, cluster_problems_, file_problems_;
    // The 'assent' section in cmap. Not set until corosync is connected.
    std::optional<Section> cmap_settings_;
    // The most recently accepted settings from assent.conf. Empty if that file is not in use.
    Section assent_conf_settings_;
    // The settings that were last accepted, from either source.
    Section settings_;
    bool has_announced_arbiters_ = false;
    // A nodelist that arrived before there were valid settings, so the groups could not be opened
    // yet.
    std::optional<Cluster> pending_cluster_;
    StoredState stored_state_;
    std::optional<SettingsRecorder> recorder_;
    FileWatch conf_watch_{options_.conf};
    FileWatch assent_conf_watch_{options_.assent_conf};
    std::unique_ptr<net::ClientServer> server_;
    std::unique_ptr<net::PeerConnections> connections_;
    // The addresses that were last passed to `connections_`, including this node's own.
    std::map<NodeId, net::NodeAddresses> peer_addresses_;
    std::unique_ptr<ArbiterConnections> arbiters_;
    std::unique_ptr<HostReports> host_reports_;
    // True if this node is in the nodelist of the running corosync.
    bool is_in_nodelist_ = true;
    // The number of host reports that have been sent to the peers.
    uint64_t report_count_ = 0;
    std::unique_ptr<Corosync> corosync_;
    Cpg* key_exchange_ = nullptr;
    std::map<std::string, std::unique_ptr<HostedGroup>> groups_;
    struct OpeningGroup {
        // Distinguishes this call of open_group() from earlier ones.
        uint64_t attempt = 0;
        // Why the group's files could not be opened, or empty.
        std::string error{};
        // The error is damage that a peer can repair.
        bool is_damaged = false;
        // The damage that was last cut off. Another cut would only fill the disk with copies.
        std::string cut_damage{};
    };
    std::map<std::string, OpeningGroup> opening_groups_;
    // Opens and closes the files of groups, one job at a time.
    ReaderThread group_thread_{[this](std::function<void()> fn) { loop_.post(std::move(fn)); }};
    uint64_t last_group_job_ = 0;
    LedgerRepairs repairs_{loop_, env_, make_repair_hooks()};
    // True while bootstrap_file() permits the groups that were opened at startup to bootstrap.
    bool has_bootstrap_file_ = false;
    Permissions permissions_;
    // A warning for each user or Unix group in the settings that is unknown on this host.
    std::vector<std::string> unknown_names_;
    PermissionLookup permission_lookup_;
    // True while the names in changed permission settings are being resolved.
    bool permissions_changed_ = false;
    int64_t last_lookup_us_ = 0;
    // The group of each session that belongs to an attached application.
    std::map<net::SessionId, HostedGroup*> applications_;
    // The principal of each session that has asked to be named.
    std::map<net::SessionId, std::string> principals_;
    // See register_flush_hook().
    Loop::HookId flush_hook_ = 0;
    bool quorate_ = false;
    // The state of corosync's quorum device, if assentd acts as that device.
    DeviceState quorum_device_;
    // The time when this node started seeing the quorum group without a master, or 0 if it has one.
    int64_t no_master_since_us_ = 0;
    const int64_t started_at_us_ = raw_now_us();
    const int command_line_log_level_ = log_level();
    // The reason why the last attempt to connect to corosync failed.
    std::string corosync_error_;
    // True once all groups have been opened.
    bool groups_open_ = false;
    bool shutting_down_ = false;
    std::optional<Failure> failure_;
};

}  // namespace assent
