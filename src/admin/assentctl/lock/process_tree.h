// Finds, signals and reaps the descendants of this process. Used by assentctl and by lock-guard.
#pragma once

#include <sys/types.h>

#include <map>
#include <optional>
#include <set>
#include <string>

namespace assent::ctl {

struct ProcessInfo {
    pid_t parent = 0;
    pid_t group = 0;
};

// Returns the contents of /proc/PID/NAME, or an empty string if the file cannot be read.
std::string read_proc_file(pid_t pid, const char* name);
// Returns nothing if the process does not exist or is hidden.
std::optional<ProcessInfo> read_process_info(pid_t pid);

// Returns the descendants of this process, except the `excluded` processes and their descendants.
std::map<pid_t, ProcessInfo> find_descendants(const std::set<pid_t>& excluded = {});
// Sends `signal` to the processes that find_descendants() returns. Returns false if there are none.
bool signal_descendants(int signal, const std::set<pid_t>& excluded = {});

// Reaps the children that have exited, and stores the wait status of `watched_pid` if it is among
// them. Returns true if a child is still running.
bool reap_children(pid_t watched_pid, std::optional<int>& status);
// Sends SIGKILL repeatedly until no descendants remain, because a process can fork while /proc is
// being scanned.
void kill_descendants(pid_t watched_pid, std::optional<int>& status,
                      const std::set<pid_t>& excluded = {});

// Converts a wait status into the exit code that a shell would report.
int wait_status_to_exit_code(int status);

}  // namespace assent::ctl
