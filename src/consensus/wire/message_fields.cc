#include "consensus/wire/message_fields.h"

#include <fmt/format.h>

#include <algorithm>

#include "consensus/wire/entry_codec.h"

namespace assent::wire {

void fill(const Position& from, pb::Position* to) {
    to->set_epoch(from.epoch.value);
    to->set_index(from.index.value);
    to->set_digest(from.digest);
}

Position position(const pb::Position& from) {
    return {Epoch(from.epoch()), Index(from.index()), from.digest()};
}

namespace {

// The overloads in this namespace would otherwise hide the public ones.
using wire::fill;

// The maximum length of a list of nodes in a STATUS message.
constexpr int kMaxNodes = 1024;
constexpr size_t kMaxStateNameBytes = 64;
// The maximum number of names in a Reason.
constexpr int kMaxNames = 64;
constexpr size_t kMaxNameBytes = 1024;
constexpr int kMaxDetails = 16;

void fill(const DecidedIndexes& from, pb::DecidedIndexes* to) {
    to->set_confirm(from.confirm.value);
    to->set_stored(from.stored.value);
}

DecidedIndexes decided_indexes_of(const pb::DecidedIndexes& from) {
    return {Index(from.confirm()), Index(from.stored())};
}

// Encodes a reason and its top-level details. More deeply nested details are omitted.
void fill(const Reason& from, pb::Reason& to, bool with_details = true) {
    to.set_code(uint32_t(from.code));
    to.set_node(from.node.value);
    to.set_number(from.number);
    for (size_t i = 0; i < std::min<size_t>(from.nodes.size(), kMaxNodes); ++i)
        to.add_nodes(from.nodes[i].value);
    for (size_t i = 0; i < std::min<size_t>(from.problems.size(), kMaxNodes); ++i) {
        const NodeProblem& problem = from.problems[i];
        pb::Reason::NodeProblem* encoded = to.add_problems();
        encoded->set_node(problem.node.value);
        encoded->set_kind(uint32_t(problem.kind));
        if (problem.kind == ProblemKind::application)
            encoded->set_application(to_string(problem.application));
    }
    for (size_t i = 0; i < std::min<size_t>(from.names.size(), kMaxNames); ++i)
        to.add_names(from.names[i].substr(0, kMaxNameBytes));
    for (size_t i = 0; with_details && i < std::min<size_t>(from.details.size(), kMaxDetails); ++i)
        fill(from.details[i], *to.add_details(), false);
}

void fill(const WriteAvailability& from, pb::WriteAvailability& to) {
    to.set_can_write(from.can_write);
    to.set_can_read(from.can_read);
    if (from.reason) fill(from.reason, *to.mutable_reason());
    to.set_blocked(from.blocked);
    to.set_tolerated_failures(from.tolerated_failures);
    for (NodeId node : from.critical_nodes) to.add_critical_nodes(node.value);
    if (from.tolerance_reason) fill(from.tolerance_reason, *to.mutable_tolerance_reason());
    for (NodeId node : from.in_sync) to.add_in_sync(node.value);
    for (const VoterChange& change : from.voter_changes) {
        if (to.voter_changes_size() >= kMaxVoterChanges) break;
        pb::VoterChange* encoded = to.add_voter_changes();
        encoded->set_node(change.node.value);
        fill(change.description, *encoded->mutable_description());
        fill(change.waits_for, *encoded->mutable_waits_for());
    }
}

int64_t clamp_duration_us(uint64_t us) { return int64_t(std::min<uint64_t>(us, 1'000'000'000)); }

bool is_within_limits(const pb::Reason& r, bool with_details = true) {
    const auto is_short_enough = [](const std::string& name) {
        return name.size() <= kMaxNameBytes;
    };
    return r.nodes_size() <= kMaxNodes && r.problems_size() <= kMaxNodes &&
           r.names_size() <= kMaxNames && r.details_size() <= (with_details ? kMaxDetails : 0) &&
           std::all_of(r.names().begin(), r.names().end(), is_short_enough) &&
           std::all_of(r.problems().begin(), r.problems().end(),
                       [](const pb::Reason::NodeProblem& problem) {
                           return problem.application().size() <= kMaxStateNameBytes;
                       }) &&
           std::all_of(r.details().begin(), r.details().end(),
                       [](const pb::Reason& message) { return is_within_limits(message, false); });
}

// Converts a wire value to an 8-bit enum. Larger values, which a later version may send, are
// clamped so that they do not wrap around to a known enumerator.
template <typename Enum> Enum enum_of(uint32_t number) {
    return Enum(std::min<uint32_t>(number, UINT8_MAX));
}

Reason reason(const pb::Reason& from) {
    Reason r{enum_of<ReasonCode>(from.code()), NodeId(from.node()), from.number()};
    for (uint32_t node : from.nodes()) r.nodes.emplace_back(node);
    for (const pb::Reason::NodeProblem& problem : from.problems()) {
        const auto kind = enum_of<ProblemKind>(problem.kind());
        const bool application = kind == ProblemKind::application;
        r.problems.push_back(
            {NodeId(problem.node()), kind,
             application ? parse_app_state(problem.application(), false) : AppState::healthy});
    }
    r.names.assign(from.names().begin(), from.names().end());
    for (const pb::Reason& message : from.details()) r.details.push_back(reason(message));
    return r;
}

WriteAvailability availability(const pb::WriteAvailability& from) {
    WriteAvailability result;
    result.can_write = from.can_write();
    result.can_read = from.can_read();
    result.reason = reason(from.reason());
    result.blocked = from.blocked();
    result.tolerated_failures = from.tolerated_failures();
    for (uint32_t node : from.critical_nodes()) result.critical_nodes.emplace_back(node);
    result.tolerance_reason = reason(from.tolerance_reason());
    for (uint32_t node : from.in_sync()) result.in_sync.emplace_back(node);
    for (const pb::VoterChange& encoded : from.voter_changes())
        result.voter_changes.push_back(
            {NodeId(encoded.node()), reason(encoded.description()), reason(encoded.waits_for())});
    return result;
}

// A visitor that copies the fields of each message type into the body of the envelope.
struct BodyEncoder {
    pb::Envelope& to;

    void operator()(const Status& message) const {
        pb::Status& body = *to.mutable_status();
        body.set_ballot(message.ballot.value);
        fill(message.last, body.mutable_last());
        body.set_master_epoch(message.master_epoch.value);
        body.set_master(message.master.value);
        for (NodeId node : message.connections) body.add_connections(node.value);
        body.set_reaches_arbiters(message.reaches_arbiters);
        body.set_loss_percent(message.loss_percent);
        body.set_application_healthy(can_accept_writes(message.application));
        body.set_application_version(message.application_version);
        body.set_priority(message.priority);
        body.set_sync_us(uint64_t(message.sync_us));
        for (const ListedNode& node : message.nodelist) {
            pb::ListedNode* n = body.add_nodelist();
            n->set_node(node.node.value);
            n->set_votes(node.votes);
        }
        body.set_ledger_empty(message.ledger_empty);
        body.set_protocol_min(message.protocol_min);
        body.set_protocol_max(message.protocol_max);
        body.set_reply_requested(message.reply_requested);
        body.set_disk_low(message.disk_low);
        body.set_disk_full(message.disk_full);
        body.set_application(to_string(message.application));
        body.set_loading_bytes(message.loading.bytes);
        body.set_loading_estimated_total_bytes(message.loading.estimated_total_bytes);
        if (message.availability) fill(*message.availability, *body.mutable_availability());
        for (const PeerObservation& observed : message.observations) {
            pb::PeerObservation* encoded = body.add_observations();
            encoded->set_ledger(observed.ledger.value);
            encoded->set_incarnation(observed.incarnation.value);
            encoded->set_earlier_ballot(observed.earlier_progress.ballot.value);
            fill(observed.earlier_progress.durable, encoded->mutable_earlier_durable());
            encoded->set_earlier_accepted(observed.earlier_progress.accepted.value);
            encoded->set_current_ballot(observed.current_progress.ballot.value);
            fill(observed.current_progress.durable, encoded->mutable_current_durable());
            encoded->set_current_accepted(observed.current_progress.accepted.value);
            encoded->set_is_vouched_for(observed.is_vouched_for);
        }
        body.set_replaced_incarnation(message.replaced_incarnation.value);
        body.set_rolled_back(message.rolled_back);
        body.set_epoch_digest(message.epoch_digest);
        for (NodeId node : message.diverged_nodes) body.add_diverged_nodes(node.value);
        for (Incarnation incarnation : message.dropped_incarnations)
            body.add_dropped_incarnations(incarnation.value);
        body.set_is_silent(message.is_silent);
        body.set_is_unverified(message.is_unverified);
        for (NodeId node : message.voters) body.add_voters(node.value);
        fill(message.outline, body.mutable_outline());
        if (message.confirmed) fill(message.confirmed, body.mutable_confirmed());
        if (message.missing) fill(message.missing, body.mutable_missing());
        if (message.disputed) fill(message.disputed, body.mutable_disputed());
    }
    void operator()(const VoteRequest& message) const {
        pb::VoteRequest& body = *to.mutable_vote_request();
        body.set_epoch(message.epoch.value);
        fill(message.last, body.mutable_last());
        body.set_handover(message.handover);
        fill(message.outline, body.mutable_outline());
    }
    void operator()(const Vote& message) const {
        pb::Vote& body = *to.mutable_vote();
        body.set_epoch(message.epoch.value);
        body.set_granted(message.granted);
        body.set_ballot(message.ballot.value);
        fill(message.last, body.mutable_last());
        body.set_rolled_back(message.rolled_back);
        fill(message.confirmed, body.mutable_confirmed());
    }
    void operator()(const Propose& message) const {
        pb::Propose& body = *to.mutable_propose();
        body.set_epoch(message.epoch.value);
        fill(message.previous, body.mutable_previous());
        body.set_last(message.last.value);
        fill(message.announced, body.mutable_announced());
    }
    void operator()(const StepDown& message) const {
        to.mutable_step_down()->set_epoch(message.epoch.value);
    }
    void operator()(const Transfer& message) const {
        pb::Transfer& body = *to.mutable_transfer();
        body.set_epoch(message.epoch.value);
        body.set_target(message.target.value);
    }
    void operator()(const Ack& message) const {
        pb::Ack& body = *to.mutable_ack();
        body.set_epoch(message.epoch.value);
        body.set_durable(message.durable.value);
        body.set_accepted(message.accepted.value);
        body.set_needs_snapshot(message.needs_snapshot);
        body.set_may_have_forgotten(message.may_have_forgotten);
        body.set_digest(message.digest);
        if (message.needs_snapshot)
            fill(message.compaction_indexes, body.mutable_compaction_indexes());
        for (const Rejection& r : message.rejected) {
            pb::Rejection* rejection = body.add_rejected();
            rejection->set_index(r.index.value);
            rejection->set_reason(r.reason);
        }
    }
    void operator()(const Heartbeat& message) const {
        pb::Heartbeat& body = *to.mutable_heartbeat();
        body.set_epoch(message.epoch.value);
        body.set_id(message.id);
        fill(message.last, body.mutable_last());
        fill(message.announced, body.mutable_announced());
        body.set_durable(message.durable.value);
        body.set_accepted(message.accepted.value);
        body.set_ring_acknowledged(message.ring_acknowledged);
        fill(message.epoch_entry, body.mutable_epoch_entry());
    }
    void operator()(const ReadRound& message) const {
        pb::ReadRound& body = *to.mutable_read_round();
        body.set_epoch(message.epoch.value);
        body.set_id(message.id);
    }
    void operator()(const Announce& message) const {
        pb::Announce& body = *to.mutable_announce();
        body.set_epoch(message.epoch.value);
        fill(message.announced, body.mutable_announced());
    }
    void operator()(const HeartbeatResponse& message) const {
        pb::HeartbeatResponse& body = *to.mutable_heartbeat_response();
        body.set_epoch(message.epoch.value);
        body.set_id(message.id);
        body.set_sync_us(uint64_t(message.sync_us));
        body.set_cpu_wait_us(uint64_t(message.cpu_wait_us));
        body.set_recent_sync_us(uint64_t(message.recent_sync_us));
        body.set_declines_proposals(message.declines_proposals);
    }
    void operator()(const Fetch& message) const {
        pb::Fetch& body = *to.mutable_fetch();
        body.set_epoch(message.epoch.value);
        for (const EpochRun& run : message.runs) {
            pb::EpochRun* r = body.add_runs();
            r->set_epoch(run.epoch.value);
            r->set_first(run.first.value);
            r->set_digest(run.digest);
        }
        fill(message.matched, body.mutable_matched());
        fill(message.last, body.mutable_last());
        body.set_id(message.id);
        body.set_max_bytes(message.max_bytes);
        body.set_window_bytes(message.window_bytes);
    }
    void operator()(const Entries& message) const {
        pb::Entries& body = *to.mutable_served();
        body.set_epoch(message.epoch.value);
        body.set_id(message.id);
        fill(message.previous, body.mutable_previous());
        fill(message.last, body.mutable_last());
        fill(message.announced, body.mutable_announced());
        body.set_skip_target(message.skip_target.value);
    }
};

Error list_too_long(const char* list_name) {
    return Error{fmt::format("malformed message: the list of {} is too long", list_name)};
}

Result<Message> status_of(const pb::Status& body) {
    const bool too_many_nodes =
        body.connections_size() > kMaxNodes || body.nodelist_size() > kMaxNodes ||
        body.observations_size() > kMaxNodes || body.diverged_nodes_size() > kMaxNodes ||
        body.voters_size() > kMaxNodes || body.availability().critical_nodes_size() > kMaxNodes ||
        body.availability().in_sync_size() > kMaxNodes;
    if (too_many_nodes) return list_too_long("nodes");
    auto is_oversized = [](const pb::VoterChange& encoded) {
        return !is_within_limits(encoded.description()) || !is_within_limits(encoded.waits_for());
    };
    const auto& changes = body.availability().voter_changes();
    if (changes.size() > kMaxVoterChanges) return list_too_long("voter changes");
    if (body.application().size() > kMaxStateNameBytes ||
        !is_within_limits(body.availability().reason()) ||
        !is_within_limits(body.availability().tolerance_reason()) ||
        std::any_of(changes.begin(), changes.end(), is_oversized))
        return Error{"malformed message: a reason string is too long"};
    Status message;
    message.ballot = Epoch(body.ballot());
    message.last = position(body.last());
    message.master_epoch = Epoch(body.master_epoch());
    message.master = NodeId(body.master());
    for (uint32_t node : body.connections()) message.connections.emplace_back(node);
    message.reaches_arbiters = body.reaches_arbiters();
    message.loss_percent = std::min(body.loss_percent(), 100u);
    message.application = parse_app_state(body.application(), body.application_healthy());
    message.application_version = body.application_version();
    message.priority = body.priority();
    message.sync_us = clamp_duration_us(body.sync_us());
    for (const pb::ListedNode& n : body.nodelist())
        message.nodelist.push_back({NodeId(n.node()), n.votes()});
    message.ledger_empty = body.ledger_empty();
    message.protocol_min = body.protocol_min();
    message.protocol_max = body.protocol_max();
    message.reply_requested = body.reply_requested();
    message.disk_low = body.disk_low();
    message.disk_full = body.disk_full();
    message.loading = {body.loading_bytes(), body.loading_estimated_total_bytes()};
    if (body.has_availability()) message.availability = availability(body.availability());
    for (const pb::PeerObservation& encoded : body.observations()) {
        const ReportedProgress earlier{Epoch(encoded.earlier_ballot()),
                                       position(encoded.earlier_durable()),
                                       Index(encoded.earlier_accepted())};
        message.observations.push_back(
            {LedgerId(encoded.ledger()),
             Incarnation(encoded.incarnation()),
             earlier,
             {Epoch(encoded.current_ballot()), position(encoded.current_durable()),
              Index(encoded.current_accepted())},
             encoded.is_vouched_for()});
    }
    message.replaced_incarnation = Incarnation(body.replaced_incarnation());
    message.rolled_back = body.rolled_back();
    message.epoch_digest = body.epoch_digest();
    for (uint32_t node : body.diverged_nodes()) message.diverged_nodes.emplace_back(node);
    for (uint64_t incarnation : body.dropped_incarnations())
        message.dropped_incarnations.emplace_back(incarnation);
    message.is_silent = body.is_silent();
    message.is_unverified = body.is_unverified();
    for (uint32_t node : body.voters()) message.voters.emplace_back(node);
    std::optional<LedgerOutline> outline = outline_of(body.outline());
    if (!outline) return list_too_long("epochs or losses");
    message.outline = std::move(*outline);
    message.confirmed = entry_id_of(body.confirmed());
    message.missing = entry_id_of(body.missing());
    message.disputed = entry_id_of(body.disputed());
    return Message(std::move(message));
}

Result<Message> ack_of(const pb::Ack& body) {
    if (body.rejected_size() > int(kMaxRejections)) return list_too_long("rejected entries");
    Ack message{Epoch(body.epoch()),    Index(body.durable()),
                Index(body.accepted()), {},
                body.needs_snapshot(),  decided_indexes_of(body.compaction_indexes()),
                body.digest(),          body.may_have_forgotten()};
    for (const pb::Rejection& r : body.rejected()) {
        if (r.reason().size() > kMaxReasonBytes)
            return Error{"malformed message: a reason string is too long"};
        message.rejected.push_back({Index(r.index()), r.reason()});
    }
    return Message(std::move(message));
}

Result<Message> fetch_of(const pb::Fetch& body) {
    if (body.runs_size() > int(kMaxFetchRuns)) return list_too_long("runs");
    Fetch message{Epoch(body.epoch()),   {},        position(body.matched()),
                  position(body.last()), body.id(), body.max_bytes()};
    message.window_bytes = body.window_bytes();
    for (const pb::EpochRun& r : body.runs())
        message.runs.push_back({Epoch(r.epoch()), Index(r.first()), r.digest()});
    return Message(std::move(message));
}

}  // namespace

void fill(const Header& from, pb::Header& to) {
    to.set_version(from.version);
    to.set_cluster_high(from.cluster.high);
    to.set_cluster_low(from.cluster.low);
    to.set_from(from.from.value);
    to.set_to(from.to.value);
    to.set_ledger(from.ledger.value);
    to.set_incarnation(from.incarnation.value);
    to.set_ring_representative(from.ring.representative.value);
    to.set_ring_sequence(from.ring.sequence);
    to.set_sequence(from.sequence);
}

void fill(const Message& from, pb::Envelope& to) { std::visit(BodyEncoder{to}, from); }

Header header_of(const pb::Header& from) {
    Header h;
    h.version = from.version();
    h.cluster = {from.cluster_high(), from.cluster_low()};
    h.from = NodeId(from.from());
    h.to = NodeId(from.to());
    h.ledger = LedgerId(from.ledger());
    h.incarnation = Incarnation(from.incarnation());
    h.ring = {NodeId(from.ring_representative()), from.ring_sequence()};
    h.sequence = from.sequence();
    return h;
}

Result<Message> message_of(const pb::Envelope& e) {
    switch (e.body_case()) {
        case pb::Envelope::kStatus: return status_of(e.status());
        case pb::Envelope::kVoteRequest: {
            const pb::VoteRequest& body = e.vote_request();
            std::optional<LedgerOutline> outline = outline_of(body.outline());
            if (!outline) return list_too_long("epochs or losses");
            return Message(VoteRequest{Epoch(body.epoch()), position(body.last()), body.handover(),
                                       nullptr, std::move(*outline)});
        }
        case pb::Envelope::kVote: {
            const pb::Vote& body = e.vote();
            return Message(Vote{Epoch(body.epoch()), body.granted(), Epoch(body.ballot()),
                                position(body.last()), body.rolled_back(),
                                position(body.confirmed())});
        }
        case pb::Envelope::kPropose: {
            const pb::Propose& body = e.propose();
            return Message(Propose{Epoch(body.epoch()),
                                   position(body.previous()),
                                   {},
                                   Index(body.last()),
                                   decided_indexes_of(body.announced())});
        }
        case pb::Envelope::kStepDown: return Message(StepDown{Epoch(e.step_down().epoch())});
        case pb::Envelope::kTransfer:
            return Message(Transfer{Epoch(e.transfer().epoch()), NodeId(e.transfer().target())});
        case pb::Envelope::kAck: return ack_of(e.ack());
        case pb::Envelope::kHeartbeat: {
            const pb::Heartbeat& body = e.heartbeat();
            return Message(Heartbeat{Epoch(body.epoch()), body.id(), position(body.last()),
                                     decided_indexes_of(body.announced()), Index(body.durable()),
                                     Index(body.accepted()), body.ring_acknowledged(),
                                     position(body.epoch_entry())});
        }
        case pb::Envelope::kReadRound:
            return Message(ReadRound{Epoch(e.read_round().epoch()), e.read_round().id()});
        case pb::Envelope::kAnnounce:
            return Message(Announce{Epoch(e.announce().epoch()),
                                    decided_indexes_of(e.announce().announced())});
        case pb::Envelope::kHeartbeatResponse: {
            const pb::HeartbeatResponse& body = e.heartbeat_response();
            return Message(
                HeartbeatResponse{Epoch(body.epoch()), body.id(), clamp_duration_us(body.sync_us()),
                                  clamp_duration_us(body.cpu_wait_us()), body.declines_proposals(),
                                  clamp_duration_us(body.recent_sync_us())});
        }
        case pb::Envelope::kFetch: return fetch_of(e.fetch());
        case pb::Envelope::kServed: {
            const pb::Entries& body = e.served();
            return Message(Entries{Epoch(body.epoch()),
                                   body.id(),
                                   position(body.previous()),
                                   {},
                                   position(body.last()),
                                   decided_indexes_of(body.announced()),
                                   nullptr,
                                   Index(body.skip_target())});
        }
        case pb::Envelope::BODY_NOT_SET: break;
    }
    return Error{"malformed message: unknown message type"};
}

}  // namespace assent::wire
