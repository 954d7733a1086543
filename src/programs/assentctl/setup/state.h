// This host's record of the cluster's changes, and their application to its configuration files.
// The commands and the agent share the record under a file lock. All functions block, are
// thread-safe, and throw Failure on error.
#pragma once

#include <functional>
#include <string>

#include "programs/assentctl/setup/changes.h"

namespace assent::ctl::setup {

// Returns an empty state if there is none.
pb::SetupState read_state();
// Like read_state(), but fails unless `cluster create` or `cluster join` has set up this host.
pb::SetupState read_member_state();
// Calls `change` under the lock, stores the state durably if it has changed, and returns it.
pb::SetupState update_state(const std::function<void(pb::SetupState&)>& change);

// Returns the text of corosync.conf, or an empty string if the file is missing.
std::string read_corosync_conf();
// Returns the settings from assent.conf, or from corosync.conf if assent.conf has none.
Section read_settings();

// Fails if the changes could not be applied to this host's files. Changes nothing.
void check_changes(const Changes& changes);
// Records the changes that are new to this host, and returns whether there were any.
bool receive_changes(const Changes& changes);
// Writes the recorded changes to the files, and reloads assentd. After a failure or a crash, the
// next call repeats the work.
void apply_changes();
// Makes corosync reload if an applied change requires that. All nodes then read their own files, so
// call this only after the other nodes have had the chance to receive the change.
void reload_corosync_if_needed();

}  // namespace assent::ctl::setup
