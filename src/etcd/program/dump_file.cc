#include "etcd/program/dump_file.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <gnutls/crypto.h>
#include <sys/mman.h>
#include <sys/stat.h>

#include <cstring>
#include <filesystem>

#include "common/base/directory.h"
#include "common/base/failure.h"

namespace assent::etcd {
namespace {

constexpr size_t kDumpHashBytes = 32;

std::string hash_dump(std::string_view bytes) {
    std::string hash(kDumpHashBytes, '\0');
    if (::gnutls_hash_fast(GNUTLS_DIG_SHA256, bytes.data(), bytes.size(), hash.data()) < 0)
        throw Failure("SHA-256 is unavailable");
    return hash;
}

}  // namespace

DumpFile::DumpFile(const std::string& path, Mode mode) : path_(path) {
    if (mode == Mode::read) {
        // O_NONBLOCK is necessary, because opening a FIFO would otherwise block.
        file_ = Fd(::open(path.c_str(), O_RDONLY | O_NONBLOCK | O_CLOEXEC));
    } else if (mode == Mode::temporary) {
        std::string name = path + ".XXXXXX";
        file_ = Fd(::mkostemp(name.data(), O_CLOEXEC));
        if (file_) ::unlink(name.c_str());
    } else {
        partial_path_ = path + ".part";
        ::unlink(partial_path_.c_str());
        file_ = Fd(::open(partial_path_.c_str(), O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600));
    }
    require(bool(file_), mode == Mode::read ? "open" : "create");
}

DumpFile::~DumpFile() {
    unmap();
    if (!partial_path_.empty()) ::unlink(partial_path_.c_str());
}

void DumpFile::write_at(uint64_t offset, std::string_view bytes) {
    unmap();
    while (!bytes.empty()) {
        const ssize_t size = ::pwrite(file_.get(), bytes.data(), bytes.size(), off_t(offset));
        require(size > 0, "write");
        bytes.remove_prefix(size_t(size));
        offset += uint64_t(size);
    }
}

std::string_view DumpFile::map_contents() {
    if (!mapping_.empty()) return mapping_;
    struct stat status {};
    require(::fstat(file_.get(), &status) == 0, "read");
    if (!S_ISREG(status.st_mode)) throw Failure(path_ + " is not a regular file");
    const auto size = size_t(status.st_size);
    if (size == 0) return {};
    const void* address = ::mmap(nullptr, size, PROT_READ, MAP_SHARED, file_.get(), 0);
    require(address != MAP_FAILED, "read");
    return mapping_ = {static_cast<const char*>(address), size};
}

void DumpFile::append_hash() {
    const std::string_view contents = map_contents();
    write_at(contents.size(), hash_dump(contents));
}

bool DumpFile::verify_hash() {
    const std::string_view contents = map_contents();
    return contents.size() > kDumpHashBytes &&
           contents.ends_with(hash_dump(contents.substr(0, contents.size() - kDumpHashBytes)));
}

void DumpFile::publish() {
    require(::fsync(file_.get()) == 0, "sync");
    require(::rename(partial_path_.c_str(), path_.c_str()) == 0, "create");
    partial_path_.clear();
    const Fd directory = open_directory(std::filesystem::absolute(path_).parent_path());
    require(directory && ::fsync(directory.get()) == 0, "sync");
}

void DumpFile::require(bool condition, const char* action) const {
    if (condition) return;
    throw Failure(
        fmt::format("cannot {} {}: {}; check the path, its permissions and the free space", action,
                    path_, std::strerror(errno)));
}

void DumpFile::unmap() {
    if (!mapping_.empty()) ::munmap(const_cast<char*>(mapping_.data()), mapping_.size());
    mapping_ = {};
}

}  // namespace assent::etcd
