// The node's side of the arbiter protocol (rules R12 and R13). An arbiter stores no entries, only
// its last vote and the newest in-sync set. A majority of the arbiters acts as one additional
// voter. This class sends requests to the arbiters and passes their responses to the relevant
// components. The arbiter's side is in core/arbiters/arbiter_record.h.
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include <functional>
#include <map>
#include <string>
#include <vector>

#include "consensus/core/arbiters/arbiter_record.h"
#include "consensus/core/arbiters/arbiter_sessions.h"
#include "consensus/core/arbiters/bid_tracker.h"
#include "consensus/core/components.h"
#include "consensus/core/event.h"
#include "consensus/core/quorum.h"
#include "consensus/core/reason.h"
#include "consensus/core/types.h"

namespace assent::core {

class ArbiterClient {
  public:
    // Selects arbiters by their ID.
    using ArbiterFilter = std::function<bool(ArbiterId)>;

    explicit ArbiterClient(const Components& components);

    // Returns the state of the communication with each arbiter.
    const ArbiterSessions& sessions() const { return sessions_; }
    // Returns the session of the arbiter `id`, or null if that arbiter is not connected.
    const ArbiterSession* find_connected(ArbiterId id) const {
        return sessions_.find_connected(id);
    }
    // Returns whether a majority of the arbiters is connected. This is true if there are none.
    bool is_majority_connected() const;
    // Like is_majority_connected(), but counts only arbiters that could grant a request now.
    bool is_majority_working() const;
    // Returns whether the arbiter `id` is connected and its record is less than `max_age_us` old.
    bool has_recent_record(ArbiterId id, int64_t max_age_us) const;
    // Returns whether the arbiter `id` waits for a master to verify its record, and this node can
    // do so by sending its in-sync set (rule R23).
    bool can_verify(ArbiterId id) const;
    // Returns whether too many arbiters are waiting after a start to support an election.
    bool is_majority_waiting() const;
    // Returns whether this node connects to `address` only in order to retire that arbiter.
    bool is_being_retired(const std::string& address) const { return retiring_.contains(address); }
    // Returns the state of this node's bid (rule R21).
    const BidTracker& bids() const { return bids_; }
    // Returns the arbiters listed in the configuration file.
    const event::ArbitersConfigured& configured() const { return configured_; }
    // Returns when set_configured() was last called, or 0 if it has not been called yet.
    int64_t configured_at_us() const { return configured_at_us_; }
    // Returns false if this ledger contains the epoch of `set`, but that epoch starts with a
    // different EPOCH entry. In that case the set may have confirmed entries that are missing from
    // this ledger (rule R16).
    bool is_consistent_with_ledger(const InSyncSet& set) const;
    // Returns whether an arbiter with `record` would vote for this node in the next epoch, assuming
    // that `supporters` vote for it too.
    bool is_vote_expected(const ArbiterRecord& record,
                          const std::vector<VoterId>& supporters) const;
    // Returns a reason that lists the voters of the newest in-sync set reported by any arbiter.
    // The reason is empty if there is no such set or too few arbiters are connected. Requires
    // log_.has_arbiters().
    Reason describe_newest_set() const;

    // Records the arbiters listed in the configuration file.
    void set_configured(const event::ArbitersConfigured& configured);
    // Tells the caller which arbiters to connect to, if that has changed. These are the arbiters in
    // the configuration file and those in the newest CONFIG entry.
    void update_addresses();
    // Handles the establishment or loss of a connection to an arbiter.
    void handle_connection_change(const event::ArbiterConnection& change);
    // Handles an arbiter's response.
    void handle_response(const event::ArbiterResponse& response);

