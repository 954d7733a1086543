// Tests how the exporter turns a status into metrics and the status page.
// tests/cluster/programs/test_exporter.py tests it with real daemons.
#include <gtest/gtest.h>

#include <nlohmann/json.hpp>

#include "admin/diagnosis/number_format.h"
#include "admin/exporter/metrics.h"
#include "admin/exporter/page.h"

namespace assent::exporter {
namespace {

using Json = nlohmann::json;

// Returns the status of node 1, the master of a healthy three-node cluster.
Json healthy_status() {
    Json status = Json::parse(
        R"({"node": 1, "master": 1, "state": "master", "can_write": true, "quorate": true,
        "tolerated_failures": 1,
        "sessions": 4, "version": "1.0", "cluster_id": "c1", "view": {"members": [1, 2, 3]},
        "writes": {"confirmed": 1000},
        "connections": [{"node": 2, "up": true}, {"node": 3, "up": true}],
        "latency": {"write": {"count": 10, "sum_us": 5000,
                              "buckets_us": [[512, 7], [1024, 9]]}}})");
    for (const char* name : {"alpha", "beta", "gamma"}) {
        Json voter = Json::parse(
            R"({"votes": 1, "present": true, "application": "healthy", "lag": 0, "loading": null,
                                     "disk_us": {"p50": 250, "p99": 1500}, "ack_us": null})");
        voter["node"] = status["voters"].size() + 1;
        voter["name"] = name;
        status["voters"].push_back(voter);
        status["nodelist"].push_back({{"node", voter["node"]}, {"name", name}});
    }
    return status;
}

// Returns healthy_status() with modifications. `changes` is a JSON object that maps JSON pointers
// to new values.
Json status_with(const char* changes) {
    Json status = healthy_status();
    const Json parsed_changes = Json::parse(changes);
    for (const auto& [pointer, value] : parsed_changes.items())
        status[Json::json_pointer(pointer)] = value;
    return status;
}

Sample make_sample(const Json& status, int64_t time_ms = 0) {
    diagnosis::Facts facts;
    facts.groups = {status::parse_status(status.dump()).value()};
    return {{{"kv", facts.groups[0]}}, "", time_ms, make_overview(facts)};
}
std::string render_node_metrics(const Sample& sample, Format format) {
    return render_metrics({"1.0", "c", &sample}, format);
}
std::string render_open_metrics(const Json& status) {
    return render_node_metrics(make_sample(status), Format::open_metrics);
}

std::string render_single_sample(const Sample& sample, const std::string& group = "") {
    History history;
    history.add(sample);
    return render_page(sample, history, group);
}

size_t count_occurrences(const std::string& text, const std::string& part) {
    size_t count = 0;
    for (size_t offset = 0; (offset = text.find(part, offset)) != std::string::npos; ++offset)
        ++count;
    return count;
}

#define EXPECT_HAS(text, part) \
    EXPECT_PRED2([](auto t, auto p) { return count_occurrences(t, p) > 0; }, text, part)
#define EXPECT_LACKS(text, part) \
    EXPECT_PRED2([](auto t, auto p) { return count_occurrences(t, p) == 0; }, text, part)

TEST(ExporterMetrics, HistogramsAreCumulativeAndInSeconds) {
    EXPECT_HAS(render_open_metrics(healthy_status()), R"(
assent_write_duration_seconds_bucket{cluster="c",group="kv",le="0.000512"} 7
assent_write_duration_seconds_bucket{cluster="c",group="kv",le="0.001024"} 9
assent_write_duration_seconds_bucket{cluster="c",group="kv",le="+Inf"} 10
assent_write_duration_seconds_count{cluster="c",group="kv"} 10
assent_write_duration_seconds_sum{cluster="c",group="kv"} 0.005
)");
}

TEST(ExporterMetrics, CounterAndInfoDeclarationsDependOnTheFormat) {
    const std::string open_metrics = render_open_metrics(healthy_status()),
                      prometheus =
                          render_node_metrics(make_sample(healthy_status()), Format::prometheus);
    EXPECT_HAS(open_metrics, "# TYPE assent_writes counter\n");
    EXPECT_HAS(open_metrics, "# TYPE assent_node info\n");
    EXPECT_HAS(open_metrics, "# UNIT assent_ledger_size_bytes bytes\n");
    EXPECT_TRUE(open_metrics.ends_with("\n# EOF\n"));
    EXPECT_HAS(prometheus, "# TYPE assent_writes_total counter\n");
    EXPECT_HAS(prometheus, "# TYPE assent_node_info gauge\n");
    for (const std::string& text : {open_metrics, prometheus})
        EXPECT_HAS(
            text, "\nassent_writes_total{cluster=\"c\",group=\"kv\",outcome=\"confirmed\"} 1000\n");
}

