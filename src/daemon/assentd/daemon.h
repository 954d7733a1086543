// The top-level object of assentd. It owns the event loop, follows corosync, and connects the
// settings, the groups, the clients, the peers and the arbiters.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "common/base/clock.h"
#include "common/base/loop.h"
#include "corosync/corosync.h"
#include "daemon/assentd/arbiter_connections.h"
#include "daemon/assentd/client_service.h"
#include "daemon/assentd/device_voter.h"
#include "daemon/assentd/group_set.h"
#include "daemon/assentd/host_reports.h"
#include "daemon/assentd/peer_network.h"
#include "daemon/assentd/settings_keeper.h"
#include "daemon/assentd/watchdog.h"

namespace assent {

// Returns true if the nodelist is the default from the corosync package: a single node with a
// loopback address. A ledger that was created with this nodelist could not be used in the real
// cluster.
bool is_unconfigured(const std::vector<Node>& nodes);

class Daemon {
  public:
    // Throws Failure if the settings are invalid, or if the directories or the client socket cannot
    // be created. `options` must outlive the object.
    Daemon(const DaemonOptions& options, Watchdog& watchdog);
    ~Daemon();

    // Runs until SIGTERM or SIGINT arrives. Throws Failure on a fatal error.
    void run();

  private:
    GroupSet::Hooks make_group_hooks();
    ClientService::Hooks make_client_hooks();
    void on_cluster(const Cluster& cluster);
    void open_groups();
    void close_if_removed();
    void start_group(const std::string& name, LocalGroup& group);
    void apply_settings();
    void announce_settings_to_groups();
    void listen_for_clients();
    void register_flush_hook();
    void follow_quorum_group(LocalGroup& settings);
    void update_nodes_serving_all_groups();
    void update_device_vote();
    void announce_quorum();
    // Returns the problems of the configuration, and logs the new ones.
    std::string report_problems();
    // Returns the message that explains to a client why the groups are not open yet.
    std::string explain_startup_delay();
    pb::HostState describe_host_state();
    void report_groups();
    void run_periodic_tasks();
    void send_heartbeat();
    void sample_cpu_wait();
    void announce_cpu_wait();
    void shut_down();
    void leave_all_groups(std::function<void()> done);

    const DaemonOptions& options_;
    Watchdog& watchdog_;
    Loop loop_;
    SettingsKeeper keeper_;
    std::unique_ptr<Corosync> corosync_;
    // The nodelist. It is set, and the fields below `clients_` exist, once the groups are opened.
    std::optional<Cluster> cluster_;
    SharedRing ring_;
    GroupSet groups_;
    ClientService clients_;
    std::unique_ptr<HostReports> host_reports_;
    std::unique_ptr<PeerNetwork> peers_;
    std::unique_ptr<ArbiterConnections> arbiters_;
    // The last nodelist that corosync has reported, even if it was unusable.
    std::optional<Cluster> reported_cluster_;
    // True if assentd found corosync's default nodelist at startup and is waiting for a real one.
    bool is_waiting_for_nodelist_ = false;
    std::vector<std::string> cluster_problems_, logged_problems_;
    std::string listen_problem_;
    // The reason why the last attempt to connect to corosync failed.
    std::string corosync_error_;
    // The arbiters and the value of last_man_standing that each group last received.
    std::map<std::string, std::pair<std::vector<std::string>, bool>> announced_arbiters_;
    // The node to which the master of the settings was last moved, and when.
    std::pair<NodeId, int64_t> last_move_;
    // The time from which that master may be moved, or 0 if this node is not that master.
    int64_t earliest_move_us_ = 0;
    // The number of host reports that have been sent to the peers. It is 0 until the groups are
    // open.
    uint64_t report_count_ = 0;
    CpuWaitProbe cpu_wait_probe_;
    Loop::HookId flush_hook_ = 0;
    // corosync's quorum, and the value that the groups have received, which omits a forced quorum.
    bool quorate_ = false;
    bool is_quorate_for_groups_ = false;
    // The state of corosync's quorum device, if assentd acts as that device.
    DeviceState quorum_device_;
    DeviceVoter voter_;
    const int64_t started_at_us_ = raw_now_us();
    const int command_line_log_level_ = log_level();
    // The agent has proof that this host was removed, so the groups stay closed (rule R27).
    bool is_closed_ = false;
    bool shutting_down_ = false;
    std::optional<Failure> failure_;
};

}  // namespace assent
