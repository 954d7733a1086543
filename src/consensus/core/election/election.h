// Elects the master, and detects its loss (rules R1 and R2).
//
// Voting works as in Raft (Raft paper, sections 5.2 and 5.4.1): a node casts one durable vote per
// epoch, and only for a candidate whose ledger is at least as up to date as its own. The choice of
// candidate differs. While no master is known, all nodes exchange STATUS messages, and a node
// starts an election only if those reports show that it can win, which serves the same purpose as
// Pre-Vote (Ongaro's thesis, section 9.6). The best-ranked node starts immediately, and the others
// wait for a randomized delay.
//
// Rule numbers refer to doc/internals/protocol.md.
#pragma once

#include <map>
#include <optional>
#include <vector>

#include "consensus/core/arbiters/arbiter_record.h"
#include "consensus/core/components.h"
#include "consensus/core/election/vote_tally.h"
#include "consensus/core/log_line.h"
#include "consensus/core/message.h"
#include "consensus/core/types.h"
#include "consensus/core/update.h"
#include "consensus/core/view.h"

namespace assent::core {

class Election {
  public:
    // What another node has reported about itself in the current round of STATUS messages.
    struct Report {
        Header header;
        Status status;
        int64_t received_us = 0;
    };

    explicit Election(const Components& components);

    // Returns this node's role.
    Role role() const;
    // Returns whether this node is campaigning.
    bool is_candidate() const { return campaign_.has_value(); }
    // Returns the report of `node`, or null if it has sent none in the current round.
    const Report* find_report(NodeId node) const;
    // Returns whether every other node in the view has sent a report in the current round.
    bool has_reports_from_all_online_nodes() const;
    // Returns the highest epoch that this node, a reporting node or an arbiter has entered.
    Epoch highest_known_epoch() const;
    // Returns an estimate of how long it takes to obtain a vote, based on this node's disk. The
    // voter must sync its vote, and may first have to wait for another sync.
    int64_t vote_duration_us() const;
    // Returns the election timeout after `failures` consecutive failures. The timeout grows with
    // each failure, so that voters with slow disks eventually have enough time to respond.
    int64_t election_timeout_us(uint32_t failures) const;
    // Returns when the next election timer is due, or kNever.
    int64_t next_deadline_us() const;

    // Stores a STATUS message as the sender's report for the current round.
    void record_report(const Header& header, const Status& status);
    // Discards the reports that are older than `max_age_us`.
    void expire_reports(int64_t max_age_us);
    // Discards all reports.
    void clear_reports() { reports_.clear(); }
    // Steps down or abandons the campaign if `status` shows that a peer has a higher ballot.
    void yield_to_higher_ballot(const Header& header, const Status& status);

    // Decides whether this node starts an election now, later or not at all. Call it whenever one
    // of the inputs to that decision may have changed.
    void schedule_election();
    // Makes the next call of schedule_election() skip the delay for this node's rank.
    void skip_rank_delay();
    // Prevents this node from starting an election for at least `delay_us`, so that other nodes can
    // start one first.
    void postpone_election(int64_t delay_us);
    // Discards all reports and the scheduled election, because corosync's view has changed.
    void restart_round();
    // Sends the vote request again, if this node is campaigning.
    void resend_vote_request();
    // Like resend_vote_request(), but also expects votes from nodes that have not reported yet.
    void resend_vote_request_to_new_view();
    // Becomes master if this node is campaigning and has enough votes. Otherwise sends any vote
    // requests that are due.
    void advance_campaign();
    // Gives up the roles and the epochs that LedgerTrust no longer permits.
    void enforce(const Verdict& verdict);
    // Retries and expires deferred vote requests, and abandons a campaign that has timed out.
    void check_vote_timeouts();
    // Forgets the master if it has timed out or left the view.
    void check_master_timeout();

    // Grants or refuses a vote, or defers the request while this node must not vote.
    void handle_vote_request(const Header& header, const VoteRequest& request);
    // Processes the deferred vote requests again, unless this node still must not vote.
    void retry_vote_requests();
    // Records a response to this node's vote request.
    void handle_vote(const Header& header, const Vote& vote);
    // Records a vote from the arbiter `id` in the ballot's epoch, if this node is campaigning.
    void record_arbiter_vote(ArbiterId id, const ArbiterRecord& record);
    // Abandons the campaign if an arbiter's response shows that this node cannot win.
    void handle_arbiter_response(const ArbiterRecord& record, bool is_granted);
    // Forgets a master that has stepped down.
    void handle_step_down(const Header& header, const StepDown& step_down);
    // Like handle_step_down(), and starts an election immediately if this node is the successor.
    void handle_transfer(const Header& header, const Transfer& transfer);

    // Enters `epoch`, the epoch of a received replication message, and ends any campaign. Returns
    // false if the message must be ignored.
    bool enter_epoch(const Header& header, Epoch epoch);
    // Like enter_epoch(), and also recognizes the sender as master and restarts its timeout.
    bool follow_master(const Header& header, Epoch epoch);
    // Moves to a higher `epoch` and gives up the current role. `voted_for` is 0 if this node casts
    // no vote. `cause` is logged if this node was master.
    void raise_ballot(Epoch epoch, NodeId voted_for, const LogText& cause);
    // Stops following the master, logs `cause`, and starts a new round of reports.
    void forget_master(const LogText& cause);
    // Returns to the follower role and starts a new round of reports. Called by Mastership.
    void handle_mastership_ended();

