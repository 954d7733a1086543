#include "machine/runtime/checkpoint_file.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/mman.h>
#include <sys/stat.h>

#include <cerrno>
#include <chrono>
#include <cstring>
#include <filesystem>
#include <thread>

#include "common/base/directory.h"
#include "common/base/writeback.h"
#include "machine/runtime/fatal_error.h"
#include "machine/runtime/framing.h"
#include "machine/runtime/hash.h"

namespace assent::machine {

namespace {

constexpr size_t kBlockBytes = 128 << 10;
constexpr const char* kCheckpointName = "checkpoint";
constexpr const char* kStagedName = "checkpoint.new";
constexpr const char* kDamagedName = "checkpoint.damaged";
constexpr const char* kRefusedName = "checkpoint.refused";

[[noreturn]] void throw_file_error(std::string_view action, std::string_view path) {
    throw FatalError(fmt::format("cannot {} {}: {}", action, path, std::strerror(errno)));
}

// Writes a file in blocks and hashes its contents.
class BlockWriter {
  public:
    explicit BlockWriter(int fd) : fd_(fd) { block_.reserve(kBlockBytes); }

    void append(std::string_view bytes) {
        while (!bytes.empty()) {
            const std::string_view part = bytes.substr(0, kBlockBytes - block_.size());
            block_.append(part);
            bytes.remove_prefix(part.size());
            if (block_.size() < kBlockBytes) return;
            hash_.add(block_);
            write_block();
        }
    }
    // Appends the checksum, and returns the size of the file.
    uint64_t finish() {
        hash_.add(block_);
        block_ += encode_u64(hash_.value());
        write_block();
        return uint64_t(offset_);
    }

  private:
    void write_block() {
        for (std::string_view rest = block_; !rest.empty();) {
            const ssize_t written = ::pwrite(fd_, rest.data(), rest.size(), offset_);
            if (written < 0 && errno == EINTR) continue;
            if (written <= 0) throw_file_error("write", "the saved state");
            rest.remove_prefix(size_t(written));
            offset_ += written;
        }
        if (!writeback_.advance(fd_, uint64_t(offset_)))
            throw_file_error("write", "the saved state");
        block_.clear();
    }

