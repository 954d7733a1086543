// Decides whether a backup may be restored, and describes the restore. It performs no I/O.
#pragma once

#include <map>

#include "admin/plans/plan.h"
#include "common/base/exit_code.h"
#include "common/status/status.h"
#include "proto/client.pb.h"
#include "proto/restore.pb.h"

namespace assent::admin {

namespace restore_check {
inline constexpr Check kUnknownGroup{"unknown-group", kExitConfig};
inline constexpr Check kOtherApplication{"other-application", kExitConfig};
inline constexpr Check kLoadFailed{"load-failed", int(ExitCode::bad_data)};
inline constexpr Check kLoadUntested{"load-untested"}, kNewGroup{"new-group"};
inline constexpr Check kAbsentNodes{"absent-nodes"}, kOtherCluster{"other-cluster"};
inline constexpr Check kLastingLeases{"lasting-leases"}, kUnknownLeases{"unknown-leases"};
inline constexpr Check kUnsavedData{"unsaved-data"}, kQuorumPause{"quorum-pause"};
inline constexpr Check kNoData{"no-data", int(ExitCode::bad_configuration)};
}  // namespace restore_check

// The checks that --force can override.
extern const std::vector<Check> kRestoreChecks;

// Returns whether an earlier restore has quarantined this node's data and has not finished.
inline bool is_restore_interrupted(const status::Status& status) {
    return status.is_restoring && !status.can_write;
}

// The facts about one group of the backup.
struct RestoreTarget {
    std::string name;
    uint64_t backup_index = 0;
    // The snapshot comes from "assent-etcd import", so no node can have belonged to its cluster.
    bool is_from_etcd = false;
    status::ApplicationKind backup_kind = status::ApplicationKind::unknown;
    // The remaining fields are empty if the cluster lacks the group.
    std::optional<status::Status> status{};
    // The reply to SnapshotRestoreRequest.is_trial.
    pb::Reply trial{};
    pb::RestoreAssessment assessment{};
    // The names and holders of the claims, by the IDs of their leases.
    std::map<uint64_t, std::pair<std::string, std::string>> claims{};

    status::Names names() const { return status ? status->names : status::Names(); }
    // Returns whether the group exists, and an earlier restore of it has not finished.
    bool is_interrupted() const { return status && is_restore_interrupted(*status); }
    // Returns whether the application on this node has a state that can be saved.
    bool has_state() const;
};

struct RestoreFacts {
    // The result of Archive::describe().
    std::string backup;
    // The directory for the copy of the current data.
    std::string directory;
    bool is_directory_writable = true;
    bool can_add_groups = false;
    std::vector<RestoreTarget> targets{};
    // See RestoreOptions.
    std::string group_needed_for_quorum{};
};

Plan plan_restore(const RestoreFacts& facts);
// Returns the plan for an import into the group with this status. A restore performs its last step.
// `copy` is the file that an interrupted import has saved, or empty.
Plan plan_import(const status::Status& status, const std::string& directory,
                 const std::string& copy = "");
// Returns a refusal for each risk in `target.assessment`, except for the bits of `ignored`.
std::vector<Refusal> list_risks(const RestoreTarget& target, uint32_t ignored);
// Returns the value for RestoreRequest.accepted_risks.
uint32_t select_accepted_risks(const RestoreTarget& target, const Consent& consent);

}  // namespace assent::admin
