// Converts the documents of status.h to and from JSON. Each field is named once, in visit().
#include <array>
#include <limits>
#include <nlohmann/json.hpp>

#include "common/status/causes.h"
#include "common/status/status.h"

namespace assent::status {
namespace {

// ---- The names of values, in the order of their enumerators

template <typename Enum> constexpr std::nullptr_t kNames{};
template <>
constexpr std::array kNames<NodeState>{"unknown",   "master",   "follower",
                                       "candidate", "observer", "waiting"};
template <> constexpr std::array kNames<DiskState>{"unknown", "", "slow", "nearly full"};
template <>
constexpr std::array kNames<ApplicationKind>{"unknown", "kv", "attached", "subscribers",
                                             "settings"};
template <>
constexpr std::array kNames<FaultKind>{"unknown",        "switch-failed", "method-failed",
                                       "results-differ", "state-invalid", "state-discarded",
                                       "task-failed"};
template <> constexpr std::array kNames<ReplicationMode>{"unknown", "auto", "cpg", "tcp"};
template <> constexpr std::array kNames<ReplicationPath>{"unknown", "cpg", "tcp"};
template <>
constexpr std::array kNames<TcpReason>{"unknown",    "",
                                       "configured", "unencrypted",
                                       "silent",     "backlogged",
                                       "slow",       "over_budget",
                                       "too_large",  "follows_master"};
template <>
constexpr std::array kNames<Health>{"unknown",
                                    "healthy",
                                    "behind",
                                    "rejecting",
                                    "inconsistent",
                                    "absent",
                                    "hung",
                                    "slow",
                                    "loading",
                                    "failed",
                                    "diverged",
                                    "offline",
                                    "silent",
                                    "no connection",
                                    "different ledger",
                                    "different history",
                                    "rolled back"};
static_assert(kNames<Health>.size() == size_t(Health::rolled_back) + 1);

template <typename Enum> const char* get_name(Enum value) { return kNames<Enum>[size_t(value)]; }
const char* get_name(assent_cause_t cause) { return cause_name(ASSENT_CAUSE_OTHER_ERROR, cause); }

template <typename Enum> Enum parse_name(std::string_view name) {
    for (size_t i = 0; i < kNames<Enum>.size(); ++i) {
        if (name == kNames<Enum>[i]) return Enum(i);
    }
    return Enum::unknown;
}

template <> assent_cause_t parse_name(std::string_view name) {
#define ASSENT_PARSE_CAUSE(constant, number, text) \
    if (name == (text)) return constant;
    ASSENT_FOR_EACH_CAUSE(ASSENT_PARSE_CAUSE)
#undef ASSENT_PARSE_CAUSE
    return ASSENT_CAUSE_OTHER_ERROR;
}

// ---- The fields. Each call of `field` returns `field`, so that calls can be chained.

// How a zero, an empty string or an empty list is written. An empty optional is null by default.
enum IfEmpty : uint8_t { kKeepIfEmpty, kNullIfEmpty, kOmitIfEmpty };

// clang-format off
void visit(auto& field, Percentiles& value) {
    field("p50", value.p50_us)("p99", value.p99_us);
}
void visit(auto& field, Histogram& value) {
    field("count", value.count)("sum_us", value.sum_us)("buckets_us", value.buckets);
}
void visit(auto& field, Latency& value) {
    field("last_minute_us", value.last_minute);
    visit(field, static_cast<Histogram&>(value));
}
void visit(auto& field, Participant::SnapshotTransfer& value) {
    field("bytes", value.bytes)("estimated_bytes", value.estimated_bytes);
}
void visit(auto& field, Participant& value) {
    field("node", value.node)("name", value.name, kOmitIfEmpty);
    field("address", value.address, kOmitIfEmpty)("version", value.version, kOmitIfEmpty);
    field("ledger_id", value.ledger_id)("votes", value.votes)("present", value.is_present);
    field("durable", value.durable)("accepted", value.accepted)("lag", value.lag);
    field("entries_per_second", value.entries_per_second)("seconds_left", value.seconds_left);
    field("loading", value.loading)("bytes_per_second", value.bytes_per_second);
    field("application", value.health);
    field("application_version", value.application_version, kOmitIfEmpty)("disk", value.disk);
    field("sync_us", value.sync_us, kNullIfEmpty);
    field("packet_loss_percent", value.packet_loss_percent, kOmitIfEmpty);
    field("disk_us", value.disk_latency)("application_us", value.application_latency);
    field("ack_us", value.ack_latency);
}
void visit(auto& field, Arbiter& value) {
    field("address", value.address)("id", value.id, kNullIfEmpty)("reachable", value.is_reachable);
    field("can_store", value.can_store)("problem", value.problem);
    field("up_to_date", value.is_up_to_date)("refused_as_clone", value.refuses_this_node_as_clone);
    field("refused_clones", value.refused_clones, kNullIfEmpty);
    field("group_retired", value.has_retired_group)("rejects_key", value.rejects_key);
    field("duplicate_of", value.duplicate_of, kNullIfEmpty)("running_nodes", value.running_nodes);
    field("refusal", value.refusal);
}
void visit(auto& field, Link& value) {
    field("node", value.node)("up", value.is_up)("address", value.address)("reason", value.reason);
    field("encrypted", value.is_encrypted)("small_packets", value.has_small_packets);
    field("sent_bytes", value.sent_bytes)("received_bytes", value.received_bytes);
    field("failures", value.failures)("round_trip", value.round_trip);
}
void visit(auto& field, Application::Method& value) {
    field("name", value.name)("calls", value.calls)("errors", value.errors);
    field("duration_us", value.duration_us);
}
void visit(auto& field, Application::Fault& value) {
    field("kind", value.kind)("message", value.message)("index", value.index, kNullIfEmpty);
    field("count", value.count);
}
void visit(auto& field, Application& value) {
    field("kind", value.kind)("state", value.state)("reason", value.reason);
    field("durable", value.durable)("format", value.format, kOmitIfEmpty);
    field("checkpoint_overdue", value.is_checkpoint_overdue, kOmitIfEmpty);
    field("awaits_import", value.awaits_import, kOmitIfEmpty);
    field("lacks_snapshots", value.lacks_snapshots, kOmitIfEmpty);
    field("min_version", value.min_version, kOmitIfEmpty);
    field("compared_index", value.compared_index, kOmitIfEmpty);
    field("rebuild_error", value.rebuild_error, kOmitIfEmpty);
    field("active_version", value.active_version, kOmitIfEmpty);
    field("upgrade_held", value.is_upgrade_held, kOmitIfEmpty);
    field("pending_version", value.pending_version, kOmitIfEmpty);
    field("faults", value.faults, kOmitIfEmpty);
    field("methods", value.methods, kOmitIfEmpty);
}
void visit(auto& field, Participants::VoterChange& value) {
    field("node", value.node, kNullIfEmpty)("change", value.change)("waits_for", value.waits_for);
}
void visit(auto& field, Participants::Bottleneck& value) {
    field("node", value.node)("reason", value.reason);
}
void visit(auto& field, Names::Node& value) {
    field("node", value.node)("name", value.name);
}
void visit(auto& field, Participants& value) {
    field("group", value.group)("cluster_id", value.cluster_id)("reason", value.reason);
    field("cluster_name", value.names.cluster)("nodelist", value.names.nodes);
    field("voters", value.voters)("observers", value.observers)("in_sync", value.in_sync);
    field("arbiters", value.arbiters)("voter_changes", value.voter_changes);
    field("bottleneck", value.bottleneck);
}
void visit(auto& field, Status::Loss& value) {
    field("epoch", value.epoch)("index", value.index)("holder", value.holder, kNullIfEmpty);
    field("time_ms", value.time_ms);
}
void visit(auto& field, Status::Election& value) {
    field("time_ms", value.time_ms)("master", value.master);
    field("previous_master", value.previous_master, kNullIfEmpty)("pause_ms", value.pause_ms);
}
void visit(auto& field, Status::Ancestor& value) {
    field("cluster_id", value.cluster_id)("index", value.index);
}
void visit(auto& field, Status::Mismatch& value) {
    field("index", value.index)("nodes", value.nodes)("reason", value.reason);
}
void visit(auto& field, Status::View& value) {
    field("ring", value.ring)("members", value.online_nodes)("changes", value.changes);
}
void visit(auto& field, Status::Indexes& value) {
    field("first", value.first)("last", value.last)("durable", value.durable);
    field("stored", value.stored)("confirmed", value.confirmed)("applied", value.applied);
}
void visit(auto& field, Status::Ledger& value) {
    field("bytes", value.bytes)("retain_bytes", value.retain_bytes);
    field("quota_bytes", value.quota_bytes)("disk_free_bytes", value.disk_free_bytes);
    field("retention_reason", value.retention_reason);
}
void visit(auto& field, Status::LaggingSubscriber& value) {
    field("node", value.node)("pid", value.pid, kNullIfEmpty)("name", value.name);
    field("bytes", value.bytes)("has_gap", value.has_gap)("is_stalled", value.is_stalled);
}
void visit(auto& field, Status::Backlog& value) {
    field("bytes", value.bytes)("limit_bytes", value.limit_bytes)("lagging", value.lagging);
}
void visit(auto& field, Status::Leases& value) {
    field("count", value.count)("keys", value.keys)("bytes", value.bytes);
    field("quota_bytes", value.quota_bytes);
}
void visit(auto& field, Status::Claims& value) {
    field("held", value.held)("waiting", value.waiting)("bytes", value.bytes);
    field("quota_bytes", value.quota_bytes);
}
void visit(auto& field, Replication::Paths& value) {
    field("cpg", value.cpg)("tcp", value.tcp);
}
void visit(auto& field, Replication::Fallbacks& value) {
    field("too_large", value.too_large)("silent", value.silent)("backlogged", value.backlogged);
    field("slow", value.slow)("over_budget", value.over_budget)("follows_master", value.follows_master);
}
void visit(auto& field, Replication& value) {
    field("mode", value.mode)("path", value.path)("reason", value.reason);
    field("path_changes", value.path_changes)("proposals", value.proposals)("acks", value.acks);
    field("fallbacks", value.fallbacks)("ring_delay_us", value.ring_delay_us);
}
void visit(auto& field, Status::Writes& value) {
    field("confirmed", value.confirmed)("cancelled", value.cancelled)("unknown", value.unknown);
}
void visit(auto& field, Status::Reads& value) {
    field("master", value.master)("forwarded", value.forwarded)("local", value.local);
}
void visit(auto& field, Status::Latencies& value) {
    field("write", value.write)("read", value.read)("disk", value.disk);
    field("application", value.application);
}
void visit(auto& field, Status& value) {
    visit(field, static_cast<Participants&>(value));
    field("node", value.node)("version", value.version, kOmitIfEmpty);
    field("history_id", value.history_id)("fencing_number", value.fencing_number);
    field("restoring", value.is_restoring)("last_backup_ms", value.last_backup_ms);
    field("ancestor", value.ancestor, kOmitIfEmpty)("state", value.state);
    field("cause", value.cause, kNullIfEmpty)("quorate", value.is_quorate)("epoch", value.epoch);
    field("master", value.master, kNullIfEmpty)("can_write", value.can_write);
    field("can_read", value.can_read)("tolerated_failures", value.tolerated_failures);
    field("critical_nodes", value.critical_nodes)("tolerance_reason", value.tolerance_reason);
    field("in_sync_for_all_groups", value.in_sync_for_all_groups)("view", value.view);
    field("dead_paths", value.dead_paths)("index", value.index);
    field("foreign_node", value.foreign_node, kNullIfEmpty)("config_problem", value.config_problem);
    field("ledger_damage", value.ledger_damage)("disk_stalled", value.is_disk_stalled);
    field("lacks_confirmed_writes", value.lacks_confirmed_writes)("losses", value.losses);
    field("quarantined", value.quarantined)("replaced_data", value.replaced_data);
    field("mismatch", value.mismatch)("connections", value.links)("replication", value.replication);
    field("application", value.application)("ledger", value.ledger);
    field("backlog", value.backlog);
    field("leases", value.leases, kOmitIfEmpty)("locks", value.claims, kOmitIfEmpty);
    field("writes", value.writes)("reads", value.reads)("master_changes", value.master_changes);
    field("sessions", value.sessions)("latency", value.latency)("elections", value.elections);
}
void visit(auto& field, Sessions::Session& value) {
    field("from", value.from)("key", value.key, kNullIfEmpty)("program", value.program);
    field("rights", value.permissions)("application_of", value.application_of, kNullIfEmpty);
    field("age_s", value.age_s);
}
void visit(auto& field, Sessions::Key& value) {
    field("key", value.key)("sessions", value.sessions)("last_connected_s", value.last_connected_s);
    field("last_from", value.last_from, kNullIfEmpty);
}
void visit(auto& field, Sessions& value) {
    field("count", value.count)("sessions", value.sessions)("keys", value.keys);
}
// clang-format on

// ---- Writing and reading

template <typename T, template <typename...> typename Template> constexpr bool kIs = false;
template <template <typename...> typename Template, typename... Arguments>
constexpr bool kIs<Template<Arguments...>, Template> = true;

// Adds the fields that it visits to `object`. It does not modify them.
struct Writer {
    using Json = nlohmann::ordered_json;
    Json object;

