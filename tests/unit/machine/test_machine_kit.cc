// Tests that <assent/testing.hpp> finds each common mistake, and only mistakes.
#include <gtest/gtest.h>
#include <assent/testing.hpp>

#include <map>
#include <random>
#include <unordered_map>
#include <unordered_set>

namespace kit_test {

using namespace std::chrono_literals;
using assent::Divergence;

// Has one mistake, or one harmless look-alike, for each argument of act().
struct Sloppy {
    std::map<std::string, uint64_t> values;
    std::map<int, std::unordered_set<std::string>> nested;
    ASSENT_FIELDS(values, nested)
    int forgotten = 0;
    int hidden = 0;

    void insert(std::string name) { nested[0].insert(name); }

    uint64_t act(assent::Context& context, std::string what) {
        const auto refusal = assent::Refused("No", "no");
        volatile int local = 0;
        if (what == "random") values["x"] = std::random_device()() | uint64_t{1} << 63;
        if (what == "random result") return std::random_device()() | uint64_t{1} << 63;
        if (what == "random timer")
            context.set_timer("t", 1us * std::random_device()(), &Sloppy::insert, "a");
        if (what == "time") values["x"] = time(nullptr);
        if (what == "gettimeofday")
            if (timeval now; gettimeofday(&now, nullptr) == 0) values["x"] = now.tv_sec / 86400;
        if (what == "system_clock") values["x"] = std::chrono::system_clock::now() > context.now();
        if (what == "steady_clock")
            values["x"] = std::chrono::steady_clock::now().time_since_epoch() / 1s;
        if (what == "pointer") values["x"] = reinterpret_cast<uintptr_t>(this);
        if (what == "stack pointer") values["x"] = reinterpret_cast<uintptr_t>(&local);
        if (what == "first") values[*nested[0].begin()] = 1;
        if (what == "forget") ++forgotten;
        if (what == "hide") ++hidden;
        if (what == "reveal") return hidden;
        if (what == "refuse late" && values["x"] == 0) throw refusal;
        if (what == "refuse after timer") {
            context.set_timer("t", 1s, &Sloppy::insert, "a");
            throw refusal;
        }

        if (what == "refuse") throw refusal;
        if (what == "log time") local = static_cast<int>(time(nullptr));
        if (what == "context")
            values["x"] = context.random()() + context.now().time_since_epoch().count();
        if (what == "sum")
            for (const std::string& name : nested[0]) values["sum"] += name.size();
        return 0;
    }

    int get_forgotten() const { return forgotten; }
    // These queries may differ between replicas, because each call runs on only one.
    std::string get_any() const { return nested.empty() ? "" : *nested.at(0).begin(); }
    bool toss_coin() const { return std::random_device()() % 2; }
    int64_t get_host_time() const { return time(nullptr); }

