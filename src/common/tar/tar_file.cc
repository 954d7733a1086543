#include "common/tar/tar_file.h"

#include <archive.h>
#include <archive_entry.h>
#include <fmt/format.h>

#include <cstring>
#include <ctime>

#include "common/base/files.h"

namespace assent {
namespace {

std::string describe_tar_error(archive* tar) {
    if (archive_errno(tar) > 0 && archive_errno(tar) != EILSEQ)
        return std::strerror(archive_errno(tar));
    return archive_error_string(tar) ? archive_error_string(tar) : "an entry has changed its size";
}

}  // namespace

TarWriter::TarWriter(int fd, std::string path, bool uses_gzip)
    : fd_(fd), path_(std::move(path)), archive_(archive_write_new(), archive_write_free) {
    require(archive_write_set_format_gnutar(archive_.get()) == ARCHIVE_OK &&
            (!uses_gzip || archive_write_add_filter_gzip(archive_.get()) >= ARCHIVE_WARN) &&
            archive_write_open_fd(archive_.get(), fd) == ARCHIVE_OK);
}

void TarWriter::add(const std::string& name, std::string_view contents) {
    begin_entry(name, contents.size());
    write_data(contents);
}

void TarWriter::add_file(const std::string& name, const std::string& source) {
    const Fd file(::open(source.c_str(), O_RDONLY | O_CLOEXEC));
    struct stat status {};
    ssize_t size = file && ::fstat(file.get(), &status) == 0 ? 1 : -1;
    begin_entry(name, uint64_t(status.st_size));
    std::string buffer(1u << 20, '\0');
    while (size > 0 && (size = ::read(file.get(), buffer.data(), buffer.size())) > 0) {
        write_data({buffer.data(), size_t(size)});
        if (!writeback_.advance(fd_, uint64_t(std::max<off_t>(0, ::lseek(fd_, 0, SEEK_CUR)))))
            throw Failure(fmt::format("cannot write {}: {}. Check the disk and its free space",
                                      path_, std::strerror(errno)));
    }
    if (size < 0) throw Failure(fmt::format("cannot read {}: {}", source, std::strerror(errno)));
}

void TarWriter::finish() { require(archive_write_close(archive_.get()) == ARCHIVE_OK); }

void TarWriter::begin_entry(const std::string& name, uint64_t size) {
    const std::unique_ptr<archive_entry, void (*)(archive_entry*)> entry(archive_entry_new(),
                                                                         archive_entry_free);
    archive_entry_set_pathname(entry.get(), name.c_str());
    archive_entry_set_mode(entry.get(), AE_IFREG | 0600);
    archive_entry_set_size(entry.get(), la_int64_t(size));
    archive_entry_set_mtime(entry.get(), std::time(nullptr), 0);
    require(archive_write_header(archive_.get(), entry.get()) >= ARCHIVE_WARN);
}

void TarWriter::write_data(std::string_view data) {
    require(archive_write_data(archive_.get(), data.data(), data.size()) == std::ssize(data));
}

void TarWriter::require(bool has_succeeded) const {
    if (has_succeeded) return;
    throw Failure(fmt::format("cannot write {}: {}. Check the disk and its free space", path_,
                              describe_tar_error(archive_.get())));
}

std::map<std::string, TarEntry> list_tar_entries(int fd) {
    constexpr size_t kMaxEntries = 1 << 16;
    const std::unique_ptr<archive, int (*)(archive*)> tar(archive_read_new(), archive_read_free);
    archive_read_support_format_tar(tar.get());
    std::map<std::string, TarEntry> entries;
    int result = archive_read_open_fd(tar.get(), fd, 1 << 16);
    for (archive_entry* entry = nullptr; result == ARCHIVE_OK || result == ARCHIVE_WARN;) {
        if (entries.size() > kMaxEntries) throw Failure("it has too many entries");
        if (entry && archive_entry_filetype(entry) == AE_IFREG && archive_entry_pathname(entry)) {
            entries.emplace(archive_entry_pathname(entry),
                            TarEntry{uint64_t(archive_filter_bytes(tar.get(), 0)),
                                     uint64_t(archive_entry_size(entry))});
        }
        result = archive_read_next_header(tar.get(), &entry);
    }
    if (result == ARCHIVE_EOF) return entries;
    throw Failure("it is corrupt or truncated (" + describe_tar_error(tar.get()) + ")");
}

}  // namespace assent
