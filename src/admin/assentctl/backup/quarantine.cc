#include "admin/assentctl/backup/quarantine.h"

#include <fcntl.h>
#include <fmt/format.h>

#include <cerrno>
#include <cstring>
#include <filesystem>

#include "admin/host/host_files.h"
#include "admin/plans/backup.h"
#include "client/libassent/addresses.h"
#include "common/base/directory.h"
#include "common/base/process.h"
#include "common/base/quarantine_files.h"
#include "consensus/ledger/offline_ledger.h"
#include "consensus/ledger/state_file.h"

namespace assent::ctl::backup {

namespace {

namespace fs = std::filesystem;

// A private directory next to the new file, which is removed with its contents.
class ScratchDirectory {
  public:
    explicit ScratchDirectory(const std::string& file) : path_(file + ".XXXXXX") {
        if (!::mkdtemp(path_.data()))
            throw Failure(fmt::format("cannot create {}: {}", path_, std::strerror(errno)));
    }
    ~ScratchDirectory() {
        std::error_code ignored_error;
        fs::remove_all(path_, ignored_error);
    }
    ScratchDirectory(const ScratchDirectory&) = delete;
    ScratchDirectory& operator=(const ScratchDirectory&) = delete;

    const std::string& path() const { return path_; }

  private:
    std::string path_;
};

bool has_ledger(const fs::path& directory) {
    return std::ranges::any_of(ledger::StateFile::kNames,
                               [&](const char* name) { return fs::exists(directory / name); });
}

// Prefers a whole ledger to a store alone. The part that was cut off a ledger is never usable.
fs::path find_newest_quarantine(const admin::Session& session) {
    if (!is_path(session.address))
        throw Failure("the files of another host are not accessible. Run the command on that node",
                      int(ExitCode::usage));
    std::vector<std::string> directories =
        admin::require_group_status(session, session.group, session.deadline()).quarantined;
    std::erase_if(directories, [](const fs::path& directory) {
        return directory.filename().string().starts_with(kCutDirectoryPrefix);
    });
    const auto newest = std::find_if(directories.rbegin(), directories.rend(), has_ledger);
    if (newest != directories.rend()) return *newest;
    if (!directories.empty()) return directories.back();
    throw Failure(fmt::format(
        "group {} has no quarantined ledger on this node. Run the command on the node on which "
        "'assentctl check' reports data-quarantined, or name a directory with --dir",
        session.group));
}

// Accepts a quarantine in a group's directory, and that directory itself, even after a join has
// renamed it.
std::string infer_group(const fs::path& directory) {
    const bool is_quarantine = directory.filename().string().starts_with(kQuarantinePrefix);
    const std::string name = (is_quarantine ? directory.parent_path() : directory).filename();
    return name.substr(0, name.find(admin::kReplacedSuffix));
}

// Writes the state of the quarantined history to `file`.
void export_state(const fs::path& directory, const std::string& group,
                  const ScratchDirectory& scratch, const std::string& file,
                  const std::string& libexec_directory) {
    if (fs::exists(directory.string() + kRescuedStoreFile)) {
        fs::copy_file(directory.string() + kRescuedStoreFile, file);
        fs::permissions(file, fs::perms::owner_read | fs::perms::owner_write);
        return;
    }
    if (directory.filename().string().starts_with(kCutDirectoryPrefix)) {
        throw Failure(
            fmt::format("{} contains only records that were cut off a ledger, and no state to "
                        "save. Remove it when the group is healthy",
                        directory.string()));
    }
    if (!fs::exists(directory.string() + kBuiltInStoreDirectory)) {
        throw Failure(fmt::format(
            "{} does not contain the application's state. assentd saves it when the application "
            "attaches, so start the application on this node and check assentd's log. An "
            "application that cannot save snapshots keeps that state in its own files",
            directory.string()));
    }
    if (fs::exists(directory.string() + kBuiltInStoreDirectory + kSubscriberStoreFile)) {
        throw Failure(
            fmt::format("a group of subscribers has no state to save. To read its "
                        "messages, run 'assentctl -o json debug ledger dump --dir {}'",
                        directory.string()));
    }
    const std::string program = find_helper_program("export-store", libexec_directory);
    if (program.empty())
        throw Failure("the program export-store is missing or not executable. Reinstall assent");
    if (!wait_for_success(
            spawn({program, directory, scratch.path(), group, file}, {.output = STDERR_FILENO})))
        throw Failure("nothing was saved, because the quarantined store could not be exported");
}

// Returns why the snapshot may lack confirmed writes, or an empty string if it has all of them.
std::string explain_missing_writes(const fs::path& directory, const SnapshotHeader& header) {
    try {
        const ledger::OfflineLedger ledger(ledger::posix_env(), directory);
        if (Index(header.index) == ledger.last() && header.history == ledger.history()) return {};
        return fmt::format(
            "the application's state has index {}, and the ledger with the entries {} to {} does "
            "not continue that state",
            header.index, ledger.first().value, ledger.last().value);
    } catch (const Failure& failure) {
        if (failure.exit_code() == ledger::OfflineLedger::kExitLocked) throw;
        return fmt::format("the ledger is unusable ({})", failure.what());
    }
}

// Syncs the file, and verifies it by reading the disk instead of the page cache.
SnapshotHeader verify_file(const std::string& path) {
    const Fd file(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
    if (!file || ::fsync(file.get()) != 0)
        throw Failure(fmt::format("cannot write {}: {}", path, std::strerror(errno)));
    ::posix_fadvise(file.get(), 0, 0, POSIX_FADV_DONTNEED);
    const Result<SnapshotHeader> header = SnapshotReader().open(path);
    if (!header) throw Failure("nothing was saved: " + header.error(), int(ExitCode::bad_data));
    return *header;
}

}  // namespace

Output run_quarantine_save(const Context& context, const std::string& path,
                           const std::string& quarantine, bool allows_stale) try {
    const admin::Session& session = context.session;
    const bool has_directory = !quarantine.empty();
    const fs::path directory =
        fs::canonical(has_directory ? fs::path(quarantine) : find_newest_quarantine(session));
    const fs::path target = fs::weakly_canonical(fs::absolute(path));
    if (target.string().starts_with(directory.string() + "/") || fs::exists(target)) {
        throw Failure(fmt::format("{} exists or is inside the quarantine directory. Choose another "
                                  "name",
                                  path),
                      int(ExitCode::usage));
    }
    const std::string group =
        has_directory && !session.has_group ? infer_group(directory) : session.group;
    const ScratchDirectory scratch(target);
    const std::string file = scratch.path() + "/snapshot";
    export_state(directory, group, scratch, file, context.libexec_directory);
    const SnapshotHeader header = verify_file(file);
    const std::string gap = explain_missing_writes(directory, header);
    if (!gap.empty() && !allows_stale) {
        throw Failure(fmt::format("nothing was saved, because confirmed writes may be missing: {}. "
                                  "Add --stale to save the state as it is",
                                  gap),
                      int(ExitCode::bad_data));
    }
    fs::rename(file, target);
    if (!sync_directory(target.parent_path()))
        throw fs::filesystem_error("", target, std::error_code(errno, std::generic_category()));

    Output output;
    if (!gap.empty())
        output.notes =
            fmt::format("assentctl: warning: confirmed writes may be missing: {}\n", gap);
    output.text = fmt::format("saved and verified: {} (group {}, index {}, from {})\n",
                              target.string(), header.group, header.index, directory.string());
    output.json = {
        {"changed", true},       {"file", target.string()}, {"directory", directory.string()},
        {"group", header.group}, {"index", header.index},   {"stale", !gap.empty()}};
    return output;
} catch (const fs::filesystem_error& error) {
    throw Failure(fmt::format("cannot save the quarantined data: {}: {}", error.path1().string(),
                              error.code().message()));
}

}  // namespace assent::ctl::backup
