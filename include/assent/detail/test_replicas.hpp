// Runs and compares the replicas of a TestCluster. This file is part of <assent/testing.hpp>.
#ifndef ASSENT_DETAIL_TEST_REPLICAS_HPP
#define ASSENT_DETAIL_TEST_REPLICAS_HPP

#include <assent/detail/test_clock.hpp>
#include <assent/detail/test_values.hpp>

#include <alloca.h>

namespace assent::detail {

// The operations of the kit that depend on the author's class.
struct TestedType {
    const Description& (*description)();
    std::unique_ptr<Instance> (*make_instance)();
    bool (*reorder_containers)(const Instance&, bool is_descending);
    std::string (*copy_unlisted_bytes)(const Instance&);
};

// Calls `visit` with the object, whose class is T or one of its previous classes.
template <typename T, typename Visit> auto visit_object(const Instance& instance, Visit visit) {
    if constexpr (HasPrevious<T>) {
        if (&instance.description() != &description_of<T>())
            return visit_object<typename T::Previous>(instance, visit);
    }
    return visit(instance.object_as<T>());
}

template <typename T>
inline constexpr TestedType kTestedType = {
    &description_of<T>, &Instance::make<T>,
    [](const Instance& instance, bool is_descending) {
        return visit_object<T>(instance, [is_descending](auto& object) {
            return detail::reorder_containers(object, is_descending);
        });
    },
    [](const Instance& instance) {
        return visit_object<T>(instance, [](const auto& object) {
            return detail::copy_unlisted_bytes(object);
        });
    }};

// A copy of an assent_result_t that owns its data.
struct StepResult {
    assent_call_status_t status = ASSENT_CALL_OK;
    int exit_code = 0;
    std::string value;
    std::string error_name;
    std::string message;
    uint32_t flags = 0;

    bool operator==(const StepResult&) const = default;

    static void receive(const assent_result_t* result, void* user) noexcept {
        const auto* data = static_cast<const char*>(result->data);
        *static_cast<StepResult*>(user) = {
            result->status,     result->exit_code, std::string(data, data + result->length),
            result->error_name, result->message,   result->flags};
    }
    assent_result_t view(uint64_t index) const {
        return {sizeof(assent_result_t),
                status,
                exit_code,
                index,
                value.data(),
                value.size(),
                error_name.c_str(),
                message.c_str(),
                0,
                flags,
                {}};
    }
    std::string print() const {
        return status == ASSENT_CALL_OK ? print_value(value) : "the error \"" + message + '"';
    }
};

// One object with its timers and members.
class TestMachine {
  public:
    explicit TestMachine(const TestedType& type) : instance_(type.make_instance()) {
        instance_->topic_log = &topics;
        for (Instance::Class& each : instance_->classes_) {
            each.type.execute = &observe<&Instance::on_execute>;
            each.type.handle_event = &observe<&Instance::on_event>;
        }
        check(assent_machine_create(&instance_->type(), instance_.get(), &handle_));
    }
    TestMachine(const TestMachine&) = delete;
    ~TestMachine() { assent_machine_destroy(handle_); }

    // Returns a new machine of the class `type` that has loaded this machine's checkpoint.
    std::unique_ptr<TestMachine> restart_as(const TestedType& type) const {
        StepResult checkpoint;
        check(assent_machine_save(handle_, &StepResult::receive, &checkpoint));
        auto machine = std::make_unique<TestMachine>(type);
        check(assent_machine_load(machine->handle_, checkpoint.value.data(),
                                  checkpoint.value.size()));
        return machine;
    }

    // `stack_bytes` moves the stack, so that the addresses of local variables differ too.
    __attribute__((noinline)) StepResult run(const assent_step_t& step, size_t stack_bytes = 0) {
        volatile char* const padding = static_cast<char*>(alloca(stack_bytes + 1));
        *padding = 0;
        topics.clear();
        StepResult result;
        check(assent_machine_step(handle_, &step, &StepResult::receive, &result));
        return result;
    }

    // The fields before and after a method that changed the state and then threw.
    struct PartialChange {
        assent_call_status_t status;
        std::string before;
        std::string after;
    };

    // Stores the first PartialChange of a machine for as long as it exists.
    struct ChangeProbe {
        explicit ChangeProbe(const TestMachine& probed) : machine(probed) { probe_ = this; }
        ChangeProbe(const ChangeProbe&) = delete;
        ~ChangeProbe() { probe_ = nullptr; }

