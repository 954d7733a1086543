// Tests the latency statistics, CPU time measurement, options and reports of assent-bench.
#include <gtest/gtest.h>
#include <unistd.h>

#include <nlohmann/json.hpp>

#include "report.h"

namespace assent::bench {
namespace {

TEST(BenchLatency, EmptyDistributionReportsZero) {
    LatencyStats latency;
    EXPECT_EQ(latency.percentile(50), 0u);
    EXPECT_EQ(latency.max(), 0u);
    EXPECT_EQ(latency.mean(), 0);
}

TEST(BenchLatency, SmallValuesAreExact) {
    LatencyStats latency;
    for (uint64_t value = 1; value <= 100; value++) latency.record(value);
    EXPECT_EQ(latency.count(), 100u);
    EXPECT_EQ(latency.percentile(50), 50u);
    EXPECT_EQ(latency.percentile(99), 99u);
    EXPECT_EQ(latency.percentile(99.9), 100u);
    EXPECT_EQ(latency.percentile(0), 1u);
    EXPECT_EQ(latency.max(), 100u);
    EXPECT_DOUBLE_EQ(latency.mean(), 50.5);
}

TEST(BenchLatency, PercentileErrorIsAtMostOnePercent) {
    for (uint64_t value = 1; value < uint64_t{1} << 47; value += value / 3 + 1) {
        LatencyStats latency;
        latency.record(value);
        latency.record(uint64_t{1} << 47);
        EXPECT_GE(latency.percentile(50), value);
        EXPECT_LE(static_cast<double>(latency.percentile(50)), static_cast<double>(value) * 1.01);
    }
}

TEST(BenchLatency, ClampsValuesAboveTheMaximum) {
    LatencyStats latency;
    latency.record(~uint64_t{0});
    EXPECT_EQ(latency.max(), uint64_t{1} << 47);
    EXPECT_EQ(latency.percentile(100), uint64_t{1} << 47);
}

TEST(LogLinearHistogram, MergeAddsTheCountsOfAnotherHistogram) {
    LogLinearHistogram<7, 20> lower;
    LogLinearHistogram<7, 20, uint32_t> upper;
    for (uint64_t value = 1; value <= 50; value++) lower.record(value);
    for (uint64_t value = 51; value <= 100; value++) upper.record(value);
    lower.merge(upper);
    EXPECT_EQ(lower.count(), 100u);
    EXPECT_EQ(lower.percentile(75), 75u);
    EXPECT_EQ(lower.percentile(100), 100u);
}

TEST(LogLinearHistogram, UpperBoundsAreInclusive) {
    using Histogram = LogLinearHistogram<3, 27>;
    constexpr size_t kLastBucket = Histogram::kBucketCount - 1;
    for (size_t bucket = 0; bucket <= kLastBucket; bucket++) {
        const uint64_t bound = Histogram::upper_bound_of(bucket);
        EXPECT_EQ(Histogram::bucket_of(bound), bucket);
        EXPECT_EQ(Histogram::bucket_of(bound + 1), std::min(bucket + 1, kLastBucket));
    }
    EXPECT_EQ(Histogram::bucket_of(0), 0u);
    EXPECT_EQ(Histogram::upper_bound_of(kLastBucket), Histogram::kMaxValue);
}

TEST(BenchCpu, ParsesStatLineAndRejectsMalformedLines) {
    auto parsed = parse_stat("4711 (a) b (c) S 1 2 3 4 5 6 7 8 9 10 250 150 0 0 20 0 1 0 99", 100);
    ASSERT_TRUE(parsed);
    EXPECT_EQ(parsed->pid, 4711);
    EXPECT_EQ(parsed->name, "a) b (c");
    EXPECT_DOUBLE_EQ(parsed->seconds, 4.0);
    for (const char* malformed :
         {"", "4711", "4711 (a", ") 1 (", "4711 (a) S 1 2", "x (a) S 1 2 3 4 5 6 7 8 9 10 1 1"}) {
        EXPECT_FALSE(parse_stat(malformed, 100)) << malformed;
    }
}

TEST(BenchCpu, ReadsOwnProcessAndRejectsInvalidPid) {
    auto parsed = read_process_cpu(::getpid());
    ASSERT_TRUE(parsed);
    EXPECT_EQ(parsed->pid, ::getpid());
    EXPECT_FALSE(read_process_cpu(-1));
    EXPECT_GE(own_cpu_seconds(), 0);
}

TEST(BenchOptions, ParsesOptionsAndAppliesDefaults) {
    ParseResult parsed = parse_options(
        {"mix", "-n", "256", "-s", "/a", "-s", "b:1", "--ratio", "0.1", "--pid", "1", "2"});
    ASSERT_TRUE(parsed.should_run) << parsed.text;
    EXPECT_EQ(parsed.options.operation, Operation::mix);
    EXPECT_EQ(parsed.options.outstanding, 256u);
    EXPECT_EQ(parsed.options.connections, 8u);
    EXPECT_EQ(parsed.options.daemons, (std::vector<std::string>{"/a", "b:1"}));
    EXPECT_EQ(parsed.options.pids, (std::vector<pid_t>{1, 2}));
    EXPECT_TRUE(parsed.options.should_preload);
    parsed = parse_options({"-s", "/a", "get", "-n", "3", "--no-preload"});
    ASSERT_TRUE(parsed.should_run) << parsed.text;
    EXPECT_EQ(parsed.options.operation, Operation::get);
    EXPECT_EQ(parsed.options.connections, 3u);
    EXPECT_FALSE(parsed.options.should_preload);
    EXPECT_EQ(parse_options({"del"}).options.operation, Operation::del);
    EXPECT_EQ(parse_options({"put"}).options.outstanding, 64u);
    EXPECT_EQ(parse_options({"put", "--rate", "500"}).options.outstanding, 10'000u);
    EXPECT_EQ(parse_options({"put", "--rate", "500", "-n", "9"}).options.outstanding, 9u);
    EXPECT_EQ(parse_options({"drop"}).exit_code, 64);
    EXPECT_EQ(parse_options({"put", "-n", "0"}).exit_code, 64);
    EXPECT_EQ(parse_options({"--help"}).exit_code, 0);
}

TEST(BenchReport, TextAndJsonContainRatesErrorsAndCpuTime) {
    Report report;
    report.options.operation = Operation::mix;
    report.measurement.seconds = 2;
    report.measurement.puts.completed = 100;
    report.measurement.gets.completed = 300;
    for (int i = 0; i < 100; i++) report.measurement.puts.latency.record(1'000'000);
    report.measurement.errors = {{112, 3}, {4242, 1}};
    report.measurement.first_error = "disk is full";
    report.cpu = {{11, "assentd", 0.5}, {12, "assentd", 0.3}};
    std::string text = format_text_report(report);
    EXPECT_EQ(text.rfind("mix: 200 operations/s;", 0), 0u) << text;
    for (const char* part : {"3 UNKNOWN (112)", "1 4242 (4242)", "disk is full",
                             "0.80 s, 200.00 s per 100,000 operations"}) {
        EXPECT_NE(text.find(part), std::string::npos) << part << " in " << text;
    }
    auto json = nlohmann::json::parse(format_json_report(report));
    EXPECT_EQ(json["schema"], 1);
    EXPECT_EQ(json["per_second"], 200);
    EXPECT_EQ(json["errors"]["112"], 3);
    EXPECT_NEAR(json["puts"]["latency_us"]["p99_9"].get<double>(), 1000, 10);
    EXPECT_EQ(json["cpu"].size(), 2u);
}

}  // namespace
}  // namespace assent::bench