    template <typename T> Writer& operator()(const char* key, T& value, IfEmpty mode = {}) {
        bool is_empty = false;
        if constexpr (requires { value.empty(); }) is_empty = value.empty();
        if constexpr (requires { bool(value); }) is_empty = !bool(value);
        if (!is_empty || mode != kOmitIfEmpty)
            object[key] = is_empty && mode == kNullIfEmpty ? Json() : convert(value);
        return *this;
    }

    template <typename T> static Json convert(T& value) {
        if constexpr (std::is_enum_v<T>) {
            return get_name(value);
        } else if constexpr (kIs<T, std::optional>) {
            return value ? convert(*value) : Json();
        } else if constexpr (kIs<T, std::vector>) {
            Json list = Json::array();
            for (auto& element : value) list.push_back(convert(element));
            return list;
        } else if constexpr (std::is_aggregate_v<T>) {
            Writer writer;
            visit(writer, value);
            return std::move(writer.object);
        } else {
            return Json(value);
        }
    }
};

// Sets the fields that it visits from `object`. It descends only as deep as the types are nested.
struct Reader {
    // Unlike ordered_json, this type parses and destroys any nesting without recursion.
    using Json = nlohmann::json;
    const Json& object;

    template <typename T> Reader& operator()(const char* key, T& value, IfEmpty = {}) {
        if (const auto found = object.find(key); found != object.end()) convert(*found, value);
        return *this;
    }

