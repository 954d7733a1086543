// Tests methods, errors, timers and events of <assent/machine.hpp> together with the deterministic
// part of the runtime, its clients and replicas, and the thread that runs a master's task.
#include <gtest/gtest.h>
#include <assent/testing.hpp>

#include <filesystem>
#include <future>

namespace methods_test {
// An argument whose decoding exhausts the memory.
struct Huge {};
}  // namespace methods_test

template <> struct assent::Converter<methods_test::Huge> {
    static int encode(methods_test::Huge) { return 0; }
    static methods_test::Huge decode(int) { throw std::bad_alloc(); }
};

namespace methods_test {

using namespace std::chrono_literals;
using Lines = std::vector<std::string>;

struct Missing : assent::Refused {
    explicit Missing(const std::string& key) : Refused("Missing", key + " is missing") {}
};

struct Journal {
    Lines lines;
    ASSENT_FIELDS(lines)
    size_t cached_size = 0;

    void note(std::string_view line) {
        lines.emplace_back(line);
        update_cache();
    }
    void note_time(assent::Context& context, std::string name) {
        note(name + '@' + std::to_string(context.now().time_since_epoch() % 1h / 1s));
    }
    void schedule(assent::Context& context, std::string name, int seconds) {
        context.set_timer(name, std::chrono::seconds(seconds), &Journal::note_time, name);
    }
    void schedule_failure(assent::Context& context) {
        context.set_timer("", 1s, &Journal::fail, "standard");
    }
    bool cancel(assent::Context& context, std::string name) { return context.cancel_timer(name); }
    uint64_t get_seed(const assent::Context& context) { return context.seed(); }
    void take(assent::Member, uint8_t) {}
    std::string fill(unsigned length) {
        note("filled");
        return std::string(length, 'x');
    }
    void fail(std::string how) {
        if (how == "typed") throw Missing("key");
        if (how == "named") throw assent::Refused("Other", "text");
        if (how == "memory") throw std::bad_alloc();
        if (how == "standard") throw std::out_of_range("out of range");
        throw 42;
    }
    void unregistered() {}
    void schedule_unregistered(assent::Context& context) {
        context.set_timer("", 1s, &Journal::unregistered);
    }
    void take_huge(Huge) {}
    void exhaust_memory(int) const { throw std::bad_alloc(); }
    size_t get_size() const noexcept { return cached_size; }
    std::vector<assent::Member> get_members(const assent::Context& context) const {
        return context.members();
    }

    void update_cache() { cached_size = lines.size(); }
    void note_join(assent::Member member) {
        note((member.is_replica ? "+node " : "+client ") + std::to_string(member.node));
    }
    void note_leave(assent::Context& context, const assent::Member& member) {
        note('-' + std::to_string(member.node) + " leaves " +
             std::to_string(context.members().size()));
    }

