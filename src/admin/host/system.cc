#include "admin/host/system.h"

#include <fmt/chrono.h>
#include <fmt/format.h>
#include <ifaddrs.h>
#include <net/if.h>
#include <poll.h>
#include <sys/stat.h>

#include <algorithm>
#include <condition_variable>
#include <cstring>
#include <filesystem>
#include <thread>

#include "common/base/address_lookup.h"
#include "common/base/directory.h"
#include "common/base/users.h"

namespace assent::admin {
namespace {

[[noreturn]] void fail_on_path(const char* action, const std::string& path) {
    fail(fmt::format("cannot {} {}: {}", action, path, std::strerror(errno)));
}

void sync_parent(const std::filesystem::path& path) {
    if (!sync_directory(path.parent_path())) fail_on_path("sync", path.parent_path());
}

void create_public_directories(const std::filesystem::path& path) {
    if (::access(path.c_str(), F_OK) == 0) return;
    create_public_directories(path.parent_path());
    if (::mkdir(path.c_str(), 0755) != 0 || ::chmod(path.c_str(), 0755) != 0)
        fail_on_path("create", path);
    sync_parent(path);
}

void replace_file(const std::string& path, std::string_view contents, uid_t user, gid_t group,
                  mode_t mode) {
    // The suffix keeps the remains of an interrupted write out of collect_host_files().
    const std::string temporary = path + kReplacedSuffix + "next";
    ::unlink(temporary.c_str());
    const Fd file(::open(temporary.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600));
    if (!file) fail_on_path("create", temporary);
    while (!contents.empty()) {
        const ssize_t size = ::write(file.get(), contents.data(), contents.size());
        if (size < 0) fail_on_path("write", temporary);
        contents.remove_prefix(size_t(size));
    }
    if (::fchmod(file.get(), mode & 0777) != 0 || ::fchown(file.get(), user, group) != 0 ||
        ::fsync(file.get()) != 0 || ::rename(temporary.c_str(), path.c_str()) != 0)
        fail_on_path("write", path);
    sync_parent(path);
}

net::Address to_address(const sockaddr* address) {
    sockaddr_storage storage{};
    std::memcpy(&storage, address,
                address->sa_family == AF_INET ? sizeof(sockaddr_in) : sizeof(sockaddr_in6));
    return net::Address(storage);
}

}  // namespace

bool wait_for_descriptor(int fd, short events, TimePoint deadline) {
    for (;;) {
        const auto remaining =
            std::chrono::ceil<std::chrono::milliseconds>(deadline - Clock::now());
        if (remaining.count() <= 0) return false;
        pollfd descriptor{fd, events, 0};
        if (::poll(&descriptor, 1, int(remaining.count())) > 0) return true;
    }
}

void fail(const std::string& message, ExitCode code) { throw Failure(message, int(code)); }

void require_success(const Result<void>& result) {
    if (!result) fail(result.error());
}

std::jthread repeat_in_background(Seconds interval, std::function<void()> work) {
    return std::jthread([interval, work = std::move(work)](const std::stop_token& stop) {
        std::mutex mutex;
        std::unique_lock lock(mutex);
        std::condition_variable_any timer;
        while (!timer.wait_for(lock, stop, interval, [&] { return stop.stop_requested(); })) work();
    });
}

void print_progress(const std::string& text) { std::fprintf(stderr, "%s\n", text.c_str()); }

void wait_until(const std::string& goal, Seconds timeout,
                const std::function<std::string()>& find_obstacle) {
    const TimePoint deadline = deadline_after(timeout);
    TimePoint next_report = deadline_after(Seconds(2));
    for (std::string obstacle; !(obstacle = find_obstacle()).empty();) {
        if (Clock::now() >= deadline)
            fail(fmt::format("waited {:g} seconds for {}: {}. Remove the cause, and repeat the "
                             "command to continue",
                             timeout.count(), goal, obstacle),
                 ExitCode::timed_out);
        if (Clock::now() >= next_report) {
            print_progress(fmt::format("Waiting for {}: {}", goal, obstacle));
            next_report = deadline_after(Seconds(5));
        }
        std::this_thread::sleep_for(std::chrono::milliseconds(100));
    }
}

void write_file(const HostFile& file) {
    const auto user = look_up_id(file.owner);
    const auto group = look_up_id("@" + file.group);
    if (!user || !group)
        fail(fmt::format("cannot write {}: its owner {}:{} is unknown on this host", file.path,
                         file.owner, file.group));
    create_public_directories(std::filesystem::path(file.path).parent_path());
    replace_file(file.path, file.contents, *user, *group, file.mode);
}

void rewrite_file(const std::string& path, const std::string& contents) {
    struct stat status {};
    if (::stat(path.c_str(), &status) != 0) fail_on_path("read", path);
    replace_file(path, contents, status.st_uid, status.st_gid, status.st_mode);
}

void set_aside(const std::string& path, bool keeps_original) {
    const std::string dated = fmt::format("{}{}{:%Y%m%dT%H%M%SZ}", path, kReplacedSuffix,
                                          fmt::gmtime(std::time(nullptr)));
    std::string target = dated;
    for (int number = 2; ::access(target.c_str(), F_OK) == 0; ++number)
        target = fmt::format("{}-{}", dated, number);
    if ((keeps_original ? ::link : ::rename)(path.c_str(), target.c_str()) != 0)
        fail_on_path("rename", path);
    sync_parent(path);
    print_progress(fmt::format("Kept the previous {} as {}", path, target));
}

std::vector<net::Address> resolve_host(const std::string& host, uint16_t port) {
    std::vector<net::Address> addresses;
    for (const SocketAddress& found : look_up_addresses(host, std::to_string(port)).addresses)
        addresses.push_back(to_address(found.get()).with_port(port));
    return addresses;
}

bool is_routable_ip(const std::string& ip) {
    return !ip.starts_with("127.") && ip != "::1" && !ip.starts_with("fe80:");
}

std::vector<net::Address> list_local_addresses() {
    ifaddrs* found = nullptr;
    if (::getifaddrs(&found) != 0) fail_on_path("list", "the network interfaces");
    std::vector<net::Address> addresses;
    for (const ifaddrs* entry = found; entry; entry = entry->ifa_next) {
        const int family = entry->ifa_addr ? entry->ifa_addr->sa_family : AF_UNSPEC;
        if (family != AF_INET && family != AF_INET6) continue;
        const net::Address address = to_address(entry->ifa_addr);
        if (is_routable_ip(address.ip())) addresses.push_back(address);
    }
    ::freeifaddrs(found);
    return addresses;
}

bool is_local_host(const std::string& host) {
    const std::vector<net::Address> local = list_local_addresses();
    return std::ranges::any_of(resolve_host(host, 0), [&local](const net::Address& address) {
        return std::ranges::contains(local, address);
    });
}

std::string read_host_name() {
    char name[256] = {};
    ::gethostname(name, sizeof name - 1);
    return name;
}

}  // namespace assent::admin
