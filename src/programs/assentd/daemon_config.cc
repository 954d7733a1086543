// Applies the settings, the permissions and the nodelist, at startup and at each reload.
#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <set>
#include <utility>

#include "base/log.h"
#include "programs/assentd/conf_check.h"
#include "programs/assentd/daemon.h"

namespace assent {

namespace {

constexpr int64_t kLookupRetryIntervalUs = 30'000'000;

// Returns warnings about keys that are in cmap but no longer in the file, and erases the invalid
// ones from `running`. The file is read on the loop's thread, because it is small and corosync has
// just read it.
std::vector<std::string> compare_with_file(const std::string& path, Section& running) {
    // corosync may have been started with a different configuration file.
    if (::access(path.c_str(), F_OK) != 0) return {};
    try {
        // A file without a totem section is probably still being written.
        if (read_corosync_conf(path, "totem").empty()) return {};
        return check_stale_keys(read_corosync_conf(path), running);
    } catch (const Failure& failure) {
        return {failure.what()};
    }
}

// Erases keys that remain only in cmap. These were removed from corosync.conf while assent.conf was
// in use, and must not bring back an old permission or arbiter. log_level is exempt, because it can
// be set with corosync-cmapctl.
void erase_outdated_keys(Section& cmap_settings, const Section& corosync_conf_settings,
                         const Section& last_accepted) {
    std::erase_if(cmap_settings, [&](const auto& item) {
        const auto& [key, value] = item;
        if (key == "log_level" || corosync_conf_settings.contains(key)) return false;
        const auto last = last_accepted.find(key);
        return last == last_accepted.end() ||
               normalized_value(key, last->second) != normalized_value(key, value);
    });
}

}  // namespace

void Daemon::on_config(Section section) {
    cmap_settings_ = std::move(section);
    // A running daemon reads assent.conf only on request, not when corosync reloads or restarts.
    apply_settings(!cluster_);
}

void Daemon::reload_assent_conf() {
    if (!cmap_settings_) return;  // The file is read as soon as corosync is connected.
    ASSENT_NOTICE("reloading {}", options_.assent_conf);
    apply_settings(true);
    if (!cluster_ && pending_cluster_) on_cluster(Cluster(*pending_cluster_));
}

// Invalid or lost settings are fatal only at startup. A running daemon keeps its previous settings.
void Daemon::apply_settings(bool reads_assent_conf) {
    const bool is_starting = !cluster_;
    if (is_starting) stored_state_ = read_stored_state(options_.state_dir);
    std::vector<std::string> problems;
    try {
        Section assent_conf_settings =
            reads_assent_conf ? read_assent_conf(options_.assent_conf) : assent_conf_settings_;
        Section settings = select_settings(assent_conf_settings, problems);
        DaemonConfig config = parse_config(settings);
        assent_conf_settings_ = std::move(assent_conf_settings);
        settings_ = std::move(settings);
        if (is_starting) {
            apply_initial_config(std::move(config));
        } else {
            update_running_config(config, problems);
            stored_state_.last_settings = settings_;
            recorder_->update(stored_state_);
        }
    } catch (const Failure& failure) {
        if (is_starting) config_.reset();
        if (is_starting && !is_waiting_for_nodelist_) {
            report_problems(config_problems_, std::move(problems));
            throw;
        }
        const std::string consequence =
            is_starting
                ? "assentd is waiting for the following problem to be fixed: "
                : "assentd is still using its previous settings, but would fail to restart: ";
        problems.insert(problems.begin(), consequence + failure.what());
    }
    report_problems(config_problems_, std::move(problems));
    if (!is_starting) report_problems(file_problems_, describe_config_files());
}

// Returns the settings from assent.conf if there are any, and otherwise those from cmap. Throws
// Failure if they are invalid, conflict with corosync.conf, or omit earlier settings (see
// lost_settings.h).
Section Daemon::select_settings(const Section& assent_conf_settings,
                                std::vector<std::string>& problems) const {
    const std::optional<Section> corosync_conf_settings =
        read_settings_of_corosync_conf(options_.conf);
    Section settings = assent_conf_settings;
    if (settings.empty()) {
        settings = cmap_settings_.value_or(Section());
        std::vector<std::string> stale = compare_with_file(options_.conf, settings);
        const std::string lost_settings_error =
            corosync_conf_settings ? describe_lost_settings(*corosync_conf_settings, stored_state_)
                                   : "";
        // Do not advise deleting keys from cmap while cmap holds the only complete copy of the
        // settings.
        if (lost_settings_error.empty()) problems = std::move(stale);
        // After the settings are moved to assent.conf, cmap keeps the old ones until corosync
        // restarts.
        const bool is_outdated =
            stored_state_.last_settings && !is_equivalent(settings, *stored_state_.last_settings);
        if (!lost_settings_error.empty() && corosync_conf_settings == Section() && is_outdated)
            throw Failure(lost_settings_error, kExitConfig);
        if (lost_settings_error.empty() && corosync_conf_settings && stored_state_.last_settings)
            erase_outdated_keys(settings, *corosync_conf_settings, *stored_state_.last_settings);
        parse_config(settings);
    } else {
        parse_config(settings, options_.assent_conf);
        // Compare with the file, because cmap keeps a removed section until corosync restarts.
        require_no_conflict(settings, options_.assent_conf,
                            corosync_conf_settings.value_or(Section()));
    }
    if (const std::string lost = describe_lost_settings(settings, stored_state_); !lost.empty())
        throw Failure(lost, kExitConfig);
    return settings;
}

// Applies the settings that need no restart: groups, arbiters, log level and permissions.
void Daemon::update_running_config(const DaemonConfig& new_config,
                                   std::vector<std::string>& problems) {
    update_running_groups(new_config);
    const bool arbiters_changed = new_config.arbiters != config_->arbiters ||
                                  new_config.last_man_standing != config_->last_man_standing;
    config_->arbiters = new_config.arbiters;
    config_->last_man_standing = new_config.last_man_standing;
    apply_log_level(config_->log_level = new_config.log_level);
    if (arbiters_changed || !has_announced_arbiters_) announce_arbiters_to_groups();
    if (update_permission_settings(config_->groups, new_config.groups)) {
        ASSENT_NOTICE("the permissions in the settings have changed");
        permissions_changed_ = true;
    }
    if (permissions_changed_ || !unknown_names_.empty()) permission_lookup_.start(config_->groups);
    config_->warnings = new_config.warnings;
    if (!(new_config == *config_))
        problems.insert(problems.begin(),
                        "the settings have changed: restart assentd for the change to take effect");
}

// Runs before the groups are opened, so that last-settings.conf lists each group before its ledger
// is created.
void Daemon::record_first_settings() {
    if (!assent_conf_settings_.empty())
        ASSENT_NOTICE("using the settings in {}", options_.assent_conf);
    if (stored_state_.last_settings && !is_equivalent(settings_, *stored_state_.last_settings))
        ASSENT_NOTICE("settings that changed since the last run: {}",
                      differing_keys(settings_, *stored_state_.last_settings));
    for (const std::string& directory : unlisted_group_directories(settings_, stored_state_))
        ASSENT_WARNING("ignoring {}, because that group is not in assent.groups", directory);
    recorder_.emplace(env_, stored_state_.last_settings);
    stored_state_.last_settings = settings_;
    recorder_->update(stored_state_);
    recorder_->wait();
    std::set<std::string> groups(stored_state_.groups.begin(), stored_state_.groups.end());
    for (const GroupConfig& group : config_->groups) groups.insert(group.name);
    stored_state_.groups.assign(groups.begin(), groups.end());
}

// Checks the files on disk for problems without waiting for a reload, because other tools may
// rewrite them and not trigger one.
void Daemon::check_config_files() {
    const bool conf_changed = conf_watch_.take_change();
    if (assent_conf_watch_.take_change() || conf_changed)
        report_problems(file_problems_, describe_config_files());
}

// Returns the problems, if any, that the files on disk would cause at the next start.
std::vector<std::string> Daemon::describe_config_files() const {
    std::string problem;
    try {
        const Section assent_conf_settings = read_assent_conf(options_.assent_conf);
        const std::optional<Section> corosync_conf_settings =
            read_settings_of_corosync_conf(options_.conf);
        parse_config(assent_conf_settings, options_.assent_conf);
        require_no_conflict(assent_conf_settings, options_.assent_conf,
                            corosync_conf_settings.value_or(Section()));
        const std::optional<Section> settings =
            assent_conf_settings.empty() ? corosync_conf_settings : assent_conf_settings;
        if (settings) problem = describe_lost_settings(*settings, stored_state_);
        const bool needs_reload = assent_conf_settings.empty() != assent_conf_settings_.empty() ||
                                  !is_equivalent(assent_conf_settings, assent_conf_settings_);
        if (problem.empty() && needs_reload)
            problem = options_.assent_conf + " has changed. Run: systemctl reload assentd";
    } catch (const Failure& failure) {
        problem = failure.what();
    }
    const bool is_reported =
        std::any_of(config_problems_.begin(), config_problems_.end(),
                    [&problem](const std::string& text) { return text.ends_with(problem); });
    if (problem.empty() || is_reported) return {};
    return {problem};
}

void log_long_error(const std::string& text) {
    constexpr size_t kMaxChunkBytes = 470;
    for (size_t offset = 0; offset < text.size(); offset += kMaxChunkBytes)
        ASSENT_ERROR("{}", text.substr(offset, kMaxChunkBytes));
}

void Daemon::apply_initial_config(DaemonConfig config) {
    for (const std::string& warning : config.warnings) ASSENT_WARNING("configuration: {}", warning);
    apply_log_level(config.log_level);
    // Pause the watchdog, because looking up users in a directory service can be slow.
    guard_.pause();
    apply_permissions(ResolvedPermissions(config.groups));
    guard_.send_heartbeat();
    config_ = std::move(config);
}

void Daemon::apply_log_level(int level) {
    if (level < 0) level = command_line_log_level_;
    if (level == log_level()) return;
    ASSENT_NOTICE("log level: {}", log_level_name(level));
    log_set_level(level);
}

// Applies the result of a finished lookup, and periodically retries the names that are still
// unknown. Retrying is necessary because a package may create a user later, and a directory service
// may be unreachable while the host boots.
void Daemon::refresh_permissions() {
    if (auto resolved = permission_lookup_.take_result()) {
        last_lookup_us_ = raw_now_us();
        // Unless the settings have changed, use the result only if it resolves more names. A user
        // must not lose permissions because the directory service is temporarily unreachable.
        if (!std::exchange(permissions_changed_, false) &&
            resolved->unknown_names.size() >= unknown_names_.size())
            return;
        const Permissions previous = permissions_;
        apply_permissions(std::move(*resolved));
        server_->set_world_accessible(permissions_.has_additional_local_users());
        // Close the sessions that lost a permission, so that long-running operations such as
        // watches end too. Sessions of attached applications are exempt, because they need no
        // permission.
        server_->close_if(
            [&](const auto& session) {
                return !applications_.contains(session.id) &&
                       previous.is_reduced_by(permissions_, session);
            },
            pb::NOT_PERMITTED,
            "the client's permissions were reduced by a change to the settings or to the user "
            "accounts on this host");
    } else if (!unknown_names_.empty() && !permission_lookup_.is_running() &&
               raw_now_us() - last_lookup_us_ >= kLookupRetryIntervalUs) {
        permission_lookup_.start(config_->groups);
    }
}

void Daemon::apply_permissions(ResolvedPermissions resolved) {
    permissions_ = std::move(resolved.permissions);
    for (const std::string& text : resolved.unknown_names) {
        if (std::find(unknown_names_.begin(), unknown_names_.end(), text) == unknown_names_.end())
            ASSENT_WARNING("configuration: {}", text);
    }
    if (resolved.unknown_names.empty() && !unknown_names_.empty())
        ASSENT_NOTICE(
            "all users and Unix groups in the permission settings now exist on this host");
    unknown_names_ = std::move(resolved.unknown_names);
}

void Daemon::on_cluster(const Cluster& cluster) {
    if (!cluster_) pending_cluster_ = cluster;
    if (!config_) return;
    const NodeId local_id = cluster.local;
    const bool is_listed = cluster.has_node(cluster.local);
    const bool is_first_nodelist = !cluster_;
    const std::string not_listed_error = fmt::format(
        "corosync is running as node {} on this host, but the nodelist in corosync.conf has no "
        "such node. Add the node, or restart corosync if the nodeid was changed",
        local_id.value);
    if (is_first_nodelist && !is_listed && !is_waiting_for_nodelist_)
        throw Failure(not_listed_error, kExitConfig);
    const std::string encryption_problem = describe_encryption_problem(*config_, cluster.encrypted);
    if (is_first_nodelist && !encryption_problem.empty() && !is_waiting_for_nodelist_ &&
        !is_unconfigured(cluster.nodes))
        throw Failure(encryption_problem, kExitConfig);
    std::vector<std::string> problems;
    if (is_first_nodelist && !is_listed) {
        problems.push_back(not_listed_error);
    } else if (is_first_nodelist && is_unconfigured(cluster.nodes) && !has_ledgers()) {
        is_waiting_for_nodelist_ = true;
        problems.push_back(
            "corosync still has its default configuration (a single node with a loopback address), "
            "so assentd is waiting. Write the nodelist into corosync.conf on all nodes and restart "
            "corosync");
    } else if (!is_first_nodelist && cluster.local != cluster_->local) {
        problems.push_back(
            fmt::format("corosync is now running as node {0} on this host, but assentd's data "
                        "belongs to node {1}. assentd will not join the cluster until you restore "
                        "nodeid {1} in corosync.conf and restart corosync",
                        local_id.value, cluster_->local.value));
    } else if (!is_listed) {
        problems.push_back(fmt::format(
            "this host (node {}) was removed from the nodelist in corosync.conf; assentd will keep "
            "using the previous nodelist. Wait until 'assentctl node list' on the other nodes no "
            "longer shows this node, then stop assentd and corosync on this host. If you have "
            "since added the node back, run 'corosync-cfgtool -R' on this host instead",
            local_id.value));
        is_in_nodelist_ = false;
        announce_nodelist_to_groups();
    }
    const bool should_apply =
        problems.empty() && (!is_first_nodelist || encryption_problem.empty());
    if (!encryption_problem.empty()) problems.push_back(encryption_problem);
    report_problems(cluster_problems_, problems);
    if (!should_apply) return;
    cluster_ = cluster;
    if (is_first_nodelist) open_groups();
    groups_open_ = true;
    set_peers();
    is_in_nodelist_ = true;
    announce_nodelist_to_groups();
    if (is_first_nodelist) run_periodic_tasks();
}

// Check the file as well as the running nodelist, because the other nodes may remove this node
// before the corresponding reload reaches it.
void Daemon::announce_nodelist_to_groups() {
    if (groups_open_) check_arbiter_placement();
    for (auto& [name, group] : groups_)
        (*group)->on_nodelist(*cluster_, !is_in_nodelist_ || !host_reports_->is_in_conf_file());
}

bool Daemon::has_ledgers() const {
    return std::any_of(config_->groups.begin(), config_->groups.end(),
                       [this](const GroupConfig& group) {
                           return ::access((options_.state_dir + "/" + group.name).c_str(), F_OK) ==
                                  0;
                       });
}

void Daemon::report_problems(std::vector<std::string>& reported, std::vector<std::string> current) {
    for (const std::string& text : current)
        if (std::find(reported.begin(), reported.end(), text) == reported.end())
            log_long_error(text);
    if (current.empty() && !reported.empty())
        ASSENT_NOTICE("a previously reported configuration problem has been resolved");
    reported = std::move(current);
}

std::string Daemon::config_problem() const {
    std::string combined;
    for (const auto* problems : {&cluster_problems_, &config_problems_, &file_problems_})
        for (const std::string& text : *problems) combined += (combined.empty() ? "" : "; ") + text;
    for (const auto& [name, group] : opening_groups_) {
        if (!group.error.empty() && !group.is_damaged)
            combined += (combined.empty() ? "" : "; ") + explain_closed_group(name);
    }
    if (const std::string key_file_error = server_->key_file_error(); !key_file_error.empty())
        combined += (combined.empty() ? "" : "; ") + std::string("keys of remote clients: ") +
                    key_file_error;
    return combined;
}

}  // namespace assent
