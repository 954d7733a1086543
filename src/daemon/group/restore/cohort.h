// Every node's part in a restore (rule R22 in doc/internals/protocol.md). The cohort reports
// the node's state, stops writes and retires the node's cluster on request, and announces the
// restore to nodes that were offline. It owns the node's retirement record. Not thread-safe.
#pragma once

#include <functional>
#include <optional>
#include <string>

#include "consensus/core/replica.h"
#include "daemon/group/ports.h"
#include "daemon/group/restore/messages.h"

namespace assent::restore {

// The facts about a restore on which the quorum device's vote depends (rule R31).
struct Involvement {
    // The coordinator of the restore in which this node takes part, or 0.
    NodeId coordinator;
    // The node has left the old cluster, and has not joined the new one.
    bool awaits_successor = false;
    // The ring in which a coordinator currently stands in for the master, or empty.
    RingId granted_ring;
};

class Cohort {
  public:
    struct Options {
        std::string group;
        NodeId node;
        // The record that was last passed to ports::Ledger.
        pb::RetirementRecord record;
        // Returns the holders in the application's applied state, or nothing if that state is
        // invalid or the application is absent.
        std::function<std::optional<pb::LeaseHolders>()> list_holders;
    };

    // `replica` and the objects to which `ports` refers must outlive the cohort.
    Cohort(Options options, const Replica& replica, const Ports& ports);

    NodeId node() const { return options_.node; }
    const pb::RetirementRecord& record() const { return record_; }
    // Returns whether this node must ignore messages and application state of `cluster`.
    bool is_retired(const ClusterId& cluster) const { return contains(record_.retired(), cluster); }
    // Returns whether a retirement has begun. The group must then handle no further requests and no
    // messages from other nodes, and must apply its confirmed entries without delay.
    bool is_retiring() const { return retirement_.has_value(); }
    // Returns whether the ledger belongs to the cluster of the latest restore or continues it.
    bool has_joined_successor() const;
    // Returns whether this node must propose no write other than the renewal of a kv lease.
    bool are_writes_stopped() const { return stop_ || lacks_voters(); }
    // Returns no reason unless are_writes_stopped().
    Reason explain_stopped_writes() const;
    // Returns `availability`, but without the ability to write if are_writes_stopped().
    WriteAvailability apply_stopped_writes(WriteAvailability availability) const;
    pb::RestoreReport make_report() const;
    Involvement involvement() const;
    bool is_in_ring(NodeId node) const { return replica_.is_in_ring(node); }

    // Sends `message` to another node's group. The message may be lost.
    void send(NodeId to, const pb::RestoreMessage& message) const;
    // Handles any message other than a report. `from` may be this node for a retirement.
    void handle_message(NodeId from, const pb::RestoreMessage& message);
    // Announces the latest restore to `nodes`, at most once per second.
    void announce_successor(const std::vector<NodeId>& nodes);
    // Records that this node, as the coordinator, has proved that the old cluster has ended.
    void record_final_election() { has_won_final_election_ = true; }
    // Lets the quorum devices of `nodes` vote while this node stands in for the master. Must be
    // called periodically.
    void grant_device_votes(const std::vector<NodeId>& nodes);
    // Starts or extends a stop of writes, which `coordinator` has requested.
    void stop_writes(NodeId coordinator);
    // Resumes writes when that is due. `voting_nodes` counts the nodelist, or is 0 if unknown.
    void tick(size_t voting_nodes);
    // Records that the ledger may have a write at `index`, other than the renewal of a kv lease.
    void record_write(Index index) { last_write_index_ = std::max(last_write_index_, index); }
    // Records that this node has become the master of `epoch`.
    void record_mastership(Epoch epoch) { last_master_epoch_ = epoch; }
    // Must be called whenever the application reports applied entries, before any reply is sent.
    void handle_applied();
    // Requires is_retiring(). If the application has caught up or has run out of time, calls
    // ports::Ledger::retire() and returns true. The group must then stop at once.
    bool try_finish_retirement();

  private:
    struct Retirement {
        NodeId coordinator;
        pb::Succession succession;
        int64_t deadline_us = 0;
    };

    struct Stop {
        NodeId coordinator;
        int64_t start_us = 0;
        int64_t expiry_us = 0;
    };

    bool lacks_voters() const {
        return record_.min_voters() > 1 && replica_.cluster() == to_id(record_.successor());
    }
    bool is_only_possible_master() const;
    pb::LedgerSummary summarize_ledger() const;
    Index find_max_confirmed_index() const;
    bool is_in_lineage(const ClusterId& cluster) const;
    void begin_retirement(NodeId coordinator, const pb::Succession& succession);
    void handle_announcement(NodeId from, const pb::Succession& succession);

    const Options options_;
    const Replica& replica_;
    const Ports ports_;
    pb::RetirementRecord record_;
    std::optional<Retirement> retirement_;
    std::optional<Stop> stop_;
    // The kinds of the entries that were found on disk are unknown.
    Index last_write_index_ = replica_.last().index;
    Epoch last_master_epoch_;
    int64_t next_announcement_us_ = 0;
    bool has_won_final_election_ = false;
    // The latest DeviceGrant from a coordinator.
    RingId granted_ring_;
    int64_t grant_expiry_us_ = 0;
};

}  // namespace assent::restore
