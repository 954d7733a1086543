// Implements `assentctl check`, which inspects corosync, its configuration file and assentd, and
// reports problems before they cause an outage.
#pragma once

#include "admin/assentctl/check/findings.h"
#include "common/settings/syntax.h"
#include "admin/assentctl/output/output.h"

namespace assent::ctl {

// The options --conf and --assent-conf.
struct ConfOptions {
    std::string corosync = kCorosyncConfPath;
    std::string assent = "/etc/assent/assent.conf";

    void declare(Arguments& arguments) {
        arguments.add_text("--conf FILE", corosync, "the path of this host's corosync.conf");
        arguments.add_text("--assent-conf FILE", assent, "the path of this host's assent.conf");
    }
};

// Collects the facts that are available on this host without assentd. `corosync_conf` and
// `assent_conf` are file paths. Calls to corosync have no timeout of their own, so corosync is
// reported as not checked if it has not responded by `deadline`.
Facts collect_host_facts(const std::string& corosync_conf, const std::string& assent_conf,
                         TimePoint deadline);

// Returns the facts to use when assentd runs on another host. The local corosync is unrelated to
// that assentd, so the result only records that corosync was not checked.
Facts make_remote_host_facts(const std::string& host);

// Adds the status that assentd reports to `facts`, and formats the findings. The exit code is 1 if
// any finding is more severe than advice.
Output run_check(admin::Session session, Facts facts);

}  // namespace assent::ctl
