#include "campaign.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdio>
#include <cstdlib>
#include <ctime>
#include <fstream>
#include <iterator>
#include <memory>
#include <sstream>

#include <poll.h>
#include <unistd.h>

#include "common/base/version.h"
#include "shrink.h"
#include "worker.h"

namespace assent::sim {
namespace {

constexpr int64_t kShrinkUs = 20'000'000;
constexpr uint32_t kMaxShrunkFailures = 5;
// The interval between progress reports on a terminal.
constexpr int64_t kProgressUs = 2'000'000;
// The interval between progress reports if stderr is not a terminal.
constexpr int64_t kProgressLineUs = 30'000'000;

// Returns the commit that ./check passes in ASSENT_COMMIT, or the software version.
const char* commit() {
    const char* from_environment = std::getenv("ASSENT_COMMIT");
    return from_environment && *from_environment ? from_environment : software_version();
}

void print_coverage(const Counts& c) {
    for (size_t i = 0; i < kExceptions; ++i) {
        if (c.forks[i] || c.lost_writes[i])
            fmt::print("exception \"{}\": {} runs forked, {} confirmed writes lost\n",
                       name(Exception(i)), c.forks[i], c.lost_writes[i]);
    }
    for (size_t i = 0; i < c.recoveries.size(); ++i) {
        if (c.recoveries[i] || c.runs > 1)
            fmt::print("recovery \"{}\": {} runs\n", kRecoveryPathNames[i], c.recoveries[i]);
    }
    fmt::print("a host lost synced data in {} of {} runs\n", c.lost_data, c.runs);
    fmt::print("{} of {} runs ({:.1f} %) were not fully checked, and {} of those ended early\n",
               c.partly_checked, c.runs,
               100.0 * double(c.partly_checked) / double(std::max<uint64_t>(c.runs, 1)), c.excused);
}

class Campaign {
  public:
    explicit Campaign(const Command& command)
        : command_(command), end_(command.run.seed + command.seeds),
          terminal_(isatty(STDERR_FILENO)) {}

    const Counts& counts() const { return counts_; }

    int execute() {
        uint32_t jobs = uint32_t(std::min<uint64_t>(command_.jobs, command_.seeds));
        for (uint32_t j = 0; j < jobs; ++j) start_worker(command_.run.seed + j);
        while (!workers_.empty() && !stop_) wait();
        workers_.clear();
        if (printed_progress_ && terminal_) fmt::print(stderr, "\r\033[K");
        print_totals();
        if (worst_ != Outcome::passed || !has_missed_path()) return exit_code(worst_);
        fmt::print("FAIL: these runs never took one of the paths above, so they do not test it\n");
        return exit_code(Outcome::liveness);
    }

  private:
    bool has_missed_path() const {
        constexpr uint64_t kMinRuns = 200;
        return command_.run.replication == "auto" && command_.mutant.empty() &&
               command_.run.aim.empty() && command_.run.all_faults && !command_.run.nodes &&
               counts_.runs >= kMinRuns && !counts_.paths.has_every_path();
    }

    // Returns a worker's next seed. Seeds are assigned round-robin.
    std::optional<uint64_t> next_seed(uint64_t seed) const {
        uint64_t n = seed + command_.jobs;
        return n < end_ ? std::optional(n) : std::nullopt;
    }

    void start_worker(uint64_t seed) {
        RunOptions run = command_.run;
        run.seed = seed;
        workers_.push_back(std::make_unique<Worker>(
            run, [this](uint64_t s) { return next_seed(s); }, false));
    }

