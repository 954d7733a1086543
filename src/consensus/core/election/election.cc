#include "consensus/core/election/election.h"

#include <algorithm>
#include <tuple>
#include <utility>

#include "consensus/core/arbiters/arbiter_client.h"
#include "consensus/core/assert.h"
#include "consensus/core/context.h"
#include "consensus/core/election/departure.h"
#include "consensus/core/election/master_state.h"
#include "consensus/core/election/mastership.h"
#include "consensus/core/election/suitability.h"
#include "consensus/core/membership/bootstrap.h"
#include "consensus/core/membership/cluster_view.h"
#include "consensus/core/membership/peer_table.h"
#include "consensus/core/membership/reconfiguration.h"
#include "consensus/core/membership/voter_sets.h"
#include "consensus/core/options.h"
#include "consensus/core/outbox.h"
#include "consensus/core/quorum.h"
#include "consensus/core/replication/follower.h"
#include "consensus/core/replication/outcome_tracker.h"
#include "consensus/core/status/stale_flags.h"
#include "consensus/core/status/status_sender.h"
#include "consensus/core/status/voter_health.h"
#include "consensus/core/storage/durability.h"
#include "consensus/core/storage/hard_state.h"
#include "consensus/core/storage/log.h"
#include "consensus/core/trust/ledger_trust.h"
#include "consensus/core/update_builder.h"

