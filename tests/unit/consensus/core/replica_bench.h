// A test bench that runs one Replica with its Transport in virtual time. The test simulates the
// disk, the other nodes and the arbiters. The invariants are checked after every step.
#pragma once

#include <gtest/gtest.h>

#include <map>
#include <memory>
#include <utility>

#include "consensus/core/invariants.h"
#include "consensus/core/replica.h"
#include "consensus/transport/transport.h"
#include "daemon/group/status/descriptions.h"

namespace assent {

inline std::shared_ptr<Entry> entry_at(uint64_t index, uint64_t epoch,
                                       EntryKind kind = EntryKind::write) {
    auto entry = std::make_shared<Entry>();
    entry->index = Index(index);
    entry->epoch = Epoch(epoch);
    entry->kind = kind;
    return entry;
}

// Returns a client write that was proposed when all earlier entries were confirmed.
inline EntryPtr steady_state_write(uint64_t index, uint64_t epoch = 1) {
    auto entry = entry_at(index, epoch);
    entry->client = {Index(0), 77};
    entry->sequence = index;
    entry->data.assign(1, 'x');
    if (index > 2) entry->announced = {Index(index - 1), Index(index - 1)};
    return entry;
}

// Returns a compaction point that replaces the entries up to and including `at`.
inline std::shared_ptr<CompactionPoint> compaction_point_at(Position at,
                                                            std::vector<EntryPtr> configs) {
    auto compaction_point = std::make_shared<CompactionPoint>();
    compaction_point->position = compaction_point->last_cancel = at;
    compaction_point->runs = {{Epoch(0), Index(1)}, {Epoch(1), Index(2)}};
    if (at.epoch > Epoch(1)) compaction_point->runs.push_back({at.epoch, at.index});
    compaction_point->configs = std::move(configs);
    compaction_point->clients.horizon = at.index;  // all clients have been evicted
    return compaction_point;
}

// Returns the reason of a response as the client would receive it.
inline std::string reason_of(const Response& response) {
    return response.reason.empty() ? describe(response.detail) : response.reason;
}

// Nodes 1 to 3 with the ledger IDs that the bench assigns to them.
constexpr VoterId kVoter1{NodeId(1), LedgerId(101)}, kVoter2{NodeId(2), LedgerId(102)},
    kVoter3{NodeId(3), LedgerId(103)};

// A message that the replica sent, and the route that the transport chose for it.
struct RoutedMessage : OutgoingMessage {
    Route route;
};

// The replica under test is node 1, unless the options name another node.
class Bench {
  public:
    // Starts a replica with the given persistent state and ledger, and a nodelist of nodes 1 to
    // `nodes` with one vote each. `accepted` is the last accepted index (default: the whole
    // ledger).
    explicit Bench(uint32_t nodes, NodeState state = empty_state(),
                   std::vector<EntryPtr> ledger = {}, const Options& options = default_options(),
                   std::optional<Index> accepted = {}, TransportOptions transport = {})
        : options_(options), transport_(with_node_identity(transport, options), *ring_),
          invariants_(options_), nodes_(nodes) {
        RecoveredLedger recovered(options_, state, accepted.value_or(Index(ledger.size())));
        for (const EntryPtr& entry : ledger) recovered.add(entry);
        replica_ = std::make_unique<Replica>(options_, std::move(recovered));
        deliver(event::Start{});
        event::NodeList list;
        for (uint32_t n = 1; n <= nodes; ++n) list.nodes.push_back({NodeId(n), 1});
        deliver(list);
        nodelist_ = list.nodes;
    }

    // Returns the persistent state of a node that belongs to no cluster yet.
    static NodeState empty_state() {
        NodeState state;
        state.node = NodeId(1);
        state.ledger = LedgerId(101);
        return state;
    }
    static Options default_options() {
        Options options;
        options.node = NodeId(1);
        options.incarnation = Incarnation(501);
        options.new_cluster_id = ClusterId{7, 7};
        return options;
    }
    // Returns options with which the test must supply the prepare results.
    static Options options_with_application() {
        Options options = default_options();
        options.auto_accept = false;
        return options;
    }
    // Returns the persistent state of a member of the cluster in bootstrapped_ledger().
    static NodeState voter_state(uint64_t ballot = 0) {
        NodeState state = empty_state();
        state.cluster = ClusterId{7, 7};
        state.ballot = Epoch(ballot);
        return state;
    }
    // Returns a ledger that contains only the first CONFIG entry, with nodes 1 to `nodes` as
    // voters.
    static std::vector<EntryPtr> bootstrapped_ledger(uint32_t nodes) {
        auto config = std::make_shared<Config>();
        config->cluster = ClusterId{7, 7};
        for (uint32_t n = 1; n <= nodes; ++n)
            config->voters.push_back({NodeId(n), LedgerId(100 + n), 1});
        auto entry = std::make_shared<Entry>();
        entry->index = Index(1);
        entry->kind = EntryKind::config;
        entry->config = config;
        return {entry};
    }
    // Returns a ledger whose CONFIG entry also lists the arbiter "a" with `votes` votes. The EPOCH
    // entry and one write of epoch 1 follow.
    static std::vector<EntryPtr> ledger_with_arbiter(uint32_t nodes, uint32_t votes) {
        auto first = std::make_shared<Entry>(*bootstrapped_ledger(nodes).front());
        auto config = std::make_shared<Config>(*first->config);
        config->arbitration = {votes, {{"a", ArbiterId(7)}}};
        first->config = std::move(config);
        return {first, entry_at(2, 1, EntryKind::epoch), entry_at(3, 1)};
    }