  private:
    // The state of this node's attempt to become master of the ballot's epoch.
    struct Campaign {
        explicit Campaign(const VoterId& candidate) : tally(candidate) {}

        VoteTally tally;
        // When the campaign is abandoned.
        int64_t deadline_us = 0;
        // The time after which the candidate asks the arbiters for their votes if it still needs
        // them.
        int64_t arbiter_request_at_us = 0;
        // Whether the previous master chose this node as its successor.
        bool is_handover = false;
        // Whether the vote request has been sent.
        bool has_sent_request = false;
        // Whether votes may still arrive from nodes that have not had a chance to send a report.
        bool expects_unreported_votes = false;
        // Whether every voter had sent a report and none had a more recent ledger than this node.
        bool has_most_recent_ledger = false;
    };
    // A vote request that arrived while this node was not allowed to vote.
    struct DeferredRequest {
        Header header;
        VoteRequest request;
        int64_t expires_us;
    };

    // Returns whether this node is a follower that is allowed to become a candidate.
    bool is_eligible() const;
    // Returns whether a voter may be silent merely because it is syncing its ballot.
    bool are_votes_slow() const;
    // Returns whether the ledger of `voter` is known to end at or before `last`. For another node,
    // this requires a report.
    bool ledger_ends_at_or_before(const Voter& voter, const Position& last) const;
    // Returns whether the reporting voters could elect a candidate whose ledger ends at `last`.
    bool is_electable(const Position& last) const;
    // Returns whether `voter` is this node, or is in the view and has reported having no master.
    bool is_seeking_master(const Voter& voter) const;
    // Returns whether every voter has a report and none has a more recent ledger than this node.
    bool has_most_recent_ledger() const;
    // Returns whether the campaign can still be won with the voters that have not denied their
    // vote.
    bool can_still_win() const;
    // Returns how many nodes should start an election before this node does.
    size_t compute_rank() const;
    // Returns the earliest time at which to campaign with only `supporters` and the arbiters.
    int64_t arbiter_election_time_us(const std::vector<VoterId>& supporters) const;

    // Enters a new epoch as a candidate, and votes for this node.
    void start_election(bool is_handover, const LogText& cause);
    // Makes this node master after it has won the election.
    void become_master();
    // Ends the campaign, logs `cause`, and waits for a short random time before the next one.
    void abandon_campaign(const LogText& cause);
    // Abandons the campaign and backs off if it can no longer be won.
    void abandon_campaign_if_lost();
    // Records a refused vote.
    void handle_refusal(const Header& header, const Vote& vote);
    // Updates a node's report with the ballot and last entry from its vote or vote request, so that
    // the next campaign uses a higher epoch. Returns the updated report.
    Report& update_report(const Header& header, Epoch ballot, const Position& last);
    // Counts a failed election and returns the backoff delay, which is `base_us` doubled once for
    // each earlier failure.
    int64_t increase_backoff_us(int64_t base_us);
    // Decides on a vote request and sends the response.
    void respond_to_vote_request(const Header& header, const VoteRequest& request);
    // Votes for the sender of `request` in a new epoch.
    void cast_vote(const Header& header, const VoteRequest& request);
    // Handles the resignation of the master of `epoch`. Returns false if the message is stale.
    bool accept_resignation(const Header& header, Epoch epoch, const LogText& cause);
    // Forgets the master and everything that was learned from it.
    void reset_follower_state();

    // Components that this class reads but does not modify.
    const Options& options_;
    const Log& log_;
    const Durability& durability_;
    const OutcomeTracker& outcomes_;
    const Suitability& suitability_;
    const ClusterView& view_;
    const Reconfiguration& reconfiguration_;
    const VoterHealth& voter_health_;
    const Departure& departure_;
    // Components that this class modifies.
    Context& context_;
    UpdateBuilder& update_;
    Outbox& outbox_;
    HardState& hard_state_;
    Follower& follower_;
    Mastership& mastership_;
    PeerTable& peers_;
    Bootstrap& bootstrap_;
    ArbiterClient& arbiters_;
    LedgerTrust& trust_;
    StatusSender& status_sender_;
    MasterState& master_state_;
    StaleFlags& stale_;

    // The reports of the current round, by sender.
    std::map<NodeId, Report> reports_;
    // The current campaign, if this node is a candidate.
    std::optional<Campaign> campaign_;
    // When this node will start an election, or kNever.
    int64_t election_at_us_ = kNever;
    // The time before which this node must not start an election.
    int64_t postponed_until_us_ = 0;
    // When this node first found that it cannot win without the arbiters, or 0 if that is not the
    // case.
    int64_t minority_since_us_ = 0;
    // The number of elections that have failed since a master was last known.
    uint32_t failed_election_count_ = 0;
    // The latest master that has stepped down, and its epoch. Both are needed, because an epoch can
    // have two masters after a rollback (rule R16).
    NodeId resigned_master_;
    Epoch resigned_epoch_;
    // The newest deferred vote request of each candidate.
    std::map<NodeId, DeferredRequest> deferred_requests_;
};

}  // namespace assent::core
