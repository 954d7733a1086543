// Detects lost settings, for example after another tool has regenerated corosync.conf without the
// 'assent' section. See "Lost settings" in assent.conf(5).
#pragma once

#include <future>
#include <optional>
#include <string>
#include <vector>

#include "corosync/cluster.h"
#include "ledger/env.h"

namespace assent {

// What earlier runs of assentd left in the state directory.
struct StoredState {
    std::string directory;
    // The groups that have a ledger, sorted by name.
    std::vector<std::string> groups;
    // The settings that assentd last accepted, unless their record is missing or damaged.
    std::optional<Section> last_settings;

    // The name contains a dot, so that it cannot be the name of a group.
    std::string record_path() const { return directory + "/last-settings.conf"; }
};

// Reads the state from `directory`. Returns an empty state if the directory cannot be read. A
// damaged last-settings.conf is treated as missing.
StoredState read_stored_state(const std::string& directory);

// Returns true if the settings contain any of the keys arbiter_1 to arbiter_5, even with the value
// "off".
bool mentions_arbiters(const Section& settings);

// Returns a message that says what is missing from `settings` compared with `stored`, and how to
// fix it. Returns an empty string if nothing is missing or the settings are invalid.
std::string describe_lost_settings(const Section& settings, const StoredState& stored);

// Returns the directories of the groups that have a ledger but are not named in `settings`, which
// must be valid.
std::vector<std::string> unlisted_group_directories(const Section& settings,
                                                    const StoredState& stored);

// Keeps last-settings.conf up to date without blocking the event loop.
class SettingsRecorder {
  public:
    // `recorded` holds the settings that the file currently contains.
    SettingsRecorder(ledger::Env& env, std::optional<Section> recorded)
        : env_(env), recorded_settings_(std::move(recorded)) {}

    // Starts a background write if the file is out of date and no write is in progress. Call this
    // periodically, so that a failed write is retried.
    void update(const StoredState& stored);

    // Blocks until the write in progress, if any, has succeeded or failed.
    void wait();

  private:
    ledger::Env& env_;
    std::optional<Section> recorded_settings_;
    std::optional<Section> pending_settings_;
    std::future<Result<void>> result_;
    bool has_logged_failure_ = false;
};

}  // namespace assent
