#include "client/storage/store_directory.h"

#include <fmt/format.h>
#include <sysexits.h>

#include <chrono>
#include <cstring>
#include <format>
#include <fstream>

#include "common/base/directory.h"
#include "common/base/files.h"

namespace assent::storage {

namespace {

namespace fs = std::filesystem;

constexpr const char* kMarker = ".assent-position";

[[noreturn]] void throw_system_failure(const char* verb, const fs::path& path) {
    throw Failure(fmt::format("cannot {} {}: {}", verb, path.string(), std::strerror(errno)));
}

void sync_path(const fs::path& path) {
    const Fd fd(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
    if (!fd || ::fsync(fd.get()) != 0) throw_system_failure("sync", path);
}

}  // namespace

StoreDirectory::StoreDirectory(const Path& path) : path_(fs::absolute(path)) {
    if (fs::create_directories(path_)) sync_path(path_ / "..");
    lock_ = lock_directory(path_);
    if (!lock_ && errno == EWOULDBLOCK) {
        throw Failure(fmt::format("another process uses {}. Stop it, or choose another directory",
                                  path_.string()),
                      EX_TEMPFAIL);
    }
    if (!lock_) throw_system_failure("lock", path_);
    // The directory may be one that has other purposes, so only a marked one is emptied.
    const Path mark = temporary() / ".assent-temporary";
    if (fs::exists(temporary()) && !fs::is_empty(temporary()) && !fs::exists(mark)) {
        throw Failure(fmt::format("{} has files of another program. Choose another directory",
                                  temporary().string()),
                      kExitConfig);
    }
    fs::create_directory(temporary());
    fs::permissions(temporary(), fs::perms::owner_all);
    if (!std::ofstream(mark)) throw_system_failure("create", mark);
    sync_path(temporary());
    for (const fs::directory_entry& entry : fs::directory_iterator(temporary())) {
        if (entry.path() != mark) fs::remove_all(entry);
    }
}

std::optional<std::string> StoreDirectory::prepare_store() const {
    const auto marker = read_file(store() / kMarker, 1024);
    if (!marker) throw Failure(marker.error());
    if (fs::exists(store()) && !fs::is_empty(store()) && *marker != "") return *marker;
    const Path candidate = create_candidate();
    seal_candidate(candidate, "");
    fs::remove_all(install_candidate(candidate));
    return "";
}

// A marker that returned after a power loss would take the store back to that position.
void StoreDirectory::remove_marker() const {
    fs::remove(store() / kMarker);
    sync_path(store());
}

StoreDirectory::Path StoreDirectory::set_store_aside() const {
    const auto now = std::chrono::system_clock::now();
    const Path path = path_ / std::format("damaged-{:%Y%m%dT%H%M%S}Z",
                                          std::chrono::floor<std::chrono::milliseconds>(now));
    fs::rename(store(), path);
    sync_path(path_);
    return path;
}

StoreDirectory::Path StoreDirectory::create_candidate() const {
    std::string parent = temporary() / "XXXXXX";
    if (!::mkdtemp(parent.data())) throw_system_failure("create", parent);
    const Path candidate = Path(parent) / "new";
    fs::create_directory(candidate);
    return candidate;
}

void StoreDirectory::seal_candidate(const Path& candidate, const std::string& position) {
    if (!(std::ofstream(candidate / kMarker) << position << std::flush))
        throw_system_failure("write", candidate / kMarker);
    for (const fs::directory_entry& entry : fs::recursive_directory_iterator(candidate)) {
        if (!entry.is_symlink() && (entry.is_regular_file() || entry.is_directory()))
            sync_path(entry);
    }
    sync_path(candidate);
}

// A crash between the two renames leaves no store, which the group then rebuilds.
StoreDirectory::Path StoreDirectory::install_candidate(const Path& candidate) const {
    if (fs::exists(store())) {
        fs::permissions(candidate, fs::status(store()).permissions());
        fs::rename(store(), candidate.parent_path() / "old");
    }
    fs::rename(candidate, store());
    sync_path(path_);
    return candidate.parent_path();
}

}  // namespace assent::storage
