// Tests how the C++ interface refuses or contains the everyday mistakes of an author.
#include <gtest/gtest.h>
#include <assent/testing.hpp>

#include <random>

namespace mistakes_test {
struct Positive {
    int value = 1;
};
}  // namespace mistakes_test

template <> struct assent::Converter<mistakes_test::Positive> {
    static int encode(const mistakes_test::Positive& number) {
        if (number.value < 1) throw std::range_error("not positive");
        return number.value;
    }
    static mistakes_test::Positive decode(int value) { return {value}; }
};

namespace mistakes_test {

using namespace std::chrono_literals;
using assent::Divergence;
using Numbers = std::map<std::string, int>;

template <typename Error> void expect_error(const std::function<void()>& work, const char* part) {
    try {
        work();
        ADD_FAILURE() << "expected an error with: " << part;
    } catch (const Error& error) {
        EXPECT_PRED_FORMAT2(testing::IsSubstring, part, error.what());
    }
}

// The parameter stands for a value that differs between processes.
template <int kProcess> struct Jobs {
    struct Job {
        uint64_t id = std::random_device()();
        int64_t created = time(nullptr);
        int process = kProcess;
        ASSENT_FIELDS(id, created, process)
    };
    std::vector<Job> jobs;
    ASSENT_FIELDS(jobs)

    int add(Job job) { return jobs.emplace_back(job).process; }
    static void describe(assent::Methods<Jobs>& methods) { methods.add("add", &Jobs::add, "job"); }
};

TEST(Defaults, VaryingInitializerMakesFieldRequired) {
    assent::TestCluster<Jobs<3>> cluster;
    expect_error<assent::Invalid>([&] { cluster.call("add", Numbers{{"created", 1}}); }, "'id'");
    expect_error<assent::Invalid>([&] { cluster.call("add", Numbers{{"id", 1}}); }, "'created'");
    const std::multimap<std::string, int> repeated{{"id", 1}, {"id", 1}, {"id", 1}};
    EXPECT_THROW(cluster.call("add", repeated), assent::Invalid);
    EXPECT_EQ(cluster.call<int>("add", Numbers{{"id", 1}, {"created", 1}}), 3);
}

TEST(Defaults, AllReplicasUseTheDefaultsOfTheGroup) {
    assent::TestCluster<Jobs<4>, Jobs<3>> cluster;
    EXPECT_EQ(cluster.call<int>("add", Numbers{{"id", 1}, {"created", 1}}), 3);
}

struct Salted : Jobs<3> {
    static constexpr uint32_t version = 2;
    using Previous = Jobs<3>;
    uint64_t salt = std::random_device()();
    ASSENT_FIELDS(jobs, salt)
    static void describe(assent::Methods<Salted>& methods) { methods.inherit<Previous>(); }
};

TEST(Defaults, NewFieldWithVaryingInitializerIsReported) {
    assent::TestCluster<Salted, Jobs<3>> cluster;
    expect_error<assent::Divergence>([&] { cluster.upgrade(); }, "salt");
}

struct Cron {
    int workers = 1;
    int runs = 0;
    std::map<std::string, std::vector<Positive>> limits;
    ASSENT_FIELDS(workers, runs, limits)

    void set_workers(int count) { workers = count; }
    void start(assent::Context& context, int seconds) {
        context.set_periodic_timer("tick", 1s * seconds, &Cron::tick);
    }
    void tick(assent::Context& context) {
        if (!workers) throw std::runtime_error("no worker");
        if (++runs == 5) context.cancel_timer("tick");
    }
    void fail_late() {
        ++runs;
        throw std::runtime_error("late");
    }
    void fail_later(assent::Context& context) { context.set_timer("t", 1s, &Cron::fail_late); }
    void welcome(assent::Member) { fail_late(); }
    void spoil() { limits["backup"] = {{1}, {0}}; }
    void mark_done() { --runs; }
    int count() const { return runs; }

