#include "cpg.h"

#include <algorithm>
#include <iterator>

#include "packet_loss.h"

namespace assent::sim {
namespace {

// corosync responds with TRY_AGAIN when this many frames are queued.
constexpr size_t kQueueBusy = 48;
constexpr int64_t kRetryMinUs = 1'000;
constexpr int64_t kRetryMaxUs = 5'000;

// Returns the approximate encoded size of a message.
uint64_t size_of(const Message& message) {
    uint64_t size = 100;
    if (const auto* propose = std::get_if<Propose>(&message)) {
        for (const EntryPtr& entry : propose->entries) size += accounted_bytes(*entry);
    }
    return size;
}

// Returns the bytes that represent a message in the outbox.
std::string outbox_key(const Header& header) {
    uint64_t name = header.sequence ^ (header.incarnation.value << 20);
    return std::string(reinterpret_cast<const char*>(&name), sizeof name);
}

}  // namespace

Cpg::Cpg(Schedule& schedule, Random& random, const CpgTimes& times, uint32_t nodes, Deliver deliver)
    : schedule_(schedule), random_(random), times_(times), deliver_(std::move(deliver)),
      nodes_(nodes + 1), votes_(nodes + 1, 1) {}

RingId Cpg::ring_of(NodeId n) const { return at(n).ring ? at(n).ring->id : RingId(); }

bool Cpg::connected(NodeId a, NodeId b) const {
    return at(a).up && at(b).up && at(a).component == at(b).component;
}

std::vector<NodeId> Cpg::reachable(NodeId n) const {
    std::vector<NodeId> found;
    for (uint32_t m = 1; m < nodes_.size(); ++m) {
        if (connected(n, NodeId(m))) found.push_back(NodeId(m));
    }
    return found;
}

std::vector<Cpg::Process> Cpg::voter_ids_of(const Ring& ring) const {
    std::vector<Process> members = ghosts_;
    for (NodeId n : ring.nodes) {
        if (at(n).joined && at(n).ring.get() == &ring) members.push_back({n, at(n).incarnation});
    }
    std::sort(members.begin(), members.end());
    return members;
}

// corosync and its rings.

void Cpg::corosync_up(NodeId n) {
    Node& node = at(n);
    if (node.up) return;
    node.up = true;
    ++node.corosync_incarnation;
    // A node first forms a ring by itself.
    form_ring({n}, RingId{n, node.ring_sequence + 1});
    topology_changed();
}

void Cpg::corosync_down(NodeId n, bool power) {
    Node& node = at(n);
    if (!node.up) return;
    node.up = false;
    ++node.corosync_incarnation;
    ++node.incarnation;
    node.ring.reset();
    node.queue.clear();
    node.busy_until = 0;
    if (power && random_.one_in(4)) node.ring_sequence = 0;
    if (node.joined) deliver_(n, event::CpgLost{});
    end_process(n);
    topology_changed();
}

void Cpg::corosync_stop(NodeId n) {
    Node& node = at(n);
    if (!node.up) return;
    if (node.joined) {
        auto ring = node.ring;
        deliver_(n, event::CpgLost{});
        end_process(n);
        if (!ring->frozen) append(ring, Item{nullptr, voter_ids_of(*ring)}, n);
    }
    corosync_down(n, false);
}

void Cpg::set_components(const std::vector<uint32_t>& component_of_node) {
    for (uint32_t n = 1; n < nodes_.size(); ++n) nodes_[n].component = component_of_node[n];
    topology_changed();
}

void Cpg::topology_changed() {
    for (uint32_t m = 1; m < nodes_.size(); ++m) {
        NodeId n(m);
        if (!at(n).up) continue;
        std::vector<NodeId> now = reachable(n);
        if (now == at(n).ring->nodes && !at(n).ring->frozen) continue;
        bool lost = !std::includes(now.begin(), now.end(), at(n).ring->nodes.begin(),
                                   at(n).ring->nodes.end());
        // A peer that has restarted in the meantime also counts as lost.
        for (NodeId peer : at(n).ring->nodes) lost |= at(peer).ring != at(n).ring;
        if (lost) lose_token(at(n).ring);
        schedule_.after(random_.pick(lost ? times_.detect : times_.merge),
                        [this, n, incarnation = at(n).corosync_incarnation] {
                            if (at(n).corosync_incarnation == incarnation) reform_ring(n);
                        });
    }
}

// Until the token is lost, each part of the ring continues, so a sender can deliver messages that
// the other nodes never receive.
void Cpg::lose_token(const std::shared_ptr<Ring>& ring) {
    int64_t delay_us = random_.pick(times_.token);
    if (delay_us == 0)
        ring->frozen = true;
    else
        schedule_.after(delay_us, [ring] { ring->frozen = true; });
}

void Cpg::reform_ring(NodeId n) {
    std::vector<NodeId> now = reachable(n);
    if (at(n).ring->nodes == now && !at(n).ring->frozen) return;
    uint64_t sequence = 0;
    for (NodeId m : now) sequence = std::max(sequence, at(m).ring_sequence);
    form_ring(now, RingId{now.front(), sequence + 4});
}

void Cpg::form_ring(const std::vector<NodeId>& nodes, RingId id) {
    end_old_rings(nodes);
    auto ring = std::make_shared<Ring>();
    ring->id = id;
    ring->nodes = nodes;
    for (NodeId n : nodes) {
        Node& node = at(n);
        if (node.ring) node.ring->frozen = true;
        node.ring = ring;
        node.cursor = 0;
        node.hole = ~size_t(0);
        node.just_joined = false;
        node.last_due = schedule_.now();
        node.ring_sequence = std::max(node.ring_sequence, id.sequence);
    }
    ring->log.push_back(Item{nullptr, voter_ids_of(*ring)});
    for (NodeId n : nodes) {
        if (at(n).joined) schedule_delivery(n, 0, random_.pick(times_.view));
        if (!at(n).queue.empty()) schedule_ordering(n);
    }
    schedule_quorum_notifications(*ring);
}

// Nodes that move to a new ring together first deliver the same prefix of their old ring (virtual
// synchrony). The prefix includes everything that any of them has delivered. A node that never
// learned of the old ring may skip it.
void Cpg::end_old_rings(const std::vector<NodeId>& nodes) {
    std::map<Ring*, std::vector<NodeId>> together;
    std::vector<std::shared_ptr<Ring>> order;
    for (NodeId n : nodes) {
        if (!at(n).ring) continue;
        auto& group = together[at(n).ring.get()];
        if (group.empty()) order.push_back(at(n).ring);
        group.push_back(n);
    }
    for (const auto& ring : order) {
        size_t max_delivered = 0;
        size_t limit = 0;
        for (NodeId n : together[ring.get()]) {
            max_delivered = std::max(max_delivered, at(n).cursor);
            limit = std::max(limit, std::min(at(n).hole, ring->log.size()));
        }
        size_t last_item = size_t(
            random_.between(int64_t(max_delivered), int64_t(std::max(max_delivered, limit))));
        for (NodeId n : together[ring.get()]) {
            bool hidden = at(n).cursor == 0 && random_.one_in(4);
            at(n).hole = ~size_t(0);
            if (at(n).joined && last_item > 0 && !hidden) deliver_through(n, last_item - 1);
        }
    }
}

void Cpg::schedule_quorum_notifications(const Ring& ring) {
    uint64_t total_votes = 0;
    uint64_t ring_votes = 0;
    for (uint32_t v : votes_) total_votes += v;
    total_votes -= votes_[0];
    for (NodeId n : ring.nodes) ring_votes += votes_[n.value];
    bool quorate = always_quorate_ || ring_votes * 2 > total_votes;
    for (NodeId n : ring.nodes) {
        schedule_.after(random_.pick(times_.quorum),
                        [this, n, quorate, incarnation = at(n).incarnation, id = ring.id] {
                            if (at(n).incarnation == incarnation && at(n).ring &&
                                at(n).ring->id == id)
                                notify_quorum(n, quorate);
                        });
    }
}

// The process group.

void Cpg::join(NodeId n) {
    Node& node = at(n);
    if (!node.up) return;
    ++node.incarnation;
    schedule_.after(random_.pick(times_.order), [this, n, incarnation = node.incarnation] {
        if (at(n).incarnation != incarnation) return;
        begin_process(n);
        change_members(n);
        schedule_quorum_notifications(*at(n).ring);
    });
}

void Cpg::begin_process(NodeId n) {
    Node& node = at(n);
    node.joined = true;
    node.just_joined = true;
    node.cursor = node.ring->log.size();
    node.reported_members.clear();
    node.views.reset(n);
    node.outbox = std::make_unique<Outbox>([this, n](std::string_view) { return mcast(n); });
    node.waiting.clear();
    node.retry_us = kRetryMinUs;
}

void Cpg::end_process(NodeId n) {
    Node& node = at(n);
    ++node.incarnation;
    node.joined = false;
    node.outbox.reset();
    node.waiting.clear();
}

void Cpg::leave(NodeId n, bool ghost) {
    Node& node = at(n);
    bool was_joined = node.joined;
    if (was_joined && ghost) ghosts_.push_back({n, node.incarnation});
    end_process(n);
    // A random suffix of the queue is lost.
    while (!node.queue.empty() && random_.one_in(2)) node.queue.pop_back();
    if (!was_joined || !node.ring || node.ring->frozen) return;
    while (!node.queue.empty()) {
        append(node.ring, Item{node.queue.front(), {}}, n);
        node.queue.pop_front();
    }
    change_members(n);
}

void Cpg::remove_ghost(NodeId n) {
    std::erase_if(ghosts_, [n](const Process& p) { return p.node == n; });
    std::set<Ring*> done;
    for (uint32_t m = 1; m < nodes_.size(); ++m) {
        if (nodes_[m].ring && done.insert(nodes_[m].ring.get()).second) change_members(NodeId(m));
    }
}

// Appends a membership change to the ring, so that it is ordered with the messages.
void Cpg::change_members(NodeId n) {
    auto ring = at(n).ring;
    // The initial membership of the next ring will include the change.
    if (ring->frozen) return;
    append(ring, Item{nullptr, voter_ids_of(*ring)}, n);
}

void Cpg::send(NodeId n, PacketPtr packet) {
    Node& node = at(n);
    // The message is dropped, although libcpg would return CS_OK.
    if (!node.joined) return;
    if (!node.outbox->push(outbox_key(packet->header))) return;
    node.waiting.push_back(std::move(packet));
    if (!node.retrying) flush(n);
}

void Cpg::on_own_message_read(NodeId n, const Header& header) {
    if (!at(n).joined) return;
    at(n).outbox->on_delivered(outbox_key(header));
    if (!at(n).retrying) flush(n);
}

// Flushes the outbox and retries with backoff, like the daemon's CPG adapter.
void Cpg::flush(NodeId n) {
    Node& node = at(n);
    if (node.outbox->flush() != Outbox::FlushResult::try_again) {
        node.retry_us = kRetryMinUs;
        return;
    }
    node.retrying = true;
    schedule_.after(node.retry_us, [this, n, incarnation = node.incarnation] {
        at(n).retrying = false;
        if (!at(n).joined) return;
        if (at(n).incarnation == incarnation && !is_paused(n))
            at(n).retry_us = std::min(at(n).retry_us * 2, kRetryMaxUs);
        flush(n);
    });
}

CsStatus Cpg::mcast(NodeId n) {
    Node& node = at(n);
    bool is_synchronizing = node.cursor == 0;
    if (is_synchronizing || is_paused(n) || node.busy_until > schedule_.now() ||
        node.queue.size() >= kQueueBusy) {
        return CsStatus::try_again;
    }
    node.queue.push_back(std::move(node.waiting.front()));
    node.waiting.pop_front();
    schedule_ordering(n);
    return CsStatus::ok;
}

void Cpg::schedule_ordering(NodeId n) {
    if (at(n).ordering_scheduled) return;
    at(n).ordering_scheduled = true;
    uint32_t loss_percent = 0;
    if (at(n).ring) {
        for (const NodeId member : at(n).ring->nodes)
            loss_percent = std::max(loss_percent, at(member).loss_percent);
    }
    const int64_t stall_us = draw_retransmission_delay_us(random_, loss_percent);
    schedule_.after(stall_us + random_.pick(times_.order), [this, n] {
        Node& node = at(n);
        node.ordering_scheduled = false;
        if (!node.ring || node.ring->frozen || node.queue.empty()) return;
        for (int frames = 17; frames > 0 && !node.queue.empty(); --frames) {
            append(node.ring, Item{node.queue.front(), {}}, n);
            node.queue.pop_front();
        }
        if (!node.queue.empty()) schedule_ordering(n);
    });
}

// A node that the sender cannot reach receives nothing more from this ring, except from the nodes
// with which it moves to the next ring.
void Cpg::append(const std::shared_ptr<Ring>& ring, Item item, NodeId sender) {
    ring->log.push_back(std::move(item));
    size_t item_index = ring->log.size() - 1;
    for (NodeId n : ring->nodes) {
        if (at(n).ring != ring) continue;
        if (n != sender && !connected(n, sender)) at(n).hole = std::min(at(n).hole, item_index);
        if (at(n).joined)
            schedule_delivery(n, item_index, n == sender ? 0 : random_.pick(times_.deliver));
    }
}

void Cpg::schedule_delivery(NodeId n, size_t last_item, int64_t delay) {
    Node& node = at(n);
    node.last_due = std::max(node.last_due, schedule_.now() + delay);
    schedule_.after(node.last_due - schedule_.now(),
                    [this, n, last_item, ring = node.ring, incarnation = node.incarnation] {
                        if (at(n).ring == ring && at(n).incarnation == incarnation && at(n).joined)
                            deliver_through(n, last_item);
                    });
}

void Cpg::deliver_through(NodeId n, size_t last_item) {
    auto ring = at(n).ring;
    while (at(n).joined && at(n).ring == ring && at(n).cursor <= last_item &&
           at(n).cursor < at(n).hole) {
        deliver_item(n, *ring, at(n).cursor++);
    }
}

// Callbacks to a process.

void Cpg::deliver_item(NodeId n, const Ring& ring, size_t item_index) {
    const Item& item = ring.log[item_index];
    if (item.packet) {
        deliver_message(n, ring, item.packet);
    } else if (item_index == 0) {
        begin_ring(n, ring, item);
        // The first member list and the first ring ID may arrive in either order.
    } else if (at(n).just_joined) {
        at(n).just_joined = false;
        bool ring_first = random_.one_in(2);
        if (ring_first) notify_ring(n, ring);
        notify_members(n, item.members, false);
        if (!ring_first) notify_ring(n, ring);
    } else {
        notify_members(n, item.members, false);
    }
}

// Reports the members that left, then those that joined, and finally the ring ID. A member that was
// away in the meantime appears as both leaving and joining.
void Cpg::begin_ring(NodeId n, const Ring& ring, const Item& item) {
    at(n).just_joined = false;
    std::vector<Process> stayed;
    std::set_intersection(at(n).reported_members.begin(), at(n).reported_members.end(),
                          item.members.begin(), item.members.end(), std::back_inserter(stayed));
    if (stayed.size() > 1 && random_.one_in(4))
        stayed.erase(stayed.begin() + long(random_.below(stayed.size())));
    if (stayed != at(n).reported_members) notify_members(n, stayed, true);
    if (stayed != item.members) notify_members(n, item.members, true);
    notify_ring(n, ring);
}

void Cpg::notify_members(NodeId n, const std::vector<Process>& members, bool ring_follows) {
    std::vector<NodeId> list;
    for (const Process& p : members) list.push_back(p.node);
    at(n).reported_members = members;
    notify_view(n, at(n).views.on_members(std::move(list), ring_follows));
}

void Cpg::notify_ring(NodeId n, const Ring& ring) {
    notify_view(n, at(n).views.on_ring(ring.id, ring.nodes));
}

void Cpg::notify_view(NodeId n, const std::optional<CpgView>& view) {
    if (!view) return;
    const std::vector<NodeId> previous = std::exchange(at(n).reported_ring, view->ring_nodes);
    for (uint32_t other = 1; other < nodes_.size() && !previous.empty(); ++other) {
        if (!std::ranges::count(previous, NodeId(other)))
            nodes_[other].lost_until_us = schedule_.now();
    }
    deliver_(n, event::View{view->ring, view->online_nodes, view->ring_nodes});
}

bool Cpg::was_lost_since(NodeId n, int64_t time_us) const {
    return at(n).lost_until_us >= time_us || std::ranges::any_of(nodes_, [n](const Node& node) {
               return !node.reported_ring.empty() && !std::ranges::count(node.reported_ring, n);
           });
}

void Cpg::deliver_message(NodeId n, const Ring& ring, const PacketPtr& packet) {
    notify_view(n, at(n).views.on_message());
    NodeId from = packet->header.from;
    for (auto pair : {std::pair{from, n}, std::pair{NodeId(), n}, std::pair{from, NodeId()}}) {
        if (dropped_.count(pair)) return;
    }
    if (random_.permille(loss_)) return;
    if (size_of(packet->message) > atomic_ && (ring.frozen || random_.one_in(8))) return;
    deliver_(n, event::MessageReceived{packet->header, packet->message, true});
    if (random_.permille(duplicate_))
        deliver_(n, event::MessageReceived{packet->header, packet->message, true});
}

void Cpg::drop(NodeId from, NodeId to, bool on) {
    if (on) {
        dropped_.insert({from, to});
    } else {
        dropped_.erase({from, to});
    }
}

}  // namespace assent::sim
