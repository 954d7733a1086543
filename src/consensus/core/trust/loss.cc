// Collects evidence of confirmed entries that this ledger lacks (rule R24). After a rollback, a
// higher epoch no longer implies that a ledger has all confirmed entries. A node gives such an
// entry up only if its own history has confirmed other writes, or if an operator accepts the loss.
#include <algorithm>

#include "consensus/core/assert.h"
#include "consensus/core/context.h"
#include "consensus/core/digest.h"
#include "consensus/core/election/master_state.h"
#include "consensus/core/membership/cluster_view.h"
#include "consensus/core/membership/peer_table.h"
#include "consensus/core/membership/voter_sets.h"
#include "consensus/core/options.h"
#include "consensus/core/replication/outcome_tracker.h"
#include "consensus/core/status/stale_flags.h"
#include "consensus/core/storage/durability.h"
#include "consensus/core/storage/hard_state.h"
#include "consensus/core/trust/ledger_trust.h"
#include "consensus/core/update_builder.h"

namespace assent::core {

// Describing this ledger

// Returns the last entry up to `index` that is not the first of its epoch.
EntryId LedgerTrust::find_last_write(Index index) const {
    const std::vector<EpochRun>& runs = log_.runs();
    for (auto run = runs.rbegin(); run != runs.rend(); ++run) {
        if (run->first < index) return {log_.position_at(index), run->digest};
        if (run->first == index) index = prior(index);
    }
    return {};
}

EntryId LedgerTrust::confirmed() const {
    return find_last_write(std::max(outcomes_.confirm_index(), witnessed_.position.index));
}

bool LedgerTrust::is_known_as_decided(Index index) const {
    if (index > confirmed().position.index) return false;
    return !is_recorded_as_lost(find_last_write(index));
}

bool LedgerTrust::contains(const EntryId& entry) const {
    if (entry.position.index > log_.last_index()) return false;
    // The oldest run has no digest if it stands for a snapshot or for merged epochs (rule R11).
    // Nothing is known about the entries in it.
    const std::vector<EpochRun>& runs = log_.runs();
    if (!runs.front().digest && (runs.size() == 1 || entry.position.index < runs[1].first))
        return entry.position.epoch <= runs.front().epoch;
    const EpochRun* run = log_.find_run(entry.position.epoch);
    return run && digests_agree(run->digest, entry.epoch_digest) && log_.contains(entry.position);
}

bool LedgerTrust::is_recorded_as_lost(const EntryId& entry) const {
    return std::ranges::any_of(log_.directives(), [&entry](const EntryPtr& directive) {
        return directive->loss && is_at_or_before(entry, directive->loss->last);
    });
}

LedgerOutline LedgerTrust::make_outline_with_losses(Index last_loss) const {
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

LedgerOutline LedgerTrust::make_outline() const {
    LedgerOutline outline = make_outline_with_losses(log_.last_index());
    for (const Loss& loss : list_unrecorded_losses())
        outline.lost.insert(outline.lost.begin(), loss.last);
    if (outline.lost.size() > kMaxOutlineLosses) outline.lost.resize(kMaxOutlineLosses);
    return outline;
}

// Collecting evidence

void LedgerTrust::collect_evidence(const Header& header, const Status& status) {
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

// Returns whether this ledger and that of the sender each lack a confirmed entry of the other.
bool LedgerTrust::has_forked_from(const Status& status) const {
    return status.confirmed && !contains(status.confirmed) && status.outline.lacks(confirmed());
}

// Returns whether the sender counts this node as a voter, but is unknown to this node's
// configuration. After a fork, that shows which side was rolled back.
bool LedgerTrust::is_outranked_by(NodeId node, const Status& status) const {
    const Config& config = log_.config();
    return std::ranges::binary_search(status.voters, options_.node) &&
           std::ranges::binary_search(status.voters, node) && !find_by_node(config.voters, node) &&
           !find_by_node(config.outgoing, node);
}

void LedgerTrust::add_evidence(Evidence evidence) {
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

void LedgerTrust::discard_settled_evidence() {
    std::erase_if(evidence_, [this](const Evidence& evidence) {
        if (evidence.is_disputed)
            return !master_state_.is_master() || is_recorded_as_lost(evidence.entry);
        if (!contains(evidence.entry)) return is_recorded_as_lost(evidence.entry);
        if (evidence.entry.position.index > witnessed_.position.index) witnessed_ = evidence.entry;
        return true;
    });
}

// Judging evidence

bool LedgerTrust::is_given_up(const Evidence& evidence) const {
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

bool LedgerTrust::is_missing(const Evidence& evidence) const {
    return !is_given_up(evidence) && !contains(evidence.entry);
}

// The peers learn only of this entry. An older entry is not sufficient, because a candidate that
// has that entry could not determine why this node refuses to vote.
const LedgerTrust::Evidence* LedgerTrust::find_missing() const {
    const Evidence* newest = nullptr;
    for (const Evidence& evidence : evidence_) {
        if (is_missing(evidence) && (!newest || evidence.entry.position > newest->entry.position))
            newest = &evidence;
    }
    return newest;
}

EntryId LedgerTrust::missing() const {
    const Evidence* evidence = find_missing();
    return evidence ? evidence->entry : EntryId();
}

Reason LedgerTrust::explain_missing() const {
    ASSENT_PRECONDITION(find_missing());
    const Evidence& evidence = *find_missing();
    return {.code = ReasonCode::confirmed_entries_missing,
            .node = view_.contains(evidence.holder) ? evidence.holder : NodeId(),
            .positions = {evidence.entry.position, confirmed().position}};
}

bool LedgerTrust::has_confirmed_entries(const LedgerOutline& candidate) const {
    return !candidate.is_behind(confirmed()) &&
           std::ranges::none_of(evidence_, [&](const Evidence& evidence) {
               return !is_given_up(evidence) && candidate.is_behind(evidence.entry);
           });
}

std::vector<Loss> LedgerTrust::list_unrecorded_losses() const {
    std::vector<Loss> losses;
    for (const Evidence& evidence : evidence_) {
        if (is_given_up(evidence) && !is_recorded_as_lost(evidence.entry))
            losses.push_back({evidence.entry, evidence.holder, context_.wall_ms()});
    }
    return losses;
}

// A recovery keeps the CONFIG entries of the old cluster. A restore, which undoes writes on
// purpose, starts without them.
bool LedgerTrust::has_recovery_lost(const ClusterId& cluster, const EntryId& entry) const {
    const bool is_recovered_cluster =
        cluster != hard_state_.cluster() &&
        std::ranges::any_of(log_.configs(), [&cluster](const EntryPtr& config_entry) {
            return config_entry->config->cluster == cluster;
        });
    return is_recovered_cluster && entry && !contains(entry) && !is_recorded_as_lost(entry);
}

void LedgerTrust::set_loss_accepted(bool is_accepted) {
    for (Evidence& evidence : evidence_) evidence.is_accepted_by_operator = is_accepted;
    stale_.invalidate_status();
    if (is_accepted) stale_.invalidate_availability();
}

// Saving evidence

void LedgerTrust::save_missing_entry(const EntryId& entry) {
    // A follower normally lacks the entries that the master is still sending.
    if (master_state_.has_live_master()) return;
    if (const EntryId logged = std::exchange(logged_missing_, entry); logged != entry) {
        if (!logged || !is_at_or_before(logged, entry))
            update_.log(
                "this ledger lacks the confirmed entry {}, so this node cannot become master",
                entry.position);
        stale_.invalidate_status();
        stale_.invalidate_availability();
    }
    // The source of the evidence may be gone after a restart.
    if (hard_state_.state().known_confirmed != entry) hard_state_.set_known_confirmed(entry);
    const auto obstructed = std::ranges::find_if(evidence_, [this](const Evidence& other) {
        return is_missing(other) && is_obstructing_holder(other);
    });
    if (obstructed != evidence_.end()) {
        update_.request_exit(
            ExitKind::rejoin,
            {"this node held an election without the confirmed entry {}, which {:node} has. No "
             "write was made since, so nothing is lost. At the next start, assentd will quarantine "
             "the local data and resynchronize from that node",
             obstructed->entry.position, obstructed->holder});
    }
}

// Returns whether this ledger has nothing but EPOCH entries that the holder's lacks, and those
// entries keep the holder from being elected.
bool LedgerTrust::is_obstructing_holder(const Evidence& evidence) const {
    const Status* status = peers_.latest_status(evidence.holder);
    if (!status || !view_.contains(evidence.holder) || !log_.last_index()) return false;
    // An outline cannot show whether the holder has a contested write.
    if (hard_state_.state().contested_index) return false;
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
NodeState LedgerTrust::make_rejoin_state(Epoch highest_known_epoch) const {
    NodeState state = hard_state_.state();
    state.ballot = next(highest_known_epoch);
    state.voted_for = NodeId();
    state.rolled_back = false;
    state.forgotten_start_count =
        std::max(state.forgotten_start_count, uint32_t(options_.incarnation.value >> 32));
    return state;
}

// The ledger proves a confirmation only with the next batch, so the last write of an idle group
// would appear unconfirmed after a restart.
void LedgerTrust::save_confirmed_entry() {
    // A save takes a sync, so the time between writes on a slow disk must not count as idle.
    constexpr int64_t kMinIdleUs = 400'000;
    constexpr int kIdleSyncs = 5;
    const EntryId current = confirmed();
    if (std::exchange(sampled_confirmed_, current) != current) confirmed_us_ = context_.now_us();
    if (current == hard_state_.state().known_confirmed) return;
    const int64_t idle_us = context_.elapsed_us(confirmed_us_);
    if (idle_us >= kMinIdleUs && idle_us >= kIdleSyncs * durability_.peak_sync_us() && !missing())
        hard_state_.set_known_confirmed(current);
}

}  // namespace assent::core
