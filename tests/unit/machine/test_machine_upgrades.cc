// Tests upgrades, watches, principals and idempotency keys of C++ state machines in the test kit,
// which runs the same code as a real replica.
#include <assent/testing.hpp>
#include <gtest/gtest.h>

#include <map>

namespace upgrades_test {

using namespace std::chrono_literals;
using assent::Divergence;
using assent::TestCluster;

// Returns the message of the exception E that `work` throws.
template <typename E> std::string catch_message(const std::function<void()>& work) try {
    work();
    return "no exception";
} catch (const E& error) {
    return error.what();
}

#define EXPECT_MESSAGE(E, statement, text) \
    EXPECT_PRED_FORMAT2(::testing::IsSubstring, text, catch_message<E>([&] { statement; }))

struct Vm1 {
    int cores = 0;
    ASSENT_FIELDS(cores)
};

struct Fleet1 {
    std::map<std::string, Vm1> vms;
    std::string notes = "none";
    int quota = 4;
    ASSENT_FIELDS(vms, notes, quota)

    Vm1 create(std::string name, Vm1 vm) { return vms[name] = vm; }
    void create_later(assent::Context& context, Vm1 vm) {
        context.set_timer("", 5s, &Fleet1::create, "later", vm);
    }
    static void describe(assent::Methods<Fleet1>& methods) {
        methods.add("create", &Fleet1::create);
        methods.add("create_later", &Fleet1::create_later);
    }
};

struct Vm2 {
    int cpus = 0;
    int gpus = 0;
    ASSENT_FIELDS(gpus, cpus)
};

enum Mistake {
    kNone,
    kUndeclaredRename,
    kUndeclaredDrop,
    kSameVersion,
    kOtherDefault,
    kFailedMigration
};

template <Mistake kMistake> struct Fleet2 {
    static constexpr uint32_t version = kMistake == kSameVersion ? 1 : 2;
    std::map<std::string, Vm2> machines;
    int quota = kMistake == kOtherDefault ? 2 : 4;
    int migrated_cpus = 0;
    ASSENT_FIELDS(machines, quota, migrated_cpus)

    Vm2 create(std::string name, Vm2 vm) { return machines[name] = vm; }
    void create_later(assent::Context& context, Vm2 vm) {
        context.set_timer("", 5s, &Fleet2::create, "later", vm);
    }
    void migrate() {
        for (const auto& [name, vm] : machines) migrated_cpus += vm.cpus;
        ++quota;
        if (kMistake == kFailedMigration && machines.empty())
            throw std::runtime_error("the planned failure");
    }
    static void describe(assent::Methods<Fleet2>& methods) {
        methods.add("create", &Fleet2::create);
        methods.add("create_later", &Fleet2::create_later);
        methods.field(&Fleet2::machines).was("vms");
        if (kMistake != kUndeclaredRename) methods.field(&Vm2::cpus).was("cores");
        if (kMistake != kUndeclaredDrop) methods.dropped("notes");
        if (version == 2) methods.on_upgrade(2, &Fleet2::migrate);
    }
};

template <Mistake kMistake> using Upgrade = TestCluster<Fleet2<kMistake>, Fleet1>;
using Fleet = Fleet2<kNone>;

TEST(MachineUpgrade, RenamedFieldsAndTimersSurviveAndMigrationRunsOnce) {
    Upgrade<kNone> cluster;
    EXPECT_EQ(cluster.add_old_client().call(&Fleet1::create, "web", Vm1{3}).cores, 3);
    EXPECT_EQ(cluster.call<Vm2>("create", "db", Vm1{4}).cpus, 4) << "a new client";
    cluster.call("create_later", Vm1{5});
    EXPECT_EQ(cluster.state().migrated_cpus, 0);
    cluster.finish_upgrade();
    cluster.restart();
    cluster.call("create", "old client", Vm1{1});
    cluster.advance(5s);
    EXPECT_EQ(cluster.state().migrated_cpus, 7);
    EXPECT_EQ(cluster.state().quota, 5);
    EXPECT_EQ(cluster.state().machines.at("later").cpus, 5);
    EXPECT_THROW(cluster.call<Vm1>("create", "x", Vm1{3}), assent::NoResult) << "a renamed field";
}

TEST(MachineUpgrade, NewGroupRunsTheMigration) { EXPECT_EQ(TestCluster<Fleet>().state().quota, 5); }

TEST(MachineUpgrade, NewFieldOfArgumentIsUnsupportedUntilTheSwitch) {
    Upgrade<kNone> cluster;
    EXPECT_MESSAGE(assent::Unsupported, cluster.call(&Fleet::create, "web", Vm2{1, 0}),
                   "the field 'gpus'");
    cluster.finish_upgrade();
    EXPECT_EQ(cluster.call(&Fleet::create, "web", Vm2{1, 2}).gpus, 2);
}

TEST(MachineUpgrade, KitNamesEachMistake) {
    EXPECT_MESSAGE(Divergence, Upgrade<kUndeclaredRename>(),
                   "lacks the saved field Fleet2.vms[].cores");
    EXPECT_MESSAGE(Divergence, Upgrade<kUndeclaredDrop>(), "lacks the saved field Fleet2.notes");
    EXPECT_MESSAGE(Divergence, Upgrade<kSameVersion>(),
                   "Raise the version of the application to 2");
    EXPECT_MESSAGE(Divergence, Upgrade<kOtherDefault>(),
                   "quota is 4 in the old version and 2 in the new");
}

TEST(MachineUpgrade, FailedMigrationKeepsTheOldVersionAndItsState) {
    Upgrade<kFailedMigration> cluster;
    EXPECT_MESSAGE(assent::Failed, cluster.finish_upgrade(), "the planned failure");
    EXPECT_EQ(cluster.state().quota, 4);
    EXPECT_THROW(cluster.call("create", "web", Vm2{1, 0}), assent::Unsupported);
    cluster.call("create", "web", Vm1{3});
    cluster.finish_upgrade();
    EXPECT_EQ(cluster.state().quota, 5);
}

struct Indexed {
    static constexpr uint32_t version = 2;
    std::vector<int> numbers;
    size_t count = 0;
    ASSENT_FIELDS(numbers)
    void migrate() { numbers.push_back(5); }
    void add(int number) { numbers.push_back(number); }
    void build_index() {
        count = numbers.size();
        std::sort(numbers.begin(), numbers.end());
    }
    static void describe(assent::Methods<Indexed>& methods) {
        methods.add("add", &Indexed::add);
        methods.on_upgrade(2, &Indexed::migrate);
        methods.on_load(&Indexed::build_index);
    }
};

TEST(MachineUpgrade, LoadHandlerFollowsAMigrationAndMustNotChangeAField) {
    TestCluster<Indexed> cluster;
    EXPECT_EQ(cluster.state().count, 1u);
    EXPECT_MESSAGE(assent::Fatal, cluster.call(&Indexed::add, 1), "has changed a field");
}

struct Job1 {
    int id = 0;
    bool is_paused = false;
    ASSENT_FIELDS(id, is_paused)
};
struct Job2 {
    int id = 0;
    ASSENT_FIELDS(id)
};
template <typename Job, uint32_t kVersion> struct Cron {
    static constexpr uint32_t version = kVersion;
    Job job;
    ASSENT_FIELDS(job)
    Job get() const { return job; }
    static void describe(assent::Methods<Cron>& methods) {
        methods.add("get", &Cron::get);
        if (kVersion == 2) methods.template dropped<Job>("is_paused");
    }
};

TEST(MachineUpgrade, OldClientNeverReceivesTheDefaultOfADroppedField) {
    using Old = Cron<Job1, 1>;
    using New = Cron<Job2, 2>;
    TestCluster<New, Old> cluster;
    EXPECT_MESSAGE(assent::NoResult, cluster.add_old_client().call(&Old::get), "dropped a field");
    cluster.call(&New::get);
    cluster.finish_upgrade();
    EXPECT_MESSAGE(assent::NoResult, cluster.add_old_client().call(&Old::get), "dropped a field");
}

template <typename Unit, uint32_t kVersion> struct Timeout {
    static constexpr uint32_t version = kVersion;
    Unit timeout{};
    ASSENT_FIELDS(timeout)
    static void describe(assent::Methods<Timeout>&) {}
};

TEST(MachineUpgrade, ChangeOfUnitOrTypeIsRefused) {
    using Seconds = Timeout<std::chrono::seconds, 1>;
    using InOtherUnit = TestCluster<Timeout<std::chrono::milliseconds, 2>, Seconds>;
    using AsText = TestCluster<Timeout<std::string, 2>, Seconds>;
    EXPECT_MESSAGE(Divergence, InOtherUnit(), "has changed from seconds to milliseconds");
    using FromNumber = TestCluster<Timeout<std::chrono::seconds, 2>, Timeout<int64_t, 1>>;
    EXPECT_MESSAGE(Divergence, FromNumber(), "has changed from a plain int to seconds");
    using ToDouble = TestCluster<Timeout<double, 2>, Timeout<int64_t, 1>>;
    EXPECT_MESSAGE(Divergence, ToDouble(), "has changed from int to float");
    using ToSet = TestCluster<Timeout<std::set<int>, 1>, Timeout<std::vector<int>, 1>>;
    EXPECT_MESSAGE(Divergence, ToSet(), "has changed from a plain list to set");
    EXPECT_MESSAGE(Divergence, AsText(), "has changed from int to str");
}

template <uint32_t kOldest> struct WithoutTimeout {
    static constexpr uint32_t version = 3;
    static constexpr uint32_t oldest_version = kOldest;
    int other = 0;
    ASSENT_FIELDS(other)
    static void describe(assent::Methods<WithoutTimeout>& methods) { methods.dropped("timeout"); }
};

TEST(MachineUpgrade, ProgramThatDropsAFieldSkipsVersionsOnlyIfItSaysSo) {
    using Undeclared = TestCluster<WithoutTimeout<0>, Timeout<int, 1>>;
    EXPECT_MESSAGE(Divergence, Undeclared(), "Upgrade to version 2 first");
    TestCluster<WithoutTimeout<0>, Timeout<int, 2>>().finish_upgrade();
    TestCluster<WithoutTimeout<1>, Timeout<int, 1>>().finish_upgrade();
}

enum class Tier { kSmall = 1, kLarge };
struct Order {
    int count = 0;
    Tier tier{};
    ASSENT_FIELDS(count, tier)
};
struct Shop {
    std::vector<Order> orders;
    ASSENT_FIELDS(orders)
    void place(Order order) { orders.push_back(order); }
    static void describe(assent::Methods<Shop>& methods) { methods.add("place", &Shop::place); }
};

TEST(MachineArguments, OmittedFieldMustHaveAValidDefault) {
    TestCluster<Shop> cluster;
    EXPECT_MESSAGE(assent::Invalid, cluster.call("place", std::map<std::string, int>{{"count", 1}}),
                   "0 is not an enumerator of Tier");
    cluster.call("place", std::map<std::string, int>{{"tier", 1}});
}

// ---- Watches, principals and idempotency keys

struct Counters {
    std::map<std::string, int> counts;
    ASSENT_FIELDS(counts)

