#include "machine/state_machine.h"

#include <algorithm>

#include "machine/fatal_error.h"
#include "machine/framing.h"
#include "machine/hash.h"
#include "machine/protocol.h"

namespace assent::machine {

namespace {

constexpr size_t kMaxMembers = 16'384;

// Returns a method name from a client in a form that is safe to show in a message.
std::string make_printable(std::string_view name) {
    std::string printable(name.substr(0, kMaxNameBytes));
    std::ranges::replace_if(
        printable, [](char byte) { return byte < ' ' || byte > '~'; }, '?');
    return printable;
}

// Runs a callback of `type`, and returns its status.
template <typename Callback, typename... Args>
assent_call_status_t run_callback(const assent_machine_type_t& type, Callback callback,
                                  Args... args) {
    if (!type.status) return callback(args...);
    *type.status = ASSENT_CALL_FATAL;
    callback(args...);
    return *type.status;
}

void require_parameter(bool is_valid, const std::string& message) {
    if (!is_valid) throw FatalError(message, CS_ERR_INVALID_PARAM);
}

void set_unsupported(pb::MachineResult& result, std::string_view name, uint32_t since,
                     uint32_t version) {
    set_failure(result, ASSENT_CALL_UNSUPPORTED,
                fmt::format("the command '{}' needs version {} of the application, but the "
                            "group is at version {}. Start the new version on all voters",
                            make_printable(name), since, version));
}

}  // namespace

StateMachine::StateMachine(const assent_machine_type_t& type, void* object,
                           FailureListener on_failure)
    : type_(type), object_(object), on_failure_(std::move(on_failure)) {
    type_.version = std::max(type.version, 1u);
    type_.methods = nullptr;
    require_parameter(type.validate && type.execute && type.save && type.load &&
                          (type.methods || !type.method_count),
                      "the state machine's type lacks its methods or a required callback");
    for (size_t i = 0; i < type.method_count; ++i) {
        const assent_method_t& source = type.methods[i];
        const std::string name = source.name ? source.name : "";
        require_parameter(!name.empty() && name.size() <= kMaxNameBytes,
                          fmt::format("the method name '{}' must have 1 to {} bytes", name,
                                      kMaxNameBytes));
        require_parameter(methods_by_name_.emplace(name, i).second,
                          fmt::format("two methods have the name '{}'", name));
        require_parameter(source.kind >= ASSENT_METHOD_COMMAND &&
                              source.kind <= ASSENT_METHOD_INTERNAL,
                          fmt::format("the method '{}' has an invalid kind", name));
        require_parameter(!(source.flags & ~kKnownMethodFlags),
                          fmt::format("the method '{}' has an unknown flag", name));
        require_parameter(source.since <= type_.version,
                          fmt::format("the method '{}' needs version {}, but the application "
                                      "declares version {}. Raise the application's version",
                                      name, source.since, type_.version));
        pb::MachineMethod& method = methods_.emplace_back();
        method.set_name(name);
        method.set_kind(source.kind);
        method.set_flags(source.flags);
        method.set_since(std::max(source.since, 1u));
        if (source.signature) method.set_signature(source.signature);
    }
}

// ---- Methods

std::optional<size_t> StateMachine::find_method(std::string_view name) const {
    const auto found = methods_by_name_.find(name);
    return found == methods_by_name_.end() ? std::nullopt : std::optional(found->second);
}

std::optional<size_t> StateMachine::resolve_call(std::string_view name, assent_method_kind_t kind,
                                                 uint32_t version,
                                                 pb::MachineResult& result) const {
    const std::optional<size_t> method = find_method(name);
    if (!method || methods_[*method].kind() == ASSENT_METHOD_INTERNAL) {
        set_failure(result, ASSENT_CALL_INVALID,
                    fmt::format("version {} of the application has no method '{}' for clients. {}",
                                type_.version, make_printable(name), kUpgradeHint));
    } else if (methods_[*method].kind() != uint32_t(kind)) {
        set_failure(result, ASSENT_CALL_INVALID,
                    fmt::format("the method '{}' is not a {}", name,
                                kind == ASSENT_METHOD_QUERY ? "query" : "command"));
    } else if (methods_[*method].since() > version) {
        set_unsupported(result, name, methods_[*method].since(), version);
    } else {
        return method;
    }
    return std::nullopt;
}

void StateMachine::describe(pb::MachineReply& reply) const {
    for (const pb::MachineMethod& method : methods_) {
        if (method.kind() != ASSENT_METHOD_INTERNAL) *reply.add_methods() = method;
    }
}

void StateMachine::require_version(uint32_t version) const {
    if (version <= type_.version) return;
    throw FatalError(fmt::format("the group's data needs version {} of the application, but this "
                                 "program is version {}. Start the newer program; the data is "
                                 "intact",
                                 version, type_.version),
                     CS_ERR_NOT_SUPPORTED);
}

CallContext StateMachine::make_context(uint64_t client, uint32_t node) const {
    CallContext context{};
    context.size = sizeof(assent_context_t);
    context.version = version_;
    context.time_us = time_us_;
    context.index = applied_index_;
    context.client = client;
    context.node = node;
    context.is_member = members_.contains(client);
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
    assent_output output(result);
    output.finish(run_callback(type_, type_.execute, object_, method, arguments.data(),
                               arguments.size(), &context, &output));
}

void StateMachine::run_query(std::string_view name, std::string_view arguments, uint64_t client,
                             pb::MachineResult& result) {
    // A query cannot make the replicas differ, so it need not wait for the other voters' versions.
    const auto method = resolve_call(name, ASSENT_METHOD_QUERY, type_.version, result);
    if (!method) return;
    CallContext context = make_context(client, 0);
    uint64_t seed_state = time_us_ ^ client;
    context.seed = next_random(seed_state);
    execute(*method, arguments, context, result);
}

// ---- Writes

std::optional<std::string> StateMachine::validate(const pb::MachineWrite& write,
                                                  const WriteStamp& stamp) {
    require_version(stamp.version);
    if (write.format() != kFormat || write.calls_size() > kMaxCallsPerRequest)
        return "the write is not a request to a state machine; use 'assentctl call'";
    if (!stamp.time_us) return "the write has no time stamp; upgrade assentd on all nodes";
    // This replica may not have applied all earlier writes yet. The version can only rise with
    // them, so a command that is supported now is also supported when it is applied.
    const uint32_t version = std::max(version_, stamp.version);
    pb::MachineResult result;
    for (int i = 0; i < write.calls_size(); ++i) {
        const pb::MachineCall& call = write.calls(i);
        if (call.since() > type_.version && !find_method(call.method())) {
            set_unsupported(result, call.method(), call.since(), version);
        } else if (const auto method =
                       resolve_call(call.method(), ASSENT_METHOD_COMMAND, version, result)) {
            assent_output output(result);
            output.finish(run_callback(type_, type_.validate, object_, *method,
                                       call.arguments().data(), call.arguments().size(), &output));
        }
        if (result.status() == ASSENT_CALL_OK) continue;
        // The daemon would cut a longer reason in the middle of a character.
        constexpr size_t kMaxReasonBytes = 256;
        const CallRejection rejection{size_t(i), parse_status(result.status()), result.message()};
        return truncate_text(format_rejection(rejection).c_str(), kMaxReasonBytes);
    }
    return std::nullopt;
}

void StateMachine::apply(const pb::MachineWrite& write, const WriteStamp& stamp,
                         pb::MachineReply& reply) {
    if (write.format() != kFormat || !stamp.time_us) {
        throw FatalError(
            fmt::format("the confirmed write at index {} is not a request that this "
                        "library can apply. Check that the group belongs to this "
                        "application, and that libassent is up to date",
                        stamp.index));
    }
    require_version(stamp.version);
    version_ = std::max(version_, stamp.version);
    advance_clocks(stamp);
    applied_index_ = stamp.index;
    seed_state_ = stamp.seed;
    step_count_ = 0;
    skipped_steps_ = stamp.skipped_steps;
    run_due_timers();

    if (write.has_join()) add_member(write, stamp.node, *reply.add_results());
    if (write.has_leave()) handle_leave(write, stamp.epoch);
    // The daemon forwards a write to whichever node is master by then. The epoch therefore shows
    // whether the sender's node was still master when the write entered the ledger.
    if (write.has_lead() && write.lead().epoch() == stamp.epoch) {
        // The state can have a higher number if it comes from a snapshot file that records none.
        fencing_number_ = std::max(fencing_number_ + 1, stamp.fencing_number);
        fencing_epoch_ = stamp.epoch;
    }

    constexpr size_t kMaxBytesOfAllResults = 32 << 20;
    const char* const fence = check_fence(write, stamp.epoch);
    size_t result_bytes = 0;
    for (const pb::MachineCall& call : write.calls()) {
        pb::MachineResult& result = *reply.add_results();
        if (fence) {
            set_failure(result, ASSENT_CALL_FENCED, fence);
        } else {
            run_command(call, write.client(), stamp.node, result);
        }
        if (result_bytes + result.value().size() > kMaxBytesOfAllResults) {
            set_failure(result, ASSENT_CALL_NO_RESULT,
                        "the command ran, but the results of the client's outstanding commands "
                        "exceed 32 MiB. Start fewer such commands at a time");
        }
        result_bytes += result.value().size();
    }
}

const char* StateMachine::check_fence(const pb::MachineWrite& write, uint64_t epoch) const {
    if (write.as_member() && !members_.contains(write.client()))
        return "the client is no longer a member, because the master did not hear from it in time. "
               "Join again";
    const bool is_current = write.fencing_number() == fencing_number_ && epoch == fencing_epoch_;
    if (write.fencing_number() && !is_current)
        return "the client's fencing number is no longer current, because mastership has changed";
    return nullptr;
}

template <typename Work>
bool StateMachine::run_step(std::string_view kind, const char* name, pb::MachineResult& result,
                            const Work& work) {
    const auto describe_step = [&] {
        return fmt::format("the {} '{}'", kind, make_printable(name));
    };
    if (std::ranges::count(skipped_steps_, step_count_)) {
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
                        "'assentctl -g GROUP skip {}.{}'",
                        describe_step(), applied_index_, error.what(), applied_index_, step_count_),
            error.error());
    }
}

