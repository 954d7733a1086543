// The steps on this host that `cluster create`, `cluster join` and `cluster leave` share. Unless
// their comments state otherwise, the functions block, and throw Failure on errors.
#pragma once

#include <string>
#include <vector>

#include "admin/host/system.h"
#include "admin/plans/agents.h"
#include "common/base/fd.h"

namespace assent::admin {

inline constexpr Check kOtherCluster{"other-cluster", 108};

// The options that describe this host as a node.
struct NodeOptions {
    // The name and the address on each link. They are empty unless the operator has given them.
    std::string name;
    std::vector<std::string> addresses;
    // The local files that the cluster's files do not replace.
    std::vector<std::string> kept_files;
};

struct HostFacts {
    std::string name;
    std::string corosync_conf;
    // The contents of assent.conf.
    Section settings;
    pb::AgentState state;
    // The result of read_node_secret().
    std::string node_secret;
    // The paths of the data of assentd and assent-etcd.
    std::vector<std::string> data;
    bool is_corosync_running = false;
    // This host has a copy of settings that a quorum once confirmed.
    bool has_confirmed_settings = false;
    bool has_etcd_user = false;
    // The contents of the file `initial_keys`, unless this host has confirmed settings.
    std::vector<net::TlsKey> initial_keys{};
    // The result of settings::is_host_removed().
    bool is_removed = false;
};
HostFacts collect_host_facts(const NodeOptions& options);

// Everything that a command will do to this host.
struct Installation {
    // The cluster's settings, and this host's own.
    Section settings;
    HostFiles files;
    // If false, corosync belongs to an existing cluster, and is neither configured nor restarted.
    bool configures_corosync = false;
    // If true, any data of assentd and assent-etcd is renamed.
    bool starts_empty = false;
    bool enables_backup_timer = false;
};

// Returns the files of another node in the form that `local` needs. In the addresses on which the
// programs listen, those of the other nodes are replaced. Performs no I/O.
Installation adopt_files(HostFiles files, const pb::NodeIntent& local, const HostFacts& host,
                         const NodeOptions& options);
// Removes corosync.conf and corosync's key from the files to write. Performs no I/O.
void drop_corosync_files(Installation& installation);
// Returns the text of an assent.conf with the host's own keys among `settings`.
std::string format_host_conf(const Section& settings);

// Fails unless the caller is root and uses this host's assentd. Excludes other installations while
// the result is open.
Fd lock_installation(const Session& session);
// Fails if a unit, a user or a running corosync is missing, or a path is invalid. Changes nothing.
void check_installation(const Installation& installation);
// Stops the affected services and writes the files. `command` is recorded in the agent's state.
void install(const Installation& installation, const std::string& command);
// Enters the phase STARTING, enables and starts the services, and waits until assentd responds.
void start_services(const Session& session, bool starts_corosync);
// Waits until this node has caught up in each group and, if `as_voter` is set, votes. Skips the
// `empty_groups` that still wait for a restore, and only reports the groups whose application the
// operator must start first.
void wait_for_groups(const Session& session, bool as_voter,
                     const std::vector<std::string>& empty_groups);
void finish_installation();
// Returns whether this host has anything that uninstall() would disable or rename.
bool is_installed();
// Stops and disables the services, and renames the data and the membership's files.
void uninstall();

}  // namespace assent::admin
