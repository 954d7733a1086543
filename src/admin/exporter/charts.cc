// Draws the write rate and latency charts as inline SVG.
#include "admin/exporter/charts.h"

#include <algorithm>
#include <cmath>

#include "admin/diagnosis/number_format.h"

namespace assent::exporter {
namespace {

using Points = std::deque<ChartPoint>;

constexpr int64_t kMinuteMs = 60'000;

struct Curve {
    Number ChartPoint::*field;
    const char* name;
    // The class in page.css that determines the curve's colour.
    const char* css_class;
};

struct Axis {
    // The range of the vertical axis. The axis is linear if `bottom` is 0, and logarithmic
    // otherwise.
    double bottom, top;
    double middle() const { return bottom > 0 ? std::sqrt(bottom * top) : top / 2; }
    double fraction_of_height(double value) const {
        return bottom > 0 ? std::log(std::max(value, bottom) / bottom) / std::log(top / bottom)
                          : value / top;
    }
};

// Maps times and values to SVG coordinates. The SVG measures 1000 by 100 units and is stretched to
// fill its container. The labels are HTML elements, so that they stay readable on narrow screens.
struct Scale {
    int64_t end_ms, span_ms;
    Axis axis;
    double x(int64_t at_ms) const { return 1000 - 1000 * double(end_ms - at_ms) / double(span_ms); }
    double y(double value) const { return 100 - 100 * axis.fraction_of_height(value); }
};

// Returns a linear axis that ends at a round number whose half is also round.
Axis make_rate_axis(const Points& points) {
    double max_rate = 10;
    for (const ChartPoint& point : points)
        max_rate = std::max(max_rate, point.writes_per_second.value_or(0));
    const double power = std::pow(10, std::floor(std::log10(max_rate)));
    for (const double factor : {1, 2, 4, 6}) {
        if (factor * power >= max_rate) return {0, factor * power};
    }
    return {0, 10 * power};
}

// Returns a logarithmic axis, because on a linear axis one slow write would flatten the curves for
// ten minutes. The axis spans an even number of decades, so that its middle label is a round
// number.
Axis make_latency_axis(const Points& points, const std::vector<Curve>& curves) {
    double min_us = 1e4, max_us = 1e3;
    for (const ChartPoint& point : points) {
        for (const Curve& curve : curves) {
            min_us = std::min(min_us, (point.*curve.field).value_or(min_us));
            max_us = std::max(max_us, (point.*curve.field).value_or(0));
        }
    }
    Axis axis{min_us < 100 ? 10.0 : min_us < 1e3 || max_us <= 1e4 ? 100.0 : 1e3, 0};
    for (axis.top = 100 * axis.bottom; axis.top < max_us;) axis.top *= 100;
    return axis;
}

// Returns a scale that covers the recorded history, rounded up to whole minutes, so that the chart
// is not mostly empty after the exporter starts.
Scale make_scale(const Points& points, const Axis& axis) {
    const int64_t minutes = (points.back().time_ms - points.front().time_ms) / kMinuteMs + 1;
    return {points.back().time_ms, std::min(minutes * kMinuteMs, History::kSpanMs), axis};
}

// Draws one path for each run of consecutive points that have a value, so that missing data appears
// as a gap.
Html draw_curve(const Points& points, const Curve& curve, const Scale& scale, bool should_fill) {
    Html out;
    const auto has_value = [&curve](const ChartPoint& p) { return (p.*curve.field).has_value(); };
    for (auto run_begin = points.begin();
         (run_begin = std::find_if(run_begin, points.end(), has_value)) != points.end();) {
        const auto run_end = std::find_if_not(run_begin, points.end(), has_value);
        std::string path = "M";
        for (auto p = run_begin; p != run_end; ++p)
            path +=
                fmt::format(" {:.0f},{:.1f}", scale.x(p->time_ms), scale.y(*((*p).*curve.field)));
        if (should_fill)
            out += html(R"(<path class="area" d="{}V100H{:.0f}z"/>)", path,
                        scale.x(run_begin->time_ms));
        // The zero-length segment "h0" makes a single point visible as a dot.
        out += html(R"(<path class="curve {}" d="{}h0"/>)", curve.css_class, path);
        run_begin = run_end;
    }
    return out;
}

Html draw_outages(const Points& points, const Scale& scale) {
    std::string path;
    for (size_t i = 1; i < points.size(); ++i) {
        if (points[i].can_write) continue;
        path += fmt::format("M{:.0f} 0H{:.0f}V100H{:.0f}z", scale.x(points[i - 1].time_ms),
                            scale.x(points[i].time_ms), scale.x(points[i - 1].time_ms));
    }
    return path.empty() ? Html() : html(R"(<path class="outage" d="{}"/>)", path);
}

Html render_chart(const char* title, const Points& points, const std::vector<Curve>& curves,
                  const Axis& axis, std::string (*format_value)(double)) {
    const Scale scale = make_scale(points, axis);
    Html lines = draw_outages(points, scale), legend;
    if (!lines.markup.empty() && curves.size() == 1)
        legend += html(R"(<span class="key outage">writes unavailable</span>)");
    for (const Curve& curve : curves) {
        const Number latest = points.back().*curve.field;
        lines += draw_curve(points, curve, scale, curves.size() == 1);
        legend += html(R"(<span class="key {}">{} <b>{}</b></span>)", curve.css_class, curve.name,
                       latest ? format_value(*latest) : "–");
    }
    return html(
        R"(<section class="card chart"><header><h2>{}</h2><p>{}</p></header>)"
        R"(<div class="plot"><div class="y"><span>{}</span><span>{}</span><span>{}</span></div>)"
        R"(<svg viewBox="0 0 1000 100" preserveAspectRatio="none" role="img" aria-label="{}">)"
        R"(<path class="grid" d="M0 0H1000M0 50H1000M0 100H1000"/>{}</svg>)"
        R"(<div class="x"><span>{} min ago</span><span>now</span></div></div></section>)",
        title, legend, format_value(axis.top), format_value(axis.middle()),
        format_value(axis.bottom), title, lines, scale.span_ms / kMinuteMs);
}

}  // namespace

Html render_charts(const std::deque<ChartPoint>& points) {
    if (points.empty()) return {};
    const std::vector<Curve> rate{{&ChartPoint::writes_per_second, "now", "main"}};
    // The disk curve comes first, so that the other curves are drawn on top of it.
    const std::vector<Curve> latency{{&ChartPoint::disk_mean_us, "disk", "disk"},
                                     {&ChartPoint::write_mean_us, "mean", "main"},
                                     {&ChartPoint::write_p99_us, "p99", "tail"}};
    Html out = render_chart("Writes per second", points, rate, make_rate_axis(points),
                            diagnosis::format_count);
    out += render_chart("Write latency on this node", points, latency,
                        make_latency_axis(points, latency), diagnosis::format_duration);
    return out;
}

}  // namespace assent::exporter
