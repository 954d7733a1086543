// The operations on this host that the administrative commands share. All functions block, are
// thread-safe, and throw Failure on error.
#pragma once

#include <functional>
#include <string>
#include <thread>
#include <vector>

#include "admin/host/deadline.h"
#include "admin/host/host_files.h"
#include "common/base/exit_code.h"
#include "common/base/failure.h"
#include "common/base/process.h"
#include "common/net/address.h"

namespace assent::admin {

// Waits for the poll(2) `events` on `fd`. Returns false if the deadline passes first.
bool wait_for_descriptor(int fd, short events, TimePoint deadline);

[[noreturn]] void fail(const std::string& message, ExitCode code = ExitCode::error);

// Fails with the error of `result`, if it has one.
void require_success(const Result<void>& result);

// Calls `work` after each `interval` until the returned thread is destroyed. Does not block.
std::jthread repeat_in_background(Seconds interval, std::function<void()> work);

// Prints one line to standard error.
void print_progress(const std::string& text);

// Polls `find_obstacle` until it returns an empty string. Prints the obstacle after two seconds and
// then every five. `goal` completes the phrase "waiting for".
void wait_until(const std::string& goal, Seconds timeout,
                const std::function<std::string()>& find_obstacle);

// Replaces a file atomically and durably, and creates missing directories.
void write_file(const HostFile& file);
// Replaces the contents of an existing file in the same way, and keeps its owner and mode.
void rewrite_file(const std::string& path, const std::string& contents);
// Durably renames a file or directory to an unused name with kReplacedSuffix, and reports that
// name. If `keeps_original` is set, the file gets that name in addition.
void set_aside(const std::string& path, bool keeps_original = false);

// Returns the addresses of a host name or numeric address, or none if the name is unknown.
std::vector<net::Address> resolve_host(const std::string& host, uint16_t port);
// Returns whether a numeric address is neither a loopback address nor a link-local one.
bool is_routable_ip(const std::string& ip);
// Returns the addresses of this host's interfaces, except for loopback and link-local ones.
std::vector<net::Address> list_local_addresses();
bool is_local_host(const std::string& host);
// Returns this host's name, which may include its domain.
std::string read_host_name();

}  // namespace assent::admin
