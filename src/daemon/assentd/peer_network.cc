#include "daemon/assentd/peer_network.h"

#include "common/base/log.h"
#include "consensus/core/text.h"
#include "consensus/wire/message_codec.h"
#include "corosync/addresses.h"
#include "proto/peer.pb.h"

namespace assent {

// The CPG group for exchanging TLS keys. It cannot clash with a configured group, because their
// names cannot contain a dot.
static constexpr char kKeyExchangeGroup[] = ".links";

PeerNetwork::PeerNetwork(Loop& loop, Corosync& corosync, const Cluster& cluster,
                         const DaemonConfig& config, GroupSet& groups, HostReports& reports)
    : cluster_(cluster), config_(config), groups_(groups), reports_(reports),
      connections_(
          loop, make_options(), std::bind_front(&PeerNetwork::on_frame, this),
          [this](const std::vector<NodeId>& up) {
              for (auto& [name, group] : groups_) (*group)->on_connections(up);
              reports_.on_connections(up);
          },
          [this](NodeId peer) {
              for (auto& [name, group] : groups_) (*group)->on_incoming_connection(peer);
          }) {
    exchange_keys(corosync);
}

net::PeerConnectionOptions PeerNetwork::make_options() const {
    net::PeerConnectionOptions connection;
    connection.node = cluster_.local;
    connection.listen = own_addresses();
    connection.tls = config_.tls;
    return connection;
}

// Joins the CPG group in which nodes exchange TLS keys. This node multicasts its key after every
// view change, and whenever it receives a key from an incarnation that it has not seen before.
void PeerNetwork::exchange_keys(Corosync& corosync) {
    CpgCallbacks callbacks;
    const auto send_key = [this] {
        if (check_peer_encryption(config_, cluster_.encrypted))
            key_exchange_->send(connections_.key_announcement());
    };
    callbacks.on_view = [send_key](const CpgView&) { send_key(); };
    callbacks.on_message = [this, send_key](NodeId from, std::string_view key) {
        if (connections_.add_peer_key(from, key)) send_key();
    };
    // Established peer connections do not depend on corosync, so they stay open.
    callbacks.on_lost = [] {};
    key_exchange_ = &corosync.join(kKeyExchangeGroup, std::move(callbacks));
}

// Link priorities do not apply, because remote clients use the first address.
net::NodeAddresses PeerNetwork::own_addresses() const {
    if (!config_.listen.empty()) return {{config_.listen}, config_.port};
    net::NodeAddresses own{{}, config_.port};
    if (const Node* local = cluster_.find(cluster_.local)) {
        for (const auto& [link, address] : local->addresses) own.ips.push_back(address);
    }
    return own;
}

// Returns the local and remote address of each corosync link to `peer`, in corosync's order of
// preference.
net::NodeAddresses PeerNetwork::peer_addresses(const Node& peer) const {
    const Node* local = cluster_.find(cluster_.local);
    net::NodeAddresses addresses{{}, config_.port};
    for (const uint32_t link : rank_links(cluster_, peer)) {
        const std::string& ip = peer.addresses.at(link);
        addresses.ips.push_back(ip);
        if (local && local->addresses.contains(link))
            addresses.sources.emplace(ip, local->addresses.at(link));
    }
    return addresses;
}

void PeerNetwork::update_addresses() {
    std::map<NodeId, net::NodeAddresses> addresses_by_node;
    for (const Node& node : cluster_.nodes) addresses_by_node[node.id] = peer_addresses(node);
    const net::NodeAddresses& own = addresses_by_node[cluster_.local] = own_addresses();
    if (addresses_by_node == peer_addresses_) return;
    connections_.listen(own);
    connections_.set_peers(addresses_by_node);
    peer_addresses_ = std::move(addresses_by_node);
}

void PeerNetwork::send(const std::vector<NodeId>& to, std::string message) {
    const std::string topic = wire::find_periodic_topic(message);
    connections_.send(to, std::move(message), topic);
}

void PeerNetwork::on_frame(NodeId from, net::FrameKind kind, std::string_view payload) {
    if (kind == net::FrameKind::forward) {
        pb::Forwarded forwarded;
        if (!forwarded.ParseFromArray(payload.data(), static_cast<int>(payload.size()))) {
            ASSENT_WARNING("dropped a malformed forwarded message from {:node}", from);
        } else if (forwarded.group().empty()) {
            reports_.on_report(from, forwarded.reply());
        } else if (forwarded.has_ledger_repair()) {
            groups_.repairs().on_message(from, forwarded.group(), forwarded.ledger_repair());
        } else if (LocalGroup* local_group = groups_.find(forwarded.group())) {
            (*local_group)->on_forwarded(from, forwarded);
        }
        return;
    }
    Result<wire::Envelope> envelope = wire::decode_message(payload);
    if (!envelope || envelope->header.from != from) {
        ASSENT_WARNING("dropped a message from {:node}: {}", from,
                       envelope ? "the sender in the header does not match"
                                : envelope.error().c_str());
    } else if (LocalGroup* local_group = groups_.find(envelope->group)) {
        (*local_group)->on_message(std::move(*envelope), false);
    }
}

}  // namespace assent
