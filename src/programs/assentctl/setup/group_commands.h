// Adds and removes groups on all nodes of a running cluster. The functions block, print their
// progress to standard error, and throw Failure on error.
#pragma once

#include <string>
#include <vector>

#include "programs/assentctl/host_files.h"
#include "programs/assentctl/setup/commands.h"

namespace assent::ctl::setup {

// Implement `group add` and `group remove`, and return the text for standard output.
std::string add_group(const CommandLine& options);
std::string remove_group(const CommandLine& options);

// Adds a group with the settings that it has in the files of a backup, and waits until all
// reachable nodes have opened it. Other nodes follow when they return. Does not bootstrap it.
void add_group_from_backup(const std::string& group, const std::vector<HostFile>& backup_files);

}  // namespace assent::ctl::setup
