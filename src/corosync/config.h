// The validated settings of the "assent" section, from assent.conf or corosync.conf. This module
// defines all keys, defaults and ranges. See assent.conf(5).
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <vector>

namespace assent {

// A group's application is either the built-in key-value store or a separate process that attaches
// to assentd.
enum class ApplicationKind : uint8_t { kv, attached };

// The transport for acks. `automatic` uses TCP and falls back to CPG if there is no peer
// connection. `cpg` always uses CPG.
enum class AckTransport : uint8_t { automatic, cpg };

// The preferred path of proposals and acks: peer connections, or CPG.
enum class ReplicationMode : uint8_t { automatic, cpg };

struct GroupConfig {
    std::string name;
    ApplicationKind application = ApplicationKind::kv;
    // The user whose processes may attach as the application. If empty, it is the daemon's user.
    std::string user;
    // Among candidates with equally complete ledgers, the higher priority is preferred as master.
    uint32_t priority = 0;
    // The clients that have each permission. An item is a user name, @UNIX_GROUP, key:IDENTITY
    // (key:* for any key), or * for every client that can connect.
    std::vector<std::string> status, read, write, admin;
    // The number of entries between comparisons of the replicas' digests. 0 disables the
    // comparisons.
    uint32_t digest_interval = 4096;
    bool operator==(const GroupConfig&) const = default;
};

struct DaemonConfig {
    std::vector<GroupConfig> groups;
    uint16_t port = 5407;
    // The IP address to listen on. If empty, this node's addresses in the nodelist are used.
    std::string listen;
    // The TCP port for remote clients. 0 disables remote clients.
    uint16_t client_port = 0;
    // The key file for remote clients. If empty, they connect without TLS.
    std::string client_keys = "/etc/assent/clients.keys";
    // The duration of the master's read lease. If 0, every read needs a network round trip.
    int64_t lease_ms = 300;
    int64_t heartbeat_ms = 100;
    int64_t master_timeout_ms = 1000;
    int64_t request_timeout_ms = 5000;
    int64_t remove_voter_after_ms = 0;                // 0 disables shrinking.
    std::optional<int64_t> startup_wait_ms = 30'000;  // Nothing stands for "forever".
    // The size limits for a write to a kv group and to an attached application. The setting
    // max_write_bytes changes both. The second default is higher, because assent-etcd must accept
    // requests of 1.5 MiB, as etcd does.
    uint64_t max_write_bytes = 1u << 20;
    uint64_t max_attached_write_bytes = 2u << 20;
    uint64_t ledger_segment_bytes = 64u << 20;
    uint64_t ledger_retain_bytes = 256u << 20;
    uint64_t ledger_quota_bytes = uint64_t(8) << 30;
    // True if the connections between nodes use TLS.
    bool tls = true;
    // The key file for the connections between nodes. If empty, the keys are exchanged through
    // corosync, which must then encrypt its traffic.
    std::string tls_keys;
    AckTransport ack_transport = AckTransport::automatic;
    ReplicationMode replication = ReplicationMode::automatic;
    // A syslog level, or -1 to use the level from the command line.
    int log_level = -1;
    // The arbiters as HOST[:PORT], without duplicates, in the order of their configuration keys.
    std::vector<std::string> arbiters;
    // True if the arbiters have enough votes to keep the last remaining node running.
    bool last_man_standing = false;
    // The group whose master determines the vote of corosync's quorum device. Its CONFIG entry also
    // stores the key for the arbiters.
    std::string quorum_group = "kv";
    // Log messages about settings that are valid but have no effect.
    std::vector<std::string> warnings;
    bool operator==(const DaemonConfig&) const = default;

    // Returns the minimum valid ledger_quota_bytes. With a smaller quota, writes could stop
    // permanently. A full ledger can drop entries only after the next compaction point (one per
    // segment) and after the key-value store has flushed its in-memory data. Both of these require
    // further writes.
    uint64_t min_quota_bytes() const {
        return ledger_retain_bytes + 6 * ledger_segment_bytes + (64u << 20);
    }
};

// Validates `section`, which holds the keys below "assent." without that prefix. An empty section
// gives the defaults, with the single group "kv".
//
// Throws Failure with exit code 78 for unknown keys, invalid values and contradictory values. The
// message lists up to eight problems and names `file_name` as the source of the settings.
DaemonConfig parse_config(const std::map<std::string, std::string>& section,
                          const std::string& file_name = "corosync.conf");

// Returns those of `arbiters` that run on the host with `host_addresses`, provided that the
// remaining ones are no majority. Otherwise returns none. Names are not resolved.
std::vector<std::string> list_critical_arbiters(const std::vector<std::string>& arbiters,
                                                const std::vector<std::string>& host_addresses);

}  // namespace assent
