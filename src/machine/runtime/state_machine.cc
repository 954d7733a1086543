#include "machine/runtime/state_machine.h"

#include <algorithm>
#include <ctime>

#include "common/base/unknown_format.h"
#include "machine/runtime/arguments.h"
#include "machine/runtime/fatal_error.h"
#include "machine/runtime/framing.h"
#include "machine/runtime/hash.h"
#include "machine/runtime/protocol.h"

namespace assent::machine {

namespace {

// The C++ test kit would attribute a reading of any other clock to the author's method.
std::chrono::nanoseconds read_stopwatch() {
    timespec now{};
    ::clock_gettime(CLOCK_MONOTONIC_RAW, &now);
    return std::chrono::seconds(now.tv_sec) + std::chrono::nanoseconds(now.tv_nsec);
}

// Returns the principal of `call`. `buffer` stores it if it differs from the sender's. A sender who
// has not asked to be named must not pass for a timer, whose principal is empty.
const std::string& select_principal(const pb::MachineCall& call, const Sender& sender,
                                    std::string& buffer) {
    static const std::string kAnonymous = "anonymous";
    const std::string& principal = sender.principal.empty() ? kAnonymous : sender.principal;
    if (call.on_behalf_of().empty()) return principal;
    return buffer = principal + ':' + make_printable(call.on_behalf_of());
}

// Returns whether the options of a call are valid, and otherwise stores the error in `result`.
bool check_call_options(const pb::MachineCall& call, pb::MachineResult& result) {
    const std::string& user = call.on_behalf_of();
    if (call.idempotency_key().size() > kMaxIdempotencyKeyBytes) {
        set_failure(result, ASSENT_CALL_INVALID, "the idempotency key exceeds 255 bytes");
    } else if (!user.empty() && (user.size() > kMaxNameBytes || make_printable(user) != user)) {
        set_failure(result, ASSENT_CALL_INVALID,
                    "the name of the user must consist of at most 64 printable ASCII characters");
    } else {
        return true;
    }
    return false;
}

// Fails if a control operation is not acceptable.
Result<void> check_control(const pb::MachineWrite& write, const Sender& sender) try {
    const bool has_control = write.control_case() != pb::MachineWrite::CONTROL_NOT_SET;
    const bool has_classes = write.has_program() || !write.earlier_versions().empty();
    if ((has_control || has_classes) && !sender.is_privileged) return Error{kNeedsAdminPermission};
    if (write.has_program()) schema::Schema{write.program().schema()};
    for (const auto& earlier : write.earlier_versions()) schema::Schema{earlier.schema()};
    return {};
} catch (const schema::EncodingError& error) {
    return Error{"the announced schema is invalid: " + make_printable(error.what())};
}

// Runs a callback of `type` with `output` as its last argument, and completes that output.
void run_callback(const assent_machine_type_t& type, assent_output output, auto callback,
                  auto... args) {
    if (type.status) *type.status = ASSENT_CALL_FATAL;
    const assent_call_status_t status = callback(args..., &output);
    output.finish(type.status ? *type.status : status);
}

// The message is left out, because a new version may reword it.
uint64_t hash_outcome(const pb::MachineResult& result, uint64_t previous) {
    return hash_bytes(result.status() == ASSENT_CALL_OK ? result.value() : result.error_name(),
                      previous + result.status());
}

// Returns whether a call has failed before any code of its command could run.
bool is_unusable_call(const pb::MachineResult& result) {
    return result.status() == ASSENT_CALL_INVALID || result.status() == ASSENT_CALL_UNSUPPORTED;
}

}  // namespace

StateMachine::StateMachine(const assent_machine_type_t& type, void* object,
                           FailureListener on_failure)
    : object_(object), on_failure_(std::move(on_failure)), versions_(type),
      counters_(type.method_count) {}

// ---- Methods

std::optional<size_t> StateMachine::resolve_call(std::string_view name, assent_method_kind_t kind,
                                                 pb::MachineResult& result) const {
    const std::optional<size_t> method = versions_.active_class().find_method(name);
    if (!method || methods()[*method].kind() == ASSENT_METHOD_INTERNAL) {
        set_failure(result, ASSENT_CALL_INVALID,
                    fmt::format("version {} of the application has no method '{}' for clients. {}",
                                type().version, make_printable(name), kUpgradeHint));
    } else if (methods()[*method].kind() != uint32_t(kind)) {
        set_failure(result, ASSENT_CALL_INVALID,
                    fmt::format("the method '{}' is not a {}", name,
                                kind == ASSENT_METHOD_QUERY ? "query" : "command"));
    } else {
        return method;
    }
    return std::nullopt;
}

void StateMachine::describe(pb::MachineReply& reply) const {
    for (const pb::MachineMethod& method : methods()) {
        if (method.kind() != ASSENT_METHOD_INTERNAL) *reply.add_methods() = method;
    }
}

void StateMachine::blame_version(const pb::MachineCall& call, pb::MachineResult& result) const {
    if (result.status() != ASSENT_CALL_INVALID || call.version() <= type().version) return;
    set_failure(result, ASSENT_CALL_UNSUPPORTED,
                fmt::format("the call of '{}' needs version {} of the application, but the group "
                            "is at version {}. Upgrade all replicas, and run 'assentctl machine "
                            "upgrade'",
                            make_printable(call.method()), call.version(), type().version));
}

CallContext StateMachine::make_context(uint64_t client, uint32_t node) const {
    CallContext context{};
    context.size = sizeof(assent_context_t);
    context.principal = "";
    context.time_us = time_us_;
    context.index = applied_index_;
    context.sender = client;
    context.sender_node = node;
    context.is_sender_member = members_.contains(client);
    context.timers = &timers_;
    context.members = member_views_.data();
    context.member_count = member_views_.size();
    return context;
}

CallContext StateMachine::make_command_context(uint64_t client, uint32_t node) {
    CallContext context = make_context(client, node);
    ++step_count_;
    context.seed = next_random(seed_state_);
    context.machine = this;
    return context;
}

void StateMachine::execute(size_t method, std::string_view arguments, const CallContext& context,
                           pb::MachineResult& result) {
    const std::chrono::nanoseconds start = read_stopwatch();
    const std::optional<std::string> completed = versions_.complete_arguments(method, arguments);
    if (completed) arguments = *completed;
    run_callback(type(), assent_output(result), type().execute, object_, method, arguments.data(),
                 arguments.size(), &context);
    Counters& counters = counters_[method];
    ++counters.calls;
    if (result.status() != ASSENT_CALL_OK) ++counters.errors;
    constexpr std::string_view kNil = "\xc0";
    if (context.machine && result.value() != kNil && !is_unusable_call(result))
        step_results_.push_back({method, hash_outcome(result, applied_index_)});
    counters.duration += read_stopwatch() - start;
}

void StateMachine::run_query(const pb::MachineCall& call, uint64_t client, const Sender& sender,
                             pb::MachineResult& result, Dependencies* dependencies) {
    if (!check_call_options(call, result)) return;
    const std::optional<std::string> translated = interfaces_.translate(call, true, result);
    if (result.status() != ASSENT_CALL_OK) return;
    if (const auto method = resolve_call(call.method(), ASSENT_METHOD_QUERY, result)) {
        CallContext context = make_context(client, 0);
        std::string buffer;
        context.principal = select_principal(call, sender, buffer).c_str();
        context.dependencies = dependencies;
        context.time_us = 0;
        if (dependencies && methods()[*method].flags() & ASSENT_METHOD_SHARE_WATCHES)
            dependencies->scope = ASSENT_ANY_CALLER;
        uint64_t seed_state = time_us_ ^ client;
        context.seed = next_random(seed_state);
        execute(*method, translated ? *translated : call.arguments(), context, result);
        if (call.version() != type().version) result.set_version(type().version);
    }
    blame_version(call, result);
}

// ---- Writes

Result<void> StateMachine::check_write(const pb::MachineWrite& write, const WriteStamp& stamp) {
    if (write.format() != kFormat || write.calls_size() > kMaxCallsPerRequest)
        return Error{
            "the write is not a request to a state machine, or has another format; use "
            "'assentctl call' or libassent in the same version as the replicas"};
    if (!stamp.time_us)
        return Error{"the write has no time stamp; send it with ASSENT_STAMP_WRITES"};
    if (Result<void> checked = check_control(write, stamp.sender); !checked) return checked;
    for (const pb::MachineCall& call : write.calls())
        if (Result<void> checked = check_call(call); !checked) return checked;
    return {};
}

Result<void> StateMachine::check_call(const pb::MachineCall& call) {
    pb::MachineResult result;
    if (!check_call_options(call, result)) return {};
    const std::optional<std::string> translated = interfaces_.translate(call, false, result);
    if (result.status() != ASSENT_CALL_OK) return {};
    if (const auto method = resolve_call(call.method(), ASSENT_METHOD_COMMAND, result))
        check_arguments(*method, translated ? *translated : call.arguments(), result);
    if (result.status() != ASSENT_CALL_FAILED) return {};
    // The daemon would cut a longer reason in the middle of a character.
    constexpr size_t kMaxReasonBytes = 256;
    const std::string reason =
        fmt::format("decoding the arguments of '{}' would stop a replica: {}", call.method(),
                    result.message());
    return Error{truncate_text(reason.c_str(), kMaxReasonBytes)};
}

void StateMachine::check_arguments(size_t method, std::string_view arguments,
                                   pb::MachineResult& result) {
    const std::optional<std::string> completed = versions_.complete_arguments(method, arguments);
    if (completed) arguments = *completed;
    run_callback(type(), assent_output(result), type().check_arguments, object_, method,
                 arguments.data(), arguments.size());
}

void StateMachine::apply(const pb::MachineWrite& write, const WriteStamp& stamp,
                         pb::MachineReply& reply) {
    if (!write.format() || !stamp.time_us) {
        throw FatalError(
            fmt::format("the confirmed write at index {} is not a request to a state machine. "
                        "Check that the group belongs to this application",
                        stamp.index));
    }
    if (write.format() != kFormat) {
        const std::string subject = fmt::format("the confirmed write at index {}", stamp.index);
        throw FatalError(describe_unknown_format(subject, write.format(), kFormat),
                         CS_ERR_NOT_SUPPORTED);
    }
    const bool is_first_write = time_us_ == 0;
    advance_clocks(stamp);
    applied_index_ = stamp.index;
    seed_state_ = stamp.seed;
    step_count_ = 0;
    skipped_steps_ = stamp.skipped_steps;
    notified_topics_.clear();
    step_results_.clear();
    history_.input_hash = hash_number(stamp.seed, hash_number(stamp.index, history_.input_hash));
    for (const uint32_t step : skipped_steps_)
        history_.input_hash = hash_number(step, history_.input_hash);

    if (is_first_write) create_group(write, stamp);
    apply_control(write, stamp);
    advance_switch(write, stamp);
    if (is_paused()) return defer_write(write, stamp, reply);
    apply_deferred_change();
    kept_results_.expire(clock_.timer_us());
    run_due_timers();
    if (stamp.members) update_members(*stamp.members, stamp.cluster);

    constexpr size_t kMaxBytesOfAllResults = 32 << 20;
    const Result<void> fence_check = check_fence(write, stamp);
    size_t result_bytes = 0;
    for (const pb::MachineCall& call : write.calls()) {
        pb::MachineResult& result = *reply.add_results();
        const bool is_repeated = apply_call(call, write.client(), stamp, fence_check, result);
        if (is_repeated || result.status() != ASSENT_CALL_OK) record_outcome(reply, is_repeated);
        record_result(result);
        if (result_bytes + result.value().size() > kMaxBytesOfAllResults) {
            set_failure(result, ASSENT_CALL_NO_RESULT,
                        "the command ran, but the results of the client's outstanding commands "
                        "exceed 32 MiB. Start fewer such commands at a time");
        }
        result_bytes += result.value().size();
    }
}

void StateMachine::apply_control(const pb::MachineWrite& write, const WriteStamp& stamp) {
    interfaces_.adopt_older_classes(write);
    if (write.has_program()) versions_.announce(write.program(), stamp.node);
    if (write.resume() && clock_.awaited_resumptions() && !switch_.pauses_commands())
        clock_.set_awaited_resumptions(clock_.awaited_resumptions() - 1);
    if (write.has_key_limits()) kept_results_.change_limits(write.key_limits());
    if (write.has_clear_faults()) faults_ = Faults();
    for (const std::string& method : write.differing_results().methods()) {
        const std::string name = make_printable(method);
        faults_.record(ASSENT_FAULT_RESULTS_DIFFER, name,
                       fmt::format("the command '{}' has returned another result on node {} than "
                                   "on the master",
                                   name, stamp.node),
                       applied_index_);
    }
    // The daemon forwards a write to whichever node is master by then. The epoch therefore shows
    // whether the sender's node was still master when the write entered the ledger.
    if (write.has_lead() && write.lead().epoch() == stamp.epoch) {
        // The state can have a higher number if it comes from a snapshot file that records none.
        fencing_number_ = std::max(fencing_number_ + 1, stamp.fencing_number);
        fencing_epoch_ = stamp.epoch;
    }
}

void StateMachine::record_result(const pb::MachineResult& result) {
    if (!is_unusable_call(result))
        history_.result_hash = hash_outcome(result, history_.result_hash);
}

// A refusal is no fault, because the author has raised it deliberately.
void StateMachine::report_failure(assent_fault_kind_t kind, const std::string& source,
                                  const pb::MachineResult& result) {
    on_failure_(source, result);
    if (result.status() != ASSENT_CALL_FAILED) return;
    faults_.record(kind, source, fmt::format("{} failed: {}", source, result.message()),
                   applied_index_);
}

// A client from an earlier cluster does not count, because it may have left in a lost entry.
bool StateMachine::is_current_member(uint64_t client, uint64_t cluster) const {
    const auto found = members_.find(client);
    return found != members_.end() &&
           (found->second.replica() || found->second.cluster() == cluster);
}

Result<void> StateMachine::check_fence(const pb::MachineWrite& write,
                                       const WriteStamp& stamp) const {
    if (write.as_member() && !is_current_member(write.client(), stamp.cluster))
        return Error{
            "the client is no longer a member, because the master did not hear from it in time. "
            "Join again"};
    const bool is_current =
        write.fencing_number() == fencing_number_ && stamp.epoch == fencing_epoch_;
    if (write.fencing_number() && !is_current)
        return Error{
            "the client's fencing number is no longer current, because mastership has changed"};
    return {};
}

template <typename Work>
bool StateMachine::run_step(std::string_view kind, const char* name, pb::MachineResult& result,
                            const Work& work) {
    const auto describe_step = [&] {
        return fmt::format("the {} '{}'", kind, make_printable(name));
    };
    if (std::ranges::contains(skipped_steps_, step_count_)) {
        set_failure(result, ASSENT_CALL_FAILED, "it was skipped at the operator's request");
        on_failure_(describe_step(), result);
        return false;
    }
    if (on_step_) on_step_(applied_index_, step_count_, name);
    try {
        work();
        return true;
    } catch (const FatalError& error) {
        throw FatalError(
            fmt::format("{} at index {} stopped the replica: {}. Restart the replica. If every "
                        "replica stops here, repair the program, or skip this step with "
                        "'assentctl -g GROUP repair skip {}.{}'",
                        describe_step(), applied_index_, error.what(), applied_index_, step_count_),
            error.error());
    }
}

KeptResults::Id StateMachine::identify_call(const std::string& principal,
                                            const pb::MachineCall& call) const {
    const auto identify = [&](uint64_t call_hash) {
        return KeptResults::identify(principal, call.idempotency_key(), call_hash);
    };
    const auto by_meaning = identify(interfaces_.hash_call(call));
    if (kept_results_.has_key(by_meaning) && !kept_results_.has_call(by_meaning)) {
        for (const uint64_t hash : interfaces_.list_former_hashes(call))
            if (kept_results_.has_call(identify(hash))) return identify(hash);
    }
    return by_meaning;
}

bool StateMachine::apply_call(const pb::MachineCall& call, uint64_t client, const WriteStamp& stamp,
                              const Result<void>& fence_check, pb::MachineResult& result) {
    if (!check_call_options(call, result)) return false;
    std::string buffer;
    const std::string& principal = select_principal(call, stamp.sender, buffer);
    std::optional<KeptResults::Id> key;
    if (!call.idempotency_key().empty()) key = identify_call(principal, call);
    if (key && kept_results_.find_result(principal, *key, result)) {
        interfaces_.adapt_result(call, result);
        return !is_unusable_call(result);
    }
    if (!fence_check) set_failure(result, ASSENT_CALL_FENCED, fence_check.error());
    if (!fence_check || (key && !kept_results_.check_room(principal, result))) return false;
    CallContext context = make_command_context(client, stamp.node);
    context.principal = principal.c_str();
    context.sender_pid = stamp.pid;
    if (!run_command(call, context, result)) return false;
    result.set_version(type().version);
    if (key) kept_results_.add(principal, *key, clock_.timer_us(), result);
    interfaces_.adapt_result(call, result);
    return false;
}

void StateMachine::record_outcome(const pb::MachineReply& reply, bool is_repeated) {
    constexpr int kKeptOutcomes = 1'024;
    if (outcomes_.calls_size() >= 2 * kKeptOutcomes) {
        outcomes_.set_after(outcomes_.calls(kKeptOutcomes - 1).index());
        outcomes_.mutable_calls()->DeleteSubrange(0, kKeptOutcomes);
    }
    pb::MachineOutcomes::Call& call = *outcomes_.add_calls();
    call.set_index(applied_index_);
    call.set_position(uint32_t(reply.results_size() - 1));
    if (is_repeated) return;
    call.set_status(reply.results().rbegin()->status());
    call.set_error_name(reply.results().rbegin()->error_name());
}

void StateMachine::describe_outcomes(uint64_t first_index, pb::MachineOutcomes& outcomes) const {
    outcomes.set_after(outcomes_.after());
    outcomes.set_upto(applied_index_);
    for (const pb::MachineOutcomes::Call& call : outcomes_.calls())
        if (call.index() >= first_index) *outcomes.add_calls() = call;
}

// The classes of all replicas have the group's schema, so they agree on the unusable calls.
bool StateMachine::run_command(const pb::MachineCall& call, const CallContext& context,
                               pb::MachineResult& result) {
    const std::optional<std::string> translated = interfaces_.translate(call, false, result);
    if (result.status() != ASSENT_CALL_OK) return false;
    const bool has_run = run_step("command", call.method().c_str(), result, [&] {
        if (const auto method = resolve_call(call.method(), ASSENT_METHOD_COMMAND, result))
            execute(*method, translated ? *translated : call.arguments(), context, result);
    });
    if (has_run && result.status() == ASSENT_CALL_FAILED)
        report_failure(ASSENT_FAULT_METHOD_FAILED, fmt::format("the command '{}'", call.method()),
                       result);
    blame_version(call, result);
    return has_run && !is_unusable_call(result);
}

// ---- Versions

void StateMachine::create_group(const pb::MachineWrite& write, const WriteStamp& stamp) {
    versions_.create_group(stamp.version ? stamp.version : write.program().version());
    counters_.resize(methods().size());
    run_handler("the handler for a new group", type().create,
                describe_position(next_random(seed_state_)));
}

SwitchAttempt::Start StateMachine::describe_position(uint64_t seed) const {
    SwitchAttempt::Start position;
    position.set_index(applied_index_);
    position.set_time_us(time_us_);
    position.set_timer_us(clock_.timer_us() + clock_.paused_us());
    position.set_seed(seed);
    return position;
}

// A handler is not a step, because skipping it would leave the class with unprepared data.
void StateMachine::run_handler(const char* name, decltype(assent_machine_type_t::create) callback,
                               const SwitchAttempt::Start& start) {
    CallContext context = make_context(0, 0);
    context.index = start.index();
    context.time_us = start.time_us();
    context.seed = start.seed();
    context.machine = this;
    pb::MachineResult result;
    run_callback(type(), assent_output(result), callback, object_, &context);
    if (result.status() != ASSENT_CALL_OK)
        throw FatalError(fmt::format("{} stopped: {}", name, result.message()),
                         CS_ERR_NOT_SUPPORTED);
}

void StateMachine::advance_switch(const pb::MachineWrite& write, const WriteStamp& stamp) {
    // A replica that announces itself may run another build than the one that has voted.
    if (switch_.is_active() && write.has_program())
        abort_switch(fmt::format("the replica on node {} has restarted", stamp.node));
    if (write.has_upgrade() || (write.has_program() && !versions_.has_newer_replica()))
        faults_.clear(ASSENT_FAULT_SWITCH_FAILED);
    if (!switch_.is_active()) {
        if (write.has_upgrade()) start_switch(write.upgrade(), stamp.version);
        return;
    }
    const SwitchAttempt::Start now = describe_position(next_random(seed_state_));
    // The results of calls would be lost on a replica that fails the commit.
    if (!write.calls().empty()) return;
    if (write.has_vote()) switch_.add_vote(stamp.node, write.vote());
    const SwitchAttempt::Decision decision = switch_.advance(now, list_running_nodes());
    if (decision.kind == SwitchAttempt::Decision::commit) commit_switch();
    if (decision.kind == SwitchAttempt::Decision::abort) abort_switch(decision.error);
    // The master's replica sends the first resumption when it has migrated its state, and the
    // second when a majority has accepted the first, and so has migrated too. Thus, no lease
    // expires because of the migration, and no command runs in a class that has not checked it.
    if (switch_.pauses_commands()) clock_.set_awaited_resumptions(2);
}

void StateMachine::start_switch(const pb::MachineWrite::Upgrade& upgrade, uint32_t voters_version) {
    const bool is_forced = upgrade.omits_absent_nodes();
    if (upgrade.version() != voters_version && !is_forced) return;
    const std::set<uint32_t> running = list_running_nodes();
    if (const auto* target =
            versions_.find_target(upgrade.version(), is_forced ? &running : nullptr))
        switch_ = {*target, describe_position(next_random(seed_state_))};
}

bool StateMachine::awaits_upgrade() const {
    const std::set<uint32_t> running = list_running_nodes();
    return versions_.has_newer_replica(&running) && !switch_.is_active();
}

std::set<uint32_t> StateMachine::list_running_nodes() const {
    std::set<uint32_t> nodes;
    const auto add = [&nodes](const pb::MachineState::Member& member) {
        if (member.replica()) nodes.insert(member.node());
    };
    if (deferred_change_) {
        for (const auto& member : deferred_change_->members()) add(member);
    } else {
        for (const auto& [client, member] : members_) add(member);
    }
    return nodes;
}

void StateMachine::commit_switch() {
    const SwitchAttempt attempt = std::exchange(switch_, {});
    versions_.require_class(attempt.version());
    try {
        switch_version(attempt.version(), attempt.start());
    } catch (const std::exception& error) {
        throw SwitchFailure(error.what());
    }
}

void StateMachine::abort_switch(const std::string& error) {
    const uint32_t version = std::exchange(switch_, {}).version();
    pb::MachineResult result;
    set_failure(result, ASSENT_CALL_FAILED, error);
    report_failure(ASSENT_FAULT_SWITCH_FAILED, fmt::format("the switch to version {}", version),
                   result);
}

// Without a handler, only the defaults of new fields can differ between the replicas, and the
// rehearsal has compared those. The pause then includes no encoding of the state.
uint64_t StateMachine::run_switch_round() {
    const SwitchAttempt attempt = switch_;
    const bool is_rehearsal = !attempt.pauses_commands();
    const uint32_t previous_version = versions_.group_version();
    const bool has_handler = versions_.has_upgrade_handler(attempt.version());
    const bool needs_digest =
        has_handler || (is_rehearsal && versions_.changes_fields(attempt.version()));
    commit_switch();
    const uint64_t digest = needs_digest ? hash_switched_state(has_handler && is_rehearsal) : 0;
    if (has_handler && !save_warning_.empty())
        throw FatalError("the migrated state is invalid: " + save_warning_);
    if (is_rehearsal) require_initial_timers(previous_version, attempt.start());
    return digest;
}

uint64_t StateMachine::hash_switched_state(bool reloads) {
    StreamHash hash;
    std::string object;
    save_object([&](std::string_view bytes) {
        hash.add(bytes);
        if (reloads) object += bytes;
    });
    if (reloads) load_object(object);
    uint64_t digest = hash.value();
    for (const auto& [name, timer] : timers_.by_name())
        digest = hash_bytes(timer.arguments,
                            hash_bytes(name, hash_number(timer.due_us, digest + timer.period_us)));
    return digest;
}

// A timer that the previous version sets in the same way may have expired or been cancelled since.
void StateMachine::require_initial_timers(uint32_t previous_version,
                                          const SwitchAttempt::Start& start) {
    if (!has_create_handler(previous_version)) return;
    const uint32_t version = versions_.group_version();
    const auto create_timers = [&](uint32_t created_version) {
        versions_.create_group(created_version);
        run_handler("the handler for a new group", type().create, start);
        return std::exchange(timers_, {});
    };
    const Timers upgraded = std::exchange(timers_, {}), older = create_timers(previous_version),
                 newer = create_timers(version);
    // Returns the hashes of a timer's method and period, and of its arguments.
    const auto identify = [this](const Timers& timers, const std::string& name, uint32_t owner) {
        const auto found = timers.by_name().find(name);
        if (found == timers.by_name().end()) return std::pair<uint64_t, uint64_t>();
        const auto& timer = found->second;
        const schema::Method& method =
            versions_.require_class(owner).schema.methods()[timer.method];
        return std::pair(hash_bytes(method.name, timer.period_us),
                         hash_meaning(timer.arguments, method));
    };
    for (const auto& [name, timer] : newer.by_name()) {
        const auto wanted = identify(newer, name, version),
                   kept = identify(upgraded, name, version),
                   former = identify(older, name, previous_version);
        if (former == wanted || (kept.first == wanted.first && kept != former)) continue;
        throw FatalError(
            fmt::format("version {} sets the timer '{}' in on_create, but an upgraded group would "
                        "lack that timer, its period or its arguments. Also set it in on_upgrade",
                        version, make_printable(name)));
    }
    for (const auto& [name, timer] : older.by_name()) {
        if (!timer.period_us || newer.by_name().contains(name) ||
            !upgraded.by_name().contains(name))
            continue;
        throw FatalError(fmt::format(
            "version {} no longer sets the periodic timer '{}' in on_create, but an upgraded "
            "group would keep running it. Set it there, or cancel it in on_upgrade",
            version, make_printable(name)));
    }
}

void StateMachine::decide_switch_alone() {
    const auto save_bytes = [this] {
        std::string saved;
        save([&saved](std::string_view bytes) { saved += bytes; });
        return saved;
    };
    const std::string original = save_bytes();
    const SwitchAttempt::Start start = switch_.start();
    const uint32_t previous_version = versions_.group_version();
    try {
        commit_switch();
        if (!has_create_handler(previous_version)) return;
        const std::string switched = save_bytes();
        require_initial_timers(previous_version, start);
        load(switched, applied_index_);
    } catch (const std::runtime_error& error) {
        load(original, applied_index_);
        abort_switch(error.what());
    }
}

// The handlers see the values of the round's start, so that the commit repeats what the replicas
// voted on. The clock of the timers has stood still since then.
void StateMachine::switch_version(uint32_t version, const SwitchAttempt::Start& start) {
    interfaces_.retire_version();
    const schema::Schema* previous_schema = &interfaces_.retired_schema();
    while (versions_.group_version() < version) {
        const MachineClass& previous = versions_.active_class();
        versions_.advance_towards(version);
        counters_.assign(methods().size(), {});
        const std::map<std::string, std::string> problems =
            carry_timers(previous, *previous_schema);
        previous_schema = &versions_.active_class().schema;
        run_handler("the migration", type().upgrade, start);
        for (const auto& [name, problem] : problems) {
            const auto timer = timers_.by_name().find(name);
            if (timer == timers_.by_name().end() || timer->second.method != Timer::kNoMethod)
                continue;
            throw FatalError(
                fmt::format("version {} cannot run the pending timer '{}': {}. Keep "
                            "the command, or replace or cancel the timer in the "
                            "upgrade handler",
                            type().version, make_printable(name), problem));
        }
    }
}

std::map<std::string, std::string> StateMachine::carry_timers(
    const MachineClass& previous, const schema::Schema& previous_schema) {
    // The checks run once for each command, because a state can have millions of timers.
    struct Plan {
        const schema::Method *source, *target;
        Result<void> checked = Error{"the class has no such command"};
        size_t method = Timer::kNoMethod;
        bool is_unchanged = false;
    };
    std::vector<Plan> plans;
    for (const pb::MachineMethod& method : previous.methods) {
        Plan& plan = plans.emplace_back(Plan{previous_schema.find_method(method.name()),
                                             versions_.group_schema().find_method(method.name())});
        if (!plan.source || !plan.target || plan.target->is_query) continue;
        plan.checked =
            schema::check_parameters(*plan.source, *plan.target, schema::Change::added_fields);
        if (plan.checked) plan.method = *versions_.active_class().find_method(method.name());
        plan.is_unchanged =
            std::ranges::equal(plan.source->parameters.fields, plan.target->parameters.fields,
                               [](const schema::Field& from, const schema::Field& to) {
                                   return from.name == to.name &&
                                          from.default_value == to.default_value;
                               });
    }
    std::map<std::string, std::string> problems;
    timers_.change_calls([&](const std::string& name, size_t& method, std::string& arguments) {
        const Plan& plan = plans[method];
        method = plan.method;
        if (!plan.checked) {
            problems[name] = plan.checked.error();
        } else if (!plan.is_unchanged) {
            arguments = translate_arguments(arguments, *plan.source, *plan.target);
        }
    });
    return problems;
}

// A client that joins and leaves within the pause causes no event, and has run no command.
void StateMachine::defer_write(const pb::MachineWrite& write, const WriteStamp& stamp,
                               pb::MachineReply& reply) {
    reply.set_is_paused(true);
    for (int i = 0; i < write.calls_size(); ++i) {
        set_failure(*reply.add_results(), ASSENT_CALL_NOT_DONE, kCommandsArePaused);
        record_outcome(reply, false);
    }
    if (!stamp.members) return;
    if (!deferred_change_) deferred_change_.emplace();
    deferred_change_->mutable_members()->Assign(stamp.members->members.begin(),
                                                stamp.members->members.end());
    for (const auto& [client, reason] : stamp.members->reasons)
        if (members_.contains(client))
            deferred_change_->mutable_reasons()->insert({client, reason});
    deferred_change_->set_cluster(stamp.cluster);
}

void StateMachine::apply_deferred_change() {
    if (!deferred_change_) return;
    const pb::MachineState::DeferredChange deferred = *std::exchange(deferred_change_, {});
    MemberChange change{{deferred.members().begin(), deferred.members().end()}, {}};
    for (const auto& [client, reason] : deferred.reasons())
        change.reasons[client] = assent_member_reason_t(reason);
    update_members(change, deferred.cluster());
}

// ---- Timers

void StateMachine::advance_clocks(const WriteStamp& stamp) {
    // The time stands still across the usual differences between hosts. A larger step back is the
    // correction of a clock that was wrong, which the time must follow.
    constexpr uint64_t kMaxHiddenStepUs = 60'000'000;
    if (stamp.time_us > time_us_ || time_us_ - stamp.time_us > kMaxHiddenStepUs)
        time_us_ = stamp.time_us;

    // A restored group reuses epoch numbers, so the value can also decrease within one epoch.
    const uint64_t counted_us = stamp.epoch == clock_.epoch() ? clock_.elapsed_us() : 0;
    const uint64_t step_us = std::max(stamp.elapsed_us, counted_us) - counted_us;
    if (clock_.awaited_resumptions()) {
        clock_.set_paused_us(clock_.paused_us() + step_us);
    } else {
        clock_.set_timer_us(clock_.timer_us() + step_us);
    }
    clock_.set_epoch(stamp.epoch);
    clock_.set_elapsed_us(stamp.elapsed_us);
}

void StateMachine::adapt_to_test_kit() {
    clock_.clear_awaited_resumptions();
    versions_.forget_announcements();
    switch_ = {};
    clock_.set_epoch(1);
    clock_.set_elapsed_us(time_us_);
}

void StateMachine::set_timer(std::string_view name, uint64_t delay_us, std::string_view command,
                             std::string_view arguments, bool is_periodic) {
    const std::optional<size_t> method = versions_.active_class().find_method(command);
    if (!method || methods()[*method].kind() == ASSENT_METHOD_QUERY) {
        throw FatalError(fmt::format("cannot set a timer, because '{}' is not a command in the "
                                     "group's version {}",
                                     make_printable(command), type().version),
                         CS_ERR_INVALID_PARAM);
    }
    // The minimum delay defers the timer to a later write, so that a timer which sets itself again
    // cannot keep run_due_timers() from returning.
    delay_us = std::clamp<uint64_t>(delay_us, 1, INT64_MAX);
    timers_.set(name, {clock_.timer_us() + delay_us, *method, std::string(arguments),
                       is_periodic ? delay_us : 0});
}

void StateMachine::run_due_timers() {
    while (const std::optional<Timer> timer = timers_.take_due(clock_.timer_us())) {
        pb::MachineResult result;
        const CallContext context = make_command_context(0, 0);
        const std::string& name = method_name(timer->method);
        const bool has_run = run_step("timer command", name.c_str(), result, [&] {
            execute(timer->method, timer->arguments, context, result);
            // The version that set the timer can run it, so continuing would make replicas differ.
            if (result.status() == ASSENT_CALL_INVALID)
                throw FatalError(result.message(), CS_ERR_NOT_SUPPORTED);
        });
        record_result(result);
        if (has_run && result.status() != ASSENT_CALL_OK)
            report_failure(ASSENT_FAULT_METHOD_FAILED, fmt::format("the timer command '{}'", name),
                           result);
    }
}

// ---- Members

// The lists are compared, because a restored state has members whose departures no entry reports.
void StateMachine::update_members(const MemberChange& change, uint64_t cluster) {
    std::map<uint64_t, uint64_t> join_indexes;
    for (const auto& member : change.members) join_indexes[member.client()] = member.join_index();
    for (auto it = members_.begin(); it != members_.end();) {
        const auto current = it++;
        const auto listed = join_indexes.find(current->first);
        if (listed != join_indexes.end() && listed->second == current->second.join_index())
            continue;
        const auto reason = change.reasons.find(current->first);
        report_event(members_.extract(current).mapped(),
                     reason == change.reasons.end() ? ASSENT_MEMBER_UNRESPONSIVE : reason->second);
    }
    for (const pb::MachineState::Member& member : change.members) {
        const auto [added, is_new] = members_.try_emplace(member.client(), member);
        if (!is_new) continue;
        added->second.set_cluster(cluster);
        report_event(member, ASSENT_MEMBER_JOINED);
    }
}

void StateMachine::report_event(const pb::MachineState::Member& member,
                                assent_member_reason_t reason) {
    const bool has_joined = reason == ASSENT_MEMBER_JOINED;
    const assent_event_t event = member.replica()
                                     ? (has_joined ? ASSENT_NODE_JOINED : ASSENT_NODE_LEFT)
                                     : (has_joined ? ASSENT_CLIENT_JOINED : ASSENT_CLIENT_LEFT);
    update_member_views();
    // The context is created even without a handler, because it consumes a seed. Versions with and
    // without a handler must pass the same seeds to the calls that follow.
    CallContext context = make_command_context(member.client(), member.node());
    context.sender_pid = member.pid();
    context.reason = reason;
    if (!type().handle_event) return;
    pb::MachineResult result;
    constexpr const char* kNames[] = {"", "client joined", "client left", "node joined",
                                      "node left"};
    const bool has_run = run_step("event", kNames[event], result, [&] {
        run_callback(type(), assent_output(result), type().handle_event, object_, event, &context);
    });
    if (has_run && result.status() != ASSENT_CALL_OK)
        report_failure(ASSENT_FAULT_METHOD_FAILED,
                       fmt::format("the handler of the event '{}'", kNames[event]), result);
}

void StateMachine::update_member_views() {
    member_views_.clear();
    for (const auto& [client, member] : members_)
        member_views_.push_back({client, member.node(), member.replica()});
}

// ---- Saving and loading

pb::MachineState StateMachine::export_tables() const {
    pb::MachineState state;
    for (const auto& [client, member] : members_) *state.add_members() = member;
    for (const auto& [name, timer] : timers_.by_name()) {
        pb::MachineState::Timer& saved = *state.add_timers();
        saved.set_name(name);
        saved.set_due_us(timer.due_us);
        saved.set_period_us(timer.period_us);
        saved.mutable_call()->set_method(method_name(timer.method));
        saved.mutable_call()->set_arguments(timer.arguments);
    }
    return state;
}

void StateMachine::save_object(const Sink& sink) {
    pb::MachineResult result;
    run_callback(type(), assent_output(result, &sink), type().save, object_);
    if (result.status() != ASSENT_CALL_OK)
        throw FatalError("the application cannot save its state: " + result.message());
    save_warning_ = result.message();
}

void StateMachine::save_with(const pb::MachineState& state, const Sink& sink) {
    // The sink may pace its writes, so it receives pieces.
    constexpr size_t kPieceBytes = 64 << 10;
    const std::string tables = frame_message(state);
    for (size_t offset = 0; offset < tables.size(); offset += kPieceBytes)
        sink(std::string_view(tables).substr(offset, kPieceBytes));
    save_object(sink);
}

void StateMachine::save(const Sink& sink) {
    pb::MachineState state = export_tables();
    kept_results_.save(state);
    state.set_format(kStateFormat);
    versions_.save(state);
    interfaces_.save(state);
    faults_.save(state);
    *state.mutable_outcomes() = outcomes_;
    if (switch_.is_active()) *state.mutable_pending_switch() = switch_.state();
    if (deferred_change_) *state.mutable_deferred_change() = *deferred_change_;
    state.set_input_hash(history_.input_hash);
    state.set_result_hash(history_.result_hash);
    state.set_time_us(time_us_);
    *state.mutable_clock() = clock_;
    state.set_fencing_number(fencing_number_);
    state.set_fencing_epoch(fencing_epoch_);
    save_with(state, sink);
}

StateMachine::Digest StateMachine::compute_digest() {
    pb::MachineState state = export_tables();
    state.set_key_digest(kept_results_.digest());
    StreamHash hash;
    uint64_t size = 0;
    save_with(state, [&](std::string_view bytes) {
        hash.add(bytes);
        size += bytes.size();
    });
    return {hash.value(), size};
}

void StateMachine::load(std::string_view bytes, uint64_t index) {
    pb::MachineState state;
    if (!take_message(bytes, state))
        throw FatalError("the saved state is malformed. Use another checkpoint or backup");
    if (state.format() != kStateFormat) {
        throw FatalError(describe_unknown_format("the saved state", state.format(), kStateFormat),
                         CS_ERR_NOT_SUPPORTED);
    }
    const uint32_t previous_version = versions_.group_version();
    versions_.load(state);
    interfaces_.load(state);
    if (versions_.group_version() != previous_version) counters_.assign(methods().size(), {});
    faults_.load(state);
    outcomes_ = state.outcomes();
    // A restore can assign a lower index to the state, after which later indexes are used again.
    if (!outcomes_.calls().empty() && outcomes_.calls().rbegin()->index() > index) {
        outcomes_.clear_calls();
        outcomes_.set_after(index);
    }
    switch_ = SwitchAttempt(state.pending_switch());
    deferred_change_.reset();
    if (state.has_deferred_change()) deferred_change_ = state.deferred_change();
    timers_ = Timers();
    for (const pb::MachineState::Timer& timer : state.timers()) {
        const pb::MachineCall& call = timer.call();
        const std::optional<size_t> method = versions_.active_class().find_method(call.method());
        if (!method || methods()[*method].kind() == ASSENT_METHOD_QUERY) {
            throw FatalError(fmt::format("the class lacks the command '{}' of a saved timer. Make "
                                         "the change in a new version instead. The data is intact",
                                         make_printable(call.method())),
                             CS_ERR_NOT_SUPPORTED);
        }
        timers_.set(timer.name(), {timer.due_us(), *method, call.arguments(),
                                   std::min<uint64_t>(timer.period_us(), INT64_MAX)});
    }
    members_.clear();
    for (const pb::MachineState::Member& member : state.members())
        members_[member.client()] = member;
    update_member_views();
    kept_results_.load(state);
    history_ = {state.input_hash(), state.result_hash()};
    time_us_ = state.time_us();
    clock_ = state.clock();
    fencing_number_ = state.fencing_number();
    fencing_epoch_ = state.fencing_epoch();
    applied_index_ = index;
    load_object(bytes);
}

void StateMachine::load_object(std::string_view bytes) {
    pb::MachineResult result;
    run_callback(type(), assent_output(result), type().load, object_, bytes.data(), bytes.size());
    if (result.status() == ASSENT_CALL_OK) return;
    throw FatalError(fmt::format("the application cannot load the saved state: {}. Check that the "
                                 "class of version {} has not changed since the state was saved",
                                 result.message(), type().version),
                     CS_ERR_NOT_SUPPORTED);
}

}  // namespace assent::machine
