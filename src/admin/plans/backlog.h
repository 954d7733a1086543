// Saves, restores and discards the backlogs of subscribers (rule R30). All functions block, and
// throw Failure on errors.
#pragma once

#include "admin/archive/archive.h"
#include "admin/connections/backup_transfer.h"

namespace assent::admin {

// Returns the members and the positions that the client's node knows.
pb::MemberTable read_member_table(lib::Client& client, TimePoint deadline);

// Saves the positions, and the unacknowledged events that `snapshot` includes, in the file `path`.
void save_backlog(lib::Client& client, TransferDeadline& time_limit, const SnapshotHeader& snapshot,
                  const std::string& path);

// Adds the names that only `current` has to `backlog`, so that the restore is a gap for them.
void add_later_names(pb::RestoredBacklog& backlog, const pb::MemberTable& current);

// Adds the events to the ledger of a group that has just been restored.
void load_backlog(lib::Client& client, TransferDeadline& time_limit, const SavedBacklog& backlog);

// Discards the position of a subscriber that is not running, on any node.
void forget_position(lib::Client& client, TimePoint deadline,
                     const pb::SubscriberPosition& position);

}  // namespace assent::admin