        const TestMachine& machine;
        std::optional<PartialChange> change;
    };

    assent_machine_position_t load_backup(const std::string& path, const std::string& group) {
        check(assent_machine_load_backup(handle_, path.c_str(), null_if_empty(group)));
        return read_position();
    }

    assent_machine_position_t read_position() const {
        assent_machine_position_t position{};
        check(assent_machine_position_get(handle_, &position));
        return position;
    }

    uint64_t compute_digest() const {
        uint64_t digest = 0;
        check(assent_machine_digest_get(handle_, &digest));
        return digest;
    }
    std::string encode_fields() const { return instance_->encode_fields(); }
    assent_machine_t* handle() const { return handle_; }
    const Instance& instance() const { return *instance_; }

    // The topics that the last step has notified, or on which it depends.
    TopicLog topics;

  private:
    static void check(cs_error_t error) {
        if (error != CS_OK) throw Fatal(assent_error_detail());
    }

    // Each method is checked separately, because one step can run several timers or handlers.
    template <auto kCallback, typename... Arguments>
    static assent_call_status_t observe(void* instance, Arguments... arguments) {
        if (!probe_ || probe_->change || probe_->machine.instance_.get() != instance)
            return kCallback(instance, arguments...);
        const auto before = probe_->machine.capture();
        const assent_call_status_t status = kCallback(instance, arguments...);
        if (status != ASSENT_CALL_REFUSED && status != ASSENT_CALL_FAILED) return status;
        if (const auto after = probe_->machine.capture(); before && after && before != after)
            probe_->change = {status, before->second, after->second};
        return status;
    }

    // Returns nothing if the state cannot be saved, which the end of the step reports.
    std::optional<std::pair<uint64_t, std::string>> capture() const noexcept try {
        return std::pair(compute_digest(), encode_fields());
    } catch (...) {
        return std::nullopt;
    }

    static inline thread_local ChangeProbe* probe_ = nullptr;
    std::unique_ptr<Instance> instance_;
    assent_machine_t* handle_ = nullptr;
};

struct TestCaller {
    uint64_t id = 0;
    uint32_t node = 0;
    std::string principal{};
};

class TestReplicas {
    friend class TestTask;

  public:
    // `old_type` is null unless one replica runs an earlier version.
    TestReplicas(const TestedType& type, const TestedType* old_type, uint64_t seed)
        : type_(type), old_type_(old_type), random_(seed) {
        for (auto& machine : machines_) machine = std::make_unique<TestMachine>(type);
        if (old_type) old_machine_ = std::make_unique<TestMachine>(*old_type);
        announce_versions();
    }
    TestReplicas(const TestReplicas&) = delete;

    // Lets the master's task react to a write.
    std::function<void()> after_write;

    uint64_t time_us() const { return time_us_; }
    const Instance& instance() const { return machines_[kReference]->instance(); }
    // The IDs of clients differ from those of replicas, which are the IDs of their nodes.
    uint64_t make_client_id() { return random_() | uint64_t{1} << 32; }

    template <typename R>
    R call(const Call& call, const TestCaller& caller, const Description& callers_class) {
        const StepResult result = run_call(call, caller);
        return Result<R>(result.view(index_), &callers_class).value();
    }

    template <typename R, typename Changed>
    Watch watch(const Call& call, const TestCaller& caller, Changed changed) {
        const auto watched = observe_query(call, caller);
        watched->callback = make_watch_callback<R>(std::move(changed), &type_.description());
        Watch owner([watched] { watched->is_cancelled = true; });
        watched->is_due = true;
        watched->is_expulsion_due = expelled_.contains(caller.id);
        watches_.push_back(watched);
        deliver(*watched);
        return owner;
    }

    void expel(const TestCaller& caller) {
        expelled_.insert(caller.id);
        announce_membership(caller.id);
        report_event(ASSENT_CLIENT_LEFT, caller.id, caller.node);
    }

    void report_event(assent_event_t event, uint64_t client, uint32_t node) {
        const bool is_node = event == ASSENT_NODE_JOINED || event == ASSENT_NODE_LEFT;
        const bool is_join = event == ASSENT_NODE_JOINED || event == ASSENT_CLIENT_JOINED;
        if (is_join && expelled_.erase(client)) announce_membership(client);
        assent_step_t step = make_step(client, node);
        step.event = event;
        throw_if_failed(
            run_write(step, std::string("the event that ") + (is_node ? "node " : "client ") +
                                std::to_string(client) + (is_join ? " joined" : " left")));
    }

