// The configuration files and keys that a new node needs. `cluster join` transfers them, and a
// backup contains them. The functions throw Failure if a file is inaccessible or invalid.
#pragma once

#include <set>
#include <string>
#include <vector>

#include "common/settings/syntax.h"
#include "proto/settings.pb.h"

namespace assent::admin {

inline constexpr char kAuthkeyPath[] = "/etc/corosync/authkey";
inline constexpr char kEtcdDirectory[] = "/etc/assent-etcd/";
inline constexpr char kSettingsCopyPath[] = "/var/lib/assent/settings.copy";
// The agent's directory is not among the host files.
inline constexpr char kAgentDirectory[] = "/etc/assent/agent/";
inline constexpr char kAgentStatePath[] = "/etc/assent/agent/state";
// The suffix of the copy that is kept when a file or directory is replaced. A time follows it.
inline constexpr char kReplacedSuffix[] = ".replaced-";

// The maximum size of all host files together.
inline constexpr size_t kMaxHostFilesBytes = 8u << 20;

// A configuration file or key.
struct HostFile {
    // An absolute path.
    std::string path;
    // The permission bits, at most 0777.
    uint32_t mode = 0644;
    // The names of the user and the Unix group, because their numbers differ between hosts.
    std::string owner = "root";
    std::string group = "root";
    // The contents, which may be secret.
    std::string contents;
    bool operator==(const HostFile&) const = default;
};

using HostFiles = std::vector<HostFile>;

// Returns corosync.conf, corosync's key, the files below /etc/assent and /etc/assent-etcd, the
// programs' files in /etc/default, the keys and certificates that the settings name elsewhere, and
// `document` as kSettingsCopyPath. Missing files are omitted. A file that only its directory
// protects gets the permissions of that directory. Tests pass a `root`, which is prepended to each
// path that is opened.
HostFiles collect_host_files(const pb::ClusterSettings& document, const std::string& root = "");
// Returns the contents of corosync's key file, or an empty string if there is no such file.
std::string read_node_secret();

// The remaining functions perform no I/O.

// Returns the contents of the file with this path, or an empty string.
std::string find_contents(const HostFiles& files, const std::string& path);
// Adds a file that belongs to root, or replaces the contents of the file with that path.
void put_file(HostFiles& files, const std::string& path, uint32_t mode,
              const std::string& contents);
void put_document(HostFiles& files, const pb::ClusterSettings& document);
// Returns the cluster's settings, which have the version 0 if `files` lack them.
pb::ClusterSettings get_document(const HostFiles& files);

// The host files of a backup, in the form that this version accepts.
struct SavedSettings {
    HostFiles files;
    // A sentence for each setting that was dropped. No sentence contains a secret value.
    std::set<std::string> notices;
};

// Drops the keys and values that this version does not accept from the cluster's settings and from
// assent.conf, so that their defaults apply.
SavedSettings adapt_saved_settings(HostFiles files);

}  // namespace assent::admin