    const int fd_;
    std::string block_;
    off_t offset_ = 0;
    StreamHash hash_;
    Writeback writeback_;
};

// Creates `path` and its missing parents, and syncs the directories that contain the new ones.
void create_directories_durably(const std::filesystem::path& path) {
    if (::access(path.c_str(), F_OK) == 0 || errno != ENOENT) return;
    const std::filesystem::path parent = path.has_parent_path() ? path.parent_path() : ".";
    if (parent != path) create_directories_durably(parent);
    if (::mkdir(path.c_str(), 0700) != 0 && errno != EEXIST)
        throw_file_error("create the directory", path.native());
    const Fd parent_fd = open_directory(parent);
    if (parent_fd && ::fsync(parent_fd.get()) != 0) throw_file_error("sync", parent.native());
}

}  // namespace

uint64_t write_checkpoint(int fd, const pb::CheckpointHeader& header,
                          const BodyWriter& write_body) {
    BlockWriter writer(fd);
    writer.append(kCheckpointMagic);
    writer.append(frame_message(header));
    write_body([&writer](std::string_view bytes) { writer.append(bytes); });
    return writer.finish();
}

// ---- MappedCheckpoint

MappedCheckpoint::MappedCheckpoint(int fd) {
    struct stat status {};
    if (::fstat(fd, &status) != 0) throw_file_error("examine", "the saved state");
    size_ = size_t(status.st_size);
    integrity_ = verify_checksum(fd);
    if (!integrity_) return;
    void* const mapping = ::mmap(nullptr, size_, PROT_READ, MAP_PRIVATE, fd, 0);
    if (mapping == MAP_FAILED) throw_file_error("map", "the saved state");
    mapping_ = mapping;
    body_ = {static_cast<const char*>(mapping_), size_ - kChecksumBytes};
    if (!take_checkpoint_header(body_, header_)) integrity_ = Error{"its header is invalid"};
}

MappedCheckpoint::~MappedCheckpoint() {
    if (mapping_) ::munmap(mapping_, size_);
}

// The file is read instead of mapped, because an unreadable sector would raise SIGBUS in a mapping.
Result<void> MappedCheckpoint::verify_checksum(int fd) const {
    if (size_ < kCheckpointMagic.size() + kChecksumBytes) return Error{"it is truncated"};
    const size_t covered_bytes = size_ - kChecksumBytes;
    std::string block(kBlockBytes, '\0');
    StreamHash hash;
    for (size_t offset = 0;;) {
        const bool is_at_checksum = offset == covered_bytes;
        const size_t wanted =
            is_at_checksum ? kChecksumBytes : std::min(kBlockBytes, covered_bytes - offset);
        const ssize_t count = ::pread(fd, block.data(), wanted, off_t(offset));
        if (count < 0 && errno == EINTR) continue;
        if (count < 0) return Error{fmt::format("it is unreadable ({})", std::strerror(errno))};
        if (count == 0) return Error{"it is truncated"};
        if (is_at_checksum) {
            if (decode_u64(block.data()) != hash.value()) return Error{"its checksum is wrong"};
            return {};
        }
        hash.add({block.data(), size_t(count)});
        offset += size_t(count);
    }
}

// ---- CheckpointDirectory

CheckpointDirectory::CheckpointDirectory(std::string path) : path_(std::move(path)) {
    create_directories_durably(path_);
    // A replica that was killed, or its child, may hold the lock until its memory has been freed.
    const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(2);
    while (!(fd_ = lock_directory(path_))) {
        if (errno != EWOULDBLOCK) throw_file_error("lock the directory", path_);
        if (std::chrono::steady_clock::now() >= deadline) {
            throw FatalError(fmt::format("another replica is using the directory {}. Stop that "
                                         "process, or give each replica its own directory",
                                         path_),
                             CS_ERR_BUSY);
        }
        std::this_thread::sleep_for(std::chrono::milliseconds(10));
    }
    if (::faccessat(fd_.get(), ".", W_OK, AT_EACCESS) != 0)
        throw_file_error("write to the directory", path_);
    discard_staged();
    // An earlier process may have been killed between renaming a checkpoint and syncing the name.
    if (::fsync(fd_.get()) != 0) throw_file_error("sync the directory", path_);
}

Fd CheckpointDirectory::open_checkpoint() const {
    Fd file(::openat(fd_.get(), kCheckpointName, O_RDONLY | O_CLOEXEC));
    if (!file && errno != ENOENT) throw_file_error("open the checkpoint in", path_);
    return file;
}

uint64_t CheckpointDirectory::stage(const pb::CheckpointHeader& header,
                                    const BodyWriter& write_body) const {
    // A new file is created, because a child that is being killed may still write to the old one.
    discard_staged();
    const Fd file(::openat(fd_.get(), kStagedName, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600));
    if (!file) throw_file_error("create a checkpoint in", path_);
    try {
        const uint64_t size = write_checkpoint(file.get(), header, write_body);
        if (::fsync(file.get()) != 0) throw_file_error("sync the checkpoint in", path_);
        return size;
    } catch (...) {
        discard_staged();
        throw;
    }
}

void CheckpointDirectory::commit() const { rename_durably(kStagedName, kCheckpointName); }

std::string CheckpointDirectory::keep_staged_as_refused() const {
    rename_durably(kStagedName, kRefusedName);
    return fmt::format("{}/{}", path_, kRefusedName);
}

// Some file systems lack O_TMPFILE.
Fd CheckpointDirectory::open_unnamed_file() const {
    constexpr const char* kName = "capture";
    Fd file(::openat(fd_.get(), kName, O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC, 0600));
    if (!file) throw_file_error("create a file in", path_);
    ::unlinkat(fd_.get(), kName, 0);
    return file;
}

void CheckpointDirectory::discard_staged() const { ::unlinkat(fd_.get(), kStagedName, 0); }

std::string CheckpointDirectory::quarantine() const {
    rename_durably(kCheckpointName, kDamagedName);
    return fmt::format("{}/{}", path_, kDamagedName);
}

void CheckpointDirectory::rename_durably(const char* from, const char* to) const {
    if (::renameat(fd_.get(), from, fd_.get(), to) != 0)
        throw_file_error("rename the checkpoint in", path_);
    if (::fsync(fd_.get()) != 0) throw_file_error("sync the directory", path_);
}

}  // namespace assent::machine
