// The settings of assentd in the form in which the programs use them. keys.cc has their defaults.
#pragma once

#include <algorithm>
#include <cstdint>
#include <string>
#include <vector>

#include "common/base/failure.h"
#include "common/settings/syntax.h"
#include "common/status/replication.h"

namespace assent {

// The built-in group that replicates the settings. No configured group can have this name.
inline constexpr char kSettingsGroup[] = "_settings";
// Returns "group kv" or "the settings group", because that group's name is an internal detail.
inline std::string describe_group(const std::string& name) {
    return name == kSettingsGroup ? "the settings group" : "group " + name;
}
inline constexpr uint16_t kAgentPort = 5406;

// A group's application is built into assentd, or is a separate process that attaches to it.
enum class ApplicationKind : uint8_t { kv, attached, subscribers, settings };

struct GroupConfig {
    std::string name;
    ApplicationKind application = ApplicationKind::kv;
    // The user whose processes may attach as the application. If empty, it is the daemon's user.
    std::string user{};
    // Among candidates with equally complete ledgers, the higher priority is preferred as master.
    uint32_t priority = 0;
    // The clients that have each permission. An item is a user name, @UNIX_GROUP, key:NAME (key:*
    // for any remote client), or * for every client that can connect.
    std::vector<std::string> status{}, read{}, write{}, admin{};
    // The number of entries between comparisons of the replicas' digests, or 0 for no comparisons.
    uint32_t digest_interval = 0;
    // The lowest version of an attached application that may attach.
    uint32_t min_version = 0;
    bool operator==(const GroupConfig&) const = default;
};

// Each field without a comment has the meaning of the key with the same name in assent.conf(5).
struct DaemonConfig {
    std::vector<GroupConfig> groups;
    std::string quorum_group;
    std::vector<std::string> admins;
    std::vector<std::string> arbiters;
    // True if the arbiters have enough votes to keep the last remaining node running.
    bool last_man_standing = false;
    // If empty, this node's addresses in the nodelist are used.
    std::string listen;
    uint16_t port = 0;
    uint16_t client_port = 0;
    bool client_tls = true;
    // True if the connections between nodes use TLS, in which case corosync must encrypt too.
    bool tls = true;
    // A syslog level, or -1 to use the level from the command line.
    int log_level = -1;
    status::ReplicationMode replication = status::ReplicationMode::automatic;
    int64_t heartbeat_ms = 0, master_timeout_ms = 0, request_timeout_ms = 0;
    int64_t startup_wait_ms = 0;
    // The size limits for a write to a kv group and to an attached application. The setting
    // max_write_bytes changes both. The second default is higher, because assent-etcd must accept
    // requests of 1.5 MiB, as etcd does.
    uint64_t max_write_bytes = 0, max_attached_write_bytes = 0;
    uint64_t ledger_segment_bytes = 0, ledger_retain_bytes = 0, ledger_quota_bytes = 0;
    uint64_t backlog_limit_bytes = 0;
    // Whether these sizes are defaults, which a node lowers if its volume is small.
    bool is_segment_size_default = false, is_retention_default = false;
    uint64_t kv_cache_bytes = 0;
    bool operator==(const DaemonConfig&) const = default;

    // Returns null if there is no such group.
    const GroupConfig* find_group(const std::string& name) const {
        const auto found = std::ranges::find(groups, name, &GroupConfig::name);
        return found == groups.end() ? nullptr : &*found;
    }
};

// Validates the settings of all scopes and programs. Empty settings give the single group "kv".
// Throws Failure with exit code 78 for unknown keys, and for invalid or contradictory values. The
// message names `source` as the origin of the settings.
DaemonConfig parse_config(const Section& settings, const std::string& source = "the settings");

// Fails if the traffic between nodes would be unprotected although `config` asks for TLS.
// `encrypted` specifies whether corosync encrypts its traffic.
Result<void> check_peer_encryption(const DaemonConfig& config, bool encrypted);

// Returns those of `arbiters` that run on the host with `host_addresses`, provided that the
// remaining ones are no majority. Otherwise returns none. Names are not resolved.
std::vector<std::string> list_critical_arbiters(const std::vector<std::string>& arbiters,
                                                const std::vector<std::string>& host_addresses);

}  // namespace assent
