#include "admin/agent/monitor.h"

#include <fmt/ranges.h>

#include <thread>

#include "admin/diagnosis/overview.h"
#include "admin/host/system.h"
#include "common/settings/agent_report.h"
#include "corosync/forced_quorum.h"

namespace assent::agent {

// The set of keys is fixed. With libqb 2.0.6, cmap can keep a deleted key if a similar key was
// added during a listing, and such a key would show a finding that has ended.
static StatusKeys make_health_keys(diagnosis::Overview overview) {
    constexpr size_t kMaxValueBytes = 16'000;
    std::set<std::string> ids;
    for (const diagnosis::Finding& finding : overview.findings)
        ids.insert(fmt::format("{}:{}", to_string(finding.severity), finding.id));
    while (to_json(overview.findings).size() > kMaxValueBytes) overview.findings.pop_back();
    return {{"health.status", to_string(overview.state)},
            {"health.summary", overview.summary},
            {"health.findings", fmt::to_string(fmt::join(ids, " "))},
            {"health.details", to_json(overview.findings)},
            {"health.updated_ms", overview.time_ms}};
}

static pb::Verdict make_verdict(const diagnosis::Overview& overview) {
    pb::Verdict verdict;
    verdict.set_state(uint32_t(overview.state));
    for (const diagnosis::Finding& finding : overview.findings) {
        pb::Verdict::Finding& encoded = *verdict.add_findings();
        encoded.set_id(finding.id);
        encoded.set_severity(uint32_t(finding.severity));
    }
    return verdict;
}

void Monitor::run() {
    for (std::string last_error;; std::this_thread::sleep_for(admin::Seconds(2))) {
        try {
            publish_findings();
        } catch (const Failure& failure) {
            if (std::exchange(last_error, failure.what()) != failure.what())
                admin::print_progress("Cannot check this host: " + last_error);
        }
    }
}

decltype(CorosyncInfo::dead_links) Monitor::get_dead_links() {
    const std::lock_guard lock(mutex_);
    return dead_links_;
}

void Monitor::publish_findings() {
    diagnosis::HostFacts facts =
        checker_.collect_facts({}, admin::deadline_after(admin::Seconds(8)));
    facts.check = diagnosis::check_host(facts);
    // Normal quorum ends a forced one (rule R31), even if assentd is not running at that time.
    if (const auto& votes = facts.votes;
        facts.is_quorum_forced && votes && !votes->is_device_voting &&
        votes->total >= votes->quorum && ::unlink(kForcedQuorumPath) != 0 && errno != ENOENT)
        admin::print_progress(
            fmt::format("Cannot delete {}: {}", kForcedQuorumPath, std::strerror(errno)));
    facts.check->set_agent_pid(uint32_t(::getpid()));
    facts.expects_agents = true;
    // The other nodes show a finding until the next check, so they receive only lasting warnings.
    const std::set<std::string> previous = std::exchange(finding_ids_, {});
    for (pb::HostCheck::Finding& finding : *facts.check->mutable_findings()) {
        finding_ids_.insert(finding.id());
        if (finding.severity() == uint32_t(diagnosis::Severity::warning) &&
            !previous.contains(finding.id()))
            finding.set_is_local(false);
    }
    const diagnosis::Overview overview = make_overview(facts);
    *facts.check->mutable_verdict() = make_verdict(overview);
    admin::write_file(
        {.path = settings::kCheckPath, .contents = settings::seal_message(*facts.check)});
    if (facts.running_conf)
        write_status_keys_until(make_health_keys(overview),
                                admin::deadline_after(admin::Seconds(2)));
    const std::lock_guard lock(mutex_);
    dead_links_ = facts.dead_links;
}

}  // namespace assent::agent
