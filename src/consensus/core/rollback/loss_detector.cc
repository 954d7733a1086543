#include "consensus/core/rollback/loss_detector.h"

#include <algorithm>

#include "consensus/core/context.h"
#include "consensus/core/digest.h"
#include "consensus/core/election/election.h"
#include "consensus/core/election/master_state.h"
#include "consensus/core/election/mastership.h"
#include "consensus/core/fencing_number.h"
#include "consensus/core/membership/cluster_view.h"
#include "consensus/core/membership/peer_table.h"
#include "consensus/core/membership/voter_sets.h"
#include "consensus/core/options.h"
#include "consensus/core/quorum.h"
#include "consensus/core/replication/outcome_tracker.h"
#include "consensus/core/replication/proposer.h"
#include "consensus/core/status/availability_monitor.h"
#include "consensus/core/status/stale_flags.h"
#include "consensus/core/storage/durability.h"
#include "consensus/core/storage/hard_state.h"
#include "consensus/core/storage/log.h"
#include "consensus/core/update_builder.h"

namespace assent::core {

LossDetector::LossDetector(const Components& components)
    : options_(components.options), log_(components.log), durability_(components.durability),
      outcomes_(components.outcomes), view_(components.view), peers_(components.peers),
      master_state_(components.master_state), availability_(components.availability),
      context_(components.context), update_(components.update), hard_state_(components.hard_state),
      election_(components.election), mastership_(components.mastership),
      proposer_(components.proposer), stale_(components.stale) {}

// Describing this ledger

EntryId LossDetector::find_last_write(Index index) const {
    const std::vector<EpochRun>& runs = log_.runs();
    for (auto run = runs.rbegin(); run != runs.rend(); ++run) {
        if (run->first < index) return {log_.position_at(index), run->digest};
        if (run->first == index) index = prior(index);
    }
    return {};
}

EntryId LossDetector::confirmed() const {
    return find_last_write(std::max(outcomes_.confirm_index(), witnessed_.position.index));
}

bool LossDetector::contains(const EntryId& entry) const {
    if (entry.position.index > log_.last_index()) return false;
    // The oldest run has no digest if it stands for a snapshot or for merged epochs (rule R11).
    // Nothing is known about the entries in it.
    const std::vector<EpochRun>& runs = log_.runs();
    if (!runs.front().digest && (runs.size() == 1 || entry.position.index < runs[1].first))
        return entry.position.epoch <= runs.front().epoch;
    const EpochRun* run = log_.find_run(entry.position.epoch);
    return run && digests_agree(run->digest, entry.epoch_digest) && log_.contains(entry.position);
}

bool LossDetector::is_recorded_as_lost(const EntryId& entry) const {
    return std::ranges::any_of(log_.directives(), [&entry](const EntryPtr& directive) {
        return directive->loss && is_at_or_before(entry, directive->loss->last);
    });
}

LedgerOutline LossDetector::make_outline_with_losses(Index last_loss) const {
    const std::vector<EpochRun>& runs = log_.runs();
    const auto first_run = runs.end() - std::ptrdiff_t(std::min(runs.size(), kMaxOutlineRuns));
    LedgerOutline outline{log_.last(), {first_run, runs.end()}, {}};
    const std::vector<EntryPtr>& directives = log_.directives();
    for (auto it = directives.rbegin();
         it != directives.rend() && outline.lost.size() < kMaxOutlineLosses; ++it) {
        if ((*it)->loss && (*it)->index <= last_loss) outline.lost.push_back((*it)->loss->last);
    }
    return outline;
}

LedgerOutline LossDetector::make_stored_outline() const {
    return make_outline_with_losses(outcomes_.stored_index());
}

LedgerOutline LossDetector::make_outline() const {
    LedgerOutline outline = make_outline_with_losses(log_.last_index());
    for (const Evidence& evidence : evidence_) {
        if (is_given_up(evidence)) outline.lost.insert(outline.lost.begin(), evidence.entry);
    }
    if (outline.lost.size() > kMaxOutlineLosses) outline.lost.resize(kMaxOutlineLosses);
    return outline;
}

std::vector<Loss> LossDetector::list_unacknowledged_losses() const {
    std::vector<Loss> losses;
    for (const EntryPtr& directive : log_.directives()) {
        if (directive->loss) {
            losses.push_back(*directive->loss);
        } else if (directive->kind == EntryKind::loss) {
            losses.clear();
        }
    }
    return losses;
}

// Collecting evidence

void LossDetector::start() { add_evidence({.entry = hard_state_.state().known_confirmed}); }

void LossDetector::handle_status(const Header& header, const Status& status) {
    if (!hard_state_.cluster() || header.cluster != hard_state_.cluster()) return;
    add_evidence({.entry = status.confirmed,
                  .holder = header.from,
                  .is_forked = has_forked_from(status),
                  .outranks_this_node = is_outranked_by(header.from, status)});
    add_evidence({.entry = status.missing});
    // The entries that another history has given up must be quarantined here, and not truncated.
    for (const EntryId& lost : status.outline.lost) {
        if (contains(lost)) add_evidence({.entry = lost});
    }
    if (master_state_.is_master() && status.master == options_.node)
        add_evidence({.entry = status.disputed, .holder = header.from, .is_disputed = true});
}

void LossDetector::handle_arbiter_record(const ArbiterRecord& record, bool is_in_config) {
    add_evidence({.entry = record.confirmed, .outranks_this_node = !is_in_config});
}

bool LossDetector::has_forked_from(const Status& status) const {
    return status.confirmed && !contains(status.confirmed) && status.outline.lacks(confirmed());
}

bool LossDetector::is_outranked_by(NodeId node, const Status& status) const {
    const Config& config = log_.config();
    return std::ranges::binary_search(status.voters, options_.node) &&
           std::ranges::binary_search(status.voters, node) && !find_by_node(config.voters, node) &&
           !find_by_node(config.outgoing, node);
}

void LossDetector::add_evidence(Evidence evidence) {
    if (!evidence.entry) return;
    const auto known = std::ranges::find_if(evidence_, [&](const Evidence& other) {
        return is_at_or_before(other.entry, evidence.entry) ||
               is_at_or_before(evidence.entry, other.entry);
    });
    const bool is_settled = !evidence.is_disputed && contains(evidence.entry);
    if (is_settled) {
        if (evidence.entry.position.index > witnessed_.position.index) witnessed_ = evidence.entry;
    } else if (is_recorded_as_lost(evidence.entry)) {
        return;
    } else if (known == evidence_.end()) {
        // The newest evidence is kept. The hosts repeat whatever is discarded here.
        if (evidence_.size() == kMaxOutlineLosses) evidence_.erase(evidence_.begin());
        evidence_.push_back(evidence);
    } else if (evidence.entry.position.index > known->entry.position.index) {
        // An operator's acceptance does not extend to the additional entries.
        evidence.is_forked = evidence.is_forked || known->is_forked;
        evidence.outranks_this_node = evidence.outranks_this_node || known->outranks_this_node;
        *known = evidence;
    } else if (evidence.holder && evidence.entry == known->entry) {
        evidence.is_accepted_by_operator = known->is_accepted_by_operator;
        *known = evidence;
    }
}

void LossDetector::discard_settled_evidence() {
    std::erase_if(evidence_, [this](const Evidence& evidence) {
        if (evidence.is_disputed)
            return !master_state_.is_master() || is_recorded_as_lost(evidence.entry);
        if (!contains(evidence.entry)) return is_recorded_as_lost(evidence.entry);
        if (evidence.entry.position.index > witnessed_.position.index) witnessed_ = evidence.entry;
        return true;
    });
}

// Judging evidence

bool LossDetector::is_given_up(const Evidence& evidence) const {
    if (evidence.is_accepted_by_operator || evidence.is_disputed) return true;
    if (evidence.outranks_this_node) return false;
    // If this ledger's last confirmed write preceded the missing entry in one history, it would
    // have a lower index and no higher epoch. Otherwise both histories have confirmed writes, and
    // stopping this node's history would not prevent a loss.
    const EntryId own = confirmed();
    const bool precedes_entry = own.position.epoch < evidence.entry.position.epoch
                                    ? own.position.index < evidence.entry.position.index
                                    : own != evidence.entry && is_at_or_before(own, evidence.entry);
    return evidence.is_forked || (own && !precedes_entry);
}

bool LossDetector::is_missing(const Evidence& evidence) const {
    return !is_given_up(evidence) && !contains(evidence.entry);
}

// The peers learn only of this entry. An older entry is not sufficient, because a candidate that
// has that entry could not determine why this node refuses to vote.
const LossDetector::Evidence* LossDetector::find_missing() const {
    const Evidence* newest = nullptr;
    for (const Evidence& evidence : evidence_) {
        if (is_missing(evidence) && (!newest || evidence.entry.position > newest->entry.position))
            newest = &evidence;
    }
    return newest;
}

EntryId LossDetector::missing() const {
    const Evidence* evidence = find_missing();
    return evidence ? evidence->entry : EntryId();
}

Reason LossDetector::explain_missing() const {
    const Evidence& evidence = *find_missing();
    return {.code = ReasonCode::confirmed_entries_missing,
            .node = view_.contains(evidence.holder) ? evidence.holder : NodeId(),
            .positions = {evidence.entry.position, confirmed().position}};
}

bool LossDetector::can_vote_for(const LedgerOutline& candidate) const {
    return !candidate.is_behind(confirmed()) &&
           std::ranges::none_of(evidence_, [&](const Evidence& evidence) {
               return !is_given_up(evidence) && candidate.is_behind(evidence.entry);
           });
}

bool LossDetector::has_unrecorded_losses() const {
    return std::ranges::any_of(evidence_, [this](const Evidence& e) { return is_given_up(e); });
}

// Acting on evidence

void LossDetector::review() {
    if (!evidence_.empty()) {
        discard_settled_evidence();
        if (const Evidence* evidence = find_missing()) {
            act_on_missing_entry(Evidence(*evidence));
        } else {
            record_losses();
        }
    }
    if (accept_request_) advance_accept_request();
    if (context_.now_us() >= next_sample_us_) save_confirmed_entry();
}

void LossDetector::act_on_missing_entry(const Evidence& evidence) {
    const LogText cause{"this ledger lacks the confirmed entry {}", evidence.entry.position};
    if (master_state_.is_master()) mastership_.step_down(cause);
    election_.cancel_campaign();
    // No master of an earlier epoch has the entry, so this node must not support one.
    if (evidence.entry.position.epoch > hard_state_.ballot())
        election_.raise_ballot(evidence.entry.position.epoch, NodeId(), cause);
    // A follower normally lacks the entries that the master is still sending.
    if (master_state_.has_live_master()) return;
    if (const EntryId logged = std::exchange(logged_missing_, evidence.entry);
        logged != evidence.entry) {
        if (!logged || !is_at_or_before(logged, evidence.entry))
            update_.log(
                "this ledger lacks the confirmed entry {}, so this node cannot become master",
                evidence.entry.position);
        stale_.invalidate_status();
        stale_.invalidate_availability();
    }
    // The source of the evidence may be gone after a restart.
    if (hard_state_.state().known_confirmed != evidence.entry)
        hard_state_.set_known_confirmed(evidence.entry);
    const auto obstructed = std::ranges::find_if(evidence_, [this](const Evidence& other) {
        return is_missing(other) && is_obstructing_holder(other);
    });
    if (obstructed != evidence_.end()) {
        update_.request_exit(
            ExitKind::rejoin,
            {"this node held an election without the confirmed entry {}, which node {} has. No "
             "write was made since, so nothing is lost. At the next start, assentd will quarantine "
             "the local data and resynchronize from that node",
             obstructed->entry.position, obstructed->holder});
    }
}

bool LossDetector::is_obstructing_holder(const Evidence& evidence) const {
    const Status* status = peers_.latest_status(evidence.holder);
    if (!status || !view_.contains(evidence.holder) || !log_.last_index()) return false;
    const LedgerOutline& holder = status->outline;
    // The holder must have the durable entries that this node is about to give up.
    if (!holder.contains(evidence.entry) || !holder.contains(find_last_write(log_.last_index())))
        return false;
    const Position decided = log_.position_at(outcomes_.confirm_index());
    const EpochRun* run = log_.find_run(decided.epoch);
    return log_.last() > holder.last || (run && holder.lacks({decided, run->digest}));
}

// The node stays the same voter. That is safe because it votes only for a ledger that contains the
// missing entry, and thus everything that it has acknowledged. The ballot is raised so that the
// peers do not treat the shorter ledger as another rollback (rule R15).
NodeState LossDetector::make_rejoin_state() const {
    NodeState state = hard_state_.state();
    state.ballot = next(election_.highest_known_epoch());
    state.voted_for = NodeId();
    state.rolled_back = false;
    state.forgotten_start_count =
        std::max(state.forgotten_start_count, uint32_t(options_.incarnation.value >> 32));
    return state;
}

void LossDetector::record_losses() {
    // The wall clock is provided from the step after the one that found the loss.
    if (evidence_.empty() || !master_state_.is_master() || !master_state_.is_epoch_entry_stored() ||
        !proposer_.can_propose() || !context_.wall_ms())
        return;
    // Clients may have seen the lost writes and their fencing numbers (rule R19).
    std::vector<std::shared_ptr<Entry>> batch{proposer_.make_entry(EntryKind::history)};
    batch[0]->data = std::to_string(context_.draw_random());
    batch[0]->fencing_number =
        choose_first_fencing_number(log_.last_fencing_number(), context_.wall_ms(), 0);
    for (const Evidence& evidence : std::exchange(evidence_, {})) {
        update_.log(
            "ALARM: the confirmed entries up to {} are lost, because a disk was reverted or "
            "damaged. The group starts a new history. Run 'assentctl check'",
            evidence.entry.position);
        batch.push_back(proposer_.make_entry(EntryKind::loss, batch.size()));
        batch.back()->loss =
            std::make_shared<Loss>(Loss{evidence.entry, evidence.holder, context_.wall_ms()});
    }
    proposer_.propose(batch);
}

// The ledger proves a confirmation only with the next batch, so the last write of an idle group
// would appear unconfirmed after a restart.
void LossDetector::save_confirmed_entry() {
    // A save takes two syncs, so the time between writes on a slow disk must not count as idle.
    constexpr int64_t kMinSampleIntervalUs = 500'000;
    constexpr int kSyncsPerSample = 5;
    next_sample_us_ = context_.now_us() +
                      std::max(kMinSampleIntervalUs, kSyncsPerSample * durability_.peak_sync_us());
    const EntryId current = confirmed();
    const bool is_idle = std::exchange(sampled_confirmed_, current) == current;
    if (is_idle && !is_behind() && current != hard_state_.state().known_confirmed)
        hard_state_.set_known_confirmed(current);
}

void LossDetector::reset_for_new_cluster() {
    evidence_.clear();
    hard_state_.set_known_confirmed({});
}

// The operator's acceptance

NodeId LossDetector::find_more_recent_node() const {
    for (const auto& [node, status] : peers_.latest_statuses()) {
        if (view_.contains(node) && status.missing && status.last > log_.last()) return node;
    }
    return {};
}

// Only these states can keep a node from campaigning indefinitely (rules R9, R15 and R23).
Reason LossDetector::explain_lasting_obstacle() const {
    Reason obstacle = availability_.explain_election_obstacle();
    const bool is_lasting = obstacle.code == ReasonCode::non_voter_is_ahead ||
                            hard_state_.is_rolled_back() || options_.startup_wait_us == kNever;
    return is_lasting ? obstacle : Reason();
}

void LossDetector::handle_accept_loss(const event::AcceptLoss& request) {
    const auto refuse = [&](ResponseKind kind, Reason reason) {
        update_.reply_with_reason(request.token, kind, std::move(reason));
    };
    if (master_state_.is_master() && !is_behind()) {
        Reason losses{ReasonCode::losses_recorded};
        for (const Loss& loss : list_unacknowledged_losses())
            losses.positions.push_back(loss.last.position);
        for (const Evidence& evidence : evidence_)
            losses.positions.push_back(evidence.entry.position);
        if (losses.positions.empty())
            return update_.reply_with_reason(request.token, ResponseKind::done,
                                             {ReasonCode::no_loss});
        if (!request.is_confirmed) return refuse(ResponseKind::needs_force, std::move(losses));
    } else if (master_state_.has_live_master() || !is_behind()) {
        return update_.reply(request.token, ResponseKind::not_master);
    } else if (const NodeId node = find_more_recent_node()) {
        return refuse(ResponseKind::refused, {ReasonCode::accept_loss_elsewhere, node});
    } else if (Reason obstacle = explain_lasting_obstacle()) {
        return refuse(ResponseKind::refused, std::move(obstacle));
    } else if (!request.is_confirmed) {
        return refuse(ResponseKind::needs_force, explain_missing());
    }
    if (accept_request_) update_.reply(accept_request_, ResponseKind::unknown);
    accept_request_ = request.token;
    acknowledgement_ = Index();
    for (Evidence& evidence : evidence_) evidence.is_accepted_by_operator = true;
    stale_.invalidate_status();
    stale_.invalidate_availability();
    election_.schedule_election();
}

void LossDetector::advance_accept_request() {
    if (!master_state_.is_master()) {
        if (acknowledgement_ || master_state_.has_live_master() || is_behind())
            cancel_request(accept_request_);
    } else if (acknowledgement_) {
        if (outcomes_.stored_index() < acknowledgement_) return;
        update_.reply_with_reason(std::exchange(accept_request_, Token()), ResponseKind::done,
                                  {ReasonCode::loss_accepted}, acknowledgement_);
    } else if (evidence_.empty() && master_state_.is_epoch_entry_stored() &&
               proposer_.can_propose()) {
        const auto entry = proposer_.make_entry(EntryKind::loss);
        proposer_.propose({entry});
        acknowledgement_ = entry->index;
    }
}

void LossDetector::cancel_request(Token token) {
    if (!accept_request_ || token != accept_request_) return;
    update_.reply(std::exchange(accept_request_, Token()), ResponseKind::unknown);
    for (Evidence& evidence : evidence_) evidence.is_accepted_by_operator = false;
    stale_.invalidate_status();
}

}  // namespace assent::core
