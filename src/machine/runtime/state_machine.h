// The deterministic part of a replica: the author's object, and the time, version, timers, members,
// idempotency keys and fencing number that the library replicates with it. The class performs no
// I/O and reads a clock only for its counters, so the test kits run the same code as a real
// replica. It is not thread-safe.
//
// Any function that runs a callback throws FatalError if the replica must stop. The state is then
// undefined.
#pragma once

#include <assent/machine.h>

#include <chrono>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "common/base/failure.h"
#include "machine/runtime/faults.h"
#include "machine/runtime/interfaces.h"
#include "machine/runtime/kept_results.h"
#include "machine/runtime/output.h"
#include "machine/runtime/switch_attempt.h"
#include "machine/runtime/timers.h"
#include "machine/runtime/versions.h"
#include "proto/machine.pb.h"

namespace assent::machine {

// The authenticated sender of a request. See assent_caller_t.
struct Sender {
    std::string principal;
    bool is_privileged = false;
};

// The hashes of topics. A collision only causes an unnecessary query.
using Topics = std::vector<uint64_t>;

// The inputs that one run of a watched query has declared.
struct Dependencies {
    Topics topics;
    assent_caller_scope_t scope = ASSENT_SAME_CLIENT;
};

// The contents of a MEMBERS entry. The field `cluster` of the members is not set.
struct MemberChange {
    std::vector<pb::MachineState::Member> members;
    // Why members have left, by their IDs.
    std::map<uint64_t, assent_member_reason_t> reasons;
};

// The values that the master has fixed for one write. See assent_entry_t.
struct WriteStamp {
    uint64_t index = 0;
    uint64_t epoch = 0;
    uint64_t time_us = 0;
    uint64_t seed = 0;
    uint32_t node = 0;
    uint32_t version = 0;
    uint64_t elapsed_us = 0;
    uint64_t fencing_number = 0;
    std::vector<uint32_t> skipped_steps{};
    Sender sender{};
    // The upper half of the cluster ID, which changes with each restore and forced recovery.
    uint64_t cluster = 0;
    uint32_t pid = 0;
    // Set for a MEMBERS entry, which is applied as a write without calls.
    std::shared_ptr<const MemberChange> members{};
};

class StateMachine;

// The context that callbacks receive. assent_timer_set() casts the public part back to this type.
struct CallContext : assent_context_t {
    // The machine whose timers the callback may change, or null in a query.
    StateMachine* machine = nullptr;
    const Timers* timers = nullptr;
    // Collects the dependencies of a watch, or is null.
    Dependencies* dependencies = nullptr;
};

class StateMachine {
  public:
    struct Digest {
        uint64_t value = 0;
        // The number of bytes that were hashed.
        uint64_t bytes = 0;
    };
    // Running hashes that identify the applied writes, and the results of their steps.
    struct History {
        uint64_t input_hash = 0;
        uint64_t result_hash = 0;
    };
    // The calls of one method on this replica since its class started to run.
    struct Counters {
        uint64_t calls = 0;
        uint64_t errors = 0;
        std::chrono::nanoseconds duration{};
    };
    // The outcome of a command or a timer.
    struct StepResult {
        size_t method = 0;
        uint64_t hash = 0;
    };
    using Members = std::map<uint64_t, pb::MachineState::Member>;
    // Receives a skipped step, or the failure of a command, a timer, an event handler or a switch.
    using FailureListener =
        std::function<void(std::string_view source, const pb::MachineResult& result)>;
    // Receives the arguments for assent_step_begin().
    using StepListener = std::function<void(uint64_t index, uint32_t step, const char* name)>;

    // Copies `type` and its previous classes, or throws like Versions(). `object` must be in its
    // initial state and must outlive the machine.
    StateMachine(const assent_machine_type_t& type, void* object, FailureListener on_failure);

    // ---- Writes and queries

    // Fails with the reason for rejecting an undecided write, unless it can be accepted. The result
    // does not depend on the author's state.
    Result<void> check_write(const pb::MachineWrite& write, const WriteStamp& stamp);
    // Applies a confirmed write, and appends one result per call to `reply`. Can also throw
    // SwitchFailure.
    void apply(const pb::MachineWrite& write, const WriteStamp& stamp, pb::MachineReply& reply);
    // Runs a query of `client`, and stores the outcome in the empty `result`. Also fills in
    // `dependencies`, unless that is null.
    void run_query(const pb::MachineCall& call, uint64_t client, const Sender& sender,
                   pb::MachineResult& result, Dependencies* dependencies = nullptr);
    // Appends the methods that clients may call to `reply`.
    void describe(pb::MachineReply& reply) const;
    // Answers MachineQuery.outcomes_from.
    void describe_outcomes(uint64_t first_index, pb::MachineOutcomes& outcomes) const;