    // Runs the next timers if they are due by `end_us`. Otherwise, sets the time and returns false.
    bool advance_towards(uint64_t end_us) {
        uint64_t due_us = 0;
        const char* method = nullptr;
        if (assent_machine_next_timer_get(machines_[kReference]->handle(), &due_us, &method) ==
                CS_OK &&
            due_us <= end_us) {
            time_us_ = std::max(time_us_, due_us);
            throw_if_failed(
                run_write(make_step(0, 0), std::string("the timer that calls ") + method));
            return true;
        }
        time_us_ = end_us;
        return false;
    }

    void restart_all() {
        for (auto& machine : machines_) machine = machine->restart_as(type_);
        if (old_machine_) old_machine_ = old_machine_->restart_as(*old_type_);
    }

    void load_backup(const std::string& path, const std::string& group) {
        TestMachine source(old_machine_ ? *old_type_ : type_);
        const assent_machine_position_t position = source.load_backup(path, group);
        index_ = position.index;
        if (position.time_us) time_us_ = position.time_us;
        if (old_machine_) old_machine_ = source.restart_as(*old_type_);
        for (auto& machine : machines_) machine = source.restart_as(type_);
        announce_versions();
        repeat_watches(nullptr, ASSENT_RESULT_RESTORED);
        if (after_write) after_write();
    }

    void upgrade(bool is_forced) {
        old_machine_.reset();
        assent_step_t step = make_step(0, 0);
        step.upgrades = is_forced ? 2 : 1;
        throw_if_failed(run_write(step, "the switch to version " + std::to_string(step.version)));
    }

  private:
    // Each replica differs from the reference in one way, so that a difference indicates its cause.
    enum Role { kReference, kTwin, kOtherClock, kAscending, kDescending, kRestarted, kRoleCount };
    using Results = std::array<StepResult, kRoleCount>;

    // A query that is repeated after each write. It has no callback if the test did not watch it,
    // and then only serves to check the query's topics.
    struct WatchedQuery {
        std::string method;
        std::string arguments;
        TestCaller caller;
        StepResult result{};
        TopicLog topics{};
        ResultCallback callback{};
        bool is_cancelled = false;
        uint32_t flags = 0;
        bool is_due = false;
        bool is_expulsion_due = false;
        bool is_delivering = false;
    };

    assent_step_t make_step(uint64_t client, uint32_t node) {
        assent_step_t step = make_unseeded_step();
        step.index = index_ + 1;
        step.seed = random_();
        step.client = client;
        step.node = node;
        return step;
    }

    assent_step_t make_unseeded_step() const {
        if (divergence_) throw *divergence_;
        assent_step_t step{};
        step.size = sizeof step;
        step.version = (old_machine_ ? *old_type_ : type_).description().version;
        step.time_us = time_us_;
        step.index = index_;
        return step;
    }

    // Does what the joins of real replicas do. The steps have no numbers of their own.
    void announce_versions() {
        assent_step_t step = make_unseeded_step();
        if (old_machine_) {
            step.announced = old_machine_->handle();
            old_machine_->run(step);
            for (auto& machine : machines_) machine->run(step);
        }
        step.announced = machines_[kReference]->handle();
        if (old_machine_) old_machine_->run(step);
        const Results results = run_on_all(step);
        compare_replicas(results);
        if (old_machine_) compare_versions();
        throw_if_failed(results[kReference]);
    }

    void throw_if_failed(const StepResult& result) const {
        Result<void>(result.view(index_), &type_.description()).value();
    }

    static std::string print_call(const Call& call) {
        const std::string list = print_value(call.arguments);
        return call.method + ('(' + list.substr(1, list.size() - 2) + ')');
    }

    StepResult run_call(const Call& call, const TestCaller& caller) {
        assent_call_t view = call.view();
        view.kind = ASSENT_METHOD_COMMAND;
        for (const auto& entry : instance().description().methods)
            if (entry->name == call.method && entry->kind == ASSENT_METHOD_QUERY)
                view.kind = entry->kind;
        assent_step_t step = make_step(caller.id, caller.node);
        step.call = &view;
        step.principal = caller.principal.c_str();
        if (view.kind == ASSENT_METHOD_COMMAND) {
            if (expelled_.contains(caller.id)) return make_expulsion();
            return run_write(step, print_call(call));
        }
        const StepResult result = run_query(step, print_call(call));
        constexpr size_t kMaxCheckedQueries = 32;
        if (!machines_[kReference]->topics.empty() && watches_.size() < kMaxCheckedQueries)
            watches_.push_back(observe_query(call, caller));
        return result;
    }

