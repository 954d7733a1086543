// sim runs entire clusters of the real core on virtual time. doc/internals/testing.md explains how
// it works and what its options mean.
// Exit codes: 0 success, 2 safety violation, 3 liveness violation, 4 crash, 5 nondeterministic run,
// 64 usage error.
#include <fmt/format.h>

#include <algorithm>
#include <cstdio>
#include <exception>

#include "campaign.h"
#include "common/base/log.h"
#include "planted.h"
#include "worker.h"

namespace assent::sim {
namespace {

constexpr int kUsage = 64;
constexpr int kNoProcess = 71;

// Prints one line per mutant for tools/mutants: name, rule, marks and description.
int list_mutants() {
    for (const planted::Mutant& m : planted::mutants) {
        fmt::print("{}\t{}\t{}\t{}\n", m.name, m.rule, m.marks, m.description);
    }
    return 0;
}

// Activates a mutant for all following runs. Returns false if the name is unknown.
bool choose_mutant(std::string_view name) {
    auto has_name = [name](const planted::Mutant& m) { return m.name == name; };
    // The mutants that test the simulator itself are not in the table (see nemesis.cc).
    const bool known = name.starts_with("self_") ||
                       std::any_of(planted::mutants.begin(), planted::mutants.end(), has_name);
    if (known) planted::chosen = planted::id(name);
    return known;
}

// Runs one seed in this process, so that a debugger can be used.
int trace_one(const RunOptions& run) {
    install_crash_handlers();
    // Send the daemons' log to stderr.
    log_open({"sim", true, LOG_NOTICE});
    Report r = run_in_process(run, false);
    if (r.outcome != Outcome::passed) {
        fmt::print("seed {}: {}: {}\n", r.seed, name(r.outcome), r.description);
    }
    log_close();
    return exit_code(r.outcome);
}

}  // namespace
}  // namespace assent::sim

int main(int argc, char** argv) {
    using namespace assent;
    auto command = sim::parse_command({argv + 1, argv + argc});
    if (!command) {
        std::fputs(sim::kUsageText, stderr);
        return sim::kUsage;
    }
    if (command->list_mutants) return sim::list_mutants();
    if (!command->mutant.empty() && !sim::choose_mutant(command->mutant)) {
        fmt::print(stderr, "sim: unknown mutant '{}'; see --list-mutants\n", command->mutant);
        return sim::kUsage;
    }
    try {
        if (command->run.trace && command->seeds == 1) return sim::trace_one(command->run);
        command->run.trace = false;
        return sim::run_campaign(*command);
    } catch (const std::exception& e) {
        fmt::print(stderr, "sim: {}\n", e.what());
        return sim::kNoProcess;
    }
}
