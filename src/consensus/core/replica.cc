// Owns the components of the core, dispatches each event and message to its handler, and performs
// the work that follows every event. See core/components.h for an overview of the components.
#include "consensus/core/replica.h"

#include <algorithm>
#include <utility>
#include <variant>

#include "consensus/core/arbiters/arbiter_client.h"
#include "consensus/core/arbiters/in_sync_tracker.h"
#include "consensus/core/assert.h"
#include "consensus/core/components.h"
#include "consensus/core/context.h"
#include "consensus/core/election/departure.h"
#include "consensus/core/election/election.h"
#include "consensus/core/election/handover.h"
#include "consensus/core/election/master_state.h"
#include "consensus/core/election/mastership.h"
#include "consensus/core/election/suitability.h"
#include "consensus/core/membership/bootstrap.h"
#include "consensus/core/membership/cluster_view.h"
#include "consensus/core/membership/peer_table.h"
#include "consensus/core/membership/reconfiguration.h"
#include "consensus/core/outbox.h"
#include "consensus/core/reads/heartbeats.h"
#include "consensus/core/reads/read_queue.h"
#include "consensus/core/replication/canceller.h"
#include "consensus/core/replication/directive_proposer.h"
#include "consensus/core/replication/fetch_server.h"
#include "consensus/core/replication/follower.h"
#include "consensus/core/replication/local_application.h"
#include "consensus/core/replication/outcome_tracker.h"
#include "consensus/core/replication/progress_tracker.h"
#include "consensus/core/replication/proposer.h"
#include "consensus/core/status/availability_monitor.h"
#include "consensus/core/status/reporter.h"
#include "consensus/core/status/stale_flags.h"
#include "consensus/core/status/status_sender.h"
#include "consensus/core/status/voter_health.h"
#include "consensus/core/storage/compaction.h"
#include "consensus/core/storage/durability.h"
#include "consensus/core/storage/hard_state.h"
#include "consensus/core/storage/log.h"
#include "consensus/core/storage/storage.h"
#include "consensus/core/trust/ledger_trust.h"
#include "consensus/core/update_builder.h"

namespace assent {

namespace {

// Combines lambdas into one visitor for std::visit.
template <typename... Lambdas> struct Overloaded : Lambdas... { using Lambdas::operator()...; };
template <typename... Lambdas> Overloaded(Lambdas...) -> Overloaded<Lambdas...>;

}  // namespace

class Replica::Impl {
  public:
    Impl(const Options& replica_options, RecoveredLedger&& recovered);

    // See Replica::step().
    Update step(int64_t now_us, Event&& event, int64_t wall_ms);

  private:
    // Passes `event` to its handler, which may move from it.
    void dispatch_event(Event& event);
    // Reacts to a restart of the sender or to a lost message. Returns false to drop the message.
    bool admit_message(const event::MessageReceived& received);
    // Passes a message from another node to its handler, unless the message must be dropped.
    void dispatch_message(event::MessageReceived& received);

    // The handlers of the events and messages that concern more than one component.
    void handle_start(const event::Start& start);
    void handle_tick();
    void handle_persisted(PersistSeq seq);
    void handle_abandon_request(Token token);
    void handle_status(const Header& header, const Status& status);
    void handle_view(const event::View& new_view);
    void handle_cpg_lost();
    void handle_quorum(bool is_quorate);
    void handle_connections(const event::Connections& connections);
    void handle_transport_report(const event::TransportReport& report);

    // Runs the timers for elections, STATUS messages and the bootstrap.
    void run_election_timers();
    // Performs the work that follows an event: writes the changes, decides entries and sends
    // messages.
    void finish_step();
    // The parts of finish_step() that decide and deliver entries in each role.
    void advance_as_master();
    void advance_as_follower();
    // Delivers the decided entries, and releases them from memory.
    void deliver_decided_entries();
    // Returns the time at which the next tick is needed, or kNever.
    int64_t next_deadline_us() const;

    // The deadline that was computed in the last full step.
    int64_t deadline_us_ = kNever;
    // References to the fields below, from which each component copies the ones that it needs.
    const core::Components components_{options,       context,      update,      outbox,
                                       log,           durability,   hard_state,  storage,
                                       compaction,    proposer,     follower,    progress,
                                       canceller,     outcomes,     application, fetch_server,
                                       master_state,  election,     mastership,  handover,
                                       departure,     suitability,  heartbeats,  reads,
                                       view,          peers,        bootstrap,   reconfiguration,
                                       arbiters,      in_sync,      trust,       stale,
                                       status_sender, voter_health, availability};

