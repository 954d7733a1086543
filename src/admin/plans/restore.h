// Returns all nodes to a backup. assentd is responsible for the safety (rule R22 in
// doc/internals/protocol.md). This side tests the backup, saves the data and loads the file.
#pragma once

#include "admin/plans/backup.h"
#include "admin/plans/restore_plan.h"

namespace assent::admin {

struct RestoreOptions {
    Consent consent;
    // The directory for the copy of the current data.
    std::string directory;
    // See RestoreRequest in client.proto for these two fields.
    uint64_t min_fencing_number = 0;
    std::string arbiter_key;
    // Adds a key-value group without bootstrapping it. It is null if that is not possible.
    std::function<void(const std::string& group)> add_group;
    // Receives each message about progress or a problem at once. The text is not escaped.
    std::function<void(const std::string&)> report;
    // The group on which corosync's quorum currently depends, or empty.
    std::string group_needed_for_quorum{};
};

struct RestoreResult : Outcome {
    // The copy of the replaced data, or empty if there is none.
    std::string saved_path;
    // The final reply for each group. A group whose code is not DONE may be stopped.
    std::map<std::string, pb::Reply> groups;
};

// Restores the groups of `archive`, or only the group that the session names. Unless the session
// has a time limit, a step fails after a minute without progress. Blocks. If it throws Refused or
// Failure, no data was replaced, and writes resume by themselves.
RestoreResult restore_backup(const Session& session, const Archive& archive,
                             const RestoreOptions& options);

// Starts the session's group anew from the state of this node's application, which the other nodes
// receive as a snapshot. Blocks and throws like restore_backup().
RestoreResult import_group(const Session& session, const RestoreOptions& options);

}  // namespace assent::admin
