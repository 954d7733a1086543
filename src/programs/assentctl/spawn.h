// Starts other programs.
#pragma once

#include <fcntl.h>
#include <spawn.h>
#include <sys/wait.h>
#include <unistd.h>

#include <filesystem>

#include "base/argv.h"

namespace assent::ctl {

// Returns the path of one of assentctl's helper programs, or an empty string if it is not found.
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

// Starts `command` with the given descriptors as standard output, error and input, where -1 stands
// for empty input. Returns its process ID, or 0 if it could not be started.
inline pid_t spawn(const std::vector<std::string>& command, int out, int err, int in = -1) {
    const std::vector<char*> argv = make_argv(command);
    posix_spawn_file_actions_t actions;
    ::posix_spawn_file_actions_init(&actions);
    ::posix_spawn_file_actions_addopen(&actions, STDIN_FILENO, "/dev/null", O_RDONLY, 0);
    if (in >= 0) ::posix_spawn_file_actions_adddup2(&actions, in, STDIN_FILENO);
    ::posix_spawn_file_actions_adddup2(&actions, out, STDOUT_FILENO);
    ::posix_spawn_file_actions_adddup2(&actions, err, STDERR_FILENO);
    pid_t pid = 0;
    const int error = ::posix_spawnp(&pid, argv[0], &actions, nullptr, argv.data(), environ);
    ::posix_spawn_file_actions_destroy(&actions);
    return error ? 0 : pid;
}

// Waits for the process and returns its exit code, or -1 if it was killed or never started.
inline int wait_for_exit(pid_t pid) {
    int status = 0;
    return pid && ::waitpid(pid, &status, 0) == pid && WIFEXITED(status) ? WEXITSTATUS(status) : -1;
}

}  // namespace assent::ctl