    // Sets the function that apply() calls before each step, which is one timer, event or command.
    void set_step_listener(StepListener listener) { on_step_ = std::move(listener); }

    // Implements assent_timer_set(). Throws FatalError with CS_ERR_INVALID_PARAM, without changing
    // the state, if `method` is not a command of the group's version.
    void set_timer(std::string_view name, uint64_t delay_us, std::string_view method,
                   std::string_view arguments, bool is_periodic = false);
    bool cancel_timer(std::string_view name) { return timers_.cancel(name); }
    // Implements assent_topic_notify().
    void notify_topic(uint64_t topic) { notified_topics_.push_back(topic); }
    // Returns the topics that the last write has notified.
    const Topics& notified_topics() const { return notified_topics_; }

    // ---- Switching the version

    const SwitchAttempt& switch_attempt() const { return switch_; }
    // Returns whether a switch has paused the commands, the timers and the events.
    bool is_paused() const { return switch_.pauses_commands() || clock_.awaited_resumptions(); }
    // Returns whether a replica has a newer version, to which the group is not yet switching.
    bool awaits_upgrade() const;
    // Performs the switch of the current round, and returns the digest for the vote. Only a child
    // process may call this function, because the machine is unusable afterwards.
    uint64_t run_switch_round();
    // Commits or aborts the current attempt without any votes, for a test kit.
    void decide_switch_alone();

    // ---- Saving and loading

    // Writes the whole state.
    void save(const Sink& sink);
    // Replaces the state with the output of save(), which includes the writes up to `index`. For
    // another format, throws FatalError with CS_ERR_NOT_SUPPORTED before it changes anything.
    void load(std::string_view bytes, uint64_t index);
    // Returns a hash of the object, the timers, the members and the idempotency keys.
    Digest compute_digest();
    // Returns the flaw that the application reported when it was last saved, or an empty string.
    const std::string& save_warning() const { return save_warning_; }
    // Prepares the state for a test kit. The clock of the timers then follows the wall clock, and
    // only the kit's own replicas decide about an upgrade.
    void adapt_to_test_kit();

    // ---- Accessors

    // Returns the class of the group's version.
    const assent_machine_type_t& type() const { return versions_.active_class().type; }
    // Returns whether the object must not be read, because the group's first write will prepare it.
    bool awaits_creation() const { return !time_us_ && type().has_create_handler; }
    const Versions& versions() const { return versions_; }
    const Interfaces& interfaces() const { return interfaces_; }
    const History& history() const { return history_; }
    const Faults& faults() const { return faults_; }
    // Returns the outcomes of the last write, except for the successes without a value.
    const std::vector<StepResult>& step_results() const { return step_results_; }
    // Returns the counters in the order of the methods.
    const std::vector<Counters>& counters() const { return counters_; }
    uint64_t time_us() const { return time_us_; }
    // Returns the index of the last applied write.
    uint64_t applied_index() const { return applied_index_; }
    // Returns the reading of the clock to which Timer::due_us refers.
    uint64_t timer_clock_us() const { return clock_.timer_us(); }
    const pb::MachineClock& clock() const { return clock_; }
    uint64_t fencing_number() const { return fencing_number_; }
    const Members& members() const { return members_; }
    const KeptResults& kept_results() const { return kept_results_; }
    const Timer* first_timer() const { return timers_.first(); }
    const std::string& method_name(size_t method) const { return methods()[method].name(); }

  private:
    const std::vector<pb::MachineMethod>& methods() const {
        return versions_.active_class().methods;
    }
    // Returns the method if a client may call it as a method of `kind`. Otherwise, stores the error
    // in `result`.
    std::optional<size_t> resolve_call(std::string_view name, assent_method_kind_t kind,
                                       pb::MachineResult& result) const;
    // Fails only for a command whose arguments would stop this replica.
    Result<void> check_call(const pb::MachineCall& call);
    void check_arguments(size_t method, std::string_view arguments, pb::MachineResult& result);
    // Returns the ID under which the result of a call with an idempotency key is, or will be, kept.
    KeptResults::Id identify_call(const std::string& principal, const pb::MachineCall& call) const;
    // Reports an invalid call as unsupported if its sender was written for a later version.
    void blame_version(const pb::MachineCall& call, pb::MachineResult& result) const;
    bool is_current_member(uint64_t client, uint64_t cluster) const;
    // Fails if the calls of `write` must not run.
    Result<void> check_fence(const pb::MachineWrite& write, const WriteStamp& stamp) const;

