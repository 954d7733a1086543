#include "programs/assentd/lost_settings.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <filesystem>
#include <system_error>

#include "base/failure.h"
#include "base/log.h"
#include "base/scoped_signal_block.h"
#include "corosync/config.h"
#include "corosync/settings.h"
#include "ledger/directory.h"

namespace assent {

namespace {

constexpr size_t kMaxShownDirectories = 16;
constexpr const char* kRecordHeader =
    "# Written by assentd from settings that it had accepted. See assent.conf(5).\n";

bool has_group(const DaemonConfig& config, const std::string& name) {
    return std::any_of(config.groups.begin(), config.groups.end(),
                       [&name](const GroupConfig& group) { return group.name == name; });
}

// Returns the directories of the groups that `settings` would abandon. Groups that were already
// unused during the last run are excluded, because their settings cannot have been lost since.
std::string abandoned_directories(const Section& settings, const DaemonConfig& config,
                                  const StoredState& stored) {
    const bool is_explicit = settings.contains("groups");
    const bool has_all_ledgers =
        std::all_of(config.groups.begin(), config.groups.end(), [&](const GroupConfig& group) {
            return std::binary_search(stored.groups.begin(), stored.groups.end(), group.name);
        });
    const DaemonConfig last = parse_config(stored.last_settings.value_or(Section()));
    std::string text;
    size_t shown = 0;
    for (const std::string& group : stored.groups) {
        const bool is_leftover =
            stored.last_settings && !has_group(last, group) && (is_explicit || has_all_ledgers);
        const bool is_removed = group_generation(settings, group) >
                                group_generation(stored.last_settings.value_or(Section()), group);
        if (has_group(config, group) || is_leftover || is_removed) continue;
        if (shown++ == kMaxShownDirectories) return text + " and others";
        text += (text.empty() ? "" : ", ") + stored.directory + "/" + group;
    }
    return text;
}

std::string advice_to_restore(const StoredState& stored) {
    return "Restore the settings in corosync.conf (then run corosync-cfgtool -R) or in "
           "assent.conf" +
           (stored.last_settings ? "; " + stored.record_path() + " has a copy. " : ". ");
}

// Replaces last-settings.conf atomically and durably.
Result<void> write_record(ledger::Env& env, const StoredState& stored) {
    return ledger::replace_file_durably(
        env, stored.record_path(),
        kRecordHeader + format_assent_conf(stored.last_settings.value_or(Section())));
}

}  // namespace

StoredState read_stored_state(const std::string& directory) {
    namespace fs = std::filesystem;
    StoredState stored;
    stored.directory = directory;
    std::error_code error;
    std::error_code ignored;
    for (fs::directory_iterator entry(directory, error), end; !error && entry != end;
         entry.increment(error)) {
        const std::string name = entry->path().filename().string();
        const bool has_ledger = fs::exists(entry->path() / "state-a", ignored) ||
                                fs::exists(entry->path() / "state-b", ignored);
        if (has_ledger && name.find('.') == std::string::npos) stored.groups.push_back(name);
    }
    std::sort(stored.groups.begin(), stored.groups.end());
    if (fs::file_size(stored.record_path(), error) == 0 || error) return stored;
    try {
        Section settings = read_assent_conf(stored.record_path());
        parse_config(settings);
        stored.last_settings = std::move(settings);
    } catch (const Failure&) {
        stored.last_settings.reset();
    }
    return stored;
}

bool mentions_arbiters(const Section& settings) {
    return std::any_of(settings.begin(), settings.end(), [](const auto& item) {
        return item.first.starts_with("arbiter_") && item.first != "arbiter_votes";
    });
}

std::string describe_lost_settings(const Section& settings, const StoredState& stored) {
    if (stored.groups.empty()) return {};
    DaemonConfig config;
    try {
        config = parse_config(settings);
    } catch (const Failure&) {
        return {};
    }
    if (const std::string found = abandoned_directories(settings, config, stored); !found.empty())
        return fmt::format(
            "found data for groups that are missing from the settings: {}. {}If you intend to "
            "remove a group, restore them and use 'assentctl group remove', or stop assentd and "
            "rename the group's directory to GROUP.removed",
            found, advice_to_restore(stored));
    if (!stored.last_settings) return {};
    const Section& last = *stored.last_settings;
    if (settings.empty() && overrides_defaults(last))
        return fmt::format(
            "the settings are missing ({}). {}If you intend to use the defaults, add an 'assent' "
            "section with the line 'groups: kv'",
            differing_keys(last, settings), advice_to_restore(stored));
    if (!mentions_arbiters(settings) && !parse_config(last).arbiters.empty())
        return "the arbiters are missing from the settings. " + advice_to_restore(stored) +
               "If you intend to remove all arbiters, set each arbiter_N setting to 'off', for "
               "example 'arbiter_1: off'";
    return {};
}

std::vector<std::string> unlisted_group_directories(const Section& settings,
                                                    const StoredState& stored) {
    const DaemonConfig config = parse_config(settings);
    std::vector<std::string> directories;
    for (const std::string& group : stored.groups) {
        if (!has_group(config, group)) directories.push_back(stored.directory + "/" + group);
    }
    return directories;
}

void SettingsRecorder::update(const StoredState& stored) {
    if (result_.valid() && result_.wait_for(std::chrono::seconds(0)) != std::future_status::ready)
        return;
    wait();
    if (!stored.last_settings) return;
    pending_settings_ = normalized_settings(*stored.last_settings);
    if (recorded_settings_ && normalized_settings(*recorded_settings_) == pending_settings_) return;
    const ScopedSignalBlock blocked;
    try {
        result_ = std::async(std::launch::async,
                             [&env = env_, stored] { return write_record(env, stored); });
    } catch (const std::system_error&) {
        pending_settings_.reset();  // No thread is available, so the next call retries.
    }
}

void SettingsRecorder::wait() {
    if (!result_.valid()) return;
    const Result<void> written = result_.get();
    if (!written && !has_logged_failure_)
        ASSENT_WARNING("cannot record the settings, retrying: {}", written.error());
    has_logged_failure_ = !written;
    recorded_settings_ = written ? pending_settings_ : std::nullopt;
}

}  // namespace assent
