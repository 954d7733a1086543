#include "admin/plans/installation.h"

#include <fmt/ranges.h>
#include <sys/stat.h>

#include <cstring>
#include <filesystem>

#include "admin/host/inspection.h"
#include "common/base/directory.h"
#include "common/base/process.h"
#include "common/base/users.h"
#include "common/settings/document.h"
#include "common/settings/keys.h"
#include "corosync/forced_quorum.h"

namespace assent::admin {
namespace {

constexpr Seconds kSystemctlTimeout(180);
constexpr char kBackupTimer[] = "assent-backup.timer";
constexpr char kDataDirectory[] = "/var/lib/assent";

void run_systemctl(std::vector<std::string> arguments) {
    arguments.insert(arguments.begin(), "systemctl");
    print_progress(fmt::format("Running {}", fmt::join(arguments, " ")));
    if (const auto output = run_program(arguments, kSystemctlTimeout); !output)
        fail(output.error() + ". Remove the cause, and repeat the command to continue");
}

Result<std::string> read_unit(const std::string& unit) {
    return run_program({"systemctl", "cat", unit}, kSystemctlTimeout);
}

bool is_corosync_running() {
    return bool(run_program({"corosync-cmapctl", "totem."}, Seconds(10)));
}

void set_phase(pb::AgentState::Phase phase) {
    update_agent_state([phase](pb::AgentState& state) { state.set_phase(phase); });
}

// Returns the entries of a directory that have not been set aside, or none if it is missing.
std::vector<std::string> list_current_paths(const std::string& directory) {
    std::vector<std::string> paths;
    std::error_code error;
    for (std::filesystem::directory_iterator entry(directory, error), end; !error && entry != end;
         entry.increment(error)) {
        const std::string name = entry->path().filename();
        if (name != "lost+found" && !name.contains(kReplacedSuffix)) paths.push_back(entry->path());
    }
    if (error && error != std::errc::no_such_file_or_directory)
        fail(fmt::format("cannot read {}: {}", directory, error.message()));
    std::ranges::sort(paths);
    return paths;
}

// Returns the path without a trailing slash.
std::string find_etcd_directory() {
    const std::filesystem::path path =
        settings::Values(read_assent_conf(kAssentConfPath)).text("assent-etcd.directory");
    return (path / "").parent_path();
}

// Subdirectories are not part of the database.
std::vector<std::string> list_database_files(const std::string& directory) {
    std::vector<std::string> paths = list_current_paths(directory);
    std::erase_if(paths, [](const std::string& path) { return bool(open_directory(path)); });
    return paths;
}

std::vector<std::string> list_local_data() {
    std::vector<std::string> paths = list_current_paths(kDataDirectory);
    if (const std::string etcd = find_etcd_directory(); !list_database_files(etcd).empty())
        paths.push_back(etcd);
    return paths;
}

// Moves the files of assent-etcd to a subdirectory. Their directory stays, because it may be a
// mount point, and because assent-etcd may lack the permission to create it again.
void set_database_aside(const std::string& directory) {
    // The name is fixed, so that a repeated command keeps all files together.
    constexpr char kTargetName[] = "database";
    const std::string target = directory + "/" + kTargetName;
    const std::vector<std::string> files = list_database_files(directory);
    if (files.empty() && ::access(target.c_str(), F_OK) != 0) return;
    // Symbolic links are not followed, because assent-etcd could use them to move root's files.
    if (std::error_code ignored; std::filesystem::is_symlink(directory, ignored))
        return set_aside(directory);
    const auto require = [&target](bool has_succeeded) {
        if (!has_succeeded)
            fail(fmt::format("cannot move the database to {}: {}", target, std::strerror(errno)));
    };
    constexpr int kFlags = O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC;
    const Fd from(::open(directory.c_str(), kFlags));
    require(from && (::mkdirat(from.get(), kTargetName, 0700) == 0 || errno == EEXIST));
    const Fd to(::openat(from.get(), kTargetName, kFlags));
    require(bool(to));
    for (const std::string& path : files) {
        const std::string name = std::filesystem::path(path).filename();
        require(::renameat(from.get(), name.c_str(), to.get(), name.c_str()) == 0);
    }
    require(::fsync(to.get()) == 0);
    set_aside(target);
}

void set_local_data_aside() {
    set_database_aside(find_etcd_directory());
    for (const std::string& path : list_current_paths(kDataDirectory)) set_aside(path);
}

// Replaces another node's address in each item by this host's address on the same link.
std::string localize_addresses(const std::string& value, const Nodelist& nodes,
                               const pb::NodeIntent& local) {
    const auto with_colon = [](const std::string& host) {
        return host.contains(':') ? "[" + host + "]:" : host + ":";
    };
    std::vector<std::string> items = split_list(value);
    for (std::string& item : items) {
        const std::string original = item;
        for (const pb::NodeIntent& node : nodes) {
            for (int link = 0; link < node.addresses_size(); ++link) {
                const std::string& own =
                    local.addresses(std::min(link, local.addresses_size() - 1));
                const std::string prefix = with_colon(node.addresses(link));
                if (original == node.addresses(link)) item = own;
                if (original.starts_with(prefix))
                    item = with_colon(own) + original.substr(prefix.size());
            }
        }
    }
    return fmt::format("{}", fmt::join(items, ","));
}

bool is_file_changed(const HostFile& file) {
    return ::access(file.path.c_str(), F_OK) != 0 || read_conf_text(file.path) != file.contents;
}

// Returns the existing files that tie this host to a cluster.
std::vector<std::string> list_membership_files() {
    std::vector<std::string> paths{kAgentStatePath, kForcedQuorumPath};
    if (is_owned_by_assent(read_conf_text(kCorosyncConfPath)))
        paths.insert(paths.end(), {kAuthkeyPath, kCorosyncConfPath});
    paths.emplace_back(settings::kRemovalNoticePath);
    std::erase_if(paths, [](const std::string& path) { return ::access(path.c_str(), F_OK) != 0; });
    return paths;
}

}  // namespace

HostFacts collect_host_facts(const NodeOptions& options) {
    for (const std::string& path : options.kept_files) {
        if (!path.starts_with('/') || ::access(path.c_str(), F_OK) != 0)
            fail(fmt::format("--keep-file {}: expected the absolute path of an existing file",
                             path),
                 ExitCode::usage);
    }
    settings::refuse_unknown_format(kSettingsCopyPath);
    const pb::ClusterSettings copy = try_read_settings_copy();
    HostFacts host{read_host_name(),
                   read_conf_text(kCorosyncConfPath),
                   read_assent_conf(kAssentConfPath),
                   read_agent_state(),
                   read_node_secret(),
                   list_local_data(),
                   is_corosync_running(),
                   copy.version() > 1,
                   find_local_id(kEtcdUser).has_value()};
    host.is_removed = settings::is_host_removed();
    settings::validate_settings(host.settings, kAssentConfPath);
    if (host.settings.contains("initial_keys") && !host.has_confirmed_settings) {
        const auto keys = net::read_keys(host.settings["initial_keys"]);
        if (!keys) fail("initial_keys: " + keys.error(), ExitCode::bad_configuration);
        host.initial_keys = *keys;
    }
    return host;
}

Installation adopt_files(HostFiles files, const pb::NodeIntent& local, const HostFacts& host,
                         const NodeOptions& options) {
    Installation installation;
    installation.settings = settings::get_values(get_document(files));
    const Nodelist nodes = list_nodes(find_contents(files, kCorosyncConfPath));
    const Section theirs =
        parse_assent_conf(find_contents(files, kAssentConfPath), kAssentConfPath);
    for (const auto& [key, value] : settings::select_host_settings(theirs)) {
        const settings::Setting& setting = *settings::find_setting(key);
        const bool has_addresses =
            setting.type == settings::Type::endpoints || setting.type == settings::Type::address;
        if (setting.scope == settings::Scope::host || value == "0.0.0.0" || value == "::")
            installation.settings[key] =
                has_addresses ? localize_addresses(value, nodes, local) : value;
    }
    for (const auto& [key, value] : host.settings)
        if (settings::find_setting(key)->scope == settings::Scope::node && key != "initial_keys")
            installation.settings[key] = value;
    put_file(files, kAssentConfPath, 0644, format_host_conf(installation.settings));
    const bool needs_etcd_files = uses_etcd(installation.settings) || host.has_etcd_user;
    std::erase_if(files, [&](const HostFile& file) {
        return std::ranges::count(options.kept_files, file.path) ||
               (file.path.starts_with(kEtcdDirectory) && !needs_etcd_files);
    });
    installation.files = std::move(files);
    return installation;
}

void drop_corosync_files(Installation& installation) {
    const std::string key_file =
        parse_corosync_conf(find_contents(installation.files, kCorosyncConfPath))["totem.keyfile"];
    std::erase_if(installation.files, [&key_file](const HostFile& file) {
        return file.path == kCorosyncConfPath || file.path == kAuthkeyPath || file.path == key_file;
    });
}

std::string format_host_conf(const Section& values) {
    return "# This host's own settings; see assent.conf(5). Change the cluster's settings with\n"
           "# 'assentctl config'.\n" +
           format_assent_conf(settings::select_host_settings(values));
}

Fd lock_installation(const Session& session) {
    if (session.address != kDefaultAddress)
        fail(
            "this command configures this host's services, so it needs the default socket. Omit "
            "--socket",
            ExitCode::usage);
    if (::geteuid() != 0)
        fail("this command changes files in /etc. Run it as root", ExitCode::not_permitted);
    Fd lock = lock_directory("/etc/corosync");
    if (!lock && errno == EWOULDBLOCK)
        fail("another 'cluster' command is running on this host", ExitCode::busy);
    if (!lock) fail("cannot open /etc/corosync. Install the package corosync");
    return lock;
}

void check_installation(const Installation& installation) {
    for (const HostFile& file : installation.files) {
        const std::filesystem::path path = file.path;
        if (!path.is_absolute() || path.lexically_normal().string() != file.path ||
            file.path.contains('\0') || file.path.starts_with(kAgentDirectory))
            fail(fmt::format("the cluster's file \"{}\" has an invalid path", file.path),
                 ExitCode::bad_data);
    }
    std::vector<std::pair<std::string, std::string>> packages{{"corosync", "corosync"},
                                                              {"assent-agent", "assent"}};
    if (uses_etcd(installation.settings)) packages.emplace_back("assent-etcd", "assent-etcd");
    for (const auto& [unit, package] : packages) {
        if (const auto text = read_unit(unit); !text)
            fail(fmt::format("this node needs systemd and the package {}: {}", package,
                             text.error()));
    }
    for (const HostFile& file : installation.files) {
        if (!look_up_id(file.owner) || !look_up_id("@" + file.group))
            fail(fmt::format("{} must belong to {}:{}. Create that user and group on this host",
                             file.path, file.owner, file.group));
    }
    const std::string conf = installation.configures_corosync
                                 ? find_contents(installation.files, kCorosyncConfPath)
                                 : read_conf_text(kCorosyncConfPath);
    const Section keys = parse_corosync_conf(conf);
    const DaemonConfig config = parse_config(installation.settings);
    if (config.tls && !is_encryption_enabled(section_of(keys, "totem")))
        fail(
            "corosync does not encrypt its traffic, which carries assent's keys. Set crypto_cipher "
            "and crypto_hash with your cluster tool, or see 'tls' in assent.conf(5)",
            ExitCode::bad_configuration);
    if (!installation.configures_corosync && !is_corosync_running())
        fail(
            "corosync.conf describes an existing cluster, but corosync is not running on this "
            "host. Start it with your cluster tool, such as 'pcs cluster start'");
}

void install(const Installation& installation, const std::string& command) {
    update_agent_state([&](pb::AgentState& state) {
        state.set_command(command);
        state.set_phase(installation.starts_empty ? pb::AgentState::INSTALLING
                                                  : pb::AgentState::NONE);
        state.clear_tokens();
    });
    // assentd reads its copy of the settings only when it starts.
    const bool stops_daemon =
        std::ranges::count(installation.files, kSettingsCopyPath, &HostFile::path) > 0;
    std::vector<std::string> stop{"stop", "assent-agent"};
    if (stops_daemon && read_unit("assent-etcd"))
        stop.insert(stop.end(), {"assent-etcd.socket", "assent-etcd"});
    if (stops_daemon) stop.emplace_back("assentd");
    if (installation.configures_corosync) stop.emplace_back("corosync");
    run_systemctl(stop);
    if (installation.starts_empty) set_local_data_aside();
    // corosync.conf comes last, so that a host that reboots cannot join with incomplete files.
    HostFiles files = installation.files;
    std::ranges::stable_partition(files,
                                  [](const auto& file) { return file.path != kCorosyncConfPath; });
    for (const HostFile& file : files) {
        if (is_file_changed(file)) {
            if (::access(file.path.c_str(), F_OK) == 0) set_aside(file.path, true);
            print_progress("Writing " + file.path);
        }
        write_file(file);
    }
    if (installation.starts_empty && settings::is_host_removed())
        set_aside(settings::kRemovalNoticePath);
    if (installation.enables_backup_timer) run_systemctl({"enable", "--now", kBackupTimer});
    if (!stops_daemon) run_systemctl({"reload-or-restart", "assentd"});
}

void start_services(const Session& session, bool starts_corosync) {
    set_phase(pb::AgentState::STARTING);
    // The agent starts with corosync or assentd, and would report the unit as disabled.
    const Section values = settings::get_values(try_read_settings_copy());
    if (uses_etcd(values)) run_systemctl({"enable", "assent-etcd"});
    if (starts_corosync) run_systemctl({"enable", "--now", "corosync"});
    run_systemctl({"enable", "--now", "assent-agent", "assentd"});
    wait_until("assentd", step_timeout(session), [&session] {
        const status::Status state = read_group_status(session, kSettingsGroup);
        return state.node ? "" : "it is not ready: " + state.reason;
    });
    if (uses_etcd(settings::get_values(read_local_settings(session).settings())))
        run_systemctl({"enable", "--now", "assent-etcd"});
}

void wait_for_groups(const Session& session, bool as_voter,
                     const std::vector<std::string>& empty_groups) {
    wait_until("the cluster's settings", step_timeout(session), [&session] {
        return read_local_settings(session).is_current()
                   ? ""
                   : "this node has not reached the other nodes. Check that UDP port 5405 and TCP "
                     "port 5407 are open in both directions";
    });
    std::vector<GroupConfig> groups =
        parse_config(settings::get_values(read_local_settings(session).settings())).groups;
    groups.push_back({kSettingsGroup});
    for (const GroupConfig& group : groups) {
        wait_until(describe_group(group.name), step_timeout(session), [&]() -> std::string {
            const status::Status state = read_group_status(session, group.name);
            if (!state.node) return "it is not open: " + state.reason;
            if (state.cluster_id.empty() && std::ranges::contains(empty_groups, group.name))
                return "";
            if (group.application == ApplicationKind::attached && group.user != kEtcdUser &&
                state.application.state == status::Health::absent && !state.cluster_id.empty()) {
                if (as_voter)
                    print_progress(
                        fmt::format("Start the application of group {} on this node, "
                                    "which cannot vote in that group without it.",
                                    group.name));
                return "";
            }
            if (state.application.state != status::Health::healthy)
                return fmt::format("the application is {}: {}", to_string(state.application.state),
                                   state.application.reason);
            if (!state.can_write) return "it cannot write: " + state.reason;
            if (!as_voter) {
                const pb::Reply reply =
                    session.call(group.name, make_read_request(pb::LEVEL_BARRIER),
                                 deadline_after(Seconds(2)));
                return reply.code() == pb::DONE
                           ? ""
                           : fmt::format("this node has applied entry {}", state.index.applied);
            }
            for (const auto& step : state.voter_changes)
                if (!step.node) return step.change + "; " + step.waits_for;
            return state.state == status::NodeState::follower ||
                           state.state == status::NodeState::master
                       ? ""
                       : "this node is not a voter yet";
        });
    }
}

void finish_installation() { set_phase(pb::AgentState::FINISHED); }

bool is_installed() {
    return !list_membership_files().empty() || !list_local_data().empty() ||
           is_unit_enabled("assentd.service");
}

void uninstall() {
    const bool owns_corosync = is_owned_by_assent(read_conf_text(kCorosyncConfPath));
    std::vector<std::string> command{"disable", "--now", "assent-agent", "assentd"};
    if (read_unit("assent-etcd"))
        command.insert(command.end(), {"assent-etcd.socket", "assent-etcd"});
    if (is_unit_enabled(kBackupTimer, "timers")) command.emplace_back(kBackupTimer);
    if (owns_corosync) command.emplace_back("corosync");
    run_systemctl(command);
    set_local_data_aside();
    for (const std::string& path : list_membership_files()) set_aside(path);
}

}  // namespace assent::admin