    // ---- Watches

    std::shared_ptr<WatchedQuery> observe_query(const Call& call, const TestCaller& caller) {
        auto query =
            std::make_shared<WatchedQuery>(WatchedQuery{call.method, call.arguments, caller});
        const assent_call_t view = call.view();
        assent_step_t step = make_unseeded_step();
        step.call = &view;
        step.client = caller.id;
        step.principal = caller.principal.c_str();
        query->result = machines_[kReference]->run(step);
        query->topics = machines_[kReference]->topics;
        return query;
    }

    // `notified` is null if a real replica would repeat every watch.
    void repeat_watches(const TopicLog* notified, uint32_t flags) {
        std::erase_if(watches_, [](const auto& query) { return query->is_cancelled; });
        for (const auto& query : watches_) {
            const Call call{query->method.c_str(), ASSENT_METHOD_QUERY, query->arguments};
            const auto current = observe_query(call, query->caller);
            const bool is_repeated =
                !notified || query->topics.empty() ||
                std::any_of(query->topics.begin(), query->topics.end(),
                            [notified](const auto& topic) { return notified->contains(topic); });
            if (current->result != query->result && !is_repeated)
                fail(Divergence::kMissingNotify,
                     "the result of " + print_call(call) + " changed from " +
                         query->result.print() + " to " + current->result.print() +
                         ", but its topic '" + *query->topics.begin() + "' was not notified");
            query->is_due |= flags || current->result != query->result;
            query->flags |= flags;
            query->result = current->result;
            query->topics = current->topics;
        }
        // A callback may make further calls, and may start or cancel watches.
        for (const auto& query : std::vector(watches_)) deliver(*query);
    }

    void deliver(WatchedQuery& query) try {
        if (!query.callback || std::exchange(query.is_delivering, true)) return;
        while (!query.is_cancelled) {
            if (std::exchange(query.is_expulsion_due, false)) {
                query.callback(make_expulsion().view(0));
                continue;
            }
            if (!std::exchange(query.is_due, false)) break;
            StepResult result = query.result;
            result.flags |= std::exchange(query.flags, 0);
            query.callback(result.view(index_));
        }
        query.is_delivering = false;
    } catch (...) {
        query.is_delivering = false;
        throw;
    }

    static StepResult make_expulsion() {
        return {ASSENT_CALL_FENCED, 108, "", "", "the membership has ended. Join again"};
    }

    void announce_membership(uint64_t client) {
        for (const auto& query : watches_)
            if (query->caller.id == client) query->is_expulsion_due = expelled_.contains(client);
    }

    // ---- Steps

    Results run_on_all(const assent_step_t& step) {
        constexpr size_t kStackBytesPerRole = 4160;
        has_unordered_ = type_.reorder_containers(machines_[kAscending]->instance(), false);
        type_.reorder_containers(machines_[kDescending]->instance(), true);
        was_clock_read_ = false;
        Results results;
        for (size_t role = 0; role < kRoleCount; ++role) {
            std::optional<ShiftedClock> clock;
            if (role == kOtherClock) clock.emplace(was_clock_read_);
            results[role] = machines_[role]->run(step, role * kStackBytesPerRole);
        }
        return results;
    }

    Results run_observed(const assent_step_t& step) {
        TestMachine::ChangeProbe probe(*machines_[kReference]);
        const Results results = run_on_all(step);
        if (const auto& change = probe.change)
            fail(change->status == ASSENT_CALL_REFUSED ? Divergence::kChangeBeforeRefusal
                                                       : Divergence::kChangeBeforeFailure,
                 compare_fields(change->before, change->after, "before", "after").text +
                     ", and the result is " + results[kReference].print());
        return results;
    }

