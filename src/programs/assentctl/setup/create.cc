// Implements `assentctl cluster create`.
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>

#include "corosync/conf_file.h"
#include "corosync/config.h"
#include "corosync/settings.h"
#include "net/keys.h"
#include "net/token_key.h"
#include "admin/archive.h"
#include "programs/assentctl/commands/confirmation.h"
#include "programs/assentctl/setup/commands.h"
#include "programs/assentctl/setup/installation.h"
#include "programs/assentctl/setup/local_daemon.h"
#include "programs/assentctl/setup/peers.h"
#include "programs/assentctl/setup/state.h"

namespace assent::ctl::setup {
namespace {

// The size of the key that corosync-keygen creates.
constexpr size_t kAuthkeyBytes = 256;
constexpr char kJoinAdvice[] =
    "run 'assentctl cluster token' here and 'assentctl cluster join TOKEN' there.";

std::string find_only_address() {
    for (const int family : {AF_INET, AF_INET6}) {
        std::vector<std::string> found;
        for (const net::Address& address : list_local_addresses())
            if (address.family() == family) found.push_back(address.ip());
        if (found.size() == 1) return found[0];
        if (!found.empty())
            fail(fmt::format("this host has several addresses ({}). Select the one for the cluster "
                             "with --address",
                             fmt::join(found, ", ")),
                 ExitCode::usage);
    }
    fail("this host has no network address. Configure its network first");
}

pb::NodeChange plan_first_node(const SetupOptions& options, bool is_new_cluster) {
    if (is_new_cluster) {
        pb::NodeChange node =
            describe_local_node(options.node_name, options.addresses.empty()
                                                       ? std::vector{find_only_address()}
                                                       : options.addresses);
        node.set_id(1);
        return node;
    }
    for (const pb::NodeChange& node : list_nodes(read_corosync_conf()))
        if (is_local_node(node)) return node;
    fail(
        "corosync.conf describes an existing cluster, but none of its nodes has an address of this "
        "host. Correct the nodelist, or delete the file to create a new cluster",
        ExitCode::bad_configuration);
}

void add_etcd_group(Section& settings, bool keeps_data) {
    if (uses_etcd(settings)) return;
    if (!keeps_data) settings.try_emplace("groups", "etcd");
    Changes changes;
    pb::GroupChange& group = *changes.Add()->mutable_group();
    group.set_name("etcd");
    group.add_settings("application=attached");
    group.add_settings(fmt::format("user={}", kEtcdUser));
    settings = apply_to_settings(settings, changes);
}

Installation plan_creation(const SetupOptions& options, bool is_new_cluster) {
    const pb::NodeChange node = plan_first_node(options, is_new_cluster);
    Installation plan;
    std::string name = options.name;
    if (options.backup.empty()) {
        plan.settings = read_settings();
        plan.put_file(kAssentConfPath, 0644, read_optional_file(kAssentConfPath).value_or(""));
    } else {
        print_progress("Verifying " + options.backup);
        const std::vector<HostFile> files = admin::open_archive(options.backup).manifest.files;
        if (files.empty())
            fail(options.backup + " contains no settings. Use a complete backup, or omit --from",
                 ExitCode::bad_data);
        plan = adopt_files(files, node, options.kept_files);
        if (name.empty())
            name = parse_corosync_conf(
                find_contents(plan.files, kCorosyncConfPath))["totem.cluster_name"];
        // A new key keeps the nodes of the old cluster out, in case they return.
        drop_corosync_files(plan);
    }
    plan.configures_corosync = is_new_cluster;
    plan.starts_empty = is_new_cluster || !options.backup.empty();
    plan.cluster_secret = net::generate_secret(net::kSecretBytes);
    if (plan.starts_empty)
        std::erase_if(plan.settings, [](const auto& item) {
            return item.first.starts_with("arbiter_") && item.first != "arbiter_votes";
        });
    if (options.with_etcd)
        add_etcd_group(plan.settings, !plan.starts_empty && !list_local_data().empty());
    plan.put_settings(plan.settings);
    if (is_new_cluster) {
        plan.put_file(kAuthkeyPath, 0400, net::generate_secret(kAuthkeyBytes));
        plan.put_file(kCorosyncConfPath, 0644,
                      create_corosync_conf(name.empty() ? "assent" : name, node));
    }
    return plan;
}

// Lets the last node that joins bootstrap the groups, because a bootstrap needs all nodes.
void defer_bootstrap() {
    const auto exists = [](const GroupConfig& group) {
        return query_group_state(group.name).is_bootstrapped;
    };
    if (std::ranges::all_of(parse_config(read_settings()).groups, exists)) return;
    Changes changes;
    changes.Add()->set_awaits_bootstrap(true);
    receive_changes(changes);
}

std::string start_first_node(const CommandLine& options) {
    const Seconds timeout = step_timeout(options);
    start_services(timeout);
    std::vector<std::string> others;
    for (const pb::NodeChange& node : list_other_nodes(read_corosync_conf()))
        others.push_back(describe_node(node));
    const std::string join_others =
        others.empty()
            ? ""
            : fmt::format("For each of the other nodes ({}), {}\n", fmt::join(others, ", "),
                          options.setup.backup.empty() ? kJoinAdvice
                                                       : "create a token here and run 'assentctl "
                                                         "cluster join --force TOKEN' there.");
    // The groups are not bootstrapped, so that no client sees an empty store before the restore.
    if (!options.setup.backup.empty())
        return fmt::format(
            "This node has the settings of the backup, but no data yet.\n{}"
            "To schedule backups, run 'systemctl enable --now assent-backup.timer' afterwards.\n"
            "Next, run: assentctl restore {}",
            join_others, options.setup.backup);
    if (!others.empty()) {
        defer_bootstrap();
        return fmt::format(
            "assent is set up on this node, and corosync is unchanged.\n{}New groups "
            "accept writes when the last node has joined.",
            join_others);
    }
    bootstrap_groups(timeout);
    wait_until_voter(timeout);
    return fmt::format("The cluster is running with one node.\nTo add a node, {}", kJoinAdvice);
}

}  // namespace

std::string create_cluster(const CommandLine& options) {
    const Fd lock = lock_installation();
    const std::string command = options.setup.backup.empty() ? "create" : "create --from";
    const pb::SetupState state = read_state();
    const auto phase = state.progress().phase();
    const std::string conf = read_corosync_conf();
    const bool was_created_here = state.progress().command().starts_with("create");
    const bool is_new_cluster =
        is_example_conf(conf) || (was_created_here && phase == pb::SetupProgress::INSTALLING &&
                                  is_owned_by_assent(conf) && list_nodes(conf).size() == 1);
    const bool is_set_up = !is_new_cluster && phase >= pb::SetupProgress::STARTING;
    if (is_set_up) {
        if (state.progress().command() != command ||
            (options.setup.with_etcd && !uses_etcd(read_settings())))
            fail(
                "this node already belongs to a cluster. Use 'assentctl group add' to add a group, "
                "or 'assentctl restore' to restore a backup. To create a new cluster here, see "
                "'Reuse a host' in the runbook",
                ExitCode::compare_failed);
        if (phase == pb::SetupProgress::FINISHED)
            return "The cluster has already been created, so nothing was changed.";
    } else {
        const Installation plan = plan_creation(options.setup, is_new_cluster);
        check_installation(plan);
        if (const auto data = list_local_data(); plan.starts_empty && !data.empty())
            require_confirmation(
                fmt::format("The new cluster starts without this host's data, which "
                            "will be renamed and kept: {}.",
                            fmt::join(data, ", ")),
                options.yes);
        install(plan, command);
    }
    std::string result = start_first_node(options);
    finish_installation();
    return result;
}

}  // namespace assent::ctl::setup
