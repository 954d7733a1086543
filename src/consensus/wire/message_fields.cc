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

void fill(const DecidedIndexes& from, pb::VerdictPair* to) {
    to->set_confirm(from.confirm.value);
    to->set_stored(from.stored.value);
}

DecidedIndexes decided_indexes_of(const pb::VerdictPair& from) {
    return {Index(from.confirm()), Index(from.stored())};
}

// Encodes a reason and its top-level details. More deeply nested details are omitted.
void fill(const Reason& from, pb::Reason& to, bool with_details = true) {
    to.set_why(uint32_t(from.code));
    to.set_node(from.node.value);
    to.set_number(from.number);
    for (size_t i = 0; i < std::min<size_t>(from.nodes.size(), kMaxNodes); ++i)
        to.add_nodes(from.nodes[i].value);
    for (size_t i = 0; i < std::min<size_t>(from.problems.size(), kMaxNodes); ++i) {
        const NodeProblem& problem = from.problems[i];
        pb::Reason::Trouble* encoded = to.add_troubles();
        encoded->set_node(problem.node.value);
        encoded->set_trouble(uint32_t(problem.kind));
        if (problem.kind == ProblemKind::application)
            encoded->set_application(to_string(problem.application));
    }
    for (size_t i = 0; i < std::min<size_t>(from.names.size(), kMaxNames); ++i)
        to.add_names(from.names[i].substr(0, kMaxNameBytes));
    for (size_t i = 0; with_details && i < std::min<size_t>(from.details.size(), kMaxDetails); ++i)
        fill(from.details[i], *to.add_more(), false);
}

void fill(const WriteAvailability& from, pb::WriteAvailability& to) {
    to.set_write(from.can_write);
    to.set_read(from.can_read);
    if (from.reason) fill(from.reason, *to.mutable_reason());
    to.set_blocked(from.blocked);
    to.set_survives(from.tolerated_failures);
    for (NodeId node : from.critical_nodes) to.add_needed(node.value);
    if (from.tolerance_reason) fill(from.tolerance_reason, *to.mutable_tolerance_reason());
    for (NodeId node : from.in_sync) to.add_in_sync(node.value);
    for (const VoterChange& step : from.voter_changes) {
        if (to.steps_size() >= kMaxVoterChanges) break;
        pb::Step* s = to.add_steps();
        s->set_node(step.node.value);
        fill(step.description, *s->mutable_what());
        fill(step.waits_for, *s->mutable_waits_for());
    }
}

