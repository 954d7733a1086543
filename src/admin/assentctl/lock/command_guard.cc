#include "admin/assentctl/lock/command_guard.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>

#include <algorithm>
#include <csignal>
#include <cstring>
#include <filesystem>

#include "admin/assentctl/lock/process_tree.h"
#include "common/base/argv.h"
#include "common/base/clock.h"
#include "common/base/failure.h"
#include "common/base/hex.h"
#include "common/base/process.h"

namespace assent::ctl {
namespace {

std::string claim_tag(const std::string& group, const std::string& claim) {
    return format_hex(std::hash<std::string>()(group + '\0' + claim));
}

// Returns the path of lock-guard. Throws Failure if the program is not found.
std::string find_guard_program(const std::filesystem::path& configured) {
    if (std::string path = find_helper_program(kGuardProgram, configured); !path.empty())
        return path;
    throw Failure(
        fmt::format("cannot run the command: {} is missing or not executable. Reinstall assent",
                    (configured / kGuardProgram).string()));
}

// Creates the setup file that is described in guard_protocol.h. On failure, returns an invalid
// descriptor and sets errno.
Fd write_guard_setup(const CommandGuard::Options& options, const std::string& assentctl) {
    std::vector<std::string> arguments{std::to_string(options.grace_us), options.claim,
                                       std::to_string(1 + options.release_arguments.size()),
                                       assentctl};
    arguments.insert(arguments.end(), options.release_arguments.begin(),
                     options.release_arguments.end());
    arguments.insert(arguments.end(), options.command.begin(), options.command.end());
    std::string bytes;
    for (const std::string& argument : arguments) bytes += argument + '\0';
    Fd file(::memfd_create("setup", MFD_CLOEXEC));
    return file && ::write(file.get(), bytes.data(), bytes.size()) == ssize_t(bytes.size())
               ? std::move(file)
               : Fd();
}

}  // namespace

// This checks the ancestor processes rather than an environment variable. sudo would clear the
// variable, and at(1) would pass it on to jobs that run outside the lock.
bool is_inside_lock(const std::string& group, const std::string& claim) {
    const std::string guard_arguments =
        std::string(kGuardProgram) + '\0' + claim_tag(group, claim) + '\0';
    for (pid_t pid = ::getppid(); pid > 0;
         pid = read_process_info(pid).value_or(ProcessInfo()).parent) {
        if (read_proc_file(pid, "cmdline").starts_with(guard_arguments)) return true;
    }
    return false;
}

CommandGuard::CommandGuard(const Options& options) : grace_us_(options.grace_us) {
    std::error_code ignored;
    if (std::filesystem::read_symlink("/proc/self", ignored) != std::to_string(::getpid()))
        throw Failure(
            "cannot run the command: this process is not visible in /proc, which is required to "
            "stop the command in time. Mount /proc");
    const std::filesystem::path assentctl =
        std::filesystem::read_symlink("/proc/self/exe", ignored);
    const std::string program = find_guard_program(options.directory);
    std::signal(SIGCHLD, SIG_DFL);
    if (reap_children(0, status_)) {
        for (const auto& [pid, info] : find_descendants()) inherited_children_.insert(pid);
    }
    const Fd setup = write_guard_setup(options, assentctl);
    int sockets[2];
    if (!setup || ::socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, sockets) != 0 ||
        (pid_ = ::fork()) < 0)
        throw Failure(fmt::format("cannot start {}: {}", program, std::strerror(errno)));
    if (pid_ == 0) {
        for (const int fd : {sockets[1], setup.get()}) ::fcntl(fd, F_SETFD, 0);
        const std::vector<std::string> arguments{kGuardProgram,
                                                 claim_tag(options.group, options.claim),
                                                 std::to_string(sockets[1]),
                                                 std::to_string(setup.get())};
        ::execv(program.c_str(), make_argv(arguments).data());
        std::perror(program.c_str());
        ::_exit(126);
    }
    ::prctl(PR_SET_CHILD_SUBREAPER, 1);
    socket_ = Fd(sockets[0]);
    ::close(sockets[1]);
    if (GuardReport ready; ::recv(socket_.get(), &ready, 1, 0) != 1)
        throw Failure(fmt::format("cannot run the command: {} exited during startup", program));
}

void CommandGuard::forward_signal(int signal) const {
    const GuardRequest request{{}, signal};
    (void)::send(socket_.get(), &request, sizeof request, MSG_NOSIGNAL | MSG_DONTWAIT);
}

void CommandGuard::send_permit(const GuardPermit& permit) {
    if (std::exchange(permit_, permit).good_until_us == permit.good_until_us) return;
    const GuardRequest request{permit_};
    (void)::send(socket_.get(), &request, sizeof request, MSG_NOSIGNAL | MSG_DONTWAIT);
}

int64_t CommandGuard::revoke() {
    send_permit({permit_.number, permit_.secret,
                 std::min(permit_.good_until_us, boot_now_us() + grace_us_)});
    return permit_.good_until_us;
}

bool CommandGuard::poll() {
    reap_children(pid_, status_);
    for (GuardReport report;;) {
        const ssize_t length = ::recv(socket_.get(), &report, 1, MSG_DONTWAIT);
        if (length == 1) reports_.insert(report);
        // If the guard exited without reading a request, the socket returns ECONNRESET once before
        // it delivers the remaining reports.
        if (length == 0 || (length < 0 && errno != ECONNRESET)) return status_.has_value();
    }
}

CommandGuard::Outcome CommandGuard::finish() {
    const bool missed_deadline = !poll();
    const bool guard_died = !missed_deadline && !WIFEXITED(*status_);
    if (missed_deadline || guard_died) kill_descendants(pid_, status_, inherited_children_);
    if (guard_died) return {ExitReason::guard_died, wait_status_to_exit_code(*status_)};
    if (missed_deadline || reports_.contains(GuardReport::killing)) return {ExitReason::killed, 0};
    if (reports_.contains(GuardReport::terminating)) return {ExitReason::terminated, 0};
    if (reports_.contains(GuardReport::unsupervised)) return {ExitReason::unsupervised, 0};
    return {ExitReason::completed, wait_status_to_exit_code(*status_)};
}

}  // namespace assent::ctl
