// Implements `assentctl arbiter add` and `assentctl arbiter remove`.
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>

#include "corosync/conf_file.h"
#include "corosync/config.h"
#include "net/arbiter_client.h"
#include "programs/assentctl/commands/confirmation.h"
#include "programs/assentctl/setup/commands.h"
#include "programs/assentctl/setup/local_daemon.h"
#include "programs/assentctl/setup/peers.h"
#include "programs/assentctl/setup/state.h"

namespace assent::ctl::setup {
namespace {

constexpr Seconds kArbiterTimeout(10);

// Splits an address that parse_config() has accepted.
std::pair<std::string, uint16_t> split_arbiter_address(std::string address) {
    uint16_t port = net::kArbiterPort;
    if (const size_t colon = address.rfind(':');
        colon != std::string::npos && !address.ends_with(']')) {
        port = uint16_t(std::stoul(address.substr(colon + 1)));
        address.erase(colon);
    }
    return {address.starts_with('[') ? address.substr(1, address.size() - 2) : address, port};
}

Changes plan_arbiters(const std::vector<std::string>& addresses) {
    Changes changes;
    pb::ArbitersChange& arbiters = *changes.Add()->mutable_arbiters();
    for (const std::string& address : addresses) arbiters.add_addresses(address);
    check_changes(changes);
    return changes;
}

void require_master(const DaemonConfig& config) {
    if (const GroupState group = query_group_state(config.quorum_group); !group.can_write)
        fail(fmt::format("the arbiters can change only while group {} can write: {}", group.name,
                         group.reason),
             ExitCode::no_majority);
}

void require_independent_hosts(const std::vector<std::string>& arbiters) {
    for (const pb::NodeChange& node : list_nodes(read_corosync_conf())) {
        std::vector<std::string> addresses(node.addresses().begin(), node.addresses().end());
        addresses.push_back(node.name());
        if (list_critical_arbiters(arbiters, addresses).empty()) continue;
        fail(fmt::format("at least half of the arbiters would run on {} and fail together with "
                         "it. Use a host outside this cluster, or --force if more arbiters follow",
                         describe_node(node)),
             ExitCode::needs_force);
    }
}

// Fails unless every group that can write now could also write without the arbiters.
void require_node_majorities(const DaemonConfig& config) {
    for (const GroupConfig& configured : config.groups) {
        const GroupState group = query_group_state(configured.name);
        if (group.can_write && 2 * group.healthy_voters.size() <= group.voters.size())
            fail(
                fmt::format("group {} could not write without the arbiter. Start its applications, "
                            "and start or remove the missing nodes first",
                            group.name),
                ExitCode::no_majority);
    }
}

std::string describe_device_setup(const DaemonConfig& config) {
    return fmt::format(
        "With pcs, run 'pcs quorum device add timeout={0} sync_timeout={0} model assent "
        "--force'. With other tools, give the 'quorum' section a 'device' section with "
        "'model: assent', 'timeout: {0}' and 'sync_timeout: {0}'; see THE QUORUM DEVICE "
        "in assent.conf(5)",
        3 * config.master_timeout_ms);
}

// Returns the change that another tool must make to corosync.conf, or an empty string.
std::string describe_device_change() {
    const std::string conf = read_corosync_conf();
    const Section settings = read_settings();
    const bool has_device = parse_corosync_conf(conf)["quorum.device.model"] == "assent";
    if (has_device == needs_quorum_device(conf, settings)) return "";
    if (has_device)
        return "\ncorosync no longer needs assent's quorum device. Remove it with your cluster "
               "tool, such as 'pcs quorum device remove'.";
    return fmt::format(
        "\ncorosync.conf is unchanged. corosync keeps its quorum after the loss of a node "
        "only with assent's quorum device. {}.",
        describe_device_setup(parse_config(settings)));
}

void send_key(const std::string& address, const Token& token) {
    const Result<std::string> key = query_arbiter_key();
    if (!key) fail("cannot read the cluster's key from assentd: " + key.error());
    const auto [host, port] = split_arbiter_address(address);
    print_progress("Sending the cluster's key to " + address);
    Connection connection(host, port, token.key);
    try {
        connection.send(*key, deadline_after(kArbiterTimeout));
    } catch (const Failure& failure) {
        fail(fmt::format("{} did not accept the token ({}). Create a new one there with "
                         "'assent-arbiterctl token'",
                         address, failure.what()),
             ExitCode::not_permitted);
    }
    const std::string reply = connection.receive(deadline_after(kArbiterTimeout));
    if (reply != "ok") fail(fmt::format("{} refused the key: {}", address, reply));
}

// Waits until the groups that can write use the configured arbiters, and `added` counts.
void wait_for_arbiters(const std::string& added, Seconds timeout) {
    const DaemonConfig config = parse_config(read_settings());
    const std::set<std::string> wanted(config.arbiters.begin(), config.arbiters.end());
    for (const GroupConfig& group : config.groups) {
        wait_until("group " + group.name, timeout, [&]() -> std::string {
            const GroupState state = query_group_state(group.name);
            if (!state.can_write && group.name != config.quorum_group) {
                print_progress(fmt::format("Group {} will follow when it can write.", group.name));
                return "";
            }
            if (!state.voter_change.empty()) return state.voter_change;
            if (state.arbiters != wanted) return "it still uses the previous arbiters";
            if (added.empty()) return "";
            const bool should_survive = config.groups.size() == 1 && state.voters.size() > 1 &&
                                        state.healthy_voters == state.voters;
            if (!state.agreeing_arbiters.contains(added) ||
                (should_survive && !state.survives_failure))
                return fmt::format("{} does not count yet. Every node must be able to reach it",
                                   added);
            return "";
        });
    }
}

}  // namespace

std::string add_arbiter(const CommandLine& options, const Token& token) {
    const std::string& address = options.setup.name;
    const std::string& replaced = options.setup.replaced_arbiter;
    if (!token.host.empty())
        fail(
            "this is a token for 'cluster join'. Run 'assent-arbiterctl token' on the arbiter's "
            "host",
            ExitCode::bad_data);
    prepare_change(options.force);
    const DaemonConfig config = parse_config(read_settings());
    std::vector<std::string> arbiters = config.arbiters;
    if (!std::erase(arbiters, replaced) && !replaced.empty() &&
        !std::ranges::count(arbiters, address))
        fail(fmt::format("there is no arbiter {}. 'assentctl status' lists them", replaced),
             ExitCode::usage);
    if (!std::ranges::count(arbiters, address)) arbiters.push_back(address);
    const Changes changes = plan_arbiters(arbiters);
    const std::string tie_breaker = find_other_tie_breaker(read_corosync_conf());
    if (!tie_breaker.empty() && !options.force)
        fail(
            fmt::format(
                "corosync.conf has '{}', so corosync and the arbiter could choose different "
                "nodes after a failure. First replace that setting with assent's quorum device. {}",
                tie_breaker, describe_device_setup(config)),
            ExitCode::bad_configuration);
    if (!options.force) require_independent_hosts(arbiters);
    require_master(config);
    send_key(address, token);
    publish_changes(changes, step_timeout(options));
    wait_for_arbiters(options.force ? "" : address, step_timeout(options));
    return fmt::format("Added the arbiter {}.{}{}", address,
                       arbiters.size() % 2
                           ? ""
                           : " Add another one, because a majority of the arbiters must agree.",
                       describe_device_change());
}

std::string remove_arbiter(const CommandLine& options) {
    const std::string& address = options.setup.name;
    prepare_change(options.force);
    const DaemonConfig config = parse_config(read_settings());
    std::vector<std::string> arbiters = config.arbiters;
    if (!std::erase(arbiters, address)) {
        publish_changes({}, step_timeout(options));
        return fmt::format("{} is not among the arbiters ({}), so nothing was changed.", address,
                           arbiters.empty() ? "none" : fmt::to_string(fmt::join(arbiters, ", ")));
    }
    const Changes changes = plan_arbiters(arbiters);
    require_master(config);
    if (arbiters.empty()) {
        require_node_majorities(config);
        require_confirmation("Without an arbiter, the cluster stops when half of its nodes fail.",
                             options.yes);
    }
    publish_changes(changes, step_timeout(options));
    wait_for_arbiters("", step_timeout(options));
    return fmt::format(
        "Removed the arbiter {}. Delete the cluster's key there with 'assent-arbiterctl "
        "remove'.{}",
        address, describe_device_change());
}

}  // namespace assent::ctl::setup
