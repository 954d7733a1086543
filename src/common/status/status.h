// The documents that assentd reports: the status of a group, and the list of sessions. The daemon,
// all readers and the tests share these types. doc/reference/status-json.md describes each field
// under its JSON key. The component that knows a fact sets its field; Group::status() calls them.
//
// A node ID of 0 means "none". Strings may contain arbitrary bytes, so escape them for display.
#pragma once

#include <assent/causes.h>

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "common/status/names.h"
#include "common/status/replication.h"

namespace assent::status {

using Nodes = std::vector<uint32_t>;

// In each enumeration, `unknown` stands for a value that is missing or belongs to a later version.
enum class NodeState : uint8_t { unknown, master, follower, candidate, observer, waiting };
enum class DiskState : uint8_t { unknown, healthy, slow, nearly_full };
enum class ApplicationKind : uint8_t { unknown, kv, attached, subscribers, settings };
// The values equal those of assent_fault_kind_t.
enum class FaultKind : uint8_t {
    unknown,
    switch_failed,
    method_failed,
    results_differ,
    state_invalid,
    state_discarded,
    task_failed
};
// The health of a node and its application. The values from `offline` on concern only the node.
enum class Health : uint8_t {
    unknown,
    healthy,
    behind,
    rejecting,
    inconsistent,
    absent,
    hung,
    slow,
    loading,
    failed,
    diverged,
    offline,
    silent,
    no_link,
    different_ledger,
    different_history,
    rolled_back,
};

// Both percentiles are 0 if there were no samples.
struct Percentiles {
    uint64_t p50_us = 0, p99_us = 0;
    explicit operator bool() const { return p99_us != 0; }
};

struct Histogram {
    uint64_t count = 0, sum_us = 0;
    // Pairs of an upper bound in microseconds and the number of samples that did not exceed it.
    std::vector<std::pair<uint64_t, uint64_t>> buckets;
};

struct Latency : Histogram {
    std::optional<Percentiles> last_minute;
};

// A voter or an observer.
struct Participant {
    uint32_t node = 0;
    std::string name, address, version, ledger_id;
    uint32_t votes = 0;
    bool is_present = false;
    // Only the master knows the progress of other nodes. `durable` is the last index on the node's
    // disk, and is 0 until the node has reported to the master.
    std::optional<uint64_t> durable, accepted, lag;
    std::optional<uint64_t> entries_per_second, bytes_per_second, seconds_left;
    struct SnapshotTransfer {
        uint64_t bytes = 0, estimated_bytes = 0;
    };
    std::optional<SnapshotTransfer> loading;
    Health health = Health::unknown;
    uint32_t application_version = 0;
    DiskState disk = DiskState::unknown;
    uint64_t sync_us = 0;
    uint32_t packet_loss_percent = 0;
    std::optional<Percentiles> disk_latency, application_latency, ack_latency;
};

struct Arbiter {
    std::string address, id;
    bool is_reachable = false, can_store = false, is_up_to_date = false;
    bool refuses_this_node_as_clone = false, has_retired_group = false;
    // The arbiter accepts connections, but ends them during the handshake.
    bool rejects_key = false;
    // The nodes that the arbiter has heard from in the last few seconds.
    Nodes running_nodes;
    // Why the last handshake was refused, for example because of the versions, or empty.
    std::string refusal;
    std::string problem, refused_clones, duplicate_of;
};

// This node's peer connection to another node of the nodelist.
struct Link {
    uint32_t node = 0;
    bool is_up = false, has_small_packets = false;
    std::string address, reason;
    bool is_encrypted = true;
    uint64_t sent_bytes = 0, received_bytes = 0, failures = 0;
    Histogram round_trip;
};

// This node's application.
struct Application {
    ApplicationKind kind = ApplicationKind::unknown;
    Health state = Health::unknown;
    std::string reason;
    uint64_t durable = 0;
    uint32_t format = 0;
    bool is_checkpoint_overdue = false;
    // The application has existing data that `assentctl group import` has not imported.
    bool awaits_import = false;
    // The attached application can neither save nor load a snapshot.
    bool lacks_snapshots = false;
    // The lowest version of an attached application that may attach.
    uint32_t min_version = 0;
    // The index of the last comparison if this node's digest has equalled the master's, or 0.
    uint64_t compared_index = 0;
    // Why the last attempt to receive a snapshot has failed, if the application still needs one.
    std::string rebuild_error;
    // These two fields are set only if the application reports a version.
    std::optional<uint32_t> active_version;
    std::optional<bool> is_upgrade_held;
    // The version to which the group is switching, or 0.
    uint32_t pending_version = 0;
    struct Fault {
        FaultKind kind = FaultKind::unknown;
        std::string message;
        // The index of the last occurrence or 0, and the number of occurrences.
        uint64_t index = 0, count = 0;
    };
    std::vector<Fault> faults;
    struct Method {
        std::string name;
        uint64_t calls = 0, errors = 0, duration_us = 0;
    };
    std::vector<Method> methods;
};

// The fields of the status that the reply to a ParticipantsRequest contains.
struct Participants {
    std::string group, cluster_id;
    Names names;
    // The human-readable reason why this node cannot write or read.
    std::string reason;
    // A node whose ledger was replaced can appear in both lists. See list_members().
    std::vector<Participant> voters, observers;
    // It is empty without arbiters, and on a follower that has a master.
    Nodes in_sync;
    std::vector<Arbiter> arbiters;
    struct VoterChange {
        uint32_t node = 0;
        std::string change, waits_for;
    };
    std::vector<VoterChange> voter_changes;
    struct Bottleneck {
        uint32_t node = 0;
        std::string reason;
    };
    std::optional<Bottleneck> bottleneck;
};

// The status of one group, as seen by `node`.
struct Status : Participants {
    uint32_t node = 0, master = 0, foreign_node = 0;
    std::string version, history_id;
    NodeState state = NodeState::unknown;
    uint64_t epoch = 0, fencing_number = 0;
    bool is_quorate = false, can_write = false, can_read = false;
    // The cause that `reason` describes.
    assent_cause_t cause = ASSENT_CAUSE_NONE;
    uint32_t tolerated_failures = 0;
    Nodes critical_nodes;
    std::string tolerance_reason;
    std::optional<Nodes> in_sync_for_all_groups;
    bool is_restoring = false, lacks_confirmed_writes = false, is_disk_stalled = false;
    // The Unix time of the last backup from this node, or 0.
    uint64_t last_backup_ms = 0;
    std::string config_problem, ledger_damage;
    std::vector<std::string> quarantined, replaced_data;
    struct Loss {
        uint64_t epoch = 0, index = 0;
        uint32_t holder = 0;
        uint64_t time_ms = 0;
    };
    std::vector<Loss> losses;
    struct Ancestor {
        std::string cluster_id;
        uint64_t index = 0;
    };
    std::optional<Ancestor> ancestor;
    struct Mismatch {
        uint64_t index = 0;
        Nodes nodes;
        std::string reason;
    };
    std::optional<Mismatch> mismatch;
    struct View {
        std::string ring;
        Nodes online_nodes;
        uint32_t changes = 0;
    } view;
    std::vector<std::pair<uint32_t, uint32_t>> dead_paths;
    std::vector<Link> links;
    Application application;
    struct Indexes {
        uint64_t first = 0, last = 0, durable = 0, stored = 0, confirmed = 0, applied = 0;
    } index;
    struct Ledger {
        uint64_t bytes = 0, retain_bytes = 0, quota_bytes = 0, disk_free_bytes = 0;
        std::string retention_reason;
        // Only cmap shows this field.
        uint64_t fsync_p99_us = 0;
    } ledger;
    struct LaggingSubscriber {
        uint32_t node = 0, pid = 0;
        std::string name;
        uint64_t bytes = 0;
        bool has_gap = false, is_stalled = false;
    };
    struct Backlog {
        uint64_t bytes = 0, limit_bytes = 0;
        std::vector<LaggingSubscriber> lagging;
    };
    Backlog backlog;
    struct Leases {
        uint64_t count = 0, keys = 0, bytes = 0, quota_bytes = 0;
    };
    struct Claims {
        uint64_t held = 0, waiting = 0, bytes = 0, quota_bytes = 0;
    };
    // Only the built-in store has leases and claims.
    std::optional<Leases> leases;
    std::optional<Claims> claims;
    Replication replication;
    struct Writes {
        uint64_t confirmed = 0, cancelled = 0, unknown = 0;
    } writes;
    struct Reads {
        uint64_t master = 0, forwarded = 0, local = 0;
    } reads;
    uint64_t master_changes = 0, sessions = 0;
    struct Election {
        uint64_t time_ms = 0;
        uint32_t master = 0, previous_master = 0;
        // The time for which this node had no contact with a master.
        uint64_t pause_ms = 0;
    };
    // The last few changes of the master that this node has observed, oldest first.
    std::vector<Election> elections;
    struct Latencies {
        Latency write, read, disk, application;
    } latency;
};

// The reply to a SessionsRequest.
struct Sessions {
    struct Session {
        std::string from, key, program;
        // The name of the session's permission in each group.
        std::map<std::string, std::string> permissions;
        std::string application_of;
        uint64_t age_s = 0;
    };
    struct Key {
        std::string key;
        uint64_t sessions = 0;
        // It is empty if the key has not been used since assentd started.
        std::optional<uint64_t> last_connected_s;
        std::string last_from;
    };
    // The number of all sessions, of which `sessions` may list only the oldest.
    uint64_t count = 0;
    std::vector<Session> sessions;
    std::vector<Key> keys;
};

// ---- Conversion

// These functions serialize a document on one line. They replace invalid UTF-8 with U+FFFD.
std::string to_json(const Status& status);
std::string to_json(const Participants& lists);
std::string to_json(const Sessions& sessions);

// These functions return nothing unless `json` is an object. They ignore unknown fields, and a
// field that is missing or has another type keeps its default, because the writer may have another
// version. parse_status() also accepts the JSON of Participants. The nesting of `json` does not
// affect the use of the stack.
std::optional<Status> parse_status(std::string_view json);
std::optional<Sessions> parse_sessions(std::string_view json);

// These functions return the name that the value has in JSON.
const char* to_string(NodeState state);
const char* to_string(DiskState state);
const char* to_string(ApplicationKind kind);
const char* to_string(ReplicationMode mode);
const char* to_string(ReplicationPath path);
const char* to_string(TcpReason reason);
const char* to_string(Health health);
// Returns the value that has `name` in JSON, or `unknown`.
ApplicationKind parse_application_kind(std::string_view name);

// ---- Queries

struct ListedParticipant : Participant {
    bool is_voter = false;
};
// Returns the voters and observers, sorted by node ID. For a node that appears with two ledgers,
// the result contains only the entry that is present, which describes the new ledger.
std::vector<ListedParticipant> list_participants(const Participants& lists);
bool has_node(const Nodes& nodes, uint32_t node);
// Returns whether an arbiter is in contact with the node.
bool is_seen_by_arbiter(const Participants& lists, uint32_t node);
// Returns the peer connections that are down although the peer is a corosync member.
std::vector<Link> find_broken_links(const Status& status);
// Returns the participants whose store differs from that of the majority.
std::vector<Participant> find_diverged_participants(const Status& status);

}  // namespace assent::status
