#include "ledger/direct_writer.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <string>

#include "base/spare_fds.h"

namespace assent::ledger {

std::optional<DirectWriter> DirectWriter::open(int fd) {
    const std::string proc_path = fmt::format("/proc/self/fd/{}", fd);
    Fd direct = SpareFds::instance().open(
        [&] { return ::open(proc_path.c_str(), O_RDWR | O_DIRECT | O_CLOEXEC); });
    if (!direct) return std::nullopt;
    return DirectWriter(std::move(direct));
}

// Loads a page from the file into the cache. This is needed for a page that this object did not
// write itself, usually one that was written before the process restarted.
bool DirectWriter::read_page(uint64_t page_offset) {
    if (::pread(fd_.get(), buffer_.get(), kPageBytes, off_t(page_offset)) != ssize_t(kPageBytes))
        return false;
    std::memcpy(cached_page(), buffer_.get(), kPageBytes);
    cached_page_offset_ = page_offset;
    return true;
}

bool DirectWriter::write(uint64_t offset, std::string_view bytes) {
    size_t prefix_bytes = offset % kPageBytes;
    uint64_t page_offset = offset - prefix_bytes;
    if (prefix_bytes != 0 && page_offset != cached_page_offset_ && !read_page(page_offset))
        return false;
    std::memcpy(buffer_.get(), cached_page(), prefix_bytes);
    cached_page_offset_ = UINT64_MAX;
    while (!bytes.empty()) {
        const size_t copied_bytes = std::min(bytes.size(), kChunkBytes - prefix_bytes);
        std::memcpy(buffer_.get() + prefix_bytes, bytes.data(), copied_bytes);
        const size_t size = prefix_bytes + copied_bytes;
        ssize_t written;
        do written = ::pwrite(fd_.get(), buffer_.get(), size, off_t(page_offset));
        while (written < 0 && errno == EINTR);
        if (written != ssize_t(size)) return false;
        bytes.remove_prefix(copied_bytes);
        page_offset += size;
        if (bytes.empty())
            std::memcpy(cached_page(), buffer_.get() + size - kPageBytes, kPageBytes);
        prefix_bytes = 0;
    }
    cached_page_offset_ = page_offset - kPageBytes;
    return true;
}

}  // namespace assent::ledger
