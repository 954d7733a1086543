// A simulated cluster on virtual time: the nodes, corosync, the peer connections and the checks. A
// given seed always produces exactly the same run.
#pragma once

#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string>

#include "arbiters.h"
#include "cluster_invariants.h"
#include "contract.h"
#include "cpg.h"
#include "durability_oracle.h"
#include "failure_kind.h"
#include "node.h"
#include "peer_network.h"
#include "recovery_paths.h"
#include "rollback_tracker.h"

namespace assent::sim {

// The configuration of the cluster and its delays in the absence of injected faults.
struct Setup {
    std::function<void(bool)> small_writes;  // see Disk::Hooks
    uint64_t seed = 1;
    uint32_t nodes = 3;
    // The faults and the operator may exceed the contract, so some losses are excused.
    bool is_outside_contract = false;
    // The votes of each node, starting with node 1. If it is empty, each node has one vote.
    std::vector<uint32_t> votes;
    bool always_quorate = false;
    Options options;
    TransportOptions transport;
    RingBudget::Limits budget;
    // Each node chooses its replication mode at each start.
    bool mixes_replication = false;
    // The maximum drift of a raw clock from true time, in parts per million.
    int64_t clock_ppm = 22'500;
    bool clocks_at_bounds = false;
    CpgTimes cpg{{20, 300},        {20, 500}, {100, 50'000}, {100, 80'000}, {100'000, 1'500'000},
                 {5'000, 300'000}, {0, 5'000}};
    PeerNetworkTimes peer_network{{20, 500}, {1'000, 100'000}, {50'000, 1'000'000}, {100, 50'000}};
    Span disk{100, 5'000};
    uint64_t segment_bytes = 64 << 10;
    Span app{10, 2'000};
    AppBehaviour behaviour;
    // Clients ask for stamps, and each start of an attached application raises its version.
    bool stamps = false;
    // The run ends with the rare events of incidents.h.
    bool has_incidents = false;
    Span process{1, 100};
    Span read{1, 1'000};
    uint64_t digest_every = 0;
    uint32_t arbiters = 0;
    ArbiterTimes arbiter_times;
    bool last_man = false;
    // Each start of a daemon uses randomly varied settings.
    bool settings_differ = false;
    // CPG messages above this size are fragmented.
    uint64_t atomic_bytes = Outbox::kMaxMessageBytes;
    bool trace = false;
    // Compute World::fingerprint(), which encodes every message and entry once more.
    bool fingerprint = false;
};

// Receives the data that nodes send to clients. The first parameter is the session ID.
class ClientSink {
  public:
    virtual ~ClientSink() = default;
    virtual void reply(uint64_t, const std::string& /* a pb::Reply */) {}
    virtual void watched(uint64_t, uint64_t /* request */,
                         const std::string& /* a pb::Watched without id */) {}
    virtual void member_events(uint64_t, const pb::MemberEvents&) {}
    virtual size_t waiting_bytes(uint64_t) const { return 0; }
    // Report that a node closed one session, or that its daemon exited and lost all sessions.
    virtual void closed(uint64_t) {}
    virtual void ended(NodeId) {}
};

class World {
  public:
    explicit World(const Setup& setup);
    ~World();

    const Setup& setup() const { return setup_; }
    Schedule& schedule() { return schedule_; }
    // Returns the random stream for nodes and clients. CPG and the peer connections have separate
    // streams.
    Random& random() { return random_; }
    Cpg& cpg() { return *cpg_; }
    // Returns the numbers of the member locks that processes hold.
    std::set<uint64_t>& member_locks() { return member_locks_; }
    PeerNetwork& peer_network() { return *peer_network_; }
    Arbiters& arbiters() { return *arbiters_; }
    ClusterInvariants& cluster() { return cluster_; }
    ClusterId cluster_id() const;
    TableCheck& tables() { return tables_; }
    RollbackTracker& rollbacks() { return rollbacks_; }
    DurabilityOracle& durability() { return durability_; }
    Contract& contract() { return contract_; }
    uint32_t size() const { return setup_.nodes; }
    Node& node(NodeId n) { return *nodes_[n.value - 1]; }
    std::vector<NodeId> all_nodes() const;
    NodeId any_node() { return NodeId(uint32_t(1 + random_.below(setup_.nodes))); }
    const std::vector<ListedNode>& nodelist() const { return nodelist_; }
    std::vector<NodeId> unlisted() const;
    // Returns whether `n` has votes in every nodelist that a node may still be using.
    bool is_always_listed(NodeId n) const;

    ClientSink& clients() { return *clients_; }
    void set_clients(ClientSink& clients) { clients_ = &clients; }
    uint64_t new_session() { return ++sessions_; }
    // Decodes a message from a node as its receiver would.
    PacketPtr packet(NodeId from, const std::string& bytes);

    // Faults and their repair. The daemon depends on corosync, which depends on power.
    // Powers on the host and starts corosync and the daemon.
    void boot(NodeId n);
    void power_off(NodeId n);
    void crash_corosync(NodeId n) { cpg_->corosync_down(n, false); }
    void stop_corosync(NodeId n) { cpg_->corosync_stop(n); }
    // Kills the daemon without notifying the other nodes until remove_ghost() is called.
    void kill_as_ghost(NodeId n);
    void remove_ghost(NodeId n) { cpg_->remove_ghost(n); }
    void start_corosync(NodeId n);
    // Partitions CPG and the peer connections. Nodes with the same component number reach each
    // other.
    void split(const std::vector<uint32_t>& component_of_node);
    // Returns a partition that separates `n` from all other nodes.
    std::vector<uint32_t> isolating_partition(NodeId n) const {
        std::vector<uint32_t> component(size() + 1, 0);
        component[n.value] = 1;
        return component;
    }
    void heal();

    // Returns whether the node's disk was damaged or wiped and has not been replaced in the
    // configuration.
    bool has_lost_disk(NodeId n) const;
    // Returns whether every voter set that may still be used has a majority without `nodes` and
    // without the nodes that have lost their data.
    bool has_majority_without(const std::vector<NodeId>& nodes) const;
    // Returns the nodes that have ever been rolled back. Even a node that has caught up may learn
    // of its rollback late, and then votes only if all nodes are present.
    std::vector<NodeId> ever_rolled_back_nodes() const;
    // Returns whether the node may lose its data now. Even outside the contract, a listed node must
    // keep its data, because the nodes would otherwise bootstrap a new cluster.
    bool can_wipe(NodeId n) const;
    // Changes corosync's nodelist as an administrator would. With 0 votes, the node is removed.
    void change_nodelist(NodeId n, uint32_t votes);
    void change_nodelist(std::vector<ListedNode> changed);
    // Restores the original nodelist and returns whether it had been changed.
    bool restore_nodelist();
    // Records that all other nodes are permanently lost and that `n` continues as a new cluster.
    void start_forced_recovery(NodeId n);
    // Returns whether the voters match the nodelist and the nodes' current disks, ignoring those in
    // `off`.
    bool voters_match_nodelist(const std::vector<NodeId>& off) const;
    // Returns whether the node was rolled back and has not caught up, so it counts for no majority.
    bool is_rolled_back(NodeId n) const;

    // Runs until the virtual time `until_us`, a failure, or until `is_done` holds, which is checked
    // after every action. Returns true only in the last case.
    bool run(int64_t until_us, const std::function<bool()>& is_done = nullptr);
    void run_for(int64_t us);
    // Fails the run and returns true if it has exceeded the step limit.
    bool check_step_limit();

    // The node whose store an incident has made differ, or 0.
    NodeId differing_node;
    // The version of every application that attaches. Without it, each session has a higher one.
    std::optional<uint32_t> common_version;
    // Called for each response from a node's replica.
    std::function<void(Node&, const Response&)> on_response = [](Node&, const Response&) {};
    // Called when a daemon refuses an application because its store is unusable.
    std::function<void(NodeId)> on_application_refused = [](NodeId) {};
    // Called when a master appends a CONFIG entry.
    std::function<void(NodeId)> on_config_proposed = [](NodeId) {};
    // Called when a master appends its EPOCH entry.
    std::function<void(NodeId)> on_epoch_started = [](NodeId) {};
    // Called when a node appends an entry. The node read its clock at most `age_us` ago.
    std::function<void(const Entry&, int64_t age_us)> on_append = [](const Entry&, int64_t) {};
    // Called when a daemon sends a message to its attached application.
    std::function<void(Node&, const pb::ToApplication&)> on_send_to_application =
        [](Node&, const pb::ToApplication&) {};
    // Called before an attached application handles a message. Returns false to make it crash.
    std::function<bool(Node&, const pb::ToApplication&)> on_application_input =
        [](Node&, const pb::ToApplication&) { return true; };
    // Called for each log line, such as "node 2: ...".
    std::function<void(const std::string&)> on_log_line;

    // Checks the next entry that a node's application applies.
    void check_applied(NodeId n, const Entry& entry);
    // Checks that a majority of the attached applications has applied a successful write.
    void check_success(Index index);
    // Checks the stamp with which a node's application receives the confirmed write at `index`.
    void check_stamp(NodeId n, Index index, const pb::ToApplication::Write& stamp);
    // Returns the index and key of each confirmed write up to `last_index`.
    std::vector<std::pair<Index, std::string>> writes(Index last_index) const;
    // Checks that an application's state after an index, or its result at that index, matches the
    // others.
    void compare(NodeId n, Index index, bool is_state, uint64_t digest);
    // Returns the master with the highest epoch, or null.
    Node* master();
    void on_step(NodeId n, size_t event_kind, const Update& update);
    void log(const std::string& line);
    void mix(uint64_t value) { digest_ = (digest_ ^ value) * 0x100000001b3ULL; }
    uint64_t digest() const { return digest_; }
    // Returns a hash of the time, order and bytes of all messages and persisted entries so far.
    // Unlike digest(), it does not depend on the wording of log lines, so it can show that a
    // refactoring did not change the protocol's behaviour.
    uint64_t fingerprint() const { return fingerprint_; }
    uint64_t steps() const { return steps_; }

    // Fails the run with a safety violation unless `violation` is empty.
    void require(const std::string& violation) {
        if (!violation.empty()) fail(FailureKind::safety, violation);
    }
    // Outside the contract, a safety violation that an exception explains only sets has_forked().
    void fail(FailureKind kind, const std::string& description);
    bool has_failed() const { return failure_ != FailureKind::none; }
    // Ends the run without a failure, because the protocol makes no guarantees from here on.
    void end_inconclusively(const std::string& reason);
    bool is_excused() const { return excused_; }
    bool is_over() const { return has_failed() || excused_; }
    // Returns whether the cluster has contradicted its past under one of the exceptions of
    // DurabilityOracle. The checks that assume a single history no longer apply then. The oracle
    // and the checks of single nodes continue, and report through fail_divergence().
    bool has_forked() const { return has_forked_; }
    // Returns the exception under which that happened.
    std::optional<Exception> fork_exception() const { return fork_exception_; }
    // Ends the checks that assume a single history, and those of the oracle, because an operator
    // replaces the cluster with a backup or with one of several ledgers.
    void abandon_history();
    void count_recovery(RecoveryPath path) { recoveries_[size_t(path)] = 1; }
    const RecoveryCounts& recoveries() const { return recoveries_; }
    bool had_forced_recovery() const { return bool(recovered_node_); }
    bool is_interrupted() const { return is_over() || has_forked_; }
    void fail_divergence(const std::string& description);
    FailureKind failure() const { return failure_; }
    const std::string& description() const { return description_; }
    const std::deque<std::string>& last_lines() const { return lines_; }

  private:
    void add_to_fingerprint(NodeId node_id, const Update& update);
    void check_arbiters_recorded_set(NodeId master, const Entry& entry);
    void set_nodelist(std::vector<ListedNode> nodes);
    bool has_lost_data(const Voter& v) const;

    Setup setup_;
    Schedule schedule_;
    Random random_;
    Random cpg_random_;
    Random peer_network_random_;
    Random arbiters_random_;
    ClusterInvariants cluster_;
    TableCheck tables_;
    RollbackTracker rollbacks_;
    DurabilityOracle durability_{*this};
    Contract contract_{*this};
    std::optional<Exception> fork_exception_;
    RecoveryCounts recoveries_{};
    bool excused_ = false;
    std::set<uint64_t> member_locks_;
    bool has_forked_ = false;
    std::vector<ListedNode> nodelist_;
    std::unique_ptr<Cpg> cpg_;
    std::unique_ptr<PeerNetwork> peer_network_;
    std::unique_ptr<Arbiters> arbiters_;
    std::vector<std::unique_ptr<Node>> nodes_;
    ClientSink null_sink_;
    ClientSink* clients_ = &null_sink_;
    uint64_t sessions_ = 0;
    std::vector<ListedNode> original_nodelist_;
    // The node that performed a forced recovery, if any.
    NodeId recovered_node_;
    // The nodelists that a master may still act on: all since the voters last matched the nodelist.
    std::vector<std::vector<ListedNode>> possible_nodelists_;
    uint64_t fingerprint_ = 0;
    uint64_t digest_ = 0xcbf29ce484222325ULL;
    uint64_t steps_ = 0;
    FailureKind failure_ = FailureKind::none;
    std::string description_;
    // The digests that compare() has seen.
    std::map<std::pair<Index, bool>, uint64_t> digests_;
    std::deque<std::string> lines_;
};

}  // namespace assent::sim
