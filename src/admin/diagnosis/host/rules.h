// Derives findings from the state of a host, its corosync and its configuration files, which
// admin/check collects. The functions perform no I/O.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "admin/diagnosis/facts.h"
#include "admin/diagnosis/finding.h"
#include "common/status/status.h"
#include "corosync/cluster.h"
#include "corosync/query.h"
#include "proto/host.pb.h"
#include "proto/settings.pb.h"

namespace assent::diagnosis {

// The state of corosync-qdevice.service, which pcs starts for every quorum device model.
enum class QdeviceUnit {
    missing,
    masked,
    unprotected,  // assent's drop-in is missing
    skipped,      // the drop-in skips the start if the model is "assent"
};

// The cluster management tools that are installed on this host.
struct ClusterTools {
    bool has_pcs = false;
    bool has_crmsh = false;
    QdeviceUnit qdevice_unit = QdeviceUnit::missing;
};

// The settings in Pacemaker's CIB that decide what happens after a split.
struct PacemakerPolicy {
    bool has_resources = false;
    bool fences_without_quorum = false;
};

// The input to the checks. A field is empty if the information could not be obtained.
struct HostFacts : Facts {
    // This host's node ID, or 0.
    uint32_t node = 0;
    // All keys of this host's corosync.conf.
    std::optional<Section> file_conf;
    // The error message if corosync would not start with that file.
    std::string file_error;
    // True if the host has no other nodes, no settings of a cluster, and no running assentd.
    bool is_unused = false;
    // The keys in cmap: the configuration that corosync is running with, and its runtime state.
    std::optional<Section> running_conf;
    // True if corosync is not running.
    bool corosync_missing = false;
    // True if corosync did not respond before the deadline.
    bool is_corosync_unresponsive = false;
    // True if no address in the nodelist belongs to this host.
    bool is_unlisted = false;
    // The addresses of this node in corosync.conf that the host lacks.
    std::vector<std::string> missing_addresses;
    // True if this node's last known settings take it out of the nodelist.
    bool is_leaving = false;
    // See is_quorum_forced().
    bool is_quorum_forced = false;
    std::optional<VoteCounts> votes;
    // See CorosyncInfo::device_problem.
    std::string device_problem;
    // The nodes of the running configuration, with the addresses that corosync is using.
    std::vector<Node> running_nodes;
    // See CorosyncInfo::dead_links.
    std::vector<std::pair<uint32_t, uint32_t>> dead_links;
    // The result of resolving each address in corosync.conf as corosync would resolve it now: a
    // numeric address, or nothing if the lookup failed.
    std::map<std::string, std::optional<std::string>> resolved_addresses;
    // The groups on libcpg, and the members that groups with the same names have in assent.
    CpgGroups libcpg_groups;
    CpgGroups switched_groups;
    ClusterTools tools;
    PacemakerPolicy pacemaker;

    // The settings in assent.conf.
    Section assent_conf;
    std::string assent_conf_path;
    // The error message if assent.conf cannot be parsed.
    std::string assent_conf_error;
    // The error message if assentd rejects the options in /etc/default/assentd.
    std::string daemon_options_error;
    // The cluster's settings, or nothing if this user cannot read them.
    std::optional<Section> cluster_settings = Section();
    // This host's own inspection.
    std::optional<pb::HostInspection> inspection;
    // True if systemd manages the host, and does not start Pacemaker at boot.
    bool is_pacemaker_disabled = false;
    // See pb::HostCheck::backup_timer_time_ms.
    uint64_t backup_timer_time_ms = 0;
    // Each source of facts that could not be read, and the reason.
    std::map<std::string, std::string> unchecked_sources;
};

// Returns every entry of the nodelist. If a node's ID would be generated from a host name, it is
// returned as 0.
std::vector<Node> list_all_nodes(const Section& keys);

// Returns a sentence without a final period.
std::string describe_conflict(const pb::RemovalConflict& conflict);

// Runs all checks. The result has no `agent_pid`.
pb::HostCheck check_host(const HostFacts& facts);

}  // namespace assent::diagnosis
