// Makes the local ledger retain the entries that the subscribers of all nodes still need, and
// reports the subscribers that approach the limit (rule R30).
#pragma once

#include <set>
#include <tuple>
#include <vector>

#include "daemon/group/members/roster.h"
#include "daemon/group/ports.h"
#include "daemon/group/streams/decided_entry_cache.h"

namespace assent {

class Backlogs {
  public:
    // The references must outlive this object.
    Backlogs(std::string group, const Roster& roster, const DecidedEntryCache& cache,
             const Core& core, ports::Ledger& ledger)
        : group_(std::move(group)), roster_(roster), cache_(cache), core_(core), ledger_(ledger) {}

    // Retains the largest backlog that is within the limit, and logs new warnings. `positions` are
    // those of the local readers, which the roster may lack.
    void retain(std::vector<Index> positions);
    // Must be called when the roster has restarted at a compaction point.
    void handle_ledger_reset() { has_caught_up_ = false; }

    // Returns whether the ledger retains entries for any subscriber.
    bool is_retaining() const { return is_retaining_; }
    // Returns the backlogs of all subscribers, the largest first.
    std::vector<pb::SubscriberBacklog> list() const;
    status::Status::Backlog report() const;

  private:
    // The node, name and process of a subscriber, and whether it has a gap.
    using Warning = std::tuple<uint32_t, std::string, uint32_t, bool>;
    void log_warnings(const std::vector<pb::SubscriberBacklog>& backlogs);

    const std::string group_;
    const Roster& roster_;
    const DecidedEntryCache& cache_;
    const Core& core_;
    ports::Ledger& ledger_;
    bool is_retaining_ = false;
    // Until the node has caught up, a position before the ledger's start may merely be outdated.
    bool has_caught_up_ = false;
    std::set<Warning> logged_warnings_;
};

}  // namespace assent
