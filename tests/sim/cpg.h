// A model of corosync's closed process groups (CPG) and quorum service, including their weaknesses.
// Messages have one agreed order within a ring, but:
// - A partition can occur at any point in that order, so a sender may be alone in delivering its
//   message.
// - A message can arrive in a later view than the one in which it was sent.
// - A node can be cut off without being notified.
// - A member that has exited can stay in the member list (a "ghost").
// - The quorum notification can come before or after the view.
// The callbacks are processed by the daemon's real ViewTracker and Outbox.
#pragma once

#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <set>
#include <vector>

#include "consensus/core/event.h"
#include "corosync/outbox.h"
#include "corosync/view.h"
#include "random.h"
#include "schedule.h"

namespace assent::sim {

struct Packet {
    Header header;
    Message message;
    // If not empty, the packet is an encoded pb::Forwarded frame and has no `message`.
    std::string forwarded{};
};
using PacketPtr = std::shared_ptr<const Packet>;

struct CpgTimes {
    // The delay from sending a message until it is ordered.
    Span order;
    // The delay from ordering a message until another node receives it.
    Span deliver;
    // The delay from the formation of a ring until a node is notified.
    Span view;
    // The delay from the formation of a ring until a node receives its quorum state.
    Span quorum;
    // The delay from the loss of a node until a ring without it forms.
    Span detect;
    // The delay from a node becoming reachable until a ring with it forms.
    Span merge;
    // The delay from the loss of a node until its ring stops ordering messages.
    Span token = {0, 0};
};

class Cpg {
  public:
    using Deliver = std::function<void(NodeId, Event)>;
    Cpg(Schedule& schedule, Random& random, const CpgTimes& times, uint32_t nodes, Deliver deliver);

    // Starts or kills corosync on a node. After a power loss, its ring sequence number may restart.
    void corosync_up(NodeId n);
    void corosync_down(NodeId n, bool power);
    // Stops corosync cleanly. The other nodes see the process leave, and then a ring without the
    // node.
    void corosync_stop(NodeId n);
    bool is_up(NodeId n) const { return at(n).up; }
    // Makes a node's process join or leave the group. A ghost stays in the member list until
    // remove_ghost().
    void join(NodeId n);
    void leave(NodeId n, bool ghost = false);
    void remove_ghost(NodeId n);
    void send(NodeId n, PacketPtr packet);
    // Reports that the process has read one of its own messages.
    void on_own_message_read(NodeId n, const Header& header);
    // Partitions the network. Nodes with the same component number reach each other, and each
    // component forms a new ring after a delay.
    void set_components(const std::vector<uint32_t>& component_of_node);
    // Forms the given ring immediately, regardless of connectivity. Scenarios use this.
    void form_ring(const std::vector<NodeId>& nodes, RingId id);
    // Sets the votes that determine the quorum. If `always_quorate` is true, every ring is quorate,
    // as can happen with two_node.
    void set_votes(const std::vector<uint32_t>& votes, bool always_quorate) {
        votes_ = votes, always_quorate_ = always_quorate;
    }
    void notify_quorum(NodeId n, bool quorate) { deliver_(n, event::Quorum{quorate}); }
    // Sends the correct quorum state of a node's ring again.
    void refresh_quorum(NodeId n) {
        if (at(n).ring) schedule_quorum_notifications(*at(n).ring);
    }
    void set_noise(uint32_t loss_permille, uint32_t duplicate_permille) {
        loss_ = loss_permille, duplicate_ = duplicate_permille;
    }
    // Makes a host lose this share of its packets. Retransmissions then delay its whole ring.
    void set_packet_loss(NodeId n, uint32_t percent) { at(n).loss_percent = percent; }
    // Makes corosync respond with TRY_AGAIN for `for_us` microseconds. A value of 0 ends this.
    void set_busy(NodeId n, int64_t for_us) { at(n).busy_until = schedule_.now() + for_us; }
    // Sets the size above which messages are fragmented. Some nodes may then miss a fragmented
    // message.
    void set_atomic(uint64_t bytes) { atomic_ = bytes; }
    // Drops messages from one node to another. A node ID of 0 matches every node.
    void drop(NodeId from, NodeId to, bool on);
    RingId ring_of(NodeId n) const;
    // Returns whether a daemon has had a view whose ring lacked `n`, at `time_us` or later.
    bool was_lost_since(NodeId n, int64_t time_us) const;

