// The protocol state machine of one group on one node. It turns each Event into an Update and does
// not use I/O, clocks, threads or logging itself. It is not thread-safe. Rules (R1, ...) refer to
// doc/internals/protocol.md.
#pragma once

#include "common/status/status.h"
#include "consensus/core/arbiters/node_report.h"
#include "consensus/core/event.h"
#include "consensus/core/options.h"
#include "consensus/core/quorum.h"
#include "consensus/core/recovered_ledger.h"
#include "consensus/core/update.h"
#include "consensus/core/view.h"

namespace assent {

class Replica {
  public:
    Replica(const Options& options, RecoveredLedger&& recovered);
    ~Replica();
    Replica(const Replica&) = delete;
    Replica& operator=(const Replica&) = delete;

    // Processes one event and returns the actions that the caller must perform. `now_us` is a
    // monotonic clock, which only drives the timers. `wall_ms` is the wall clock in milliseconds
    // since 1970. It only raises fencing numbers (rule R19), and may be 0 unless needs_wall_clock()
    // is true, except for event::Recover.
    Update step(int64_t now_us, Event&& event, int64_t wall_ms = 0);

    bool needs_wall_clock() const;
    // Returns the state of the empty ledger that replaces this one after ExitKind::rejoin.
    NodeState make_rejoin_state() const;

    ReplicaView view() const;
    // Sets the fields of a new status that the core knows, except those of the availability. This
    // function and the next are expensive.
    void fill_status(status::Status& out) const;
    // Unlike availability(), this function does not use the result of an earlier step.
    WriteAvailability evaluate_availability() const;
    bool is_master() const;
    // Returns whether this node waits for a successor after event::Leave.
    bool is_delaying_stop() const;
    // Returns whether writes are queued for the proposal that the next event::Flush triggers.
    bool has_queued_writes() const;
    // Returns the current master, or 0 if none is known.
    NodeId master() const;
    Index confirmed() const;
    // Returns the highest confirm index that this node has seen. The local ledger might not have
    // reached it yet.
    Index highest_known_confirmed() const;
    Index applied() const;
    Position last() const;
    // Returns the last synced index, whether or not the entry matches the current master.
    Index durable() const;
    // Returns the last index that is durable and matches the ledger of the current epoch's master.
    Index matched() const;
    // Returns the last index that the local application has accepted, which may not be durable yet.
    Index accepted() const;
    // Returns the last index that is both durable here and known to be stored on a quorum.
    Index stored() const;
    uint64_t last_fencing_number() const;
    // Returns the known HISTORY and SKIP entries of this ledger, oldest first.
    const std::vector<EntryPtr>& directives() const;
    // Returns whether an event::Flush would announce a new confirm index to the followers.
    bool has_pending_announcement() const;
    // Returns the highest protocol version that `node` supports, or 0 if that is unknown.
    uint32_t protocol_version(NodeId node) const;
    // Returns the highest application version in the stamp of a confirmed, delivered write.
    uint32_t max_stamped_version() const;
    // Returns the last MEMBERS entry that has been delivered, or null if there is none.
    const EntryPtr& delivered_members() const;
    // Returns the first entry that the application must not receive yet, because a SKIP entry for
    // it is not stored or has not been fetched (rule R20). Returns 0 if there is no such entry.
    Index first_withheld_index() const;
    const Config& config() const;
    // Returns the known CONFIG entries of this ledger, oldest first.
    const std::vector<EntryPtr>& configs() const;
    // Returns the current quorum rule. The result is valid until the next step().
    QuorumRule quorum_rule() const;
    const std::vector<NodeId>& online_nodes() const;
    RingId ring() const;
    // Returns whether corosync runs on `node`, with or without assentd.
    bool is_in_ring(NodeId node) const;
    // Returns whether `node` is no voter, and corosync's nodelist is known and lacks it.
    bool is_unlisted(NodeId node) const;
    // Returns whether every voter has reported at least this application version since this process
    // started, and no other node of the nodelist has reported a lower one. A future change of the
    // store format must wait for this.
    bool all_voters_support(uint32_t version) const;
    // Returns whether there is a master to which a quorum has responded in the current ring.
    bool has_established_master() const;
    ClusterId cluster() const;
    // Returns how far entries have been delivered. All decided entries up to `confirm` have been
    // delivered, and every local CANCEL entry that cancelled one of them is at or below `stored`.
    // To replay earlier entries for an application, pass {confirm, last index of the ledger} to
    // DecidedEntryReader::announce().
    DecidedIndexes delivered() const;
    // Returns the position of the entry at `index`, or nothing if its epoch is not known.
    std::optional<Position> position_at(Index index) const;
    // Returns the digest of the first entry of `epoch`, or 0 if it is unknown.
    uint64_t epoch_digest(Epoch epoch) const;
    // Returns the entry at `index` if it is still in memory, or null.
    EntryPtr entry(Index index) const;
    // Returns the availability that the last step computed. This is cheap.
    const WriteAvailability& availability() const;
    // Returns whether the group can currently confirm a write that may use the disk reserve, such
    // as the renewal of a lease.
    bool can_accept_renewals() const;
    bool is_application_healthy() const;
    // Returns whether another node in the view reports a healthy application.
    bool has_healthy_peer_application() const;
    // Returns this group's part of the node's report to the arbiters (rule R21).
    GroupReadiness readiness() const;
    // Returns the nodes that are in sync and run the application, in ascending order. If no node in
    // sync runs it, returns all of them. The result is empty if no in-sync set is known.
    std::vector<NodeId> list_serving_nodes() const;
    const ClientTable& clients() const;

  private:
    class Impl;
    std::unique_ptr<Impl> impl_;
};

}  // namespace assent