TEST(ExporterMetrics, ReportsReplicationModeOnlyIfTheDaemonDoes) {
    EXPECT_LACKS(render_open_metrics(healthy_status()), "assent_replication_info{");
    const std::string text = render_open_metrics(status_with(
        R"({"/replication": {"mode": "cpg", "proposals": {"cpg": 7},
        "fallbacks": {"silent": 2}}})"));
    EXPECT_HAS(text, R"(assent_replication_info{cluster="c",group="kv",mode="cpg"} 1)");
    EXPECT_HAS(text, R"(assent_replication_proposals_total{cluster="c",group="kv",path="cpg"} 7)");
    EXPECT_HAS(text,
               R"(assent_replication_fallbacks_total{cluster="c",group="kv",reason="silent"} 2)");
}

TEST(ExporterMetrics, ReportsOverdueCheckpoint) {
    EXPECT_HAS(render_open_metrics(healthy_status()),
               "\nassent_checkpoint_overdue{cluster=\"c\",group=\"kv\"} 0\n");
    EXPECT_HAS(render_open_metrics(status_with(R"({"/application/checkpoint_overdue": true})")),
               "\nassent_checkpoint_overdue{cluster=\"c\",group=\"kv\"} 1\n");
}

TEST(ExporterMetrics, OmitsUnknownValues) {
    const std::string text =
        render_open_metrics(status_with(R"({"/voters/1/lag": null, "/voters/2/present": false})"));
    EXPECT_EQ(count_occurrences(text, "\nassent_participant_lag_entries{"), 1u);
    EXPECT_HAS(text,
               "\nassent_participant_disk_seconds{cluster=\"c\",group=\"kv\",node=\"2\",percentile="
               "\"99\"} 0.0015\n");
    EXPECT_LACKS(text, "\nassent_participant_ack_seconds");
    EXPECT_LACKS(text, "\nassent_participant_in_sync");
    const std::string down = render_node_metrics({{}, "daemon unreachable"}, Format::open_metrics);
    EXPECT_HAS(down, "\nassent_up{cluster=\"c\"} 0\n");
    EXPECT_EQ(count_occurrences(down, "\nassent_"), 2u);
}

// Prometheus would drop one of two series with identical labels.
TEST(ExporterMetrics, NodeWithReplacedDiskIsReportedOnce) {
    const std::string text =
        render_open_metrics(status_with(R"({"/voters/2/present": false, "/in_sync": [1, 2],
        "/observers": [{"node": 3, "votes": 1, "present": true, "application": "behind"}]})"));
    EXPECT_EQ(count_occurrences(text, "\nassent_participant_present{"), 3u);
    EXPECT_HAS(text, "\nassent_participant_present{cluster=\"c\",group=\"kv\",node=\"3\"} 1\n");
    EXPECT_HAS(text, "\nassent_participant_votes{cluster=\"c\",group=\"kv\",node=\"3\"} 0\n");
    EXPECT_HAS(text, "\nassent_participant_in_sync{cluster=\"c\",group=\"kv\",node=\"2\"} 1\n");
    EXPECT_HAS(text, "\nassent_participant_in_sync{cluster=\"c\",group=\"kv\",node=\"3\"} 0\n");
}

// Returns a status with many different problems, so that the page displays each string of the
// status.
Json status_with_many_problems() {
    return status_with(
        R"({"/can_write": false, "/reason": "r", "/config_problem": "c", "/quarantined": ["f"],
        "/in_sync": [1], "/application": {"reason": "r"}, "/voters/0/application": "hung",
        "/voters/1/disk": "slow", "/dead_paths": [[2, 3]], "/bottleneck": {"node": 2, "reason": "r"},
        "/connections/0/address": "a", "/connections/1": {"node": 3, "up": false, "reason": "r"},
        "/arbiters": [{"address": "a", "reachable": false}],
        "/voter_changes": [{"node": 2, "change": "c", "waits_for": "w"}]})");
}

Json transform_leaves(Json json, const std::function<Json(const Json&)>& transform) {
    if (!json.is_structured()) return transform(json);
    for (Json& part : json) part = transform_leaves(part, transform);
    return json;
}

TEST(ExporterEscaping, StringsFromTheDaemonCannotInjectMarkupOrMetrics) {
    const std::string hostile_text = "<x>\"x'x&x\\\nx";
    Sample sample = make_sample(transform_leaves(status_with_many_problems(), [&](const Json& v) {
        return v.is_string() ? Json(hostile_text) : v;
    }));
    sample.groups[0].name = hostile_text;
    sample.groups.push_back({"other", {}, hostile_text});
    for (const std::string& page :
         {render_single_sample(sample), render_single_sample(sample, "other")}) {
        EXPECT_HAS(page, "&lt;x&gt;&quot;x&#39;x&amp;x");
        for (const char* raw : {"<x", "\"x'", "'x", "&x"}) EXPECT_LACKS(page, raw);
    }
    const std::string text = render_node_metrics(sample, Format::open_metrics);
    EXPECT_HAS(text, R"(name="<x>\"x'x&x\\\nx")");
    EXPECT_LACKS(text, "\nx");
}

