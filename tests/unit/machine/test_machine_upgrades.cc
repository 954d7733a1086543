// Tests upgrades, watches, principals and idempotency keys of C++ state machines in the test kit,
// which runs the same code as a real replica.
#include <gtest/gtest.h>
#include <assent/testing.hpp>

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

namespace v1 {

enum class Phase { kOff, kOn };
struct Vm {
    int cores = 0;
    std::optional<Phase> phase{};
    ASSENT_FIELDS(cores, phase)
};

struct Fleet {
    std::map<std::string, Vm> vms;
    std::vector<std::pair<int, std::variant<int, Vm>>> history;
    int gib = 0;
    ASSENT_FIELDS(vms, history, gib)

    void prepare(assent::Context&) { gib += 4; }
    void create(std::string name, int cores) {
        history.emplace_back(7, vms[name] = {cores, Phase::kOn});
    }
    void create_later(assent::Context& context) {
        context.set_timer("t", 5s, &Fleet::create, "later", 5);
    }
    int get_mib() const { return gib * 1024; }
    static void describe(assent::Methods<Fleet>& methods) {
        methods.on_create(&Fleet::prepare);
        methods.add("create", &Fleet::create, "name", "cores");
        methods.add("create_later", &Fleet::create_later);
        methods.add("get_mib", &Fleet::get_mib);
    }
};

}  // namespace v1

enum class Phase { kOff, kOn, kPaused };
struct Vm {
    int cpus = 1;
    std::optional<Phase> phase{};
    ASSENT_FIELDS(phase, cpus)
};

enum Mistake { kNone, kLostField, kLostInnerField, kLostNamesake, kUnknownDiscard, kLostCommand };

template <Mistake kMistake> struct Fleet2 {
    static constexpr uint32_t version = 2;
    using Previous = v1::Fleet;
    std::map<std::string, Vm> vms;
    std::vector<std::pair<int64_t, std::variant<Vm, int>>> history;
    int mib = 0;
    ASSENT_FIELDS(vms, history, mib)
    int indexed_mib = 0;

    void create(std::string name, int cpus) { vms[name] = {cpus}; }
    int get_mib() const { return indexed_mib; }
    void build_index() { indexed_mib += mib; }
    void migrate(assent::Context& context, const Previous& old) {
        if (vms.empty()) throw std::runtime_error("the planned failure");
        if (vms.contains("cancel")) context.cancel_timer("t");
        mib = old.gib * 1024;
        for (auto& [name, vm] : vms) vm.cpus = old.vms.at(name).cores;
    }
    static void describe(assent::Methods<Fleet2>& methods) {
        methods.add("get_mib", &Fleet2::get_mib);
        methods.on_load(&Fleet2::build_index);
        methods.on_upgrade(&Fleet2::migrate);
        if (kMistake != kLostCommand) methods.add("create", &Fleet2::create, "name", "cores");
        if (kMistake != kLostField) methods.discard("gib");
        if (kMistake != kLostInnerField) methods.discard("vms.cores");
        if (kMistake != kLostNamesake) methods.discard("history.Vm.cores");
        if (kMistake == kUnknownDiscard) methods.discard("cores");
    }
};

using Fleet = Fleet2<kNone>;

struct Fleet3 : Fleet {
    static constexpr uint32_t version = 3;
    using Previous = Fleet;
    void create(std::string name, int cpus) { Fleet::create(name, 2 * cpus); }
    static void describe(assent::Methods<Fleet3>& methods) {
        methods.inherit<Fleet>();
        methods.add("create", &Fleet3::create, "name", "cores");
    }
};

TEST(MachineUpgrade, OnlyThePreviousClassRunsUntilTheSwitch) {
    TestCluster<Fleet, v1::Fleet> cluster;
    EXPECT_MESSAGE(assent::Failed, cluster.force_upgrade(), "the planned failure");
    cluster.add_old_client().call(&v1::Fleet::create, "web", 3);
    cluster.restart();
    EXPECT_EQ(cluster.call(&Fleet::get_mib), 4096);
    EXPECT_EQ(cluster.state<v1::Fleet>().gib, 4);
    EXPECT_THROW(cluster.state(), std::logic_error);
    cluster.force_upgrade();
    EXPECT_EQ(cluster.call(&Fleet::get_mib), 4096);
    EXPECT_EQ(cluster.state().vms.at("web").cpus, 3);
    EXPECT_EQ(cluster.state().history.at(0).first, 7);
    EXPECT_EQ(std::get<Vm>(cluster.state().history.at(0).second).phase, Phase::kOn);
}

