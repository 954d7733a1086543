// Decides from the peers' reports whether this node may have missed a change of the permissions
// (rule R27). Performs no I/O. All times are in microseconds of one monotonic clock.
#pragma once

#include <map>
#include <string>

#include "consensus/core/update.h"
#include "proto/settings.pb.h"

namespace assent {

class PeerPermissions {
  public:
    // Records a peer's report, which may be a repetition. It still counts after the peer has left.
    // `is_current` states whether a quorum has confirmed this node's settings since its start.
    void observe(uint32_t node, const pb::HostState& state, uint64_t own_version, bool is_current,
                 int64_t now_us);
    // Dismisses the reports whose permissions this node has adopted.
    void dismiss_adopted(uint64_t own_version, const std::string& own_digest);
    // Dismisses the reports that were observed before `time_us`.
    void dismiss_before(int64_t time_us);
    // Returns the time since which a report has been neither adopted nor dismissed, or kNever.
    int64_t pending_since_us() const;

  private:
    struct Report {
        pb::HostState state;
        // Whether the version exceeded this node's. After a recovery, newer ones can be lower.
        bool was_higher = false;
        int64_t observed_us = 0;
        int64_t pending_since_us = kNever;
    };
    std::map<uint32_t, Report> reports_;
};

}  // namespace assent
