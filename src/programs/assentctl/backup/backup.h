// Implements `assentctl backup`. All functions block, and throw Failure on errors.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "programs/assentctl/commands/snapshot.h"
#include "programs/assentctl/host_files.h"

namespace assent::ctl::backup {

using admin::Archive, admin::Manifest, admin::SavedGroup;
using admin::make_snapshot_path, admin::open_archive;

// Returns the status of `group` as a JSON object.
Json read_status(const CommandLine& options, const std::string& group, TimePoint deadline);

struct SavedBackup {
    std::string path;
    // No master has confirmed that the data is current, which requires `options.allows_stale`.
    bool is_stale = false;
    // The groups that could not be saved, each with the reason.
    std::map<std::string, std::string> missing_groups{};
};

// Saves `groups` in `options.directory`, which is created if necessary. The name of the new file
// starts with `prefix`. If the backup is current and `options.keep` is not 0, deletes the oldest
// backups with that prefix until that number remains.
SavedBackup save_backup(const CommandLine& options, const std::vector<std::string>& groups,
                        const std::string& prefix, TransferDeadline& time_limit);

// Unless --timeout was given, `deadline` applies only to connecting.
CommandOutput run_backup(const CommandLine& options, TimePoint deadline);

}  // namespace assent::ctl::backup
