// Filters incoming messages, and keeps what each other node has reported about itself.
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include <algorithm>
#include <map>
#include <set>
#include <string_view>
#include <tuple>
#include <vector>

#include "consensus/core/components.h"
#include "consensus/core/event.h"
#include "consensus/core/log_line.h"
#include "consensus/core/membership/peer.h"
#include "consensus/core/message.h"
#include "consensus/core/options.h"
#include "consensus/core/types.h"

namespace assent::core {

class PeerTable {
  public:
    explicit PeerTable(const Components& components);

    // Returns the records of all nodes that have been seen since this process started.
    const std::map<NodeId, Peer>& all() const { return peers_by_node_; }
    // Returns the record of `node`, or null if there is none.
    const Peer* find(NodeId node) const;
    // Returns the latest STATUS of each other node, however old it is.
    const std::map<NodeId, Status>& latest_statuses() const { return latest_statuses_; }
    // Returns the latest STATUS of `node`, or null if there is none. Always returns null for the
    // local node.
    const Status* latest_status(NodeId node) const;
    // Returns the ledger ID that `node` has now, or 0 if it is unknown or the node is not in the
    // view.
    LedgerId current_ledger_id(NodeId node) const;
    // Returns whether `voter` is in the view and is not known to have a different ledger ID.
    bool is_present(const Voter& voter) const;
    // Returns whether the nodes of all voters and of the nodelist are present, none has a more
    // recent ledger than this one, and one voter is part of every quorum, even with the
    // arbiters. That is the case if the other voters have new disks.
    bool has_indispensable_voter() const;
    // Returns whether `node` has sent a message, or the view has changed, within the last master
    // timeout. This is meaningful only while there is no master, because all nodes then send STATUS
    // periodically.
    bool is_responding(NodeId node) const;
    // Returns true unless one of the two nodes has reported that it is not connected to the other.
    bool are_connected(NodeId first, NodeId second) const;
    // Returns a node in the view that belongs to another cluster, or 0 if there is none.
    NodeId find_foreign_node() const;
    // Returns whether every voter has reported at least the application version `version`, and no
    // other node in the nodelist has reported a lower one.
    bool is_supported_by_all_voters(uint32_t version) const;
    // Returns the application version that `node` last reported, or 0 if it is unknown.
    uint32_t application_version(NodeId node) const;
    // Returns the lowest application_version() of all voters, including the outgoing ones.
    uint32_t lowest_application_version() const;
    // Returns the highest protocol version that `node` supports, or 0 if it has sent no STATUS.
    uint32_t protocol_version(NodeId node) const;
    // Returns whether another node in the view reports a healthy application.
    bool has_healthy_application() const;
    // Returns what each node in the view has reported about its ledger, for inclusion in a STATUS.
    std::vector<PeerObservation> summarize_reports() const;
    // Returns the highest compaction index reported by any follower that needs a snapshot.
    Index highest_compacted_index() const { return highest_compacted_index_; }
    // Returns the number of messages that have been dropped since this process started.
    uint64_t dropped_messages() const { return dropped_messages_; }

    // Checks the sender of a message. A message from an earlier incarnation or with an unknown
    // protocol version is refused.
    enum class Sender : uint8_t { refused, known, restarted };
    Sender identify_sender(const event::MessageReceived& received);
    // Returns whether CPG has lost earlier messages of this sender. Call it between
    // identify_sender() and admit().
    bool follows_cpg_gap(const event::MessageReceived& received) const;
    // Updates the record of a sender that identify_sender() has not refused, and returns whether
    // the message should be handled. Drops duplicates and messages from other clusters.
    bool admit(const event::MessageReceived& received);
    // Records the version of an attached application, and announces a change to the other nodes.
    void set_own_application_version(uint32_t version);
    // Stores `status` as the sender's latest STATUS. Returns false if a newer one has already
    // arrived.
    bool record_status(const Header& header, const Status& status);
    // Records the durable position and accepted index that `node` reported in the current epoch.
    void record_durable(NodeId node, Position durable, Index accepted);
    // Raises the value that highest_compacted_index() returns to `index`.
    void record_compacted_index(Index index) {
        highest_compacted_index_ = std::max(highest_compacted_index_, index);
    }
    // Counts a message that another component has dropped.
    void count_dropped_message() { ++dropped_messages_; }
    // Returns the incarnations whose messages have been dropped as stale since the previous call.
    std::vector<Incarnation> take_dropped_incarnations();
    // Discards all STATUS messages, because they describe a cluster that has been replaced.
    void clear_statuses() { latest_statuses_.clear(); }

  private:
    // Handles a message from an incarnation other than the current one of `peer`. Returns true if
    // the node has restarted, and false if the message is stale.
    bool admit_incarnation(Peer& peer, const event::MessageReceived& received);
    // Counts a dropped message, and logs the first of each kind from each sender. Returns false.
    // `cause` must be a string literal.
    bool drop(const char* cause, const event::MessageReceived& received);

    // Components that this class reads but does not modify.
    const Options& options_;
    const Context& context_;
    const Log& log_;
    const HardState& hard_state_;
    const ClusterView& view_;
    // Components that this class modifies.
    UpdateBuilder& update_;
    StaleFlags& stale_;

    // The record of each node that has been seen.
    std::map<NodeId, Peer> peers_by_node_;
    // These fields are documented at their accessors.
    std::map<NodeId, Status> latest_statuses_;
    Index highest_compacted_index_;
    uint64_t dropped_messages_ = 0;
    // The incarnations to report as dropped in the next STATUS.
    std::set<Incarnation> dropped_incarnations_;
    // The combinations of sender, message type and cause for which a drop has been logged.
    std::set<std::tuple<NodeId, size_t, std::string_view>> logged_drops_;
    // The version of the built-in application, or of the application that attached last.
    uint32_t own_application_version_ = options_.application_version;
};

}  // namespace assent::core
