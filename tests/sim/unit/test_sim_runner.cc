// Tests the simulator's fault schedule, child processes, shrinking and command line.
#include <gtest/gtest.h>

#include "tests/sim/options.h"
#include "tests/sim/planted.h"
#include "tests/sim/shrink.h"
#include "tests/sim/worker.h"

namespace assent::sim {
namespace {

constexpr int64_t kTimeoutUs = 300'000'000;

// Activates a mutant for the lifetime of this object.
class Mutant {
  public:
    explicit Mutant(const char* name) { planted::chosen = planted::id(name); }
    ~Mutant() { planted::chosen = 0; }
};

// Returns a small run that injects both kinds of fault that the self-test mutants need.
RunOptions run_with_kill_and_slow_disk() {
    RunOptions run;
    run.nodes = 3;
    run.clients = 2;
    run.faults_us = 5'000'000;
    for (;; ++run.seed) {
        bool kill = false;
        bool slow = false;
        for (const Fault& s : draw_faults(run.seed, run.nodes, run.faults_us)) {
            kill |= s.kind == FaultKind::kill;
            slow |= s.kind == FaultKind::slow_disk;
        }
        if (kill && slow) return run;
    }
}

TEST(SimFaults, AllKindsOccurInTwoHundredSeeds) {
    FaultCounts counts{};
    for (uint64_t seed = 1; seed <= 200; ++seed) {
        for (const Fault& s : draw_faults(seed, 3, 10'000'000)) ++counts[size_t(s.kind)];
        for (const Fault& s : draw_arbiter_faults(seed, 3, 10'000'000)) ++counts[size_t(s.kind)];
    }
    for (size_t kind = 0; kind <= size_t(FaultKind::arbiter); ++kind)
        EXPECT_GT(counts[kind], 10u) << name(FaultKind(kind));
}

TEST(SimFaults, ShorterFaultPhaseIsPrefixOfLongerOne) {
    std::vector<Fault> all = draw_faults(7, 5, 20'000'000);
    std::vector<Fault> some = draw_faults(7, 5, 10'000'000);
    ASSERT_LT(some.size(), all.size());
    for (size_t i = 0; i < some.size(); ++i) {
        EXPECT_EQ(some[i].at_us, all[i].at_us);
        EXPECT_EQ(some[i].kind, all[i].kind);
        EXPECT_EQ(some[i].seed, all[i].seed);
    }
}

TEST(SimWorker, CrashIsReportedAsOutcome) {
    Mutant mutant("self_crash");
    Report r = run_in_child(run_with_kill_and_slow_disk(), kTimeoutUs);
    EXPECT_EQ(r.outcome, Outcome::crash);
    EXPECT_EQ(exit_code(r.outcome), 4);
}

TEST(SimWorker, RunIsIdenticalInChildProcess) {
    RunOptions run = run_with_kill_and_slow_disk();
    Report in_process = run_in_process(run, true);
    Report in_child = run_in_child(run, kTimeoutUs);
    EXPECT_EQ(in_process.outcome, Outcome::passed) << in_process.description;
    EXPECT_EQ(in_process.counts.steps, in_child.counts.steps);
    EXPECT_EQ(in_process.counts.simulated_us, in_child.counts.simulated_us);
    EXPECT_EQ(in_process.injected, in_child.injected);
}

TEST(SimWorker, DetectsNondeterministicRun) {
    Mutant mutant("self_different");
    EXPECT_EQ(run_in_process(run_with_kill_and_slow_disk(), true).outcome,
              Outcome::nondeterministic);
}

TEST(SimShrink, FindsTheTwoFaultsThatCauseTheFailure) {
    Mutant mutant("self_two_faults");
    RunOptions run = run_with_kill_and_slow_disk();
    Report failed = run_in_child(run, kTimeoutUs);
    ASSERT_EQ(failed.outcome, Outcome::safety);
    ShrinkResult small = shrink(run, failed, kTimeoutUs);
    ASSERT_EQ(small.run.faults.size(), 2u);
    std::set<FaultKind> kinds;
    for (const Fault& s : draw_faults(run.seed, run.nodes, run.faults_us)) {
        if (s.number == small.run.faults[0] || s.number == small.run.faults[1])
            kinds.insert(s.kind);
    }
    EXPECT_EQ(kinds, (std::set{FaultKind::kill, FaultKind::slow_disk}));
    EXPECT_EQ(run_in_child(small.run, kTimeoutUs).outcome, Outcome::safety);
}

TEST(SimOptions, ReplayCommandReproducesRun) {
    Command c = parse_command({"--seed", "12", "--mutant", "some"}).value();
    RunOptions run = c.run;
    run.faults = {3, 7};
    run.all_faults = false;
    run.faults_us = 1'250'001;
    run.clients = 2;
    run.salt = 1;
    std::string line = replay_command(c, run);
    EXPECT_EQ(line,
              "./check sim --seed 12 --mutant some --seconds 1.250001 --clients 2 --salt 1 "
              "--faults 3,7");
    Command reparsed = parse_command({"--seed", "12", "--mutant", "some", "--seconds", "1.250001",
                                      "--clients", "2", "--salt", "1", "--faults", "7,3"})
                           .value();
    EXPECT_EQ(reparsed.run.faults_us, run.faults_us);
    EXPECT_EQ(reparsed.run.faults, run.faults);
    EXPECT_FALSE(reparsed.run.all_faults);
}

TEST(SimOptions, RejectsInvalidArguments) {
    EXPECT_FALSE(parse_command({"--nodes", "8"}));
    EXPECT_FALSE(parse_command({"--jobs", "0"}));
    EXPECT_FALSE(parse_command({"--seed"}));
    EXPECT_FALSE(parse_command({"--seed", "x"}));
    EXPECT_FALSE(parse_command({"--faults", "1,,2"}));
    EXPECT_FALSE(parse_command({"--seconds", "0"}));
    EXPECT_FALSE(parse_command({"--what"}));
}

}  // namespace
}  // namespace assent::sim