int64_t clamp_duration_us(uint64_t us) { return int64_t(std::min<uint64_t>(us, 1'000'000'000)); }

bool is_within_limits(const pb::Reason& r, bool with_details = true) {
    const auto is_short_enough = [](const std::string& name) {
        return name.size() <= kMaxNameBytes;
    };
    return r.nodes_size() <= kMaxNodes && r.troubles_size() <= kMaxNodes &&
           r.names_size() <= kMaxNames && r.more_size() <= (with_details ? kMaxDetails : 0) &&
           std::all_of(r.names().begin(), r.names().end(), is_short_enough) &&
           std::all_of(r.troubles().begin(), r.troubles().end(),
                       [](const pb::Reason::Trouble& problem) {
                           return problem.application().size() <= kMaxStateNameBytes;
                       }) &&
           std::all_of(r.more().begin(), r.more().end(),
                       [](const pb::Reason& message) { return is_within_limits(message, false); });
}

// Converts a wire value to an 8-bit enum. Larger values, which a later version may send, are
// clamped so that they do not wrap around to a known enumerator.
template <typename Enum> Enum enum_of(uint32_t number) {
    return Enum(std::min<uint32_t>(number, UINT8_MAX));
}

Reason reason(const pb::Reason& from) {
    Reason r{enum_of<ReasonCode>(from.why()), NodeId(from.node()), from.number()};
    for (uint32_t node : from.nodes()) r.nodes.emplace_back(node);
    for (const pb::Reason::Trouble& problem : from.troubles()) {
        const auto kind = enum_of<ProblemKind>(problem.trouble());
        const bool application = kind == ProblemKind::application;
        r.problems.push_back(
            {NodeId(problem.node()), kind,
             application ? parse_app_state(problem.application(), false) : AppState::healthy});
    }
    r.names.assign(from.names().begin(), from.names().end());
    for (const pb::Reason& message : from.more()) r.details.push_back(reason(message));
    return r;
}

WriteAvailability availability(const pb::WriteAvailability& from) {
    WriteAvailability result;
    result.can_write = from.write();
    result.can_read = from.read();
    result.reason = reason(from.reason());
    result.blocked = from.blocked();
    result.tolerated_failures = from.survives();
    for (uint32_t node : from.needed()) result.critical_nodes.emplace_back(node);
    result.tolerance_reason = reason(from.tolerance_reason());
    for (uint32_t node : from.in_sync()) result.in_sync.emplace_back(node);
    for (const pb::Step& s : from.steps())
        result.voter_changes.push_back({NodeId(s.node()), reason(s.what()), reason(s.waits_for())});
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
        body.set_preference(message.preference);
        body.set_application_version(message.application_version);
        body.set_has_waiting_readers(message.has_waiting_readers);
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
        body.set_answer_wanted(message.reply_requested);
        body.set_no_space(message.disk_low);
        body.set_full(message.disk_full);
        body.set_application_state(to_string(message.application));
        body.set_loaded_bytes(message.loading.bytes);
        body.set_estimated_bytes(message.loading.estimated_total_bytes);
        if (message.availability) fill(*message.availability, *body.mutable_availability());
        for (const PeerObservation& known : message.observations) {
            pb::Known* k = body.add_known();
            k->set_ledger(known.ledger.value);
            k->set_incarnation(known.incarnation.value);
            k->set_ballot(known.earlier_progress.ballot.value);
            fill(known.earlier_progress.durable, k->mutable_durable());
            k->set_accepted(known.earlier_progress.accepted.value);
            k->set_ballot_now(known.current_progress.ballot.value);
            fill(known.current_progress.durable, k->mutable_durable_now());
            k->set_accepted_now(known.current_progress.accepted.value);
            k->set_is_vouched_for(known.is_vouched_for);
        }
        body.set_replaces(message.replaced_incarnation.value);
        body.set_older_copy(message.rolled_back);
        body.set_begins(message.epoch_digest);
        for (NodeId node : message.diverged_nodes) body.add_differs(node.value);
        for (Incarnation incarnation : message.dropped_incarnations)
            body.add_dropped(incarnation.value);
        body.set_is_silent(message.is_silent);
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
        body.set_older_copy(message.rolled_back);
        fill(message.confirmed, body.mutable_confirmed());
    }
    void operator()(const Propose& message) const {
        pb::Propose& body = *to.mutable_propose();
        body.set_epoch(message.epoch.value);
        fill(message.previous, body.mutable_previous());
        body.set_last(message.last.value);
        fill(message.announced, body.mutable_verdicts());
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
        body.set_lacks_state(message.needs_snapshot);
        body.set_may_have_forgotten(message.may_have_forgotten);
        body.set_digest(message.digest);
        if (message.needs_snapshot) fill(message.compaction_indexes, body.mutable_begins_with());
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
        body.set_lease_us(message.lease_us);
        body.set_lease_delegated(message.lease_delegated);
        fill(message.last, body.mutable_last());
        fill(message.announced, body.mutable_verdicts());
        body.set_durable(message.durable.value);
        body.set_accepted(message.accepted.value);
        body.set_settled(message.ring_acknowledged);
        fill(message.epoch_entry, body.mutable_begins());
    }
    void operator()(const HeartbeatResponse& message) const {
        pb::HeartbeatAnswer& body = *to.mutable_heartbeat_answer();
        body.set_epoch(message.epoch.value);
        body.set_id(message.id);
        body.set_lease_granted(message.lease_granted);
        body.set_lease_delegated(message.lease_delegated);
        body.set_sync_us(uint64_t(message.sync_us));
        body.set_cpu_wait_us(uint64_t(message.cpu_wait_us));
        body.set_declines_proposals(message.declines_proposals);
    }
    void operator()(const Fetch& message) const {
        pb::Fetch& body = *to.mutable_fetch();
        body.set_epoch(message.epoch.value);
        for (const EpochRun& run : message.runs) {
            pb::Run* r = body.add_runs();
            r->set_epoch(run.epoch.value);
            r->set_first(run.first.value);
            r->set_digest(run.digest);
        }
        fill(message.matched, body.mutable_matched());
        fill(message.last, body.mutable_last());
        body.set_id(message.id);
        body.set_most_bytes(message.max_bytes);
        body.set_window_bytes(message.window_bytes);
    }
    void operator()(const Entries& message) const {
        pb::Entries& body = *to.mutable_served();
        body.set_epoch(message.epoch.value);
        body.set_id(message.id);
        fill(message.previous, body.mutable_previous());
        fill(message.last, body.mutable_last());
        fill(message.announced, body.mutable_verdicts());
        body.set_skip_target(message.skip_target.value);
    }
};

Error list_too_long(const char* list_name) {
    return Error{fmt::format("malformed message: the list of {} is too long", list_name)};
}

Result<Message> status_of(const pb::Status& body) {
    const bool too_many_nodes = body.connections_size() > kMaxNodes ||
                                body.nodelist_size() > kMaxNodes || body.known_size() > kMaxNodes ||
                                body.differs_size() > kMaxNodes || body.voters_size() > kMaxNodes ||
                                body.availability().needed_size() > kMaxNodes ||
                                body.availability().in_sync_size() > kMaxNodes;
    if (too_many_nodes) return list_too_long("nodes");
    auto is_oversized = [](const pb::Step& s) {
        return !is_within_limits(s.what()) || !is_within_limits(s.waits_for());
    };
    const auto& steps = body.availability().steps();
    if (steps.size() > kMaxVoterChanges) return list_too_long("voter changes");
    if (body.application_state().size() > kMaxStateNameBytes ||
        !is_within_limits(body.availability().reason()) ||
        !is_within_limits(body.availability().tolerance_reason()) ||
        std::any_of(steps.begin(), steps.end(), is_oversized))
        return Error{"malformed message: a reason string is too long"};
    Status message;
    message.ballot = Epoch(body.ballot());
    message.last = position(body.last());
    message.master_epoch = Epoch(body.master_epoch());
    message.master = NodeId(body.master());
    for (uint32_t node : body.connections()) message.connections.emplace_back(node);
    message.reaches_arbiters = body.reaches_arbiters();
    message.loss_percent = std::min(body.loss_percent(), 100u);
    message.application = parse_app_state(body.application_state(), body.application_healthy());
    message.preference = body.preference();
    message.application_version = body.application_version();
    message.has_waiting_readers = body.has_waiting_readers();
    message.priority = body.priority();
    message.sync_us = clamp_duration_us(body.sync_us());
    for (const pb::ListedNode& n : body.nodelist())
        message.nodelist.push_back({NodeId(n.node()), n.votes()});
    message.ledger_empty = body.ledger_empty();
    message.protocol_min = body.protocol_min();
    message.protocol_max = body.protocol_max();
    message.reply_requested = body.answer_wanted();
    message.disk_low = body.no_space();
    message.disk_full = body.full();
    message.loading = {body.loaded_bytes(), body.estimated_bytes()};
    if (body.has_availability()) message.availability = availability(body.availability());
    for (const pb::Known& k : body.known()) {
        const ReportedProgress earlier{Epoch(k.ballot()), position(k.durable()),
                                       Index(k.accepted())};
        message.observations.push_back(
            {LedgerId(k.ledger()),
             Incarnation(k.incarnation()),
             earlier,
             {Epoch(k.ballot_now()), position(k.durable_now()), Index(k.accepted_now())},
             k.is_vouched_for()});
    }
    message.replaced_incarnation = Incarnation(body.replaces());
    message.rolled_back = body.older_copy();
    message.epoch_digest = body.begins();
    for (uint32_t node : body.differs()) message.diverged_nodes.emplace_back(node);
    for (uint64_t incarnation : body.dropped())
        message.dropped_incarnations.emplace_back(incarnation);
    message.is_silent = body.is_silent();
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
                body.lacks_state(),     decided_indexes_of(body.begins_with()),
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
                  position(body.last()), body.id(), body.most_bytes()};
    message.window_bytes = body.window_bytes();
    for (const pb::Run& r : body.runs())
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
                                position(body.last()), body.older_copy(),
                                position(body.confirmed())});
        }
        case pb::Envelope::kPropose: {
            const pb::Propose& body = e.propose();
            return Message(Propose{Epoch(body.epoch()),
                                   position(body.previous()),
                                   {},
                                   Index(body.last()),
                                   decided_indexes_of(body.verdicts())});
        }
        case pb::Envelope::kStepDown: return Message(StepDown{Epoch(e.step_down().epoch())});
        case pb::Envelope::kTransfer:
            return Message(Transfer{Epoch(e.transfer().epoch()), NodeId(e.transfer().target())});
        case pb::Envelope::kAck: return ack_of(e.ack());
        case pb::Envelope::kHeartbeat: {
            const pb::Heartbeat& body = e.heartbeat();
            return Message(Heartbeat{Epoch(body.epoch()), body.id(), body.lease_us(),
                                     position(body.last()), decided_indexes_of(body.verdicts()),
                                     Index(body.durable()), Index(body.accepted()), body.settled(),
                                     position(body.begins()), body.lease_delegated()});
        }
        case pb::Envelope::kHeartbeatAnswer: {
            const pb::HeartbeatAnswer& body = e.heartbeat_answer();
            return Message(HeartbeatResponse{Epoch(body.epoch()), body.id(), body.lease_granted(),
                                             clamp_duration_us(body.sync_us()),
                                             clamp_duration_us(body.cpu_wait_us()),
                                             body.declines_proposals(), body.lease_delegated()});
        }
        case pb::Envelope::kFetch: return fetch_of(e.fetch());
        case pb::Envelope::kServed: {
            const pb::Entries& body = e.served();
            return Message(Entries{Epoch(body.epoch()),
                                   body.id(),
                                   position(body.previous()),
                                   {},
                                   position(body.last()),
                                   decided_indexes_of(body.verdicts()),
                                   nullptr,
                                   Index(body.skip_target())});
        }
        case pb::Envelope::BODY_NOT_SET: break;
    }
    return Error{"malformed message: unknown message type"};
}

}  // namespace assent::wire
