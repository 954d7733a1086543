#include "consensus/core/election/departure.h"

#include <algorithm>
#include <memory>
#include <utility>

#include "consensus/core/arbiters/arbiter_client.h"
#include "consensus/core/arbiters/in_sync_tracker.h"
#include "consensus/core/assert.h"
#include "consensus/core/context.h"
#include "consensus/core/digest.h"
#include "consensus/core/election/election.h"
#include "consensus/core/election/handover.h"
#include "consensus/core/election/master_state.h"
#include "consensus/core/election/mastership.h"
#include "consensus/core/membership/voter_sets.h"
#include "consensus/core/options.h"
#include "consensus/core/quorum.h"
#include "consensus/core/replication/outcome_tracker.h"
#include "consensus/core/storage/hard_state.h"
#include "consensus/core/storage/log.h"
#include "consensus/core/storage/storage.h"
#include "consensus/core/update_builder.h"

namespace assent::core {

Departure::Departure(const Components& components)
    : context_(components.context), log_(components.log), hard_state_(components.hard_state),
      outcomes_(components.outcomes), in_sync_(components.in_sync),
      master_state_(components.master_state), update_(components.update),
      storage_(components.storage), election_(components.election), handover_(components.handover),
      mastership_(components.mastership), arbiters_(components.arbiters) {}

// The node that stops

bool Departure::is_leaving() const { return context_.now_us() < leaving_until_us_; }

bool Departure::is_waiting() const {
    return is_leaving() &&
           (closing_set_ || handover_.is_in_progress() || handover_.is_awaiting_election());
}

int64_t Departure::next_deadline_us() const {
    if (!is_leaving()) return kNever;
    if (!closing_set_) return leaving_until_us_;
    return std::min(closing_deadline_us_, context_.now_us() + kArbiterRetryUs);
}

void Departure::begin() {
    // This is longer than assentd waits for all of its groups before it exits.
    constexpr int64_t kMaxDepartureUs = 3'000'000;
    leaving_until_us_ = context_.now_us() + kMaxDepartureUs;
    has_tried_handover_ = false;
}

void Departure::end() {
    leaving_until_us_ = 0;
    closing_set_.reset();
}

void Departure::advance() {
    if (!leaving_until_us_) return;
    if (!is_leaving()) return end();
    if (master_state_.is_master() && !handover_.is_in_progress()) {
        const bool is_handing_over =
            !std::exchange(has_tried_handover_, true) &&
            handover_.start_with_best_successor({"the master is stopping"});
        if (!is_handing_over && log_.has_arbiters()) close_epoch();
    }
    if (closing_set_) send_closing_set();
}

void Departure::close_epoch() {
    ASSENT_PRECONDITION(master_state_.is_master() && log_.has_arbiters());
    // A master that has sent no set has decided only with majorities, so the arbiters' record is
    // still valid. Otherwise the voters stay the same, because they are the evidence of which
    // applications have accepted the confirmed writes (rule R7).
    if (!in_sync_.proposed_sets().empty()) {
        closing_set_ = in_sync_.proposed_sets().back().set;
        ++closing_set_->generation;
        closing_set_->end = describe_end();
        closing_deadline_us_ = context_.now_us() + kResponseTimeoutUs;
    }
    // The arbiters may elect another node as soon as they have the set, so this node must no longer
    // store entries or serve reads. It can never be master of this epoch again (rule R1).
    mastership_.step_down({"the master is stopping"});
}

EpochEnd Departure::describe_end() const {
    EpochEnd end{std::max(outcomes_.stored_index(), master_state_.epoch_entry_index()), {}};
    const std::vector<EntryPtr>& entries = log_.recent_epoch_entries().all();
    Index index = end.last_index;
    for (auto entry = entries.rbegin(); entry != entries.rend() && (*entry)->index == index;
         ++entry) {
        end.final_entries.push_back({(*entry)->epoch, (*entry)->fencing_number, (*entry)->data});
        index = prior(index);
    }
    std::reverse(end.final_entries.begin(), end.final_entries.end());
    return end;
}

void Departure::send_closing_set() {
    ASSENT_PRECONDITION(closing_set_ && closing_set_->end);
    const auto has_recorded = [this](ArbiterId id) {
        const ArbiterSession* session = arbiters_.find_connected(id);
        return session && session->record.in_sync == *closing_set_;
    };
    if (is_arbiter_majority(log_.config(), has_recorded)) {
        update_.log(
            "the arbiters recorded that epoch {} ends at index {}, so any node with those writes "
            "can continue alone",
            closing_set_->epoch, closing_set_->end->last_index);
        closing_set_.reset();
    } else if (context_.now_us() >= closing_deadline_us_) {
        update_.log(
            "the arbiters did not record the end of epoch {} in time, so only the in-sync nodes "
            "can continue alone",
            closing_set_->epoch);
        closing_set_.reset();
    } else {
        arbiters_.send_request(*closing_set_, [&](ArbiterId id) { return !has_recorded(id); });
    }
}

// The node that returns

// This has the effect of a delayed proposal from the set's master, so it needs no further argument
// than rules R1 and R3.
void Departure::copy_final_entries(const InSyncSet& set) {
    if (!set.end || log_.last().epoch >= set.epoch || hard_state_.ballot() > set.epoch) return;
    if (master_state_.master() || election_.role() != Role::follower) return;
    std::vector<EntryPtr> entries = rebuild_final_entries(set);
    std::erase_if(entries,
                  [this](const EntryPtr& entry) { return log_.contains(entry->position()); });
    if (entries.empty()) return;
    if (hard_state_.ballot() < set.epoch)
        election_.raise_ballot(set.epoch, NodeId(), {"the master is stopping"});

    const Entry& first = *entries.front();
    if (first.index <= log_.last_index()) {
        // A conflict with a stored entry is left to the next master (rule R16).
        if (first.index <= std::max({outcomes_.stored_index(), outcomes_.cancel_horizon(),
                                     storage_.matched_index()}))
            return;
        storage_.truncate_from(
            first.index,
            {"the master's entry at that index has epoch {}, but the local entry had epoch {}",
             first.epoch, log_.position_at(first.index).epoch});
    }
    for (const EntryPtr& entry : entries) storage_.append(entry);
    update_.log(
        "the last master stopped without a write that this node lacks; copied its EPOCH entries up "
        "to {} from an arbiter",
        log_.last());
}

std::vector<EntryPtr> Departure::rebuild_final_entries(const InSyncSet& set) const {
    const std::vector<EpochEntry>& final_entries = set.end->final_entries;
    if (final_entries.size() >= set.end->last_index.value) return {};
    const Index previous_index(set.end->last_index.value - final_entries.size());
    if (!log_.epoch_at(previous_index)) return {};

    Position previous = log_.position_at(previous_index);
    std::vector<EntryPtr> entries;
    for (const EpochEntry& recorded : final_entries) {
        if (recorded.epoch <= previous.epoch) return {};
        const auto entry = std::make_shared<Entry>();
        entry->index = next(previous.index);
        entry->epoch = recorded.epoch;
        entry->kind = EntryKind::epoch;
        entry->data = recorded.data;
        entry->fencing_number = recorded.fencing_number;
        entry->digest = compute_digest(previous.digest, *entry);
        previous = entry->position();
        entries.push_back(entry);
    }
    // The digest covers the whole ledger, so it proves that no write or CONFIG is missing.
    if (previous.epoch != set.epoch || previous.digest != set.digest) return {};
    return entries;
}

}  // namespace assent::core