namespace assent::core {

namespace {

// The minimum delay per rank before a node starts an election. A random delay of up to the same
// length is added, so that split votes are rare (Raft paper, section 5.2).
constexpr int64_t kRankDelayUs = 60'000;

}  // namespace

Election::Election(const Components& components)
    : options_(components.options), log_(components.log), durability_(components.durability),
      outcomes_(components.outcomes), suitability_(components.suitability), view_(components.view),
      reconfiguration_(components.reconfiguration), voter_health_(components.voter_health),
      departure_(components.departure), context_(components.context), update_(components.update),
      outbox_(components.outbox), hard_state_(components.hard_state),
      follower_(components.follower), mastership_(components.mastership), peers_(components.peers),
      bootstrap_(components.bootstrap), arbiters_(components.arbiters), trust_(components.trust),
      status_sender_(components.status_sender), master_state_(components.master_state),
      stale_(components.stale) {}

// The current master

Role Election::role() const {
    if (master_state_.is_master()) return Role::master;
    return campaign_ ? Role::candidate : Role::follower;
}

bool Election::enter_epoch(const Header& header, Epoch epoch) {
    // By entering its current epoch, this node promised not to support any earlier master.
    // Otherwise that master could confirm entries that its successor does not have (rule R1; Raft
    // paper, section 5.1).
    if (epoch < hard_state_.ballot()) {
        peers_.count_dropped_message();
        return false;
    }
    if (!bootstrap_.join_cluster_of(header)) return false;
    if (epoch > hard_state_.ballot()) {
        raise_ballot(epoch, NodeId(), {"{:node} is in epoch {}", header.from, epoch});
    }
    campaign_.reset();
    return true;
}

bool Election::follow_master(const Header& header, Epoch epoch) {
    ASSENT_PRECONDITION(header.from != options_.node);
    if (!enter_epoch(header, epoch)) {
        // A STATUS tells a deposed master about the higher ballot.
        if (epoch < hard_state_.ballot()) stale_.invalidate_status();
        return false;
    }
    // A delayed message from a master that has stepped down is valid, but it does not show that the
    // master is still active.
    if (resigned_master_ == header.from && resigned_epoch_ == epoch) return true;
    // An epoch can have two masters only if voters have been rolled back (rule R16).
    if (master_state_.master() && master_state_.master() != header.from) {
        update_.log("ALARM: nodes {} and {} are both acting as master of epoch {}",
                    master_state_.master(), header.from, epoch);
        return false;
    }
    if (!master_state_.master()) {
        update_.log("following master {} of epoch {}", header.from, epoch);
        failed_election_count_ = 0;
        master_state_.set_master(header.from);
        arbiters_.stop_bidding();
    }
    master_state_.record_master_contact();
    election_at_us_ = kNever;
    return true;
}

void Election::raise_ballot(Epoch epoch, NodeId voted_for, const LogText& cause) {
    ASSENT_ASSERT(epoch > hard_state_.ballot());
    if (master_state_.is_master()) {
        mastership_.end(cause);
    } else {
        reset_follower_state();
    }
    hard_state_.set_ballot(epoch, voted_for);
    // Votes and heartbeat responses that are still queued belong to an earlier epoch (rule R1).
    outbox_.discard_promises();
    campaign_.reset();
    election_at_us_ = kNever;
}

void Election::enforce(const Verdict& verdict) {
    if (verdict.voids_votes || verdict.must_resign) campaign_.reset();
    if (verdict.voids_votes) {
        outbox_.discard_promises();
        mastership_.revoke_unstored_epoch();
    }
    if (verdict.must_resign && master_state_.is_master()) mastership_.step_down(verdict.cause);
    if (verdict.min_ballot > hard_state_.ballot())
        raise_ballot(verdict.min_ballot, NodeId(), verdict.cause);
}

void Election::reset_follower_state() {
    master_state_.set_master(NodeId());
    follower_.begin_epoch();
    trust_.begin_epoch();
}

void Election::handle_mastership_ended() {
    ASSENT_PRECONDITION(!master_state_.is_master());
    reset_follower_state();
    reports_.clear();
    status_sender_.start_round();
}

void Election::forget_master(const LogText& cause) {
    ASSENT_PRECONDITION(!master_state_.is_master());
    if (master_state_.master()) update_.log("no master: {}", cause);
    master_state_.set_master(NodeId());
    restart_round();
    status_sender_.start_round();
}

void Election::check_master_timeout() {
    if (!master_state_.master() || master_state_.has_live_master()) return;
    const NodeId master = master_state_.master();
    if (!view_.contains(master)) return forget_master({"master {} left the view", master});
    const int64_t silence_us = context_.elapsed_us(master_state_.last_master_contact_us());
    forget_master({"no message from master {} for {} ms", master, silence_us / 1000});
}

bool Election::accept_resignation(const Header& header, Epoch epoch, const LogText& cause) {
    if (epoch != hard_state_.ballot() ||
        (master_state_.master() && master_state_.master() != header.from))
        return false;
    resigned_master_ = header.from;
    resigned_epoch_ = epoch;
    forget_master(cause);
    return true;
}

void Election::handle_step_down(const Header& header, const StepDown& step_down) {
    const LogText cause{"{:node} stepped down in epoch {}", header.from, step_down.epoch};
    accept_resignation(header, step_down.epoch, cause);
}

void Election::handle_transfer(const Header& header, const Transfer& transfer) {
    const LogText cause{"{:node} handed epoch {} over to {:node}", header.from, transfer.epoch,
                        transfer.target};
    if (!accept_resignation(header, transfer.epoch, cause)) return;
    if (transfer.target != options_.node) {
        postpone_election(options_.master_timeout_us / 2);
    } else if (is_eligible() && !trust_.is_check_pending()) {
        start_election(/*is_handover=*/true, {"{:node} handed over mastership", header.from});
    }
}

// Reports

const Election::Report* Election::find_report(NodeId node) const {
    const auto found = reports_.find(node);
    return found == reports_.end() ? nullptr : &found->second;
}

bool Election::has_reports_from_all_online_nodes() const {
    return std::all_of(view_.online_nodes().begin(), view_.online_nodes().end(),
                       [this](NodeId node) {
                           return node == options_.node || reports_.contains(node);
                       });
}

void Election::record_report(const Header& header, const Status& status) {
    reports_[header.from] = {header, status, context_.now_us()};
}

Election::Report& Election::update_report(const Header& header, Epoch ballot,
                                          const Position& last) {
    Report& report = reports_[header.from];
    report.header = header;
    report.received_us = context_.now_us();
    report.status.ballot = ballot;
    report.status.last = last;
    return report;
}

void Election::expire_reports(int64_t max_age_us) {
    std::erase_if(reports_, [&](const auto& node_and_report) {
        return context_.elapsed_us(node_and_report.second.received_us) > max_age_us;
    });
}

void Election::restart_round() {
    reports_.clear();
    election_at_us_ = kNever;
}

void Election::yield_to_higher_ballot(const Header& header, const Status& status) {
    if (status.ballot <= hard_state_.ballot() || !view_.is_online_peer(header)) return;
    if (master_state_.is_master()) {
        // The sender ignores all messages from this epoch (rule R1), so it can rejoin only in a
        // higher epoch. Stepping down clears the reports, so the sender's report is recorded again;
        // it is needed to choose the new epoch.
        mastership_.step_down_for_reelection(
            {"{:node} has reached epoch {}, which is higher than epoch {}", header.from,
             status.ballot, hard_state_.ballot()});
        record_report(header, status);
    } else if (campaign_) {
        abandon_campaign({"{:node} is ahead", header.from});
    }
}

Epoch Election::highest_known_epoch() const {
    Epoch highest = hard_state_.ballot();
    for (const auto& [node, report] : reports_) highest = std::max(highest, report.status.ballot);
    for (const auto& [address, session] : arbiters_.sessions().all()) {
        highest = std::max({highest, session.record.ballot, session.record.in_sync.epoch});
    }
    return highest;
}

// Deciding when to start an election

void Election::schedule_election() {
    if (!context_.is_started() || master_state_.has_live_master() || !is_eligible() ||
        trust_.is_check_pending()) {
        election_at_us_ = kNever;
        minority_since_us_ = 0;
        return;
    }
    // A candidate that cannot win would only disrupt the campaign of a node with a better ledger.
    if (!is_electable(log_.last())) {
        election_at_us_ = kNever;
        return;
    }

    // Predict which voters would vote for this node. A rolled-back voter does so only if all
    // voters are present (rule R15).
    const Config& config = log_.config();
    const bool all_present = holds_for_all_voters(config, [this](const Voter& voter) {
        return is_seeking_master(voter);
    });
    const auto is_supporter = [&](const Voter& voter) {
        if (!is_seeking_master(voter) || trust_.is_missing_entries_of({voter.node, voter.ledger}))
            return false;
        if (voter.node != options_.node && reports_.at(voter.node).status.is_silent) return false;
        return all_present || voter.node == options_.node ||
               !reports_.at(voter.node).status.rolled_back;
    };
    int64_t earliest_us = std::max(context_.now_us(), postponed_until_us_);

    const bool has_majority = is_majority(config, is_supporter);
    if (has_majority) {
        minority_since_us_ = 0;
        arbiters_.stop_bidding();
    } else {
        if (!minority_since_us_) minority_since_us_ = context_.now_us();
        const std::vector<VoterId> supporters = select_voters(config, is_supporter);
        earliest_us = std::max(earliest_us, arbiter_election_time_us(supporters));
        if (voter_health_.is_alone_without_snapshot(supporters) ||
            !arbiters_.poll_election_support(supporters, earliest_us <= context_.now_us())) {
            election_at_us_ = kNever;
            return;
        }
    }

    const size_t rank = compute_rank();
    if (rank == 0) {
        election_at_us_ = earliest_us;
    } else if (election_at_us_ == kNever) {
        const int64_t delay_us = std::max(kRankDelayUs, vote_duration_us());
        election_at_us_ =
            earliest_us + int64_t(rank) * (delay_us + context_.draw_delay_us(delay_us));
    } else {
        election_at_us_ = std::max(election_at_us_, earliest_us);
    }
    if (election_at_us_ > context_.now_us()) return;

    start_election(/*is_handover=*/false,
                   {"rank {} among the reachable nodes, last entry {}{}", rank + 1, log_.last(),
                    has_majority ? "" : ", using the arbiters"});
    if (!has_majority) campaign_->arbiter_request_at_us = context_.now_us();
}

bool Election::is_eligible() const {
    if (departure_.is_leaving()) return false;
    const bool has_cluster =
        hard_state_.cluster() && hard_state_.cluster() == log_.config().cluster;
    if (!has_cluster || !view_.has_quorum() || !view_.contains(options_.node)) return false;
    if (role() != Role::follower || !trust_.can_campaign()) return false;
    return reconfiguration_.is_current_or_previous_voter();
}

bool Election::is_seeking_master(const Voter& voter) const {
    if (voter.node == options_.node) return voter.ledger == hard_state_.ledger_id();
    const Report* report = find_report(voter.node);
    return report && report->header.ledger == voter.ledger && !report->status.master &&
           view_.contains(voter.node);
}

bool Election::ledger_ends_at_or_before(const Voter& voter, const Position& last) const {
    if (voter.node == options_.node)
        return voter.ledger == hard_state_.ledger_id() && log_.last() <= last;
    const Report* report = find_report(voter.node);
    return report && report->header.ledger == voter.ledger && report->status.last <= last;
}

bool Election::is_electable(const Position& last) const {
    return can_reach_quorum(log_.config(), [&](const Voter& voter) {
        return ledger_ends_at_or_before(voter, last);
    });
}

bool Election::has_most_recent_ledger() const {
    return holds_for_all_voters(log_.config(), [this](const Voter& voter) {
        const bool is_present = voter.node == options_.node || view_.contains(voter.node);
        return is_present && ledger_ends_at_or_before(voter, log_.last());
    });
}

size_t Election::compute_rank() const {
    // Nodes that can win and have a responsive application rank first. Ties are broken by the more
    // recent ledger, then the better suitability score, and then the lower node ID.
    const auto sort_key = [this](NodeId node, const Status& status) {
        const bool is_viable = can_accept_writes(status.application) && is_electable(status.last) &&
                               !status.missing && !status.is_silent;
        return std::make_tuple(is_viable, status.last, suitability_.score(node, status));
    };
    const auto own_key = sort_key(options_.node, status_sender_.make_status());
    size_t rank = 0;
    for (const auto& [node, report] : reports_) {
        if (report.status.master || !find_voter(log_.config(), node, report.header.ledger))
            continue;
        const auto key = sort_key(node, report.status);
        if (key > own_key || (key == own_key && node < options_.node)) ++rank;
    }
    // A voter that has not reported may be syncing its ballot for a campaign of its own.
    if (are_votes_slow()) {
        const std::vector<Voter>& voters = log_.config().voters;
        rank += std::count_if(voters.begin(), voters.end(), [this](const Voter& voter) {
            return voter.node != options_.node && view_.contains(voter.node) &&
                   !reports_.contains(voter.node);
        });
    }
    return rank;
}

// In a partition, both sides may reach the arbiters, and the side that asks first wins. The delays
// favor the larger side (rule R12).
int64_t Election::arbiter_election_time_us(const std::vector<VoterId>& supporters) const {
    constexpr int64_t kReportWaitUs = 100'000;
    const bool has_half_of_votes =
        holds_for_all_voter_sets(log_.config(), [&](const VoterSet& voter_set) {
            return 2 * voter_set.count_votes(is_one_of(supporters)) >=
                   voter_set.count_votes([](const Voter&) { return true; });
        });
    int64_t time_us = minority_since_us_;
    if (!has_half_of_votes) time_us += options_.master_timeout_us;
    if (!has_reports_from_all_online_nodes()) time_us += kReportWaitUs;
    return time_us;
}

int64_t Election::vote_duration_us() const {
    // The cap keeps a single long stall from delaying all later elections.
    return std::min(2 * durability_.peak_sync_us(), 4 * options_.master_timeout_us);
}

bool Election::are_votes_slow() const { return vote_duration_us() > kRankDelayUs; }

int64_t Election::election_timeout_us(uint32_t failures) const {
    constexpr uint32_t kMaxDoublings = 4;
    const int64_t base_us = std::max(options_.master_timeout_us, 2 * vote_duration_us());
    return std::min(base_us << std::min(failures, kMaxDoublings),
                    options_.master_timeout_us << kMaxDoublings);
}

int64_t Election::increase_backoff_us(int64_t base_us) {
    constexpr uint32_t kMaxDoublings = 6;
    const uint32_t doublings = std::min(failed_election_count_, kMaxDoublings);
    ++failed_election_count_;
    return base_us << doublings;
}

void Election::skip_rank_delay() { election_at_us_ = context_.now_us(); }

void Election::postpone_election(int64_t delay_us) {
    // Wait at least as long as a vote takes. Otherwise, on slow disks, each campaign would preempt
    // the previous one and none would complete.
    postponed_until_us_ = context_.now_us() + std::max(delay_us, vote_duration_us());
}

int64_t Election::next_deadline_us() const {
    const int64_t now_us = context_.now_us();
    int64_t deadline_us = election_at_us_;
    if (campaign_) {
        deadline_us = std::min(deadline_us, campaign_->deadline_us);
        if (!campaign_->has_sent_request && hard_state_.is_durable())
            deadline_us = std::min(deadline_us, now_us);
        if (log_.has_arbiters() && now_us < campaign_->arbiter_request_at_us)
            deadline_us = std::min(deadline_us, campaign_->arbiter_request_at_us);
    }
    const int64_t rollback_check_deadline_us = trust_.check_deadline_us();
    if (now_us < rollback_check_deadline_us)
        deadline_us = std::min(deadline_us, rollback_check_deadline_us);
    for (const auto& [node, deferred] : deferred_requests_)
        deadline_us = std::min({deadline_us, rollback_check_deadline_us, deferred.expires_us});
    return deadline_us;
}

// The candidate

void Election::start_election(bool is_handover, const LogText& cause) {
    ASSENT_PRECONDITION(is_eligible());
    Campaign campaign(hard_state_.self());
    campaign.has_most_recent_ledger = has_most_recent_ledger();
    campaign.is_handover = campaign.expects_unreported_votes = is_handover;
    campaign.arbiter_request_at_us = context_.now_us() + 2 * kRankDelayUs;
    const int64_t timeout_us = election_timeout_us(failed_election_count_);
    campaign.deadline_us = context_.now_us() + timeout_us + context_.draw_delay_us(timeout_us / 2);

    raise_ballot(next(highest_known_epoch()), options_.node, cause);
    campaign_ = std::move(campaign);
    arbiters_.end_bid();
    update_.log_debug("starting an election for epoch {}: {}", hard_state_.ballot(), cause);
}

void Election::advance_campaign() {
    if (!campaign_) return;
    // Neither count nor request votes until this node's own vote is durable. Otherwise it could
    // crash, forget the campaign, and vote a second time in the same epoch (rule R1).
    if (!hard_state_.is_durable()) return;
    if (!campaign_->has_sent_request) {
        campaign_->has_sent_request = true;
        VoteRequest request{hard_state_.ballot(), log_.last(), campaign_->is_handover, nullptr,
                            trust_.make_outline()};
        // The first CONFIG lets nodes that have no cluster ID yet see that they are voters.
        if (log_.last_index() && log_.epoch_at(Index(1)) == Epoch(0))
            request.first_config = log_.first_config();
        outbox_.broadcast(std::move(request));
    }
    const VoteTally& tally = campaign_->tally;
    if (tally.has_won(log_.config())) {
        become_master();
    } else if (context_.now_us() >= campaign_->arbiter_request_at_us &&
               tally.can_win_with_arbiters(log_.config())) {
        const auto has_voted = [&tally](const Voter& voter) { return tally.has_vote_from(voter); };
        arbiters_.request_votes(select_voters(log_.config(), has_voted), log_.last().epoch,
                                tally.arbiter_votes());
    }
}

void Election::become_master() {
    ASSENT_PRECONDITION(campaign_ && campaign_->tally.has_won(log_.config()));
    const VoteTally tally = std::move(campaign_->tally);
    campaign_.reset();
    deferred_requests_.clear();
    failed_election_count_ = 0;
    master_state_.set_master(options_.node);
    const auto has_voted = [&tally](const Voter& voter) { return tally.has_vote_from(voter); };
    mastership_.begin(select_voters(log_.config(), has_voted), tally.arbiter_votes());
}

void Election::resend_vote_request() {
    if (campaign_) campaign_->has_sent_request = false;
}

void Election::resend_vote_request_to_new_view() {
    resend_vote_request();
    if (campaign_) campaign_->expects_unreported_votes = true;
}

void Election::handle_vote(const Header& header, const Vote& vote) {
    if (!campaign_ || vote.epoch != hard_state_.ballot()) return;
    if (!vote.granted) {
        handle_refusal(header, vote);
        return;
    }
    // A rolled-back node votes only after checking the candidate against all voters, but it may
    // have forgotten who the voters are. The candidate therefore repeats that check (rule R15).
    const bool is_trusted = !vote.rolled_back || campaign_->has_most_recent_ledger;
    if (!is_trusted)
        update_.log(
            "the vote of {:node} does not count: its ledger was rolled back, and not all nodes are "
            "present",
            header.from);
    // After a rollback, even a more recent ledger may be missing some of the voter's confirmed
    // entries (rule R16).
    const bool has_same_history = trust_.verify_voter_history(header, vote.confirmed);
    if (is_trusted && has_same_history && find_voter(log_.config(), header.from, header.ledger)) {
        campaign_->tally.add_vote({header.from, header.ledger});
    }
    advance_campaign();
}

void Election::handle_refusal(const Header& header, const Vote& vote) {
    ASSENT_PRECONDITION(campaign_ && vote.epoch == hard_state_.ballot());
    update_.log("{:node} denied its vote: it is at epoch {}, and its last entry is {}", header.from,
                vote.ballot, vote.last);
    if (!view_.is_online_peer(header)) return;
    Report& report = update_report(header, vote.ballot, vote.last);
    report.status.rolled_back = vote.rolled_back;
    campaign_->tally.add_refusal({header.from, header.ledger});
    if (vote.ballot > hard_state_.ballot()) {
        abandon_campaign({"{:node} is ahead", header.from});
    } else {
        abandon_campaign_if_lost();
    }
}

void Election::record_arbiter_vote(ArbiterId id, const ArbiterRecord& record) {
    if (campaign_ && arbiters_.is_consistent_with_ledger(record.in_sync))
        campaign_->tally.add_arbiter_vote(id, record);
}

void Election::handle_arbiter_response(const ArbiterRecord& record, bool is_granted) {
    ASSENT_PRECONDITION(!master_state_.is_master());
    if (!campaign_) return;
    if (record.min_vote_epoch() > hard_state_.ballot()) {
        // The arbiter has moved to a higher epoch, so the next campaign must use a higher one too.
        campaign_.reset();
        postpone_election(context_.draw_delay_us(kArbiterRetryUs));
    } else if (!is_granted) {
        abandon_campaign_if_lost();
    }
}

bool Election::can_still_win() const {
    ASSENT_PRECONDITION(campaign_);
    const auto may_vote = [this](const Voter& voter) {
        if (voter.node == options_.node) return true;
        const bool may_respond = reports_.contains(voter.node) ||
                                 campaign_->expects_unreported_votes || are_votes_slow();
        return may_respond && !campaign_->tally.has_refusal_from(voter);
    };
    const auto arbiter_may_vote = [this](ArbiterId id) {
        const ArbiterSession* session = arbiters_.find_connected(id);
        if (!session) return false;
        const ArbiterRecord& record = session->record;
        const bool is_vote_available =
            record.ballot < hard_state_.ballot() || record.voted_for == hard_state_.self();
        return is_vote_available && record.min_vote_epoch() <= hard_state_.ballot() &&
               arbiters_.is_consistent_with_ledger(record.in_sync);
    };
    return is_election_quorum(log_.config(), may_vote, arbiter_may_vote);
}

void Election::abandon_campaign_if_lost() {
    constexpr int64_t kRefusalBackoffUs = 120'000;
    if (can_still_win()) return;
    abandon_campaign({"too many nodes denied their vote"});
    // The same voters would probably refuse again, so let other candidates go first.
    postpone_election(context_.draw_delay_us(increase_backoff_us(kRefusalBackoffUs)));
}

// A campaign that cannot be won is abandoned before it times out. This node may be the only one
// that can win an election, and if it waited, other candidates would repeatedly preempt it.
void Election::abandon_campaign(const LogText& cause) {
    ASSENT_PRECONDITION(campaign_);
    update_.log("cannot be elected in epoch {}: {}", hard_state_.ballot(), cause);
    campaign_.reset();
    postponed_until_us_ = context_.now_us() + context_.draw_delay_us(2 * kRankDelayUs);
    status_sender_.start_round();
}

void Election::check_vote_timeouts() {
    retry_vote_requests();
    std::erase_if(deferred_requests_, [this](const auto& node_and_request) {
        return context_.now_us() >= node_and_request.second.expires_us;
    });
    advance_campaign();
    if (campaign_ && context_.now_us() >= campaign_->deadline_us) {
        ++failed_election_count_;
        reports_.clear();
        abandon_campaign({"timed out waiting for votes"});
    }
}

// The voter

void Election::handle_vote_request(const Header& header, const VoteRequest& request) {
    // A new vote must wait until peers have had the chance to report that this node was rolled back
    // (rule R15).
    if (request.epoch > hard_state_.ballot() && trust_.is_check_pending()) {
        deferred_requests_[header.from] = {header, request,
                                           context_.now_us() + options_.master_timeout_us};
        return;
    }
    respond_to_vote_request(header, request);
}

static bool has_arbiters_and_third_node(const Config& config) {
    return (config.arbitration || config.outgoing_arbitration) &&
           config.voters.size() + config.outgoing.size() > 2;
}

void Election::respond_to_vote_request(const Header& header, const VoteRequest& request) {
    const NodeId candidate = header.from;
    Vote vote{request.epoch,
              /*granted=*/false,
              hard_state_.ballot(),
              log_.last(),
              hard_state_.is_rolled_back(),
              log_.position_at(outcomes_.confirm_index())};
    // A repeated request receives the same vote. The ledgers are compared again, because the
    // candidate may have restarted with another disk.
    const bool is_repeated = request.epoch == hard_state_.ballot() &&
                             hard_state_.voted_for() == candidate &&
                             (master_state_.master() == candidate || request.last >= log_.last());
    if (is_repeated) {
        vote.granted = true;
    } else if (request.epoch <= hard_state_.ballot()) {
        // One vote per epoch ensures one master per epoch (rule R2; Raft paper, section 5.2).
        update_.log("vote for {:node} denied: epoch {} is not higher than this node's epoch {}",
                    candidate, request.epoch, hard_state_.ballot());
    } else if (request.last < log_.last()) {
        // Every stored entry is on a quorum, so refusing candidates with an older ledger ensures
        // that the winner has all stored entries (rule R2; Raft paper, section 5.4.1).
        update_.log(
            "vote for {:node} denied: its last entry {} is older than the local last entry {}",
            candidate, request.last, log_.last());
        if (campaign_ && view_.is_online_peer(header)) {
            // The other candidate has a higher epoch, so this node must campaign again in an even
            // higher one.
            update_report(header, request.epoch, request.last);
            abandon_campaign({"{:node} is a candidate for epoch {}", candidate, request.epoch});
        }
    } else if (header.ring.sequence < view_.ring().sequence &&
               has_arbiters_and_third_node(log_.config())) {
        // As master, the candidate could send entries to a third node that has left the ring. That
        // node could then win the arbiters while this ring keeps corosync's quorum (rule R31).
        update_.log("vote for {:node} denied: it has not seen the current ring", candidate);
    } else if (const LogText objection = trust_.find_objection(request)) {
        update_.log("vote for {:node} denied: {}", candidate, objection);
    } else {
        cast_vote(header, request);
        vote.granted = true;
        vote.ballot = request.epoch;
    }
    // The vote must be durable before it is sent (rule R1). It is addressed to the candidate,
    // because another candidate of the same epoch would count a broadcast vote as its own.
    outbox_.send(candidate, vote, hard_state_.required_persist());
}

void Election::cast_vote(const Header& header, const VoteRequest& request) {
    ASSENT_PRECONDITION(request.last >= log_.last());
    // A new node joins the candidate's cluster if the first CONFIG names it as a voter (rule R9).
    const bool is_new_node = !hard_state_.cluster() && !log_.last_index();
    const Config* first_config =
        request.first_config ? request.first_config->config.get() : nullptr;
    if (is_new_node && first_config &&
        find_voter(*first_config, options_.node, hard_state_.ledger_id())) {
        hard_state_.set_cluster(header.cluster);
    }
    raise_ballot(request.epoch, header.from,
                 {"{:node} is a candidate for epoch {}", header.from, request.epoch});
    // Give the candidate time to win before this node starts a competing election. The election
    // counts as failed until a master emerges, so the delay doubles with each vote and eventually
    // becomes long enough even for a slow candidate.
    postpone_election(increase_backoff_us(options_.master_timeout_us / 4));
    update_.log_debug(
        "voted for {:node} in epoch {}: its last entry {} is at least as recent as the local last "
        "entry {}",
        header.from, request.epoch, request.last, log_.last());
}

void Election::retry_vote_requests() {
    if (trust_.is_check_pending()) return;
    const auto requests = std::exchange(deferred_requests_, {});
    for (const auto& [node, deferred] : requests) {
        if (context_.now_us() < deferred.expires_us && view_.contains(node))
            handle_vote_request(deferred.header, deferred.request);
    }
}

}  // namespace assent::core