    // Returns the options for tests that model the peer connections as the path of proposals.
    static TransportOptions tcp_mode() { return {{}, {}, status::ReplicationMode::tcp}; }

    // Passes an event through the transport to the replica, and then any resulting transport
    // report.
    Update deliver(Event event) {
        Update update = transport_.observe(event, time_) ? step(std::move(event)) : Update();
        if (const auto report =
                transport_.report(replica_->quorum_rule(), replica_->master(), time_))
            deliver(*report);
        if (auto probe = transport_.take_probe(time_)) {
            transport_.route(*probe, replica_->quorum_rule(), time_);
            if (!drops_multicasts_)
                deliver(event::MessageReceived{probe->header, probe->message, true});
        }
        return update;
    }
    // Passes an event directly to the replica, checks the invariants and records the output.
    Update step(Event event) {
        ReplicaView before = replica_->view();
        Update update = replica_->step(time_, std::move(event));
        EXPECT_EQ(invariants_.find_violation(before, replica_->view(), update), std::nullopt);
        if (update.persist) issued_ = update.persist->seq;
        std::vector<OutgoingMessage> on_cpg;
        for (OutgoingMessage out : update.messages) {
            const Route route = transport_.route(out, replica_->quorum_rule(), time_);
            if (route.cpg || !route.connections.empty()) sent_.push_back({out, route});
            if (route.cpg && !drops_multicasts_) on_cpg.push_back(out);
        }
        for (const Response& a : update.responses) responses_.push_back(a);
        for (const DecidedEntry& v : update.decided_entries) decided_entries_.push_back(v);
        serve_count_ += update.ledger_reads.size();
        pending_serves_.insert(pending_serves_.end(), update.ledger_reads.begin(),
                               update.ledger_reads.end());
        arbiter_requests_.insert(arbiter_requests_.end(), update.arbiter_requests.begin(),
                                 update.arbiter_requests.end());
        prepare_requests_.insert(prepare_requests_.end(), update.prepare.begin(),
                                 update.prepare.end());
        deadline_ = update.deadline_us;
        if (update.fatal) exit_kind_ = update.fatal->kind;
        if (update.first_invalidated_index)
            undone_indexes_.push_back(update.first_invalidated_index);
        for (const OutgoingMessage& out : on_cpg)
            transport_.observe(event::MessageReceived{out.header, out.message, true}, time_);
        return update;
    }
    // Completes all pending disk writes, including those that the completions cause. Does nothing
    // while the disk is hung.
    void sync() {
        while (synced_ < issued_ && !is_disk_hung_) {
            synced_ = issued_;
            deliver(event::Persisted{synced_});
        }
    }
    // Advances the time by `us` microseconds and delivers a Tick event at every deadline.
    void sleep(int64_t us) {
        int64_t until = time_ + us;
        while (std::min(deadline_, transport_.deadline_us()) <= until) {
            time_ = std::max(time_, std::min(deadline_, transport_.deadline_us()));
            ++ticks_;
            deliver(event::Tick{});
        }
        time_ = until;
    }
    // Runs for `us` microseconds while the nodes in `responding_nodes` answer heartbeats and
    // acknowledge every entry. Returns early if this node is not the master.
    void run_as_master(int64_t us, const std::vector<uint32_t>& responding_nodes) {
        for (; us > 0; us -= 50'000) {
            sleep(50'000);
            sync();
            const ReplicaView v = view();
            if (v.role != Role::master) return;
            for (const RoutedMessage& out : take_sent<Heartbeat>())
                last_heartbeat_id_ = std::get<Heartbeat>(out.message).id;
            for (uint32_t n : responding_nodes) {
                receive(n, HeartbeatResponse{v.state.ballot, last_heartbeat_id_});
                receive(n, Ack{v.state.ballot, v.last.index, v.last.index, {}});
            }
        }
    }
    // Runs for `us` microseconds, syncs the disk and answers all arbiter requests. All arbiters
    // share `record`. A request that names another cluster uses arbiter_record_of() instead.
    void run_with_arbiters(int64_t us, ArbiterRecord& record) {
        for (; us > 0; us -= 10'000) {
            sleep(10'000);
            sync();
            for (const OutgoingArbiterRequest& pending : std::exchange(arbiter_requests_, {})) {
                ArbiterRecord& target =
                    pending.cluster ? other_cluster_records_[pending.cluster] : record;
                const bool is_granted = apply_arbiter_request(target, pending.request);
                deliver(event::ArbiterResponse{pending.address, pending.id, is_granted, target});
            }
        }
    }
    std::vector<OutgoingArbiterRequest> take_arbiter_requests() {
        return std::exchange(arbiter_requests_, {});
    }
    ArbiterRecord& arbiter_record_of(const ClusterId& other) {
        return other_cluster_records_[other];
    }
    // While the disk is hung, sync() has no effect.
    void set_disk_hung(bool is_hung) { is_disk_hung_ = is_hung; }
    // Returns the kind of the last fatal error, or nothing if there was none.
    std::optional<ExitKind> exit_kind() const { return exit_kind_; }
    // Returns the time until the replica's next deadline.
    int64_t time_to_deadline_us() const { return deadline_ - time_; }
    // Returns the ID of the last heartbeat that run_as_master() saw.
    uint64_t last_heartbeat_id() const { return last_heartbeat_id_; }
    // Advances the monotonic clock without delivering a Tick event.
    void advance_clock(int64_t us) { time_ += us; }
    // The ring in which the other nodes send their messages, unless it is that of this replica.
    std::optional<RingId> sender_ring;
    // Delivers a message from node `from`. An incarnation of 0 selects that node's default
    // incarnation.
    void receive(uint32_t from, Message message, uint64_t incarnation = 0, bool by_cpg = true) {
        const LedgerId ledger = ledger_of(from);
        receive_from_incarnation(from, ledger, incarnation ? incarnation : ledger.value + 400,
                                 std::move(message), by_cpg);
    }
    // Like receive(), but with an explicit ledger ID of the sender.
    void receive_from_incarnation(uint32_t from, LedgerId ledger, uint64_t incarnation,
                                  Message message, bool by_cpg = true) {
        Header header;
        header.from = NodeId(from);
        header.ledger = ledger;
        header.incarnation = Incarnation(incarnation);
        header.cluster = cluster();
        header.ring = sender_ring.value_or(replica().ring());
        header.sequence = ++sequences_[incarnation];
        deliver(event::MessageReceived{header, std::move(message), by_cpg});
    }
    // Delivers a message whose header names another cluster.
    void receive_from_other_cluster(uint32_t from, Message message) {
        Header header;
        header.from = NodeId(from);
        header.ledger = ledger_of(from);
        header.incarnation = Incarnation(9999);
        header.cluster = {8, 8};
        header.sequence = 1;
        deliver(event::MessageReceived{header, std::move(message), true});
    }
    // Reports a quorate view that contains all nodes, and a connection to every peer.
    void connect_all_nodes() {
        event::View v;
        event::Connections connections;
        v.ring = RingId{NodeId(1), 4};
        for (uint32_t n = 1; n <= nodes_; ++n) v.online_nodes.push_back(NodeId(n));
        for (uint32_t n = 2; n <= nodes_; ++n) connections.peers.push_back(NodeId(n));
        deliver(v);
        deliver(connections);
        deliver(event::Quorum{true});
    }
    // Gives `node` a new ledger ID, which receive() uses from now on.
    void replace_disk(uint32_t node) { ledger_id_offsets_[node] += 1'000; }
    LedgerId ledger_of(uint32_t node) const {
        auto changed = ledger_id_offsets_.find(node);
        return LedgerId(100 + node + (changed == ledger_id_offsets_.end() ? 0 : changed->second));
    }
    // Changes the nodelist of this node and the nodelist that peer_status() reports.
    void set_nodelist(std::vector<ListedNode> nodes) {
        nodelist_ = std::move(nodes);
        deliver(event::NodeList{nodelist_});
    }
    // Sets whether CPG drops this node's multicasts instead of delivering them back to it.
    void set_multicast_loss(bool should_drop) { drops_multicasts_ = should_drop; }
    // Returns the STATUS message of a peer with an empty ledger and the same nodelist.
    Status peer_status() const {
        Status status;
        status.nodelist = nodelist_;
        // The peer has already seen the current incarnation of this node.
        status.observations = {{LedgerId(101), Incarnation(501), {}}};
        return status;
    }
    // Returns the sent messages of type M and discards all other sent messages.
    template <typename M> std::vector<RoutedMessage> take_sent() {
        std::vector<RoutedMessage> found;
        for (const RoutedMessage& out : sent_) {
            if (std::holds_alternative<M>(out.message)) found.push_back(out);
        }
        sent_.clear();
        return found;
    }
    std::vector<RoutedMessage> take_all_sent() { return std::exchange(sent_, {}); }
    // Advances the time, syncs the disk and answers each STATUS request with `peer_statuses`.
    // Returns all messages that the replica sent.
    std::vector<RoutedMessage> run_with_peer_statuses(
        int64_t us, const std::map<uint32_t, Status>& peer_statuses) {
        sleep(us);
        sync();
        std::vector<RoutedMessage> sent = take_all_sent();
        for (const RoutedMessage& out : sent) {
            const auto* status = std::get_if<Status>(&out.message);
            if (!status || !status->reply_requested) continue;
            for (const auto& [node, peer] : peer_statuses) receive(node, peer);
        }
        return sent;
    }
    ClusterId cluster() const { return replica_->view().state.cluster; }
    ReplicaView view() const { return replica_->view(); }
    status::Status status() const {
        status::Status out;
        replica_->fill_status(out);
        return out;
    }
    WriteAvailability availability() const { return replica_->evaluate_availability(); }
    const Replica& replica() const { return *replica_; }
    std::vector<Response> take_responses() { return std::exchange(responses_, {}); }
    std::vector<EntryPtr> take_prepare_requests() { return std::exchange(prepare_requests_, {}); }
    // Returns the number of Tick events that sleep() delivered.
    size_t ticks() const { return ticks_; }
    // Returns the number of ledger reads that the replica requested in order to serve peers.
    size_t serve_count() const { return serve_count_; }
    std::vector<ReadEntriesRequest> take_serves() { return std::exchange(pending_serves_, {}); }
    std::vector<DecidedEntry> take_decided_entries() { return std::exchange(decided_entries_, {}); }
    // Returns and clears the recorded values of Update::first_invalidated_index.
    std::vector<Index> take_undone_indexes() { return std::exchange(undone_indexes_, {}); }

    // Connects nodes 2 and 3 and waits until this node has started an election. Requires a
    // non-empty ledger. Returns the epoch.
    Epoch start_election() {
        connect_all_nodes();
        receive(2, peer_status());
        receive(3, peer_status());
        sleep(300'000);
        sync();
        return view().state.ballot;
    }
    // Makes this node the master of a three-node cluster with the vote of node 2.
    void become_master_of_three() {
        connect_all_nodes();
        receive(2, peer_status());
        receive(3, peer_status());
        sync();
        Epoch epoch = view().state.ballot;
        receive(2, Vote{epoch, true, epoch, Position()});
        sync();
    }

  private:
    static TransportOptions with_node_identity(TransportOptions transport, const Options& options) {
        transport.node = options.node;
        transport.incarnation = options.incarnation;
        return transport;
    }

    Options options_;
    std::unique_ptr<SharedRing> ring_ = std::make_unique<SharedRing>();
    Transport transport_;
    Invariants invariants_;
    uint32_t nodes_;
    std::unique_ptr<Replica> replica_;
    std::optional<ExitKind> exit_kind_;
    std::vector<ListedNode> nodelist_;
    std::map<uint32_t, uint64_t> ledger_id_offsets_;
    bool drops_multicasts_ = false;
    bool is_disk_hung_ = false;
    uint64_t last_heartbeat_id_ = 0;
    int64_t time_ = 1'000'000;
    int64_t deadline_ = kNever;
    PersistSeq issued_;
    PersistSeq synced_;
    std::map<uint64_t, uint64_t> sequences_;
    std::vector<RoutedMessage> sent_;
    std::vector<OutgoingArbiterRequest> arbiter_requests_;
    std::map<ClusterId, ArbiterRecord> other_cluster_records_;
    std::vector<Response> responses_;
    std::vector<EntryPtr> prepare_requests_;
    std::vector<DecidedEntry> decided_entries_;
    std::vector<Index> undone_indexes_;
    std::vector<ReadEntriesRequest> pending_serves_;
    size_t serve_count_ = 0;
    size_t ticks_ = 0;
};

}  // namespace assent
