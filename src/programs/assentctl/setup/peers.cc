#include "programs/assentctl/setup/peers.h"

#include <fmt/format.h>

#include <algorithm>
#include <future>

#include "corosync/config.h"
#include "programs/assentctl/setup/connection.h"
#include "programs/assentctl/setup/local_daemon.h"
#include "programs/assentctl/setup/state.h"

namespace assent::ctl::setup {
namespace {

constexpr Seconds kHandshakeTimeout(3);
constexpr Seconds kPeerReplyTimeout(20);

Peer call_peer(const pb::NodeChange& node, const net::TlsKey& key, const std::string& request) {
    std::string error;
    for (const std::string& address : node.addresses()) {
        try {
            Connection connection(address, kAgentPort, key);
            connection.send(request, deadline_after(kHandshakeTimeout));
            pb::SetupReply reply;
            if (reply.ParseFromString(connection.receive(deadline_after(kPeerReplyTimeout))))
                return {node, std::move(reply), ""};
            error = "its reply is malformed";
        } catch (const Failure& failure) {
            error = failure.what();
        }
    }
    return {node, std::nullopt, error};
}

std::string describe_peer_error(const Peer& peer) {
    if (!peer.reply || peer.reply->error().empty()) return "";
    return fmt::format("on {}, {}", describe_node(peer.node), peer.reply->error());
}

// Reloads corosync where that is still needed. The first reload normally covers all nodes. Returns
// the first error, or an empty string.
std::string activate_changes(const std::vector<Peer>& peers) {
    for (const Peer& peer : peers)
        if (std::string error = describe_peer_error(peer); !error.empty()) return error;
    try {
        reload_corosync_if_needed();
    } catch (const Failure& failure) {
        return failure.what();
    }
    // A corosync that is stopped reads the new file when it starts.
    if (read_state().needs_corosync_reload() &&
        run_program({"corosync-cmapctl", "totem."}, kHandshakeTimeout))
        return "corosync still counts the vote of a removed node";
    pb::SetupRequest request;
    request.set_should_reload_corosync(true);
    for (const Peer& peer : peers) {
        if (!peer.reply || !peer.reply->needs_corosync_reload()) continue;
        const Peer result = call_peers({peer.node}, read_state().cluster_secret(), request)[0];
        if (std::string error = describe_peer_error(result); !error.empty()) return error;
    }
    return "";
}

}  // namespace

bool is_local_node(const pb::NodeChange& node) {
    return std::any_of(node.addresses().begin(), node.addresses().end(), is_local_host);
}

std::vector<pb::NodeChange> list_other_nodes(const std::string& conf) {
    std::vector<pb::NodeChange> nodes = list_nodes(conf);
    std::erase_if(nodes, is_local_node);
    return nodes;
}

std::vector<Peer> call_peers(const std::vector<pb::NodeChange>& nodes,
                             const std::string& cluster_secret, pb::SetupRequest request) {
    request.set_protocol(kSetupVersion);
    std::vector<std::future<Peer>> calls;
    calls.reserve(nodes.size());
    for (const pb::NodeChange& node : nodes)
        calls.push_back(std::async(std::launch::async, call_peer, node,
                                   net::TlsKey{kClusterIdentity, cluster_secret},
                                   request.SerializeAsString()));
    std::vector<Peer> peers;
    peers.reserve(calls.size());
    for (std::future<Peer>& call : calls) peers.push_back(call.get());
    return peers;
}

std::string describe_unreachable(const std::vector<Peer>& peers) {
    std::string text;
    for (const Peer& peer : peers) {
        if (peer.reply) continue;
        text += fmt::format("{}{} ({})", text.empty() ? "assent-agent does not respond on " : ", ",
                            describe_node(peer.node), peer.error);
    }
    return text;
}

std::vector<Peer> exchange_changes(const std::vector<pb::NodeChange>& nodes) {
    std::vector<Peer> peers;
    // The second round passes on the changes that the first round has brought.
    bool has_new_changes = true;
    for (int round = 0; round < 2 && std::exchange(has_new_changes, false); ++round) {
        const pb::SetupState state = read_member_state();
        pb::SetupRequest request;
        *request.mutable_changes() = state.changes();
        peers = call_peers(nodes, state.cluster_secret(), std::move(request));
        for (const Peer& peer : peers)
            if (peer.reply) has_new_changes |= receive_changes(peer.reply->changes());
    }
    apply_changes();
    return peers;
}

std::vector<Peer> prepare_change(bool force) {
    std::vector<Peer> peers = exchange_changes(list_other_nodes(read_corosync_conf()));
    if (std::ranges::none_of(list_nodes(read_corosync_conf()), is_local_node))
        fail(
            "this host is not in the cluster's nodelist, so it may not change the cluster. Run the "
            "command on a node, or see 'Reuse a host' in the runbook",
            ExitCode::not_permitted);
    if (force) return peers;
    for (const Peer& peer : peers) {
        if (const std::string error = describe_peer_error(peer); !error.empty())
            fail("an earlier change is incomplete: " + error);
    }
    const std::string unreachable = describe_unreachable(peers);
    if (unreachable.empty()) return peers;
    const GroupState group = query_group_state(parse_config(read_settings()).quorum_group);
    if (!group.can_write)
        fail(fmt::format(
                 "this node may be cut off from the cluster: {}, and group {} cannot write "
                 "({}). Use a node that can write, or --force if the others are switched off",
                 unreachable, group.name, group.reason),
             ExitCode::no_majority);
    for (const Peer& peer : peers) {
        if (!peer.reply && group.online_nodes.contains(peer.node.id()))
            fail(
                fmt::format("{}, although assentd runs there. Start assent-agent on that node and "
                            "open its port, or run 'assentctl cluster join' if it has never joined",
                            describe_unreachable({peer})));
    }
    return peers;
}

void publish_changes(Changes changes, Seconds timeout) {
    check_changes(changes);
    // This list still includes the nodes that are being removed.
    const std::vector<pb::NodeChange> nodes = list_other_nodes(read_corosync_conf());
    uint64_t version = 0;
    for (const pb::SetupState state = read_member_state(); const auto& known : state.changes())
        version = std::max(version, known.version());
    for (pb::SetupChange& change : changes) change.set_version(version + 1);
    receive_changes(changes);

    std::vector<Peer> peers;
    wait_until("the nodes to apply the change", timeout, [&] {
        peers = exchange_changes(nodes);
        std::erase_if(peers, [&](const Peer& peer) {
            return std::any_of(changes.begin(), changes.end(), [&](const auto& change) {
                return change.node().is_removed() && change.node().id() == peer.node.id();
            });
        });
        return activate_changes(peers);
    });
    const Changes known = read_state().changes();
    for (const pb::SetupChange& change : changes) {
        const auto is_same = [&change](const pb::SetupChange& other) {
            return other.SerializeAsString() == change.SerializeAsString();
        };
        if (std::none_of(known.begin(), known.end(), is_same))
            fail(
                "a concurrent command has overridden this change. Check the result with "
                "'assentctl status', and repeat the command if necessary",
                ExitCode::busy);
    }
    for (const Peer& peer : peers) {
        if (!peer.reply)
            print_progress(
                fmt::format("{} is unreachable, and will apply the change when it returns.",
                            describe_node(peer.node)));
    }
}

}  // namespace assent::ctl::setup