    // Returns whether the process on a node is paused.
    std::function<bool(NodeId)> is_paused = [](NodeId) { return false; };

  private:
    struct Process {
        NodeId node;
        uint64_t incarnation = 0;
        auto operator<=>(const Process&) const = default;
    };
    struct Item {
        // If null, the item is a membership change.
        PacketPtr packet;
        std::vector<Process> members;
    };
    struct Ring {
        RingId id;
        std::vector<NodeId> nodes;
        // The ordered items. The first is the ring's initial membership.
        std::vector<Item> log;
        // The token is lost, so no more messages are ordered.
        bool frozen = false;
    };
    struct Node {
        bool up = false;
        uint32_t component = 0;
        uint64_t ring_sequence = 0;
        uint64_t corosync_incarnation = 0;
        int64_t busy_until = 0;
        uint32_t loss_percent = 0;
        std::shared_ptr<Ring> ring;
        // The next item of the ring's log to deliver to this process.
        size_t cursor = 0;
        // The first item that did not reach this node.
        size_t hole = ~size_t(0);
        int64_t last_due = 0;
        // The messages that corosync has accepted but not ordered yet.
        std::deque<PacketPtr> queue;
        bool ordering_scheduled = false;

        // The state of the daemon's process.
        bool joined = false;
        // The process joined during this ring and has not received the ring ID yet.
        bool just_joined = false;
        uint64_t incarnation = 0;
        // The member list that the process last received.
        std::vector<Process> reported_members;
        ViewTracker views;
        // The ring of the last view, and the last time at which a view without this node ended.
        std::vector<NodeId> reported_ring;
        int64_t lost_until_us = -1;
        std::unique_ptr<Outbox> outbox;
        // The packets that correspond to the messages in the outbox.
        std::deque<PacketPtr> waiting;
        bool retrying = false;
        int64_t retry_us = 0;
    };

    Node& at(NodeId n) { return nodes_[n.value]; }
    const Node& at(NodeId n) const { return nodes_[n.value]; }
    bool connected(NodeId a, NodeId b) const;
    std::vector<NodeId> reachable(NodeId n) const;
    std::vector<Process> voter_ids_of(const Ring& ring) const;
    void topology_changed();
    void lose_token(const std::shared_ptr<Ring>& ring);
    void reform_ring(NodeId n);
    void end_old_rings(const std::vector<NodeId>& nodes);
    void append(const std::shared_ptr<Ring>& ring, Item item, NodeId sender);
    void schedule_delivery(NodeId n, size_t last_item, int64_t delay);
    void deliver_through(NodeId n, size_t last_item);
    void deliver_item(NodeId n, const Ring& ring, size_t item_index);
    void deliver_message(NodeId n, const Ring& ring, const PacketPtr& packet);
    void begin_ring(NodeId n, const Ring& ring, const Item& item);
    void notify_members(NodeId n, const std::vector<Process>& members, bool ring_follows);
    void notify_ring(NodeId n, const Ring& ring);
    void notify_view(NodeId n, const std::optional<CpgView>& view);
    void begin_process(NodeId n);
    void end_process(NodeId n);
    void flush(NodeId n);
    CsStatus mcast(NodeId n);
    void schedule_ordering(NodeId n);
    void change_members(NodeId n);
    void schedule_quorum_notifications(const Ring& ring);

    Schedule& schedule_;
    Random& random_;
    CpgTimes times_;
    Deliver deliver_;
    std::vector<Node> nodes_;
    std::vector<uint32_t> votes_;
    bool always_quorate_ = false;
    uint32_t loss_ = 0;
    uint32_t duplicate_ = 0;
    uint64_t atomic_ = Outbox::kMaxMessageBytes;
    std::vector<Process> ghosts_;
    std::set<std::pair<NodeId, NodeId>> dropped_;
};

}  // namespace assent::sim
