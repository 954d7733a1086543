// Makes the local ledger retain the entries that the subscribers of all nodes still need, and
// reports the subscribers that stall or approach the limit. On the master, it also decides which
// backlogs must be dropped (rule R30).
#pragma once

#include <map>
#include <set>
#include <tuple>
#include <vector>

#include "daemon/group/members/local_members.h"

namespace assent {

class Backlogs {
  public:
    // The objects that the references and `ports` refer to must outlive this object.
    Backlogs(LocalMembers::Options options, const Roster& roster, const DecidedEntryCache& cache,
             const Core& core, const Ports& ports)
        : options_(std::move(options)), roster_(roster), cache_(cache), core_(core), ports_(ports) {
    }

    // Retains the backlogs in the roster. `readers` are the positions of the local readers, which
    // the roster may lack. Their entries are retained only within the limit and the free space.
    void retain(const std::vector<Index>& readers);
    // Must be called every ApplicationDriver::kTickUs.
    void tick();
    // Must be called when the roster has restarted at a compaction point.
    void handle_ledger_reset();
    // Handles MemberReport.held_upto on the master. Returns the response, or 0 if there is none.
    Index handle_held_entries(NodeId from, const pb::MemberReport& report);
    // Must be called when this master has refused a write for lack of space.
    void record_refused_write() { has_refused_write_ = true; }
    // Requests that the master drop the oldest backlog that occupies the disk of one of `nodes`.
    void request_space(const std::vector<NodeId>& nodes) const;
    // Handles MemberReport.full_nodes on the master.
    void release_for_full_disks(const pb::MemberReport& report);
    // Handles MemberReport.released_upto.
    void release(Index upto);

    // Returns whether the ledger retains entries for any subscriber.
    bool is_retaining() const { return is_retaining_; }
    // Returns whether the master must drop the backlog that follows `after` for a subscriber of
    // `node`.
    bool should_drop(NodeId node, Index after, bool is_running) const;
    // Returns the backlogs of all subscribers, the oldest first.
    std::vector<pb::SubscriberBacklog> list() const;
    status::Status::Backlog report() const;

  private:
    // An index, and the time at which it was recorded.
    struct TimedIndex {
        Index index;
        int64_t time_us = 0;
    };
    // The node, name and process of a subscriber, and whether it has a gap or is stalled.
    using Warning = std::tuple<uint32_t, std::string, uint32_t, bool, bool>;

    // Returns the size of the backlog that follows the position `after`.
    uint64_t measure(Index after) const;
    void track_waiting_subscribers(const std::vector<pb::SubscriberBacklog>& backlogs);
    void report_refused_writes();
    // Returns the lowest start of a backlog from `from` on, or else the last decided index.
    Index find_next_backlog(Index from) const;
    bool needs_warning(const pb::SubscriberBacklog& backlog) const;
    void log_warnings(const std::vector<pb::SubscriberBacklog>& backlogs);

    const LocalMembers::Options options_;
    const Roster& roster_;
    const DecidedEntryCache& cache_;
    const Core& core_;
    const Ports ports_;
    bool is_retaining_ = false;
    // Until the node has caught up, a position before the ledger's start may merely be outdated.
    bool has_caught_up_ = false;
    // A master has released the entries up to this index, although the roster may still list them.
    Index released_upto_;
    // On the master, the latest MemberReport.held_upto of each node.
    std::map<NodeId, TimedIndex> held_entries_;
    // The last time at which no lack of space stopped this group's writes.
    int64_t had_space_us_ = 0;
    bool has_refused_write_ = false;
    // The earliest time at which the master drops a further backlog for lack of space.
    int64_t next_release_us_ = 0;
    // By member ID, the positions after which a message is waiting, with the start of that wait.
    std::map<uint64_t, TimedIndex> waiting_;
    std::set<Warning> logged_warnings_;
};

// Returns the voters whose lack of space keeps the group from writing.
std::vector<NodeId> list_blocking_disks(const Core& core);

}  // namespace assent
