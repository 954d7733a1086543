// Implements `assentctl cluster join` and `assentctl cluster remove`.
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>

#include "corosync/conf_file.h"
#include "corosync/config.h"
#include "corosync/query.h"
#include "corosync/settings.h"
#include "net/keys.h"
#include "net/token_key.h"
#include "programs/assentctl/commands/confirmation.h"
#include "programs/assentctl/setup/commands.h"
#include "programs/assentctl/setup/installation.h"
#include "programs/assentctl/setup/local_daemon.h"
#include "programs/assentctl/setup/peers.h"
#include "programs/assentctl/setup/state.h"

namespace assent::ctl::setup {
namespace {

// What the node that issued the token reports about its cluster.
struct Offer {
    std::vector<HostFile> files;
    std::string corosync_conf;
    std::vector<pb::NodeChange> nodes;
    std::vector<GroupState> groups;
    std::string cluster_secret;
    Changes changes;
    bool has_backup_timer = false;
    // The address from which this host has reached that node.
    std::string local_ip;
};

// This host's place in the nodelist.
struct Place {
    pb::NodeChange node;
    // The changes to the nodelist. There are none if this host's address is already listed.
    Changes changes;
    std::optional<pb::NodeChange> replaced;
};

Offer fetch_offer(const Token& token, Seconds timeout) {
    if (token.host.empty())
        fail(
            "this is not a join token. Create one with 'assentctl cluster token' on a node of the "
            "cluster",
            ExitCode::bad_data);
    if (is_local_host(token.host))
        fail("this host has issued the token. Run the command on the new node", ExitCode::usage);
    const pb::SetupState local = update_state([](pb::SetupState& state) {
        if (state.host_secret().empty())
            state.set_host_secret(net::generate_secret(net::kProofBytes));
    });
    pb::SetupRequest request;
    request.set_protocol(kSetupVersion);
    request.set_host_secret(local.host_secret());
    print_progress("Fetching the cluster's configuration from " + token.host);
    Connection connection(token.host, kAgentPort, token.key);
    try {
        connection.send(request.SerializeAsString(), deadline_after(Seconds(10)));
    } catch (const Failure& failure) {
        fail(fmt::format(
                 "{} did not accept the token ({}). If it has expired, create a new one with "
                 "'assentctl cluster token'",
                 token.host, failure.what()),
             ExitCode::not_permitted);
    }
    pb::SetupReply reply;
    if (!reply.ParseFromString(connection.receive(deadline_after(timeout))))
        fail(token.host + " has sent a malformed reply. Install the same version on all nodes");
    if (!reply.error().empty())
        fail(fmt::format("{} refused the join: {}", token.host, reply.error()));
    Offer offer;
    for (const pb::SetupFile& file : reply.files())
        offer.files.push_back(
            {file.path(), file.mode(), file.owner(), file.group(), file.contents()});
    for (const std::string& status : reply.statuses())
        offer.groups.push_back(parse_group_state(status));
    offer.corosync_conf = find_contents(offer.files, kCorosyncConfPath);
    offer.nodes = list_nodes(offer.corosync_conf);
    if (offer.nodes.empty() || offer.groups.empty())
        fail(token.host + " has no nodelist or no group");
    offer.cluster_secret = reply.cluster_secret();
    offer.changes = reply.changes();
    offer.has_backup_timer = reply.has_backup_timer();
    offer.local_ip = connection.local_ip();
    return offer;
}

bool is_same_cluster(const std::string& conf, const std::string& other_conf) {
    Section keys = parse_corosync_conf(conf), other_keys = parse_corosync_conf(other_conf);
    return keys["totem.cluster_name"] == other_keys["totem.cluster_name"] &&
           section_of(keys, "nodelist") == section_of(other_keys, "nodelist");
}

bool has_name(const pb::NodeChange& node, const std::string& name) {
    return node.name() == name || std::to_string(node.id()) == name || node.addresses(0) == name;
}

void add_removal(Changes& changes, pb::NodeChange node) {
    node.set_is_removed(true);
    *changes.Add()->mutable_node() = std::move(node);
}

// Returns the offline node that has this host's name, or otherwise the only offline node.
pb::NodeChange find_replaced_node(const Offer& offer, const std::string& name) {
    std::vector<pb::NodeChange> offline;
    for (const pb::NodeChange& node : offer.nodes) {
        if (offer.groups[0].online_nodes.contains(node.id())) continue;
        if (node.name() == name) return node;
        offline.push_back(node);
    }
    if (offline.size() == 1) return offline[0];
    fail(offline.empty() ? "all nodes are online. Switch off the node that this host replaces, or "
                           "omit --replace to add a node"
                         : "several nodes are offline. Pass the name of the one that this host "
                           "replaces with --name");
}

// An ID is reused only with its old address, because corosync cannot reload a changed address, and
// because the old host may return.
uint32_t choose_node_id(const Offer& offer, const pb::NodeChange& local) {
    uint32_t highest = 0;
    for (const pb::NodeChange& node : offer.nodes) highest = std::max(highest, node.id());
    for (const pb::SetupChange& change : offer.changes) {
        const pb::NodeChange& node = change.node();
        const bool is_free = !std::ranges::count(offer.nodes, node.id(), &pb::NodeChange::id);
        if (is_free && std::equal(node.addresses().begin(), node.addresses().end(),
                                  local.addresses().begin(), local.addresses().end()))
            return node.id();
        highest = std::max(highest, node.id());
    }
    return highest + 1;
}

Place plan_place(const Offer& offer, const SetupOptions& options) {
    Place place;
    if (const auto listed = std::ranges::find_if(offer.nodes, is_local_node);
        listed != offer.nodes.end()) {
        place.node = *listed;
        if (options.replaces_node) place.replaced = *listed;
        return place;
    }
    place.node = describe_local_node(options.node_name, options.addresses.empty()
                                                            ? std::vector{offer.local_ip}
                                                            : options.addresses);
    if (const int links = offer.nodes[0].addresses_size(); place.node.addresses_size() != links)
        fail(fmt::format(
                 "pass --address once for each of corosync's links, of which the cluster has {}",
                 links),
             ExitCode::usage);
    place.node.set_id(choose_node_id(offer, place.node));
    if (options.replaces_node) {
        place.replaced = find_replaced_node(offer, place.node.name());
        add_removal(place.changes, *place.replaced);
    }
    for (const pb::NodeChange& node : offer.nodes) {
        if (node.name() == place.node.name() &&
            !(place.replaced && place.replaced->id() == node.id()))
            fail(fmt::format("the cluster already has a node named {}. Switch it off and use "
                             "--replace, or choose another name with --name",
                             node.name()),
                 ExitCode::compare_failed);
    }
    *place.changes.Add()->mutable_node() = place.node;
    for (const pb::SetupChange& change : place.changes) validate_change(change);
    return place;
}

// Fails unless every group can change its voters, and could continue without the node `leaving`.
void require_writable(const std::vector<GroupState>& groups,
                      const std::optional<pb::NodeChange>& leaving) {
    for (const GroupState& group : groups) {
        if (!group.can_write)
            fail(fmt::format(
                     "group {} cannot change its voters, because it cannot write: {}. Repair "
                     "the group first, or see 'The majority is lost' in the runbook",
                     group.name, group.reason),
                 ExitCode::no_majority);
        if (!group.arbiters.empty() && 2 * group.reachable_arbiters.size() <= group.arbiters.size())
            fail(fmt::format("group {} cannot change its voters without a majority of its arbiters "
                             "({}). Start them, or first run 'assentctl arbiter add HOST TOKEN "
                             "--replace OLD' or 'assentctl arbiter remove OLD' on a node",
                             group.name, fmt::join(group.arbiters, ", ")),
                 ExitCode::no_majority);
        if (leaving && group.needed_nodes.contains(leaving->id()))
            fail(fmt::format("group {} could not write without {}. Start the missing nodes or "
                             "arbiters, or add one first",
                             group.name, describe_node(*leaving)),
                 ExitCode::no_majority);
    }
}

// corosync cannot form a stable ring while its nodes have different nodelists.
void require_all_agents(const Offer& offer, const Place& place) {
    std::vector<pb::NodeChange> nodes = offer.nodes;
    if (place.replaced)
        std::erase_if(nodes, [&](const auto& node) { return node.id() == place.replaced->id(); });
    const std::string unreachable =
        describe_unreachable(call_peers(nodes, offer.cluster_secret, {}));
    if (!unreachable.empty())
        fail(unreachable +
                 ". Start that node, use --replace if this host takes its place, or use "
                 "--force if it is switched off",
             ExitCode::needs_force);
}

void require_own_corosync_conf(const Offer& offer, const std::string& local_conf) {
    if (!is_owned_by_assent(offer.corosync_conf))
        fail(
            fmt::format("another tool manages the cluster's corosync.conf. Add this host with that "
                        "tool ('pcs cluster node add {} addr={} --start --enable', 'crm cluster "
                        "join' or 'pvecm add'), and then repeat this command",
                        read_host_name(), offer.local_ip),
            ExitCode::bad_configuration);
    if (!is_example_conf(local_conf) && !is_owned_by_assent(local_conf))
        fail(
            "this host belongs to another corosync cluster. Remove it from that cluster, delete "
            "/etc/corosync/corosync.conf, and repeat this command",
            ExitCode::bad_configuration);
}

Installation plan_join(const Offer& offer, const Place& place, const SetupOptions& options,
                       bool configures_corosync) {
    Installation plan = adopt_files(offer.files, place.node, options.kept_files);
    plan.configures_corosync = configures_corosync;
    plan.starts_empty = configures_corosync || options.replaces_node;
    plan.cluster_secret = offer.cluster_secret;
    plan.changes = offer.changes;
    plan.enables_backup_timer = offer.has_backup_timer;
    if (configures_corosync) {
        plan.put_file(kCorosyncConfPath, 0644,
                      apply_to_corosync_conf(offer.corosync_conf, place.changes, plan.settings));
    } else {
        drop_corosync_files(plan);
        for (const auto& [key, value] : read_settings())
            if (key == "listen" || key.ends_with(".priority")) plan.settings[key] = value;
    }
    plan.put_settings(plan.settings);
    return plan;
}

void confirm_join(const Offer& offer, const Installation& plan, const Place& place,
                  bool is_confirmed) {
    std::vector<std::string> consequences;
    if (place.replaced && !place.changes.empty() && place.replaced->name() != place.node.name())
        consequences.push_back(
            fmt::format("This host takes the place of {} ({}), which leaves the cluster.",
                        describe_node(*place.replaced), place.replaced->addresses(0)));
    if (plan.starts_empty && std::ranges::any_of(offer.groups, [&place](const GroupState& group) {
            return group.healthy_voters.contains(place.node.id());
        }))
        consequences.emplace_back("This host is currently a healthy node, and will stop serving.");
    const std::vector<std::string> data = list_local_data();
    if (plan.starts_empty && !data.empty())
        consequences.push_back(
            fmt::format("This host receives the cluster's data. Its own data will no "
                        "longer be served, but will be renamed and kept: {}.",
                        fmt::join(data, ", ")));
    for (const HostFile& file : plan.files) {
        const bool is_in_use = !plan.starts_empty && !data.empty() && file.path != kAssentConfPath;
        if (is_in_use && read_optional_file(file.path).value_or(file.contents) != file.contents)
            consequences.push_back(
                fmt::format("The cluster's {0} replaces this host's version, unless "
                            "you pass --keep {0}.",
                            file.path));
    }
    if (!consequences.empty())
        require_confirmation(fmt::format("{}", fmt::join(consequences, "\n")), is_confirmed);
}

// Returns false if this host's corosync is still alone after several times the usual delay.
bool wait_for_other_member() try {
    constexpr Seconds kRingTimeout(20);
    wait_until("corosync to reach the other nodes", kRingTimeout, [&] {
        const auto corosync = query_corosync_until(deadline_after(kRingTimeout));
        const Section members =
            corosync ? section_of(corosync->keys, "runtime.members") : Section();
        const auto is_joined = [](const auto& item) { return item.second == "joined"; };
        return std::ranges::count_if(members, is_joined) > 1 ? "" : "check UDP port 5405";
    });
    return true;
} catch (const Failure&) {
    return false;
}

// Runs when this host's corosync is up, because the cluster counts its vote from this moment.
void enter_nodelist(const Place& place, Seconds timeout) {
    exchange_changes(list_other_nodes(read_corosync_conf()));
    if (std::ranges::none_of(list_nodes(read_corosync_conf()), is_local_node))
        fail("another host has taken this node's ID at the same time. Repeat the command",
             ExitCode::busy);
    print_progress(fmt::format("Adding {} ({}) to the nodelist as node {}", place.node.name(),
                               place.node.addresses(0), place.node.id()));
    publish_changes(place.changes, timeout);
    if (place.replaced || wait_for_other_member()) return;
    // The cluster may have lost its quorum, because it now expects this node's vote.
    Changes removal;
    add_removal(removal, place.node);
    publish_changes(removal, timeout);
    fail(
        "corosync on this host cannot reach the other nodes, so this host was removed from the "
        "nodelist again. Open UDP port 5405 in both directions, and repeat the command",
        ExitCode::unreachable);
}

void install_node(const CommandLine& options, const Token& token,
                  const pb::SetupProgress& progress) {
    const Offer offer = fetch_offer(token, step_timeout(options));
    const std::string local_conf = read_corosync_conf();
    const bool is_resuming = progress.phase() == pb::SetupProgress::INSTALLING;
    const bool is_listed = std::ranges::any_of(offer.nodes, is_local_node);
    const bool is_in_cluster = is_listed && is_same_cluster(local_conf, offer.corosync_conf);
    // An interrupted join has already changed the nodelist. The cluster may now depend on this
    // host, and an enabled assentd may have become a voter, so the data must stay.
    const bool was_admitted = is_resuming && is_in_cluster && is_owned_by_assent(local_conf) &&
                              read_state().cluster_secret() == offer.cluster_secret;
    if (was_admitted) return start_corosync();
    const bool configures_corosync =
        !is_in_cluster ||
        (is_owned_by_assent(local_conf) && (is_resuming || options.setup.replaces_node));
    if (configures_corosync) require_own_corosync_conf(offer, local_conf);
    const Place place = plan_place(offer, options.setup);
    if (is_listed && !is_in_cluster && !is_resuming && !options.setup.replaces_node)
        fail(
            fmt::format("this host has the address of the node {}. Use --replace to take its place",
                        describe_node(place.node)),
            ExitCode::compare_failed);
    const Installation plan = plan_join(offer, place, options.setup, configures_corosync);
    if (plan.starts_empty && !options.force) require_writable(offer.groups, place.replaced);
    if (!place.changes.empty() && !options.force) require_all_agents(offer, place);
    check_installation(plan);
    confirm_join(offer, plan, place, options.yes);
    install(plan, token.key.identity);
    if (!place.changes.empty()) enter_nodelist(place, step_timeout(options));
}

// Completes a `cluster create` on an existing corosync cluster. Returns the nodes that must still
// join, or an empty string.
std::string bootstrap_if_last(Seconds timeout) {
    const auto is_awaited = [] {
        const Changes known = read_state().changes();
        return std::any_of(known.begin(), known.end(),
                           std::mem_fn(&pb::SetupChange::awaits_bootstrap));
    };
    if (!is_awaited()) return "";
    std::vector<std::string> missing;
    for (const Peer& peer : exchange_changes(list_other_nodes(read_corosync_conf())))
        if (!peer.reply) missing.push_back(describe_node(peer.node));
    if (!is_awaited()) return "";
    if (!missing.empty()) return fmt::format("{}", fmt::join(missing, ", "));
    bootstrap_groups(timeout);
    Changes changes;
    changes.Add()->set_awaits_bootstrap(false);
    publish_changes(changes, timeout);
    return "";
}

// Returns the nodes that `names` select. A node that has already been removed is omitted.
std::vector<pb::NodeChange> select_leaving_nodes(const std::vector<std::string>& names) {
    const std::vector<pb::NodeChange> nodes = list_nodes(read_corosync_conf());
    const Changes known = read_state().changes();
    std::vector<pb::NodeChange> leaving;
    for (const std::string& name : names) {
        const auto node =
            std::ranges::find_if(nodes, [&](const auto& n) { return has_name(n, name); });
        const auto is_removal = [&name](const pb::SetupChange& change) {
            return change.node().is_removed() && has_name(change.node(), name);
        };
        if (node == nodes.end() && std::any_of(known.begin(), known.end(), is_removal)) continue;
        if (node == nodes.end())
            fail(fmt::format("there is no node {}. 'assentctl node list' lists the nodes", name),
                 ExitCode::usage);
        if (is_local_node(*node))
            fail("a node cannot remove itself. Run the command on a node that stays",
                 ExitCode::usage);
        leaving.push_back(*node);
    }
    return leaving;
}

}  // namespace

std::string join_cluster(const CommandLine& options, const Token& token) {
    const Fd lock = lock_installation();
    const Seconds timeout = step_timeout(options);
    const pb::SetupProgress progress = read_state().progress();
    if (progress.command() != token.key.identity || progress.phase() < pb::SetupProgress::STARTING)
        install_node(options, token, progress);
    update_state(
        [&](pb::SetupState& state) { state.mutable_progress()->set_command(token.key.identity); });
    start_services(timeout);
    const std::string missing = bootstrap_if_last(timeout);
    const bool should_wait = missing.empty() && !options.force;
    if (should_wait) wait_until_voter(timeout);
    finish_installation();
    if (!missing.empty())
        return "This node has joined. New groups accept writes when these nodes have joined: " +
               missing;
    const bool lacks_arbiter = list_nodes(read_corosync_conf()).size() == 2 &&
                               parse_config(read_settings()).arbiters.empty();
    return std::string("This node has joined the cluster.") +
           (lacks_arbiter
                ? "\nTwo nodes survive a failure only with an arbiter. Run 'assent-arbiterctl "
                  "token' on a third host, and 'assentctl arbiter add HOST TOKEN' here."
                : "");
}

std::string remove_nodes(const CommandLine& options) {
    if (!is_owned_by_assent(read_corosync_conf()))
        fail(
            "another tool manages corosync.conf. Remove the node with that tool ('pcs cluster node "
            "remove', 'crm cluster remove' or 'pvecm delnode'). assentd follows the nodelist",
            ExitCode::bad_configuration);
    prepare_change(options.force);
    const std::vector<pb::NodeChange> leaving = select_leaving_nodes(options.setup.arguments);
    if (leaving.size() > 1 && !options.force)
        fail("remove one node at a time, or use --force if the nodes are lost",
             ExitCode::needs_force);
    std::vector<GroupState> groups;
    for (const DaemonConfig config = parse_config(read_settings());
         const auto& group : config.groups)
        if (!options.force) groups.push_back(query_group_state(group.name));
    Changes changes;
    for (const pb::NodeChange& node : leaving) {
        require_writable(groups, node);
        add_removal(changes, node);
    }
    check_changes(changes);
    const std::string names = fmt::format("{}", fmt::join(options.setup.arguments, ", "));
    if (!leaving.empty())
        require_confirmation(
            fmt::format("The cluster will no longer keep a copy of its data on {}. "
                        "No files are deleted.",
                        names),
            options.yes);
    publish_changes(changes, step_timeout(options));
    const std::vector<pb::NodeChange> remaining = list_nodes(read_corosync_conf());
    for (const GroupState& group : groups) {
        wait_until("group " + group.name, step_timeout(options), [&] {
            const GroupState state = query_group_state(group.name);
            for (const uint32_t voter : state.voters) {
                if (state.voter_change.empty() &&
                    !std::ranges::count(remaining, voter, &pb::NodeChange::id))
                    return fmt::format("node {} is still a voter", voter);
            }
            return state.voter_change;
        });
    }
    return fmt::format(
        "Removed {}. On a removed host that still works, run:\n"
        "  systemctl disable --now assent-agent assentd corosync",
        names);
}

}  // namespace assent::ctl::setup