    static void describe(assent::Methods<Cron>& methods) {
        methods.add("set_workers", &Cron::set_workers, "count");
        methods.add("start", &Cron::start, "seconds");
        methods.add("tick", &Cron::tick);
        methods.add("fail_late", &Cron::fail_late);
        methods.add("fail_later", &Cron::fail_later);
        methods.add("spoil", &Cron::spoil);
        methods.add("mark_done", &Cron::mark_done);
        methods.add("count", &Cron::count);
        methods.on_node_joined(&Cron::welcome);
    }
};
using Cluster = assent::TestCluster<Cron>;
using Master = assent::Mastership<Cron>;

TEST(Saving, ErrorNamesThePath) {
    expect_error<assent::Fatal>([] { Cluster().call(&Cron::spoil); },
                                "field 'limits': key 'backup': element 2: not positive");
}

TEST(PeriodicTimer, SurvivesFailureAndRestartUntilCancelled) {
    Cluster cluster;
    EXPECT_THROW(cluster.call(&Cron::start, 0), assent::Failed);
    cluster.call(&Cron::start, 10);
    cluster.advance(20s);
    EXPECT_EQ(cluster.state().runs, 2);
    cluster.call(&Cron::set_workers, 0);
    EXPECT_THROW(cluster.advance(10s), assent::Failed);
    cluster.call(&Cron::set_workers, 1);
    cluster.restart();
    cluster.advance(1h);
    EXPECT_EQ(cluster.state().runs, 5);
}

TEST(PartialChange, FailsCommandTimerAndHandler) {
    const char* part = "the field runs is 0 before and 1 after";
    expect_error<Divergence>([] { Cluster().call(&Cron::fail_late); }, part);
    expect_error<Divergence>([] { Cluster().join_node(1); }, part);
    Cluster cluster;
    cluster.call(&Cron::fail_later);
    expect_error<Divergence>([&] { cluster.advance(1s); }, part);
}

TEST(MasterTask, RepeatsSideEffectAfterFailover) {
    std::vector<uint64_t> sent;
    Cluster cluster;
    cluster.while_master([&sent](Master& master) {
        while (master.wait_for(1s)) {
            if (!master.client().call(&Cron::count)) continue;
            sent.push_back(master.fencing_number());
            master.client().call(&Cron::mark_done);
        }
    });
    cluster.call(&Cron::tick);
    EXPECT_TRUE(sent.empty());
    cluster.fail_over_before(&Cron::mark_done);
    cluster.advance(10s);
    cluster.fail_over();
    cluster.call(&Cron::tick);
    cluster.advance(1s);
    EXPECT_EQ(sent, (std::vector<uint64_t>{1, 2, 3}));
}

TEST(MasterTask, WaitsForChangesAndRestartsAfterException) {
    std::vector<int> seen;
    Cluster cluster;
    cluster.while_master([&seen](Master& master) {
        auto& client = master.client();
        client.wait_until([](int count) { return count > 0; }, 1min, &Cron::count);
        client.call_async([](assent::Result<void>) {}, &Cron::tick);
        client.wait();
        const assent::Watch watch =
            client.watch([&seen](assent::Result<int> count) { seen.push_back(count.value()); },
                         &Cron::count);
        while (!master.stop_token().stop_requested()) client.dispatch(1s);
    });
    EXPECT_THROW(cluster.advance(1min), assent::NotDone);
    cluster.advance(1s);
    cluster.call(&Cron::tick);
    cluster.call(&Cron::tick);
    EXPECT_EQ(seen, (std::vector{2, 3}));
}

// Waits until the task is cancelled, and checks that no later wait can hang or spin.
void expect_waits_to_end(Master& master) {
    auto& client = master.client();
    const assent::Watch watch = client.watch([](assent::Result<int>) {}, &Cron::count);
    EXPECT_THROW(client.wait_until([](int) { return false; }, 1h, &Cron::count), assent::Fenced);
    client.dispatch(1h);
    EXPECT_THROW(client.dispatch(1h), assent::Fenced);
    EXPECT_THROW(client.call(&Cron::count), assent::Fenced);
    EXPECT_THROW(client.join(), assent::Fenced);
}

TEST(MasterTask, CancellationEndsAllWaits) {
    int completed_runs = 0;
    Cluster cluster;
    cluster.while_master([&](Master& master) {
        expect_waits_to_end(master);
        ++completed_runs;
    });
    cluster.fail_over();
    EXPECT_EQ(completed_runs, 1);
}

struct Backlog {
    int jobs = 2;
    ASSENT_FIELDS(jobs)

    bool take() { return std::exchange(jobs, std::max(jobs - 1, 0)) > 0; }
    void take_later(assent::Context& context) { context.set_timer("take", 2s, &Backlog::take); }
    bool has_work() const { return jobs > 0; }
    bool is_planned(const assent::Context& context) const { return context.has_timer("take"); }
    assent::Time read_clock(const assent::Context& context) const { return context.now(); }

    static void describe(assent::Methods<Backlog>& methods) {
        methods.add("take", &Backlog::take);
        methods.add("take_later", &Backlog::take_later);
        methods.add("has_work", &Backlog::has_work);
        methods.add("is_planned", &Backlog::is_planned);
        methods.add("read_clock", &Backlog::read_clock);
    }
};

TEST(Worker, WatchIgnoresOwnCommandsThatChangeNothing) {
    assent::TestCluster<Backlog> cluster;
    int results = 0;
    const assent::Watch watch = cluster.watch([&](auto) { ++results; }, &Backlog::has_work);
    EXPECT_TRUE(cluster.call(&Backlog::take));
    EXPECT_EQ(results, 1);
    EXPECT_TRUE(cluster.call(&Backlog::take));
    EXPECT_EQ(results, 2);
}

TEST(Worker, ExpelledMemberIsFencedUntilItJoins) {
    assent::TestCluster<Backlog> cluster;
    std::vector<assent_call_status_t> seen;
    cluster.join();
    const assent::Watch watch =
        cluster.watch([&](auto result) { seen.push_back(result.status()); }, &Backlog::has_work);
    cluster.expel();
    EXPECT_EQ(seen, (std::vector{ASSENT_CALL_OK, ASSENT_CALL_FENCED}));
    EXPECT_THROW(cluster.call(&Backlog::take), assent::Fenced);
    cluster.join();
    EXPECT_TRUE(cluster.call(&Backlog::take));
}

TEST(Worker, QuerySeesTimersButNoClock) {
    assent::TestCluster<Backlog> cluster;
    EXPECT_THROW(cluster.call(&Backlog::read_clock), assent::Failed);
    cluster.call(&Backlog::take_later);
    EXPECT_TRUE(cluster.call(&Backlog::is_planned));
    cluster.advance(2s);
    EXPECT_FALSE(cluster.call(&Backlog::is_planned));
}

TEST(ClientAfterFork, ReconnectsWithAnotherId) {
    std::optional<assent::Client<Cron>> client;
    client.emplace("cron", assent::ClientOptions{.address = "/nonexistent", .timeout = 1ms});
    const uint64_t id = client->id();
    const auto use_in_child = [&] {
        client->dispatch();
        const bool has_new_id = client->id() != id;
        client.reset();
        _exit(has_new_id ? 0 : 1);
    };
    EXPECT_EXIT(use_in_child(), testing::ExitedWithCode(0), "");
    EXPECT_EQ(client->id(), id);
}

}  // namespace mistakes_test
