// Checks that no confirmed write is lost (invariant I11).
//
// The oracle keeps a tree of all entries that any node has appended, so it continues to work when
// the histories fork. Inside the contract, a confirmed history that lacks a confirmed write always
// fails the run. Outside it, the loss must fall under an Exception, and must be reported. The
// oracle decides this from the injected faults and from the messages that hosts have received,
// never from what a node has noticed.
#pragma once

#include <array>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <unordered_map>
#include <vector>

#include "consensus/core/replica.h"

namespace assent::sim {

class Node;
class World;

// The causes for which a run outside the contract may lose a confirmed write.
enum class Exception : uint8_t {
    // Every disk that had the write was wiped, damaged or reverted.
    no_intact_copy,
    // A host lost data, and the hosts that knew better stayed unreachable for its whole wait.
    node_wait_expired,
    arbiter_wait_expired,
    // A node was reverted to a time before the other voters joined, and reached none of them.
    unknown_voters,
    resumed_with_memory,
    accepted_by_operator,
    count
};
constexpr size_t kExceptions = size_t(Exception::count);
const char* name(Exception exception);

// For each exception, a number of runs or of writes.
using ExceptionCounts = std::array<uint64_t, kExceptions>;

class DurabilityOracle {
  public:
    explicit DurabilityOracle(World& world) : world_(world) {}

    // Returns the digest of the last entry that is durable on the node's disk.
    uint64_t durable_end(NodeId n) const;
    // Returns whether the node's disk has the last confirmed entry.
    bool has_all_confirmed_entries(NodeId n) const {
        return history_.empty() || is_in_history(history_.back(), durable_end(n));
    }
    // Returns whether a fault has erased data, and some disk has no entry from after that fault.
    bool has_unrepaired_loss() const { return bool(disk_loss_us_); }
    bool has_injected_loss() const { return has_injected_loss_; }
    // Returns the exception under which the cluster may now contradict its own past, if any. There
    // is none inside the contract.
    std::optional<Exception> find_exception() const;
    // Returns the number of confirmed writes that are missing from the surviving history.
    ExceptionCounts count_lost_writes() const;

    // The ordinary events of a node.
    void on_start(Node& node);
    void on_status(Node& receiver, const Header& header, const Status& status);
    // Records that a message has told the node about a confirmed entry.
    void on_evidence(NodeId n, const EntryId& confirmed);
    void on_step(Node& node, const Update& update);
    void on_sync(NodeId n, const Persist& unit);
    // Records that the node is about to move its ledger to a quarantine directory.
    void on_quarantine(Node& node);

    // Records that a fault has shortened the node's ledger to the entry with the digest `end`, or
    // has replaced the ledger if `is_new_voter` is set. Call it before the disk changes.
    void on_disk_loss(NodeId n, uint64_t end, bool is_new_voter);
    // Records that a running machine was rolled back together with its memory.
    void on_memory_rollback(NodeId n);
    // Records that an arbiter's disk was reverted to its state at `copied_us`.
    void on_arbiter_revert(size_t arbiter, int64_t copied_us);
    // Records that an arbiter that has run for `uptime_us` has granted a vote or a set.
    void on_arbiter_grant(size_t arbiter, int64_t uptime_us);
    void on_loss_accepted();
    // Ends all checks, because an operator replaces the cluster.
    void stop() { is_stopped_ = true; }
    bool is_stopped() const { return is_stopped_; }

    // Checks, once all nodes agree, that `master` has every write that is not excused, and that no
    // confirmed entry was quarantined without a record of the loss.
    void check_final_history(const Node& master);