// A majority of the applications has accepted the command, so they can run it. Skipping it would
// silently leave this replica with a different state.
void StateMachine::run_command(const pb::MachineCall& call, uint64_t client, uint32_t node,
                               pb::MachineResult& result) {
    const CallContext context = make_command_context(client, node);
    run_step("command", call.method().c_str(), result, [&] {
        const auto method = resolve_call(call.method(), ASSENT_METHOD_COMMAND, version_, result);
        if (method) execute(*method, call.arguments(), context, result);
    });
    if (result.status() != ASSENT_CALL_INVALID && result.status() != ASSENT_CALL_UNSUPPORTED)
        return;
    throw FatalError(fmt::format("this program cannot run the confirmed command at index {}: {}. "
                                 "Start the same version of the application as on the other nodes",
                                 applied_index_, result.message()),
                     CS_ERR_NOT_SUPPORTED);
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
    if (stamp.elapsed_us > counted_us)
        clock_.set_timer_us(clock_.timer_us() + stamp.elapsed_us - counted_us);
    clock_.set_epoch(stamp.epoch);
    clock_.set_elapsed_us(stamp.elapsed_us);
}

void StateMachine::set_timer(std::string_view name, uint64_t delay_us, std::string_view command,
                             std::string_view arguments) {
    const std::optional<size_t> method = find_method(command);
    if (!method || methods_[*method].kind() == ASSENT_METHOD_QUERY ||
        methods_[*method].since() > version_) {
        throw FatalError(fmt::format("cannot set a timer, because '{}' is not a command in the "
                                     "group's version {}",
                                     make_printable(command), version_),
                         CS_ERR_INVALID_PARAM);
    }
    // The minimum delay defers the timer to a later write, so that a timer which sets itself again
    // cannot keep run_due_timers() from returning.
    const uint64_t due_us = clock_.timer_us() + std::clamp<uint64_t>(delay_us, 1, INT64_MAX);
    timers_.set(name, {due_us, *method, std::string(arguments)});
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
        if (has_run && result.status() != ASSENT_CALL_OK)
            on_failure_(fmt::format("the timer command '{}'", name), result);
    }
}

