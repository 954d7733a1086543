#include "machine/runtime/replica.h"

#include <poll.h>

#include <condition_variable>
#include <span>

#include "common/base/failure.h"
#include "common/base/scoped_signal_block.h"
#include "common/base/service_manager.h"
#include "common/base/users.h"
#include "machine/runtime/hash.h"
#include "machine/runtime/protocol.h"

namespace assent::machine {

namespace {

// Queries take turns with writes and with the daemon's pings, so that a replica with too many
// queries does not count as hung. Another master would receive the same queries.
constexpr std::chrono::milliseconds kQueryTimePerTurn{20};
constexpr std::chrono::seconds kMaxReadWait{2};

thread_local bool is_in_callback = false;

// Marks this thread as running callbacks of a replica.
class CallbackScope {
  public:
    CallbackScope() : was_in_callback_(std::exchange(is_in_callback, true)) {}
    CallbackScope(const CallbackScope&) = delete;
    ~CallbackScope() { is_in_callback = was_in_callback_; }

  private:
    const bool was_in_callback_;
};

void wait_readable(int fd, lib::Time until) {
    pollfd poll_fd{fd, POLLIN, 0};
    if (const int timeout_ms = lib::milliseconds_until(until)) ::poll(&poll_fd, 1, timeout_ms);
}

WriteStamp read_stamp(const assent_entry_t& entry) {
    return {entry.index,
            entry.epoch,
            entry.time_us,
            entry.seed,
            entry.node,
            entry.version,
            entry.elapsed_us,
            entry.fencing_number,
            {entry.skipped_steps, entry.skipped_steps + entry.skipped_step_count},
            {entry.caller.principal, entry.caller.is_privileged != 0},
            entry.history.high,
            entry.pid};
}

std::shared_ptr<const MemberChange> read_members(const assent_membership_t& membership) {
    const auto change = std::make_shared<MemberChange>();
    for (const assent_process_t& process : std::span(membership.members, membership.member_count)) {
        pb::MachineState::Member& member = change->members.emplace_back();
        member.set_client(process.id);
        member.set_node(process.node);
        member.set_pid(process.pid);
        member.set_replica(process.flags & ASSENT_JOIN_APPLICATION);
        member.set_join_index(process.join_index);
    }
    for (const assent_process_t& process : std::span(membership.left, membership.left_count))
        change->reasons[process.id] = process.reason;
    return change;
}

// Reports progress while the write at `index` may be committing a switch, so that the daemon does
// not take the replica for hung. Another master would have to run the same migration. The reports
// end after `timeout_us`, within which a child process has just completed that migration.
std::jthread report_switch_progress(assent_handle_t handle, uint64_t index, uint64_t timeout_us) {
    const ScopedSignalBlock blocked_signals;
    return std::jthread([=](const std::stop_token& token) {
        constexpr uint64_t kIntervalUs = 100'000;
        std::mutex mutex;
        std::unique_lock lock(mutex);
        std::condition_variable_any stopped;
        for (uint64_t elapsed_us = kIntervalUs; elapsed_us < timeout_us;
             elapsed_us += kIntervalUs) {
            stopped.wait_for(lock, token, std::chrono::microseconds(kIntervalUs),
                             [] { return false; });
            if (token.stop_requested()) return;
            const std::string name = fmt::format("the migration, for {} ms", elapsed_us / 1000);
            (void)assent_step_begin(handle, index, 1, name.c_str());
        }
    });
}

uint64_t hash_history(const assent_cluster_id_t& history) {
    return hash_number(history.high, history.low);
}

}  // namespace

void require_outside_callback() {
    if (!is_in_callback) return;
    throw FatalError(
        "a method or callback of a state machine must not use a client or a replica. Use a timer "
        "or a master task instead",
        CS_ERR_BAD_OPERATION);
}

Replica::Replica(const assent_replica_options_t& options, const assent_machine_type_t& type,
                 void* object)
    : group_(options.group), address_(options.address ? options.address : ""), object_(object),
      on_mastership_(options.mastership),
      logger_(options, object), own_sender_{make_user_principal(::geteuid()), true},
      machine_(type, object,
               [this](std::string_view source, const pb::MachineResult& result) {
                   log_failure(source, result);
               }),
      handle_(open_handle(make_model(options, machine_.type().version), this)),
      checkpointer_(options, handle_.get(), machine_, logger_),
      coordinator_(options, handle_.get(), machine_, logger_),
      switch_voter_(handle_.get(), machine_, coordinator_, logger_),
      result_audit_(machine_, coordinator_), watches_(handle_.get(), machine_),
      should_signal_readiness_(options.flags & ASSENT_SIGNAL_READINESS) {
    machine_.set_step_listener([this](uint64_t index, uint32_t step, const char* name) {
        require_ok(assent_step_begin(handle_.get(), index, step, name));
    });
    reactor_.add_without_source(stop_event_.fd());
    require_ok(assent_members_callback_set(handle_.get(),
                                           [](assent_handle_t, const assent_entry_t* entry,
                                              const assent_membership_t* membership, void* self) {
                                               invoke<&Replica::handle_members>(self, entry,
                                                                                membership);
                                           }));
    require_ok(assent_application_attach(handle_.get(), machine_.applied_index(),
                                         &checkpointer_.cluster()));
}

Replica::~Replica() {
    // The replica keeps working while it waits, because its own writes precede the departure.
    run_locked([this] { coordinator_.start_leaving(); });
    const lib::Time deadline = lib::Clock::now() + std::chrono::milliseconds(500);
    for (process(); !error_ && coordinator_.is_leaving() && lib::Clock::now() < deadline; process())
        wait_readable(borrowed_.dispatch_fd, deadline);
    checkpointer_.cancel_jobs();
    handle_.finalize();
    if (is_state_valid_) run_locked([this] { checkpointer_.save_final_state(); });
}

template <auto Handler, typename... Args> void Replica::invoke(void* replica, Args... args) {
    Replica& self = *static_cast<Replica*>(replica);
    self.run_locked([&] { (self.*Handler)(args...); });
}

template <auto Handler, typename... Args>
void Replica::invoke_checkpointer(void* replica, Args... args) {
    Replica& self = *static_cast<Replica*>(replica);
    self.run_locked([&] {
        self.apply_deferred_writes();
        (self.checkpointer_.*Handler)(args...);
    });
}

assent_model_v1_data_t Replica::make_model(const assent_replica_options_t& options,
                                           uint32_t version) const {
    assent_model_v1_data_t model{};
    // Only the Coordinator writes through this handle. Timers, members and the master's task must
    // keep working on nearly full disks, because they release resources.
    model.flags = ASSENT_LATE_DIGESTS | ASSENT_USE_DISK_RESERVE | ASSENT_TRACK_QUERIES |
                  ASSENT_PREFER_SNAPSHOTS | ASSENT_STATE_MACHINE;
    model.address = options.address;
    model.group = options.group;
    model.spool = options.directory;
    model.version = version;
    model.prepare = [](assent_handle_t, const assent_entry_t* entry, void* self) {
        invoke<&Replica::handle_prepare>(self, entry);
    };
    model.confirm = [](assent_handle_t, const assent_entry_t* entry, void* self) {
        invoke<&Replica::handle_confirm>(self, entry);
    };
    model.query = [](assent_handle_t, uint64_t token, const void* data, size_t length, void* self) {
        invoke<&Replica::handle_query>(self, token, data, length);
    };
    model.attached = [](assent_handle_t, const assent_application_state_t* state, void* self) {
        invoke<&Replica::handle_attachment>(self, state);
    };
    model.validity = [](assent_handle_t, int is_valid, const char*, void* self) {
        invoke<&Replica::handle_validity>(self, is_valid != 0);
    };
    model.role = [](assent_handle_t, int is_master, uint64_t epoch, void* self) {
        static_cast<Replica*>(self)->coordinator_.set_role(is_master != 0, epoch);
    };
    model.checkpoint_requested = [](assent_handle_t, uint64_t index, void* self) {
        invoke_checkpointer<&Checkpointer::request_checkpoint>(self, index);
    };
    model.digest = [](assent_handle_t, uint64_t index, void* self) {
        invoke_checkpointer<&Checkpointer::start_digest>(self, index);
    };
    model.snapshot_save = [](assent_handle_t, uint64_t token, int fd, void* self) {
        invoke<&Replica::start_snapshot>(self, token, fd);
    };
    model.snapshot_load = [](assent_handle_t, uint64_t token, int fd, uint64_t, uint64_t index,
                             const assent_cluster_id_t* cluster, void* self) {
        invoke<&Replica::load_snapshot>(self, token, fd, index, *cluster);
    };
    model.snapshot_test = [](assent_handle_t, uint64_t token, int fd, uint64_t, void* self) {
        invoke_checkpointer<&Checkpointer::start_trial>(self, token, fd);
    };
    return model;
}

// ---- The event loop

template <typename Work> void Replica::run_locked(Work&& work) noexcept {
    const CallbackScope scope;
    const std::lock_guard lock(state_mutex_);
    if (error_) return;
    try {
        work();
        return;
    } catch (const FatalError& error) {
        error_ = error;
    } catch (const std::exception& error) {
        error_.emplace(fmt::format("the replica cannot continue: {}", error.what()));
    }
    // The daemon must learn at once that this replica is gone, even if the program is slow to exit.
    has_stopped_ = true;
    switch_voter_.cancel_job();
    checkpointer_.cancel_jobs();
    handle_.finalize();
    stop_event_.signal();
}

void Replica::dispatch(lib::Time until) {
    require_outside_callback();
    loop_thread_ = std::this_thread::get_id();
    wait_readable(fd(), until);
    process();
    // `error_` does not change once `has_stopped_` is set.
    if (has_stopped_) throw FatalError(*error_);
    if (is_stop_requested_) throw FatalError("the replica was asked to stop", CS_ERR_INTERRUPT);
}

void Replica::process() noexcept {
    const std::lock_guard lock(dispatch_mutex_);
    const CallbackScope scope;
    const cs_error_t error = assent_dispatch(handle_.get(), CS_DISPATCH_ALL);
    uint64_t fencing_number = 0;
    run_locked([&] {
        require_ok(error);
        apply_deferred_writes();
        serve_waiting_reads();
        const lib::Time now = lib::Clock::now();
        if (now >= reactor_deadline_) {
            reactor_.run_ready();
            reactor_deadline_ = lib::kNever;
        }
        if (is_ready() && !std::exchange(has_been_ready_, true)) {
            logger_.write(LOG_INFO, "the replica is ready at index {}", machine_.applied_index());
            if (should_signal_readiness_) notify_service_manager("READY=1");
        }
        reactor_deadline_ =
            std::min({reactor_deadline_, tick_components(now), publish_report(now)});
        if (!waiting_reads_.empty() && !machine_.awaits_creation()) reactor_deadline_ = now;
        reactor_.wake_at(reactor_deadline_);
        if (state_loss_.empty()) fencing_number = coordinator_.fencing_number();
    });
    report_mastership(fencing_number);
}

// The coordinator comes last, because it submits the operations that the others have queued.
lib::Time Replica::tick_components(lib::Time now) {
    if (!state_loss_.empty()) return lib::kNever;
    const lib::Time next_watch_tick = machine_.awaits_creation() ? lib::kNever : watches_.tick(now);
    checkpointer_.tick(now);
    return std::min({next_watch_tick, checkpointer_.next_tick(), switch_voter_.tick(now),
                     result_audit_.tick(now), coordinator_.tick(now)});
}

void Replica::report_mastership(uint64_t fencing_number) {
    const uint64_t previous = std::exchange(reported_fencing_number_, fencing_number);
    if (!on_mastership_ || previous == fencing_number) return;
    task_monitor_.set_fencing_number(fencing_number, lib::Clock::now());
    if (previous) on_mastership_(object_, 0);
    if (fencing_number) on_mastership_(object_, fencing_number);
}

std::vector<assent_fault_t> Replica::list_faults() const {
    if (!state_loss_.empty())
        return {{ASSENT_FAULT_STATE_DISCARDED, state_loss_.c_str(), machine_.applied_index(), 1}};
    std::vector<assent_fault_t> faults;
    if (const std::string& flaw = checkpointer_.state_flaw(); !flaw.empty())
        faults.push_back({ASSENT_FAULT_STATE_INVALID, flaw.c_str(), 0, 1});
    for (const Faults::Fault& fault : machine_.faults().list()) {
        if (fault.kind() > ASSENT_FAULT_STATE_DISCARDED) continue;
        faults.push_back({assent_fault_kind_t(fault.kind()), fault.message().c_str(), fault.index(),
                          fault.count()});
    }
    return faults;
}

lib::Time Replica::publish_report(lib::Time now) {
    if (now < next_report_) return next_report_;
    const Versions& versions = machine_.versions();
    uint64_t hash = hash_number(versions.group_version(), machine_.awaits_upgrade());
    std::vector<assent_method_counters_t> methods;
    for (const StateMachine::Counters& counters : machine_.counters()) {
        methods.push_back({machine_.method_name(methods.size()).c_str(), counters.calls,
                           counters.errors, uint64_t(counters.duration.count() / 1000)});
        hash += counters.calls;
    }
    std::vector<assent_fault_t> faults = list_faults();
    const std::string task_fault = task_monitor_.describe_fault(now);
    if (!task_fault.empty())
        faults.insert(faults.begin(), {ASSENT_FAULT_TASK_FAILED, task_fault.c_str(), 0, 1});
    for (const assent_fault_t& fault : faults) hash = hash_bytes(fault.message, hash + fault.count);
    assent_report_t report{};
    report.size = sizeof report;
    report.active_version = versions.group_version();
    report.is_upgrade_held = machine_.awaits_upgrade();
    report.pending_version = machine_.switch_attempt().version();
    report.methods = methods.data();
    report.method_count = methods.size();
    report.faults = faults.data();
    report.fault_count = faults.size();
    hash = hash_number(report.pending_version, hash);
    if (std::exchange(report_hash_, hash) != hash)
        require_ok(assent_report_set(handle_.get(), &report));
    return next_report_ = now + std::chrono::seconds(1);
}

void Replica::stop() {
    is_stop_requested_ = true;
    // A child of fork() inherits the signal handlers and shares the descriptor. If it signalled the
    // descriptor, the parent's loop would never wait again.
    if (::getpid() == process_) stop_event_.signal();
}

bool Replica::needs_this_thread() const {
    return loop_thread_ == std::this_thread::get_id() && !has_stopped_ && !is_stop_requested_;
}

// ---- Writes

void Replica::parse_write(std::string_view payload) {
    if (!write_.ParseFromArray(payload.data(), int(payload.size()))) write_.Clear();
}

void Replica::handle_prepare(const assent_entry_t* entry) {
    // A deferred write may commit the switch to the class that must check this write.
    if (machine_.switch_attempt().is_active()) apply_deferred_writes();
    parse_write(view_bytes(entry->data, entry->length));
    const Result<void> checked = machine_.check_write(write_, read_stamp(*entry));
    require_response_sent(
        checked ? assent_accept(handle_.get(), entry->prepare_token)
                : assent_reject(handle_.get(), entry->prepare_token, checked.error().c_str()));
}

// A follower receives the confirmation of one write together with the next write. It accepts the
// next write first, which is possible because the check does not read the state. The ledger then
// syncs that write while the replica applies the confirmed one. For a small write, this would not
// be worth the second message to the daemon.
void Replica::handle_confirm(const assent_entry_t* entry) {
    constexpr size_t kMinDeferredBytes = 2'048;
    const std::string_view payload = view_bytes(entry->data, entry->length);
    follow_history(*entry);
    if (deferred_writes_.empty() && payload.size() < kMinDeferredBytes)
        return apply_write(read_stamp(*entry), payload);
    deferred_writes_.push_back({read_stamp(*entry), std::string(payload)});
}

void Replica::handle_members(const assent_entry_t* entry, const assent_membership_t* membership) {
    follow_history(*entry);
    apply_deferred_writes();
    WriteStamp stamp = read_stamp(*entry);
    stamp.members = read_members(*membership);
    pb::MachineWrite write;
    write.set_format(kFormat);
    apply_write(stamp, write.SerializeAsString());
}

// A replay also passes through earlier histories.
void Replica::follow_history(const assent_entry_t& entry) {
    const uint64_t history = hash_history(entry.history);
    if (std::exchange(write_history_, history) != history && is_state_valid_)
        watches_.set_history(history);
}

void Replica::apply_deferred_writes() {
    for (const DeferredWrite& write : deferred_writes_) apply_write(write.stamp, write.payload);
    deferred_writes_.clear();
}

void Replica::apply_write(const WriteStamp& stamp, std::string_view payload) {
    if (!state_loss_.empty()) return;
    parse_write(payload);
    reply_.Clear();
    checkpointer_.save_initial_state();
    const uint32_t previous_version = machine_.versions().group_version();
    // The write counts as applied, because the daemon would otherwise suggest skipping it.
    const auto exit_without_blame = [&](const std::string& message) {
        (void)assent_applied(handle_.get(), stamp.index, checkpointer_.durable_index(), nullptr,
                             ASSENT_NO_RESULT);
        throw ClassMismatch(message);
    };
    try {
        const SwitchAttempt& attempt = machine_.switch_attempt();
        const std::jthread reporter =
            attempt.pauses_commands() && write_.calls().empty()
                ? report_switch_progress(handle_.get(), stamp.index, attempt.state().timeout_us())
                : std::jthread();
        machine_.apply(write_, stamp, reply_);
    } catch (const SwitchFailure& failure) {
        return discard_state(stamp.index, failure);
    } catch (const ClassMismatch& mismatch) {
        exit_without_blame(mismatch.what());
    }
    const Result<void> verified =
        checkpointer_.record_write(payload.size(), write_.has_program() &&
                                                       write_.client() == coordinator_.client_id());
    if (!verified) exit_without_blame(verified.error());
    coordinator_.observe_write(write_, stamp.epoch);
    switch_voter_.observe_write();
    result_audit_.observe_write(write_, !is_ready());
    watches_.observe_write();
    if (machine_.versions().group_version() != previous_version)
        handle_version_change(previous_version);
    if (write_.has_upgrade() || write_.has_vote() || write_.has_clear_faults()) next_report_ = {};
    // A replay from a later checkpoint is checked strictly again.
    if (write_.has_clear_faults()) checkpointer_.request_checkpoint(stamp.index);
    if (write_.has_capture() && is_state_valid_) checkpointer_.start_capture(write_.capture());
    result_cache_.split_reply(stamp.index, reply_);
    reply_.SerializeToString(&encoded_reply_);
    uint64_t checksum = 1;
    for (const StateMachine::StepResult& step : machine_.step_results())
        checksum = hash_number(step.hash, checksum);
    require_ok(assent_applied_checksum(handle_.get(), stamp.index, checkpointer_.durable_index(),
                                       encoded_reply_.data(), encoded_reply_.size(), checksum));
}

void Replica::handle_version_change(uint32_t previous_version) {
    logger_.write(LOG_NOTICE, "the group has switched from version {} to version {} at index {}",
                  previous_version, machine_.versions().group_version(), machine_.applied_index());
    checkpointer_.request_checkpoint(machine_.applied_index());
    result_audit_.restart();
    coordinator_.restart_task();
    watches_.schedule_all();
    next_report_ = {};
}

// The checkpoint stays, so a corrected program can replay the switch if no node has a snapshot.
void Replica::discard_state(uint64_t index, const SwitchFailure& failure) {
    state_loss_ =
        fmt::format("the group has switched its version, but on this node {}", failure.what());
    logger_.write(LOG_ERR, "{}. The replica waits for a snapshot from another node", state_loss_);
    is_state_valid_ = false;
    waiting_reads_.clear();
    switch_voter_.cancel_job();
    checkpointer_.cancel_jobs();
    // The write counts as applied, because the daemon would otherwise suggest skipping it.
    (void)assent_applied(handle_.get(), index, checkpointer_.durable_index(), nullptr,
                         ASSENT_NO_RESULT);
    require_ok(assent_state_discard(handle_.get(), index));
}

// A client or a periodic timer can repeat a failure without limit, and the status has the count.
void Replica::log_failure(std::string_view source, const pb::MachineResult& result) {
    lib::Time& next_log_time = next_log_times_[std::string(source)];
    if (lib::Clock::now() < next_log_time) return;
    next_log_time = lib::Clock::now() + std::chrono::minutes(1);
    logger_.write(LOG_WARNING, "{} failed at index {}: {}", source, machine_.applied_index(),
                  result.message());
}

// ---- Queries

void Replica::handle_query(uint64_t token, const void* data, size_t length) {
    assent_caller_t caller{"", 0};
    require_response_sent(assent_query_caller_get(handle_.get(), token, &caller));
    Sender sender{caller.principal, caller.is_privileged != 0};
    Result<void> result;
    reply_.Clear();
    if (!query_.ParseFromArray(data, int(length)) || query_.format() != kFormat ||
        query_.calls_size() > kMaxCallsPerRequest ||
        (query_.has_watch() && query_.calls_size() != 1)) {
        result = Error{
            "the read is not a request to a state machine, or has another format; use 'assentctl "
            "call' or libassent in the same version as the replicas"};
    } else if (query_.has_await_resumption()) {
        return switch_voter_.answer_after_pause(token);
    } else if (query_.has_watch()) {
        return watches_.start(token, query_, std::move(sender));
    } else if (query_.control_case() != pb::MachineQuery::CONTROL_NOT_SET) {
        result = run_control_query(sender);
    } else if (waiting_reads_.empty() && query_time_ < kQueryTimePerTurn &&
               !machine_.awaits_creation()) {
        return run_queries(token, query_, sender);
    } else {
        return waiting_reads_.push_back({token, query_, std::move(sender), lib::Clock::now()});
    }
    send_reply(token, result ? nullptr : result.error().c_str());
}

void Replica::send_reply(uint64_t token, const char* error) {
    reply_.SerializeToString(&encoded_reply_);
    require_response_sent(
        assent_answer(handle_.get(), token, error, encoded_reply_.data(), encoded_reply_.size()));
}

Result<void> Replica::run_control_query(const Sender& sender) {
    if ((query_.has_captured() || query_.has_checkpoint() || query_.has_key_usage()) &&
        !sender.is_privileged)
        return Error{kNeedsAdminPermission};
    if (query_.has_cancel_watch()) watches_.cancel(query_.client(), query_.cancel_watch());
    if (query_.has_results())
        result_cache_.copy_results(query_.results().index(), query_.results().first(), reply_);
    if (query_.has_captured()) checkpointer_.read_capture(query_.captured(), reply_);
    if (query_.has_checkpoint()) checkpointer_.request_checkpoint(machine_.applied_index());
    if (query_.has_key_usage())
        *reply_.mutable_key_usage() =
            machine_.kept_results().describe_usage(machine_.timer_clock_us());
    if (query_.has_outcomes_from())
        machine_.describe_outcomes(query_.outcomes_from(), *reply_.mutable_outcomes());
    if (query_.has_describe()) machine_.describe(reply_);
    if (query_.has_describe() || query_.has_checkpoint()) describe_replica();
    return {};
}

void Replica::describe_replica() {
    pb::MachineReplicaInfo& info = *reply_.mutable_replica();
    *info.mutable_program() = machine_.versions().active_class().describe();
    info.set_group_version(machine_.versions().group_version());
    info.set_is_upgrade_held(machine_.awaits_upgrade());
    for (const auto& [version, program] : machine_.versions().announced()) {
        pb::MachineReplicaInfo::Announcement& announcement = *info.add_announcements();
        announcement.set_version(version);
        for (const std::string& text : machine_.versions().list_broken_methods(version))
            announcement.add_broken_methods(text);
    }
    info.set_pending_version(machine_.switch_attempt().version());
    for (const Faults::Fault& fault : machine_.faults().list())
        if (fault.kind() == ASSENT_FAULT_SWITCH_FAILED) info.set_switch_error(fault.message());
    info.set_applied_index(machine_.applied_index());
    info.set_checkpoint_index(checkpointer_.durable_index());
}

// The client repeats the queries that get no result, so slow ones take turns with other work.
void Replica::run_queries(uint64_t token, const pb::MachineQuery& query, const Sender& sender) {
    const QueryScope scope(handle_.get(), token);
    const lib::Time start = lib::Clock::now();
    size_t bytes = 0;
    for (const pb::MachineCall& call : query.calls()) {
        pb::MachineResult& result = *reply_.add_results();
        machine_.run_query(call, query.client(), sender, result);
        bytes += measure_result(result);
        if (bytes > kMaxReplyBytes || lib::Clock::now() - start >= kQueryTimePerTurn) break;
    }
    if (bytes > kMaxReplyBytes) reply_.mutable_results()->RemoveLast();
    query_time_ += lib::Clock::now() - start;
    send_reply(token);
}

void Replica::serve_waiting_reads() {
    if (machine_.awaits_creation()) return;
    for (; !waiting_reads_.empty() && query_time_ < kQueryTimePerTurn; waiting_reads_.pop_front()) {
        const WaitingRead& read = waiting_reads_.front();
        reply_.Clear();
        if (lib::Clock::now() - read.arrival < kMaxReadWait) {
            run_queries(read.token, read.query, read.sender);
            continue;
        }
        while (reply_.results_size() < read.query.calls_size()) {
            set_overloaded(*reply_.add_results(),
                           "the query did not run, because the replica is overloaded. Retry later, "
                           "or use watches or local queries to reduce the load");
        }
        send_reply(read.token);
    }
    query_time_ = {};
}

std::optional<uint64_t> Replica::try_query(const pb::MachineCall& call, uint64_t min_index,
                                           uint64_t client, pb::MachineResult& result) {
    const CallbackScope scope;
    const std::lock_guard lock(state_mutex_);
    if (error_ || !is_state_valid_ || machine_.awaits_creation() ||
        machine_.applied_index() < min_index)
        return std::nullopt;
    machine_.run_query(call, client, own_sender_, result);
    return machine_.applied_index();
}

// ---- Attachment

void Replica::handle_validity(bool is_valid) {
    // The writes that precede the report belong to the replay.
    apply_deferred_writes();
    is_state_valid_ = is_valid && state_loss_.empty();
}

void Replica::start_snapshot(uint64_t token, int fd) {
    apply_deferred_writes();
    if (!state_loss_.empty())
        return void(assent_snapshot_saved(handle_.get(), token, 0, state_loss_.c_str()));
    if (is_state_valid_ || !checkpointer_.is_replay_unverified())
        return checkpointer_.start_snapshot(token, fd);
    (void)assent_snapshot_saved(handle_.get(), token, 0, "the replica is replaying its ledger");
}

void Replica::load_snapshot(uint64_t token, int fd, uint64_t index, assent_cluster_id_t cluster) {
    apply_deferred_writes();
    if (checkpointer_.load_snapshot(token, fd, index, cluster)) state_loss_.clear();
    result_audit_.restart();
    coordinator_.handle_state_replaced();
    watches_.schedule_all();
    // After a restore, the same indexes belong to other writes.
    result_cache_ = {};
}

void Replica::handle_attachment(const assent_application_state_t* state) {
    coordinator_.set_attached(state->state == ASSENT_ATTACHED);
    if (state->state != ASSENT_ATTACHED) {
        watches_.clear();
        waiting_reads_.clear();
    }
    report_hash_ = 0;
    next_report_ = {};
    if (state->state == ASSENT_REFUSED) {
        // The daemon uses this code if the state has diverged.
        if (state->exit_code == kExitConfig && state_loss_.empty())
            checkpointer_.save_refused_state();
        throw FatalError(fmt::format("assentd refused the replica of group '{}' in {}: {}", group_,
                                     checkpointer_.directory(), state->reason),
                         CS_ERR_ACCESS);
    }
    if (state->state == ASSENT_DETACHED) {
        logger_.write(LOG_WARNING, "waiting for assentd: {}", state->reason);
    } else if (state->cluster.high || state->cluster.low) {
        checkpointer_.set_cluster(state->cluster);
        coordinator_.restart_task();
        watches_.set_history(hash_history(state->history));
        logger_.write(LOG_INFO,
                      "attached to assentd with version {} at index {}; any later commands are "
                      "replayed from the ledger",
                      machine_.versions().newest_class().type.version, machine_.applied_index());
    }
}

}  // namespace assent::machine