  private:
    using Digest = uint64_t;
    struct Link {
        EntryPtr entry;
        Digest parent = 0;
        int64_t created_us = 0;
        // The EPOCH entry of the master that decided the entry.
        Digest deciding_epoch = 0;
        // The EPOCH entry of the last master that was elected while no disk had the entry, or 0.
        Digest election_without_copy = 0;
        // When a node first delivered the entry, or -1, and whether it was cancelled then.
        int64_t delivered_us = -1;
        bool is_cancelled = false;
        // Some history has a CANCEL for the entry.
        bool has_cancel = false;
        // For a CANCEL of a confirmed write: no disk had an acceptance when it was proposed. That
        // cannot be determined later, because an accepted index also passes cancelled writes.
        bool follows_lost_acceptances = false;
        // The exception under which several histories continue from this entry.
        std::optional<Exception> fork{};
    };
    struct Host {
        Digest end = 0;
        bool is_voter = false;
        // The last confirmed write that the node has delivered. A crash may make the node forget
        // that confirmation, but an exit that it has chosen itself must not.
        Digest known_write = 0;
        bool has_exited = false;
        // The nodes from which the current process has received a STATUS.
        std::set<NodeId> reporters;
        // The last epoch in which the node can have voted before it knew of a rollback.
        Epoch last_unchecked_epoch;
        // The node's clock at its start, and at the last STATUS of each peer that mentioned it.
        int64_t started_us = 0;
        std::map<NodeId, int64_t> heard_us;
        // The confirmed entries that other hosts have reported to the running process.
        std::map<Digest, EntryId> evidence;
        // Set from a fault until the node has caught up: the entry to which the ledger was
        // shortened, the ballot before the fault, and the time of the fault.
        std::optional<Digest> shortened_to;
        Epoch forgotten_ballot;
        int64_t fault_us = 0;
    };
    // An action of a host that could not know what it had forgotten.
    struct BlindAction {
        Exception exception;
        int64_t at_us = 0;
        // Writes that one of these ledgers contains, or that were confirmed before `kept_until_us`,
        // are not affected.
        std::vector<Digest> known_ends{};
        int64_t kept_until_us = -1;
    };

    // Returns the digest of the entry at `index` in the history that ends with `end`, or 0.
    Digest find_ancestor(Digest end, Index index) const;
    bool is_in_history(Digest entry, Digest end) const;
    bool is_confirmed_write(Digest entry) const;
    // Returns whether a voter's intact disk has the entry, and its acceptance if that is required.
    bool has_intact_copy(Digest entry, bool needs_acceptance) const;
    // Returns whether the history that ends with `end` certainly has the entry and its outcome.
    bool is_unaffected(Digest entry, Digest end) const;
    bool is_recorded_as_lost(const EntryId& entry) const;
    bool was_confirmation_erased(Digest entry, Digest rival) const;
    std::optional<Exception> find_excuse(Digest write, bool was_cancelled) const;

    void record_entries(Node& node, const Persist& unit);
    void record_writes_without_copy(Digest epoch_entry);
    void record_loss(NodeId master, const Entry& entry);
    void record_delivery(NodeId n, const DecidedEntry& decided);
    void switch_history(NodeId n, Digest end);
    void record_lost_write(NodeId n, Digest write, std::optional<Exception> exception);
    void check_evidence_is_heeded(Node& master, Digest end);
    void check_vote_after_rollback(Node& node, const OutgoingMessage& out);
    void record_promise(Node& node);
    void add_blind_action(uint64_t actor, BlindAction action);
    void end_repaired_faults();

    World& world_;
    bool is_stopped_ = false;
    std::unordered_map<Digest, Link> links_;
    // The history that was confirmed last, starting at index 1.
    std::vector<Digest> history_;
    // The CANCEL that took effect last, or 0.
    Digest last_cancel_ = 0;
    std::map<NodeId, Host> hosts_;
    // The time to which each reverted arbiter was reverted, and the time of that fault.
    std::map<size_t, std::pair<int64_t, int64_t>> reverted_arbiters_;
    // The distinct blind actions of each actor since all nodes last agreed.
    std::multimap<uint64_t, BlindAction> blind_actions_;
    // A fault has erased data since all nodes last agreed, and when the last such fault occurred.
    std::optional<int64_t> disk_loss_us_;
    // A fault has erased data at any time in this run.
    bool has_injected_loss_ = false;
    // A fault has erased a ballot that no other voter had reached.
    bool has_lost_only_ballot_ = false;
    // The confirmed writes that some node has removed from its ledger without a fault.
    std::set<Digest> discarded_;
    std::map<Digest, Exception> lost_writes_;
    std::vector<EntryId> recorded_losses_;
    // The last confirmed entry of each quarantined ledger.
    std::vector<EntryId> quarantined_;
    // The node that was resumed with its memory and could decide without its peers.
    NodeId resumed_node_;
    int64_t next_review_us_ = 0;
};

}  // namespace assent::sim
