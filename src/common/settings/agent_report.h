// The reports that assent-agent publishes for the other programs on its host.
#pragma once

#include <sys/stat.h>

#include <csignal>

#include "common/base/clock.h"
#include "common/settings/document.h"

namespace assent::settings {

// The file in which the agent publishes its pb::HostCheck.
inline constexpr char kCheckPath[] = "/run/assent-agent/check";

// Reads kInspectionPath or kCheckPath. Returns nothing unless the agent is running and has written
// the file recently. The file is in memory, so reading it does not block.
template <typename Report> std::optional<Report> read_agent_report(const char* path) {
    constexpr int64_t kMaxAgeSeconds = 60;
    Report report;
    struct stat status {};
    if (::stat(path, &status) != 0 ||
        std::abs(wall_now_ms() / 1000 - status.st_mtime) > kMaxAgeSeconds)
        return std::nullopt;
    const Result<bool> read = read_sealed_file(path, report);
    if (!read || !*read || (::kill(pid_t(report.agent_pid()), 0) != 0 && errno == ESRCH))
        return std::nullopt;
    return report;
}

}  // namespace assent::settings