TEST(MachineUpgrade, ChainRunsEachMigrationAndKeepsTheTimers) {
    TestCluster<Fleet3, v1::Fleet> cluster;
    cluster.call("create", "web", 3);
    cluster.call("create_later");
    cluster.force_upgrade();
    cluster.advance(5s);
    EXPECT_EQ(cluster.call(&Fleet3::get_mib), 4096);
    EXPECT_EQ(cluster.state().vms.at("later").cpus, 10);
    EXPECT_EQ(TestCluster<Fleet3>().state().mib, 0) << "a new group starts with the newest class";
}

TEST(MachineUpgrade, TimerWithoutItsCommandAbortsTheSwitchUnlessItIsCancelled) {
    TestCluster<Fleet2<kLostCommand>, v1::Fleet> cluster;
    cluster.call("create", "web", 3);
    cluster.call("create_later");
    EXPECT_MESSAGE(assent::Failed, cluster.force_upgrade(), "cannot run the pending timer 't'");
    cluster.call("create", "cancel", 3);
    cluster.force_upgrade();
}

TEST(MachineUpgrade, LossOfAFieldNeedsConsent) {
    EXPECT_MESSAGE(assent::Fatal, TestCluster<Fleet2<kLostField>>(), "'gib' would be lost");
    EXPECT_MESSAGE(assent::Fatal, TestCluster<Fleet2<kLostInnerField>>(),
                   "'vms.cores' would be lost");
    EXPECT_MESSAGE(assent::Fatal, TestCluster<Fleet2<kLostNamesake>>(),
                   "'history.Vm.cores' would be");
    EXPECT_MESSAGE(assent::Fatal, TestCluster<Fleet2<kUnknownDiscard>>(), "'cores' does not exist");
}

struct Shelf {
    int size = 3;
    ASSENT_FIELDS(size)
    int indexed_size = 0;
};

template <uint32_t kVersion> struct Store {
    std::vector<Shelf> shelves{1};
    ASSENT_FIELDS(shelves)
    void build_index() { shelves[0].indexed_size += shelves[0].size; }
    static void describe(assent::Methods<Store>& methods) { methods.on_load(&Store::build_index); }
};

struct Store2 : Store<2> {
    static constexpr uint32_t version = 2;
    using Previous = Store<1>;
    static void describe(assent::Methods<Store2>& methods) {
        methods.on_load(&Store2::build_index);
    }
};

TEST(MachineUpgrade, DerivedMemberOfARecordIsRebuilt) {
    TestCluster<Store2, Store<1>> cluster;
    cluster.upgrade();
    EXPECT_EQ(cluster.state().shelves[0].indexed_size, 3);
}

struct Indexed {
    std::vector<int> numbers{5};
    ASSENT_FIELDS(numbers)
    void add(int number) { numbers.push_back(number); }
    void build_index() { std::sort(numbers.begin(), numbers.end()); }
    static void describe(assent::Methods<Indexed>& methods) {
        methods.add("add", &Indexed::add, "number");
        methods.on_load(&Indexed::build_index);
    }
};

TEST(MachineUpgrade, LoadHandlerMustNotChangeAField) {
    EXPECT_MESSAGE(assent::Fatal, TestCluster<Indexed>().call(&Indexed::add, 1),
                   "has changed a field");
}

struct Directory {
    std::map<int, std::string> names{{1, "a"}};
    ASSENT_FIELDS(names)
    // The number of calls of build_index() in this process.
    static inline int builds = 0;
    const Directory* self = this;

    void build_index() { ++builds; }
    void purge() { names.clear(); }
    static void describe(assent::Methods<Directory>& methods) {
        methods.add("purge", &Directory::purge).internal();
        methods.on_load(&Directory::build_index);
    }
};

enum Release { kFix, kNewIndex, kFailingIndex, kNewTimer, kStartedTimer };

template <Release kRelease> struct Directory2 : Directory {
    static constexpr uint32_t version = 2;
    using Previous = Directory;
    int limit = 7;
    ASSENT_FIELDS(names, limit)

    void build_other_index() {
        if (kRelease == kFailingIndex) throw std::runtime_error("the planned failure");
    }
    void start(assent::Context& context) { context.set_periodic_timer("t", 1s, &Directory::purge); }
    void migrate(assent::Context& context, const Previous&) { start(context); }
    static void describe(assent::Methods<Directory2>& methods) {
        methods.template inherit<Previous>();
        if (kRelease == kNewIndex || kRelease == kFailingIndex)
            methods.on_load(&Directory2::build_other_index);
        if (kRelease >= kNewTimer) methods.on_create(&Directory2::start);
        if (kRelease == kStartedTimer) methods.on_upgrade(&Directory2::migrate);
    }
};