// ---- Members

void StateMachine::add_member(const pb::MachineWrite& write, uint32_t node,
                              pb::MachineResult& result) {
    const bool is_replica = write.join().replica();
    const uint32_t timeout_ms =
        std::clamp(write.join().timeout_ms(), kMinMemberTimeoutMs, kMaxMemberTimeoutMs);
    if (const auto existing = members_.find(write.client()); existing != members_.end()) {
        // The member's keepalives follow the new timeout from now on.
        return existing->second.set_timeout_ms(timeout_ms);
    }
    if (is_replica) {
        // A node has one replica, so an earlier one has exited or has been replaced.
        const auto predecessor = std::ranges::find_if(members_, [node](const auto& item) {
            return item.second.replica() && item.second.node() == node;
        });
        if (predecessor != members_.end()) remove_member(predecessor);
    } else if (members_.size() >= kMaxMembers) {
        return set_failure(result, ASSENT_CALL_REFUSED,
                           fmt::format("cannot join, because the group already has {} members",
                                       kMaxMembers));
    }
    pb::MachineState::Member& member = members_[write.client()];
    member.set_client(write.client());
    member.set_node(node);
    member.set_replica(is_replica);
    member.set_timeout_ms(timeout_ms);
    member.set_joined_at(applied_index_);
    report_event(is_replica ? ASSENT_NODE_JOINED : ASSENT_CLIENT_JOINED, write.client(), node);
}

