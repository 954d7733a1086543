// Implements `assentctl backup --quarantined`, which turns quarantined data into a snapshot file.
#pragma once

#include <string>

#include "admin/assentctl/output/output.h"

namespace assent::ctl::backup {

// Saves the data of `quarantine`, or of the group's newest quarantine directory if that is empty,
// in the new file `path`. Never modifies that directory. Blocks, and throws Failure on errors.
Output run_quarantine_save(const Context& context, const std::string& path,
                           const std::string& quarantine, bool allows_stale);

}  // namespace assent::ctl::backup
