#include "machine/runtime/backup_loader.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/mman.h>

#include <cerrno>
#include <cstring>

#include "common/base/process.h"
#include "machine/runtime/checkpoint_file.h"
#include "machine/runtime/fatal_error.h"

namespace assent::machine {

namespace {

// Returns a file with the checkpoint that a backup or a snapshot contains. assentctl extracts it,
// because only that program knows the formats of those files.
Fd extract_checkpoint(const std::string& path, const std::string& group) {
    Fd output(::memfd_create("assent-backup", MFD_CLOEXEC));
    std::vector<std::string> command{"assentctl", "machine", "dump", "--raw", "--", path};
    if (!group.empty()) command.insert(command.begin() + 1, {"-g", group});
    const Result<pid_t> child =
        output ? spawn(command, {.output = output.get()}) : Error{std::strerror(errno)};
    if (!child)
        throw FatalError(fmt::format("cannot read {}: {}. Check that assentctl is in PATH", path,
                                     child.error()));
    if (!wait_for_success(child))
        throw FatalError(fmt::format("assentctl cannot read {}; see its message above", path));
    return output;
}

}  // namespace

void load_backup(const std::string& path, const std::string& group, StateMachine& machine) {
    const Fd file(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
    if (!file) throw FatalError(fmt::format("cannot open {}: {}", path, std::strerror(errno)));
    std::optional<MappedCheckpoint> checkpoint(std::in_place, file.get());
    if (!checkpoint->integrity()) checkpoint.emplace(extract_checkpoint(path, group).get());
    if (!checkpoint->integrity())
        throw FatalError(
            fmt::format("the state in {} is unusable: {}", path, checkpoint->integrity().error()));
    machine.load(checkpoint->body(), checkpoint->header().index());
}

}  // namespace assent::machine