    static void describe(assent::Methods<Sloppy>& methods) {
        methods.add("insert", &Sloppy::insert, "name");
        methods.add("act", &Sloppy::act, "what");
        methods.add("get_forgotten", &Sloppy::get_forgotten);
        methods.add("get_any", &Sloppy::get_any);
        methods.add("toss_coin", &Sloppy::toss_coin);
        methods.add("get_host_time", &Sloppy::get_host_time);
    }
};

// Runs `work`, and checks the cause of its Divergence and parts of the message.
void expect_divergence(const std::function<void()>& work, Divergence::Cause cause,
                       const std::vector<std::string>& parts) {
    try {
        work();
        ADD_FAILURE() << "no divergence was reported; expected " << parts.front();
    } catch (const Divergence& divergence) {
        const std::string message = divergence.what();
        EXPECT_EQ(divergence.likely_cause(), cause) << message;
        for (const std::string& part : parts)
            EXPECT_NE(message.find(part), std::string::npos) << message << "\nlacks: " << part;
    }
}

class TestKit : public ::testing::Test {
  protected:
    void expect_mistake(const std::string& what, Divergence::Cause cause, const std::string& part) {
        assent::TestCluster<Sloppy> cluster;
        cluster.call(&Sloppy::insert, "a");
        cluster.call(&Sloppy::insert, "b");
        expect_divergence([&] { cluster.call(&Sloppy::act, what); }, cause,
                          {"step 3, act(\"" + what + "\")", part});
        EXPECT_THROW(cluster.call(&Sloppy::insert, "c"), Divergence);
    }
};

TEST_F(TestKit, NamesCommandThatUsesRandomNumber) {
    expect_mistake("random", Divergence::kRandom, "the field values[\"x\"] is ");
    expect_mistake("random result", Divergence::kRandom, "the result is ");
    expect_mistake("random timer", Divergence::kRandom, "the timers on one replica differ");
}

TEST_F(TestKit, NamesCommandThatUsesClock) {
    for (const char* what : {"time", "gettimeofday", "system_clock", "steady_clock"})
        expect_mistake(what, Divergence::kClock, "Context::now()");
}

TEST_F(TestKit, LeavesClocksOfTestProgramAlone) {
    expect_mistake("time", Divergence::kClock, "values");
    timespec before{}, after{};
    syscall(SYS_clock_gettime, CLOCK_REALTIME, &before);
    const time_t seconds = time(nullptr);
    const time_t from_chrono =
        std::chrono::system_clock::to_time_t(std::chrono::system_clock::now());
    syscall(SYS_clock_gettime, CLOCK_REALTIME, &after);
    EXPECT_TRUE(before.tv_sec <= seconds && seconds <= from_chrono && from_chrono <= after.tv_sec);
}

TEST_F(TestKit, NamesCommandThatUsesPointerValue) {
    expect_mistake("pointer", Divergence::kPointer, "values[\"x\"]");
    expect_mistake("stack pointer", Divergence::kPointer, "values[\"x\"]");
}

TEST_F(TestKit, NamesCommandThatIteratesOverUnorderedContainer) {
    expect_mistake("first", Divergence::kUnorderedIteration, "absent");
}

TEST_F(TestKit, NamesCommandThatChangesMissingField) {
    expect_mistake("forget", Divergence::kMissingField,
                   "in the query get_forgotten(), the result is 1");

    assent::TestCluster<Sloppy> cluster;
    cluster.call(&Sloppy::act, "hide");
    cluster.call(&Sloppy::insert, "a");
    expect_divergence([&] { cluster.call(&Sloppy::act, "reveal"); }, Divergence::kMissingField,
                      {"after step 3, act(\"reveal\")", "last changed by step 1, act(\"hide\")"});
}

TEST_F(TestKit, NamesCommandThatChangesStateBeforeRefusal) {
    expect_mistake("refuse late", Divergence::kChangeBeforeRefusal,
                   "values[\"x\"] is absent before and 0 after");
    expect_mistake("refuse after timer", Divergence::kChangeBeforeRefusal, "the timers");
}

TEST_F(TestKit, AcceptsCorrectProgram) {
    assent::TestCluster<Sloppy> cluster;
    for (int i = 0; i < 40; ++i) {
        cluster.call(&Sloppy::insert, std::to_string(i * 37));
        for (const char* what : {"log time", "context", "sum"}) cluster.call(&Sloppy::act, what);
        EXPECT_THROW(cluster.call(&Sloppy::act, "refuse"), assent::Refused);
        cluster.advance(1s);
        if (i % 16 == 0) cluster.restart();
    }
    EXPECT_EQ(cluster.state().nested.at(0).size(), 40u);
}

// ---- Rolling upgrades

struct Version1 {
    int sum = 0;
    ASSENT_FIELDS(sum)
    int add(int amount) { return sum += amount; }
    static void describe(assent::Methods<Version1>& methods) {
        methods.add("add", &Version1::add, "amount");
    }
};

// Stands for the class of version 1 after an edit to one of its helpers.
struct EditedVersion1 : Version1 {
    int add(int amount) { return amount == 13 ? 13 : sum += amount == 14 ? 0 : amount; }
    static void describe(assent::Methods<EditedVersion1>& methods) {
        methods.add("add", &EditedVersion1::add, "amount");
    }
};

struct Version2 : EditedVersion1 {
    static constexpr uint32_t version = 2;
    using Previous = EditedVersion1;
    void clear() { sum = 0; }
    static void describe(assent::Methods<Version2>& methods) {
        methods.inherit<Previous>();
        methods.add("clear", &Version2::clear);
    }
};

using MixedCluster = assent::TestCluster<Version2, Version1>;

TEST_F(TestKit, NewCommandIsUnsupportedUntilUpgradeFinishes) {
    MixedCluster cluster;
    EXPECT_EQ(cluster.call(&Version2::add, 5), 5);
    EXPECT_THROW(cluster.call(&Version2::clear), assent::Unsupported);
    cluster.restart();
    cluster.upgrade();
    cluster.call(&Version2::clear);
    EXPECT_EQ(cluster.call(&Version2::add, 1), 1);
}

TEST_F(TestKit, NamesCommandThatDiffersBetweenVersions) {
    expect_divergence([] { MixedCluster().call(&Version2::add, 13); }, Divergence::kVersion,
                      {"step 1, add(13)", "sum is 13 in the old program and 0 in the new program"});
    expect_divergence([] { MixedCluster().call(&Version2::add, 14); }, Divergence::kVersion,
                      {"the result is 14 in the old program and 0 in the new program"});
}

TEST_F(TestKit, OldVersionRefusesNewerData) {
    using assent::detail::kTestedType;
    assent::detail::TestMachine newer(kTestedType<Version2>), older(kTestedType<Version1>);
    const assent_step_t step = {sizeof step, 2, 1, 1, 0, 0, 0, 0, nullptr, nullptr, nullptr, 0};
    newer.run(step);
    EXPECT_THROW(newer.restart_as(kTestedType<Version1>), assent::Fatal);
    EXPECT_THROW(older.run(step), assent::Fatal);
}

}  // namespace kit_test
