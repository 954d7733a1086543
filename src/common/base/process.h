// Starts other programs. The functions are thread-safe.
#pragma once

#include <fcntl.h>
#include <fmt/format.h>
#include <fmt/ranges.h>
#include <poll.h>
#include <spawn.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <csignal>
#include <cstring>
#include <filesystem>

#include "common/base/argv.h"
#include "common/base/failure.h"
#include "common/base/fd.h"

namespace assent {

// Returns the path of one of assent's helper programs, or an empty string if it is not found.
// Searches the build tree, a relocated installation and the `configured` directory, in that order.
inline std::string find_helper_program(const char* name, const std::filesystem::path& configured) {
    std::error_code ignored_error;
    const std::filesystem::path own_directory =
        std::filesystem::read_symlink("/proc/self/exe", ignored_error).parent_path();
    for (const auto& directory :
         {own_directory, own_directory.parent_path() / "libexec/assent", configured}) {
        if (::access((directory / name).c_str(), X_OK) == 0) return directory / name;
    }
    return {};
}

struct SpawnOptions {
    // The child's standard streams. An input of -1 is empty.
    int input = -1;
    int output = STDOUT_FILENO;
    int error = STDERR_FILENO;
    // Starts the child in a new session, and closes its other descriptors.
    bool is_detached = false;
};

// Starts a program from PATH with no signal blocked, and returns its process ID.
inline Result<pid_t> spawn(const std::vector<std::string>& command, const SpawnOptions& options) {
    posix_spawn_file_actions_t actions;
    ::posix_spawn_file_actions_init(&actions);
    if (options.input < 0)
        ::posix_spawn_file_actions_addopen(&actions, STDIN_FILENO, "/dev/null", O_RDONLY, 0);
    else
        ::posix_spawn_file_actions_adddup2(&actions, options.input, STDIN_FILENO);
    ::posix_spawn_file_actions_adddup2(&actions, options.output, STDOUT_FILENO);
    ::posix_spawn_file_actions_adddup2(&actions, options.error, STDERR_FILENO);
    if (options.is_detached) ::posix_spawn_file_actions_addclosefrom_np(&actions, 3);
    posix_spawnattr_t attributes;
    ::posix_spawnattr_init(&attributes);
    sigset_t signals;
    ::sigemptyset(&signals);
    ::posix_spawnattr_setsigmask(&attributes, &signals);
    ::sigaddset(&signals, SIGPIPE);
    ::posix_spawnattr_setsigdefault(&attributes, &signals);
    ::posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF |
                                                (options.is_detached ? POSIX_SPAWN_SETSID : 0));
    // The child must not be able to mistake itself for the service.
    std::vector<char*> environment;
    for (char** entry = environ; *entry; ++entry) {
        if (!std::string_view(*entry).starts_with("NOTIFY_SOCKET=")) environment.push_back(*entry);
    }
    environment.push_back(nullptr);
    const std::vector<char*> argv = make_argv(command);
    pid_t pid = 0;
    const int error =
        ::posix_spawnp(&pid, argv[0], &actions, &attributes, argv.data(), environment.data());
    ::posix_spawnattr_destroy(&attributes);
    ::posix_spawn_file_actions_destroy(&actions);
    if (error) return Error{fmt::format("cannot start {}: {}", command[0], std::strerror(error))};
    return pid;
}

// Waits for the result of spawn(), and returns whether the program has exited with code 0.
inline bool wait_for_success(const Result<pid_t>& child) {
    int status = 0;
    while (child && ::waitpid(*child, &status, 0) < 0 && errno == EINTR) continue;
    return child && status == 0;
}

struct CaptureOptions {
    std::chrono::duration<double> timeout;
    // The child's standard input, or -1 for none.
    int input = -1;
    // A descriptor that ends the wait like the timeout when it becomes readable, or -1.
    int interrupt = -1;
    // Only this many bytes at the end of the output are kept.
    size_t max_output_bytes = 1u << 20;
};

struct CapturedProgram {
    // The status of waitpid(2), or nullopt if the program was killed at the timeout.
    std::optional<int> status;
    // The standard output and standard error.
    std::string output;
};

// Runs a program in a new session, which is killed at the timeout. Returns an error only if the
// program cannot be started.
inline Result<CapturedProgram> capture_program(const std::vector<std::string>& command,
                                               const CaptureOptions& options) {
    using Milliseconds = std::chrono::duration<double, std::milli>;
    int ends[2];
    if (::pipe2(ends, O_CLOEXEC) != 0)
        return Error{fmt::format("cannot start {}: {}", command[0], std::strerror(errno))};
    Fd pipe(ends[0]);
    const Result<pid_t> child = spawn(command, {options.input, ends[1], ends[1], true});
    ::close(ends[1]);
    if (!child) return Error{child.error()};
    CapturedProgram result;
    const auto wait = [&](Milliseconds timeout) -> std::optional<int> {
        const auto deadline = std::chrono::steady_clock::now() + timeout;
        for (; timeout.count() > 0; timeout = deadline - std::chrono::steady_clock::now()) {
            if (int status = 0; !pipe && ::waitpid(*child, &status, WNOHANG) == *child)
                return status;
            pollfd descriptors[] = {{options.interrupt, POLLIN, 0}, {pipe.get(), POLLIN, 0}};
            ::poll(descriptors, 2, pipe ? int(timeout.count()) + 1 : 5);
            if (descriptors[0].revents) break;
            if (!descriptors[1].revents) continue;
            char buffer[1 << 16];
            const ssize_t size = ::read(pipe.get(), buffer, sizeof buffer);
            if (size <= 0) pipe.reset();
            std::string& output = result.output.append(buffer, size_t(std::max<ssize_t>(size, 0)));
            output.erase(0, output.size() - std::min(output.size(), options.max_output_bytes));
        }
        return std::nullopt;
    };
    if ((result.status = wait(options.timeout))) return result;
    ::kill(-*child, SIGKILL);
    pipe.reset();
    // The wait is limited because a process in uninterruptible sleep cannot be killed.
    wait(std::chrono::seconds(1));
    return result;
}

// Returns the output of a program. Returns an error of one line, which includes that output, if the
// program fails or exceeds the timeout.
inline Result<std::string> run_program(const std::vector<std::string>& command,
                                       std::chrono::duration<double> timeout) {
    Result<CapturedProgram> program = capture_program(command, {timeout});
    if (!program) return Error{program.error()};
    std::string& output = program->output;
    if (program->status == 0) return std::move(output);
    if (!program->status)
        output = fmt::format("it did not finish within {:g} seconds", timeout.count());
    output.erase(output.find_last_not_of(".\n") + 1);
    std::ranges::replace(output, '\n', ' ');
    return Error{fmt::format("'{}' failed: {}", fmt::join(command, " "), output)};
}

}  // namespace assent
