// Quarantines a group's data when it must be replaced with data from the other nodes (rule R16 in
// doc/internals/protocol.md). The data is moved to a subdirectory and is never deleted. This module
// also manages the group's small marker files.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "consensus/ledger/env.h"
#include "daemon/group/ports.h"
#include "proto/restore.pb.h"

namespace assent {

// The file in a group's directory that records a PendingRescue.
constexpr const char* kPendingRescueFile = "/save-store";

// Records that the state of an attached application belongs to quarantined data, and must be saved
// before it is replaced.
struct PendingRescue {
    // The path of the quarantine directory.
    std::string directory;
    // The index from which the store was already invalid before the quarantine, or 0.
    Index invalid_from;
};

// Throws Failure if the ledger in `dir` has an unknown format, whose files must be left in place.
void refuse_unknown_ledger(const std::string& dir);

// Durably schedules the data in group directory `dir` to be quarantined at the next start. Throws
// Failure on an I/O error. If there is a `rejoin_state`, the next ledger starts with it.
void request_quarantine(ledger::Env& env, const std::string& dir, const std::string& reason,
                        const std::optional<NodeState>& rejoin_state = {});

// Returns the state for a ledger that must be created after a quarantine, if one was requested.
std::optional<NodeState> load_rejoin_state(const std::string& dir);

// Durably removes that state, so that no later ledger uses it. Call it once the ledger is open.
// Throws Failure on an I/O error.
void discard_rejoin_state(ledger::Env& env, const std::string& dir);

// Like request_quarantine(), but the quarantine also replaces the retirement record with `record`
// (rule R22). Throws Failure on an I/O error.
void request_retirement(ledger::Env& env, const std::string& dir, const std::string& record);
// Durably replaces the retirement record. Throws Failure on an I/O error.
void store_retirement_record(ledger::Env& env, const std::string& dir, const std::string& record);
// Returns an empty record if there is none. Throws Failure if the file is damaged.
pb::RetirementRecord load_retirement_record(const std::string& dir);

// Performs a requested quarantine, or resumes an interrupted one. Call it before opening the
// ledger. If `attached` is true, also records that the application's external store is invalid.
// Throws Failure on an I/O error.
void quarantine_if_requested(ledger::Env& env, const std::string& dir, bool attached);

// Returns nothing if no rescue is pending, or if an administrator has removed its directory or has
// declared the store valid.
std::optional<PendingRescue> load_pending_rescue(const std::string& dir);
// Durably removes the record. Throws Failure on an I/O error.
void finish_pending_rescue(ledger::Env& env, const std::string& dir);

// Moves the damaged `store` of a built-in application to a new quarantine directory in group
// directory `dir`, and leaves the ledger in place. The caller must hold the ledger's lock. Throws
// Failure on an I/O error.
void quarantine_store(ledger::Env& env, const std::string& dir, const std::string& store,
                      const std::string& reason);

// Durably records that the attached application's store is invalid from index `from`, or removes
// the record if `from` is 0. Throws Failure on an I/O error.
void store_invalid_from_index(ledger::Env& env, const std::string& dir, Index from);
// Returns the recorded index, 0 if there is no record, or 1 if the record is unreadable.
Index load_invalid_from_index(const std::string& dir);

// See ports::Ledger::record_gap(). Blocks until the gap is durable.
Result<void> store_write_gap(ledger::Env& env, const std::string& dir, LedgerId ledger_id,
                             const ports::WriteGap& gap);
// Returns an empty gap if the file is missing, is damaged or belongs to another ledger.
ports::WriteGap load_write_gap(ledger::Env& env, const std::string& dir, LedgerId ledger_id);

// Returns the quarantine directories with `prefix`, oldest first. Only an administrator removes
// them.
std::vector<std::string> list_quarantine_directories(const std::string& dir,
                                                     std::string_view prefix);

}  // namespace assent
