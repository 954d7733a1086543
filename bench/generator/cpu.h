// Reads the CPU time of this process, and of other processes from /proc.
#pragma once

#include <sys/types.h>

#include <string>
#include <vector>

#include "common/base/failure.h"

namespace assent::bench {

struct ProcessCpu {
    pid_t pid = 0;
    std::string name;
    // The user and system time of all threads since the process started. The resolution is one
    // clock tick, usually 10 ms.
    double seconds = 0;
};

// Parses the contents of /proc/PID/stat. Returns an error if `line` is malformed.
Result<ProcessCpu> parse_stat(const std::string& line, long ticks_per_second);
// Returns the CPU time of a process, or an error if the process does not exist.
Result<ProcessCpu> read_process_cpu(pid_t pid);

// Returns the user and system time of this process in seconds.
double own_cpu_seconds();

}  // namespace assent::bench
