// A node's report to the arbiters, which lists the groups that the node could serve (rule R21).
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include <vector>

#include "consensus/core/types.h"

namespace assent {

// The state of one open group on the reporting node.
struct GroupReadiness {
    ClusterId cluster;
    LedgerId ledger;
    // The node could become master and confirm writes, provided that it is in sync.
    bool is_ready = false;
    // The node's last confirmed entry, and the digest of its last EPOCH entry (rule R24).
    EntryId confirmed{};
    uint64_t epoch_digest = 0;
    bool operator==(const GroupReadiness&) const = default;
};

using NodeReport = std::vector<GroupReadiness>;

// A node checks this often whether its report has changed.
constexpr int64_t kNodeReportCheckUs = 200'000;
// A node repeats an unchanged report at the first check after this time.
constexpr int64_t kNodeReportIntervalUs = 900'000;
// An arbiter considers a node lost when its last report is this old.
constexpr int64_t kNodeReportLifetimeUs = 2'000'000;

}  // namespace assent
