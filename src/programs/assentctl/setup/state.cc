#include "programs/assentctl/setup/state.h"

#include <fmt/format.h>
#include <sys/stat.h>

#include <cstring>
#include <set>
#include <sstream>

#include "base/directory.h"
#include "corosync/conf_file.h"
#include "corosync/query.h"
#include "corosync/settings.h"
#include "programs/assentctl/setup/connection.h"
#include "programs/assentctl/setup/local_daemon.h"
#include "programs/assentctl/setup/peers.h"
#include "programs/assentctl/setup/system.h"

namespace assent::ctl::setup {
namespace {

constexpr Seconds kLockTimeout(30);
constexpr Seconds kCorosyncTimeout(5);

std::string state_path() { return std::string(kAgentDirectory) + "state"; }

Fd lock_state() {
    if (::mkdir("/etc/assent", 0755) == 0) ::chmod("/etc/assent", 0755);
    if (::mkdir(kAgentDirectory, 0700) == 0) ::syncfs(open_directory(kAgentDirectory).get());
    Fd lock;
    wait_until("the lock", kLockTimeout, [&lock]() -> std::string {
        if ((lock = lock_directory(kAgentDirectory))) return "";
        if (errno != EWOULDBLOCK)
            fail(fmt::format("cannot lock {}: {}", kAgentDirectory, std::strerror(errno)));
        return fmt::format("another process is using {}", kAgentDirectory);
    });
    return lock;
}

struct EditedFiles {
    Section settings;
    std::string corosync_conf;
};

EditedFiles edit_files(const Changes& changes) {
    const Section previous = read_settings();
    EditedFiles files{apply_to_settings(previous, changes), read_corosync_conf()};
    const bool has_section =
        !section_of(parse_corosync_conf(files.corosync_conf), "assent").empty();
    if (files.settings != previous && has_section)
        fail(
            "corosync.conf has an 'assent' section, which would contradict the change. "
            "/etc/assent/assent.conf replaces that section, so delete it on all nodes",
            ExitCode::bad_configuration);
    if (!is_owned_by_assent(files.corosync_conf)) return files;
    files.corosync_conf = apply_to_corosync_conf(files.corosync_conf, changes, files.settings);
    // A removed node gets no quorum device. Its corosync would add the device's votes to those of
    // the old nodelist, and the remaining nodes would adopt that sum as their expected votes.
    if (std::ranges::none_of(list_nodes(files.corosync_conf), is_local_node))
        files.corosync_conf = apply_to_corosync_conf(files.corosync_conf, changes, Section());
    return files;
}

// Returns whether the output of corosync-cmapctl has the nodes and the device of corosync.conf.
bool has_loaded_conf(const std::string& cmap) {
    const auto is_compared = [](const std::string& key) {
        return key == "quorum.device.model" ||
               (key.starts_with("nodelist.node.") && key.ends_with(".nodeid"));
    };
    std::set<std::string> loaded, configured;
    std::istringstream lines(cmap);
    for (std::string line; std::getline(lines, line);) {
        const std::vector<std::string> words = split_list(line);
        if (!words.empty() && is_compared(words.front())) loaded.insert(words.back());
    }
    for (const auto& [key, value] : parse_corosync_conf(read_corosync_conf()))
        if (is_compared(key)) configured.insert(value);
    return loaded == configured;
}

Result<std::string> read_cmap() {
    return run_program({"corosync-cmapctl", "nodelist.", "quorum."}, kCorosyncTimeout);
}

void reload_corosync() {
    const auto output = run_program({"corosync-cfgtool", "-R"}, kCorosyncTimeout);
    if (!output) fail(output.error());
    // The exit code is not reliable (findings/failed-reload-exits-0.sh).
    if (const auto cmap = read_cmap(); !cmap || !has_loaded_conf(*cmap))
        fail("corosync has not loaded the new corosync.conf; see 'journalctl -u corosync'");
}

// A reload is not sufficient, because it lowers the quorum only if it changes the expected votes.
void lower_quorum(uint32_t expected_votes) {
    const auto output = run_program({"corosync-quorumtool", "-e", std::to_string(expected_votes)},
                                    kCorosyncTimeout);
    if (!output) fail(output.error());
}

// Returns whether a node that has left the nodelist is still a member of corosync's ring.
bool has_unlisted_member(const CorosyncInfo& corosync) {
    const std::vector<pb::NodeChange> nodes = list_nodes(read_corosync_conf());
    if (std::ranges::none_of(nodes, is_local_node)) return false;
    Section members = section_of(corosync.keys, "runtime.members");
    for (const pb::NodeChange& node : nodes) members.erase(fmt::format("{}.status", node.id()));
    return std::ranges::any_of(members, [](const auto& item) {
        return item.first.ends_with(".status") && item.second == "joined";
    });
}

}  // namespace

pb::SetupState read_state() {
    pb::SetupState state;
    const std::optional<std::string> bytes = read_optional_file(state_path());
    if (bytes && (!state.ParseFromString(*bytes) || state.format() != kSetupVersion))
        fail(fmt::format("{} is damaged or belongs to another version of assent. Delete it, and "
                         "run 'assentctl cluster join' on this node again",
                         state_path()),
             ExitCode::bad_configuration);
    state.set_format(kSetupVersion);
    return state;
}

pb::SetupState read_member_state() {
    pb::SetupState state = read_state();
    if (state.cluster_secret().empty())
        fail(
            "this node was not set up with assentctl. Run 'assentctl cluster create' on one node "
            "and 'assentctl cluster join' on the others, which keeps the data of an existing "
            "cluster",
            ExitCode::bad_configuration);
    return state;
}

pb::SetupState update_state(const std::function<void(pb::SetupState&)>& change) {
    const Fd lock = lock_state();
    pb::SetupState state = read_state();
    const std::string previous = state.SerializeAsString();
    change(state);
    const std::string bytes = state.SerializeAsString();
    if (bytes.size() > kMaxHostFilesBytes) fail("the record of changes would exceed 8 MiB");
    if (bytes != previous) write_file({.path = state_path(), .mode = 0600, .contents = bytes});
    return state;
}

std::string read_corosync_conf() { return read_optional_file(kCorosyncConfPath).value_or(""); }

Section read_settings() {
    const Section settings = read_assent_conf(kAssentConfPath);
    return settings.empty() ? section_of(parse_corosync_conf(read_corosync_conf()), "assent")
                            : settings;
}

void check_changes(const Changes& changes) {
    for (const pb::SetupChange& change : changes) validate_change(change);
    edit_files(changes);
}

bool receive_changes(const Changes& changes) {
    bool has_new_changes = false;
    update_state([&](pb::SetupState& state) {
        for (const pb::SetupChange& change : changes) {
            if (!merge_change(*state.mutable_changes(), change)) continue;
            merge_change(*state.mutable_unapplied(), change);
            has_new_changes = true;
        }
    });
    return has_new_changes;
}

void apply_changes() {
    update_state([](pb::SetupState& state) {
        if (state.unapplied().empty()) return;
        const EditedFiles files = edit_files(state.unapplied());
        if (files.settings != read_settings())
            rewrite_file(kAssentConfPath,
                         format_settings(files.settings,
                                         read_optional_file(kAssentConfPath).value_or("")));
        if (files.corosync_conf != read_corosync_conf())
            rewrite_file(kCorosyncConfPath, files.corosync_conf);
        reload_daemon();
        for (const pb::SetupChange& change : state.unapplied()) {
            if ((change.has_node() || change.has_arbiters()) &&
                is_owned_by_assent(files.corosync_conf))
                state.set_needs_corosync_reload(true);
        }
        state.clear_unapplied();
    });
}

void reload_corosync_if_needed() {
    update_state([](pb::SetupState& state) {
        if (!state.needs_corosync_reload()) return;
        const Result<std::string> before = read_cmap();
        // The flag stays set, because a corosync that is starting may have read the old file.
        if (!before) return;
        if (!has_loaded_conf(*before)) reload_corosync();
        // A departing node can raise the quorum, and corosync does not lower it by itself.
        const auto corosync = query_corosync_until(deadline_after(kCorosyncTimeout));
        if (!corosync || has_unlisted_member(*corosync)) return;
        // The next call checks the result.
        if (corosync->votes && has_excessive_quorum(corosync->keys, *corosync->votes))
            return lower_quorum(*count_configured_votes(corosync->keys, *corosync->votes));
        state.set_needs_corosync_reload(false);
    });
}

}  // namespace assent::ctl::setup
