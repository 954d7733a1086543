#include "options.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <cstdlib>
#include <cstring>
#include <sstream>

#include "nemesis.h"

namespace assent::sim {
namespace {

#ifdef ASSENT_SANITIZED
constexpr uint64_t kDefaultSeeds = 20;
#else
constexpr uint64_t kDefaultSeeds = 100;
#endif

bool parse_number(const std::string& text, uint64_t& value) {
    char* end = nullptr;
    value = std::strtoull(text.c_str(), &end, 10);
    return !text.empty() && !*end && text[0] != '-';
}

// Parses a number of seconds with up to six decimals.
bool parse_seconds(const std::string& text, int64_t& us) {
    char* end = nullptr;
    double value = std::strtod(text.c_str(), &end);
    us = int64_t(value * 1e6 + 0.5);
    return !text.empty() && !*end && us > 0;
}

bool parse_number_list(const std::string& text, std::vector<uint32_t>& list) {
    list.clear();
    if (text == "none") return true;
    std::istringstream in(text);
    for (std::string part; std::getline(in, part, ',');) {
        uint64_t value = 0;
        if (!parse_number(part, value)) return false;
        list.push_back(uint32_t(value));
    }
    std::sort(list.begin(), list.end());
    return !list.empty();
}

// Applies an option that takes no value. Returns false if `arg` is not such an option.
bool apply_flag(Command& command, const std::string& arg) {
    if (arg == "--trace")
        command.run.trace = true;
    else if (arg == "--fingerprint")
        command.run.fingerprint = true;
    else if (arg == "--outside-contract")
        command.run.outside_contract = true;
    else if (arg == "--attached")
        command.run.attached = true;
    else if (arg == "--stamps")
        command.run.stamps = true;
    else if (arg == "--backups")
        command.run.backups = true;
    else if (arg == "--incidents")
        command.run.stamps = command.run.incidents = true;
    else if (arg == "--arbiters")
        command.run.arbiters = true;
    else if (arg == "--claims")
        command.run.claims = true;
    else if (arg == "--subscribers")
        command.run.subscribers = true;
    else if (arg.starts_with("--aim=") && Nemesis::is_aim(arg.substr(6)))
        command.run.aim = arg.substr(6);
    else if (arg == "--keep-going")
        command.keep_going = true;
    else if (arg == "--no-shrink")
        command.shrink = false;
    else if (arg == "--list-mutants")
        command.list_mutants = true;
    else if (arg == "--verbose")
        command.verbose = true;
    else
        return false;
    return true;
}

// Applies an option with a value. Returns false if the option is unknown or the value is invalid.
bool apply_option(Command& command, const std::string& arg, const std::string& text) {
    uint64_t value = 0;
    if (arg == "--mutant") return command.mutant = text, !text.empty();
    if (arg == "--campaigns") return command.campaign_file = text, !text.empty();
    if (arg == "--replication") {
        command.run.replication = text;
        return text == "auto" || text == "cpg" || text == "tcp" || text == "mixed";
    }
    if (arg == "--faults")
        return command.run.all_faults = false, parse_number_list(text, command.run.faults);
    if (arg == "--seconds") return parse_seconds(text, command.run.faults_us);
    if (!parse_number(text, value)) return false;
    if (arg == "--seed")
        command.run.seed = value, command.seeds = 1;
    else if (arg == "--start")
        command.run.seed = value;
    else if (arg == "--seeds")
        command.seeds = value;
    else if (arg == "--total" && value >= 1)
        command.total_seeds = value;
    else if (arg == "--jobs" && value >= 1 && value <= 256)
        command.jobs = uint32_t(value);
    else if (arg == "--nodes" && value >= 1 && value <= 7)
        command.run.nodes = uint32_t(value);
    else if (arg == "--clients" && value >= 1 && value <= 100)
        command.run.clients = uint32_t(value);
    else if (arg == "--salt")
        command.run.salt = value;
    else
        return false;
    return true;
}

}  // namespace

const char* const kUsageText = R"(usage: sim [OPTION...]
       sim --list-mutants

Selecting runs:
  --seed N            run only seed N
  --seeds N           run N seeds
  --start N           start with seed N (default: 1)
  --campaigns FILE    run each line of FILE, such as tests/sim/campaigns
  --total N           with --campaigns, share N seeds among the lines inside the contract
  --jobs N            use N processes
  --keep-going        continue after a failure
  --no-shrink         do not search for a smaller failing run

Configuring the cluster (the seed chooses anything that you omit):
  --nodes N           use N nodes (1 to 7)
  --clients N         use N clients (1 to 100)
  --attached          use attached applications, which can reject writes
  --stamps            like --attached, with stamped writes and application versions
  --backups           end each run with restores of a backup under further faults
  --incidents         like --stamps, followed by crashing requests and a new history
  --arbiters          use a small cluster with arbiters
  --claims            add processes that compete for claims
  --subscribers       add processes that join the group and subscribe
  --replication MODE  auto (default), cpg, tcp or mixed

Selecting faults:
  --outside-contract  let any disks lose data, and let the operator discard data
  --seconds N         inject faults for N simulated seconds
  --faults LIST       inject only these comma-separated fault numbers, or "none"
  --salt N            vary the delays while keeping the setup and the faults
  --aim=NAME          inject a targeted fault sequence
  --mutant NAME       activate a deliberate bug

Output:
  --trace             print the log of a single run
  --fingerprint       print a hash of each run's messages and persisted entries
  --verbose           print how often each fault and rare branch occurred
)";

std::optional<Command> parse_command(const std::vector<std::string>& words, Command command) {
    for (size_t i = 0; i < words.size(); ++i) {
        const std::string& arg = words[i];
        if (apply_flag(command, arg)) continue;
        if (++i < words.size() && apply_option(command, arg, words[i])) continue;
        if (arg != "--help") fmt::print(stderr, "sim: unknown option, or invalid value: {}\n", arg);
        return std::nullopt;
    }
    const RunOptions& run = command.run;
    if (!run.outside_contract && (run.backups || Nemesis::aims_outside_contract(run.aim))) {
        fmt::print(stderr, "sim: {} can lose confirmed writes. Add --outside-contract\n",
                   run.backups ? "--backups" : "--aim=" + run.aim);
        return std::nullopt;
    }
    if (!command.seeds) command.seeds = kDefaultSeeds;
    return command;
}

std::string replay_command(const Command& command, const RunOptions& run) {
    std::string line = fmt::format("./check sim --seed {}", run.seed);
    if (run.outside_contract) line += " --outside-contract";
    if (run.nodes) line += fmt::format(" --nodes {}", run.nodes);
    if (run.backups) line += " --backups";
    if (run.stamps) line += run.incidents ? " --incidents" : " --stamps";
    if (run.attached) line += " --attached";
    if (run.arbiters) line += " --arbiters";
    if (run.claims) line += " --claims";
    if (run.subscribers) line += " --subscribers";
    if (run.replication != "auto") line += " --replication " + run.replication;
    if (!run.aim.empty()) line += " --aim=" + run.aim;
    if (!command.mutant.empty()) line += " --mutant " + command.mutant;
    if (run.faults_us) line += fmt::format(" --seconds {:.6f}", double(run.faults_us) / 1e6);
    if (run.clients) line += fmt::format(" --clients {}", run.clients);
    if (run.salt) line += fmt::format(" --salt {}", run.salt);
    if (!run.all_faults) {
        line += run.faults.empty() ? " --faults none"
                                   : fmt::format(" --faults {}", fmt::join(run.faults, ","));
    }
    return line;
}

}  // namespace assent::sim
