// Reads CPU times with getrusage(2) and from /proc/PID/stat; see proc(5).
#include "cpu.h"

#include <fmt/format.h>
#include <sys/resource.h>
#include <unistd.h>

#include <cstdint>
#include <fstream>
#include <sstream>

namespace assent::bench {

Result<ProcessCpu> parse_stat(const std::string& line, long ticks_per_second) {
    // The line starts with "PID (NAME) STATE". The name may contain spaces and parentheses, so it
    // ends at the last closing parenthesis.
    size_t name_start = line.find('(');
    size_t name_end = line.rfind(')');
    if (name_start == std::string::npos || name_end == std::string::npos || name_end < name_start)
        return Error{"cannot parse /proc/PID/stat: the process name is missing"};
    ProcessCpu process;
    process.name = line.substr(name_start + 1, name_end - name_start - 1);
    std::istringstream head(line.substr(0, name_start)), rest(line.substr(name_end + 1));
    head >> process.pid;
    std::string skipped;
    for (int field = 3; field < 14; field++) rest >> skipped;
    uint64_t user = 0, system = 0;
    rest >> user >> system;
    if (!head || !rest)
        return Error{"cannot parse /proc/PID/stat: a numeric field is missing or invalid"};
    process.seconds = static_cast<double>(user + system) / static_cast<double>(ticks_per_second);
    return process;
}

Result<ProcessCpu> read_process_cpu(pid_t pid) {
    std::ifstream file(fmt::format("/proc/{}/stat", pid));
    std::string line;
    if (!std::getline(file, line)) return Error{fmt::format("process {} does not exist", pid)};
    return parse_stat(line, ::sysconf(_SC_CLK_TCK));
}

double own_cpu_seconds() {
    rusage usage{};
    ::getrusage(RUSAGE_SELF, &usage);
    auto seconds = [](const timeval& t) {
        return static_cast<double>(t.tv_sec) + static_cast<double>(t.tv_usec) * 1e-6;
    };
    return seconds(usage.ru_utime) + seconds(usage.ru_stime);
}

}  // namespace assent::bench
