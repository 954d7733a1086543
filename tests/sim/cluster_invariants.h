// The protocol invariants that only a simulation can check, because they involve all nodes.
#pragma once

#include <algorithm>
#include <map>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "consensus/core/invariants.h"
#include "consensus/core/quorum.h"

namespace assent {

// Checks the invariants that involve all replicas of a simulated cluster. The caller reports every
// step and every disk sync. The checker keeps its own copy of each ledger, which includes compacted
// entries. Methods that return a string return a description of the first violation, or an empty
// string.
class ClusterInvariants {
  public:
    // Replaces the known state of the node's ledger with what recovery found on disk.
    std::string on_restart(NodeId node, Incarnation incarnation, const NodeState& state,
                           const std::vector<EntryPtr>& entries, Index accepted_index);
    // Records that the node's disk was rolled back, so its next start may find less than it
    // acknowledged.
    void on_rollback(NodeId node);
    // Records, after on_restart(), that the node's process was resumed from a snapshot of its
    // memory. If it was master then, it continues its epoch and may use positions a second time.
    void on_resume(NodeId node);
    // Records a forced recovery on `node`, which has all decided entries and gets a new cluster ID.
    // The votes and acknowledgements of all other nodes no longer apply.
    void on_forced_recovery(NodeId node);
    // Records that `unit` is durable. Call it before the replica receives event::Persisted.
    std::string on_sync(NodeId node, const Persist& unit);
    // Records that an arbiter has durably stored `record`.
    void on_arbiter_sync(ArbiterId id, const ArbiterRecord& record);
    std::string on_step(NodeId node, const ReplicaView& before, const ReplicaView& after,
                        const Update& update);
    // Checks a decided entry that the node's application receives.
    std::string on_apply(NodeId node, const DecidedEntry& decided_entry);

    // Returns the highest index that any master has confirmed.
    Index decided() const { return Index(decided_.size()); }
    // Returns the highest index on which a decided outcome depends. It can exceed decided(),
    // because a CANCEL entry takes effect before it is decided itself.
    Index highest_required_index() const { return std::max(decided(), last_cancel_); }
    // Returns the decided entry at `index`, which must be between 1 and decided().
    const EntryPtr& decided(Index index) const { return decided_[index.value - 1]; }
    std::vector<EntryPtr> decided_prefix(Index index) const {
        return {decided_.begin(),
                decided_.begin() + std::ptrdiff_t(std::min(index, decided()).value)};
    }
    // Returns whether the decided entry at `index` was cancelled.
    bool is_cancelled(Index index) const { return cancelled_.count(index) != 0; }
    // Returns every voter set that may still be used: those of the newest decided CONFIG entry and
    // of later CONFIG entries in any ledger.
    std::vector<std::vector<Voter>> voter_sets() const;
    // Returns the newest decided configuration, or null.
    const Config* config() const { return config_ ? config_->config.get() : nullptr; }
    Index config_index() const { return config_ ? config_->index : Index(); }
    // Returns the index of a client's confirmed write, or 0.
    Index find_confirmed_write(const ClientId& client, uint64_t sequence) const;

  private:
    struct Ledger {
        // All entries, starting at index 1.
        std::vector<EntryPtr> entries;
        // The CONFIG entries among `entries`.
        std::vector<EntryPtr> configs;
        // Maps each cancelled index to the index of its CANCEL entry.
        std::map<Index, Index> cancels;
        NodeState state;
        Index accepted_index;
        Index last() const { return Index(entries.size()); }
        const Entry* at(Index i) const;
        void apply(const Persist& unit, const std::vector<EntryPtr>& decided);
        void index_entry(const EntryPtr& entry);
    };
    struct NodeRecord {
        Incarnation incarnation;
        // The ledger after all Persist requests that the replica has issued.
        Ledger requested;
        // The ledger after all Persist requests that have been synced.
        Ledger durable;
        // The epoch in which the node is currently master, or 0.
        Epoch master_epoch;
        // For each incarnation, the highest indexes that it acknowledged in its latest epoch.
        std::map<Incarnation, Ack> acked;
    };
    struct Master {
        NodeId node;
        Incarnation incarnation;
        // The epoch may have two different entries at one position, because its master was resumed
        // with its memory, or because `is_forgotten` was set.
        bool may_reuse_positions = false;
        // The master was rolled back before another node learned of its epoch, so the epoch has
        // decided nothing and may get a second master.
        bool is_forgotten = false;
    };
    struct KnownEntry {
        EntryPtr entry;
        // The epoch of the preceding entry.
        Epoch previous;
    };

    void check_master(NodeId node, const ReplicaView& after);
    void check_election(NodeId node, const ReplicaView& after);
    void check_counted_acks(NodeId node, const ReplicaView& after);
    void check_announcement(const ReplicaView& after, const DecidedIndexes& pair);
    void record_vote(NodeId node, const NodeState& state);
    void record_persist(NodeId node, const Persist& unit);
    void check_compaction_point(NodeId node, const CompactionPoint& compaction_point);
    bool creates_cluster(const Entry& entry) const;
    void check_log_matching(NodeId node, const EntryPtr& entry, const Ledger& ledger);
    void record_decisions(NodeId node, Epoch epoch, Index last_index, Index stored);
    void record_decision(NodeId node, Epoch epoch, const EntryPtr& entry, Index stored);
    void note_write(const Entry& entry);
    void note_cancel(const Entry& entry);
    void check_outcome(NodeId node, const DecidedEntry& decided_entry);
    void check_acked_by_quorum(NodeId node, Epoch epoch, const Entry& entry);
    bool has_acked(const Voter& voter, const Entry& entry) const;
    std::string describe_in_sync_set() const;
    bool in_sync_set_has_acked(Epoch epoch, const VoterSet& voter_set, const Entry& entry) const;
    void check_message(NodeId node, const ReplicaView& after, const OutgoingMessage& out);
    void check_ack(NodeId node, const Ack& ack);
    void record_violation(const char* rule, const std::string& detail);
    std::string take_violation();

    std::map<NodeId, NodeRecord> node_records_;
    // The earlier contents of ledgers that were wiped or rolled back.
    std::map<LedgerId, std::vector<Ledger>> lost_ledgers_;
    std::set<NodeId> rolled_back_nodes_;
    std::map<Epoch, Master> masters_;
    // For each epoch and voter, the candidate that received a durable vote. A vote stays valid even
    // if the disk is wiped later.
    std::map<Epoch, std::map<std::pair<NodeId, LedgerId>, NodeId>> votes_;
    std::map<Epoch, std::map<ArbiterId, NodeId>> arbiter_votes_;
    // Each in-sync set, with the arbiters that have recorded it.
    std::map<std::pair<Epoch, uint64_t>, std::pair<InSyncSet, std::set<ArbiterId>>> in_sync_;
    // The first cluster ID that became durable, or the ID that a forced recovery created.
    ClusterId cluster_;
    // The node that performed the last forced recovery.
    NodeId recovering_node_;
    std::map<Position, KnownEntry> known_entries_;
    std::vector<EntryPtr> decided_;
    // The newest decided CONFIG entry.
    EntryPtr config_;
    // For each decided entry, the epoch of the master that confirmed it.
    std::vector<Epoch> decided_in_;
    std::map<std::pair<ClientId, uint64_t>, Index> writes_;
    std::map<std::pair<ClientId, uint64_t>, Index> cancelled_writes_;
    // Maps each cancelled index to the index of its CANCEL entry.
    std::map<Index, Index> cancelled_;
    // The highest index of a CANCEL entry in `cancelled_`.
    Index last_cancel_;
    std::string violation_;
};

}  // namespace assent