    int add(assent::Context& context, std::string name, bool notifies) {
        if (name.empty()) throw assent::Refused("Empty", "the name is empty");
        if (notifies) context.notify(name);
        return ++counts[name];
    }
    std::string pad(size_t size) { return std::string(size, 'x'); }
    int get(const assent::Context& context, std::string name) const {
        context.depends_on(name);
        return counts.contains(name) ? counts.at(name) : 0;
    }
    size_t size() const { return counts.size(); }
    std::string identify(const assent::Context& context) {
        return std::string(context.principal());
    }

    static void describe(assent::Methods<Counters>& methods) {
        methods.add("add", &Counters::add).parameters("name", "notifies");
        methods.add("pad", &Counters::pad);
        methods.add("get", &Counters::get);
        methods.add("size", &Counters::size);
        methods.add("identify", &Counters::identify);
    }
};

TEST(MachineWatch, ReportsOnlyChangesUntilItIsCancelled) {
    TestCluster<Counters> cluster;
    std::vector<size_t> sizes;
    assent::Watch watch =
        cluster.watch([&](auto result) { sizes.push_back(result.value()); }, &Counters::size);
    for (const char* name : {"a", "a", "b"}) cluster.call(&Counters::add, name, false);
    watch.cancel();
    cluster.call(&Counters::add, "c", false);
    EXPECT_EQ(sizes, (std::vector<size_t>{0, 1, 2}));
}

TEST(MachineWatch, KitFindsMissingNotifyForAnyEarlierQuery) {
    TestCluster<Counters> cluster;
    cluster.call(&Counters::get, "a");
    cluster.call(&Counters::add, "a", true);
    cluster.call(&Counters::add, "b", false);
    EXPECT_MESSAGE(Divergence, cluster.call(&Counters::add, "a", false),
                   "changed from 1 to 2, but its topic 'a' was not notified");
}

TEST(MachineIdempotency, KeyBelongsToItsPrincipalAndExpires) {
    TestCluster<Counters> cluster;
    auto same = cluster.add_client(2), other = cluster.add_client(1, "key:web");
    EXPECT_EQ(other.call(&Counters::identify), "key:web");
    EXPECT_EQ(cluster.call_idempotent("k", &Counters::add, "a", true), 1);
    cluster.restart();
    cluster.advance(23h);
    EXPECT_EQ(same.call_idempotent("k", &Counters::add, "a", true), 1);
    EXPECT_MESSAGE(assent::Invalid, same.call_idempotent("k", &Counters::add, "b", true),
                   "has already run");
    EXPECT_MESSAGE(assent::Invalid, other.call_idempotent("k", &Counters::add, "a", true),
                   "another principal");
    EXPECT_EQ(other.call_idempotent("k", &Counters::add, "a", false), 2);
    cluster.advance(2h);
    EXPECT_EQ(same.call_idempotent("k", &Counters::add, "a", true), 3);
    for (int i = 0; i < 2; ++i)
        EXPECT_THROW(same.call_idempotent("r", &Counters::add, "", true), assent::Refused);
    EXPECT_THROW(same.call_idempotent("", &Counters::add, "a", true), assent::Invalid);
}

// One machine is enough here, because a cluster would copy the keys after every step.
class MachineKeySpace : public ::testing::Test {
  protected:
    assent_call_status_t call(const std::string& key, const char* principal,
                              std::chrono::microseconds time, size_t result_bytes = 0) {
        const auto encoded =
            assent::detail::make_idempotent_call<Counters>(key, &Counters::pad, result_bytes);
        const assent_call_t view = encoded.view();
        return machine_
            .run({sizeof(assent_step_t), 1, uint64_t(time.count()), ++index_, 0, 1, 1, 0, &view,
                  principal, nullptr, 0})
            .status;
    }
    // Reuses a key with other arguments, which fails if the key is still known.
    bool probe_key(const std::string& key, const char* principal, std::chrono::microseconds time) {
        return call(key, principal, time, 1) == ASSENT_CALL_INVALID;
    }

