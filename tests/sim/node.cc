#include "node.h"

#include <algorithm>

#include "common/base/failure.h"
#include "consensus/core/text.h"
#include "tests/support/application_runs.h"
#include "world.h"

namespace assent::sim {

// The delay before a failed daemon is restarted.
constexpr Span kRestart{100'000, 2'000'000};
constexpr size_t kMaxEntriesPerRead = 16;
// The maximum delay with which a slow daemon handles its input.
constexpr int64_t kMaxLoopDelayUs = 3'000'000;

// The delay before an application attaches again after it exited or was refused.
constexpr Span kAttach{1'000, 100'000};
constexpr Span kToApplication{10, 200};

// Returns the source, which models a file descriptor, through which an event arrives. Events from
// one source stay in order.
uint32_t source_of(const Event& event) {
    if (const auto* received = std::get_if<event::MessageReceived>(&event))
        return received->via_cpg ? kFromCpg : received->header.from.value;
    if (std::holds_alternative<event::ArbiterConnection>(event) ||
        std::holds_alternative<event::ArbiterResponse>(event) ||
        std::holds_alternative<event::PacketLoss>(event))
        return kFromArbiters;
    const bool is_disk_event = std::holds_alternative<event::Persisted>(event) ||
                               std::holds_alternative<event::DiskSpaceChanged>(event);
    return is_disk_event ? kFromDisk : kFromCpg;
}

struct Node::MachineSnapshot {
    // The disks at the time of the snapshot.
    Copy copy;
    Options options;
    // The result of recovery when the process started.
    Disk::OpenResult found;
    // The application's applied index when the process started.
    Index applied;
    // The arguments of every Replica::step() since the start.
    std::vector<std::tuple<Now, Event, int64_t>> events;
    // The clocks at the time of the snapshot.
    Now clock;
    // The transport at the time of the snapshot.
    std::optional<Transport> transport{};
    SharedRing ring{};
    std::map<NodeId, int64_t> awaiting_rollback_check{};
};

Node::Node(World& world, NodeId id, const Options& options, ClockRates rates)
    : world_(world), id_(id), options_(options), transport_(world.setup().transport), rates_(rates),
      disk_(world.schedule(), world.random().next(), id, world.setup().disk,
            world.setup().segment_bytes, disk_hooks()),
      app_(world.random(),
           App::Checks{[this](const Entry& entry) { world_.check_applied(id_, entry); },
                       [this](Index index, bool is_state, uint64_t digest) {
                           highest_applied_ = std::max(highest_applied_, index);
                           world_.compare(id_, index, is_state, digest);
                       },
                       [this](Index last_index) {
                           accepts_.record_snapshot(last_index);
                           return world_.writes(last_index);
                       }}) {
    options_.node = id;
    if (options_.auto_accept) return;
    AttachedApp::Hooks hooks;
    hooks.is_hung = [this] { return application_hung_; };
    hooks.on_accept = [this](Position p) { accepts_.record_accept(p); };
    hooks.on_stamp = [this](Index index, const pb::ToApplication::Write& stamp) {
        world_.check_stamp(id_, index, stamp);
    };
    hooks.begin_message = [this](const pb::ToApplication& message) {
        if (world_.on_application_input(*this, message)) return true;
        *progress_ = {Index(message.confirm().index()), 1};
        set_application_enabled(false);
        return false;
    };
    hooks.send = [this](pb::FromApplication&& message) {
        enqueue(kFromApplication,
                [this, session = session_, bytes = message.SerializeAsString()](Group& group) {
                    pb::FromApplication parsed;
                    parsed.ParseFromString(bytes);
                    if (session == session_) group.on_application_message(session, parsed);
                });
    };
    process_ =
        std::make_unique<AttachedApp>(app_, world.schedule(), world.random(), world.setup().app,
                                      world.setup().behaviour, std::move(hooks));
}

Node::~Node() = default;

Disk::Hooks Node::disk_hooks() {
    return {[this](const Persist& unit) {
                if (abandoned_) return;
                world_.durability().on_sync(id_, unit);
                world_.require(world_.cluster().on_sync(id_, unit));
                world_.rollbacks().on_sync(id_, unit);
                update_rollback_state();
            },
            [this](PersistSeq last_index) { enqueue(event::Persisted{last_index}); },
            [this](Disk::ExitCause cause, const std::string& reason) {
                handle_disk_exit(cause, reason);
            },
            [this](DiskSpace space) { enqueue(event::DiskSpaceChanged{space}); },
            world_.setup().small_writes,
            [this](Index last_index) {
                std::vector<EntryPtr> result = world_.cluster().decided_prefix(last_index);
                while (result.size() < last_index.value)
                    // Entries can be missing only after the history has forked.
                    result.push_back(make_placeholder_entry(Index(result.size() + 1)));
                return result;
            },
            [this](const repair::Request& request) {
                std::vector<repair::Response> responses;
                for (const NodeId peer : world_.all_nodes()) {
                    if (peer != id_) responses.push_back(world_.node(peer).disk().respond(request));
                }
                return responses;
            }};
}

void Node::start() {
    if (is_running() || refused_) return;
    if (disk_.remaining_hang_us() > 0) return boot_later(disk_.remaining_hang_us());
    ++incarnation_;
    options_.new_cluster_id = ClusterId{world_.random().next() | 1, world_.random().next()};
    options_.random_seed = world_.random().next();
    options_.awaits_restore = retirement_.is_pending();
    // The administrator may have changed the settings since the last start.
    if (world_.setup().settings_differ) randomize_settings();
    const Disk::OpenResult found = disk_.open(LedgerId(world_.random().next() | 1));
    world_.require(found.violation);
    if (!found.open) {
        world_.log(fmt::format("node {} failed to start: {}", id_.value, found.reason));
        refused_ = found.refused;
        if (!refused_) boot_later(world_.random().pick(kRestart));
        return;
    }
    if (found.lost_data) {
        world_.log(fmt::format("node {} has lost synced records to damage", id_.value));
        world_.count_recovery(RecoveryPath::ledger_cut);
        world_.cluster().on_rollback(id_);
        world_.rollbacks().on_rollback(id_);
        write_gap_ = {};
        if (app_.applied().value > found.content.entries.size()) app_.wipe();
    }
    if (app_.applied().value > found.content.entries.size())
        world_.fail(FailureKind::safety, "an application is ahead of its ledger");
    open_group(found);
    if (found.lost_data)
        world_.durability().on_disk_loss(id_, replica().last().digest, /*is_new_voter=*/false);
    update_rollback_state();
    disk_.check_space();
    join_cluster();
}

// Models an administrator who changes the configuration on one host at a time.
void Node::randomize_settings() {
    const Options& defaults = world_.setup().options;
    const auto vary = [this](auto value) {
        return value * uint64_t(world_.random().between(1, 4)) / 2;
    };
    options_.heartbeat_us = int64_t(vary(defaults.heartbeat_us));
    options_.master_timeout_us = int64_t(vary(defaults.master_timeout_us));
    transport_.cpg_batch_bytes = vary(world_.setup().transport.cpg_batch_bytes);
    options_.max_undecided_bytes = vary(defaults.max_undecided_bytes);
    options_.max_queue_bytes = vary(defaults.max_queue_bytes);
    options_.compaction_point_bytes = vary(defaults.compaction_point_bytes);
}

void Node::join_cluster() {
    enqueue(event::NodeList{world_.nodelist()});
    world_.arbiters().process_up(id_);
    if (world_.setup().arbiters)
        enqueue(event::ArbitersConfigured{world_.arbiters().addresses(), world_.setup().last_man});
    world_.peer_network().process_up(id_);
    world_.cpg().join(id_);
    attach_later();
}

std::unique_ptr<Replica> Node::recover_replica(const Disk::OpenResult& opened, Index applied) {
    const auto& [state, entries, accepted_index] = opened.content;
    RecoveredLedger recovered(options_, state, accepted_index, opened.compaction_point);
    for (size_t i = recovered.last.index.value; i < entries.size(); ++i) recovered.add(entries[i]);
    if (!process_) recovered.mark_applied(applied);
    return std::make_unique<Replica>(options_, std::move(recovered));
}

// Mirrors the startup sequence of src/daemon/assentd/local_group.cc.
void Node::open_group(const Disk::OpenResult& opened) {
    const auto& [state, entries, accepted_index] = opened.content;
    options_.incarnation = Incarnation(opened.start_number << 32 | world_.random().next() >> 32);
    if (!abandoned_ && !world_.has_forked()) {
        world_.require(
            world_.cluster().on_restart(id_, options_.incarnation, state, entries, accepted_index));
        world_.rollbacks().on_start(id_, options_.incarnation, state.ballot);
    }
    const Index applied = app_.durable_applied();
    memory_ = records_events_ ? std::make_shared<MachineSnapshot>(
                                    MachineSnapshot{{}, options_, opened, applied, {}, {}})
                              : nullptr;
    accepts_.record_restart(accepted_index);
    if (world_.setup().mixes_replication) {
        using enum status::ReplicationMode;
        transport_.mode = std::array{automatic, cpg, tcp}[world_.random().below(3)];
    }
    ring_ = {RingBudget(world_.setup().budget)};
    transport_.node = id_;
    transport_.incarnation = options_.incarnation;
    run(recover_replica(opened, applied), Transport(transport_, ring_));
    world_.durability().on_start(*this);
    was_resumed_ = false;
    group_->start();
}

void Node::run(std::unique_ptr<Replica> replica, const Transport& transport) {
    awaiting_rollback_check_.clear();
    cpg_backlog_.clear();
    last_response_us_.clear();
    connections_.clear();
    reads_until_ = 0;
    inbox_.clear();
    awake_ = run_again_ = false;
    if (!process_) {
        BuiltInApp::Hooks hooks;
        hooks.raw_us = [this] { return clock().raw_us; };
        hooks.is_hung = [this] { return application_hung_; };
        hooks.on_completions = [this] {
            enqueue(kFromApplication, [](Group& group) { group.on_application_completions(); });
        };
        built_in_ = std::make_unique<BuiltInApp>(app_, world_.schedule(), world_.random(),
                                                 world_.setup().app, std::move(hooks));
    }
    GroupOptions options;
    options.name = "sim";
    options.node = id_;
    options.incarnation = options_.incarnation;
    options.random = [seed = world_.random().next()]() mutable {
        return ++seed * 0x9e3779b97f4a7c15ULL;
    };
    options.one_way_hash = [](uint64_t client) { return ~client; };
    options.hang_timeout_us = options_.master_timeout_us;
    // A third of the runs has a limit that the subscribers reach easily.
    options.backlog_limit_bytes = world_.setup().segment_bytes * (world_.setup().seed % 3 ? 32 : 1);
    options.digest_every = world_.setup().digest_every;
    options.divergence = diverged_;
    options.dispute = dispute_;
    options.invalid_from = invalid_from_;
    options.retirement = retirement_;
    before_ = replica->view();
    invariants_ = std::make_unique<Invariants>(options_);
    StepChecker* observer = this;
    group_ = std::make_unique<Group>(options, std::move(replica), transport,
                                     Ports{*this, *this, *this, *this, *this, built_in_.get(), this,
                                           this},
                                     observer);
    if (built_in_ && app_.has_claims())
        enqueue(kFromApplication, [](Group& group) { group.on_application_completions(); });
    wake_now();
}

// Machine snapshots.

std::shared_ptr<const Node::MachineSnapshot> Node::memory() const {
    const bool reads = reads_until_ > world_.schedule().now();
    if (!is_running() || !memory_ || !is_idle() || !batch_.empty() || reads || disk_.is_busy() ||
        disk_.is_damaged() || view().durable != replica().last().index ||
        view().accepted_index != replica().accepted() || replica().has_queued_writes())
        // A snapshot cannot represent I/O that is in progress.
        return nullptr;
    auto saved = std::make_shared<MachineSnapshot>(*memory_);
    saved->copy = copy();
    saved->clock = clock();
    saved->transport = group_->transport();
    saved->ring = ring_;
    saved->awaiting_rollback_check = awaiting_rollback_check_;
    return saved;
}

void Node::resume_from_snapshot(const MachineSnapshot& snapshot) {
    refused_ = abandoned_ = false;
    restore(snapshot.copy);
    booted_at_ =
        world_.schedule().now() + kUpAtBootUs - snapshot.clock.raw_us - snapshot.clock.suspended_us;
    suspended_us_ = drifted_in_suspend_us_ = 0;
    ++incarnation_;
    options_ = snapshot.options;
    const Disk::OpenResult opened = disk_.open(LedgerId(1));
    if (!opened.open) return boot_later(0);
    // The cluster's checks must see the reverted ledger. The rollback itself is no violation.
    if (!world_.has_forked()) {
        const auto& [state, entries, accepted_index] = opened.content;
        world_.cluster().on_restart(id_, options_.incarnation, state, entries, accepted_index);
        world_.cluster().on_resume(id_);
        world_.rollbacks().on_start(id_, options_.incarnation, state.ballot);
        accepts_.record_restart(accepted_index);
    }
    std::unique_ptr<Replica> replica = recover_replica(snapshot.found, snapshot.applied);
    std::vector<std::string> arbiters;
    for (const auto& [now, event, wall_ms] : snapshot.events) {
        Event replayed = event;
        // Mark the replayed tokens, because the new group issues the same token values again.
        const auto mark = [](auto& e) {
            if constexpr (requires { e.token; }) e.token = Token(e.token.value | 1ull << 63);
        };
        std::visit(mark, replayed);
        if (auto* requests = std::get_if<event::ClientRequests>(&replayed)) {
            std::ranges::for_each(requests->writes, mark);
            std::ranges::for_each(requests->reads, mark);
        }
        if (const auto* change = std::get_if<event::DiskSpaceChanged>(&event))
            disk_.set_reported_space(change->space);
        const Update update = replica->step(now.raw_us, std::move(replayed), wall_ms);
        if (update.arbiters) arbiters = *update.arbiters;
    }
    memory_ = std::make_shared<MachineSnapshot>(snapshot);
    ring_ = snapshot.ring;
    run(std::move(replica), *snapshot.transport);
    awaiting_rollback_check_ = snapshot.awaiting_rollback_check;
    world_.durability().on_start(*this);
    world_.durability().on_memory_rollback(id_);
    was_resumed_ = true;
    for (const std::string& address : arbiters)
        enqueue(event::ArbiterConnection{address, ArbiterId()});
    enqueue(event::Connections{});
    join_cluster();
    set_addresses(arbiters);
}

void Node::boot_later(int64_t delay_us) {
    world_.schedule().after(delay_us, [this, incarnation = incarnation_] {
        if (incarnation == incarnation_) world_.boot(id_);
    });
}

void Node::stop() {
    if (terminate_daemon()) disk_.kill();
}

void Node::shut_down() {
    constexpr int64_t kMaxShutdownUs = 2'000'000;
    if (!is_running() || is_shutting_down()) return;
    stopping_incarnation_ = incarnation_;
    const auto exit = [this, incarnation = incarnation_] {
        if (incarnation == incarnation_) stop();
    };
    world_.schedule().after(kMaxShutdownUs, exit);
    enqueue(kFromTimer, [this, exit](Group& group) {
        group.leave([this, exit] { world_.schedule().after(0, exit); });
    });
}

void Node::power_loss() {
    terminate_daemon();
    disk_.power_loss();
    if (process_) process_->crash();
}

PathCounts Node::count_paths() const {
    PathCounts counts = earlier_paths_;
    if (!group_) return counts;
    const status::Replication sent = group_->transport().report_replication();
    counts.add({sent.proposals.cpg + sent.acks.cpg, sent.fallbacks.silent,
                sent.fallbacks.backlogged + sent.fallbacks.slow, sent.fallbacks.over_budget,
                sent.fallbacks.follows_master, sent.path_changes});
    return counts;
}

bool Node::terminate_daemon() {
    ++incarnation_;
    if (!is_running()) return false;
    earlier_paths_ = count_paths();
    group_.reset();
    inbox_.clear();
    batch_.clear();
    paused_until_ = step_pause_us_ = 0;
    stale_clock_.reset();
    session_ = 0;
    if (process_) {
        process_->on_detached();
    } else {
        built_in_.reset();
        app_.crash();
    }
    world_.clients().ended(id_);
    world_.cpg().leave(id_);
    world_.peer_network().process_down(id_);
    world_.arbiters().process_down(id_);
    return true;
}

void Node::handle_disk_exit(Disk::ExitCause cause, const std::string& reason) {
    world_.log(fmt::format("node {} exits: {}", id_.value, reason));
    if (cause == Disk::ExitCause::power)
        world_.power_off(id_);
    else
        stop();
    boot_later(world_.random().pick(kRestart));
}

void Node::wipe() {
    world_.durability().on_disk_loss(id_, 0, /*is_new_voter=*/true);
    disk_.set_initial_state(std::nullopt);
    disk_.wipe();
    app_.wipe();
    world_.rollbacks().on_wipe(id_);
    diverged_.clear();
    dispute_.Clear();
    invalid_from_ = Index();
    retirement_.Clear();
    write_gap_ = {};
    refused_ = abandoned_ = options_.quarantined = false;
}

Node::Copy Node::copy() const {
    return {disk_.copy(), app_.copy(), write_gap_, world_.durability().durable_end(id_)};
}

void Node::restore(const Copy& copy) {
    world_.durability().on_disk_loss(id_, copy.durable_end, /*is_new_voter=*/false);
    refused_ = false;
    disk_.restore(copy.disk);
    app_.restore(copy.app);
    write_gap_ = copy.write_gap;
    world_.cluster().on_rollback(id_);
    world_.rollbacks().on_rollback(id_);
}

// The application.

void Node::hang_application(bool on) {
    application_hung_ = on;
    if (!on && built_in_) built_in_->schedule_work();
    if (!on && process_) process_->schedule_work();
}

void Node::set_application_enabled(bool on) {
    application_off_ = !on;
    if (application_off_) restart_application();
}

void Node::set_application_rejecting(bool on) {
    if (process_) process_->set_rejecting(on);
}

void Node::restart_application() {
    if (!process_) return;
    process_->crash();
    ++pid_;
    const uint64_t session = std::exchange(session_, 0);
    if (session)
        enqueue(kFromApplication, [session](Group& group) { group.on_session_closed(session); });
    attach_later();
}

void Node::attach_later() {
    if (!process_ || !is_running()) return;
    world_.schedule().after(world_.random().pick(kAttach), [this, incarnation = incarnation_] {
        if (incarnation == incarnation_)
            enqueue(kFromApplication, [this](Group& group) { attach(group); });
    });
}

void Node::attach(Group& group) {
    if (session_) return;
    if (application_off_) return attach_later();
    const uint64_t session = world_.new_session();
    pb::Attach attach;
    attach.ParseFromString(process_->attach().SerializeAsString());
    if (world_.setup().stamps)
        attach.set_version(world_.common_version.value_or(uint32_t(session)));
    attach.set_progress_page(true);
    attach.set_checkpoints(world_.setup().has_incidents);
    pb::AttachReply reply;
    group.on_attach({session, pid_, "the application"}, attach, reply);
    if (reply.code() != pb::DONE) {
        if (reply.code() == pb::BAD_CONFIGURATION) {
            world_.log(fmt::format("node {}: the application must discard its store: {}", id_.value,
                                   reply.reason()));
            world_.on_application_refused(id_);
            // An operator would discard the store, as the daemon's message advises.
            app_.wipe();
        }
        return attach_later();
    }
    session_ = session;
    session_bytes_ = 0;
    process_->on_attached({reply.cluster_high(), reply.cluster_low()});
    group.on_attached(session);
}

void Node::send(uint64_t session, pb::ToApplication&& message) {
    if (session != session_) return;
    // The writes of a run arrive separately, so that a fault can occur between any two of them.
    for (const pb::ToApplication& part : test::split_run(message)) {
        world_.on_send_to_application(*this, part);
        std::string bytes = part.SerializeAsString();
        session_bytes_ += bytes.size();
        const int64_t now = world_.schedule().now();
        session_due_ = std::max(session_due_, now + world_.random().pick(kToApplication));
        world_.schedule().after(session_due_ - now, [this, session, bytes = std::move(bytes)] {
            if (session != session_) return;
            session_bytes_ -= bytes.size();
            process_->receive(bytes);
        });
    }
}

class Node::ProgressPage final : public ports::ProgressPage {
  public:
    explicit ProgressPage(std::shared_ptr<WriteStep> memory) : memory_(std::move(memory)) {}
    ports::ApplicationStep read() const override { return {*memory_}; }

  private:
    const std::shared_ptr<WriteStep> memory_;
};

std::unique_ptr<ports::ProgressPage> Node::share_progress_page(uint64_t) {
    return std::make_unique<ProgressPage>(progress_ = std::make_shared<WriteStep>());
}

void Node::request_quarantine(const std::string&, const std::optional<NodeState>& rejoin_state) {
    world_.durability().on_quarantine(*this);
    world_.count_recovery(rejoin_state ? RecoveryPath::rejoin : RecoveryPath::quarantine);
    disk_.set_initial_state(rejoin_state);
    quarantine_requested_ = true;
}

void Node::record_divergence(const std::string& reason) {
    diverged_ = reason;
    if (!reason.empty())
        world_.fail(FailureKind::safety, "I7: an application was reported as diverged: " + reason);
}

void Node::record_dispute(const pb::ResultDispute& dispute) {
    dispute_ = dispute;
    if (dispute.index() && !world_.differing_node)
        world_.require(fmt::format("R33: node {} disputes equal results", id_.value));
    if (dispute.is_outvoted() && world_.differing_node != id_)
        world_.require(fmt::format("R33: the correct store of node {} is outvoted", id_.value));
}

// Arbiters.

void Node::set_addresses(const std::vector<std::string>& addresses) {
    world_.arbiters().set_addresses(id_, addresses);
}

void Node::send_request(const ClusterId& cluster, const OutgoingArbiterRequest& request) {
    world_.arbiters().send_request(id_, cluster, request);
}

void Node::measure_loss() { world_.arbiters().measure_loss(id_); }

// Processes that hold claims.

void Node::end_process(uint32_t pid) {
    ended_pids_.insert(pid);
    watch(pid);
}

void Node::watch(uint32_t pid) {
    if (ended_pids_.contains(pid))
        enqueue(kFromTimer, [pid](Group& group) { group.on_process_exited(pid); });
}

// Clients.

void Node::reply(uint64_t session, const pb::Reply& reply) {
    world_.clients().reply(session, reply.SerializeAsString());
}

// Simulated clients never save snapshots.
void Node::send(uint64_t session, uint64_t, const pb::ServerFrame& frame) {
    if (frame.has_member_events()) world_.clients().member_events(session, frame.member_events());
}

void Node::send(uint64_t session, uint64_t request,
                const std::shared_ptr<const std::string>& watched) {
    world_.clients().watched(session, request, *watched);
}

bool Node::is_member_lock_held(const std::string&, uint64_t number) const {
    return world_.member_locks().contains(number);
}

size_t Node::queued_bytes(uint64_t session) const {
    return session == session_ ? session_bytes_ : world_.clients().waiting_bytes(session);
}

void Node::close(uint64_t session, pb::Code, const std::string&) {
    if (session == session_) {
        session_ = 0;
        process_->on_detached();
        attach_later();
    } else {
        world_.clients().closed(session);
    }
    group_->on_session_closed(session);
}

// Peers. A message is decoded once, and all receivers share the result.

void Node::send(const std::vector<NodeId>& to, std::string message) {
    const PacketPtr packet = world_.packet(id_, message);
    for (NodeId n : to) {
        if (world_.peer_network().connected(id_, n)) world_.peer_network().send(id_, n, packet);
    }
}

bool Node::forward(NodeId to, std::string forwarded) {
    if (!world_.peer_network().connected(id_, to)) return false;
    auto packet = std::make_shared<Packet>();
    packet->header.from = id_;
    packet->forwarded = std::move(forwarded);
    world_.peer_network().send(id_, to, std::move(packet));
    return true;
}

bool Node::can_receive_from(NodeId node) const {
    return world_.peer_network().connected(node, id_);
}

void Node::send(std::string message) {
    const PacketPtr packet = world_.packet(id_, message);
    if (!abandoned_ && !world_.has_forked()) {
        check_cpg_backlog(packet->message);
        world_.rollbacks().on_multicast(id_, packet->header, packet->message);
    }
    world_.cpg().send(id_, packet);
}

// The ledger.

void Node::read(ports::Reader, Index from, Index last_index, uint64_t max_bytes, ReadFn done) {
    const int64_t now = world_.schedule().now();
    reads_until_ = std::max(reads_until_, now) + world_.random().pick(world_.setup().read);
    world_.schedule().after(reads_until_ - now, [this, from, last_index, max_bytes,
                                                 done = std::move(done),
                                                 incarnation = incarnation_] {
        if (incarnation != incarnation_) return;
        std::vector<EntryPtr> result;
        // Keep reading without further delay if the store returns few entries, because the latency
        // applies to the request and not to each piece.
        for (Index at = from; at <= last_index && result.size() < kMaxEntriesPerRead;) {
            auto entries = disk_.read(at, last_index, max_bytes);
            if (!entries || entries->empty()) break;
            result.insert(result.end(), entries->begin(), entries->end());
            at = next(result.back()->index);
        }
        enqueue(kFromDisk, [done, all = std::move(result)](Group&) { done(all); });
    });
}

void Node::read_backlog_point(ports::Reader, PointFn done) {
    enqueue(kFromDisk, [done, point = disk_.read_backlog_point()](Group&) { done(point); });
}

ports::LedgerStats Node::stats() const {
    return {.compaction_point = disk_.compaction_point(),
            .backlog_held_upto = disk_.backlog_held_upto()};
}

// The daemon's event loop.

void Node::enqueue(uint32_t source, Call call) {
    if (!is_running()) return;
    inbox_.push_back({source, std::move(call)});
    wake();
}

void Node::enqueue(Event event) {
    const uint32_t source = source_of(event);
    enqueue(source, [this, event = std::move(event)](Group& group) {
        const auto* received = std::get_if<event::MessageReceived>(&event);
        if (received && received->via_cpg && received->header.from == id_)
            world_.cpg().on_own_message_read(id_, received->header);
        const auto* connections = std::get_if<event::Connections>(&event);
        if (!connections) return group.on_event(Event(event));
        group.on_connections(connections->peers);
    });
}

void Node::wake_now() {
    run_again_ = true;
    wake();
}

void Node::wake() {
    if (awake_) return;
    awake_ = true;
    int64_t delay = std::min(world_.random().pick(world_.setup().process) * slow_, kMaxLoopDelayUs);
    int64_t stopped = paused_until_ - world_.schedule().now();
    world_.schedule().after(std::max(delay, stopped), [this, incarnation = incarnation_] {
        if (incarnation != incarnation_ || !awake_) return;
        awake_ = false;
        if (is_paused()) {
            wake();
            return;
        }
        run_loop_iteration();
    });
}

void Node::run_loop_iteration() {
    end_suspend();
    end_freeze();
    if (batch_.empty()) batch_.swap(inbox_);
    if (batch_.empty() && !run_again_) return;
    run_again_ = false;
    if (was_paused_ || world_.random().one_in(4)) shuffle_sources();
    was_paused_ = false;
    if (!step_pause_us_ || batch_.empty()) return process_batch();
    stale_clock_ = clock();
    const int64_t for_us = std::exchange(step_pause_us_, 0);
    paused_until_ = world_.schedule().now() + for_us;
    // No other input is handled during the pause.
    awake_ = true;
    world_.schedule().after(for_us, [this, incarnation = incarnation_] {
        if (incarnation != incarnation_) return;
        awake_ = false;
        process_batch();
        wake();
    });
}

void Node::process_batch() {
    try {
        while (!batch_.empty()) {
            const Input input = std::move(batch_.front());
            batch_.pop_front();
            input.call(*group_);
            if (world_.is_over()) return;
        }
        group_->end_batch();
        stale_clock_.reset();
        if (next_retirement_) finish_retirement();
    } catch (const Failure& failure) {
        handle_fatal_error(failure.what());
    }
}

// The daemon exits, and systemd restarts it.
void Node::handle_fatal_error(const std::string& reason) {
    world_.log(fmt::format("node {} exits: {}", id_.value, reason));
    if (was_resumed_ && !quarantine_requested_) {
        world_.count_recovery(RecoveryPath::exit_after_resume);
    } else if (quarantine_requested_ || !world_.rollbacks().is_superseded(id_)) {
        world_.fail(FailureKind::safety,
                    fmt::format("node {} exited although no data was lost: {}", id_.value, reason));
    }
    stop();
    if (std::exchange(quarantine_requested_, false)) quarantine_data();
    boot_later(world_.random().pick(kRestart));
}

void Node::quarantine_data() {
    disk_.wipe();
    diverged_.clear();
    dispute_.Clear();
    write_gap_ = {};
    options_.quarantined = true;
    if (process_)
        invalid_from_ = Index(1);
    else
        app_.wipe();
    refused_ = abandoned_ = false;
}

// The real daemon keeps its connections, which is modelled by an immediate restart. Sometimes the
// daemon crashes before the retirement is durable.
void Node::finish_retirement() {
    const std::string record = *std::exchange(next_retirement_, std::nullopt);
    stop();
    if (!world_.random().one_in(10)) {
        world_.log(fmt::format("node {} retires its ledger", id_.value));
        quarantine_data();
        record_retirement(record);
    }
    start();
}

// Reorders the sources, because any of several ready file descriptors may be read first.
void Node::shuffle_sources() {
    const uint64_t salt = world_.random().next() | 1;
    std::stable_sort(batch_.begin(), batch_.end(), [salt](const Input& a, const Input& b) {
        return (a.source * salt) >> 20 < (b.source * salt) >> 20;
    });
}

// Checks around each step of the core.

void Node::before_step(const Replica& replica, const Event& event) {
    event_kind_ = event.index();
    if (memory_)
        memory_->events.emplace_back(now(), event, replica.needs_wall_clock() ? wall_ms() : 0);
    if (const auto* application = std::get_if<event::ApplicationStateChanged>(&event))
        accepts_.set_healthy(can_accept_writes(application->state));
    if (const auto* connections = std::get_if<event::Connections>(&event))
        connections_ = connections->peers;
    const auto* received = std::get_if<event::MessageReceived>(&event);
    const Now read = now();
    if (read.raw_us < last_clock_.raw_us || read.suspended_us < last_clock_.suspended_us)
        world_.fail(FailureKind::safety, "the simulator's clock went backwards");
    last_clock_ = read;
    if (!received) return;
    if (std::holds_alternative<HeartbeatResponse>(received->message)) {
        cpg_backlog_.erase(received->header.from);
        last_response_us_[received->header.from] = read.raw_us;
    }
    const auto* status = std::get_if<Status>(&received->message);
    if (status && !abandoned_) world_.durability().on_status(*this, received->header, *status);
    if (world_.has_forked()) return;
    if (!abandoned_ && !world_.node(received->header.from).is_abandoned())
        world_.rollbacks().on_receive(id_, received->header, received->message);
    // A peer can report the progress of earlier incarnations only after it has seen the current
    // one.
    if (status && std::any_of(status->observations.begin(), status->observations.end(),
                              [this](const PeerObservation& k) {
                                  return k.ledger == before_.state.ledger &&
                                         k.incarnation >= options_.incarnation;
                              }))
        awaiting_rollback_check_[received->header.from] = INT64_MAX;
}

bool Node::after_step(const Replica& replica, const Update& update) {
    stale_clock_.reset();
    if (world_.is_over()) return false;
    if (abandoned_) {
        world_.require(replica.is_master() ? "a minority of an abandoned cluster elected a master"
                                           : "");
        return !world_.is_over();
    }
    world_.on_step(id_, event_kind_, update);
    const Index truncated_from =
        update.persist && !update.persist->resets_ledger ? update.persist->truncate_from : Index();
    if (truncated_from && !process_ && truncated_from <= app_.applied())
        world_.fail_divergence(
            fmt::format("node {} truncated from index {}, but its application has applied index {}",
                        id_.value, truncated_from.value, app_.applied().value));
    world_.durability().on_step(*this, update);
    ReplicaView after = replica.view();
    const auto violation = invariants_->find_violation(before_, after, update);
    if (violation && !world_.durability().is_stopped()) world_.fail_divergence(*violation);
    if (after.state.rolled_back != before_.state.rolled_back) {
        world_.count_recovery(after.state.rolled_back ? RecoveryPath::rollback_detected
                                                      : RecoveryPath::caught_up_after_rollback);
    }
    if (!world_.has_forked()) check_known_ballot(update);
    if (world_.has_forked()) {
        before_ = std::move(after);
        for (const Response& response : update.responses) world_.on_response(*this, response);
        return !world_.is_over();
    }
    world_.require(world_.cluster().on_step(id_, before_, after, update));
    check_step(after, update);
    if (after.role == Role::master && after.confirmed > before_.confirmed)
        world_.rollbacks().on_self_counted(id_, {after.master_epoch,
                                                 std::min(after.stored, after.durable),
                                                 after.accepted_index});
    before_ = std::move(after);
    if (!cpg_backlog_.empty()) update_cpg_backlog_tracking();
    for (const Response& response : update.responses) world_.on_response(*this, response);
    return !world_.is_over();
}

void Node::wake_at(int64_t raw_us) {
    ++timer_;
    if (raw_us == kNever) return;
    world_.schedule().after(until_raw(raw_us), [this, timer = timer_, incarnation = incarnation_] {
        if (incarnation == incarnation_ && timer == timer_)
            enqueue(kFromTimer, [](Group& group) { group.on_timer(); });
    });
}

}  // namespace assent::sim
