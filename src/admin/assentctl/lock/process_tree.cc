#include "admin/assentctl/lock/process_tree.h"

#include <poll.h>
#include <sys/wait.h>

#include <algorithm>
#include <csignal>
#include <cstdio>
#include <filesystem>
#include <vector>

#include "common/base/files.h"

namespace assent::ctl {

std::string read_proc_file(pid_t pid, const char* name) {
    const auto text = read_file("/proc/" + std::to_string(pid) + "/" + name, 16u << 20);
    return text ? text->value_or("") : "";
}

std::optional<ProcessInfo> read_process_info(pid_t pid) {
    // The format is "PID (NAME) STATE PARENT GROUP ...", and NAME can contain any character.
    const std::string stat = read_proc_file(pid, "stat");
    const size_t name_end = stat.rfind(')');
    ProcessInfo info;
    if (name_end == std::string::npos ||
        std::sscanf(&stat[name_end], ") %*c %d %d", &info.parent, &info.group) != 2)
        return {};
    return info;
}

std::map<pid_t, ProcessInfo> find_descendants(const std::set<pid_t>& excluded) {
    std::multimap<pid_t, std::pair<pid_t, ProcessInfo>> by_parent;
    std::error_code ignored;
    for (const auto& entry : std::filesystem::directory_iterator("/proc", ignored)) {
        const pid_t pid = std::atoi(entry.path().filename().c_str());
        if (!pid || excluded.contains(pid)) continue;
        if (const auto info = read_process_info(pid))
            by_parent.insert({info->parent, {pid, *info}});
    }
    std::map<pid_t, ProcessInfo> descendants;
    for (std::vector<pid_t> parents{::getpid()}; !parents.empty();) {
        const auto [first, last] = by_parent.equal_range(parents.back());
        parents.pop_back();
        for (auto child = first; child != last; ++child) {
            if (descendants.insert(child->second).second) parents.push_back(child->second.first);
        }
    }
    return descendants;
}

bool signal_descendants(int signal, const std::set<pid_t>& excluded) {
    const auto targets = find_descendants(excluded);
    for (const auto& [pid, info] : targets) ::kill(pid, signal);
    return !targets.empty();
}

bool reap_children(pid_t watched_pid, std::optional<int>& status) {
    for (int wait_status = 0;;) {
        const pid_t pid = ::waitpid(-1, &wait_status, WNOHANG);
        if (pid <= 0) return pid == 0;
        if (pid == watched_pid) status = wait_status;
    }
}

void kill_descendants(pid_t watched_pid, std::optional<int>& status,
                      const std::set<pid_t>& excluded) {
    for (int pause_ms = 1;
         reap_children(watched_pid, status) && signal_descendants(SIGKILL, excluded);) {
        ::poll(nullptr, 0, pause_ms);
        pause_ms = std::min(2 * pause_ms, 200);
    }
}

int wait_status_to_exit_code(int status) {
    return WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
}

}  // namespace assent::ctl