    StepResult run_write(const assent_step_t& step, const std::string& what) {
        const TestMachine& reference = *machines_[kReference];
        const std::string unlisted_before = type_.copy_unlisted_bytes(instance());
        step_name_ = "step " + std::to_string(++step_count_) + ", " + what;
        ++index_;

        const Results results = run_observed(step);
        const StepResult& result = results[kReference];
        const TopicLog notified = reference.topics;
        machines_[kRestarted] = machines_[kRestarted]->restart_as(type_);
        if (type_.copy_unlisted_bytes(instance()) != unlisted_before) unlisted_change_ = step_name_;

        compare_replicas(results);
        if (old_machine_) check_versions(step, result);
        run_probes(step);
        repeat_watches(step.upgrades ? nullptr : &notified, 0);
        if (after_write) after_write();
        return result;
    }

    void compare_replicas(const Results& results) {
        const TestMachine& reference = *machines_[kReference];
        const uint64_t digest = reference.compute_digest();
        for (size_t role = kTwin; role < kRoleCount; ++role) {
            Finding finding;
            if (machines_[role]->compute_digest() != digest) {
                finding =
                    compare_fields(reference.encode_fields(), machines_[role]->encode_fields());
            } else if (results[role] != results[kReference]) {
                finding = compare_results(results[kReference], results[role]);
            } else {
                continue;
            }
            fail(guess_cause(role, finding), finding.text);
        }
    }

    // A query runs on one replica, so it may depend on the clock, on chance or on the order of a
    // container. Its result must only survive a restart. The repetitions rule out chance.
    StepResult run_query(const assent_step_t& step, const std::string& what) {
        constexpr int kRepetitions = 16;
        const uint64_t digest_before = machines_[kReference]->compute_digest();
        const Results first = run_on_all(step);
        if (machines_[kReference]->compute_digest() != digest_before)
            fail(Divergence::kRandom,
                 "the query " + what + " changed a mutable field on one replica");
        Results results = first;
        for (int i = 0; i < kRepetitions; ++i, results = run_on_all(step)) {
            if (results[kRestarted] == results[kReference]) return first[kReference];
            for (size_t role = kTwin; role < kRestarted; ++role)
                if (results[role] != results[kReference]) return first[kReference];
        }
        fail(Divergence::kMissingField,
             "in the query " + what + ", " +
                 compare_results(first[kReference], first[kRestarted]).text);
    }

    // Runs the queries without parameters, because they can reveal a missing field immediately.
    void run_probes(assent_step_t step) {
        step.event = 0;
        for (const auto& entry : instance().description().methods) {
            if (entry->kind != ASSENT_METHOD_QUERY || !entry->signature.starts_with("()")) continue;
            const Call call{entry->name.c_str(), entry->kind, encode_untyped()};
            const assent_call_t view = call.view();
            step.call = &view;
            run_query(step, print_call(call));
        }
    }

    // ---- Versions

    void check_versions(const assent_step_t& step, const StepResult& result) {
        // The new replicas are the majority, so a write that they did not accept is cancelled.
        if (machines_[kReference]->read_position().index != step.index) return;
        const StepResult old_result = old_machine_->run(step);
        // A new build may reword messages.
        if (old_result.status != result.status || old_result.error_name != result.error_name ||
            old_result.value != result.value)
            fail(Divergence::kVersion, "the result is " + old_result.print() +
                                           " in the old program and " + result.print() +
                                           " in the new program");
        compare_versions();
    }

    void compare_versions() {
        const TestMachine& reference = *machines_[kReference];
        if (reference.compute_digest() == old_machine_->compute_digest()) return;
        fail(Divergence::kVersion,
             compare_fields(old_machine_->encode_fields(), reference.encode_fields(),
                            "in the old program", "in the new program")
                 .text);
    }

    // ---- Reporting

    struct Finding {
        std::string text;
        bool has_addresses = false;
    };

    static Finding describe(const Difference& difference, const std::string& first_place,
                            const std::string& second_place) {
        return {difference.path + " is " + print_value(difference.first) + ' ' + first_place +
                    " and " + print_value(difference.second) + ' ' + second_place,
                is_address(difference.first) || is_address(difference.second)};
    }

    static Finding compare_fields(const std::string& first, const std::string& second,
                                  const char* first_place = "on one replica",
                                  const char* second_place = "on another") {
        const auto difference = find_difference(first, second, "");
        if (!difference)
            return {std::string("the timers ") + first_place + " differ from those " +
                    second_place};
        Finding finding = describe(*difference, first_place, second_place);
        finding.text.insert(0, "the field ");
        return finding;
    }

