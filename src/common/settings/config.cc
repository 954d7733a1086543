#include "common/settings/config.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/base/log.h"
#include "common/settings/keys.h"

namespace assent {
namespace {

using Problems = std::vector<std::string>;

GroupConfig read_group(const Section& section, const std::string& name) {
    const settings::Values values(section, name + ".");
    const std::string kind = values.text("application");
    return {name,
            kind == "kv"            ? ApplicationKind::kv
            : kind == "subscribers" ? ApplicationKind::subscribers
                                    : ApplicationKind::attached,
            values.text("user"),
            uint32_t(values.number("priority")),
            values.list("status"),
            values.list("read"),
            values.list("write"),
            values.list("admin"),
            uint32_t(values.number("digest_every")),
            uint32_t(values.number("min_version"))};
}

void read_timers(const settings::Values& values, DaemonConfig& config, Problems& problems) {
    config.heartbeat_ms = values.number("heartbeat_ms");
    config.master_timeout_ms = values.number("master_timeout_ms");
    config.request_timeout_ms = values.number("request_timeout_ms");
    config.startup_wait_ms = values.number("startup_wait_ms");
    if (config.master_timeout_ms < 2 * config.heartbeat_ms)
        problems.push_back(
            fmt::format("master_timeout_ms ({}) must be at least twice heartbeat_ms ({})",
                        config.master_timeout_ms, config.heartbeat_ms));
}

void read_sizes(const settings::Values& values, DaemonConfig& config, Problems& problems) {
    // Each segment keeps a descriptor open. The systemd unit allows 16384, and clients need some.
    constexpr uint64_t kMaxSegments = 8192;
    const uint64_t segment = config.ledger_segment_bytes = values.number("ledger_segment_bytes");
    config.ledger_retain_bytes = values.number("ledger_retain_bytes");
    config.is_segment_size_default = !values.has("ledger_segment_bytes");
    config.is_retention_default = !values.has("ledger_retain_bytes");
    config.ledger_quota_bytes = values.number("ledger_quota_bytes");
    config.backlog_limit_bytes = values.number("backlog_limit_bytes");
    config.kv_cache_bytes = values.number("kv_cache_bytes");
    config.max_write_bytes = values.number("max_write_bytes");
    config.max_attached_write_bytes = values.has("max_write_bytes")
                                          ? config.max_write_bytes
                                          : std::min<uint64_t>(2u << 20, segment / 2);
    if (segment < 2 * config.max_write_bytes)
        problems.emplace_back("ledger_segment_bytes must be at least twice max_write_bytes");
    const uint64_t max_quota = kMaxSegments / config.groups.size() * segment;
    if (!values.has("ledger_quota_bytes"))
        config.ledger_quota_bytes = std::min(config.ledger_quota_bytes, max_quota);
    // A full ledger can drop entries only after the next compaction point and after the store has
    // flushed its memory. Both require further writes, for which the quota must leave room.
    const uint64_t overhead = 6 * segment + (64u << 20);
    if (!values.has("backlog_limit_bytes"))
        config.backlog_limit_bytes =
            std::min(config.backlog_limit_bytes,
                     std::max(config.ledger_quota_bytes, overhead) - overhead);
    if (const uint64_t min_quota =
            std::max(config.ledger_retain_bytes, config.backlog_limit_bytes) + overhead;
        config.ledger_quota_bytes < min_quota)
        problems.push_back(
            fmt::format("ledger_quota_bytes must be at least {} (the greater of "
                        "ledger_retain_bytes and backlog_limit_bytes, plus six segments, plus 64M)",
                        min_quota));
    if (config.ledger_quota_bytes > max_quota)
        problems.push_back(fmt::format(
            "ledger_quota_bytes must be at most {}, because assentd can keep only {} segments open "
            "across all groups. Lower the quota, or raise ledger_segment_bytes",
            max_quota, kMaxSegments));
}

void check_sections(const Section& section, const DaemonConfig& config, Problems& problems) {
    for (const auto& [key, value] : settings::select_cluster_settings(section)) {
        const std::string group = key.substr(0, key.find('.'));
        if (settings::find_setting(key)->name.starts_with('*') && !config.find_group(group))
            problems.push_back(fmt::format("{}: {} is not in groups", key, group));
    }
}

}  // namespace

DaemonConfig parse_config(const Section& section, const std::string& source) {
    settings::validate_settings(section, source);
    const settings::Values values(section);
    DaemonConfig config;
    Problems problems;
    for (const std::string& name : values.list("groups"))
        config.groups.push_back(read_group(section, name));
    config.quorum_group =
        values.has("quorum_group") ? values.text("quorum_group") : config.groups.front().name;
    if (!config.find_group(config.quorum_group))
        problems.push_back(fmt::format("quorum_group: {} is not in groups", config.quorum_group));
    config.admins = values.list("admins");
    config.arbiters = values.list("arbiters");
    config.last_man_standing = values.text("arbiter_votes") == "last_man";
    config.listen = values.text("listen");
    config.port = uint16_t(values.number("port"));
    config.client_port = uint16_t(values.number("client_port"));
    if (config.client_port == config.port || config.client_port == kAgentPort)
        problems.emplace_back("client_port must differ from port and from the agent's port 5406");
    config.client_tls = values.text("client_tls") == "on";
    config.tls = values.text("tls") != "off";
    config.log_level = log_level_by_name(values.text("log_level"));
    if (values.text("replication") == "cpg") config.replication = status::ReplicationMode::cpg;
    if (values.text("replication") == "tcp") config.replication = status::ReplicationMode::tcp;
    read_timers(values, config, problems);
    read_sizes(values, config, problems);
    check_sections(section, config, problems);
    settings::reject_problems(std::move(problems), source);
    return config;
}

Result<void> check_peer_encryption(const DaemonConfig& config, bool encrypted) {
    if (!config.tls || encrypted) return {};
    return Error{
        "corosync does not encrypt its traffic, which carries writes and the TLS keys for the "
        "connections between nodes. To enable encryption, run corosync-keygen and copy "
        "/etc/corosync/authkey to all nodes. Then set crypto_cipher: aes256 and crypto_hash: "
        "sha256 in the 'totem' section of corosync.conf and restart corosync. Alternatively, "
        "set 'tls: off' in assent.conf if the network is dedicated to the cluster"};
}

std::vector<std::string> list_critical_arbiters(const std::vector<std::string>& arbiters,
                                                const std::vector<std::string>& host_addresses) {
    std::vector<std::string> on_host;
    for (const std::string& arbiter : arbiters) {
        const auto is_its_host = [&arbiter](const std::string& address) {
            return arbiter == address || arbiter.starts_with(address + ":") ||
                   arbiter.starts_with("[" + address + "]");
        };
        if (std::ranges::any_of(host_addresses, is_its_host)) on_host.push_back(arbiter);
    }
    if (2 * on_host.size() < arbiters.size()) on_host.clear();
    return on_host;
}

}  // namespace assent
