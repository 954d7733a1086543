#include "consensus/core/membership/peer_table.h"

#include <algorithm>
#include <functional>
#include <variant>

#include "consensus/core/assert.h"
#include "consensus/core/context.h"
#include "consensus/core/membership/cluster_view.h"
#include "consensus/core/membership/voter_sets.h"
#include "consensus/core/options.h"
#include "consensus/core/quorum.h"
#include "consensus/core/status/stale_flags.h"
#include "consensus/core/storage/hard_state.h"
#include "consensus/core/storage/log.h"
#include "consensus/core/update_builder.h"

namespace assent::core {

PeerTable::PeerTable(const Components& components)
    : options_(components.options), context_(components.context), log_(components.log),
      hard_state_(components.hard_state), view_(components.view), update_(components.update),
      stale_(components.stale) {}

PeerTable::Sender PeerTable::identify_sender(const event::MessageReceived& received) {
    const Header& header = received.header;
    const auto refuse = [&](const char* cause) {
        drop(cause, received);
        return Sender::refused;
    };
    if (header.from == options_.node) return Sender::refused;
    if (!header.from) return refuse("the message has no sender ID");
    if (header.version < kProtocolMin || header.version > options_.protocol_max)
        return refuse("unknown protocol version");
    Peer& peer = peers_by_node_[header.from];
    if (peer.incarnation() == header.incarnation) return Sender::known;
    return admit_incarnation(peer, received) ? Sender::restarted
                                             : refuse("the sender has restarted in the meantime");
}

bool PeerTable::follows_cpg_gap(const event::MessageReceived& received) const {
    if (!received.via_cpg) return false;
    const uint64_t previous = peers_by_node_.at(received.header.from).cpg_sequence();
    return previous != 0 && received.header.sequence > previous + 1;
}

bool PeerTable::admit(const event::MessageReceived& received) {
    const Header& header = received.header;
    Peer& peer = peers_by_node_.at(header.from);
    if (received.via_cpg) {
        const uint64_t previous = peer.cpg_sequence();
        if (peer.is_cpg_duplicate(header)) return drop("duplicate message", received);
        if (follows_cpg_gap(received)) {
            update_.log("gap in the CPG messages: {:node} sent message {} after message {}",
                        header.from, header.sequence, previous);
        }
    }
    // CPG also delivers messages that are addressed to other nodes. Record them too, because they
    // reveal the sender's ballot.
    peer.record_message(received);
    if (header.to && header.to != options_.node) return false;

    // Epochs and indexes of different clusters are unrelated and must never be mixed (rule R9).
    const ClusterId& cluster = hard_state_.cluster();
    peer.record_contact(context_.now_us(),
                        /*is_foreign=*/header.cluster && cluster && header.cluster != cluster);
    if (peer.is_foreign()) return drop("it has an unrelated history", received);
    if (!header.cluster && cluster && !std::holds_alternative<Status>(received.message))
        return drop("it has no history yet", received);
    return true;
}

bool PeerTable::admit_incarnation(Peer& peer, const event::MessageReceived& received) {
    ASSENT_PRECONDITION(peer.incarnation() != received.header.incarnation);
    constexpr size_t kMaxDroppedIncarnations = 16;
    const Header& header = received.header;
    // CPG may deliver a message from an old process after a connection has delivered one from its
    // successor. The sender may also be a running node that was rolled back, so it is notified.
    if (peer.is_from_earlier_incarnation(received)) {
        peer.record_stale_message(header, received.message);
        if (dropped_incarnations_.size() < kMaxDroppedIncarnations)
            dropped_incarnations_.insert(header.incarnation);
        stale_.invalidate_status();
        return false;
    }
    peer.begin_incarnation(header, context_.now_us());
    dropped_incarnations_.erase(header.incarnation);
    return true;
}

bool PeerTable::drop(const char* cause, const event::MessageReceived& received) {
    constexpr size_t kMaxLoggedDrops = 256;
    count_dropped_message();
    const NodeId sender = received.header.from;
    if (logged_drops_.size() < kMaxLoggedDrops &&
        logged_drops_.emplace(sender, received.message.index(), cause).second) {
        update_.log("dropped {} from {:node}: {} (logged once)", message_name(received.message),
                    sender, cause);
    }
    return false;
}

bool PeerTable::record_status(const Header& header, const Status& status) {
    ASSENT_PRECONDITION(header.from != options_.node);
    if (!peers_by_node_[header.from].advance_status_sequence(header.sequence)) return false;
    latest_statuses_[header.from] = status;
    return true;
}

void PeerTable::record_durable(NodeId node, Position durable, Index accepted) {
    peers_by_node_[node].record_progress({hard_state_.ballot(), durable, accepted});
}

std::vector<Incarnation> PeerTable::take_dropped_incarnations() {
    std::vector<Incarnation> dropped(dropped_incarnations_.begin(), dropped_incarnations_.end());
    dropped_incarnations_.clear();
    return dropped;
}

const Peer* PeerTable::find(NodeId node) const {
    const auto found = peers_by_node_.find(node);
    return found == peers_by_node_.end() ? nullptr : &found->second;
}

const Status* PeerTable::latest_status(NodeId node) const {
    const auto found = latest_statuses_.find(node);
    return found == latest_statuses_.end() ? nullptr : &found->second;
}

LedgerId PeerTable::current_ledger_id(NodeId node) const {
    if (node == options_.node) return hard_state_.ledger_id();
    const Peer* peer = find(node);
    return peer && view_.contains(node) ? peer->ledger_id() : LedgerId();
}

bool PeerTable::has_indispensable_voter() const {
    const auto has_nothing_newer = [this](NodeId node) {
        const Status* status = latest_status(node);
        return node == options_.node ||
               (status && view_.contains(node) && status->last <= log_.last());
    };
    const Config& config = log_.config();
    const auto is_indispensable = [&](const Voter& voter) {
        return !can_reach_quorum(config, [&](const Voter& other) {
            return other.node != voter.node && is_present(other);
        });
    };
    return !holds_for_all_voters(config, std::not_fn(is_indispensable)) &&
           holds_for_all_voters(config,
                                [&](const Voter& voter) {
                                    return has_nothing_newer(voter.node);
                                }) &&
           std::ranges::all_of(view_.nodelist(), [&](const ListedNode& listed) {
               return !listed.votes || has_nothing_newer(listed.node);
           });
}

bool PeerTable::is_present(const Voter& voter) const {
    if (!view_.contains(voter.node)) return false;
    if (voter.node == options_.node) return voter.ledger == hard_state_.ledger_id();
    const Peer* peer = find(voter.node);
    return !peer || !peer->ledger_id() || peer->ledger_id() == voter.ledger;
}

bool PeerTable::is_responding(NodeId node) const {
    if (node == options_.node) return true;
    const Peer* peer = find(node);
    const int64_t since_us = std::max(peer ? peer->last_heard_us() : 0, view_.changed_at_us());
    return context_.elapsed_us(since_us) <= options_.master_timeout_us;
}

bool PeerTable::are_connected(NodeId first, NodeId second) const {
    const auto has_connection = [this](NodeId from, NodeId to) {
        if (from == options_.node) return view_.is_connected_to(to);
        const Status* status = latest_status(from);
        return !status ||
               std::binary_search(status->connections.begin(), status->connections.end(), to);
    };
    return first == second || (has_connection(first, second) && has_connection(second, first));
}

NodeId PeerTable::find_foreign_node() const {
    for (const auto& [node, peer] : peers_by_node_) {
        if (peer.is_foreign() && view_.contains(node)) return node;
    }
    return {};
}

bool PeerTable::is_supported_by_all_voters(uint32_t version) const {
    if (options_.application_version < version) return false;
    for (const auto& [node, status] : latest_statuses_) {
        if (status.application_version < version && find_by_node(view_.nodelist(), node))
            return false;
    }
    return holds_for_all_voters(log_.config(), [&](const Voter& voter) {
        const Status* status = latest_status(voter.node);
        return voter.node == options_.node || (status && status->application_version >= version);
    });
}

void PeerTable::set_own_application_version(uint32_t version) {
    if (own_application_version_ != version) stale_.invalidate_status();
    own_application_version_ = version;
}

uint32_t PeerTable::application_version(NodeId node) const {
    if (node == options_.node) return own_application_version_;
    const Status* status = latest_status(node);
    return status ? status->application_version : 0;
}

uint32_t PeerTable::lowest_application_version() const {
    uint32_t lowest = own_application_version_;
    for (const auto* voters : {&log_.config().voters, &log_.config().outgoing}) {
        for (const Voter& voter : *voters)
            lowest = std::min(lowest, application_version(voter.node));
    }
    return lowest;
}

uint32_t PeerTable::protocol_version(NodeId node) const {
    if (node == options_.node) return options_.protocol_max;
    const Status* status = latest_status(node);
    return status ? status->protocol_max : 0;
}

bool PeerTable::has_healthy_application() const {
    return std::any_of(latest_statuses_.begin(), latest_statuses_.end(), [this](const auto& item) {
        return item.second.application == AppState::healthy && view_.contains(item.first);
    });
}

std::vector<PeerObservation> PeerTable::summarize_reports() const {
    std::vector<PeerObservation> summaries;
    for (const auto& [node, peer] : peers_by_node_) {
        if (view_.contains(node)) summaries.push_back(peer.summarize_reports());
    }
    return summaries;
}

}  // namespace assent::core
