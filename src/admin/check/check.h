// Collects the facts from which the findings are derived. All functions block until `deadline` at
// most, and record errors in their results, so they also work while assentd or corosync is down.
#pragma once

#include <future>

#include "admin/connections/session.h"
#include "admin/diagnosis/host/rules.h"
#include "admin/host/host_files.h"
#include "common/base/file_watch.h"
#include "common/settings/syntax.h"

namespace assent::check {

// Returns the reports of the session's assentd, which include the last checks of the agents.
diagnosis::Facts fetch_reports(const admin::Session& session, admin::TimePoint deadline);

// Observes this host, which requires access to corosync. The object keeps the results of slow queries
// for a while, because the agent repeats the check every few seconds. It is not thread-safe.
class HostChecker {
  public:
    std::string corosync_conf = kCorosyncConfPath;
    std::string assent_conf = kAssentConfPath;

    // Like fetch_reports(), but adds the input of diagnosis::check_host(). The result's `check` is
    // still that of the agent.
    diagnosis::HostFacts collect_facts(const admin::Session& session, admin::TimePoint deadline);

  private:
    static constexpr char kCibPath[] = "/var/lib/pacemaker/cib/cib.xml";

    void read_corosync_conf(admin::TimePoint deadline, diagnosis::HostFacts& facts);
    void check_daemon_options(admin::TimePoint deadline, diagnosis::HostFacts& facts);
    void query_pacemaker(admin::TimePoint deadline, diagnosis::HostFacts& facts);
    void resolve_addresses(admin::TimePoint deadline, diagnosis::HostFacts& facts);

    FileWatch key_watch_{admin::kAuthkeyPath};
    std::string tested_conf_;
    Result<void> conf_test_;
    admin::TimePoint conf_test_expiry_;
    std::string tested_defaults_;
    Result<void> options_test_;
    admin::TimePoint options_test_expiry_;
    FileWatch cib_watch_{kCibPath};
    Result<diagnosis::PacemakerPolicy> pacemaker_ = diagnosis::PacemakerPolicy();
    admin::TimePoint pacemaker_expiry_;
    FileWatch hosts_watch_{"/etc/hosts"};
    decltype(diagnosis::HostFacts::resolved_addresses) resolved_;
    std::future<decltype(resolved_)> lookup_;
    admin::TimePoint resolved_expiry_;
};

}  // namespace assent::check
