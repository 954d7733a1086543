#include "consensus/core/election/mastership.h"

#include <algorithm>
#include <utility>

#include "consensus/core/arbiters/arbiter_client.h"
#include "consensus/core/arbiters/in_sync_tracker.h"
#include "consensus/core/assert.h"
#include "consensus/core/context.h"
#include "consensus/core/election/election.h"
#include "consensus/core/election/handover.h"
#include "consensus/core/election/master_state.h"
#include "consensus/core/fencing_number.h"
#include "consensus/core/membership/cluster_view.h"
#include "consensus/core/membership/reconfiguration.h"
#include "consensus/core/options.h"
#include "consensus/core/outbox.h"
#include "consensus/core/quorum.h"
#include "consensus/core/reads/heartbeats.h"
#include "consensus/core/reads/read_queue.h"
#include "consensus/core/replication/fetch_server.h"
#include "consensus/core/replication/progress_tracker.h"
#include "consensus/core/replication/proposer.h"
#include "consensus/core/storage/hard_state.h"
#include "consensus/core/storage/log.h"
#include "consensus/core/storage/storage.h"
#include "consensus/core/update_builder.h"

namespace assent::core {

Mastership::Mastership(const Components& components)
    : options_(components.options), log_(components.log), hard_state_(components.hard_state),
      view_(components.view), context_(components.context), update_(components.update),
      outbox_(components.outbox), proposer_(components.proposer), progress_(components.progress),
      fetch_server_(components.fetch_server), election_(components.election),
      handover_(components.handover), heartbeats_(components.heartbeats), reads_(components.reads),
      reconfiguration_(components.reconfiguration), arbiters_(components.arbiters),
      in_sync_(components.in_sync), master_state_(components.master_state),
      storage_(components.storage) {}

void Mastership::begin(std::vector<VoterId> electors,
                       std::map<ArbiterId, ArbiterRecord> arbiter_votes) {
    ASSENT_PRECONDITION(hard_state_.voted_for() == options_.node && hard_state_.is_durable());
    update_.log("became master of epoch {} at {}", hard_state_.ballot(), log_.last());
    master_state_.begin_mastership(std::move(electors), std::move(arbiter_votes));
    proposer_.begin_mastership();
    progress_.begin_mastership();
    heartbeats_.begin_mastership();
    handover_.begin_mastership();

    // The EPOCH entry corresponds to Raft's no-op entry (Raft paper, section 8). Its random data
    // makes the digests of two ledgers differ if a rollback causes the epoch to be reused
    // (rule R16).
    const auto entry = proposer_.make_entry(EntryKind::epoch);
    entry->data = std::to_string(context_.draw_random());
    entry->fencing_number = fencing_number_from_time(context_.wall_ms());
    proposer_.propose({entry});
    heartbeats_.send();
}

void Mastership::end(const LogText& cause) {
    ASSENT_PRECONDITION(master_state_.is_master());
    update_.log("no longer master of epoch {}: {}", hard_state_.ballot(), cause);
    update_.report_step_down();
    master_state_.end_mastership();
    handover_.end_mastership();
    reads_.end_mastership();
    proposer_.end_mastership();
    progress_.end_mastership();
    fetch_server_.end_mastership();
    in_sync_.end_mastership();
    reconfiguration_.end_mastership();
    election_.handle_mastership_ended();
}

void Mastership::resign(const LogText& cause) {
    end(cause);
    election_.postpone_election(options_.master_timeout_us / 2);
}

void Mastership::step_down(const LogText& cause) {
    outbox_.broadcast(StepDown{hard_state_.ballot()});
    resign(cause);
}

void Mastership::step_down_for_reelection(const LogText& cause) {
    outbox_.broadcast(StepDown{hard_state_.ballot()});
    end(cause);
    election_.skip_rank_delay();
}

void Mastership::revoke_unstored_epoch() {
    if (!master_state_.is_master() || master_state_.is_epoch_entry_stored()) return;
    const Index epoch_entry = master_state_.epoch_entry_index();
    const LogText loss{"previously stored entries are missing from the ledger"};
    step_down(loss);
    storage_.truncate_from(epoch_entry, loss);
}

void Mastership::handle_tick() {
    ASSENT_PRECONDITION(master_state_.is_master());
    heartbeats_.send_if_due();
    arbiters_.retire_ancestor_cluster();
    arbiters_.retire_replaced_arbiters();

    // A master that cannot reach a quorum steps down, so that its clients can find another master
    // (Ongaro's thesis, section 6.2). Safety does not depend on this.
    if (heartbeats_.quorum_silence_us() >= options_.master_timeout_us && !has_electoral_support()) {
        step_down({"no response from a majority for {} ms", options_.master_timeout_us / 1000});
    } else if (has_epoch_entry_timed_out()) {
        ++epoch_entry_timeout_count_;
        step_down({"the EPOCH entry could not be stored in time"});
    } else if (const Index unsendable = proposer_.detect_unsendable_entry()) {
        step_down({"entry {} cannot be sent over CPG, and this node is not connected to a majority",
                   unsendable});
    } else {
        handover_.handle_tick();
    }
}

// With arbiters, a set of nodes that is too small to confirm writes may still be enough to elect a
// master. Stepping down would not help in that case, because a new master could not confirm writes
// either. It could even do harm: this node may be the only one that has all entries, and the
// arbiters might not have recorded that yet.
bool Mastership::has_electoral_support() const {
    const auto is_responding = [this](const Voter& voter) {
        const FollowerProgress* follower = progress_.find(voter);
        if (!follower) return false;
        return voter.node == options_.node ||
               context_.elapsed_us(follower->last_heard_us) < options_.master_timeout_us;
    };
    const auto is_in_this_epoch = [this](ArbiterId id) {
        const ArbiterSession* session = arbiters_.find_connected(id);
        return session && session->record.min_vote_epoch() <= hard_state_.ballot();
    };
    return log_.has_arbiters() && view_.contains(options_.node) &&
           is_election_quorum(log_.config(), is_responding, is_in_this_epoch);
}

bool Mastership::has_epoch_entry_timed_out() const {
    if (master_state_.is_epoch_entry_stored()) return false;
    // A voter that is catching up may be waiting for this node to read entries from disk, so allow
    // a longer timeout in that case.
    constexpr int64_t kMaxLedgerReadUs = 60'000'000;
    const int64_t timeout_us = fetch_server_.is_reading_for_voter()
                                   ? kMaxLedgerReadUs
                                   : election_.election_timeout_us(epoch_entry_timeout_count_);
    const int64_t last_activity_us =
        std::max(progress_.last_progress_us(), fetch_server_.last_served_us());
    return context_.elapsed_us(last_activity_us) >= timeout_us;
}

}  // namespace assent::core
