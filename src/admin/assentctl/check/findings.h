// Derives the findings of `assentctl check` from the observed state of corosync, its configuration
// files and assentd. The functions perform no I/O.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "corosync/cluster.h"
#include "corosync/query.h"
#include "admin/diagnosis/rules.h"
#include "admin/assentctl/check/cluster_tools.h"
#include "common/text/encoding.h"
#include "proto/host.pb.h"
#include "proto/settings.pb.h"
#include "common/status/status.h"

namespace assent::ctl {

// The settings in Pacemaker's CIB that decide what happens after a split.
struct PacemakerPolicy {
    bool has_resources = false;
    bool fences_without_quorum = false;
};

// The input to the checks. A field is empty if the information could not be obtained.
struct Facts {
    // All keys of this host's corosync.conf.
    std::optional<Section> file_conf;
    // The error message if corosync.conf cannot be parsed.
    std::string file_error;
    // True if the agent maintains corosync.conf.
    bool is_conf_owned = false;
    // The keys in cmap: the configuration that corosync is running with, and its runtime state.
    std::optional<Section> running_conf;
    // True if corosync is not running.
    bool corosync_missing = false;
    // True if corosync did not respond before the deadline.
    bool is_corosync_unresponsive = false;
    // True if corosync is not running, and no address in the nodelist belongs to this host.
    bool is_unlisted = false;
    std::optional<VoteCounts> votes;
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
    // The error message if this host's assentd is unreachable or did not respond.
    std::string assentd_error;
    // The status of each group that assentd has reported. The selected group is first.
    std::vector<status::Status> groups;
    // Why assentd has refused the status of a group, unless the user lacks the permission.
    std::vector<std::string> status_errors;
    // The information that each assentd reports about its host. The local host is first.
    std::vector<pb::Host> hosts;
    PacemakerPolicy pacemaker;

    // The settings in assent.conf.
    Section assent_conf;
    std::string assent_conf_path;
    // The error message if assent.conf cannot be parsed.
    std::string assent_conf_error;
    // The cluster's settings, or nothing if this user cannot read them.
    std::optional<Section> cluster_settings = Section();
    // This host's own inspection, and whether the host was set up for an agent.
    std::optional<pb::HostInspection> inspection;
    bool has_agent_state = false;
    int64_t now_ms = 0;

    // Descriptions of the sources that were checked. Used only for the output.
    std::vector<std::string> checked_sources;
    // Descriptions of the sources that could not be checked, with the reasons. Used only for the
    // output.
    std::vector<std::string> unchecked_sources;
};

using diagnosis::Severity;

// One problem that `assentctl check` reports.
struct Finding {
    // A stable identifier that scripts can match, such as "two-node".
    std::string id{};
    Severity severity = Severity::advice;
    // The effect that the problem has or will have.
    std::string consequence{};
    // The observed cause of the problem.
    std::string cause{};
    std::string remedy{};
    // The lines of corosync.conf that the remedy refers to, if any.
    std::string configuration{};
    // The first group whose status shows the problem, or empty if the problem concerns the host.
    std::string group{};
};

const char* severity_name(Severity severity);

// Returns all findings, the most severe first.
std::vector<Finding> find_problems(const Facts& facts);

}  // namespace assent::ctl
