#include "consensus/core/replication/fetch_server.h"

#include <algorithm>
#include <iterator>
#include <utility>
#include <vector>

#include "consensus/core/assert.h"
#include "consensus/core/compaction_point.h"
#include "consensus/core/context.h"
#include "consensus/core/digest.h"
#include "consensus/core/election/master_state.h"
#include "consensus/core/membership/cluster_view.h"
#include "consensus/core/membership/peer_table.h"
#include "consensus/core/options.h"
#include "consensus/core/outbox.h"
#include "consensus/core/quorum.h"
#include "consensus/core/replication/fetch_pacer.h"
#include "consensus/core/replication/follower.h"
#include "consensus/core/storage/compaction.h"
#include "consensus/core/storage/hard_state.h"
#include "consensus/core/storage/log.h"
#include "consensus/core/storage/storage.h"
#include "consensus/core/update_builder.h"

namespace assent::core {

FetchServer::FetchServer(const Components& components)
    : options_(components.options), context_(components.context), log_(components.log),
      hard_state_(components.hard_state), storage_(components.storage),
      compaction_(components.compaction), follower_(components.follower), view_(components.view),
      peers_(components.peers), master_state_(components.master_state), update_(components.update),
      outbox_(components.outbox) {}

void FetchServer::handle_fetch(const Header& header, const Fetch& fetch) {
    constexpr size_t kMaxDeferredFetches = 128;
    if (fetch.epoch != hard_state_.ballot()) return;
    if (!master_state_.is_master()) {
        serve_as_follower(header.from, fetch);
    } else if (deferred_fetches_.size() < kMaxDeferredFetches) {
        serve_as_master(header.from, fetch);
    }
}

void FetchServer::serve_as_master(NodeId requester, const Fetch& fetch) {
    ASSENT_PRECONDITION(master_state_.is_master() && fetch.epoch == hard_state_.ballot());
    constexpr int64_t kMaxDeferralUs = 1'000'000;
    const Position previous = find_common_position(fetch);
    if (start_serving(requester, fetch, previous)) return;
    if (previous.index < log_.last_index()) {
        deferred_fetches_[requester] = {fetch, context_.now_us() + kMaxDeferralUs};
    } else {
        send_empty_response(requester, fetch, previous);
    }
}

void FetchServer::serve_as_follower(NodeId requester, const Fetch& fetch) {
    ASSENT_PRECONDITION(!master_state_.is_master() && fetch.epoch == hard_state_.ballot());
    if (!follower_.matched_index()) return;
    Position previous = find_common_position(fetch);
    if (start_serving(requester, fetch, previous)) return;
    // The requester assumes that `previous` matches the master's ledger, but this node can
    // guarantee that only up to its matched durable index.
    const Index limit = storage_.matched_durable_index();
    if (previous.index > limit) previous = log_.position_at(limit);
    send_empty_response(requester, fetch, previous);
}

void FetchServer::retry_deferred_fetches() {
    const auto requests = std::exchange(deferred_fetches_, {});
    for (const auto& [requester, request] : requests) {
        if (context_.now_us() < request.expires_us) serve_as_master(requester, request.fetch);
    }
}

// The requester treats whatever it receives as the current master's entries. A follower's unmatched
// entries may come from any earlier master, so they must not be served (rule R3).
Index FetchServer::servable_index() const { return storage_.matched_durable_index(); }

// Two ledgers that have an entry of the same epoch at the same index are equal up to that entry
// (Raft paper, section 5.3), so it is enough to compare the ranges that each epoch occupies.
Position FetchServer::find_common_position(const Fetch& fetch) const {
    if (fetch.matched.index && log_.contains(fetch.matched))
        return log_.position_at(fetch.matched.index);
    // A request without runs asks about one position. The local entry at that index lets the
    // requester see whether the ledgers differ.
    if (fetch.runs.empty()) return log_.position_at(std::min(fetch.last.index, log_.last_index()));

    const std::vector<EpochRun>& runs = log_.runs();
    Index remote_end = fetch.last.index;
    for (const EpochRun& remote : fetch.runs) {  // newest first
        for (auto local = runs.rbegin(); local != runs.rend() && local->epoch >= remote.epoch;
             ++local) {
            if (local->epoch != remote.epoch || !digests_agree(local->digest, remote.digest))
                continue;
            const Index local_end =
                local == runs.rbegin() ? log_.last_index() : prior(std::prev(local)->first);
            const Index common_end = std::min(remote_end, local_end);
            if (common_end >= std::max(remote.first, local->first))
                return log_.position_at(common_end);
        }
        if (!remote.first) break;
        remote_end = prior(remote.first);
    }
    return {};
}

bool FetchServer::start_serving(NodeId requester, const Fetch& fetch, const Position& previous) {
    const Index limit = servable_index();
    if (previous.index >= limit) return false;
    if (fetch.window_bytes && view_.is_connected_to(requester)) {
        handle_pipelined_fetch(requester, fetch, previous);
        return true;
    }
    pipelines_.erase(requester);
    const uint64_t max_bytes =
        std::clamp(fetch.max_bytes, options_.fetch_bytes, kMaxFetchPieceBytes);
    start_read({requester, fetch.id, fetch.epoch, previous, next(previous.index), limit, max_bytes,
                previous.index});
    return true;
}

void FetchServer::start_read(const ReadEntriesRequest& read) {
    ASSENT_PRECONDITION(read.first_index <= read.last_index && read.last_index <= servable_index());
    // On a slow disk the requester may time out and repeat its request. The pending read serves the
    // repeated request too, whereas a second read would only queue behind the first.
    constexpr int64_t kReadRetryUs = 60'000'000;
    PendingRead& pending = pending_reads_[read.to];
    pending.requested_us = context_.now_us();
    const bool is_in_progress = pending.started_us && pending.epoch == read.epoch;
    if (is_in_progress && context_.elapsed_us(pending.started_us) < kReadRetryUs) return;
    pending.epoch = read.epoch;
    pending.started_us = context_.now_us();
    update_.add_ledger_read(read);
}

void FetchServer::handle_pipelined_fetch(NodeId requester, const Fetch& fetch,
                                         const Position& previous) {
    Pipeline& pipeline = pipelines_[requester];
    const bool is_new = pipeline.epoch != fetch.epoch || pipeline.id != fetch.id;
    if (is_new) pipeline = Pipeline();
    pipeline.epoch = fetch.epoch;
    pipeline.id = fetch.id;
    pipeline.window_bytes = std::min(fetch.window_bytes, kMaxFetchWindowBytes);
    pipeline.acknowledged = previous.index;
    if (is_new || previous.index > pipeline.last_sent.index) pipeline.last_sent = previous;
    // Each request acknowledges one piece. The requester may have later entries from buffered
    // proposals, but the pieces that contain them still occupy the connection.
    if (!pipeline.in_flight.empty() && pipeline.in_flight.front().last <= previous.index) {
        pipeline.in_flight_bytes -= pipeline.in_flight.front().bytes;
        pipeline.in_flight.pop_front();
    }
    fill_pipeline(requester, pipeline);
}

void FetchServer::fill_pipeline(NodeId requester, const Pipeline& pipeline) {
    constexpr size_t kMaxPiecesInFlight = 1'024;
    const Index durable = storage_.matched_durable_index();
    const bool is_window_full = pipeline.in_flight_bytes >= pipeline.window_bytes ||
                                pipeline.in_flight.size() >= kMaxPiecesInFlight;
    if (pipeline.has_failed || is_window_full || pipeline.last_sent.index >= durable) return;
    start_read({requester, pipeline.id, pipeline.epoch, pipeline.last_sent,
                next(pipeline.last_sent.index), durable, options_.fetch_bytes,
                pipeline.acknowledged});
}

void FetchServer::handle_entries_read(event::EntriesRead& result) {
    pending_reads_.erase(result.to);
    if (!result.entries.empty()) last_served_us_ = context_.now_us();
    if (result.epoch != hard_state_.ballot()) return;
    if (result.compacted) {
        send_compaction_point(result);
        advance_pipeline(result, std::nullopt);
    } else {
        const std::optional<SentPiece> piece = send_entries(result);
        advance_pipeline(result, piece);
    }
}

std::optional<FetchServer::SentPiece> FetchServer::send_entries(event::EntriesRead& result) {
    ASSENT_PRECONDITION(result.epoch == hard_state_.ballot());
    if (result.entries.empty()) return std::nullopt;
    // The ledger may have been truncated while the read was in progress.
    const Index limit = servable_index();
    const Position last_read = result.entries.back()->position();
    if (last_read.index > limit || !log_.contains(last_read)) return std::nullopt;

    const SentPiece piece{last_read.index, total_accounted_bytes(result.entries)};
    Entries response;
    response.epoch = result.epoch;
    response.id = result.id;
    response.previous = result.previous;
    response.entries = std::move(result.entries);
    response.skip_target = log_.find_first_skip_target(result.previous.index);
    response.last = log_.position_at(limit);
    response.announced = master_state_.announced_indexes();
    outbox_.send(result.to, std::move(response), hard_state_.required_persist());
    return piece;
}

void FetchServer::send_compaction_point(const event::EntriesRead& result) {
    // The ledger may have been reset while the older point was being read.
    const bool has_backlog = result.backlog_point && log_.contains(result.backlog_point->position);
    const CompactionPointPtr& point =
        has_backlog ? result.backlog_point : compaction_.latest_point();
    const Index limit = storage_.matched_durable_index();
    if (!point || point->position.index > limit || !view_.is_connected_to(result.to)) return;
    Entries response;
    response.epoch = result.epoch;
    response.id = result.id;
    response.previous = point->position;
    response.compaction_point = point;
    response.last = log_.position_at(limit);
    response.announced = master_state_.announced_indexes();
    outbox_.send(result.to, std::move(response), hard_state_.required_persist());
}

void FetchServer::send_empty_response(NodeId requester, const Fetch& fetch,
                                      const Position& previous) {
    Entries response;
    response.epoch = fetch.epoch;
    response.id = fetch.id;
    response.previous = previous;
    response.last = previous;
    outbox_.send(requester, std::move(response), hard_state_.required_persist());
}

void FetchServer::advance_pipeline(const event::EntriesRead& result,
                                   const std::optional<SentPiece>& piece) {
    const auto found = pipelines_.find(result.to);
    if (found == pipelines_.end() || found->second.epoch != result.epoch) return;
    Pipeline& pipeline = found->second;
    if (pipeline.id == result.id && !piece) pipeline.has_failed = true;
    if (pipeline.id == result.id && piece && piece->last > pipeline.last_sent.index) {
        pipeline.last_sent = log_.position_at(piece->last);
        pipeline.in_flight.push_back(*piece);
        pipeline.in_flight_bytes += piece->bytes;
    }
    if (view_.is_connected_to(result.to)) fill_pipeline(result.to, pipeline);
}

bool FetchServer::is_reading_for_voter() const {
    constexpr int64_t kRequestExpiryUs = 5'000'000;
    for (const auto& [node, read] : pending_reads_) {
        const Peer* peer = peers_.find(node);
        const bool is_still_requested = read.epoch == hard_state_.ballot() &&
                                        context_.elapsed_us(read.requested_us) < kRequestExpiryUs;
        if (is_still_requested && peer && find_voter(log_.config(), node, peer->ledger_id()))
            return true;
    }
    return false;
}

}  // namespace assent::core