  public:
    // The components are public only so that Replica's accessors below can read them.
    const Options options;
    core::Context context;
    core::UpdateBuilder update;
    core::Outbox outbox{components_};
    core::Log log;
    core::Durability durability;
    core::HardState hard_state;
    core::Storage storage;
    core::Compaction compaction;
    core::Proposer proposer{components_};
    core::DirectiveProposer directive_proposer{components_};
    core::Follower follower{components_};
    core::ProgressTracker progress{components_};
    core::Canceller canceller{components_};
    core::OutcomeTracker outcomes;
    core::LocalApplication application;
    core::FetchServer fetch_server{components_};
    core::MasterState master_state{components_};
    core::Election election{components_};
    core::Mastership mastership{components_};
    core::Handover handover{components_};
    core::Departure departure{components_};
    core::Suitability suitability{components_};
    core::Heartbeats heartbeats{components_};
    core::ReadQueue reads{components_};
    core::ClusterView view{components_};
    core::PeerTable peers{components_};
    core::Bootstrap bootstrap{components_};
    core::Reconfiguration reconfiguration{components_};
    core::ArbiterClient arbiters{components_};
    core::InSyncTracker in_sync{components_};
    core::LedgerTrust trust;
    core::StaleFlags stale;
    core::StatusSender status_sender{components_};
    core::VoterHealth voter_health{components_};
    core::AvailabilityMonitor availability{components_};
    core::Reporter reporter{components_};
};

Replica::Impl::Impl(const Options& replica_options, RecoveredLedger&& recovered)
    : options(replica_options), context(options.random_seed),
      durability(recovered.last.index, recovered.accepted_index),
      hard_state(recovered.state, durability), storage(components_, recovered.accepted_index),
      compaction(components_, recovered.compaction_point), outcomes(components_, recovered),
      application(components_, recovered.accepted_index), trust(components_, recovered) {
    ASSENT_ASSERT(outcomes.confirm_index() <= recovered.last.index);
    ASSENT_ASSERT(hard_state.self().node == options.node);
    log.restore(recovered.last, std::move(recovered.runs), std::move(recovered.configs),
                recovered.undecided_entries(), outcomes.confirm_index(),
                std::move(recovered.digests), std::move(recovered.directives),
                recovered.decided_fencing_number);
    outcomes.track_recovered_entries();
}

Update Replica::Impl::step(int64_t now_us, Event&& event, int64_t wall_ms) {
    update.begin();
    context.begin_step(now_us, wall_ms);
    dispatch_event(event);
    // The most frequent event skips the rest of the step. A write is only queued until the next
    // flush, and a read only starts a round.
    if (std::holds_alternative<event::ClientRequests>(event)) {
        outbox.flush();
        if (master_state.is_master())
            deadline_us_ =
                std::min(deadline_us_, std::max(heartbeats.next_deadline_us(), context.now_us()));
    } else {
        finish_step();
        deadline_us_ = next_deadline_us();
    }
    return update.finish(deadline_us_);
}

void Replica::Impl::dispatch_event(Event& event) {
    const Overloaded handlers{
        [&](event::Start& start) { handle_start(start); },
        [&](event::Tick&) { handle_tick(); },
        [&](event::MessageReceived& received) { dispatch_message(received); },

        // Requests from clients and operators
        [&](event::ClientRequests& requests) {
            proposer.handle_writes(requests.writes);
            reads.handle_reads(requests.reads);
        },
        [&](event::Flush&) {
            proposer.propose_queued_writes();
            heartbeats.announce_if_pending();
        },
        [&](event::QueryOutcome& query) { proposer.handle_outcome_query(query); },
        [&](event::AbandonRequest& request) { handle_abandon_request(request.token); },
        [&](event::MoveMaster& request) { handover.handle_move_master(request); },
        [&](event::Leave&) { departure.begin(); },
        [&](event::Bootstrap& request) { bootstrap.handle_bootstrap_request(request); },
        [&](event::Recover& request) { bootstrap.handle_recover_request(request); },
        [&](event::NewHistory& request) { directive_proposer.handle_new_history(request); },
        [&](event::AbandonedWrite& report) { directive_proposer.handle_abandoned_write(report); },
        [&](event::Skip& request) { directive_proposer.handle_skip(request); },
        [&](event::ProposeMembers& request) { proposer.handle_members(request); },
        [&](event::AcceptLoss& request) { directive_proposer.handle_accept_loss(request); },

        // The ledger
        [&](event::Persisted& persisted) { handle_persisted(persisted.seq); },
        [&](event::EntriesRead& result) { fetch_server.handle_entries_read(result); },
        [&](event::DiskSpaceChanged& disk) { storage.handle_disk_space(disk.space); },

        // The application and the host
        [&](event::PrepareResults& results) { application.handle_prepare_results(results); },
        [&](event::Applied& applied) { application.handle_applied(applied.index); },
        [&](event::ApplicationAttached& attached) { application.handle_attached(attached); },
        [&](event::ApplicationStateChanged& change) {
            application.handle_state_change(change.state);
        },
        [&](event::SnapshotProgress& snapshot) {
            application.handle_snapshot_progress(snapshot.loading);
        },
        [&](event::ApplicationVersion& change) {
            peers.set_own_application_version(change.version);
        },
        [&](event::CpuWait& wait) { suitability.set_cpu_wait_us(wait.us); },

        // Corosync and the transport
        [&](event::View& new_view) { handle_view(new_view); },
        [&](event::CpgLost&) { handle_cpg_lost(); },
        [&](event::Quorum& quorum) { handle_quorum(quorum.quorate); },
        [&](event::NodeList& nodelist) { view.set_nodelist(nodelist); },
        [&](event::Connections& connections) { handle_connections(connections); },
        [&](event::TransportReport& report) { handle_transport_report(report); },

        // Arbiters
        [&](event::ArbitersConfigured& configured) { arbiters.set_configured(configured); },
        [&](event::ArbiterConnection& change) { arbiters.handle_connection_change(change); },
        [&](event::ArbiterResponse& response) { arbiters.handle_response(response); },
        [&](event::PacketLoss& loss) { suitability.set_loss_percent(loss.percent); },
    };
    std::visit(handlers, event);
}

bool Replica::Impl::admit_message(const event::MessageReceived& received) {
    const NodeId from = received.header.from;
    const core::PeerTable::Sender sender = peers.identify_sender(received);
    if (sender == core::PeerTable::Sender::refused) return false;
    if (sender == core::PeerTable::Sender::restarted) {
        progress.reset_acknowledgements(from);
        // Mastership does not survive a restart (rule R1).
        if (from == master_state.master()) election.forget_master({"master {} restarted", from});
    }
    if (from == master_state.master() && peers.follows_cpg_gap(received))
        follower.expect_missing_entries();
    return peers.admit(received);
}

void Replica::Impl::dispatch_message(event::MessageReceived& received) {
    if (trust.is_exiting() || !admit_message(received)) return;
    const Header& header = received.header;
    const Overloaded handlers{
        // Replication
        [&](Propose& proposal) { follower.handle_propose(header, proposal); },
        [&](Ack& ack) { progress.handle_ack(header, ack); },
        [&](Fetch& fetch) { fetch_server.handle_fetch(header, fetch); },
        [&](Entries& response) { follower.handle_entries(header, response); },
        [&](Heartbeat& heartbeat) { follower.handle_heartbeat(header, heartbeat); },
        [&](ReadRound& round) { follower.handle_read_round(header, round); },
        [&](Announce& announce) { follower.handle_announce(header, announce); },
        [&](HeartbeatResponse& response) {
            heartbeats.handle_heartbeat_response(header, response);
        },

        // Elections
        [&](Status& status) { handle_status(header, status); },
        [&](VoteRequest& request) { election.handle_vote_request(header, request); },
        [&](Vote& vote) { election.handle_vote(header, vote); },
        [&](StepDown& step_down) { election.handle_step_down(header, step_down); },
        [&](Transfer& transfer) { election.handle_transfer(header, transfer); },
    };
    std::visit(handlers, received.message);
}

void Replica::Impl::handle_start(const event::Start& start) {
    ASSENT_ASSERT(!context.is_started());
    context.mark_started();
    application.set_first_ledger_index(start.first);
    storage.start();
    trust.start();
    status_sender.start_round();
    update.log("start: ballot {}, last {}, accepted {}{}", hard_state.ballot(), log.last(),
               application.accepted_index(), hard_state.cluster() ? "" : ", no history yet");
}

void Replica::Impl::handle_tick() {
    if (context.is_started()) {
        status_sender.maybe_repeat_probe();
        arbiters.maybe_measure_loss();
        run_election_timers();
    }
    if (master_state.is_master()) {
        mastership.handle_tick();
    } else {
        follower.handle_tick();
    }
}

void Replica::Impl::run_election_timers() {
    election.check_vote_timeouts();
    status_sender.maybe_probe_for_master();
    election.check_master_timeout();
    status_sender.send_if_due();
    bootstrap.maybe_bootstrap();
    election.schedule_election();
}

void Replica::Impl::handle_persisted(PersistSeq seq) {
    storage.complete_persist(seq);
    election.advance_campaign();
    const bool may_be_bootstrapping = hard_state.cluster() != log.config().cluster;
    if (may_be_bootstrapping) {
        bootstrap.maybe_finish();
        election.schedule_election();
    }
    if (!master_state.is_master()) follower.handle_persisted();
}

void Replica::Impl::handle_abandon_request(Token token) {
    bootstrap.cancel_request(token);
    handover.cancel_request(token);
    directive_proposer.cancel_request(token);
    outcomes.cancel_waiter(token);
    if (!proposer.cancel_queued_write(token)) reads.cancel_read(token);
}

void Replica::Impl::handle_status(const Header& header, const Status& status) {
    if (!peers.record_status(header, status)) return;
    election.record_report(header, status);
    stale.invalidate_availability();
    election.enforce(trust.handle_status(header, status));
    election.retry_vote_requests();
    if (status.reply_requested) status_sender.respond_to_request();
    election.yield_to_higher_ballot(header, status);
    bootstrap.maybe_bootstrap();
    election.schedule_election();
}

void Replica::Impl::handle_view(const event::View& new_view) {
    trust.handle_view(new_view.online_nodes);
    view.set_view(new_view);
    // Messages may have been lost and nodes may have restarted, even if the members are the same.
    // All nodes therefore report their state again (rule R2).
    election.restart_round();
    status_sender.announce();
    election.resend_vote_request_to_new_view();
    run_election_timers();
    if (master_state.is_master()) {
        in_sync.schedule_review();
        heartbeats.schedule_within(0);
        mastership.handle_tick();
    }
}

void Replica::Impl::handle_cpg_lost() {
    departure.end();
    view.clear_online_nodes();
    election.restart_round();
}

void Replica::Impl::handle_quorum(bool is_quorate) {
    view.set_quorate(is_quorate);
    // A single-node cluster never receives a STATUS, so the bootstrap and the election must be
    // triggered here.
    bootstrap.maybe_bootstrap();
    election.schedule_election();
}

void Replica::Impl::handle_connections(const event::Connections& connections) {
    view.set_connections(connections.peers);
    // Read rounds may have been lost. The short delay combines changes that occur together.
    constexpr int64_t kHeartbeatDelayUs = 1'000;
    if (master_state.is_master()) heartbeats.schedule_within(kHeartbeatDelayUs);
}

void Replica::Impl::handle_transport_report(const event::TransportReport& report) {
    const bool cpg_just_stalled = report.cpg_stalled && !view.transport().cpg_stalled;
    const bool has_left_cpg = report.direct && !view.transport().direct;
    view.set_transport(report);
    if (!cpg_just_stalled && !has_left_cpg) return;
    // The latest messages may be stuck in CPG, so send them again. The transport now routes them
    // over the peer connections.
    if (cpg_just_stalled) {
        status_sender.probe_cpg();
        election.resend_vote_request();
    }
    if (master_state.is_master()) {
        proposer.resend_unstored_entries();
    } else {
        follower.repeat_ack();
    }
}

void Replica::Impl::finish_step() {
    // First make all changes that must be written, so that one persist request covers the whole
    // step.
    election.enforce(trust.review());
    trust.save_conclusions();
    directive_proposer.record_losses();
    application.advance_accepted_index();
    if (master_state.is_master()) {
        canceller.cancel_rejected_writes();
        reconfiguration.maybe_propose_config();
    }
    compaction.maybe_create_point();
    storage.issue_persist();

    application.retry_rejected_entries();
    arbiters.update_addresses();
    if (master_state.is_master()) {
        advance_as_master();
    } else {
        advance_as_follower();
    }
    handover.check_election();
    departure.advance();
    directive_proposer.complete_requests();
    if (trust.maybe_quarantine_ledger()) arbiters.refresh_records(options.heartbeat_us);
    status_sender.check_diverged_nodes();
    availability.refresh();
    outbox.flush();
    // A change to the hard state after issue_persist() would not be written in this step.
    ASSENT_ASSERT(!hard_state.is_dirty());
}

void Replica::Impl::deliver_decided_entries() {
    outcomes.deliver_decided_entries();
    storage.release_entries(outcomes.delivered_index());
}

void Replica::Impl::advance_as_master() {
    in_sync.review();
    progress.advance_indexes();
    deliver_decided_entries();
    if (handover.maybe_complete()) return;
    reads.release_ready_reads();
    fetch_server.retry_deferred_fetches();
}

void Replica::Impl::advance_as_follower() {
    deliver_decided_entries();
    follower.send_ack_if_changed();
    // A node that cannot campaign would otherwise keep reporting a wait that has ended.
    if (master_state.master() || trust.missing() || !voter_health.has_enough_electors())
        arbiters.poll_waiting_arbiters();
    // A former master may still have waiting clients. Without corosync or with a stalled disk it
    // cannot learn their outcomes soon, so it lets them query the new master instead.
    if (!outcomes.has_waiters()) return;
    if (view.online_nodes().empty() ||
        (master_state.master() && suitability.is_local_disk_stalled()))
        outcomes.release_all_waiters();
}

int64_t Replica::Impl::next_deadline_us() const {
    if (!context.is_started()) return kNever;
    int64_t deadline_us = std::min({status_sender.next_deadline_us(), election.next_deadline_us(),
                                    application.next_deadline_us(), availability.next_deadline_us(),
                                    handover.next_deadline_us(), departure.next_deadline_us()});
    if (master_state.is_master()) {
        deadline_us = std::min({deadline_us, heartbeats.next_deadline_us(),
                                proposer.next_deadline_us(), in_sync.next_deadline_us()});
    } else {
        deadline_us = std::min(deadline_us, follower.next_deadline_us());
        if (master_state.master()) {
            // A silent master first triggers a probe of CPG, and then times out.
            const int64_t probe_us = status_sender.master_probe_deadline_us();
            deadline_us =
                std::min(deadline_us,
                         probe_us != kNever ? probe_us : master_state.master_expires_us());
        }
    }
    // The minimum delay keeps an overdue timer from causing a busy loop.
    constexpr int64_t kMinTickDelayUs = 100;
    return std::max(deadline_us, context.now_us() + kMinTickDelayUs);
}

Replica::Replica(const Options& options, RecoveredLedger&& recovered)
    : impl_(std::make_unique<Impl>(options, std::move(recovered))) {}
Replica::~Replica() = default;

Update Replica::step(int64_t now_us, Event&& event, int64_t wall_ms) {
    return impl_->step(now_us, std::move(event), wall_ms);
}

ReplicaView Replica::view() const { return impl_->reporter.make_view(); }
void Replica::fill_status(status::Status& out) const { impl_->reporter.fill_status(out); }
WriteAvailability Replica::evaluate_availability() const {
    WriteAvailability result = impl_->availability.evaluate();
    result.refuses_requests = availability().refuses_requests;
    return result;
}
const WriteAvailability& Replica::availability() const { return impl_->availability.current(); }

bool Replica::needs_wall_clock() const {
    return !master() || !impl_->trust.list_unrecorded_losses().empty();
}

NodeState Replica::make_rejoin_state() const {
    return impl_->trust.make_rejoin_state(impl_->election.highest_known_epoch());
}

bool Replica::is_master() const { return impl_->master_state.is_master(); }
NodeId Replica::master() const { return impl_->master_state.master(); }
bool Replica::is_delaying_stop() const { return impl_->departure.is_waiting(); }
bool Replica::has_queued_writes() const { return impl_->proposer.has_queued_writes(); }
QuorumRule Replica::quorum_rule() const { return impl_->in_sync.quorum(); }
bool Replica::has_established_master() const {
    return is_master() ? impl_->heartbeats.is_established_in_ring()
                       : impl_->follower.is_master_established_in_ring();
}

Position Replica::last() const { return impl_->log.last(); }
Index Replica::durable() const { return impl_->durability.durable_index(); }
Index Replica::matched() const { return impl_->storage.matched_durable_index(); }
Index Replica::accepted() const { return impl_->application.accepted_index(); }
Index Replica::confirmed() const { return impl_->outcomes.confirm_index(); }
Index Replica::highest_known_confirmed() const { return impl_->follower.cluster_confirm_index(); }
Index Replica::applied() const { return impl_->application.applied_index(); }
DecidedIndexes Replica::delivered() const {
    return {impl_->outcomes.delivered_index(),
            std::min(impl_->outcomes.cancel_horizon(), impl_->log.last_index())};
}

bool Replica::has_pending_announcement() const {
    return impl_->heartbeats.has_pending_announcement();
}
uint32_t Replica::protocol_version(NodeId node) const {
    return impl_->peers.protocol_version(node);
}
uint32_t Replica::max_stamped_version() const { return impl_->outcomes.max_stamped_version(); }
const EntryPtr& Replica::delivered_members() const { return impl_->outcomes.delivered_members(); }
EntryPtr Replica::entry(Index index) const { return impl_->log.entry(index); }
std::optional<Position> Replica::position_at(Index index) const {
    if (!impl_->log.epoch_at(index)) return std::nullopt;
    return impl_->log.position_at(index);
}
uint64_t Replica::epoch_digest(Epoch epoch) const {
    const EpochRun* run = impl_->log.find_run(epoch);
    return run ? run->digest : 0;
}
const ClientTable& Replica::clients() const { return impl_->outcomes.clients(); }

Index Replica::stored() const { return std::min(impl_->outcomes.stored_index(), durable()); }
uint64_t Replica::last_fencing_number() const { return impl_->log.last_fencing_number(); }
const std::vector<EntryPtr>& Replica::directives() const { return impl_->log.directives(); }
Index Replica::first_withheld_index() const {
    const Index unstored = impl_->log.find_first_skip_target(stored());
    const Index unfetched = impl_->follower.unfetched_skip_target();
    return unstored && unfetched ? std::min(unstored, unfetched) : std::max(unstored, unfetched);
}

ClusterId Replica::cluster() const { return impl_->hard_state.cluster(); }
const Config& Replica::config() const { return impl_->log.config(); }
const std::vector<EntryPtr>& Replica::configs() const { return impl_->log.configs(); }
const std::vector<NodeId>& Replica::online_nodes() const { return impl_->view.online_nodes(); }
RingId Replica::ring() const { return impl_->view.ring(); }
bool Replica::is_in_ring(NodeId node) const {
    return impl_->view.contains(node) || impl_->view.is_in_ring(node);
}

bool Replica::is_unlisted(NodeId node) const {
    const std::vector<ListedNode>& nodelist = impl_->view.nodelist();
    return !nodelist.empty() && !std::ranges::count(nodelist, node, &ListedNode::node) &&
           !std::ranges::count(config().voters, node, &Voter::node);
}

bool Replica::can_accept_renewals() const {
    switch (availability().reason.code) {
        case ReasonCode::disks_full:
        case ReasonCode::master_disk_full: {
            // A lack of space hides any other outage, which only the master can determine.
            const core::VoterHealth& health = impl_->voter_health;
            const auto is_healthy = [&health](const Voter& voter) {
                return health.diagnose(voter) == ProblemKind::none;
            };
            return health.has_space_for_deletes() &&
                   (!is_master() || health.can_form_quorum(is_healthy));
        }
        // Otherwise, a client could keep all leases alive by sending writes that are rejected.
        case ReasonCode::all_writes_rejected: return true;
        default: return availability().can_write;
    }
}

bool Replica::is_application_healthy() const { return impl_->application.is_responsive(); }
bool Replica::has_healthy_peer_application() const {
    return impl_->peers.has_healthy_application();
}
GroupReadiness Replica::readiness() const { return impl_->reporter.make_readiness(); }
std::vector<NodeId> Replica::list_serving_nodes() const {
    return impl_->reporter.list_serving_nodes();
}
bool Replica::all_voters_support(uint32_t version) const {
    return impl_->peers.is_supported_by_all_voters(version);
}

}  // namespace assent
