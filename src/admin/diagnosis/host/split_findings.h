// Reports configurations in which corosync's quorum, or fencing, can favor a different side of a
// split than assent's majority does. Also generates a safe configuration. The functions perform no
// I/O.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "admin/diagnosis/host/rules.h"
#include "common/settings/config.h"
#include "corosync/cluster.h"

namespace assent::diagnosis {

// One version of corosync's configuration: either the running one or the one in corosync.conf.
struct ClusterSetup {
    // All keys of corosync.conf, named as they are in cmap.
    Section keys;
    std::vector<Node> nodes;
    DaemonConfig assent;
    // The vote counts of the running corosync. Null unless corosync is running with `keys`.
    const VoteCounts* counts = nullptr;
    bool has_crmsh = false;
};

// Returns the findings that follow from the configuration alone.
std::vector<Finding> find_quorum_conflicts(const ClusterSetup& setup,
                                           const PacemakerPolicy& pacemaker);

// Returns the findings that follow from the current voters and arbiters of the groups.
// `statuses` holds the status of each group.
std::vector<Finding> find_group_conflicts(const ClusterSetup& setup,
                                          const std::vector<status::Status>& statuses);

// Returns 'quorum' and 'assent' sections that make quorum always follow assent's majority. They
// include an arbiter if the votes can tie or if `setup` has one.
std::string make_safe_configuration(const ClusterSetup& setup);

}  // namespace assent::diagnosis
