// The master's side of the membership (rule R28). It turns the reports of the nodes into MEMBERS
// entries, and removes the members that no node has reported within their timeouts.
//
// No request is queued. Each entry is derived from the last decided table and the latest report of
// each node, so a lost report, proposal or master causes only a delay.
#pragma once

#include <map>

#include "common/base/lease_clock.h"
#include "daemon/group/members/backlogs.h"
#include "daemon/group/members/ring_membership.h"
#include "daemon/group/ports.h"
#include "proto/members.pb.h"

namespace assent {

class MemberKeeper {
  public:
    // The arguments must outlive this object.
    MemberKeeper(const Roster& roster, const RingMembership& ring, const Backlogs& backlogs,
                 Core& core, const ports::Clock& clock)
        : roster_(roster), ring_(ring), backlogs_(backlogs), core_(core), clock_(clock) {}

    // Does nothing unless this node is master.
    void handle_report(NodeId from, pb::MemberReport report);
    // Forgets all reports, so that every member gets its full timeout under a new master.
    void handle_master_change();
    // Must be called when the roster has changed.
    void schedule_review() { is_review_due_ = true; }
    // Must be called every ApplicationDriver::kTickUs.
    void tick();
    // Proposes a new table if one is needed. `index` is the index that the next entry will get.
    void flush(Index index);

  private:
    struct ReceivedReport {
        pb::MemberReport message;
        int64_t time_us = 0;
    };
    class TableEditor;

    int64_t read_lease_clock_us() const { return lease_clock_.read_us(clock_.raw_us()); }
    // Returns the next table if a BacklogRequest or the timeout of a restore requires one.
    std::optional<pb::MemberTable> edit_backlog();
    void propose(Index index, const pb::MemberTable& table);
    void change_members(TableEditor& editor) const;
    void remove_silent_members(TableEditor& editor) const;
    void add_members(NodeId node, const pb::MemberReport& report, TableEditor& editor) const;

    const Roster& roster_;
    const RingMembership& ring_;
    const Backlogs& backlogs_;
    Core& core_;
    const ports::Clock& clock_;
    // Timeouts are measured on this clock, so that an outage of the group removes no member.
    LeaseClock lease_clock_;
    // The lease clock's reading at the last report about each member that has a timeout, by ID and
    // join index.
    std::map<std::pair<uint64_t, uint64_t>, int64_t> last_reported_us_;
    // The recent reports that request a change.
    std::map<NodeId, ReceivedReport> reports_;
    bool has_silent_member_ = false;
    bool has_backlog_to_drop_ = false;
    bool is_review_due_ = false;
    // The earliest time for an entry that only advances positions.
    int64_t next_positions_us_ = 0;
    // The latest `load` or `forget`, until the roster reflects it.
    pb::BacklogRequest backlog_request_;
    // The lease clock's reading when this master began to wait for the next restored piece.
    std::optional<int64_t> awaits_piece_since_us_;
};

}  // namespace assent
