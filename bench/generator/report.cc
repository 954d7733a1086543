// Implements the text and JSON reports of assent-bench.
#include "report.h"

#include <fmt/format.h>

#include <cmath>
#include <nlohmann/json.hpp>

#include "proto/client.pb.h"

namespace assent::bench {
namespace {

using Json = nlohmann::ordered_json;

const char* operation_name(Operation operation) {
    switch (operation) {
        case Operation::put: return "put";
        case Operation::get: return "get";
        case Operation::mix: return "mix";
        case Operation::del: return "del";
        case Operation::claim: return "lock";
    }
    return "";
}

bool has_writes(Operation operation) { return operation != Operation::get; }
bool has_reads(Operation operation) {
    return operation == Operation::get || operation == Operation::mix;
}
const char* write_section_name(Operation operation) {
    return operation == Operation::del ? "dels" : "puts";
}

// Rounds to three decimal places, because the measurements are not more precise than that.
double round_to_thousandths(double value) { return std::round(value * 1000) / 1000; }

double to_microseconds(uint64_t nanoseconds) { return static_cast<double>(nanoseconds) / 1000; }

double total_cpu(const Report& report) {
    double seconds = 0;
    for (const ProcessCpu& process : report.cpu) seconds += process.seconds;
    return seconds;
}

double seconds_per_100k_operations(double seconds, uint64_t count) {
    return count ? seconds * 100'000 / static_cast<double>(count) : 0;
}

std::string format_stats(const char* name, const OperationStats& stats, double seconds) {
    const LatencyStats& latency = stats.latency;
    std::string text =
        fmt::format("{:<5} {:.0f}/s, {} in {:.2f} s\n", name,
                    static_cast<double>(stats.completed) / seconds, stats.completed, seconds);
    if (latency.count() == 0) return text;
    return text +
           fmt::format(
               "      latency us: p50 {:.0f}  p90 {:.0f}  p99 {:.0f}  p99.9 {:.0f}  max "
               "{:.0f}  mean {:.0f}\n",
               to_microseconds(latency.percentile(50)), to_microseconds(latency.percentile(90)),
               to_microseconds(latency.percentile(99)), to_microseconds(latency.percentile(99.9)),
               to_microseconds(latency.max()), latency.mean() / 1000);
}

std::string error_name(int code) {
    return pb::Code_IsValid(code) ? pb::Code_Name(static_cast<pb::Code>(code))
                                  : std::to_string(code);
}

std::string format_errors(const Measurement& measurement) {
    if (measurement.errors.empty() && measurement.reconnects == 0) return "errors: none\n";
    std::string text = "errors:";
    for (const auto& [code, count] : measurement.errors)
        text += fmt::format(" {} {} ({}),", count, error_name(code), code);
    text += fmt::format(" {} reconnects\n", measurement.reconnects);
    if (!measurement.first_error.empty())
        text += fmt::format("      first error: {}\n", measurement.first_error);
    return text;
}

Json stats_to_json(const OperationStats& stats, double seconds) {
    const LatencyStats& latency = stats.latency;
    Json json{{"count", stats.completed},
              {"per_second", round_to_thousandths(static_cast<double>(stats.completed) / seconds)}};
    json["latency_us"] = {{"p50", to_microseconds(latency.percentile(50))},
                          {"p90", to_microseconds(latency.percentile(90))},
                          {"p99", to_microseconds(latency.percentile(99))},
                          {"p99_9", to_microseconds(latency.percentile(99.9))},
                          {"max", to_microseconds(latency.max())},
                          {"mean", round_to_thousandths(latency.mean() / 1000)}};
    return json;
}

}  // namespace

std::string format_text_report(const Report& report) {
    const BenchOptions& options = report.options;
    const Measurement& measurement = report.measurement;
    const std::string load = options.rate > 0 ? fmt::format("{:g} requests/s offered", options.rate)
                                              : fmt::format("{} outstanding", options.outstanding);
    std::string text =
        fmt::format("{}: {:.0f} operations/s; {} on {} connections, values of {} B, {} keys\n",
                    operation_name(options.operation),
                    static_cast<double>(report.measurement.total_completed()) / measurement.seconds,
                    load, options.connections, options.value_size, options.keys);
    if (has_writes(options.operation))
        text += format_stats(write_section_name(options.operation), measurement.puts,
                             measurement.seconds);
    if (has_reads(options.operation))
        text += format_stats("gets", measurement.gets, measurement.seconds);
    if (options.rate > 0)
        text +=
            fmt::format("requests still overdue at the end: {}\n", measurement.overdue_requests);
    text += fmt::format("longest time without a successful response: {:.1f} ms\n",
                        static_cast<double>(measurement.longest_stall_ns) / 1e6);
    text += format_errors(measurement);
    for (const ProcessCpu& process : report.cpu)
        text += fmt::format("cpu   {} (pid {}): {:.2f} s\n", process.name, process.pid,
                            process.seconds);
    if (!report.cpu.empty()) {
        text += fmt::format("cpu   total: {:.2f} s, {:.2f} s per 100,000 operations\n",
                            total_cpu(report),
                            seconds_per_100k_operations(total_cpu(report),
                                                        report.measurement.total_completed()));
    }
    text += fmt::format("cpu   load generator: {:.2f} s\n", measurement.client_cpu_seconds);
    return text;
}

std::string format_json_report(const Report& report) {
    const BenchOptions& options = report.options;
    const Measurement& measurement = report.measurement;
    Json json{{"schema", 1},
              {"operation", operation_name(options.operation)},
              {"seconds", round_to_thousandths(measurement.seconds)}};
    json["outstanding"] = options.outstanding;
    json["rate"] = options.rate;  // 0 in closed-loop mode
    json["overdue"] = measurement.overdue_requests;
    json["longest_silence_us"] =
        to_microseconds(static_cast<uint64_t>(measurement.longest_stall_ns));
    json["connections"] = options.connections;
    json["value_size"] = options.value_size;
    json["keys"] = options.keys;
    json["level"] = options.level;
    json["operations"] = report.measurement.total_completed();
    json["per_second"] = round_to_thousandths(
        static_cast<double>(report.measurement.total_completed()) / measurement.seconds);
    if (has_writes(options.operation))
        json[write_section_name(options.operation)] =
            stats_to_json(measurement.puts, measurement.seconds);
    if (has_reads(options.operation))
        json["gets"] = stats_to_json(measurement.gets, measurement.seconds);
    json["errors"] = Json::object();
    for (const auto& [code, count] : measurement.errors)
        json["errors"][std::to_string(code)] = count;
    json["first_error"] = measurement.first_error;
    json["reconnects"] = measurement.reconnects;
    json["cpu"] = Json::array();
    for (const ProcessCpu& process : report.cpu)
        json["cpu"].push_back({{"pid", process.pid},
                               {"name", process.name},
                               {"seconds", round_to_thousandths(process.seconds)}});
    json["cpu_seconds"] = round_to_thousandths(total_cpu(report));
    json["cpu_seconds_per_100k"] = round_to_thousandths(
        seconds_per_100k_operations(total_cpu(report), report.measurement.total_completed()));
    json["client_cpu_seconds"] = round_to_thousandths(measurement.client_cpu_seconds);
    return json.dump(-1, ' ', false, Json::error_handler_t::replace) + "\n";
}

}  // namespace assent::bench
