#include "common/rocks/space.h"

#include <fcntl.h>
#include <unistd.h>

#include <cerrno>
#include <filesystem>

#include "common/base/file_system_space.h"
#include "common/base/log.h"

namespace assent::rocks {

namespace {

// RocksDB writes several small files when it opens a database.
constexpr uint64_t kMinFreeBytesToOpen = 1 << 20;
constexpr uint64_t kReserveFileBytes = 4 << 20;

thread_local SpaceReservation* active_reservation = nullptr;

bool has_space_next_to(const std::string& path, uint64_t bytes) {
    return measure_space(std::filesystem::path(path).parent_path()).free >= bytes;
}

}  // namespace

void create_reserve_file(const std::string& path) {
    if (::access(path.c_str(), F_OK) == 0 || !has_space_next_to(path, 8 * kReserveFileBytes))
        return;
    const Fd fd(::open(path.c_str(), O_WRONLY | O_CREAT | O_CLOEXEC, 0640));
    if (!fd || ::posix_fallocate(fd.get(), 0, kReserveFileBytes) != 0) ::unlink(path.c_str());
}

void resize_reserve_file(const std::string& path, uint64_t wanted_bytes) {
    std::error_code error;
    uint64_t size = std::filesystem::file_size(path, error);
    if (error) size = 0;
    const FileSystemSpace space = measure_space(std::filesystem::path(path).parent_path());
    if (wanted_bytes == 0 || space.free > 2 * wanted_bytes + 4 * space.reserve()) {
        if (!error) ::unlink(path.c_str());
        return;
    }
    const uint64_t spare_bytes = space.free - std::min(space.free, space.reserve() / 2);
    const uint64_t new_size = std::min(wanted_bytes, size + spare_bytes);
    if (new_size == size) return;
    const Fd fd(::open(path.c_str(), O_WRONLY | O_CREAT | O_CLOEXEC, 0640));
    [[maybe_unused]] const int result =
        new_size < size ? ::ftruncate(fd.get(), off_t(new_size))
                        : ::posix_fallocate(fd.get(), off_t(size), off_t(new_size - size));
}

bool make_room_to_open(const std::string& reserve_path) {
    if (has_space_next_to(reserve_path, kMinFreeBytesToOpen)) return true;
    if (::unlink(reserve_path.c_str()) == 0)
        ASSENT_WARNING("the disk is full, so {} was deleted to open the database", reserve_path);
    return has_space_next_to(reserve_path, kMinFreeBytesToOpen);
}

Result<void> check_space_for_snapshot(const std::string& directory) {
    const FileSystemSpace space = measure_space(directory);
    if (space.free >= space.reserve()) return {};
    return Error{fmt::format(
        "the file system containing {} does not have enough space for a snapshot alongside the "
        "current store: {} MiB are available, and {} MiB must remain free. Enlarge the file system",
        directory, space.free >> 20, space.reserve() >> 20)};
}

SpaceReservation::SpaceReservation(const std::string& directory, uint64_t bytes)
    : file_(::open(directory.c_str(), O_TMPFILE | O_WRONLY | O_CLOEXEC, 0600)), bytes_(bytes) {
    if (file_ && ::fallocate(file_.get(), 0, 0, off_t(bytes)) == 0)
        active_reservation = this;
    else
        has_failed_ = errno == ENOSPC || errno == EDQUOT;
}

SpaceReservation::~SpaceReservation() { active_reservation = nullptr; }

void SpaceReservation::release(uint64_t bytes) {
    SpaceReservation* const self = active_reservation;
    if (!self) return;
    self->bytes_ -= std::min(bytes, self->bytes_);
    // After a failure, the next call frees this part too.
    [[maybe_unused]] const int result = ::ftruncate(self->file_.get(), off_t(self->bytes_));
}

}  // namespace assent::rocks
