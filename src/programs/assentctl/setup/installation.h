// The steps on this host that `cluster create` and `cluster join` share. The functions block, and
// throw Failure on error.
#pragma once

#include <string>
#include <vector>

#include "base/fd.h"
#include "programs/assentctl/setup/changes.h"
#include "programs/assentctl/setup/system.h"

namespace assent::ctl::setup {

// A group belongs to assent-etcd if this user may attach to it.
inline constexpr char kEtcdUser[] = "assent-etcd";
inline constexpr char kEtcdDataPath[] = "/var/lib/assent-etcd/db";

// Everything that a command will do to this host.
struct Installation {
    Section settings;
    // The files to write, including assent.conf.
    std::vector<HostFile> files;
    // The configuration files to set aside, because the cluster does not have them.
    std::vector<std::string> obsolete_files;
    // If false, corosync belongs to an existing cluster, and is neither configured nor restarted.
    bool configures_corosync = false;
    // If true, any data of assentd and assent-etcd is set aside.
    bool starts_empty = false;
    bool enables_backup_timer = false;
    std::string cluster_secret;
    // The changes that `files` already contain.
    Changes changes;

    // Adds a file that belongs to root, or replaces the contents of the file with that path.
    void put_file(const std::string& path, uint32_t mode, const std::string& contents);
    // Sets `settings` and the file assent.conf.
    void put_settings(Section new_settings);
};

// Returns the contents of the file with this path, or an empty string.
std::string find_contents(const std::vector<HostFile>& files, const std::string& path);
// Returns the settings of the host from which `files` come, without `priority` and a specific
// `listen` address, which apply to that host alone.
Section extract_shared_settings(const std::vector<HostFile>& files);
// Returns the files of another node in the form that `local` needs. In the addresses on which
// assent-etcd listens, those of the other nodes are replaced. Files in `kept_paths` are left alone.
Installation adopt_files(std::vector<HostFile> files, const pb::NodeChange& local,
                         const std::vector<std::string>& kept_paths);
// Removes corosync.conf and corosync's key from the files to write.
void drop_corosync_files(Installation& installation);

bool uses_etcd(const Section& settings);
bool is_backup_timer_enabled();
// Returns the paths of the data that Installation::starts_empty would set aside.
std::vector<std::string> list_local_data();
// Returns a node with the given name, or the host's name. Fails unless the addresses are local.
pb::NodeChange describe_local_node(const std::string& name,
                                   const std::vector<std::string>& addresses);

// Excludes other runs of `cluster create` and `cluster join` while the result is open.
Fd lock_installation();
// Fails if a unit, a user or a running corosync is missing, or a path is invalid. Changes nothing.
void check_installation(const Installation& installation);
// Stops the affected services, writes the files, and starts corosync. Leaves the progress of
// `command` in the phase INSTALLING if the host starts empty.
void install(const Installation& installation, const std::string& command);
void start_corosync();
// Enters the phase STARTING, enables and starts assent's services, and waits until they respond.
void start_services(Seconds timeout);
// Bootstraps the groups that do not exist yet, with all nodes.
void bootstrap_groups(Seconds timeout);
// Waits until this node is a healthy voter of each group. Only reports the groups whose application
// the operator must start first.
void wait_until_voter(Seconds timeout);
void finish_installation();

}  // namespace assent::ctl::setup
