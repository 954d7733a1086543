// The configuration files and keys that a new node needs. `cluster join` transfers them, and a
// backup contains them. All functions block, and throw Failure if a file cannot be accessed.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "admin/archive.h"

namespace assent::ctl {

inline constexpr char kCorosyncConfPath[] = "/etc/corosync/corosync.conf";
inline constexpr char kAuthkeyPath[] = "/etc/corosync/authkey";
inline constexpr char kEtcdDirectory[] = "/etc/assent-etcd/";
inline constexpr char kEtcdConfPath[] = "/etc/assent-etcd/assent-etcd.conf";
// The state of the setup commands, which is not among the host files.
inline constexpr char kAgentDirectory[] = "/etc/assent/agent/";
// The suffix of the copy that is kept when a file or directory is replaced. A time follows it.
inline constexpr char kReplacedSuffix[] = ".replaced-";

using admin::HostFile;
using admin::kMaxHostFilesBytes;

// Returns corosync.conf, corosync's key, the files below /etc/assent and /etc/assent-etcd, and the
// keys and certificates that the settings name elsewhere, sorted by path. Missing files are
// omitted. A file that only its directory protects gets the permissions of that directory. Tests
// pass a `root`, which is prepended to each path that is opened.
std::vector<HostFile> collect_host_files(const std::string& root = "");

// Returns the contents of a regular file of at most kMaxHostFilesBytes, or nullopt if it is
// missing.
std::optional<std::string> read_optional_file(const std::string& path);

}  // namespace assent::ctl
