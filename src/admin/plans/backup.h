// Makes backups. All functions block, and throw Failure on errors.
#pragma once

#include "admin/archive/archive.h"
#include "admin/connections/backup_transfer.h"
#include "common/status/status.h"

namespace assent::admin {

// Retries until `deadline` while the group is not open.
status::Status require_group_status(const Session& session, const std::string& group,
                                    TimePoint deadline);

struct BackupOptions {
    // It is created if necessary.
    std::string directory;
    // The number of backups with the same prefix to keep, or 0 to keep all.
    uint32_t keep = 0;
    bool allows_stale = false;
    // Adds the settings to the manifest, unless it is null.
    std::function<void(Manifest&, TimePoint deadline)> add_settings{};
};

struct SavedBackup {
    std::string path;
    // No master has confirmed that the data is current, which requires `allows_stale`.
    bool is_stale = false;
    std::map<std::string, SnapshotHeader> groups{};
    // The groups that could not be saved, each with the reason.
    std::map<std::string, std::string> missing_groups{};
};

// Saves at least one of `groups` in a new file whose name starts with `prefix`. If
// `settings_check` has failed, the list may be incomplete, so the backup is partial or stale.
SavedBackup save_backup(const Session& session, const BackupOptions& options,
                        const std::vector<std::string>& groups, const std::string& prefix,
                        TransferDeadline& time_limit, const Result<void>& settings_check = {});

// Saves all groups that the session selects, and lets assentd record the time of a current backup.
SavedBackup back_up(const Session& session, const BackupOptions& options);

}  // namespace assent::admin
