#include "consensus/ledger/direct_writer.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <unistd.h>

#include <cerrno>
#include <string>

#include "common/base/spare_fds.h"

namespace assent::ledger {

std::optional<DirectWriter> DirectWriter::open(int fd) {
    const std::string proc_path = fmt::format("/proc/self/fd/{}", fd);
    Fd direct = SpareFds::instance().open(
        [&] { return ::open(proc_path.c_str(), O_RDWR | O_DIRECT | O_CLOEXEC); });
    if (!direct) return std::nullopt;
    return DirectWriter(std::move(direct));
}

bool DirectWriter::write(uint64_t offset, std::string_view bytes) {
    while (!bytes.empty()) {
        const size_t size = bytes.copy(buffer_.get(), kChunkBytes);
        ssize_t written;
        do written = ::pwrite(fd_.get(), buffer_.get(), size, off_t(offset));
        while (written < 0 && errno == EINTR);
        if (written != ssize_t(size)) return false;
        bytes.remove_prefix(size);
        offset += size;
    }
    return true;
}

}  // namespace assent::ledger
