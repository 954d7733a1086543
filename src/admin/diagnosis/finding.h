// A finding is one cause of a problem, as in Ceph's health checks. assent_findings(7) lists them.
// The functions perform no I/O.
#pragma once

#include <string>
#include <vector>

#include "common/status/status.h"
#include "common/status/verdict.h"
#include "proto/host.pb.h"

namespace assent::diagnosis {

using status::Severity;

// A rule writes $NODES, $GROUPS and $CTL for the nodes, the groups and "assentctl -g GROUP", so that
// equal causes can be merged. It omits the final periods.
struct Finding {
    // A stable identifier that scripts can match, such as "disk-full".
    std::string id{};
    Severity severity = Severity::advice;
    // One sentence that states what is wrong.
    std::string cause{};
    std::string remedy{};
    // The affected nodes and groups, if the cause concerns particular ones.
    status::Nodes nodes{};
    std::vector<std::string> groups{};
    // The lines of corosync.conf to which the remedy refers, if any.
    std::string configuration{};
    // See pb::HostCheck::Finding::is_local.
    bool is_local = false;
};
using Findings = std::vector<Finding>;

// Returns whether there is a finding with this ID, which must concern `node` unless that is 0.
bool has_finding(const Findings& findings, std::string_view id, uint32_t node = 0);

// Appends the first sentence of another program's message to the cause. Any further sentences are
// that program's advice, and replace the remedy.
Finding quote_message(Finding finding, const std::string& message);

// Merges the findings that have the same cause, completes their sentences, and sorts them by
// severity. The sentences are then bounded and have no control characters, but may be invalid UTF-8.
Findings finish_findings(const Findings& findings, const status::Names& names);

pb::HostCheck::Finding encode_finding(const Finding& finding);
// Accepts any input, because the sender may have another version.
Finding decode_finding(const pb::HostCheck::Finding& encoded);

// Returns "a, b and c". Lists only the first few items, and states how many were omitted.
std::string join_list(const std::vector<std::string>& items);
std::string describe_nodes(const status::Names& names, const status::Nodes& nodes);
// Returns a phrase such as "groups kv and jobs".
std::string describe_groups(std::vector<std::string> groups);
// Returns the start of a command that concerns `group`, such as "assentctl -g jobs".
std::string name_assentctl(const std::string& group);

}  // namespace assent::diagnosis
