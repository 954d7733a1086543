#include "consensus/core/replication/proposer.h"

#include <algorithm>
#include <utility>

#include "consensus/core/assert.h"
#include "consensus/core/context.h"
#include "consensus/core/digest.h"
#include "consensus/core/election/handover.h"
#include "consensus/core/election/master_state.h"
#include "consensus/core/election/suitability.h"
#include "consensus/core/membership/cluster_view.h"
#include "consensus/core/membership/peer_table.h"
#include "consensus/core/options.h"
#include "consensus/core/outbox.h"
#include "consensus/core/reads/heartbeats.h"
#include "consensus/core/replication/outcome_tracker.h"
#include "consensus/core/status/availability_monitor.h"
#include "consensus/core/status/voter_health.h"
#include "consensus/core/storage/hard_state.h"
#include "consensus/core/storage/log.h"
#include "consensus/core/storage/storage.h"
#include "consensus/core/update_builder.h"

namespace assent::core {

namespace {

// Returns the number of bytes that `write` counts towards the queue limit and the batch limit.
uint64_t queued_size(const event::Submit& write) {
    // This exceeds the encoded size of all other fields of a WRITE entry.
    constexpr uint64_t kOverheadBytes = 160;
    return write.data.size() + kOverheadBytes;
}

}  // namespace

Proposer::Proposer(const Components& components)
    : options_(components.options), context_(components.context), log_(components.log),
      hard_state_(components.hard_state), handover_(components.handover), view_(components.view),
      suitability_(components.suitability), peers_(components.peers),
      voter_health_(components.voter_health), availability_(components.availability),
      master_state_(components.master_state), update_(components.update),
      outbox_(components.outbox), storage_(components.storage), outcomes_(components.outcomes),
      heartbeats_(components.heartbeats) {}

void Proposer::handle_writes(std::vector<event::Submit>& writes) {
    if (writes.empty()) return;
    if (!master_state_.is_master()) {
        for (const event::Submit& write : writes)
            update_.reply(write.token, ResponseKind::not_master);
        return;
    }
    const Reason no_space = voter_health_.explain_lack_of_space();
    for (event::Submit& write : writes) queue_write(write, no_space);
}

// A table is derived from the last delivered one, so no other MEMBERS entry may be pending.
void Proposer::handle_members(event::ProposeMembers& request) {
    if (!master_state_.is_master() || !master_state_.is_epoch_entry_stored() || !can_propose() ||
        request.index != next(log_.last_index()) || !can_transport(request.data) ||
        outcomes_.latest_members() != outcomes_.delivered_members())
        return;
    const auto entry = make_entry(EntryKind::members);
    entry->data = std::move(request.data);
    entry->member_ids = std::make_shared<std::vector<uint64_t>>(std::move(request.member_ids));
    entry->stamp = Stamp{request.time_us, options_.node};
    complete_stamp(*entry);
    propose({entry});
}

void Proposer::complete_stamp(Entry& entry) const {
    entry.stamp->version = peers_.lowest_application_version();
    entry.stamp->elapsed_us =
        storage_.stamp_clock().measure_elapsed_us(entry.epoch, context_.now_us());
}

void Proposer::queue_write(event::Submit& write, const Reason& no_space) {
    if (resolve_duplicate(write.token, {write.client, write.sequence}, &write.data)) return;
    if (availability_.current().refuses_requests) {
        update_.reply(write.token, ResponseKind::no_majority);
        return;
    }
    if (no_space && !(write.frees_space && voter_health_.has_space_for_deletes())) {
        update_.reply_with_reason(write.token, ResponseKind::busy, no_space);
        return;
    }
    if (!can_transport(write.data)) {
        update_.reply(write.token, ResponseKind::no_connections);
        return;
    }
    // Urgent writes have their own limit, so that a full queue cannot make client leases expire.
    const auto urgent_position = write.urgent ? find_urgent_position() : std::nullopt;
    if (!urgent_position && queue_bytes_ + write.data.size() > options_.max_queue_bytes) {
        update_.reply(write.token, ResponseKind::busy);
        return;
    }
    queue_bytes_ += queued_size(write);
    const auto position = std::ptrdiff_t(urgent_position.value_or(queue_.size()));
    queue_.insert(queue_.begin() + position, std::move(write));
}

std::optional<size_t> Proposer::find_urgent_position() const {
    constexpr size_t kMaxUrgentWrites = 1'024;
    // The first write keeps its place, so that a stream of urgent writes cannot starve the others.
    size_t position = std::min<size_t>(1, queue_.size());
    while (position < queue_.size() && queue_[position].urgent) {
        if (++position > kMaxUrgentWrites) return std::nullopt;
    }
    return position;
}

bool Proposer::resolve_duplicate(Token token, const WriteId& id, const std::string* data) {
    ASSENT_PRECONDITION(master_state_.is_master());
    if (id.client.random == 0) return false;  // an anonymous write cannot be recognized
    const auto has_different_data = [data](uint32_t hash) {
        return data && hash && hash != hash_write_data(*data);
    };

    // Undelivered entries must be checked as well as the client table, because an entry from an
    // earlier attempt may still be confirmed (rule R10).
    const auto& pending_writes = outcomes_.pending_writes(id.client);
    const auto pending = pending_writes.find(id.sequence);
    if (pending != pending_writes.end()) {
        if (has_different_data(pending->second.hash)) {
            update_.reply(token, ResponseKind::sequence_reused);
        } else {
            outcomes_.add_waiter(pending->second.index, token);
        }
        return true;
    }

    const RecordedOutcome recorded = outcomes_.clients().find(id.client, id.sequence);
    if (has_different_data(recorded.hash)) {
        update_.reply(token, ResponseKind::sequence_reused);
        return true;
    }
    if (recorded.outcome == Outcome::none) return false;
    const Epoch epoch = log_.epoch_at(recorded.index).value_or(Epoch());
    if (recorded.outcome == Outcome::confirmed) {
        update_.reply(token, ResponseKind::confirmed, recorded.index, epoch);
    } else if (recorded.outcome == Outcome::cancelled) {
        update_.reply(token, ResponseKind::cancelled, recorded.index, epoch,
                      outcomes_.cancel_message(recorded.index));
    } else {
        // The client table no longer has the outcome, so proposing the write could execute it
        // twice.
        update_.reply(token, ResponseKind::client_expired);
    }
    return true;
}

void Proposer::propose_queued_writes() {
    ASSENT_PRECONDITION(master_state_.is_master() || queue_.empty());
    if (queue_.empty()) return;
    if (const Reason no_space = voter_health_.explain_lack_of_space()) {
        refuse_writes(ResponseKind::busy, no_space, voter_health_.has_space_for_deletes());
    }
    retire_stored_proposals();
    while (!queue_.empty() && can_propose() && can_send_proposal()) {
        if (outcomes_.undelivered_bytes() >= options_.max_undecided_bytes) break;
        const uint64_t unstored_bytes = outcomes_.unstored_bytes();
        if (unstored_bytes >= window_.bytes()) break;
        const auto batch =
            take_batch(std::min(view_.transport().batch_bytes, window_.bytes() - unstored_bytes));
        if (batch.empty()) break;
        propose(batch);
    }
}

bool Proposer::can_propose() const {
    return !handover_.is_in_progress() && view_.has_quorum() && view_.contains(options_.node);
}

bool Proposer::can_send_proposal() const {
    const event::TransportReport& transport = view_.transport();
    const bool spacing_elapsed =
        context_.elapsed_us(last_proposal_us_) >= options_.proposal_spacing_us;
    if (!spacing_elapsed && should_collect_writes()) return false;
    if (in_flight_.size() < options_.max_proposals_in_flight) return !transport.congested;
    // On a high-latency link the normal limit is reached before the first ACK returns, so allow
    // additional proposals at a fixed rate. Their total size stays small, because heartbeats wait
    // behind them on the connections.
    constexpr size_t kMaxProposalsInFlight = 64;
    const bool is_backlog_small =
        outcomes_.undelivered_bytes() < options_.max_proposals_in_flight * transport.batch_bytes;
    const bool is_below_hard_limit = in_flight_.size() < kMaxProposalsInFlight;
    return transport.direct && is_backlog_small && is_below_hard_limit && spacing_elapsed;
}

// Every proposal costs each node a sync and several wakeups, so a busy master sends fewer and
// larger ones. Under a light load, overlapping the proposals gives the lower latency.
bool Proposer::should_collect_writes() const {
    constexpr uint64_t kMinUnstoredEntries = 6;
    constexpr uint64_t kSufficientBytes = 128 << 10;
    return log_.last_index().value >= outcomes_.stored_index().value + kMinUnstoredEntries &&
           queue_bytes_ < std::min(kSufficientBytes, view_.transport().batch_bytes);
}

bool Proposer::can_transport(const std::string& data) const {
    return data.size() <= view_.transport().entry_bytes;
}

std::vector<std::shared_ptr<Entry>> Proposer::take_batch(uint64_t max_bytes) {
    ASSENT_PRECONDITION(can_propose());
    std::vector<std::shared_ptr<Entry>> batch;
    batch.reserve(std::min<size_t>(queue_.size(), 1024));
    uint64_t batch_bytes = 0;
    RunAllocator run;
    while (!queue_.empty()) {
        const uint64_t size = queued_size(queue_.front());
        if (!batch.empty() && batch_bytes + size > max_bytes) break;
        if (run.is_full())
            run = RunAllocator(
                std::clamp<uint64_t>(max_bytes / size, 1, std::min(queue_.size(), kMaxRunEntries)));
        if (auto entry = admit_write(queue_.front(), batch.size(), run)) {
            outcomes_.add_pending_write(*entry);
            batch.push_back(std::move(entry));
            batch_bytes += size;
        }
        queue_bytes_ -= size;
        queue_.pop_front();
    }
    return batch;
}

std::shared_ptr<Entry> Proposer::admit_write(event::Submit& write, size_t offset,
                                             RunAllocator& run) {
    // Repeat the checks of queue_write(), because a duplicate may have been proposed or the
    // connections may have failed while the write was queued.
    const WriteId id{write.client, write.sequence};
    if (resolve_duplicate(write.token, id, &write.data)) return nullptr;
    if (!can_transport(write.data)) {
        update_.reply(write.token, ResponseKind::no_connections);
        return nullptr;
    }
    const bool has_sender_left = is_from_former_member(write);
    if (!has_sender_left && is_predecessor_missing(write)) {
        update_.reply(write.token, ResponseKind::out_of_order);
        return nullptr;
    }
    const Index index(log_.last_index().value + 1 + offset);
    outcomes_.add_waiter(index, write.token);
    // These writes are cancelled rather than refused, so that their outcome is final.
    const bool must_cancel = has_sender_left || is_overtaken(write);
    if (must_cancel) return make_replacement_cancel(id, offset);

    auto entry = run.make_entry();
    entry->index = index;
    entry->epoch = hard_state_.ballot();
    entry->client = write.client;
    entry->sequence = write.sequence;
    entry->first_unanswered = write.first_unanswered;
    entry->data = std::move(write.data);
    entry->stamp = std::move(write.stamp);
    if (entry->stamp) complete_stamp(*entry);
    return entry;
}

// If a CANCEL took the place of the predecessor (its hash is 0), the predecessor counts as missing,
// because that CANCEL proves nothing about the client's earlier writes (rule R10).
bool Proposer::is_predecessor_missing(const event::Submit& write) const {
    if (!write.ordered || write.predecessor == 0) return false;
    const auto& pending = outcomes_.pending_writes(write.client);
    const auto predecessor = pending.find(write.predecessor);
    if (predecessor != pending.end()) return predecessor->second.hash == 0;
    const RecordedOutcome recorded = outcomes_.clients().find(write.client, write.predecessor);
    return recorded.outcome == Outcome::none ||
           (recorded.outcome == Outcome::cancelled && recorded.hash == 0);
}

// No write of a member follows that member's departure in the ledger (rule R28).
bool Proposer::is_from_former_member(const event::Submit& write) const {
    if (!write.stamp || !write.stamp->member) return false;
    const EntryPtr& table = outcomes_.latest_members();
    return !table || !std::ranges::binary_search(*table->member_ids, write.stamp->member);
}

bool Proposer::is_overtaken(const event::Submit& write) const {
    if (!write.ordered) return false;
    const auto& pending = outcomes_.pending_writes(write.client);
    for (auto later = pending.upper_bound(write.sequence); later != pending.end(); ++later) {
        // A CANCEL in place of a later write has no effect, so it does not constrain the order.
        const EntryPtr entry = log_.entry(later->second.index);
        const bool is_in_current_batch = !entry;
        if (is_in_current_batch || entry->kind == EntryKind::write) return true;
    }
    return outcomes_.clients().has_confirmed_after(write.client, write.sequence);
}

std::shared_ptr<Entry> Proposer::make_entry(EntryKind kind, size_t offset) const {
    auto entry = std::make_shared<Entry>();
    entry->index = Index(log_.last_index().value + 1 + offset);
    entry->epoch = hard_state_.ballot();
    entry->kind = kind;
    return entry;
}

std::shared_ptr<Entry> Proposer::make_replacement_cancel(const WriteId& id, size_t offset) const {
    auto entry = make_entry(EntryKind::cancel, offset);
    entry->cancel.client = id.client;
    entry->cancel.sequence = id.sequence;
    return entry;
}

void Proposer::propose(const std::vector<std::shared_ptr<Entry>>& batch) {
    ASSENT_PRECONDITION(master_state_.is_master());
    ASSENT_PRECONDITION(!batch.empty() && batch.back()->epoch == hard_state_.ballot());
    Propose proposal;
    proposal.epoch = hard_state_.ballot();
    proposal.previous = log_.last();
    proposal.announced = master_state_.announced_indexes();
    // Recording the indexes in the ledger lets a restarted node tell which entries are decided.
    batch.front()->announced = proposal.announced;
    for (const auto& entry : batch) storage_.append_own_entry(entry);
    proposal.entries.assign(batch.begin(), batch.end());
    proposal.last = log_.last_index();

    heartbeats_.cancel_announcement();
    last_proposal_us_ = context_.now_us();
    retire_stored_proposals();
    in_flight_.push_back(proposal.last);
    // The proposal need not wait for the local sync, because the master counts its own copy only
    // once that is durable (rule R4; Ongaro's thesis, section 10.2.1).
    outbox_.broadcast(std::move(proposal));
}

void Proposer::retire_stored_proposals() {
    while (!in_flight_.empty() && in_flight_.front() <= outcomes_.stored_index())
        in_flight_.pop_front();
}

void Proposer::resend_unstored_entries() {
    ASSENT_PRECONDITION(master_state_.is_master());
    const Index last_inherited(master_state_.epoch_entry_index().value - 1);
    Propose proposal{hard_state_.ballot(),
                     log_.position_at(std::max(outcomes_.stored_index(), last_inherited)),
                     {},
                     log_.last_index(),
                     master_state_.announced_indexes()};
    uint64_t bytes = 0;
    for (Index index = next(proposal.previous.index); index <= proposal.last; index = next(index)) {
        bytes += accounted_bytes(*log_.entry(index));
        if (bytes > view_.transport().batch_bytes) break;
        proposal.entries.push_back(log_.entry(index));
    }
    outbox_.broadcast(std::move(proposal));
}

void Proposer::handle_outcome_query(const event::QueryOutcome& query) {
    if (!master_state_.is_master()) {
        update_.reply(query.token, ResponseKind::not_master);
        return;
    }
    const WriteId id{query.client, query.sequence};
    if (resolve_duplicate(query.token, id, nullptr)) return;
    // Each query adds an entry, so queries must not fill the ledger while nothing is being decided.
    const bool is_overloaded = outcomes_.undelivered_bytes() >= 2 * options_.max_undecided_bytes ||
                               voter_health_.explain_lack_of_space();
    if (!can_propose() || is_queued(id) || is_overloaded) {
        update_.reply(query.token, ResponseKind::not_master);
        return;
    }
    // Responding "cancelled" immediately would be wrong, because a copy of the write may still be
    // in transit. With the CANCEL in the ledger, such a copy is treated as a duplicate (rule R10).
    const auto cancel = make_replacement_cancel(id, 0);
    update_.log_debug(
        "CANCEL at {} for client {}-{} sequence {}: its outcome was requested, but the write was "
        "not found",
        cancel->index, id.client.creation_index, id.client.random, id.sequence);
    outcomes_.add_pending_write(*cancel);
    outcomes_.add_waiter(cancel->index, query.token);
    propose({cancel});
}

bool Proposer::is_queued(const WriteId& id) const {
    return std::any_of(queue_.begin(), queue_.end(), [&id](const event::Submit& write) {
        return write.client == id.client && write.sequence == id.sequence;
    });
}

bool Proposer::cancel_queued_write(Token token) {
    const auto found =
        std::find_if(queue_.begin(), queue_.end(),
                     [token](const event::Submit& write) { return write.token == token; });
    if (found == queue_.end()) return false;
    queue_bytes_ -= queued_size(*found);
    queue_.erase(found);
    update_.reply(token, ResponseKind::not_master);
    return true;
}

void Proposer::refuse_queued_writes(ResponseKind kind) {
    refuse_writes(kind, Reason(), /*keep_deletes=*/false);
}

void Proposer::refuse_writes(ResponseKind kind, const Reason& reason, bool keep_deletes) {
    std::erase_if(queue_, [&](const event::Submit& write) {
        if (keep_deletes && write.frees_space) return false;
        queue_bytes_ -= queued_size(write);
        update_.reply_with_reason(write.token, kind, reason);
        return true;
    });
}

void Proposer::record_heartbeat_round_trip(uint64_t unstored_bytes, int64_t round_trip_us,
                                           int64_t base_us) {
    window_.record_heartbeat(unstored_bytes, round_trip_us, base_us, options_.master_timeout_us);
}

// An entry can be sent only over peer connections if it is too large for CPG, or if the path is
// TCP. If those connections have failed, the entry blocks all later ones and any handover, whereas
// a new master that does not have the entry could make progress.
Index Proposer::detect_unsendable_entry() {
    const Index first_unstored =
        next(std::max(outcomes_.confirm_index(), outcomes_.stored_index()));
    const EntryPtr entry = log_.entry(first_unstored);
    const bool lacks_path = view_.transport().direct &&
                            !suitability_.can_reach_quorum(options_.node, view_.connections());
    if (first_unstored != first_unstored_index_ || !entry ||
        (can_transport(entry->data) && !lacks_path)) {
        first_unstored_index_ = first_unstored;
        unsendable_since_us_ = context_.now_us();
    }
    const bool is_quorum_responding = heartbeats_.quorum_silence_us() < 2 * options_.heartbeat_us;
    const bool has_timed_out =
        context_.elapsed_us(unsendable_since_us_) >= options_.master_timeout_us;
    return is_quorum_responding && view_.has_quorum() && has_timed_out ? first_unstored : Index();
}

int64_t Proposer::next_deadline_us() const {
    const int64_t allowed_us = last_proposal_us_ + options_.proposal_spacing_us;
    return !queue_.empty() && allowed_us > context_.now_us() ? allowed_us : kNever;
}

void Proposer::begin_mastership() {
    ASSENT_PRECONDITION(queue_.empty() && in_flight_.empty());
    outcomes_.begin_mastership();
}

void Proposer::end_mastership() {
    outcomes_.end_mastership();
    refuse_queued_writes(ResponseKind::not_master);
    in_flight_.clear();
    window_ = ProposalWindow();
    first_unstored_index_ = Index();
    last_proposal_us_ = unsendable_since_us_ = 0;
}

}  // namespace assent::core