// A deposed master no longer receives keepalives, so its opinion counts only in its own epoch.
void StateMachine::handle_leave(const pb::MachineWrite& write, uint64_t epoch) {
    const pb::MachineWrite::Leave& leave = write.leave();
    const auto member = members_.find(write.client());
    if (member == members_.end()) return;
    const bool is_voluntary = leave.epoch() == 0;
    if (is_voluntary || (leave.epoch() == epoch && leave.joined_at() == member->second.joined_at()))
        remove_member(member);
}

void StateMachine::remove_member(Members::iterator member) {
    const pb::MachineState::Member removed = std::move(members_.extract(member).mapped());
    report_event(removed.replica() ? ASSENT_NODE_LEFT : ASSENT_CLIENT_LEFT, removed.client(),
                 removed.node());
}

void StateMachine::report_event(assent_event_t event, uint64_t client, uint32_t node) {
    update_member_views();
    // The context is created even without a handler, because it consumes a seed. Versions with and
    // without a handler must pass the same seeds to the calls that follow.
    const CallContext context = make_command_context(client, node);
    if (!type_.handle_event) return;
    pb::MachineResult result;
    constexpr const char* kNames[] = {"", "client joined", "client left", "node joined",
                                      "node left"};
    const bool has_run = run_step("event", kNames[event], result, [&] {
        assent_output output(result);
        output.finish(run_callback(type_, type_.handle_event, object_, event, &context, &output));
    });
    if (has_run && result.status() != ASSENT_CALL_OK) on_failure_("an event handler", result);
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
        saved.mutable_call()->set_method(method_name(timer.method));
        saved.mutable_call()->set_arguments(timer.arguments);
    }
    return state;
}

void StateMachine::save_with(const pb::MachineState& state, const Sink& sink) {
    sink(frame_message(state));
    pb::MachineResult result;
    assent_output output(result, &sink);
    output.finish(run_callback(type_, type_.save, object_, &output));
    if (result.status() != ASSENT_CALL_OK)
        throw FatalError("the application cannot save its state: " + result.message());
}

void StateMachine::save(const Sink& sink) {
    pb::MachineState state = export_tables();
    state.set_format(kFormat);
    state.set_version(version_);
    state.set_time_us(time_us_);
    *state.mutable_clock() = clock_;
    state.set_fencing_number(fencing_number_);
    state.set_fencing_epoch(fencing_epoch_);
    save_with(state, sink);
}

StateMachine::Digest StateMachine::compute_digest() {
    StreamHash hash;
    uint64_t size = 0;
    save_with(export_tables(), [&](std::string_view bytes) {
        hash.add(bytes);
        size += bytes.size();
    });
    return {hash.value(), size};
}

std::string StateMachine::load(std::string_view bytes, uint64_t index) {
    pb::MachineState state;
    if (!take_message(bytes, state) || state.format() != kFormat)
        throw FatalError("the saved state has an unknown format. Upgrade libassent");
    require_version(state.version());
    timers_ = Timers();
    for (const pb::MachineState::Timer& timer : state.timers()) {
        const std::optional<size_t> method = find_method(timer.call().method());
        if (!method) {
            throw FatalError(fmt::format("the saved state has a timer for the command '{}', which "
                                         "this program lacks. Start a version that has the command",
                                         make_printable(timer.call().method())),
                             CS_ERR_NOT_SUPPORTED);
        }
        timers_.set(timer.name(), {timer.due_us(), *method, timer.call().arguments()});
    }
    members_.clear();
    for (const pb::MachineState::Member& member : state.members())
        members_[member.client()] = member;
    update_member_views();
    version_ = state.version();
    time_us_ = state.time_us();
    clock_ = state.clock();
    if (!state.has_clock()) clock_.set_timer_us(time_us_);
    fencing_number_ = state.fencing_number();
    fencing_epoch_ = state.fencing_epoch();
    applied_index_ = index;

    pb::MachineResult result;
    assent_output output(result);
    output.finish(run_callback(type_, type_.load, object_, bytes.data(), bytes.size(), &output));
    if (result.status() != ASSENT_CALL_OK) {
        throw FatalError(
            fmt::format("the application cannot load the saved state: {}. Check that "
                        "this program's fields are compatible with those of the "
                        "program that saved it",
                        result.message()));
    }
    return result.message();
}

}  // namespace assent::machine
