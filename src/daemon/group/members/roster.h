// The members of a group according to the decided entries of this node (rule R28).
#pragma once

#include <deque>
#include <map>
#include <vector>

#include "common/codec/member_table.h"
#include "daemon/group/core.h"

namespace assent {

class Roster {
  public:
    // `entry` is the last decided MEMBERS entry, or null if there is none.
    explicit Roster(const EntryPtr& entry) { restart(entry); }

    // Starts again from `entry`, because the entries before it were not delivered.
    void restart(const EntryPtr& entry);
    // Adopts the next decided MEMBERS entry.
    void add(const Entry& entry);

    const pb::MemberTable& table() const { return table_; }
    // Returns the index of the entry that contains table(), or 0.
    Index index() const { return index_; }
    // Returns the index up to which the subscriber `member` needs no entry, if the table has it.
    std::optional<Index> find_progress(const pb::GroupMember& member) const;
    // Returns the subscribers that were members at the decided entry `index`, or null if this node
    // no longer knows them.
    const std::vector<pb::GroupMember>* find_subscribers_at(Index index) const;
    // Returns an index that is at least that of every departure of a member of `node`.
    Index last_departure(NodeId node) const;

  private:
    struct Subscribers {
        Index since;
        std::vector<pb::GroupMember> members;
    };
    void unpack_restored_backlog();
    void record_subscribers();

    pb::MemberTable table_;
    Index index_;
    // The most recent sets of subscribers, oldest first.
    std::deque<Subscribers> history_;
    std::map<NodeId, Index> departures_;
    // The departures up to this index are missing from `departures_`.
    Index unknown_upto_;
};

// Returns whether the two describe the same process, apart from the values that the group assigns.
bool has_same_identity(const pb::GroupMember& a, const pb::GroupMember& b);

// Returns the index after which a subscriber with this position or progress needs the ledger's
// entries. `member` is null if the subscriber is not running, and `position` must then not be 0.
Index find_backlog_start(const pb::MemberTable& table, const pb::GroupMember* member,
                         uint64_t position);

// Returns the element of MemberReport.leaving that requests the departure of `row`.
pb::GroupMember describe_leaving(const pb::GroupMember& row, pb::GroupMember::Reason reason);

// Returns whether `row`, a member or a position, belongs to another CPG group than `member`.
bool has_other_spelling(const auto& row, const pb::GroupMember& member) {
    return !row.cpg_name().empty() && !member.cpg_name().empty() &&
           row.cpg_name() != member.cpg_name();
}
// Returns an error if such a row of `table` keeps `member` from joining.
Result<void> check_spelling(const pb::MemberTable& table, const pb::GroupMember& member);

// Returns whether `member` is a client from before a forced recovery. Such a membership can only
// expire, because it may have ended in an entry that was lost (compare rule R22).
bool has_outlived_cluster(const Core& core, const pb::GroupMember& member);

}  // namespace assent