TEST(ExporterEscaping, ToleratesStatusFieldsOfUnexpectedTypes) {
    for (const Json& replacement :
         {Json(), Json("text"), Json(-1), Json(UINT64_MAX), Json::array({1}), Json{{"a", 1}}}) {
        const Json status =
            transform_leaves(status_with_many_problems(), [&](const Json&) { return replacement; });
        History history;
        history.add(make_sample(healthy_status(), 0));
        history.add(make_sample(status, 1000));
        EXPECT_HAS(render_page(make_sample(status), history, ""), "</html>");
        EXPECT_HAS(render_open_metrics(status), "\nassent_up{cluster=\"c\"} 1\n");
    }
}

TEST(ExporterPage, ShowsTheSameFindingsAsTheMetrics) {
    EXPECT_HAS(render_single_sample(make_sample(healthy_status())), "<h1>HEALTHY");
    const Json status = status_with(
        R"({"/connections/0/up": false, "/connections/0/reason": "wrong key",
        "/connections/1/up": false})");
    EXPECT_HAS(render_single_sample(make_sample(status)), "<h1>DEGRADED");
    EXPECT_HAS(render_single_sample(make_sample(status)), "alpha and beta (wrong key)");
    EXPECT_EQ(count_occurrences(render_open_metrics(status),
                                R"(id="no-connection",severity="warning"} 1)"),
              1u);
}

TEST(ExporterPage, DrawsOnlyConnectionsWithAKnownState) {
    const auto count_lines = [](const char* changes) {
        const std::string page = render_single_sample(make_sample(status_with(changes)));
        return std::vector{count_occurrences(page, "line replicating"),
                           count_occurrences(page, "line idle"),
                           count_occurrences(page, "line down")};
    };
    using Counts = std::vector<size_t>;
    EXPECT_EQ(count_lines("{}"), (Counts{2, 0, 0}));
    EXPECT_EQ(count_lines(R"({"/master": 2})"), (Counts{2, 1, 0}));
    EXPECT_EQ(count_lines(R"({"/master": null, "/connections/1/up": false})"), (Counts{0, 1, 1}));
    EXPECT_EQ(count_lines(R"({"/dead_paths": [[2, 3]]})"), (Counts{2, 0, 1}));
}

TEST(ExporterHistory, ComputesRatesAndLatenciesFromCounterDifferences) {
    History history;
    history.add(make_sample(healthy_status(), 1000));
    history.add(make_sample(status_with(R"({"/writes/confirmed": 1300,
"/latency/write": {"count": 110, "sum_us": 45000,
                           "buckets_us": [[512, 105], [1024, 109]]}})"),
                            3000));
    const ChartPoint& point = history.points("kv").back();
    EXPECT_EQ(point.writes_per_second, 150);
    EXPECT_EQ(point.write_mean_us, 400);
    EXPECT_EQ(point.write_p99_us, 768);
    EXPECT_FALSE(point.disk_mean_us);
}

TEST(ExporterHistory, WriteRateIsNotSmoothedDuringAnOutage) {
    History history;
    history.add(make_sample(healthy_status(), 1000));
    history.add(make_sample(status_with(R"({"/writes/confirmed": 2000})"), 2000));
    history.add(
        make_sample(status_with(R"({"/writes/confirmed": 2000, "/can_write": false})"), 3000));
    EXPECT_EQ(history.points("kv").back().writes_per_second, 0);
}

TEST(ExporterHistory, DaemonRestartProducesAGapInsteadOfASpike) {
    History history;
    int64_t time_ms = 0;
    for (const int confirmed : {1000, 1010, 0, 5000, 5010, 20, 30}) {
        Json status = healthy_status();
        status["writes"]["confirmed"] = confirmed;
        time_ms += 1000;
        history.add(confirmed ? make_sample(status, time_ms)
                              : Sample{{}, "daemon unreachable", time_ms});
    }
    std::vector<Number> rates;
    for (const ChartPoint& point : history.points("kv")) rates.push_back(point.writes_per_second);
    EXPECT_EQ(rates, (std::vector<Number>{{}, 10, {}, {}, 10, {}, 10}));
    const std::string page = render_page({{}, "daemon unreachable"}, history, "");
    EXPECT_EQ(count_occurrences(page, "curve main"), 3u);
    EXPECT_HAS(page, "<path class=\"outage\"");
}

TEST(ExporterHistory, DiscardsOldPointsAndRemovedGroups) {
    History history;
    Sample sample = make_sample(healthy_status());
    for (; sample.time_ms < 2 * History::kSpanMs; sample.time_ms += 10'000) history.add(sample);
    EXPECT_EQ(history.points("kv").size(), 61u);
    sample.groups[0].name = "jobs";
    history.add(sample);
    EXPECT_TRUE(history.points("kv").empty());
}

TEST(ExporterNumberFormat, FormatsCountsAndDurations) {
    EXPECT_EQ(diagnosis::format_count(999) + " " + diagnosis::format_count(1234567),
              "999 1,234,567");
    EXPECT_EQ(diagnosis::format_duration(470) + ", " + diagnosis::format_duration(141'000) + ", " +
                  diagnosis::format_duration(2e6),
              "0.47 ms, 141 ms, 2.0 s");
}

}  // namespace
}  // namespace assent::exporter