    CallContext make_context(uint64_t client, uint32_t node) const;
    // Starts the next step of the current write, and returns its context.
    CallContext make_command_context(uint64_t client, uint32_t node);
    void execute(size_t method, std::string_view arguments, const CallContext& context,
                 pb::MachineResult& result);
    // Calls `work`, which stores its outcome in `result`, unless the step must be skipped. Returns
    // whether the step ran. `kind` and `name` identify the step in messages.
    template <typename Work>
    bool run_step(std::string_view kind, const char* name, pb::MachineResult& result,
                  const Work& work);
    void apply_control(const pb::MachineWrite& write, const WriteStamp& stamp);
    // Runs a call unless its idempotency key is known or `fence_check` has failed. Returns whether
    // the result is that of an earlier call.
    bool apply_call(const pb::MachineCall& call, uint64_t client, const WriteStamp& stamp,
                    const Result<void>& fence_check, pb::MachineResult& result);
    // Returns whether the command has run.
    bool run_command(const pb::MachineCall& call, const CallContext& context,
                     pb::MachineResult& result);
    void record_result(const pb::MachineResult& result);
    // Adds the last result in `reply` to `outcomes_`.
    void record_outcome(const pb::MachineReply& reply, bool is_repeated);
    // Logs the failure of a step or a switch, and records a fault unless it was a refusal.
    void report_failure(assent_fault_kind_t kind, const std::string& source,
                        const pb::MachineResult& result);

    void create_group(const pb::MachineWrite& write, const WriteStamp& stamp);
    // Runs the callback `create` or `upgrade` with the values of `start`, or throws FatalError.
    void run_handler(const char* name, decltype(assent_machine_type_t::create) callback,
                     const SwitchAttempt::Start& start);
    SwitchAttempt::Start describe_position(uint64_t seed) const;
    // Starts, cancels, commits or aborts a switch as `write` requires.
    void advance_switch(const pb::MachineWrite& write, const WriteStamp& stamp);
    // `voters_version` is the lowest version among the voters' programs.
    void start_switch(const pb::MachineWrite::Upgrade& upgrade, uint32_t voters_version);
    // Returns the nodes whose replicas are members, including any deferred change.
    std::set<uint32_t> list_running_nodes() const;
    void commit_switch();
    // If `reloads`, also checks that the encoded state can be loaded.
    uint64_t hash_switched_state(bool reloads);
    // Returns whether the active class or that of `previous_version` has a handler for a new group.
    bool has_create_handler(uint32_t previous_version) const {
        return type().has_create_handler ||
               versions_.require_class(previous_version).type.has_create_handler;
    }
    // Throws FatalError if the two versions give a new group different timers, and the switched state
    // does not reflect that. The machine is unusable afterwards.
    void require_initial_timers(uint32_t previous_version, const SwitchAttempt::Start& start);
    void abort_switch(const std::string& error);
    // Migrates the state through each class up to `version`, as of `start`.
    void switch_version(uint32_t version, const SwitchAttempt::Start& start);
    // Moves the timers of `previous` to the active class. A timer that this class cannot run gets
    // the method Timer::kNoMethod, and the result has the reason under the timer's name.
    std::map<std::string, std::string> carry_timers(const MachineClass& previous,
                                                    const schema::Schema& previous_schema);
    // Marks the calls as paused so that the client resends them, and keeps a change of the members.
    void defer_write(const pb::MachineWrite& write, const WriteStamp& stamp,
                     pb::MachineReply& reply);
    void apply_deferred_change();

    void advance_clocks(const WriteStamp& stamp);
    void run_due_timers();

    void update_members(const MemberChange& change, uint64_t cluster);
    void report_event(const pb::MachineState::Member& member, assent_member_reason_t reason);
    void update_member_views();

    // Returns the members and the timers.
    pb::MachineState export_tables() const;
    void save_object(const Sink& sink);
    void save_with(const pb::MachineState& state, const Sink& sink);
    void load_object(std::string_view bytes);

    void* const object_;
    const FailureListener on_failure_;
    StepListener on_step_;

    // The replicated state. See MachineState in proto/machine.proto.
    Versions versions_;
    Interfaces interfaces_{versions_};
    uint64_t time_us_ = 0;
    pb::MachineClock clock_;
    uint64_t fencing_number_ = 0;
    uint64_t fencing_epoch_ = 0;
    Members members_;
    Timers timers_;
    KeptResults kept_results_;
    History history_;
    SwitchAttempt switch_;
    std::optional<pb::MachineState::DeferredChange> deferred_change_;
    Faults faults_;
    pb::MachineOutcomes outcomes_;

    uint64_t applied_index_ = 0;
    // The members in the form that a context exposes.
    std::vector<assent_member_t> member_views_;
    // The state of the generator that derives each call's seed from the seed of the write.
    uint64_t seed_state_ = 0;
    // The number of steps that the current write has started.
    uint32_t step_count_ = 0;
    // The steps of the current write that an operator has skipped.
    std::vector<uint32_t> skipped_steps_;
    Topics notified_topics_;
    std::vector<StepResult> step_results_;
    std::string save_warning_;
    std::vector<Counters> counters_;
};

}  // namespace assent::machine
