#include "programs/assentctl/setup/installation.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <filesystem>
#include <sstream>

#include "base/directory.h"
#include "base/users.h"
#include "corosync/conf_file.h"
#include "corosync/config.h"
#include "corosync/settings.h"
#include "programs/assentctl/setup/local_daemon.h"
#include "programs/assentctl/setup/state.h"

namespace assent::ctl::setup {
namespace {

constexpr Seconds kSystemctlTimeout(180);
constexpr char kBackupTimer[] = "assent-backup.timer";

void run_systemctl(std::vector<std::string> arguments) {
    arguments.insert(arguments.begin(), "systemctl");
    print_progress(fmt::format("Running {}", fmt::join(arguments, " ")));
    if (const auto output = run_program(arguments, kSystemctlTimeout); !output)
        fail(output.error() + ". Remove the cause, and repeat the command to continue");
}

Result<std::string> read_unit(const std::string& unit) {
    return run_program({"systemctl", "cat", unit}, kSystemctlTimeout);
}

void set_phase(pb::SetupProgress::Phase phase) {
    update_state([phase](pb::SetupState& state) { state.mutable_progress()->set_phase(phase); });
}

// Replaces the host `from` wherever a port follows it.
void replace_host(std::string& line, const std::string& from, const std::string& to) {
    const auto with_colon = [](const std::string& host) {
        return host.find(':') == std::string::npos ? host + ":" : "[" + host + "]:";
    };
    if (from.empty()) return;
    const std::string old_text = with_colon(from), new_text = with_colon(to);
    for (size_t at = 1; (at = line.find(old_text, at)) != std::string::npos; ++at) {
        if (std::string_view(" \t=,/").find(line[at - 1]) == std::string_view::npos) continue;
        line.replace(at, old_text.size(), new_text);
        at += new_text.size();
    }
}

std::string localize_etcd_conf(const std::string& conf, const std::vector<pb::NodeChange>& nodes,
                               const pb::NodeChange& local) {
    std::string result;
    std::istringstream lines(conf);
    for (std::string line; std::getline(lines, line); result += line + "\n") {
        const std::string key = line.substr(0, line.find_first_of(" \t=:"));
        if (key != "listen" && key != "tls_listen" && key != "metrics_listen") continue;
        for (const pb::NodeChange& node : nodes) {
            for (int link = 0; link < node.addresses_size(); ++link)
                replace_host(line, node.addresses(link),
                             local.addresses(std::min(link, local.addresses_size() - 1)));
        }
    }
    return result;
}

bool is_file_changed(const HostFile& file) {
    return read_optional_file(file.path) != file.contents;
}

void stop_services(const Installation& installation) {
    // assent-etcd must not keep serving with the access rules that it has read earlier.
    const bool affects_etcd =
        installation.starts_empty || std::ranges::any_of(installation.files, [](const auto& file) {
            return file.path.starts_with(kEtcdDirectory) && is_file_changed(file);
        });
    std::vector<std::string> command{"stop", "assent-agent"};
    if (affects_etcd && read_unit("assent-etcd"))
        command.insert(command.end(), {"assent-etcd.socket", "assent-etcd"});
    if (installation.starts_empty) command.emplace_back("assentd");
    if (installation.configures_corosync) command.emplace_back("corosync");
    run_systemctl(command);
}

}  // namespace

void Installation::put_file(const std::string& path, uint32_t mode, const std::string& contents) {
    const auto file = std::ranges::find(files, path, &HostFile::path);
    if (file == files.end())
        files.push_back({.path = path, .mode = mode, .contents = contents});
    else
        file->contents = contents;
}

void Installation::put_settings(Section new_settings) {
    settings = std::move(new_settings);
    // assentd ignores a file without keys.
    settings.try_emplace("groups", "kv");
    parse_config(settings, kAssentConfPath);
    put_file(kAssentConfPath, 0644,
             format_settings(settings, find_contents(files, kAssentConfPath)));
}

std::string find_contents(const std::vector<HostFile>& files, const std::string& path) {
    const auto file = std::ranges::find(files, path, &HostFile::path);
    return file == files.end() ? "" : file->contents;
}

Section extract_shared_settings(const std::vector<HostFile>& files) {
    Section settings = parse_assent_conf(find_contents(files, kAssentConfPath), kAssentConfPath);
    if (settings.empty())
        settings =
            section_of(parse_corosync_conf(find_contents(files, kCorosyncConfPath)), "assent");
    std::erase_if(settings, [](const auto& item) {
        const auto& [key, value] = item;
        return key.ends_with(".priority") ||
               (key == "listen" && value != "0.0.0.0" && value != "::");
    });
    return settings;
}

Installation adopt_files(std::vector<HostFile> files, const pb::NodeChange& local,
                         const std::vector<std::string>& kept_paths) {
    Installation installation;
    installation.settings = extract_shared_settings(files);
    const auto is_kept = [&](const std::string& path) {
        return std::ranges::count(kept_paths, path) > 0;
    };
    for (const std::string& path : kept_paths) {
        if (!path.starts_with('/') || !read_optional_file(path))
            fail(fmt::format("--keep {}: expected the absolute path of an existing file", path),
                 ExitCode::usage);
    }
    // Credentials that only this host has would admit clients that the cluster does not know.
    if (const char* path = "/etc/assent/clients.keys";
        !std::ranges::count(files, path, &HostFile::path) && !is_kept(path) &&
        read_optional_file(path))
        installation.obsolete_files.emplace_back(path);
    const std::vector<pb::NodeChange> nodes = list_nodes(find_contents(files, kCorosyncConfPath));
    const bool needs_etcd_files = uses_etcd(installation.settings) || uid_of(kEtcdUser);
    for (HostFile& file : files) {
        if (is_kept(file.path) || (file.path.starts_with(kEtcdDirectory) && !needs_etcd_files))
            continue;
        if (file.path == kEtcdConfPath)
            file.contents = localize_etcd_conf(file.contents, nodes, local);
        installation.files.push_back(std::move(file));
    }
    return installation;
}

void drop_corosync_files(Installation& installation) {
    const std::string key_file =
        parse_corosync_conf(find_contents(installation.files, kCorosyncConfPath))["totem.keyfile"];
    std::erase_if(installation.files, [&key_file](const HostFile& file) {
        return file.path == kCorosyncConfPath || file.path == kAuthkeyPath || file.path == key_file;
    });
}

bool uses_etcd(const Section& settings) {
    return std::ranges::count(parse_config(settings).groups, kEtcdUser, &GroupConfig::user) > 0;
}

// The link is examined directly, because the agent has no access to systemd.
bool is_backup_timer_enabled() {
    std::error_code error;
    return std::filesystem::is_symlink(std::string("/etc/systemd/system/timers.target.wants/") +
                                           kBackupTimer,
                                       error);
}

std::vector<std::string> list_local_data() {
    std::vector<std::string> paths;
    std::error_code error;
    for (std::filesystem::directory_iterator entry("/var/lib/assent", error), end;
         !error && entry != end; entry.increment(error)) {
        const std::string name = entry->path().filename();
        if (name != "lost+found" && name.find(kReplacedSuffix) == std::string::npos)
            paths.push_back(entry->path());
    }
    if (error && error != std::errc::no_such_file_or_directory)
        fail("cannot read /var/lib/assent: " + error.message());
    if (std::filesystem::exists(kEtcdDataPath, error)) paths.emplace_back(kEtcdDataPath);
    std::ranges::sort(paths);
    return paths;
}

pb::NodeChange describe_local_node(const std::string& name,
                                   const std::vector<std::string>& addresses) {
    pb::NodeChange node;
    node.set_name(name.empty() ? read_host_name() : name);
    for (const std::string& address : addresses) {
        if (!is_local_host(address))
            fail(fmt::format("{} is not an address of this host that other hosts can reach. Select "
                             "one with --address",
                             address),
                 ExitCode::usage);
        node.add_addresses(address);
    }
    return node;
}

Fd lock_installation() {
    Fd lock = lock_directory("/etc/corosync");
    if (!lock && errno == EWOULDBLOCK)
        fail("another 'cluster create' or 'cluster join' is running on this host", ExitCode::busy);
    if (!lock) fail("cannot open /etc/corosync. Install the package corosync");
    return lock;
}

void check_installation(const Installation& installation) {
    std::vector<std::pair<std::string, std::string>> packages{{"corosync", "corosync"},
                                                              {"assent-agent", "assent"}};
    if (uses_etcd(installation.settings)) packages.emplace_back("assent-etcd", "assent-etcd");
    for (const auto& [unit, package] : packages) {
        if (const auto text = read_unit(unit); !text)
            fail(fmt::format("this node needs systemd and the package {}: {}", package,
                             text.error()));
    }
    for (const HostFile& file : installation.files) {
        const std::filesystem::path path = file.path;
        if (!path.is_absolute() || path.lexically_normal().string() != file.path ||
            file.path.find('\0') != std::string::npos || file.path.starts_with(kAgentDirectory))
            fail(fmt::format("the cluster's file \"{}\" has an invalid path", file.path),
                 ExitCode::bad_data);
        if (!uid_of(file.owner) || !gid_of(file.group))
            fail(fmt::format("{} must belong to {}:{}. Create that user and group on this host",
                             file.path, file.owner, file.group));
    }
    const std::string conf = installation.configures_corosync
                                 ? find_contents(installation.files, kCorosyncConfPath)
                                 : read_corosync_conf();
    const Section keys = parse_corosync_conf(conf);
    require_no_conflict(installation.settings, kAssentConfPath, section_of(keys, "assent"));
    const DaemonConfig config = parse_config(installation.settings);
    if (config.tls && config.tls_keys.empty() && !is_encryption_enabled(section_of(keys, "totem")))
        fail(
            "corosync does not encrypt its traffic, which carries assent's keys. Set crypto_cipher "
            "and crypto_hash with your cluster tool, or see 'tls' in assent.conf(5)",
            ExitCode::bad_configuration);
    if (!installation.configures_corosync &&
        !run_program({"corosync-cmapctl", "totem."}, Seconds(10)))
        fail(
            "corosync.conf describes an existing cluster, but corosync is not running on this "
            "host. Start it with your cluster tool, such as 'pcs cluster start'");
}

void install(const Installation& installation, const std::string& command) {
    update_state([&](pb::SetupState& state) {
        state.mutable_progress()->set_command(command);
        state.mutable_progress()->set_phase(
            installation.starts_empty ? pb::SetupProgress::INSTALLING : pb::SetupProgress::NONE);
        // Without the secret, an agent that starts after a reboot cannot edit incomplete files.
        state.clear_cluster_secret();
    });
    stop_services(installation);
    if (installation.starts_empty)
        for (const std::string& path : list_local_data()) set_aside(path);
    for (const std::string& path : installation.obsolete_files) set_aside(path);
    // corosync.conf comes last, so that a host that reboots cannot join without the access rules.
    std::vector<HostFile> files = installation.files;
    std::stable_partition(files.begin(), files.end(),
                          [](const auto& file) { return file.path != kCorosyncConfPath; });
    for (const HostFile& file : files) {
        if (is_file_changed(file)) {
            if (::access(file.path.c_str(), F_OK) == 0) set_aside(file.path, true);
            print_progress("Writing " + file.path);
        }
        write_file(file);
    }
    update_state([&](pb::SetupState& state) {
        state.set_cluster_secret(installation.cluster_secret);
        *state.mutable_changes() = installation.changes;
        state.clear_unapplied();
        state.clear_tokens();
    });
    if (installation.enables_backup_timer) run_systemctl({"enable", "--now", kBackupTimer});
    if (installation.configures_corosync) start_corosync();
    if (!section_of(parse_corosync_conf(read_corosync_conf()), "assent").empty())
        print_progress(
            "The settings are now in /etc/assent/assent.conf. When all nodes have "
            "joined, delete the 'assent' section from corosync.conf with your cluster tool.");
}

void start_corosync() { run_systemctl({"enable", "--now", "corosync"}); }

void start_services(Seconds timeout) {
    set_phase(pb::SetupProgress::STARTING);
    reload_daemon();
    run_systemctl({"enable", "--now", "assent-agent", "assentd"});
    const Section settings = read_settings();
    for (const DaemonConfig config = parse_config(settings); const auto& group : config.groups) {
        wait_until("assentd to open group " + group.name, timeout, [&group] {
            const Result<std::string> status = query_status_json(group.name);
            return status ? "" : status.error();
        });
    }
    if (uses_etcd(settings)) run_systemctl({"enable", "--now", "assent-etcd"});
}

void bootstrap_groups(Seconds timeout) {
    for (const DaemonConfig config = parse_config(read_settings());
         const auto& group : config.groups)
        wait_until("the bootstrap of group " + group.name, timeout,
                   [&group] { return try_bootstrap(group.name, false); });
}

void wait_until_voter(Seconds timeout) {
    for (const DaemonConfig config = parse_config(read_settings());
         const auto& group : config.groups) {
        wait_until("group " + group.name, timeout, [&group]() -> std::string {
            const GroupState state = query_group_state(group.name);
            if (state.node && !state.is_bootstrapped)
                return "this node has not received the group from the other nodes. Check that UDP "
                       "port 5405 and TCP port 5407 are open in both directions";
            const bool needs_operator =
                group.application == ApplicationKind::attached && group.user != kEtcdUser;
            if (needs_operator && state.is_application_absent) {
                print_progress(
                    fmt::format("Start the application of group {} on this node, which "
                                "cannot vote in that group without it.",
                                group.name));
                return "";
            }
            return state.local_problem.empty() ? state.voter_change : state.local_problem;
        });
    }
}

void finish_installation() { set_phase(pb::SetupProgress::FINISHED); }

}  // namespace assent::ctl::setup
