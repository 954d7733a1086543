#include "programs/assentctl/setup/group_commands.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>

#include "base/users.h"
#include "corosync/conf_file.h"
#include "corosync/config.h"
#include "corosync/settings.h"
#include "programs/assentctl/commands/confirmation.h"
#include "programs/assentctl/setup/commands.h"
#include "programs/assentctl/setup/installation.h"
#include "programs/assentctl/setup/local_daemon.h"
#include "programs/assentctl/setup/peers.h"
#include "programs/assentctl/setup/state.h"

namespace assent::ctl::setup {
namespace {

std::optional<GroupConfig> find_group(const Section& settings, const std::string& name) {
    for (const DaemonConfig config = parse_config(settings);
         const GroupConfig& group : config.groups)
        if (group.name == name) return group;
    return std::nullopt;
}

// Returns the higher of the configured and the recorded generation, in case the key was deleted.
uint32_t find_generation(const std::string& name) {
    uint32_t generation = group_generation(read_settings(), name);
    for (const pb::SetupState state = read_state(); const auto& change : state.changes())
        if (change.group().name() == name)
            generation = std::max(generation, change.group().generation());
    return generation;
}

Changes plan_addition(const std::string& name, const std::vector<std::string>& settings) {
    Changes changes;
    pb::GroupChange& group = *changes.Add()->mutable_group();
    group.set_name(name);
    group.set_generation(find_generation(name));
    for (const std::string& setting : settings) group.add_settings(setting);
    check_changes(changes);
    return changes;
}

// Returns the reachable peers, each with its open groups.
std::vector<Peer> query_open_groups(const std::vector<Peer>& peers) {
    std::vector<pb::NodeChange> nodes;
    for (const Peer& peer : peers)
        if (peer.reply) nodes.push_back(peer.node);
    pb::SetupRequest request;
    request.set_should_list_groups(true);
    std::vector<Peer> result = call_peers(nodes, read_state().cluster_secret(), request);
    std::erase_if(result, [](const Peer& peer) { return !peer.reply; });
    return result;
}

// Waits until every running assentd has opened or closed the group.
void wait_for_daemons(const std::string& name, bool should_be_open, const std::vector<Peer>& peers,
                      Seconds timeout) {
    const auto is_behind = [&](const auto& open) {
        return !open.empty() && (std::count(open.begin(), open.end(), name) > 0) != should_be_open;
    };
    wait_until(fmt::format("assentd to {} group {}", should_be_open ? "open" : "close", name),
               timeout, [&]() -> std::string {
                   if (is_behind(list_open_groups())) return "see 'assentctl status' on this node";
                   for (const Peer& peer : query_open_groups(peers)) {
                       if (is_behind(peer.reply->open_groups()))
                           return "see 'assentctl status' on " + describe_node(peer.node);
                   }
                   return "";
               });
}

// Returns why some node cannot take part in a bootstrap, or an empty string.
std::string describe_absent_nodes(const std::vector<Peer>& peers) {
    for (const Peer& peer : query_open_groups(peers)) {
        if (peer.reply->open_groups().empty())
            return "assentd is not running on " + describe_node(peer.node);
    }
    return describe_unreachable(peers);
}

}  // namespace

std::string add_group(const CommandLine& options) {
    const std::string& name = options.setup.name;
    const Seconds timeout = step_timeout(options);
    const std::vector<Peer> peers = prepare_change(options.force);
    const Changes changes = plan_addition(name, options.setup.arguments);
    const auto existing = find_group(read_settings(), name);
    const GroupConfig wanted =
        find_group(apply_to_settings(read_settings(), changes), name).value();
    if (existing && *existing != wanted)
        fail(fmt::format("group {} already exists with other settings. To change them, edit {} on "
                         "every node",
                         name, kAssentConfPath),
             ExitCode::compare_failed);
    if (list_open_groups().empty())
        fail("assentd is not ready on this node. See 'assentctl status'", ExitCode::unreachable);
    const GroupState quorum_group = query_group_state(parse_config(read_settings()).quorum_group);
    if (!quorum_group.is_bootstrapped && !options.force)
        fail(fmt::format("this node has no data of group {}, so a new group could hide an existing "
                         "one. Check that the data volumes are mounted, or use --force",
                         quorum_group.name),
             ExitCode::needs_force);
    if (query_group_state(name).is_restoring)
        fail(fmt::format("a restore of group {} is incomplete. Run 'assentctl restore' again",
                         name),
             ExitCode::busy);
    if (!wanted.user.empty() && !uid_of(wanted.user))
        print_progress(
            fmt::format("Warning: this host has no user {}, so only root can run the "
                        "application. Create the user on every node.",
                        wanted.user));
    const std::string absent = describe_absent_nodes(peers);
    const bool has_existed = query_group_state(name).is_bootstrapped;
    if (!absent.empty() && !options.force && !has_existed)
        fail(fmt::format(
                 "a new group needs all nodes, but {}. Start that node. If it is switched off "
                 "and has never had this group, use --force, and it will follow when it returns",
                 absent),
             ExitCode::needs_force);
    publish_changes(existing ? Changes() : changes, timeout);
    wait_for_daemons(name, true, peers, timeout);
    wait_until("the bootstrap of group " + name, timeout,
               [&] { return try_bootstrap(name, options.force && !absent.empty()); });
    if (has_existed) return fmt::format("Group {} already exists, and keeps its data.", name);
    if (wanted.application == ApplicationKind::attached)
        return fmt::format(
            "Added group {}. It accepts writes when you have started its application "
            "on the nodes.",
            name);
    wait_until("group " + name, timeout, [&] { return query_group_state(name).local_problem; });
    return fmt::format("Added group {0}. Select it with 'assentctl -g {0}'.", name);
}

std::string remove_group(const CommandLine& options) {
    const std::string& name = options.setup.name;
    const std::vector<Peer> peers = prepare_change(options.force);
    const auto existing = find_group(read_settings(), name);
    const uint32_t generation = find_generation(name);
    if (!existing && generation == 0)
        fail(fmt::format("there is no group {} in {}", name, kAssentConfPath), ExitCode::usage);
    Changes changes;
    if (existing) {
        pb::GroupChange& group = *changes.Add()->mutable_group();
        group.set_name(name);
        group.set_generation(generation + 1);
        group.set_is_removed(true);
        check_changes(changes);
        require_confirmation(
            fmt::format(
                "All nodes will stop serving group {0}, and its clients will lose its data and "
                "claims. Each node keeps its files as /var/lib/assent/{0}.removed-*.",
                name),
            options.yes);
    }
    publish_changes(changes, step_timeout(options));
    wait_for_daemons(name, false, peers, step_timeout(options));
    const bool is_attached = existing && existing->application == ApplicationKind::attached;
    return fmt::format("Removed group {}.{}", name,
                       is_attached ? " Stop its application on every node. If you use the name "
                                     "again, first move the application's own files away."
                                   : "");
}

void add_group_from_backup(const std::string& group, const std::vector<HostFile>& backup_files) {
    const Seconds timeout = step_timeout({});
    // The restore decides whether it may proceed without some nodes.
    const std::vector<Peer> peers = prepare_change(true);
    std::vector<std::string> settings;
    for (const auto& [key, value] : section_of(extract_shared_settings(backup_files), group)) {
        if (key != "generation")
            settings.push_back(fmt::format("{}={}", key, fmt::join(split_list(value), ",")));
    }
    publish_changes(find_group(read_settings(), group) ? Changes() : plan_addition(group, settings),
                    timeout);
    wait_for_daemons(group, true, peers, timeout);
}

}  // namespace assent::ctl::setup
