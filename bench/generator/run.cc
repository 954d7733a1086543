// Runs the phases of a benchmark and prints its progress and report.
#include "run.h"

#include <fmt/format.h>
#include <unistd.h>

#include <cstdio>

#include "report.h"

namespace assent::bench {
namespace {

std::vector<ProcessCpu> sample_cpu_times(const std::vector<pid_t>& pids) {
    std::vector<ProcessCpu> processes;
    for (pid_t pid : pids) {
        auto process = read_process_cpu(pid);
        if (!process) throw Failure(process.error());
        processes.push_back(*process);
    }
    return processes;
}

Report measure(const BenchOptions& options, const MakeTarget& make_target) {
    Report report{options, {}, {}};
    LoadGenerator::ProgressCallback progress;
    if (::isatty(STDERR_FILENO)) {
        progress = [](const std::string& line) { fmt::print(stderr, "\r{:<60}", line); };
    }
    LoadGenerator generator(options, make_target, progress);
    generator.connect();
    if (options.operation != Operation::put && options.operation != Operation::claim &&
        options.should_preload)
        generator.write_all_keys();
    if (options.warm_up_seconds > 0) (void)generator.run(options.warm_up_seconds);
    auto before = sample_cpu_times(options.pids);
    report.measurement = generator.run(options.seconds);
    if (progress) fmt::print(stderr, "\r{:<60}\r", "");
    report.cpu = sample_cpu_times(options.pids);
    for (size_t i = 0; i < before.size(); i++) report.cpu[i].seconds -= before[i].seconds;
    generator.drain();
    return report;
}

}  // namespace

int run(const std::vector<std::string>& arguments, const MakeTarget& make_target) {
    ParseResult parsed = parse_options(arguments);
    if (!parsed.should_run) {
        std::fputs(parsed.text.c_str(), parsed.exit_code ? stderr : stdout);
        return parsed.exit_code;
    }
    try {
        Report report = measure(parsed.options, make_target);
        std::fputs(
            (parsed.options.json ? format_json_report(report) : format_text_report(report)).c_str(),
            stdout);
        bool has_successes = report.measurement.total_completed() > 0;
        return std::fflush(stdout) == 0 && has_successes ? 0 : 1;
    } catch (const Failure& failure) {
        fmt::print(stderr, "assent-bench: {}\n", failure.what());
        return failure.exit_code();
    }
}

}  // namespace assent::bench
