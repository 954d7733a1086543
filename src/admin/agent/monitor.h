// Evaluates the rules periodically, so that an unattended host is checked too.
#pragma once

#include <mutex>
#include <set>

#include "admin/check/check.h"

namespace assent::agent {

class Monitor {
  public:
    // Checks the host every two seconds. Publishes the check in settings::kCheckPath, from which
    // assentd passes it to its clients and peers, and the findings in cmap. Call it only once.
    [[noreturn]] void run();
    // Returns the CorosyncInfo::dead_links of the last check. It is thread-safe.
    decltype(CorosyncInfo::dead_links) get_dead_links();

  private:
    void publish_findings();

    check::HostChecker checker_;
    // The IDs of the findings in the previous check.
    std::set<std::string> finding_ids_;
    std::mutex mutex_;
    decltype(CorosyncInfo::dead_links) dead_links_;
};

}  // namespace assent::agent