    static void describe(assent::Methods<Journal>& methods) {
        methods.add("note", &Journal::note, "line");
        methods.add("take_huge", &Journal::take_huge, "value");
        methods.add("exhaust_memory", &Journal::exhaust_memory, "value");
        methods.add("note_time", &Journal::note_time, "name").internal();
        methods.add("schedule", &Journal::schedule, "name", "seconds");
        methods.add("schedule_failure", &Journal::schedule_failure);
        methods.add("schedule_unregistered", &Journal::schedule_unregistered);
        methods.add("cancel", &Journal::cancel, "name").use_disk_reserve();
        methods.add("get_seed", &Journal::get_seed);
        methods.add("take", &Journal::take, "value", "other");
        methods.add("fill", &Journal::fill, "length");
        methods.add("fail", &Journal::fail, "how");
        methods.add("get_size", &Journal::get_size);
        methods.add("get_members", &Journal::get_members);
        methods.add_refusal<Missing>();
        methods.on_client_joined(&Journal::note_join);
        methods.on_node_joined(&Journal::note_join);
        methods.on_client_left(&Journal::note_leave);
        methods.on_node_left(&Journal::note_leave);
        methods.on_load(&Journal::update_cache);
    }
};

// Returns the exit code and the message of the exception E that `work` throws.
template <typename E> std::string catch_error(const std::function<void()>& work) {
    try {
        work();
    } catch (const E& error) {
        return std::to_string(error.exit_code()) + ' ' + error.what();
    }
    return "no error";
}

class MachineMethods : public ::testing::Test {
  protected:
    assent::TestCluster<Journal> cluster;
    const Lines& lines() { return cluster.state().lines; }
};

TEST_F(MachineMethods, RefusalArrivesWithItsTypeOrName) {
    EXPECT_EQ(catch_error<Missing>([&] { cluster.call(&Journal::fail, "typed"); }),
              "108 key is missing");
    try {
        cluster.call(&Journal::fail, "named");
        ADD_FAILURE();
    } catch (const assent::Refused& refused) {
        EXPECT_EQ(refused.name(), "Other");
        EXPECT_EQ(dynamic_cast<const Missing*>(&refused), nullptr);
    }
}

TEST_F(MachineMethods, ExceptionFailsCall) {
    EXPECT_EQ(catch_error<assent::Failed>([&] { cluster.call(&Journal::fail, "standard"); }),
              "1 out of range");
    EXPECT_THROW(cluster.call(&Journal::fail, "other"), assent::Failed);
}

TEST_F(MachineMethods, LackOfMemoryStopsReplica) {
    const std::string error =
        catch_error<assent::Fatal>([&] { cluster.call(&Journal::fail, "memory"); });
    EXPECT_NE(error.find("the command 'fail' at index 1 stopped"), std::string::npos) << error;
}

TEST_F(MachineMethods, LackOfMemoryInDecodingOrQueryFailsOnlyThatCall) {
    EXPECT_THROW(cluster.call(&Journal::take_huge, Huge{}), assent::NotDone);
    EXPECT_THROW(cluster.call(&Journal::exhaust_memory, 0), assent::Failed);
    cluster.call(&Journal::note, "alive");
    EXPECT_EQ(lines(), Lines{"alive"});
}

TEST_F(MachineMethods, TimerOfUnregisteredMethodIsExplained) {
    const std::string error =
        catch_error<assent::Failed>([&] { cluster.call(&Journal::schedule_unregistered); });
    EXPECT_NE(error.find("set_timer() is not registered"), std::string::npos) << error;
}

TEST_F(MachineMethods, SignatureShowsUnitsOfTime) {
    using Tenths = std::chrono::duration<double, std::deci>;
    EXPECT_EQ((assent::detail::name_type<std::tuple<std::chrono::seconds, assent::Time, Tenths>>()),
              "tuple[int seconds, int microseconds since 1970, float units of 1/10 s]");
}

TEST_F(MachineMethods, MalformedCallIsInvalid) {
    using assent::Invalid;
    EXPECT_EQ(catch_error<Invalid>([&] { cluster.call("take", assent::Member{}, "x"); }),
              "65 argument 2 of take: expected an unsigned integer, but got a string");
    EXPECT_EQ(catch_error<Invalid>([&] { cluster.call(&Journal::take, assent::Member{}, 256); }),
              "65 argument 2 of take: expected an integer from 0 to 255, but got 256");
    EXPECT_EQ(catch_error<Invalid>([&] {
                  cluster.call("take", std::map<std::string, int>{{"typo", 1}}, 1);
              }),
              "65 argument 1 of take: field 'typo': the struct has no such field");
    EXPECT_EQ(catch_error<Invalid>([&] { cluster.call("note"); }),
              "65 note takes 1 argument, but got 0");
    EXPECT_THROW(cluster.call("get_size", 1), Invalid);
    EXPECT_THROW(cluster.call("unknown"), Invalid);
    EXPECT_THROW(cluster.call(&Journal::note_time, "internal"), Invalid);
    EXPECT_THROW(cluster.call(&Journal::unregistered), Invalid);
    EXPECT_EQ(cluster.call<int>("get_size"), 0);
}

TEST_F(MachineMethods, OversizedOrMistypedResultIsReportedAfterCommandRan) {
    EXPECT_EQ(cluster.call(&Journal::fill, ASSENT_MAX_RESULT_BYTES - 5u).size(), 999'995u);
    EXPECT_THROW(cluster.call(&Journal::fill, ASSENT_MAX_RESULT_BYTES - 4u), assent::NoResult);
    EXPECT_THROW(cluster.call<int>("fill", 1), assent::NoResult);
    EXPECT_EQ(lines().size(), 3u);
}

TEST_F(MachineMethods, LargeStateSurvivesRestartAndLoadHandlerRuns) {
    const Lines expected = {std::string(60'000, 'a'), std::string(200'000, 'b'), "\xff"};
    for (const std::string& line : expected) cluster.call(&Journal::note, line);
    cluster.restart();
    EXPECT_TRUE(lines() == expected);
    EXPECT_EQ(cluster.call(&Journal::get_size), 3u);
}

TEST_F(MachineMethods, TimersRunOnceInOrderOfTimeAndName) {
    cluster.call(&Journal::schedule, "b", 5);
    cluster.call(&Journal::schedule, "a", 5);
    cluster.call(&Journal::schedule, "replaced", 1);
    cluster.call(&Journal::schedule, "replaced", 7);
    cluster.call(&Journal::schedule, "cancelled", 2);
    cluster.call(&Journal::schedule, "overdue", -3);
    EXPECT_TRUE(cluster.call(&Journal::cancel, "cancelled"));
    EXPECT_FALSE(cluster.call(&Journal::cancel, "cancelled"));
    cluster.restart();
    cluster.advance(5s - 1us);
    EXPECT_EQ(lines(), Lines{"overdue@0"});
    cluster.advance(1h);
    EXPECT_EQ(lines(), (Lines{"overdue@0", "a@5", "b@5", "replaced@7"}));
}

TEST_F(MachineMethods, FailureOfTimerIsReportedOnce) {
    cluster.call(&Journal::schedule_failure);
    EXPECT_THROW(cluster.advance(2s), assent::Failed);
    EXPECT_NO_THROW(cluster.advance(2s));
}

TEST_F(MachineMethods, EventsAreOrderedWithCommands) {
    auto client = cluster.add_client(3);
    cluster.join_node(2);
    client.join();
    client.call(&Journal::note, "command");
    cluster.restart();
    EXPECT_EQ(cluster.call(&Journal::get_members),
              (std::vector<assent::Member>{{2, 2, true}, {client.id(), 3, false}}));
    client.leave();
    cluster.leave_node(2);
    EXPECT_EQ(lines(), (Lines{"+node 2", "+client 3", "command", "-3 leaves 1", "-2 leaves 0"}));
}

TEST_F(MachineMethods, SeedDiffersForEachCommand) {
    EXPECT_NE(cluster.call(&Journal::get_seed), cluster.call(&Journal::get_seed));
}

// ---- Clients and replicas while no daemon runs

class MachineWithoutDaemon : public ::testing::Test {
  protected:
    ~MachineWithoutDaemon() override { std::filesystem::remove_all(directory); }

    const std::string directory = ::testing::TempDir() + "machine-" + std::to_string(getpid());
    const std::string address = directory + "/absent.sock";
    const assent::ReplicaOptions options = {.group = "g",
                                            .directory = directory,
                                            .address = address,
                                            .log = [](int, std::string_view) {}};
};

TEST_F(MachineWithoutDaemon, EveryKindOfCallIsNotDone) {
    assent::Client<Journal> client("g", {.address = address, .timeout = 20ms});
    EXPECT_THROW(client.call(&Journal::note, "x"), assent::NotDone);
    EXPECT_THROW(client.call_local(&Journal::get_size), assent::NotDone);
    assent::Client<> untyped("g", {.address = address, .timeout = 20ms});
    EXPECT_THROW(untyped.call<int>("get_size"), assent::NotDone);
    EXPECT_THROW(untyped.call_local<int>("get_size"), assent::NotDone);
}

TEST_F(MachineWithoutDaemon, ExceptionOfCallbackLeavesClientUsable) {
    assent::Client<Journal> client("g", {.address = address, .timeout = 20ms});
    assent_call_status_t status = ASSENT_CALL_OK;
    client.call_async([](assent::Result<void> result) { result.value(); }, &Journal::note, "x");
    EXPECT_THROW(client.wait(), assent::NotDone);
    client.call_async<int>([&](const auto& result) { status = result.status(); }, "get_size");
    client.wait();
    EXPECT_EQ(status, ASSENT_CALL_NOT_DONE);
}

TEST_F(MachineWithoutDaemon, DestroyedClientFreesItsCallbacks) {
    const auto captured = std::make_shared<int>();
    {
        assent::Client<Journal> client("g", {.address = address});
        client.call_async([captured](auto) { ADD_FAILURE(); }, &Journal::get_size);
        EXPECT_EQ(client.outstanding(), 1u);
    }
    EXPECT_EQ(captured.use_count(), 1);
}

TEST_F(MachineWithoutDaemon, WatchWaitsForTheDaemonAndMayOutliveItsClient) {
    const auto captured = std::make_shared<int>();
    assent::Watch watch;
    {
        assent::Client<Journal> client("g", {.address = address});
        watch = client.watch([captured](auto) { ADD_FAILURE(); }, &Journal::get_size);
        EXPECT_EQ(catch_error<assent::NotDone>([&] {
                      client.wait_until([](size_t) { return true; }, 20ms, &Journal::get_size);
                  }),
                  "124 the query 'get_size' did not return the expected result within 20 ms");
        client.dispatch();
    }
    EXPECT_EQ(captured.use_count(), 1);
    watch.cancel();
}

TEST_F(MachineWithoutDaemon, ReplicaLocksDirectoryAndStops) {
    assent::Replica<Journal> replica(options);
    EXPECT_THROW(assent::Replica<Journal>{options}, assent::Fatal);
    replica.while_master([](assent::Mastership<Journal>&) { ADD_FAILURE(); });
    EXPECT_TRUE(replica.dispatch());
    const std::jthread stopper([&] { replica.stop(); });
    replica.run();
    EXPECT_FALSE(replica.dispatch());
}

struct JournalWithExtra {
    Lines lines, extra;
    ASSENT_FIELDS(lines, extra)
    static void describe(assent::Methods<JournalWithExtra>&) {}
};

TEST(MachineFields, LoadingRefusesUnknownField) {
    using assent::detail::kTestedType;
    // The checkpoint has no schema yet, so only the decoder can notice the difference.
    const assent::detail::TestMachine source(kTestedType<JournalWithExtra>);
    EXPECT_THROW(source.restart_as(kTestedType<Journal>), assent::Fatal);
}

// ---- The master's task

// Records lines from several threads.
class Trace {
  public:
    void add(const std::string& line) {
        const std::lock_guard lock(mutex_);
        lines_.push_back(line);
        changed_.notify_all();
    }
    Lines wait_for(size_t count) {
        std::unique_lock lock(mutex_);
        changed_.wait_for(lock, 60s, [&] { return lines_.size() >= count; });
        return lines_;
    }

  private:
    std::mutex mutex_;
    std::condition_variable changed_;
    Lines lines_;
};

TEST(DiskReserve, OnlyMarkedCommandHasTheFlagInCallsAndInTheType) {
    using assent::detail::make_call;
    EXPECT_EQ(make_call<Journal>(&Journal::cancel, "").view().flags,
              ASSENT_METHOD_USE_DISK_RESERVE);
    EXPECT_EQ(make_call<Journal>(&Journal::note, "").view().flags, 0u);
    const auto instance = assent::detail::Instance::make<Journal>();
    for (size_t i = 0; i < instance->type().method_count; ++i) {
        const assent_method_t& method = instance->type().methods[i];
        EXPECT_EQ((method.flags & ASSENT_METHOD_USE_DISK_RESERVE) != 0,
                  method.name == std::string("cancel"))
            << method.name;
    }
}

TEST_F(MachineWithoutDaemon, ClientThatOutlivesItsReplicaAbortsTheProgram) {
    std::optional<assent::Replica<Journal>> replica;
    EXPECT_DEATH(
        {
            const assent::Client<Journal> client(replica.emplace(options));
            replica.reset();
        },
        "destroyed before its Client");
}

TEST_F(MachineWithoutDaemon, CancellationDoesNotBlockAndTasksDoNotOverlap) {
    assent::Replica<Journal> replica(options);
    Trace trace;
    std::promise<void> release;
    const std::shared_future<void> released = release.get_future();
    const auto task = [&](uint64_t number, const std::stop_token& token) {
        std::promise<void> cancelling;
        const std::stop_callback slow(token, [&] {
            trace.add("cancel");
            cancelling.set_value();
            released.wait_for(60s);
        });
        trace.add("start " + std::to_string(number));
        while (assent::detail::wait_unless_stopped(token, std::chrono::milliseconds::max()))
            continue;
        // The wait can end before the callback starts, and a return would then unregister it.
        cancelling.get_future().wait_for(60s);
    };
    assent::detail::TaskSupervisor supervisor(replica.handle(), [&](const char* message, bool) {
        trace.add(message);
    });

    supervisor.set_task(5, task);
    trace.wait_for(1);
    supervisor.set_task(6, task);
    trace.wait_for(2);
    supervisor.set_task(0, task);
    supervisor.set_task(7, task);
    trace.add("release");
    release.set_value();
    trace.wait_for(4);
    supervisor.finish();
    replica.run();
    trace.add("finished");
    EXPECT_EQ(trace.wait_for(6),
              (Lines{"start 5", "cancel", "release", "start 7", "cancel", "finished"}));
}

TEST_F(MachineWithoutDaemon, ExceptionIsReportedAndTaskRestarts) {
    assent::Replica<Journal> replica(options);
    Trace trace;
    int runs = 0;
    const auto task = [&](uint64_t, const std::stop_token&) {
        if (++runs == 1) throw std::runtime_error("broken");
        trace.add("restarted");
    };
    assent::detail::TaskSupervisor supervisor(replica.handle(), [&](const char* message, bool) {
        trace.add(message);
    });
    supervisor.set_task(1, task);
    EXPECT_EQ(trace.wait_for(2), (Lines{"broken", "restarted"}));
}

TEST_F(MachineWithoutDaemon, CancellationEndsCallsAndWaits) {
    assent::Replica<Journal> replica(options);
    std::stop_source stop;
    assent::Mastership<Journal> master(replica.handle(), 1, stop.get_token());
    auto& client = master.client();
    std::vector<assent_call_status_t> statuses;
    const auto record = [&](const assent::Result<void>& result) {
        statuses.push_back(result.status());
    };
    client.call_async(record, &Journal::note, "sent");
    client.dispatch();
    client.call_async(record, &Journal::note, "queued");
    const std::jthread canceller([&] { stop.request_stop(); });
    EXPECT_THROW(client.wait_until([](size_t) { return true; }, 1min, &Journal::get_size),
                 assent::Fenced);
    client.wait();
    EXPECT_EQ(statuses, (std::vector{ASSENT_CALL_OUTCOME_UNKNOWN, ASSENT_CALL_FENCED}));
    EXPECT_THROW(client.dispatch(1min), assent::Fenced);
    EXPECT_THROW(client.call_local(&Journal::get_size), assent::Fenced);
}

struct Journal2 : Journal {
    static constexpr uint32_t version = 2;
    using Previous = Journal;
    static void describe(assent::Methods<Journal2>& methods) { methods.inherit<Journal>(); }
};

TEST_F(MachineWithoutDaemon, ForgottenTaskExitsWith78) {
    const auto serve = [this] {
        assent::Replica<Journal2> replica(options);
        replica.while_master([](auto&) {});
        replica.dispatch();
    };
    // GoogleTest would catch the exception in its own thread.
    EXPECT_EXIT(std::thread(serve).join(), testing::ExitedWithCode(78), "version 1.*while_master<");
}

TEST(MasterTask, EachVersionRunsItsOwnOrAnInheritedTask) {
    for (const bool has_own_task : {false, true}) {
        Lines runs;
        assent::TestCluster<Journal2, Journal> cluster;
        if (has_own_task) {
            cluster.while_master([&](auto&) { runs.push_back("new"); });
            EXPECT_THROW(cluster.advance(1s), assent::Fatal);
        }
        cluster.while_master<Journal>([&](auto& master) {
            runs.push_back("old");
            (void)master.wait_for(1h);
        });
        EXPECT_EQ(runs, Lines{"old"});
        cluster.upgrade();
        EXPECT_EQ(runs, (Lines{"old", has_own_task ? "new" : "old"}));
    }
}

}  // namespace methods_test