    assent::detail::TestMachine machine_{assent::detail::kTestedType<Counters>};
    uint64_t index_ = 0;
};

TEST_F(MachineKeySpace, SizesOfResultsDoNotDecideWhichKeysExist) {
    while (index_ < 1'200)
        ASSERT_EQ(call(std::to_string(index_), "greedy", 1s, 60'000), ASSENT_CALL_OK);
    EXPECT_EQ(call("0", "greedy", 23h, 60'000), ASSENT_CALL_NO_RESULT);
    EXPECT_EQ(call("1199", "greedy", 23h, 60'000), ASSENT_CALL_OK);
    EXPECT_FALSE(probe_key("1199", "greedy", 25h));
}

TEST_F(MachineKeySpace, BusyPrincipalDisplacesOnlyItsOwnKeys) {
    EXPECT_EQ(call("early", "modest", 1s), ASSENT_CALL_OK);
    while (index_ < 5'000) ASSERT_EQ(call(std::to_string(index_), "greedy", 2s), ASSENT_CALL_OK);
    const std::string newest = std::to_string(index_ - 1);
    EXPECT_TRUE(probe_key("1", "greedy", 9min));
    EXPECT_EQ(call("new", "greedy", 11min), ASSENT_CALL_OK);
    EXPECT_FALSE(probe_key("1", "greedy", 11min));
    EXPECT_TRUE(probe_key(newest, "greedy", 23h));
    EXPECT_TRUE(probe_key("early", "modest", 23h));
}

}  // namespace upgrades_test