TEST(MachineUpgrade, FixKeepsTheObjectAndItsIndex) {
    TestCluster<Directory2<kFix>, Directory> cluster;
    const Directory* const object = &cluster.state<Directory>();
    const int builds = Directory::builds;
    cluster.upgrade();
    EXPECT_EQ(cluster.state().self, object);
    EXPECT_EQ(cluster.state().limit, 7);
    EXPECT_EQ(Directory::builds, builds + 1) << "only the kit's restart loads a state";
}

TEST(MachineUpgrade, NewLoadHandlerReceivesTheMovedFields) {
    TestCluster<Directory2<kNewIndex>, Directory> cluster;
    const std::string* const name = &cluster.state<Directory>().names.at(1);
    cluster.upgrade();
    EXPECT_EQ(&cluster.state().names.at(1), name);

    TestCluster<Directory2<kFailingIndex>, Directory> failing;
    EXPECT_MESSAGE(assent::Failed, failing.upgrade(), "the planned failure");
    EXPECT_EQ(failing.state<Directory>().names.at(1), "a");
}

TEST(MachineUpgrade, TimerOfANewGroupMustAlsoStartInAnUpgradedOne) {
    TestCluster<Directory2<kNewTimer>, Directory> forgotten;
    EXPECT_MESSAGE(assent::Failed, forgotten.upgrade(), "sets the timer 't' in on_create");
    TestCluster<Directory2<kStartedTimer>, Directory> cluster;
    cluster.upgrade();
    EXPECT_EQ(cluster.state().names.size(), 1u);
    cluster.advance(1s);
    EXPECT_TRUE(cluster.state().names.empty());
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
    using Previous = std::conditional_t<kVersion == 2, Cron<Job1, 1>, void>;
    Job job;
    ASSENT_FIELDS(job)
    Job get() const { return job; }
    static void describe(assent::Methods<Cron>& methods) {
        methods.add("get", &Cron::get);
        if (kVersion == 2) methods.discard("job.is_paused");
    }
};

TEST(MachineUpgrade, OldClientNeverReceivesTheDefaultOfADroppedField) {
    using Old = Cron<Job1, 1>;
    using New = Cron<Job2, 2>;
    TestCluster<New, Old> cluster;
    cluster.add_old_client().call(&Old::get);
    EXPECT_MESSAGE(assent::Failed, cluster.upgrade(),
                   "get: the field 'result.is_paused' is missing");
    cluster.force_upgrade();
    EXPECT_MESSAGE(assent::Unsupported, cluster.add_old_client().call(&Old::get), "is missing");
}

template <typename Unit, uint32_t kVersion, typename Old = void> struct Timeout {
    static constexpr uint32_t version = kVersion;
    using Previous = Old;
    Unit timeout{};
    ASSENT_FIELDS(timeout)
    static void describe(assent::Methods<Timeout>&) {}
};

template <typename From, typename To> void expect_change_refused() {
    using Changed = TestCluster<Timeout<To, 2, Timeout<From, 1>>>;
    EXPECT_MESSAGE(assent::Fatal, Changed(), "'timeout' has another type");
}

TEST(MachineUpgrade, ChangeOfUnitOrTypeIsRefused) {
    expect_change_refused<std::chrono::seconds, std::chrono::milliseconds>();
    expect_change_refused<int64_t, int>();
    expect_change_refused<int64_t, double>();
    expect_change_refused<double, float>();
    expect_change_refused<std::array<int, 2>, std::array<int, 3>>();
    expect_change_refused<Phase, v1::Phase>();
    expect_change_refused<std::vector<int>, std::set<int>>();
}

TEST(MachineUpgrade, ProgramNeedsTheUneditedClassOfTheData) {
    using Edited = TestCluster<Timeout<double, 2, Timeout<double, 1>>, Timeout<int64_t, 1>>;
    EXPECT_MESSAGE(assent::Fatal, Edited(), "'timeout' has another type");
    using Omitted = TestCluster<Timeout<int64_t, 2>, Timeout<int64_t, 1>>;
    EXPECT_MESSAGE(assent::Fatal, Omitted(), "needs version 1");
}

template <typename Record, uint32_t kVersion = 1, typename Old = void> struct Catalog {
    static constexpr uint32_t version = kVersion;
    using Previous = Old;
    int count = 0;
    ASSENT_FIELDS(count)
    void put(Record) { ++count; }
    int match(Record) const { return count; }
    static void describe(assent::Methods<Catalog>& methods) {
        methods.add("put", &Catalog::put, "record");
        methods.add("match", &Catalog::match, "record");
    }
};

