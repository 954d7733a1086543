// Configuration checks that go beyond parse_config(). The running corosync may differ from
// corosync.conf, and the settings may refer to users that do not exist on this host.
#pragma once

#include <array>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "corosync/cluster.h"
#include "corosync/config.h"

namespace assent {

// Returns the named section of the file at `path`. Throws Failure with exit code 78 if the file
// cannot be read or has a syntax error.
std::map<std::string, std::string> read_corosync_conf(const std::string& path,
                                                      const std::string& section = "assent");

// Returns the 'assent' section of a corosync.conf. Returns nullopt if the settings cannot be
// determined, because the file is missing, invalid or still being written.
std::optional<Section> read_settings_of_corosync_conf(const std::string& path);

// Detects changes to a file by comparing its metadata.
class FileWatch {
  public:
    explicit FileWatch(std::string path) : path_(std::move(path)) {}
    // Returns true if the file was created, changed or removed since the last call.
    bool take_change();
    // Returns whether take_change() would return true.
    bool has_change() const { return read_metadata() != last_seen_; }

  private:
    using Metadata = std::array<int64_t, 4>;

    Metadata read_metadata() const;

    std::string path_;
    Metadata last_seen_{};
};

// Returns a warning for each key (up to eight) that was removed from `file` but is still in
// `running`. corosync keeps removed keys until it restarts. If such a key makes `running` invalid,
// as a misspelled one does, it is also erased from `running`. Both arguments are 'assent' sections.
std::vector<std::string> check_stale_keys(const std::map<std::string, std::string>& file,
                                          std::map<std::string, std::string>& running);

// Returns true if `file` has a key or a value that corosync has not loaded yet.
bool has_unloaded_changes(const std::map<std::string, std::string>& file,
                          const std::map<std::string, std::string>& running);

// If the configuration asks for TLS but the traffic between nodes would still be unprotected,
// returns the reason. Otherwise returns an empty string. `encrypted` specifies whether corosync
// encrypts its traffic.
std::string describe_encryption_problem(const DaemonConfig& config, bool encrypted);

// Returns true if the nodelist is the default from the corosync package: a single node with a
// loopback address. A ledger that was created with this nodelist could not be used in the real
// cluster.
bool is_unconfigured(const std::vector<Node>& nodes);

// Returns a warning for each group whose `user` does not exist on this host.
std::vector<std::string> describe_unknown_users(const std::vector<GroupConfig>& groups);

}  // namespace assent