    void wait() {
        std::vector<pollfd> fds;
        for (const auto& w : workers_) fds.push_back({w->fd(), POLLIN, 0});
        poll(fds.data(), fds.size(), 1'000);
        for (size_t i = fds.size(); i-- > 0 && !stop_;) {
            if (fds[i].revents) read(i);
        }
        print_progress();
    }

    void read(size_t worker) {
        std::vector<Report> reports;
        bool more = workers_[worker]->read(reports);
        for (const Report& report : reports) {
            record_report(report);
            if (stop_) return;
        }
        if (more) return;
        workers_.erase(workers_.begin() + long(worker));
        bool crashed = !reports.empty() && reports.back().outcome == Outcome::crash;
        if (!crashed) return;
        if (auto seed = next_seed(reports.back().seed)) start_worker(*seed);
    }

    void record_report(const Report& report) {
        counts_.add(report.counts);
        for (const auto& [name, count] : report.rare) {
            rare_[name].reached += count.reached;
            rare_[name].taken += count.taken;
        }
        if (report.outcome == Outcome::passed) return;
        ++failures_;
        if (worst_ == Outcome::passed || report.outcome < worst_) worst_ = report.outcome;
        print_failure(report);
        stop_ = !command_.keep_going;
    }

    void print_failure(const Report& report) {
        if (printed_progress_ && terminal_) fmt::print(stderr, "\r\033[K");
        RunOptions run = command_.run;
        run.seed = report.seed;
        fmt::print("{}seed {}: {}: {}\n", report.lines, report.seed, name(report.outcome),
                   report.description);
        fmt::print("commit: {}\nagain:  {} --trace\n", commit(), replay_command(command_, run));
        std::fflush(stdout);
        bool can_shrink = report.outcome != Outcome::nondeterministic && command_.shrink &&
                          failures_ <= kMaxShrunkFailures;
        if (can_shrink) shrink_and_print(run, report);
    }

    void shrink_and_print(const RunOptions& run, const Report& report) {
        ShrinkResult small = shrink(run, report, kShrinkUs);
        const std::vector<uint32_t>& injected = small.run.faults;
        fmt::print("smallest run with the same failure, found in {} attempts: {} faults\n",
                   small.tries, injected.size());
        // This is 0 if the run crashed and could not report it.
        uint32_t nodes = small.report.nodes;
        for (const Fault& fault :
             nodes ? draw_faults(run.seed, nodes, small.run.faults_us) : std::vector<Fault>()) {
            if (!std::binary_search(injected.begin(), injected.end(), fault.number)) continue;
            fmt::print("  fault {} at {:.6f} s: {}, node {}\n", fault.number,
                       double(fault.at_us) / 1e6, name(fault.kind), fault.node.value);
        }
        fmt::print("  {}: {}\nsmaller: {} --trace\n", name(small.report.outcome),
                   small.report.description, replay_command(command_, small.run));
        std::fflush(stdout);
    }

    void print_progress() {
        int64_t since = now_us() - last_progress_us_;
        if (since < (terminal_ ? kProgressUs : kProgressLineUs)) return;
        last_progress_us_ = now_us();
        printed_progress_ = true;
        fmt::print(stderr, "{}{} of {} runs, {} failed, {} operations{}",
                   terminal_ ? "\r\033[K" : "", counts_.runs, command_.seeds, failures_,
                   counts_.operations(), terminal_ ? "" : "\n");
    }

    void print_totals() const {
        const Counts& c = counts_;
        double cpu = std::max(double(c.cpu_us), 1.0) / 1e6;
        double days = double(c.simulated_us) / 1e6 / 86'400;
        if (command_.verbose) print_details();
        fmt::print(
            "{} runs, {} failed, {:.0f} s simulated, {} steps, {} entries decided; clients: {} "
            "operations: {} writes confirmed, {} cancelled, {} unknown, {} reads; {:.0f} "
            "operations per CPU second, {:.2f} simulated days per CPU hour\n",
            c.runs, failures_, double(c.simulated_us) / 1e6, c.steps, c.decided, c.operations(),
            c.confirmed, c.cancelled, c.unknown, c.reads, double(c.operations()) / cpu,
            days / (cpu / 3'600));
        fmt::print(
            "proposals and acks: {} over CPG; over TCP: {} silent, {} backlogged, {} over budget, "
            "{} following the master; {} changes of path\n",
            c.paths.cpg, c.paths.silent, c.paths.backlogged, c.paths.over_budget,
            c.paths.follows_master, c.paths.changes);
        if (c.claims) fmt::print("{} claims were granted\n", c.claims);
    }

    void print_details() const {
        for (size_t kind = 0; kind < kFaultKinds; ++kind) {
            fmt::print("fault {:<20} {:>12}\n", name(FaultKind(kind)), counts_.faults[kind]);
        }
        for (const auto& [name, count] : rare_) {
            fmt::print("rare   {:<30} taken {:>10} times of {:>12}\n", name, count.taken,
                       count.reached);
        }
    }

    const Command command_;
    const uint64_t end_;
    const bool terminal_;
    std::vector<std::unique_ptr<Worker>> workers_;
    Counts counts_;
    RareCounts rare_;
    uint64_t failures_ = 0;
    Outcome worst_ = Outcome::passed;
    bool stop_ = false;
    bool printed_progress_ = false;
    int64_t last_progress_us_ = now_us();
};

// Returns each campaign of the file with the options from its line.
std::vector<std::pair<Command, std::string>> read_campaigns(const Command& defaults) {
    std::ifstream file(defaults.campaign_file);
    if (!file) throw std::runtime_error("cannot open " + defaults.campaign_file);
    std::vector<std::pair<Command, std::string>> campaigns;
    for (std::string line; std::getline(file, line);) {
        if (line.empty() || line.starts_with('#')) continue;
        std::istringstream words("--seeds " + line);
        const auto command =
            parse_command({std::istream_iterator<std::string>(words), {}}, defaults);
        if (!command) throw std::runtime_error("invalid campaign: " + line);
        if (!defaults.total_seeds || !command->run.outside_contract)
            campaigns.emplace_back(*command, line.substr(std::min(line.find(' '), line.size())));
    }
    return campaigns;
}

// Divides `total` consecutive seeds among the campaigns, in proportion to their sizes.
void share_seeds(std::vector<std::pair<Command, std::string>>& campaigns, uint64_t first_seed,
                 uint64_t total) {
    uint64_t remaining_weight = 0;
    for (const auto& [command, options] : campaigns) remaining_weight += command.seeds;
    for (auto& [command, options] : campaigns) {
        const uint64_t weight = command.seeds;
        command.run.seed = first_seed;
        command.seeds = total * weight / remaining_weight;
        first_seed += command.seeds;
        total -= command.seeds;
        remaining_weight -= weight;
    }
}

int run_campaign_file(const Command& defaults) {
    auto campaigns = read_campaigns(defaults);
    if (defaults.total_seeds) share_seeds(campaigns, defaults.run.seed, defaults.total_seeds);
    Counts totals;
    int code = 0;
    for (const auto& [command, options] : campaigns) {
        if (code && !defaults.keep_going) break;
        fmt::print("sim --start {} --seeds {}{}\n", command.run.seed, command.seeds, options);
        std::fflush(stdout);
        Campaign campaign(command);
        code = std::max(code, campaign.execute());
        totals.add(campaign.counts());
    }
    print_coverage(totals);
    if (code) return code;
    // Other seeds than the standard ones may miss a path by chance.
    if (defaults.run.seed == 1 && !defaults.total_seeds &&
        std::ranges::count(totals.recoveries, 0u)) {
        fmt::print("FAIL: no run took one of the recovery paths above. Add a campaign that does\n");
        return exit_code(Outcome::liveness);
    }
    fmt::print("{} passed, 0 failed\n", totals.runs);
    return 0;
}

}  // namespace

int run_campaign(const Command& command) {
    if (!command.campaign_file.empty()) return run_campaign_file(command);
    Campaign campaign(command);
    const int code = campaign.execute();
    print_coverage(campaign.counts());
    return code;
}

}  // namespace assent::sim
