// Implements `assentctl backup`. All functions block, and throw Failure on errors.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "programs/assentctl/commands/snapshot.h"
#include "admin/host_files.h"

namespace assent::ctl::backup {

using admin::Archive, admin::Manifest, admin::SavedGroup;
using admin::make_snapshot_path, admin::open_archive;

// The arguments of `backup` and `restore`.
struct Options : admin::Session {
    std::string file, directory;
    // The number of backups to keep, or 0 to keep all.
    uint32_t keep = 0;
    bool allows_stale = false, omits_settings = false, force = false, yes = false;
    uint64_t min_fencing_number = 0;
};

// Returns the status of `group` as a JSON object.
Json read_status(const Options& options, const std::string& group, TimePoint deadline);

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
SavedBackup save_backup(const Options& options, const std::vector<std::string>& groups,
                        const std::string& prefix, TransferDeadline& time_limit);

}  // namespace assent::ctl::backup
