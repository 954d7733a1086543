#include "etcd/program/host_checks.h"

#include <dirent.h>
#include <fmt/format.h>
#include <poll.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/wait.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <cstring>
#include <ctime>
#include <memory>
#include <pugixml.hpp>

#include "common/base/clock.h"
#include "common/base/files.h"
#include "common/base/process.h"

namespace assent::etcd {
namespace {

constexpr int kProbeCount = 4;
constexpr int64_t kProbeIntervalUs = 100'000;
constexpr size_t kMaxProcFileBytes = 1 << 20;
constexpr size_t kQuotedOutputBytes = 300;

bool is_unreachable(int error) { return error == EHOSTUNREACH || error == ENETUNREACH; }

int milliseconds_until(int64_t deadline_us) {
    return int(std::max<int64_t>(deadline_us - raw_now_us() + 999, 0) / 1000);
}

// Returns true if nothing but routing errors arrives for one interval. The first descriptor is the
// interrupt, and the others are connection attempts.
bool stays_silent(std::vector<pollfd>& descriptors) {
    const int64_t end_us = raw_now_us() + kProbeIntervalUs;
    while (const int count =
               ::poll(descriptors.data(), descriptors.size(), milliseconds_until(end_us))) {
        if (count < 0 || descriptors[0].revents) return false;
        for (pollfd& probe : descriptors) {
            if (!probe.revents) continue;
            int error = 0;
            socklen_t size = sizeof error;
            ::getsockopt(probe.fd, SOL_SOCKET, SO_ERROR, &error, &size);
            if (!is_unreachable(error)) return false;
            probe.fd = -1;
        }
    }
    return true;
}

std::string quote_output(std::string output, const std::vector<std::string>& secrets) {
    for (const std::string& secret : secrets) {
        std::string redacted;
        size_t start = 0;
        for (size_t at; !secret.empty() && (at = output.find(secret, start)) != output.npos;
             start = at + secret.size())
            redacted.append(output, start, at - start).append("...");
        output = redacted.append(output, start);
    }
    output.erase(output.find_last_not_of(" \t\r\n") + 1);
    if (output.empty()) return "it printed nothing";
    return output.substr(output.size() - std::min(output.size(), kQuotedOutputBytes));
}

// Parses a time such as "2024-01-31 12:00:00.123456 +01:00". The fraction and the zone are
// optional, and the default is local time.
std::optional<int64_t> parse_pacemaker_time(const char* text) {
    std::tm fields{};
    const char* rest = ::strptime(text, "%Y-%m-%d", &fields);
    if (!rest || !*rest || !(rest = ::strptime(rest + 1, "%H:%M:%S", &fields))) return std::nullopt;
    int64_t fraction_us = 0;
    if (*rest == '.') {
        for (int64_t unit = 100'000; *++rest >= '0' && *rest <= '9'; unit /= 10)
            fraction_us += (*rest - '0') * unit;
    }
    if (!*rest) {
        fields.tm_isdst = -1;
        return int64_t(std::mktime(&fields)) * 1'000'000 + fraction_us;
    }
    std::tm zone{};
    if (!(rest = ::strptime(rest, " %z", &zone)) || *rest) return std::nullopt;
    return (int64_t(::timegm(&fields)) - zone.tm_gmtoff) * 1'000'000 + fraction_us;
}

// Returns nullopt if the text of /proc/PID/status is not understood.
std::optional<bool> is_running_as(const std::string& status, uid_t uid) {
    const size_t line = status.find("\nUid:");
    unsigned uids[4];
    if (line == status.npos || std::sscanf(status.c_str() + line, " Uid: %u %u %u %u", &uids[0],
                                           &uids[1], &uids[2], &uids[3]) != 4)
        return std::nullopt;
    // A process whose main thread has exited is shown as a zombie while its other threads run.
    const bool has_exited =
        status.find("\nState:\tZ") != status.npos && status.find("\nThreads:\t1\n") != status.npos;
    return !has_exited && std::ranges::count(uids, uid) > 0;
}

}  // namespace

bool is_host_silent(const std::vector<Endpoint>& endpoints, const EventFd& interrupt) {
    std::vector<Fd> sockets;
    std::vector<pollfd> descriptors = {{interrupt.fd(), POLLIN, 0}};
    for (int round = 0; round < kProbeCount; ++round) {
        for (const Endpoint& endpoint : endpoints) {
            Fd socket(::socket(endpoint.family(), SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
            if (!socket || ::connect(socket.get(), endpoint.data(), endpoint.size()) == 0)
                return false;
            if (is_unreachable(errno)) continue;
            if (errno != EINPROGRESS) return false;
            descriptors.push_back({socket.get(), POLLOUT, 0});
            sockets.push_back(std::move(socket));
        }
        if (!stays_silent(descriptors)) return false;
    }
    return stays_silent(descriptors);
}

Result<std::string> run_program(const std::vector<std::string>& arguments, std::string_view input,
                                const std::vector<std::string>& secrets, int64_t timeout_us,
                                const EventFd& interrupt) {
    const std::string& name = arguments[0];
    // Unlike a pipe, a file cannot block the writer if the program does not read its input.
    const Fd input_file(::memfd_create("input", MFD_CLOEXEC));
    if (!input_file ||
        ::pwrite(input_file.get(), input.data(), input.size(), 0) != ssize_t(input.size()))
        return Error{fmt::format("cannot start {}: {}", name, std::strerror(errno))};
    Result<CapturedProgram> program =
        capture_program(arguments,
                        {std::chrono::microseconds(timeout_us), input_file.get(), interrupt.fd()});
    if (!program) return Error{program.error()};
    auto& [status, output] = *program;
    if (!status)
        return Error{fmt::format("{} did not exit within {} s", name, double(timeout_us) / 1e6)};
    if (*status == 0) return std::move(output);
    return Error{fmt::format("{} {} {}: {}", name,
                             WIFEXITED(*status) ? "exited with status" : "was killed by signal",
                             WIFEXITED(*status) ? WEXITSTATUS(*status) : WTERMSIG(*status),
                             quote_output(std::move(output), secrets))};
}

Result<std::set<int64_t>> parse_fencing_history(std::string_view xml, std::string_view target) {
    pugi::xml_document document;
    if (const pugi::xml_parse_result result = document.load_buffer(xml.data(), xml.size()); !result)
        return Error{
            fmt::format("cannot parse the history of stonith_admin: {}", result.description())};
    std::set<int64_t> times;
    for (const pugi::xpath_node& match : document.select_nodes(
             "//fence_event[@status='success' and (@action='off' or @action='reboot')]")) {
        if (match.node().attribute("target").value() != target) continue;
        const char* completed = match.node().attribute("completed").value();
        const std::optional<int64_t> time_us = parse_pacemaker_time(completed);
        if (!time_us)
            return Error{fmt::format("cannot parse the time '{}' in the history of stonith_admin",
                                     completed)};
        times.insert(*time_us);
    }
    return times;
}

std::optional<bool> has_process(uid_t uid, const std::string& proc_directory) {
    // Check that kthreadd (PID 2) is visible. If it is not, a container or the hidepid mount option
    // may be hiding the user's processes as well.
    if (const auto stat = read_file(proc_directory + "/2/stat", kMaxProcFileBytes);
        !stat || !stat->value_or("").starts_with("2 (kthreadd) "))
        return std::nullopt;
    const auto close_directory = [](DIR* directory) { ::closedir(directory); };
    const std::unique_ptr<DIR, decltype(close_directory)> directory(::opendir(
                                                                        proc_directory.c_str()),
                                                                    close_directory);
    if (!directory) return std::nullopt;
    for (;;) {
        errno = 0;
        const dirent* entry = ::readdir(directory.get());
        if (!entry) return errno == 0 ? std::optional(false) : std::nullopt;
        if (entry->d_name[0] < '0' || entry->d_name[0] > '9') continue;
        const std::string path = proc_directory + "/" + entry->d_name;
        const auto status = read_file(path + "/status", kMaxProcFileBytes);
        // The process may have exited before or during the read.
        if (status ? !*status : ::access(path.c_str(), F_OK) != 0 && errno == ENOENT) continue;
        if (!status) return std::nullopt;
        if (const std::optional<bool> result = is_running_as(**status, uid); result != false)
            return result;
    }
}

}  // namespace assent::etcd
