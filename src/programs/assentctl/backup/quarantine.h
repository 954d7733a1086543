// Implements `assentctl backup --quarantined`, which turns quarantined data into a snapshot file.
#pragma once

#include <string>

#include "programs/assentctl/backup/backup.h"

namespace assent::ctl::backup {

// Never modifies the quarantine directory. `deadline` applies only to asking assentd for the newest
// directory, and `libexec_directory` is the configured location of export-store. Blocks, and throws
// Failure on errors.
Output run_quarantine_save(const Options& options, TimePoint deadline,
                           const std::string& libexec_directory);

}  // namespace assent::ctl::backup