    // Sends `request` to each connected arbiter in the newest CONFIG entry that `filter` selects.
    // Identical requests are rate-limited, so this may be called repeatedly.
    // `is_overdue` exempts the request from rule R21.
    void send_request(const ArbiterRequest& request, const ArbiterFilter& filter,
                      bool is_overdue = false);
    // Bids for `voter_ids` at the arbiters that `filter` selects. Returns true once
    // a majority has approved the bid, which also proves that this node has received their messages
    // since it began to bid (rule R21). Call it repeatedly.
    bool poll_bid(const std::vector<VoterId>& voter_ids, const ArbiterFilter& filter);
    // Has the packet loss measured if a node has just become silent, so that the result is known by
    // the time of a bid (rule R26).
    void maybe_measure_loss();
    // Ends the bid, so that the next one needs new responses.
    void end_bid() { bids_.end_bid(); }
    // Like end_bid(), and also forgets how long the arbiters have been refusing.
    void stop_bidding();
    // Requests the record of each arbiter whose last response is at least `max_age_us` old.
    void refresh_records(int64_t max_age_us);
    // Requests a vote in the current epoch from each arbiter that is not in `received_votes`.
    // `electors` are the voters that have voted for this node, and `last_epoch` is the epoch of
    // this node's last entry when they did so.
    void request_votes(const std::vector<VoterId>& electors, Epoch last_epoch,
                       const std::map<ArbiterId, ArbiterRecord>& received_votes);
    // Refreshes the arbiters' records, and returns whether recent records show that `supporters`
    // and the arbiters together would elect this node.
    // If the election `is_due`, the arbiters must also have approved a bid.
    bool poll_election_support(const std::vector<VoterId>& supporters, bool is_due);
    // After a forced recovery, asks the arbiters to stop supporting the old cluster permanently.
    // Otherwise a single surviving node could use their votes to keep that cluster running
    // (rule R9).
    void retire_ancestor_cluster();
    // Tells the arbiters that the newest configuration has replaced to refuse every node that is
    // reverted to an earlier one (rule R24). Call it periodically on the master.
    void retire_replaced_arbiters();
    // Requests the record of each arbiter that has not trusted its record so far (rule R23).
    void poll_waiting_arbiters();
    // Discards the arbiters' records, because they describe a cluster that has been replaced.
    void forget_records() { sessions_.forget_records(); }

  private:
    // Sends `request` to the arbiter at `address`. The request applies to `cluster`, or to this
    // node's cluster if `cluster` is zero.
    void send_to(const std::string& address, const ArbiterRequest& request,
                 const ClusterId& cluster, bool is_overdue = false);
    // Returns whether this node is master, and its quorum has responded since `session` connected,
    // or whether this node has the only ledger that is left.
    bool has_proved_quorum_to(const ArbiterSession& session) const;
    // Returns the addresses in the configuration file and in the newest CONFIG entry.
    std::set<std::string> list_current_addresses() const;
    // Handles the response to a request from retire_ancestor_cluster().
    void handle_retirement_response(const event::ArbiterResponse& response,
                                    const ClusterId& cluster);
    // Logs the response of the arbiter `id` to a vote request, and records the vote if it is
    // granted.
    void handle_vote_response(ArbiterId id, const event::ArbiterResponse& response);

    // Components that this class reads but does not modify.
    const Options& options_;
    const Context& context_;
    const Log& log_;
    const HardState& hard_state_;
    const ProgressTracker& progress_;
    const PeerTable& peers_;
    // Components that this class modifies.
    UpdateBuilder& update_;
    Election& election_;
    Heartbeats& heartbeats_;
    InSyncTracker& in_sync_;
    LedgerTrust& trust_;
    MasterState& master_state_;
    StaleFlags& stale_;

    // These fields are documented at their accessors.
    ArbiterSessions sessions_;
    BidTracker bids_;
    event::ArbitersConfigured configured_;
    int64_t configured_at_us_ = 0;
    // Whether `configured_` or `retiring_` has changed since the last call of update_addresses().
    bool has_new_configuration_ = false;
    // The newest CONFIG entry at the last call of update_addresses().
    EntryPtr last_config_entry_;
    // The earliest time for the next measurement of the packet loss.
    int64_t next_measurement_us_ = 0;
    // The replaced arbiters that have not acknowledged their retirement, the CONFIG entry that
    // removed them, and the time at which this node stops trying.
    std::set<std::string> retiring_;
    EntryPtr retiring_config_;
    int64_t retiring_until_us_ = 0;
};

}  // namespace assent::core