    static Finding compare_results(const StepResult& first, const StepResult& second) {
        if (first.status == ASSENT_CALL_OK && second.status == ASSENT_CALL_OK)
            if (const auto difference = find_difference(first.value, second.value, "the result"))
                return describe(*difference, "on one replica", "on another");
        return {"the result is " + first.print() + " on one replica and " + second.print() +
                " on another"};
    }

    // `role` is the first replica that differs from the reference.
    Divergence::Cause guess_cause(size_t role, const Finding& finding) const {
        if (role == kRestarted) return Divergence::kMissingField;
        if (role >= kAscending && has_unordered_) return Divergence::kUnorderedIteration;
        if (finding.has_addresses) return Divergence::kPointer;
        return was_clock_read_ ? Divergence::kClock : Divergence::kRandom;
    }

    std::string explain(Divergence::Cause cause) const {
        switch (cause) {
            case Divergence::kRandom:
                return "a random number, a global variable, uninitialized memory or a query that "
                       "changes the state. Use Context::random(), and keep all state in fields "
                       "that "
                       "only commands change.";
            case Divergence::kClock: return "the clock of the host. Use Context::now().";
            case Divergence::kPointer:
                return "a pointer value. Identify objects by a counter or by a key instead.";
            case Divergence::kUnorderedIteration:
                return "iteration over an unordered container, whose order differs between "
                       "replicas. Use std::map or std::set, or sort the elements first.";
            case Divergence::kMissingField:
                return "a data member that is missing from ASSENT_FIELDS, because only the replica "
                       "that restarts from checkpoints differs. Add the member, or rebuild it in a "
                       "handler for Methods::on_load()." +
                       (unlisted_change_.empty()
                            ? ""
                            : " Such a member was last changed by " + unlisted_change_ + '.');
            case Divergence::kChangeBeforeRefusal:
                return "a change before a refusal. Changes are not undone, so check all conditions "
                       "first. Note that operator[] of a map inserts the key.";
            case Divergence::kChangeBeforeFailure:
                return "a change before an exception. Changes are not undone, so perform all work "
                       "that can fail first. To repeat a timer despite failures, use "
                       "Context::set_periodic_timer().";
            case Divergence::kVersion:
                return "an edit to the class of the group's version, or to a helper that it uses. "
                       "Restore it, and make the change in a class with a higher version.";
            case Divergence::kMissingNotify:
                return "a command that does not call Context::notify() for a topic that it "
                       "affects.";
        }
        return "";
    }

    [[noreturn]] void fail(Divergence::Cause cause, const std::string& finding) {
        const char* start =
            cause == Divergence::kChangeBeforeRefusal   ? "the state changed in the refused "
            : cause == Divergence::kChangeBeforeFailure ? "the state changed in the failed "
            : cause == Divergence::kMissingNotify       ? "a watch would miss "
                                                        : "the replicas diverged after ";
        divergence_.emplace(cause, start + step_name_ + ": " + finding + ".\nThe likely cause is " +
                                       explain(cause));
        throw *divergence_;
    }

    const TestedType& type_;
    const TestedType* old_type_;
    std::array<std::unique_ptr<TestMachine>, kRoleCount> machines_;
    std::unique_ptr<TestMachine> old_machine_;
    Random random_;
    uint64_t time_us_ = 1'577'836'800'000'000;  // 2020-01-01
    uint64_t index_ = 0;
    std::vector<std::shared_ptr<WatchedQuery>> watches_;
    std::set<uint64_t> expelled_;
    // The number of steps so far, not counting queries, and the description of the last one.
    uint64_t step_count_ = 0;
    std::string step_name_ = "their start";
    // The last step that changed the object outside of its fields.
    std::string unlisted_change_;
    // What the most recent call of run_on_all() observed.
    bool has_unordered_ = false;
    bool was_clock_read_ = false;
    std::optional<Divergence> divergence_;
};

// A base class of TestCluster, so that the replicas exist before its own client does.
template <typename T, typename Old> struct TestReplicasOf {
    explicit TestReplicasOf(uint64_t seed) : replicas(kTestedType<T>, find_old_type(), seed) {}

    static const TestedType* find_old_type() {
        if constexpr (std::is_void_v<Old>) {
            return nullptr;
        } else {
            return &kTestedType<Old>;
        }
    }

    TestReplicas replicas;
};

}  // namespace assent::detail

#endif
