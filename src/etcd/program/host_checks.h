// Checks of whether a host or a user's processes still run. The functions block and are
// thread-safe. Those that take `interrupt` return early once it has been signalled.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/event_fd.h"
#include "common/base/failure.h"
#include "etcd/program/endpoint.h"

namespace assent::etcd {

// Returns true if no endpoint answers any of several connection attempts within half a second. A
// refused connection is an answer, because the kernel is running. After a local error, which says
// nothing about the host, the result is false.
bool is_host_silent(const std::vector<Endpoint>& endpoints, const EventFd& interrupt);

// Runs a program in a new session and returns the last MiB of its standard output and error. After
// the timeout, its process group is killed. If it fails, the error includes the end of the output,
// in which each of `secrets` is replaced.
Result<std::string> run_program(const std::vector<std::string>& arguments, std::string_view input,
                                const std::vector<std::string>& secrets, int64_t timeout_us,
                                const EventFd& interrupt);

// Returns the times, in microseconds since 1970, at which `target` was successfully switched off or
// restarted, according to the XML output of `stonith_admin --history`.
Result<std::set<int64_t>> parse_fencing_history(std::string_view xml, std::string_view target);

// Returns whether any process of the Unix user is running, or nullopt if processes may be hidden.
std::optional<bool> has_process(uid_t uid, const std::string& proc_directory = "/proc");

}  // namespace assent::etcd