TEST(MachineUpgrade, OldClientCannotEraseANewField) {
    using Old = Catalog<Job2>;
    TestCluster<Catalog<Job1, 2, Old>, Old> cluster;
    EXPECT_MESSAGE(assent::Failed, cluster.upgrade(), "put: the field 'record.is_paused' is new");
    cluster.force_upgrade();
    auto old = cluster.add_old_client();
    EXPECT_MESSAGE(assent::Unsupported, old.call(&Old::put, Job2{}), "is new");
    EXPECT_MESSAGE(assent::Invalid, old.call("put", Job2{}), "omit the field 'is_paused'");
    old.call("put", Job1{});
    EXPECT_EQ(old.call(&Old::match, Job2{}), 1);
}

TEST(MachineUpgrade, EditedCommandDoesNotStart) {
    using Widened = TestCluster<Catalog<int64_t>, Catalog<int>>;
    EXPECT_MESSAGE(assent::Fatal, Widened(), "the method 'put' has changed");
}

struct Forgetful : Fleet {
    static constexpr uint32_t version = 3;
    static void describe(assent::Methods<Forgetful>& methods) { methods.inherit<Fleet>(); }
};

struct Hiding : Fleet {
    static constexpr uint32_t version = 3;
    using Previous = Fleet;
    int64_t mib = 0;
    ASSENT_FIELDS(vms, history, mib)
    static void describe(assent::Methods<Hiding>& methods) { methods.inherit<Fleet>(); }
};

TEST(MachineUpgrade, DerivedClassCannotSkipAVersionOrHideAField) {
    EXPECT_MESSAGE(assent::Fatal, TestCluster<Forgetful>(), "its own PREVIOUS");
    EXPECT_MESSAGE(assent::Fatal, TestCluster<Hiding>(), "hides the field 'mib'");
}

struct Pools {
    Job1 first{1, true};
    Job1 second{2, true};
    ASSENT_FIELDS(first, second)
    static void describe(assent::Methods<Pools>&) {}
};

template <bool kHasHandler> struct Pools2 {
    static constexpr uint32_t version = 2;
    using Previous = Pools;
    Job1 first, second;
    ASSENT_FIELDS(first, second)
    void migrate(const Pools&) {}
    static void describe(assent::Methods<Pools2>& methods) {
        methods.discard("first.is_paused");
        if (kHasHandler) methods.on_upgrade(&Pools2::migrate);
    }
};

struct Locks {
    int holder = 0;
    ASSENT_FIELDS(holder)
    void release(assent::Member) { holder = 0; }
    static void describe(assent::Methods<Locks>& methods) {
        methods.on_client_left(&Locks::release);
    }
};

template <bool kDiscards> struct Locks2 : Locks {
    static constexpr uint32_t version = 2;
    using Previous = Locks;
    static void describe(assent::Methods<Locks2>& methods) {
        if (kDiscards) methods.discard("on_client_left");
    }
};

TEST(MachineUpgrade, ForgottenHandlerIsRefused) {
    EXPECT_MESSAGE(assent::Fatal, TestCluster<Pools2<false>>(), "has no upgrade handler");
    EXPECT_MESSAGE(assent::Fatal, TestCluster<Locks2<false>>(),
                   "lacks the handler 'on_client_left'");
    TestCluster<Locks2<true>, Locks>().upgrade();
}

TEST(MachineUpgrade, DiscardAffectsOnlyItsPath) {
    TestCluster<Pools2<true>, Pools> cluster;
    cluster.upgrade();
    EXPECT_EQ(cluster.state().first.id, 1);
    EXPECT_FALSE(cluster.state().first.is_paused);
    EXPECT_TRUE(cluster.state().second.is_paused);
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
    static void describe(assent::Methods<Shop>& methods) {
        methods.add("place", &Shop::place, "order");
    }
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
        methods.add("add", &Counters::add, "name", "notifies");
        methods.add("pad", &Counters::pad, "size");
        methods.add("get", &Counters::get, "name");
        methods.add("size", &Counters::size);
        methods.add("identify", &Counters::identify);
    }
};

TEST(MachineWatch, ReportsOnlyChangesUntilItIsCancelled) {
    TestCluster<Counters> cluster;
    std::vector<size_t> sizes;
    assent::Watch watch =
        cluster.add_client().watch([&](auto result) { sizes.push_back(result.value()); },
                                   &Counters::size);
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
