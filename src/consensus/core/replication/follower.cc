#include "consensus/core/replication/follower.h"

#include <algorithm>
#include <utility>

#include "consensus/core/assert.h"
#include "consensus/core/compaction_point.h"
#include "consensus/core/context.h"
#include "consensus/core/election/election.h"
#include "consensus/core/election/master_state.h"
#include "consensus/core/election/suitability.h"
#include "consensus/core/event.h"
#include "consensus/core/membership/cluster_view.h"
#include "consensus/core/membership/peer_table.h"
#include "consensus/core/options.h"
#include "consensus/core/outbox.h"
#include "consensus/core/replication/local_application.h"
#include "consensus/core/replication/outcome_tracker.h"
#include "consensus/core/storage/compaction.h"
#include "consensus/core/storage/durability.h"
#include "consensus/core/storage/hard_state.h"
#include "consensus/core/storage/log.h"
#include "consensus/core/storage/storage.h"
#include "consensus/core/trust/ledger_trust.h"
#include "consensus/core/update_builder.h"

namespace assent::core {

Follower::Follower(const Components& components)
    : options_(components.options), context_(components.context), log_(components.log),
      durability_(components.durability), hard_state_(components.hard_state),
      application_(components.application), suitability_(components.suitability),
      view_(components.view), master_state_(components.master_state), update_(components.update),
      outbox_(components.outbox), storage_(components.storage), compaction_(components.compaction),
      outcomes_(components.outcomes), election_(components.election), peers_(components.peers),
      trust_(components.trust), pacer_(options_.incarnation.value, options_.fetch_bytes) {}

void Follower::begin_epoch() {
    pacer_.begin_epoch();
    // A ledger that matched the previous master need not match the next one (rule R3).
    epoch_state_ = EpochState();
}

Index Follower::cluster_confirm_index() const {
    return std::max(outcomes_.confirm_index(), epoch_state_.deferred_indexes.confirm);
}

Index Follower::unfetched_skip_target() const {
    const bool is_fetching = epoch_state_.matched_index < epoch_state_.server_last_index;
    return is_fetching ? epoch_state_.skip_target : Index();
}

bool Follower::is_master_established_in_ring() const {
    return master_state_.has_live_master() && epoch_state_.established_ring == view_.ring();
}

// Proposals

void Follower::handle_propose(const Header& header, Propose& proposal) {
    if (!election_.follow_master(header, proposal.epoch)) return;
    // A master repeats a proposal when it leaves CPG, in which this node's ACK may be stuck too.
    if (proposal.last <= epoch_state_.matched_index) repeat_ack();
    const DecidedIndexes announced = proposal.announced;
    // Append only if this ledger has the entry that precedes the proposal, because that implies
    // that all earlier entries match too (rule R3; Raft paper, section 5.3).
    if (trust_.verify_previous_entry(proposal.previous, {})) {
        if (append_entries(proposal.previous, proposal.entries) &&
            is_waiting_for_disk(proposal.entries)) {
            buffer_proposal(std::move(proposal));
        } else if (proposal.last > log_.last_index()) {
            // The master omits entries that are too large for CPG.
            maybe_fetch({"entry {} is too large for CPG", proposal.last});
        }
        append_buffered_proposals();
    } else {
        const LogText cause{"a proposal follows entry {}, but the local ledger ends at {}",
                            proposal.previous, log_.last()};
        buffer_proposal(std::move(proposal));
        maybe_fetch(cause);
    }
    apply_announced_indexes(announced);
}

bool Follower::append_entries(const Position& previous, const std::vector<EntryPtr>& entries) {
    ASSENT_PRECONDITION(log_.contains(previous));
    Index last_matching = previous.index;
    for (const EntryPtr& entry : entries) {
        if (entry->index != next(last_matching) || entry->epoch > hard_state_.ballot())
            return false;
        // Truncate only at a real conflict. A delayed message may repeat entries that this ledger
        // already has, and the entries after those may have been acknowledged (rule R3).
        if (!log_.contains(entry->position())) {
            const bool is_conflict = entry->index <= log_.last_index();
            if (is_conflict && !truncate_conflict(entry->index, entry->epoch)) return false;
            if (entry->epoch < log_.last().epoch) return false;
            if (!trust_.verify_outcomes_unchanged(*entry)) return false;
            if (is_disk_backlogged() || !storage_.has_space_for(*entry)) break;
            storage_.append(entry);
        }
        last_matching = entry->index;
    }
    advance_matched_index(last_matching);
    return true;
}

bool Follower::truncate_conflict(Index from, Epoch master_entry_epoch) {
    ASSENT_PRECONDITION(from <= log_.last_index());
    if (!trust_.verify_truncation(from)) return false;
    // The entries are undecided, so the master's version wins (rule R3; Raft paper, section 5.3).
    const Epoch local_epoch = *log_.epoch_at(from);
    if (local_epoch == master_entry_epoch) {
        storage_.truncate_from(from, {"the master has a different entry at that index"});
    } else {
        storage_.truncate_from(
            from,
            {"the master's entry at that index has epoch {}, but the local entry had epoch {}",
             master_entry_epoch, local_epoch});
    }
    return true;
}

bool Follower::is_disk_backlogged() const {
    // Durable entries are not counted, because the master limits how many of them are undecided.
    const Index synced = std::max(durability_.durable_index(), outcomes_.delivered_index());
    return log_.bytes_after(synced) > options_.max_unsynced_bytes;
}

bool Follower::is_waiting_for_disk(const std::vector<EntryPtr>& entries) const {
    return !entries.empty() && entries.back()->index > log_.last_index() && is_disk_backlogged();
}

void Follower::advance_matched_index(Index upto) {
    epoch_state_.matched_index =
        std::max(epoch_state_.matched_index, std::min(upto, log_.last_index()));
    if (epoch_state_.deferred_indexes.confirm &&
        epoch_state_.deferred_indexes.stored <= epoch_state_.matched_index) {
        outcomes_.advance(std::exchange(epoch_state_.deferred_indexes, DecidedIndexes()));
    }
}

void Follower::apply_announced_indexes(const DecidedIndexes& indexes) {
    if (!indexes.confirm || indexes.confirm > indexes.stored) return;
    if (!epoch_state_.first_announced_stored_index)
        epoch_state_.first_announced_stored_index = indexes.stored;
    // The ledger must match up to the stored index, not just the confirm index, because the CANCEL
    // entries that determine the outcomes can lie anywhere up to the stored index (rule R7).
    if (indexes.stored <= epoch_state_.matched_index) {
        outcomes_.advance(indexes);
    } else {
        // Only the highest pair is kept, because the entries themselves carry the earlier ones.
        epoch_state_.deferred_indexes = std::max(epoch_state_.deferred_indexes, indexes);
    }
}

void Follower::buffer_proposal(Propose&& proposal) {
    constexpr uint64_t kMaxBufferedBytes = 8 << 20;
    constexpr uint64_t kOverheadBytes = 64;
    const uint64_t bytes = kOverheadBytes + total_accounted_bytes(proposal.entries);
    if (epoch_state_.proposal_bytes + bytes > kMaxBufferedBytes) {
        epoch_state_.has_discarded_proposal |= pacer_.is_pipelining();
        return;
    }
    epoch_state_.proposal_bytes += bytes;
    epoch_state_.proposals.push_back({std::move(proposal), bytes});
}

void Follower::append_buffered_proposals() {
    while (!epoch_state_.proposals.empty()) {
        const auto& [proposal, bytes] = epoch_state_.proposals.front();
        if (proposal.previous.index > log_.last_index()) return;
        // A proposal whose preceding entry conflicts is dropped; its entries will be fetched.
        if (log_.contains(proposal.previous)) {
            if (append_entries(proposal.previous, proposal.entries) &&
                is_waiting_for_disk(proposal.entries))
                return;
            if (proposal.last > log_.last_index())
                maybe_fetch({"entry {} is too large for CPG", proposal.last});
        }
        epoch_state_.proposal_bytes -= bytes;
        epoch_state_.proposals.pop_front();
    }
}

void Follower::handle_persisted() {
    ASSENT_PRECONDITION(!master_state_.is_master());
    update_fetch_pause();
    append_buffered_pieces();
    // Resume only the proposals that were waiting for the disk. A proposal that did not match this
    // ledger must wait for a fetch.
    if (epoch_state_.proposals.empty() || !epoch_state_.matched_index ||
        trust_.has_diverged_from_master())
        return;
    if (epoch_state_.proposals.front().message.previous.index <= epoch_state_.matched_index)
        append_buffered_proposals();
}

// Acknowledgements and heartbeats

void Follower::send_ack(bool even_if_unchanged) {
    if (!master_state_.master() || !epoch_state_.matched_index) return;
    // This node may have promised a later master not to support this one (rule R23).
    if (trust_.is_silent()) return;
    // The ballot must be durable first. Otherwise this node could crash, forget the epoch, and let
    // an earlier master overwrite the entries that it has acknowledged (rule R1).
    if (!hard_state_.is_durable()) return;
    Ack ack{hard_state_.ballot(), storage_.matched_durable_index(),
            storage_.matched_accepted_index(), application_.reportable_rejections(),
            application_.needs_snapshot()};
    ack.digest = log_.position_at(ack.durable).digest;
    // The master treats "durable but not accepted" as proof that this node never accepted an entry
    // (rule R7). A node that may have lost data cannot guarantee that (rules R15 and R23).
    ack.may_have_forgotten = trust_.may_have_forgotten_acceptances();
    if (!even_if_unchanged && ack == last_ack_) return;
    last_ack_ = ack;
    // The master must have applied this much before it can provide a usable snapshot (rule R11).
    const CompactionPointPtr& point = compaction_.latest_point();
    if (ack.needs_snapshot && point)
        ack.compaction_indexes = {point->position.index, point->last_cancel.index};
    outbox_.send(master_state_.master(), std::move(ack));
}

void Follower::handle_heartbeat(const Header& header, const Heartbeat& heartbeat) {
    if (!election_.follow_master(header, heartbeat.epoch)) return;
    epoch_state_.master_last_index = heartbeat.last.index;
    trust_.set_master_epoch_entry(heartbeat.epoch_entry);
    if (heartbeat.ring_acknowledged && header.ring == view_.ring())
        epoch_state_.established_ring = view_.ring();

    if (trust_.verify_previous_entry(heartbeat.last, {})) {
        advance_matched_index(heartbeat.last.index);
        epoch_state_.missing_index = Index();
    } else if (epoch_state_.missing_index && epoch_state_.missing_index <= heartbeat.last.index) {
        // Entries were already missing at the previous heartbeat, so their proposal has been lost.
        maybe_fetch({"the master's ledger ends at {}, but the local ledger ends at {}",
                     heartbeat.last, log_.last()});
    } else {
        // The heartbeat may have overtaken a proposal on another path, so wait for the next one.
        epoch_state_.missing_index = heartbeat.last.index;
    }
    record_master_durability(header.from, heartbeat);
    apply_announced_indexes(heartbeat.announced);
    respond_to_heartbeat(header.from, heartbeat.epoch, heartbeat.id);
}

void Follower::handle_announce(const Header& header, const Announce& announce) {
    if (election_.follow_master(header, announce.epoch))
        apply_announced_indexes(announce.announced);
}

// A round does not reveal missing entries, because it usually overtakes the proposals on CPG.
void Follower::handle_read_round(const Header& header, const ReadRound& round) {
    // Without a connection, the transport would send the response over CPG.
    if (election_.follow_master(header, round.epoch) && view_.is_connected_to(header.from))
        respond_to_heartbeat(header.from, round.epoch, round.id);
}

// The ACK goes first, so that a master that was rolled back detects this before the response allows
// it to serve a read (rule R15). The response therefore waits for the same sync as the ACK.
void Follower::respond_to_heartbeat(NodeId master, Epoch epoch, uint64_t id) {
    send_ack(/*even_if_unchanged=*/true);
    if (trust_.is_silent()) return;
    HeartbeatResponse response{epoch, id, durability_.typical_sync_us(),
                               suitability_.reported_cpu_wait_us()};
    response.recent_sync_us = suitability_.recent_sync_us();
    response.declines_proposals = epoch_state_.has_discarded_proposal && pacer_.is_pipelining();
    outbox_.send(master, response, hard_state_.required_persist());
}

void Follower::record_master_durability(NodeId master, const Heartbeat& heartbeat) {
    ASSENT_PRECONDITION(heartbeat.epoch == hard_state_.ballot());
    // The heartbeat contains the master's durable index but not the epoch of that entry. At or
    // above the stored index, the entry belongs to the master's own epoch (rule R6). Below it, the
    // epoch is known only if this ledger matches the master's.
    if (heartbeat.announced.stored && heartbeat.durable >= heartbeat.announced.stored) {
        peers_.record_durable(master, {heartbeat.epoch, heartbeat.durable}, heartbeat.accepted);
    } else if (heartbeat.durable <= epoch_state_.matched_index) {
        peers_.record_durable(master, log_.position_at(heartbeat.durable), heartbeat.accepted);
    }
}

void Follower::expect_missing_entries() { epoch_state_.missing_index = next(log_.last_index()); }

// Catching up

void Follower::maybe_fetch(const LogText& cause) {
    if (trust_.has_diverged_from_master() || !master_state_.master()) return;
    if (!pacer_.can_request(context_.now_us()) || is_disk_backlogged()) return;
    // With a full disk, fetch only until the existing entries are matched with the new master. That
    // allows them to be decided and applied, which may free space.
    if (storage_.disk_space() == DiskSpace::exhausted &&
        epoch_state_.matched_index == log_.last_index())
        return;

    const NodeId server = choose_fetch_server();
    Fetch fetch = make_fetch(pacer_.start_request(context_.now_us()));
    if (trust_.take_refetch_request()) {
        fetch.last = fetch.matched = log_.position_at(outcomes_.confirm_index());
        fetch.runs.clear();
    }
    if (cause) update_.log_debug("fetching entries from {:node}: {}", server, cause);
    outbox_.send(server, std::move(fetch), hard_state_.required_persist());
}

NodeId Follower::choose_fetch_server() const {
    const NodeId master = master_state_.master();
    std::vector<NodeId> servers;
    if (view_.is_connected_to(master)) servers.push_back(master);
    for (NodeId node : view_.connections()) {
        if (node != master && view_.contains(node)) servers.push_back(node);
    }
    // Without any peer connection, the master serves the entries over CPG in small pieces.
    return servers.empty() ? master : servers[pacer_.server_index(servers.size())];
}

Fetch Follower::make_fetch(const FetchPacer::Request& request) const {
    Fetch fetch;
    fetch.epoch = hard_state_.ballot();
    fetch.id = request.id;
    fetch.max_bytes = request.piece_bytes;
    fetch.window_bytes = request.window_bytes;
    if (epoch_state_.matched_index) fetch.matched = log_.position_at(epoch_state_.matched_index);
    fetch.last = log_.last();
    const std::vector<EpochRun>& runs = log_.runs();
    for (auto run = runs.rbegin(); run != runs.rend() && fetch.runs.size() < kMaxFetchRuns; ++run) {
        fetch.runs.push_back(*run);
    }
    return fetch;
}

void Follower::handle_entries(const Header& header, Entries& response) {
    if (master_state_.is_master() || response.epoch != hard_state_.ballot()) return;
    const std::optional<int64_t> response_us =
        pacer_.response_time_us(response.id, context_.now_us());
    // A response that arrives after its request has timed out is still used, unless it is empty.
    const bool is_empty = response.entries.empty() && !response.compaction_point;
    if (!response_us && is_empty) return;
    const bool is_accepted = header.from == master_state_.master()
                                 ? election_.follow_master(header, response.epoch)
                                 : election_.enter_epoch(header, response.epoch);
    if (!is_accepted) return;
    if (pacer_.is_pipeline_id(response.id) && !response.entries.empty() &&
        !response.compaction_point) {
        handle_pipelined_piece(header.from, std::move(response));
        return;
    }

    if (response_us) pacer_.complete_request(*response_us);
    const bool has_unusable_compaction_point =
        response.compaction_point &&
        !compaction_.handle_received_point(header.from, response.compaction_point);
    if (is_empty || has_unusable_compaction_point) pacer_.rotate_server();
    const Index old_last_index = log_.last_index();
    if (!append_fetched_entries(response)) {
        update_.log(
            "ignoring ENTRIES from {:node}: they follow entry {}, which does not match the local "
            "ledger (last entry {})",
            header.from, response.previous, log_.last());
        return;
    }
    if (log_.last_index() > old_last_index) pacer_.supersede_request();
    apply_announced_indexes(response.announced);
    append_buffered_proposals();

    const bool server_has_more = response.last.index > log_.last_index();
    if (server_has_more) {
        if (response_us) {
            pacer_.record_piece(*response_us, context_.now_us(), response.entries.size(),
                                total_accounted_bytes(response.entries), cluster_confirm_index(),
                                options_.master_timeout_us);
            update_fetch_pause();
        }
        maybe_fetch({});
    } else if (!response.entries.empty()) {
        pacer_.finish_catch_up();
        update_.log_debug("caught up to {}", log_.last());
    }
}

bool Follower::append_fetched_entries(const Entries& response) {
    ASSENT_PRECONDITION(response.epoch == hard_state_.ballot());
    if (!response.entries.empty()) {
        epoch_state_.skip_target = response.skip_target;
        epoch_state_.server_last_index = response.last.index;
    }
    return trust_.verify_previous_entry(response.previous, response.entries) &&
           append_entries(response.previous, response.entries);
}

void Follower::update_fetch_pause() {
    pacer_.update_pause(context_.now_us(), durability_.durable_index() >= log_.last_index());
}

void Follower::handle_pipelined_piece(NodeId server, Entries&& response) {
    ASSENT_PRECONDITION(!response.entries.empty() && !response.compaction_point);
    const uint64_t bytes = total_accounted_bytes(response.entries);
    if (pacer_.is_pipelining())
        pacer_.record_pipelined_piece(context_.now_us(), bytes, options_.master_timeout_us);
    if (epoch_state_.piece_bytes >= kMaxFetchWindowBytes)
        return;  // the server has exceeded the window
    epoch_state_.piece_bytes += bytes;
    epoch_state_.pieces.push_back({server, std::move(response), bytes});
    append_buffered_pieces();
}

void Follower::append_buffered_pieces() {
    while (!epoch_state_.pieces.empty()) {
        const BufferedPiece& piece = epoch_state_.pieces.front();
        const Entries& response = piece.message;
        const Index piece_end = response.entries.back()->index;
        const Index old_matched_index = epoch_state_.matched_index;
        if (!append_fetched_entries(response)) {
            if (pacer_.is_pipelining())
                update_.log(
                    "ignoring ENTRIES from {:node}: they follow entry {}, which does not match the "
                    "local ledger (last entry {})",
                    piece.server, response.previous, log_.last());
            abandon_pipeline();
            return;
        }
        if (is_waiting_for_disk(response.entries)) return;
        apply_announced_indexes(response.announced);
        const bool is_disk_full = log_.last_index() < piece_end;
        if (is_disk_full) {
            abandon_pipeline();
            return;
        }

        const NodeId server = piece.server;
        const uint64_t fetch_id = response.id;
        const Index server_end = response.last.index;
        epoch_state_.piece_bytes -= piece.bytes;
        epoch_state_.pieces.pop_front();
        append_buffered_proposals();
        if (!pacer_.is_pipelining() || !pacer_.is_pipeline_id(fetch_id)) continue;

        const bool has_reached_end = server_end <= log_.last_index();
        if (has_reached_end) epoch_state_.has_discarded_proposal = false;
        // The master needs a round trip to resume sending proposals, so keep fetching until the
        // proposals are ahead of the fetched entries.
        const bool proposals_are_ahead =
            old_matched_index >= piece_end || epoch_state_.matched_index > piece_end;
        if (has_reached_end && proposals_are_ahead) {
            pacer_.end_pipeline();
            update_.log_debug("caught up to {}", log_.last());
        } else {
            outbox_.send(server, make_fetch(pacer_.continue_pipeline(context_.now_us())),
                         hard_state_.required_persist());
        }
    }
}

void Follower::abandon_pipeline() {
    epoch_state_.pieces.clear();
    epoch_state_.piece_bytes = 0;
    pacer_.end_pipeline();
}

void Follower::handle_tick() {
    ASSENT_PRECONDITION(!master_state_.is_master());
    // If no FETCH can be sent now, a later heartbeat reveals the gap again.
    if (pacer_.expire_pause(context_.now_us())) maybe_fetch({});
    if (pacer_.expire_request(context_.now_us())) maybe_fetch({"the previous fetch timed out"});
}

}  // namespace assent::core
