#include "machine/backup_loader.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <spawn.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>

#include "machine/checkpoint_file.h"
#include "machine/fatal_error.h"

namespace assent::machine {

namespace {

// Returns a file with the checkpoint that a backup or a snapshot contains. assentctl extracts it,
// because only that program knows the formats of those files.
Fd extract_checkpoint(const std::string& path, const std::string& group) {
    Fd output(::memfd_create("assent-backup", MFD_CLOEXEC));
    std::vector<const char*> argv{"assentctl", "machine", "dump", "--raw"};
    if (!group.empty()) argv.insert(argv.begin() + 1, {"-g", group.c_str()});
    argv.insert(argv.end(), {"--", path.c_str(), nullptr});
    posix_spawn_file_actions_t actions;
    ::posix_spawn_file_actions_init(&actions);
    ::posix_spawn_file_actions_adddup2(&actions, output.get(), STDOUT_FILENO);
    pid_t pid = 0;
    const int error = output ? ::posix_spawnp(&pid, argv[0], &actions, nullptr,
                                              const_cast<char* const*>(argv.data()), environ)
                             : errno;
    ::posix_spawn_file_actions_destroy(&actions);
    if (error)
        throw FatalError(
            fmt::format("cannot run assentctl to read {}: {}. Check that it is in PATH", path,
                        std::strerror(error)));
    int status = 0;
    while (::waitpid(pid, &status, 0) < 0 && errno == EINTR) continue;
    if (status != 0)
        throw FatalError(fmt::format("assentctl cannot read {}; see its message above", path));
    return output;
}

}  // namespace

void load_backup(const std::string& path, const std::string& group, StateMachine& machine) {
    const Fd file(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
    if (!file) throw FatalError(fmt::format("cannot open {}: {}", path, std::strerror(errno)));
    std::optional<MappedCheckpoint> checkpoint(std::in_place, file.get());
    if (!checkpoint->damage().empty()) checkpoint.emplace(extract_checkpoint(path, group).get());
    if (!checkpoint->damage().empty())
        throw FatalError(
            fmt::format("the state in {} is unusable: {}", path, checkpoint->damage()));
    machine.load(checkpoint->body(), checkpoint->header().index());
}

}  // namespace assent::machine
