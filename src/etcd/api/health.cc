#include "etcd/api/health.h"

#include <fmt/format.h>

namespace assent::etcd {
namespace {

constexpr size_t kMaxHealthChecks = 4096;

bool has_parameter(std::string_view query, std::string_view parameter) {
    return fmt::format("&{}&", query).find(fmt::format("&{}&", parameter)) != std::string::npos;
}

Page make_health_page(const char* problem) {
    if (!problem) return {200, "application/json", R"({"health":"true"})"};
    return {503, "application/json", fmt::format(R"({{"health":"false","reason":"{}"}})", problem)};
}

Page make_probe_page(const char* problem) {
    return {problem ? 503 : 200, "text/plain; charset=utf-8",
            fmt::format("{}\n", problem ? problem : "ok")};
}

}  // namespace

bool HealthPages::get_page(std::string_view path, std::string_view query, bool is_locked_out,
                           const std::function<void(Page)>& done) {
    if (path == "/health") {
        const bool ignores_alarm = has_parameter(query, "exclude=NOSPACE");
        check_reads(is_locked_out, !has_parameter(query, "serializable=true"),
                    [this, ignores_alarm, done](const char* problem) {
                        const bool is_full = replica_.store().metadata().no_space_member() != 0;
                        if (!problem && is_full && !ignores_alarm) problem = "ALARM NOSPACE";
                        done(make_health_page(problem));
                    });
    } else if (path == "/livez" || path == "/livez/serializable_read") {
        // A restart would not help a process that waits for assentd.
        done(make_probe_page(nullptr));
    } else if (path == "/readyz" || path == "/readyz/linearizable_read" ||
               path == "/readyz/serializable_read" || path == "/readyz/data_corruption" ||
               path == "/readyz/non_learner") {
        const bool is_linearizable = path == "/readyz"
                                         ? !has_parameter(query, "exclude=linearizable_read")
                                         : path == "/readyz/linearizable_read";
        check_reads(is_locked_out, is_linearizable,
                    [done](const char* problem) { done(make_probe_page(problem)); });
    } else {
        return false;
    }
    return true;
}

void HealthPages::check_reads(bool is_locked_out, bool is_linearizable, CheckDone done) {
    if (is_locked_out) return done("this node has outdated permissions");
    if (!replica_.state().is_serving) return done("this node is not serving");
    if (!is_linearizable) return done(nullptr);
    if (pending_count_ >= kMaxHealthChecks) return done("too many requests");
    ++pending_count_;
    replica_.wait_until_current(timeout_us_, [this, done = std::move(done)](const Status& status) {
        --pending_count_;
        done(status.is_ok() ? nullptr : "no master confirmed a read");
    });
}

}  // namespace assent::etcd
