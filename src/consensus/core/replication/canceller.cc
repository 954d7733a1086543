#include "consensus/core/replication/canceller.h"

#include <algorithm>
#include <map>
#include <memory>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "consensus/core/arbiters/arbiter_record.h"
#include "consensus/core/arbiters/in_sync_tracker.h"
#include "consensus/core/assert.h"
#include "consensus/core/election/master_state.h"
#include "consensus/core/membership/voter_sets.h"
#include "consensus/core/options.h"
#include "consensus/core/quorum.h"
#include "consensus/core/replication/local_application.h"
#include "consensus/core/replication/outcome_tracker.h"
#include "consensus/core/replication/progress_tracker.h"
#include "consensus/core/replication/proposer.h"
#include "consensus/core/storage/hard_state.h"
#include "consensus/core/storage/log.h"
#include "consensus/core/storage/storage.h"
#include "consensus/core/trust/ledger_trust.h"
#include "consensus/core/update_builder.h"

namespace assent::core {

Canceller::Canceller(const Components& components)
    : options_(components.options), trust_(components.trust), log_(components.log),
      hard_state_(components.hard_state), storage_(components.storage),
      progress_(components.progress), outcomes_(components.outcomes),
      application_(components.application), in_sync_(components.in_sync),
      master_state_(components.master_state), update_(components.update),
      proposer_(components.proposer) {}

void Canceller::cancel_rejected_writes() {
    ASSENT_PRECONDITION(master_state_.is_master());
    constexpr size_t kMaxCancelsPerBatch = 64;
    if (!proposer_.can_propose()) return;
    std::vector<std::shared_ptr<Entry>> batch;
    for (Index index : collect_rejected_indexes()) {
        if (batch.size() >= kMaxCancelsPerBatch) break;
        if (index <= outcomes_.confirm_index() || index > log_.last_index()) continue;
        if (log_.entry(index)->kind != EntryKind::write || outcomes_.find_cancel(index)) continue;
        if (!is_blocked_by_rejections(index) || !is_provably_unconfirmed(index)) continue;
        auto cancel = proposer_.make_entry(EntryKind::cancel, batch.size());
        cancel->cancel.index = index;
        cancel->data = rejection_message(index);
        update_.log_debug("CANCEL at {} for write {}: too many applications rejected it; {}",
                          cancel->index, index, cancel->data);
        batch.push_back(std::move(cancel));
    }
    if (!batch.empty()) proposer_.propose(batch);
}

std::set<Index> Canceller::collect_rejected_indexes() const {
    std::set<Index> indexes;
    for (const auto& [index, message] : application_.rejected()) {
        if (indexes.size() >= kMaxRejections) break;  // the same limit as in an ACK
        indexes.insert(index);
    }
    for (const auto& [node, follower] : progress_.followers()) {
        for (const Rejection& rejection : follower.rejections) indexes.insert(rejection.index);
    }
    return indexes;
}

bool Canceller::is_rejected_by(const Voter& voter, Index index) const {
    // A rejection counts only for an index above the voter's accepted index and at or below its
    // durable index. Beyond that durable index, the voter's entry is not known to match the
    // master's, so the rejection might refer to a different entry. At or below the accepted index,
    // the rejection is outdated, because an acceptance is final (rule R5).
    if (voter.node == options_.node) {
        return voter.ledger == hard_state_.ledger_id() &&
               index <= storage_.matched_durable_index() &&
               index > storage_.matched_accepted_index() && application_.rejected().contains(index);
    }
    const FollowerProgress* follower = progress_.find(voter);
    if (!follower || follower->progress.durable < index || follower->progress.accepted >= index)
        return false;
    return std::any_of(follower->rejections.begin(), follower->rejections.end(),
                       [index](const Rejection& rejection) { return rejection.index == index; });
}

bool Canceller::is_blocked_by_rejections(Index index) const {
    return !is_quorum(in_sync_.quorum(),
                      [&](const Voter& voter) { return !is_rejected_by(voter, index); });
}

bool Canceller::is_provably_unconfirmed(Index index, LostAcceptances lost) const {
    ASSENT_PRECONDITION(index > outcomes_.confirm_index());
    // No earlier master has seen an entry of the current epoch.
    if (log_.epoch_at(index) == hard_state_.ballot()) return true;
    // Another host has seen the entry confirmed, so the voters have forgotten their acceptance.
    if (trust_.is_known_as_decided(index)) return false;

    // An inherited entry was not confirmed if the voters that may have accepted it are too few for
    // any quorum that an earlier master could have used. That includes every configuration since
    // the entry. Each voter set of a joint configuration is checked separately, because an earlier
    // master may have moved on to either set alone (rule R9).
    const auto may_have_accepted = [&](const Voter& voter) {
        return is_possible_acceptor(voter, index, lost);
    };
    const bool is_in_sync_quorum_possible = !can_rule_out_in_sync_confirmation(index, lost);
    const auto lacks_quorum = [&](const VoterSet& voter_set) {
        if (is_majority(voter_set, may_have_accepted)) return false;
        return !(is_in_sync_quorum_possible &&
                 is_majority_with_arbiters(voter_set, may_have_accepted));
    };
    const std::vector<EntryPtr> configs = log_.configs_since(index);
    return std::all_of(configs.begin(), configs.end(), [&](const EntryPtr& entry) {
        return holds_for_all_voter_sets(*entry->config, lacks_quorum);
    });
}

// Acceptances are durable and final (rule R5), so a voter that reports an entry as durable but not
// accepted in this epoch did not accept it for an earlier master either, unless it has lost data.
// If every voter's node reports the entry in that way, no intact copy of an acceptance is left, and
// waiting would save nothing.
bool Canceller::is_possible_acceptor(const Voter& voter, Index index, LostAcceptances lost) const {
    if (!denies_acceptance(voter.node, index)) return true;
    if (!may_have_forgotten_acceptances(voter)) return false;
    if (lost == LostAcceptances::possible) return true;
    return !std::ranges::all_of(log_.configs_since(index), [&](const EntryPtr& entry) {
        return holds_for_all_voters(*entry->config, [&](const Voter& other) {
            return denies_acceptance(other.node, index) ||
                   trust_.has_wait_expired(voter, other.node);
        });
    });
}

// A node that does not have the entry denies nothing, because it may have accepted the entry and
// truncated it since.
bool Canceller::denies_acceptance(NodeId node, Index index) const {
    if (node == options_.node) {
        return storage_.matched_durable_index() >= index &&
               storage_.matched_accepted_index() < index;
    }
    const FollowerProgress* follower = progress_.find_node(node);
    return follower && follower->progress.durable >= index && follower->max_accepted < index;
}

bool Canceller::may_have_forgotten_acceptances(const Voter& voter) const {
    if (voter.node == options_.node) {
        return voter.ledger != hard_state_.ledger_id() || trust_.may_have_forgotten_acceptances();
    }
    const FollowerProgress* follower = progress_.find(voter);
    return !follower || follower->may_have_forgotten;
}

// An in-sync set confirms an entry only if all of its voters accept it. A later set admits only
// voters that have accepted everything that may have been confirmed (rule R14). It is therefore
// enough to examine one set, provided that a majority of the arbiters held no newer set when they
// voted for this master.
bool Canceller::can_rule_out_in_sync_confirmation(Index index, LostAcceptances lost) const {
    const std::map<ArbiterId, ArbiterRecord>& records = master_state_.arbiter_votes();
    return std::any_of(records.begin(), records.end(), [&](const auto& id_and_record) {
        const InSyncSet& set = id_and_record.second.in_sync;
        const bool predates_entry = set.epoch < *log_.epoch_at(index);
        const bool has_non_acceptor =
            std::any_of(set.voter_ids.begin(), set.voter_ids.end(), [&](const VoterId& voter_id) {
                return !is_possible_acceptor(Voter{voter_id.node, voter_id.ledger}, index, lost);
            });
        const auto has_no_newer_set = [&](ArbiterId id) {
            const auto record = records.find(id);
            return record != records.end() && !master_state_.is_vote_unverified(id) &&
                   record->second.in_sync.version() <= set.version();
        };
        return (predates_entry || has_non_acceptor) &&
               is_arbiter_majority(master_state_.election_config(), has_no_newer_set);
    });
}

std::string Canceller::rejection_message(Index index) const {
    const auto with_node = [](NodeId node, const std::string& message) {
        return fmt::format("{:node}: {}", node, message);
    };
    const auto local = application_.rejected().find(index);
    if (local != application_.rejected().end()) return with_node(options_.node, local->second);
    for (const auto& [node, follower] : progress_.followers()) {
        for (const Rejection& rejection : follower.rejections) {
            if (rejection.index == index) return with_node(node, rejection.reason);
        }
    }
    return {};
}

}  // namespace assent::core