    // Returns false and leaves `value` unchanged if `json` does not have the type of `value`.
    template <typename T> static bool convert(const Json& json, T& value) {
        if constexpr (std::is_enum_v<T>) {
            if (!json.is_string()) return false;
            value = parse_name<T>(json.get_ref<const std::string&>());
        } else if constexpr (std::is_same_v<T, bool> || std::is_same_v<T, std::string>) {
            if (std::is_same_v<T, bool> ? !json.is_boolean() : !json.is_string()) return false;
            json.get_to(value);
        } else if constexpr (std::is_unsigned_v<T>) {
            if (!json.is_number_unsigned() || json.get<uint64_t>() > std::numeric_limits<T>::max())
                return false;
            json.get_to(value);
        } else if constexpr (kIs<T, std::optional>) {
            if (typename T::value_type inner{}; convert(json, inner)) value = std::move(inner);
            return value.has_value();
        } else if constexpr (kIs<T, std::pair>) {
            return json.is_array() && json.size() == 2 && convert(json[0], value.first) &&
                   convert(json[1], value.second);
        } else if constexpr (kIs<T, std::vector>) {
            if (!json.is_array()) return false;
            for (const Json& element : json) {
                if (!convert(element, value.emplace_back())) value.pop_back();
            }
        } else if (!json.is_object()) {
            return false;
        } else if constexpr (kIs<T, std::map>) {
            for (const auto& item : json.items()) convert(item.value(), value[item.key()]);
        } else {
            Reader reader{json};
            visit(reader, value);
        }
        return true;
    }
};

template <typename Document> std::string write_document(const Document& document) {
    Writer writer;
    writer.object["schema"] = 1;
    // The cast lets the writer share visit() with the reader.
    visit(writer, const_cast<Document&>(document));
    return writer.object.dump(-1, ' ', false, Writer::Json::error_handler_t::replace);
}

template <typename Document> std::optional<Document> read_document(std::string_view json) {
    std::optional<Document> document;
    Reader::convert(Reader::Json::parse(json, nullptr, false), document);
    return document;
}

}  // namespace

std::string to_json(const Status& status) { return write_document(status); }
std::string to_json(const Participants& lists) { return write_document(lists); }
std::string to_json(const Sessions& sessions) { return write_document(sessions); }

std::optional<Status> parse_status(std::string_view json) { return read_document<Status>(json); }
std::optional<Sessions> parse_sessions(std::string_view json) {
    return read_document<Sessions>(json);
}

const char* to_string(NodeState state) { return get_name(state); }
const char* to_string(DiskState state) { return get_name(state); }
const char* to_string(ApplicationKind kind) { return get_name(kind); }
const char* to_string(ReplicationMode mode) { return get_name(mode); }
const char* to_string(ReplicationPath path) { return get_name(path); }
const char* to_string(TcpReason reason) { return get_name(reason); }
const char* to_string(Health health) { return get_name(health); }
ApplicationKind parse_application_kind(std::string_view name) {
    return parse_name<ApplicationKind>(name);
}

}  // namespace assent::status
