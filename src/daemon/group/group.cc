#include "daemon/group/group.h"

#include <algorithm>
#include <iterator>

#include "common/base/failure.h"
#include "common/base/log.h"
#include "common/base/ticks.h"
#include "daemon/group/make_driver.h"
#include "daemon/group/messages.h"
#include "daemon/group/requests/operator_requests.h"
#include "daemon/group/status/descriptions.h"

namespace assent {

namespace {

constexpr uint64_t kMaxSnapshotTimeoutMs = 86'400'000;
// The ID of the watches' HistoryEndRequest. The daemon's other requests belong to the driver.
constexpr uint64_t kWatchCheckRequestId = UINT64_MAX;
constexpr Index kUnknownCatchUpIndex(UINT64_MAX);

}  // namespace

Group::Group(const GroupOptions& options, std::unique_ptr<Replica> replica,
             const Transport& transport, const Ports& ports, StepChecker* checker)
    : ReplicaCore(std::move(replica), ports.ledger), options_(options),
      peers_(ports.peers, *this), ports_{ports.clients,  peers_,         ports.multicast,
                                         ports.ledger,   ports.clock,    ports.application,
                                         ports.arbiters, ports.processes},
      checker_(checker), transport_(transport),
      cohort_({options.name, options.node, options.retirement, [this] { return list_holders(); }},
              *replica_, ports_),
      restore_coordinator_(cohort_, *this, ports_, options.incarnation),
      cache_(replica_->delivered()),
      driver_(make_driver(options_, cohort_, cache_, ports_, *this, *this)),
      peer_snapshots_(options.name, options.incarnation, *driver_, ports_, *this),
      agreement_({{options.name, options.node, options.dispute,
                   [this](NodeId node) { return comparisons_.find_matching_digest(node); }},
                  std::chrono::microseconds(options.hang_timeout_us / 2)},
                 *driver_, cache_, *this, ports_),
      requests_({options_.node, options_.incarnation, name(), options_.request_timeout_us,
                 [this](const pb::Reply& reply) { handle_own_reply(reply); },
                 options_.max_write_bytes, [this] { return cohort_.explain_stopped_writes(); },
                 [this] { return comparisons_.agrees_with_master(); },
                 driver_->result_log() ? &agreement_ : nullptr},
                *this, *driver_, ports_),
      watches_({options.one_way_hash, [this] { request_history_end(); }}, *driver_, cache_, ports_,
               *this),
      comparisons_(options.name, options.node, options.digest_every, *driver_, ports_, *this),
      members_(member_options(), replica_->delivered_members(), cache_, *driver_, *this, ports_),
      reporter_({options_, ports_, *replica_, *this, transport_, *driver_, requests_, comparisons_,
                 agreement_, peer_snapshots_, members_.backlogs(), cohort_}),
      role_{{}, replica_->view().state.ballot} {
    // A node becomes a voter only after it has caught up (rule R9).
    if (replica_->view().observer) {
        catch_up_index_ = kUnknownCatchUpIndex;
        driver_->begin_catch_up();
    }
}

Group::~Group() = default;

void Group::start() { post(event::Start{ports_.ledger.first()}); }

// ---- Events for the core and updates from it

// Most events arrive while the core is idle, and can bypass the queue.
void Group::run(Event&& event) {
    if (is_stepping_ || is_stopped_ || !events_.empty()) {
        post(std::move(event));
    } else {
        step(std::move(event));
    }
    process_queued_events();
}

// Returns the last queued event if it is a batch of requests, and queues a new batch otherwise.
event::ClientRequests& Group::select_request_batch() {
    if (events_.empty() || !std::holds_alternative<event::ClientRequests>(events_.back()))
        events_.emplace_back(event::ClientRequests());
    return std::get<event::ClientRequests>(events_.back());
}

void Group::post_read(event::Read read) {
    if (!read.is_linearizable) return select_request_batch().reads.push_back(read);
    if (collected_.reads.empty()) collected_.since_us = ports_.clock.raw_us();
    collected_.reads.push_back(read);
    collected_.has_grown = true;
}

// A round costs about as much as ten reads. A busy master therefore collects reads for as long as
// each batch brings more. An idle master loses only one poll of its sockets.
void Group::maybe_submit_collected_reads() {
    constexpr int64_t kMaxCollectionUs = 150;
    if (collected_.reads.empty()) return;
    if (std::exchange(collected_.has_grown, false) &&
        ports_.clock.raw_us() - collected_.since_us < kMaxCollectionUs)
        return ports_.clock.wake_now();
    std::ranges::copy(collected_.reads, std::back_inserter(select_request_batch().reads));
    collected_.reads.clear();
}

void Group::process_queued_events() {
    if (is_stepping_) return;
    while (!events_.empty() && !is_stopped_) {
        Event event = std::move(events_.front());
        events_.pop_front();
        step(std::move(event));
    }
    needs_flush_ = true;
    maybe_finish_leaving();
}

void Group::step(Event&& event) {
    last_step_time_us_ = ports_.clock.raw_us();
    const auto* received = std::get_if<event::MessageReceived>(&event);
    if (received && (cohort_.is_retiring() || cohort_.is_retired(received->header.cluster))) return;
    if (restore_coordinator_.intercept_event(event)) return;
    if (role_.is_master || (received && received->header.from == role_.master))
        reporter_.record_master_contact(last_step_time_us_);
    if (!transport_.observe(event, last_step_time_us_)) return;
    is_stepping_ = true;
    reporter_.timings().before_step(event, last_step_time_us_);
    driver_->before_step(event, last_step_time_us_);
    if (checker_) checker_->before_step(*replica_, event);
    const bool needs_wall_clock =
        replica_->needs_wall_clock() || std::holds_alternative<event::Recover>(event);
    const int64_t wall_ms = needs_wall_clock ? ports_.clock.wall_ms() : 0;
    Update update = replica_->step(last_step_time_us_, std::move(event), wall_ms);
    is_stopped_ = checker_ && !checker_->after_step(*replica_, update);
    if (!is_stopped_) execute_update(std::move(update));
    is_stepping_ = false;
}

void Group::execute_update(Update&& update) {
    if (update.requires_quarantine()) {
        // Log the reason first, in case recording the quarantine request fails.
        ASSENT_ERROR("group {}: {}", name(), update.fatal->message);
        const bool keeps_identity = update.fatal->kind == ExitKind::rejoin;
        ports_.ledger.request_quarantine(update.fatal->message,
                                         keeps_identity
                                             ? std::optional(replica_->make_rejoin_state())
                                             : std::nullopt);
    }
    if (update.fatal) throw Failure(update.fatal->message);
    reporter_.timings().after_step(update, last_step_time_us_);
    const Epoch ballot =
        update.persist && update.persist->state ? update.persist->state->ballot : role_.ballot;
    const bool resets_ledger = update.persist && update.persist->resets_ledger;
    if (update.persist) track_writes(*update.persist);
    driver_->persist(update, replica_->confirmed(), last_step_time_us_);
    for (OutgoingMessage& out : update.messages) send(std::move(out), last_step_time_us_);
    if (update.arbiters && ports_.arbiters) ports_.arbiters->set_addresses(*update.arbiters);
    for (const OutgoingArbiterRequest& arbiter_request : update.arbiter_requests) {
        if (ports_.arbiters)
            ports_.arbiters->send_request(arbiter_request.cluster ? arbiter_request.cluster
                                                                  : cluster(),
                                          arbiter_request);
    }
    if (update.measures_loss && ports_.arbiters) ports_.arbiters->measure_loss();
    if (update.withdraw_from) driver_->withdraw(update.withdraw_from);
    if (!update.prepare.empty()) driver_->prepare(std::move(update.prepare));
    if (resets_ledger) {
        cache_.restart(replica_->delivered());
        members_.handle_ledger_reset(replica_->delivered_members());
    }
    if (!update.decided_entries.empty()) deliver_decided_entries(std::move(update.decided_entries));
    for (const ReadEntriesRequest& serve_request : update.ledger_reads)
        serve_entries(serve_request);
    for (const LogLine& line : update.log_lines) log_core_line(name(), line);
    for (const Response& response : update.responses) {
        if (response.kind == ResponseKind::busy && response.detail) members_.record_refused_write();
        requests_.on_core_response(response);
    }
    deadline_us_ = update.deadline_us;
    track_master_change(ballot);
    if (catch_up_index_) track_catch_up();
}

void Group::track_writes(const Persist& request) {
    if (request.resets_ledger) cohort_.record_write(request.compaction_point->position.index);
    const auto last =
        std::find_if(request.append.rbegin(), request.append.rend(), [this](const EntryPtr& entry) {
            return entry->kind == EntryKind::write && !driver_->is_renewal(entry->data);
        });
    if (last != request.append.rend()) cohort_.record_write((*last)->index);
}

// A master has every confirmed entry, so the last index of any master suffices. The lowest one is
// used, because the undecided entries of an earlier master may have been truncated.
void Group::track_catch_up() {
    if (!master()) return;
    const Index end = is_master() ? replica_->last().index : replica_->view().master_last_index;
    if (end) catch_up_index_ = std::min(*catch_up_index_, end);
    if (cache_.last() < *catch_up_index_) return;
    catch_up_index_.reset();
    driver_->finish_catch_up();
}

void Group::submit_to_ledger(Persist&& request, int64_t now_us) {
    reporter_.timings().record_persist(request.seq, now_us);
    ports_.ledger.submit(std::move(request));
}

void Group::deliver_decided_entries(std::vector<DecidedEntry>&& entries) {
    const bool is_urgent = driver_->is_urgent(entries);
    for (const DecidedEntry& decided : entries) {
        if (decided.entry->kind == EntryKind::members) members_.handle_decided(*decided.entry);
    }
    if (watches_.empty() && !members_.has_subscribers()) cache_.release(replica_->applied());
    cache_.add(std::move(entries), replica_->delivered());
    driver_->on_decided(cache_.last());
    if (is_urgent) driver_->request_apply(cache_.last());
    watches_.on_decided();
}

// The application is also notified if the same node becomes master again in a higher epoch, because
// that starts a new term.
void Group::track_master_change(Epoch ballot) {
    const Role previous = std::exchange(role_, {master(), ballot, is_master()});
    if (role_ == previous) return;
    if (role_.master && role_.master != previous.master)
        reporter_.record_election(role_.master, last_step_time_us_);
    if (previous.is_master && !role_.is_master) reporter_.timings().clear_acks();
    if (role_.is_master) cohort_.record_mastership(ballot);
    driver_->set_role(role_.is_master, ballot);
    members_.handle_master_change();
    requests_.retry_unrouted();
}

void Group::send(OutgoingMessage&& outgoing, int64_t now_us) {
    const Route route = transport_.route(outgoing, replica_->quorum_rule(), now_us);
    if (!route.cpg && route.connections.empty()) return;
    std::string bytes = wire::encode_message(name(), outgoing.header, outgoing.message);
    if (!route.cpg) return ports_.peers.send(route.connections, std::move(bytes));
    if (!route.connections.empty()) ports_.peers.send(route.connections, bytes);
    ports_.multicast.send(std::move(bytes));
}

void Group::report_transport_state() {
    const int64_t now_us = ports_.clock.raw_us();
    if (const auto report = transport_.report(replica_->quorum_rule(), master(), now_us))
        run(*report);
    if (auto probe = transport_.take_probe(now_us); probe && !is_stopped_)
        send(std::move(*probe), now_us);
}

// Reads entries for a peer. Only a peer's newest request matters, because the peer repeats a
// request that times out.
void Group::serve_entries(const ReadEntriesRequest& request) {
    const auto peer = ports::Reader(uint64_t(ports::Reader::first_peer) + request.to.value);
    ledger_holds_.renew(request.to, request.acknowledged, last_step_time_us_);
    const uint64_t max_bytes = transport_.max_entry_bytes(request.to, request.max_bytes);
    ports_.ledger.read(
        peer, request.first_index, request.last_index, max_bytes,
        [this, peer, request](Result<std::vector<EntryPtr>>&& entries) {
            event::EntriesRead read{request.to, request.id, request.epoch, request.previous, {}};
            if (entries) read.entries = std::move(*entries);
            read.compacted = request.first_index < ports_.ledger.first();
            if (!read.compacted || !members_.backlogs().is_retaining()) return run(std::move(read));
            ports_.ledger.read_backlog_point(peer, [this, read](CompactionPointPtr point) mutable {
                read.backlog_point = std::move(point);
                run(std::move(read));
            });
        });
}

// Lets the ledger drop the entries that no application, subscriber or lagging node needs.
void Group::release_ledger_entries(int64_t now_us) {
    // A node that is receiving a snapshot from this node might also start to fetch its entries from
    // this node.
    for (NodeId node : peer_snapshots_.receivers()) ledger_holds_.renew(node, Index(), now_us);
    Index releasable_index =
        std::max(driver_->status().durable, peer_snapshots_.releasable_index());
    NodeId held_for;
    if (ledger_holds_.expire(now_us)) {
        const auto hold = ledger_holds_.oldest(ports_.ledger.stats(), now_us);
        if (hold && hold->after < releasable_index) {
            releasable_index = hold->after;
            held_for = hold->node;
        }
    }
    members_.retain_backlogs();
    ports_.ledger.release(releasable_index);
    reporter_.set_ledger_held_for(held_for);
    driver_->maybe_request_checkpoint(bool(held_for), now_us);
}

// ---- Batches and timers

void Group::end_batch() {
    reporter_.end_batch();
    requests_.flush();
    maybe_submit_collected_reads();
    // The reads of this batch reach the driver before it is flushed, so they need no second batch.
    if (!events_.empty()) process_queued_events();
    watches_.flush();
    driver_->flush();
    if (!events_.empty()) process_queued_events();
    if (needs_flush_) {
        report_transport_state();
        if (replica_->has_queued_writes() || replica_->has_pending_announcement())
            run(event::Flush{});
        needs_flush_ = false;
        driver_->flush();
        watches_.flush();
        if (needs_flush_) ports_.clock.wake_now();
    }
    if (!cohort_.is_retiring()) {
        agreement_.flush();
        requests_.review_agreements();
        members_.flush(next(replica_->last().index));
        if (needs_flush_) ports_.clock.wake_now();
    }
    if (cohort_.is_retiring() && !is_stopped_) advance_retirement();
    if (collected_.has_grown) ports_.clock.wake_now();
    arm_timer();
}

void Group::arm_timer() {
    if (next_requests_tick_us_ == kNever && requests_.has_pending())
        next_requests_tick_us_ = ports_.clock.raw_us() + Requests::kTickUs;
    const int64_t next_us =
        std::min({deadline_us_, transport_.deadline_us(), next_requests_tick_us_,
                  next_periodic_tick_us_, peer_snapshots_.due_us(), driver_->deadline_us(),
                  cohort_.is_retiring() ? kNever : members_.deadline_us()});
    if (next_us != scheduled_wakeup_us_) ports_.clock.wake_at(scheduled_wakeup_us_ = next_us);
}

// Reports the progress of an incoming snapshot to the core, so that the master can display it.
void Group::report_snapshot_progress() {
    const LoadProgress loading = peer_snapshots_.progress().received;
    if (loading != std::exchange(reported_progress_, loading))
        run(event::SnapshotProgress{loading});
}

void Group::on_timer() {
    scheduled_wakeup_us_ = kNever;
    const int64_t now_us = ports_.clock.raw_us();
    driver_->on_timer(now_us);
    if (now_us >= transport_.deadline_us()) needs_flush_ = true;
    if (now_us >= deadline_us_) run(event::Tick{});
    if (now_us >= next_requests_tick_us_) {
        next_requests_tick_us_ = kNever;
        requests_.tick();
        needs_flush_ = true;
    }
    if (now_us >= next_periodic_tick_us_) {
        if (next_periodic_tick_us_)
            reporter_.timings().record_timer_delay(next_periodic_tick_us_, now_us);
        next_periodic_tick_us_ = next_tick_us(now_us, ApplicationDriver::kTickUs);
        driver_->tick(now_us);
        agreement_.tick();
        // A digest settles whether differing results come from differing stores.
        if (agreement_.has_dispute()) comparisons_.request();
        if (is_master()) comparisons_.start_if_due(connections_, replica_->last().index, now_us);
        peer_snapshots_.tick(now_us);
        release_ledger_entries(now_us);
        if (reporter_.is_sample_due(now_us)) {
            report_snapshot_progress();
            reporter_.sample_catch_up(now_us);
            comparisons_.log_mismatch();
        }
        watches_.tick();
        driver_->tick_requests();
        members_.tick();
        cohort_.announce_successor(connections_);
        cohort_.grant_device_votes(connections_);
        restore_coordinator_.tick();
    }
    peer_snapshots_.send_due_acks();
}

// ---- Inputs from the cluster

static void log_view_change(const std::vector<NodeId>& previous, const event::View& view) {
    for (const NodeId node : previous) {
        if (std::ranges::contains(view.online_nodes, node)) continue;
        ASSENT_NOTICE("{:node} is offline: {}", node,
                      std::ranges::count(view.ring_nodes, node)
                          ? "its assentd has stopped"
                          : "corosync has lost contact with it");
    }
    for (const NodeId node : view.online_nodes)
        if (!std::ranges::contains(previous, node)) ASSENT_NOTICE("{:node} is online", node);
}

void Group::on_event(Event&& event) {
    std::optional<event::View> view;
    if (const auto* received = std::get_if<event::View>(&event)) view = *received;
    if (view && options_.logs_view_changes) log_view_change(online_nodes(), *view);
    if (std::holds_alternative<event::CpgLost>(event)) view.emplace();
    run(std::move(event));
    if (view) members_.handle_view(*view);
}

void Group::on_nodelist(const Cluster& cluster, bool is_removed) {
    reporter_.set_nodelist(cluster.nodes);
    event::NodeList list{{}, cluster.uncast_device_votes, is_removed};
    for (const Node& n : cluster.nodes) list.nodes.push_back({n.id, n.votes});
    run(std::move(list));
}

void Group::on_connections(const std::vector<NodeId>& connected) {
    std::vector<NodeId> disconnected;
    std::ranges::set_difference(connections_, connected, std::back_inserter(disconnected));
    if (!std::ranges::includes(connections_, connected)) comparisons_.request();
    connections_ = connected;
    peer_snapshots_.on_connections(connected);
    run(event::Connections{connected});
    comparisons_.handle_connections(connected);
    agreement_.handle_connections(connected);
    for (NodeId n : disconnected) requests_.retry_forwarded_to(n);
    requests_.retry_unrouted();
}

void Group::on_incoming_connection(NodeId node) {
    needs_flush_ = true;
    requests_.retry_forwarded_to(node);
}

void Group::on_message(wire::Envelope&& envelope, bool via_cpg) {
    run(event::MessageReceived{.header = envelope.header,
                               .message = std::move(envelope.message),
                               .via_cpg = via_cpg});
}

void Group::on_forwarded(NodeId from, const pb::Forwarded& forwarded) {
    if (!forwarded.restore().empty()) return on_restore_message(from, forwarded.restore());
    if (cohort_.is_retiring() ||
        cohort_.is_retired({forwarded.cluster_high(), forwarded.cluster_low()}))
        return;
    if (!peers_.is_from_own_cluster(forwarded)) return;
    needs_flush_ = true;
    if (agreement_.handle_forwarded(from, forwarded)) return;
    if (forwarded.bootstrap()) return run(event::Bootstrap{});
    if (!forwarded.to_server().empty() || !forwarded.to_client().empty()) {
        peer_snapshots_.set_mismatched_nodes(reporter_.find_mismatch().value_or(Mismatch()).nodes);
        return peer_snapshots_.on_forwarded(from, forwarded);
    }
    if (driver_->handle_forwarded(from, forwarded) || members_.handle_forwarded(from, forwarded))
        return;
    if (!comparisons_.handle_forwarded(from, forwarded)) requests_.on_forwarded(from, forwarded);
}

// ---- Inputs from client sessions

void Group::on_request(uint64_t session, pb::Request&& request) {
    needs_flush_ = true;
    if (request.has_awaited_acks() && members_.refuse_unknown_node(session, request)) return;
    if ((request.has_write() || request.has_read()) && !cohort_.is_retiring())
        return submit_client_request(session, std::move(request));
    if (try_reply_immediately(session, request) || members_.handle_request(session, request))
        return;
    if (request.has_bootstrap() && !request.bootstrap().force()) request_bootstrap_from_peers();
    if (request.has_watch()) return watches_.start_watch(session, request);
    if (request.has_snapshot_save() || request.has_snapshot_restore())
        return on_snapshot_request(session, request);
    if (!driver_->handle_request(session, request))
        submit_client_request(session, std::move(request));
}

void Group::submit_client_request(uint64_t session, pb::Request&& request) {
    const uint64_t id = request.id();
    requests_.submit({Origin::Kind::client, session, id}, std::move(request));
}

void Group::submit_own_request(pb::Request&& request) {
    needs_flush_ = true;
    requests_.submit({Origin::Kind::daemon}, std::move(request));
}

void Group::request_history_end() {
    pb::Request request;
    request.set_id(kWatchCheckRequestId);
    request.mutable_history_end();
    submit_own_request(std::move(request));
}

void Group::handle_own_reply(const pb::Reply& reply) {
    if (reply.id() == kWatchCheckRequestId) return watches_.handle_history_end(reply);
    driver_->handle_own_reply(reply);
}

bool Group::try_reply_immediately(uint64_t session, const pb::Request& request) {
    pb::Reply reply;
    if (request.has_status() || request.has_participants()) {
        reply.set_json(reporter_.status_json(request.has_participants()));
        const WriteAvailability now = cohort_.apply_stopped_writes(availability());
        if (!now.can_write) {
            reply.set_write_availability(master() || now.blocked ? pb::NO_MAJORITY : pb::NO_MASTER);
            reply.set_cause(to_cause(now.reason));
            reply.set_reason(describe(now.reason));
        }
    } else if (request.has_identity()) {
        const ClientId id = create_client_id();
        reply.mutable_client()->set_creation_index(id.creation_index.value);
        reply.mutable_client()->set_random(id.random);
    } else if (cohort_.is_retiring()) {
        reply = make_refusal(pb::BUSY, ASSENT_CAUSE_RESTORE_IN_PROGRESS,
                             "a restore is setting this node's data aside");
    } else if (request.has_restore()) {
        const Result<void> valid = validate_operator_request(request, driver_->traits().can_crash);
        reply = valid ? restore_coordinator_.handle_request(request.restore(), connections_)
                      : make_reply(pb::BAD_REQUEST, valid.error());
    } else if (request.has_record_backup()) {
        const int64_t wall_ms = ports_.clock.wall_ms();
        reporter_.record_backup(wall_ms);
        ports_.ledger.record_backup(wall_ms);
    } else {
        return false;
    }
    ports_.clients.complete(session, request.id(), std::move(reply));
    return true;
}

void Group::on_snapshot_request(uint64_t session, const pb::Request& request) {
    const int64_t limit =
        request.deadline_ms()
            ? int64_t(std::min<uint64_t>(request.deadline_ms(), kMaxSnapshotTimeoutMs)) * 1000
            : options_.request_timeout_us;
    const Snapshots::Client client{session, request.id(), ports_.clock.raw_us() + limit, nullptr};
    if (request.has_snapshot_save()) {
        driver_->save_snapshot(client);
    } else {
        const pb::SnapshotRestoreRequest& restore = request.snapshot_restore();
        driver_->restore_snapshot(client, {Index(restore.index()),
                                           restore.bytes(),
                                           {restore.cluster_high(), restore.cluster_low()},
                                           false,
                                           restore.point(),
                                           restore.is_trial()});
    }
}

void Group::on_request_frame(uint64_t session, const pb::ClientFrame& frame) {
    if (frame.has_watch_ack()) watches_.handle_ack(session, frame.watch_ack());
    if (frame.has_watch_stop()) watches_.stop(session, frame.watch_stop());
    if (frame.has_member_update()) members_.handle_update(session, frame.member_update());
    driver_->snapshots().handle_client_frame(session, frame);
}

void Group::on_session_closed(uint64_t session) {
    watches_.on_session_closed(session);
    members_.handle_session_closed(session);
    driver_->handle_session_closed(session);
    driver_->snapshots().handle_client_closed(session);
    requests_.on_session_closed(session);
}

ClientId Group::create_client_id() {
    const uint64_t secret = options_.random();
    // Use the highest index that is known to be confirmed on any node. With the index of a lagging
    // local ledger, the other nodes would mistake the new client for an expired one.
    return {replica_->highest_known_confirmed(), secret ? secret : 1};
}

// ---- The application

void Group::on_applied(Index upto, const std::vector<AppliedResult>& results) {
    cohort_.handle_applied();
    requests_.on_applied(upto, results);
    watches_.on_applied();
    needs_flush_ = true;
}

void Group::on_query_response(Token token, const Result<std::string>& response, Index applied) {
    if (!members_.handle_query_response(token, response))
        requests_.on_application_response(token.value, response, applied);
    needs_flush_ = true;
}

void Group::on_query_interrupted(Token token) {
    requests_.on_query_interrupted(token.value);
    needs_flush_ = true;
}

// ---- Members

MemberService::Options Group::member_options() {
    MemberService::Options result{options_};
    if (!options_.request_space)
        result.request_space = [this](const auto& nodes) { backlogs().request_space(nodes); };
    result.redact = [this](std::string_view data) {
        return driver_->redact_secrets(data, options_.one_way_hash);
    };
    result.has_pending_writes = [this](uint64_t session) {
        return requests_.has_pending_writes(session);
    };
    result.explain_outage = [this] {
        if (can_accept_renewals()) return std::string();
        const WriteAvailability now = cohort_.apply_stopped_writes(availability());
        return now.reason ? describe(now.reason) : "the group cannot write";
    };
    result.counts_subscribers = driver_->traits().is_acknowledged_by_subscribers;
    return result;
}

// ---- Bootstraps and restores

void Group::request_bootstrap_from_peers() {
    if (cluster() || cohort_.record().is_pending()) return;
    pb::Forwarded forwarded = make_forwarded(name());
    forwarded.set_bootstrap(true);
    for (NodeId node : connections_) peers_.forward(node, forwarded.SerializeAsString());
}

void Group::on_restore_message(NodeId from, const std::string& bytes) {
    constexpr size_t kMaxMessageBytes = 64 << 10;
    pb::RestoreMessage message;
    if (bytes.size() > kMaxMessageBytes || !message.ParseFromString(bytes)) return;
    if (message.has_report()) {
        restore_coordinator_.handle_report(from, message.report());
    } else {
        cohort_.handle_message(from, message);
    }
}

std::optional<pb::LeaseHolders> Group::list_holders() const {
    if (!applied() || driver_->status().state == AppState::absent || !driver_->check_state())
        return std::nullopt;
    pb::LeaseHolders holders = driver_->list_holders();
    const uint64_t longest_ms =
        std::max(driver_->longest_lease_ms(), members_.longest_timeout_ms());
    pb::LastingLease longest;
    longest.set_ttl_us(std::min(longest_ms, UINT64_MAX / 1000) * 1000);
    restore::add_holder(holders, longest);
    return holders;
}

void Group::advance_retirement() {
    driver_->request_apply(cache_.last());
    driver_->flush();
    is_stopped_ = cohort_.try_finish_retirement();
}

// ---- Functions for the daemon

void Group::leave(std::function<void()> done) {
    leave_callback_ = std::move(done);
    run(event::Leave{});
}

void Group::maybe_finish_leaving() {
    if (leave_callback_ && (is_stopped_ || !replica_->is_delaying_stop()))
        std::exchange(leave_callback_, nullptr)();
}

}  // namespace assent
