#include "consensus/ledger/watermark.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/mman.h>

#include <cerrno>
#include <cstring>

#include "common/base/boot_id.h"
#include "common/base/fd.h"

namespace assent::ledger {
namespace {

// The contents of a watermark file.
struct WatermarkFile {
    // Must change with the layout of WatermarkPage, because the file survives an upgrade.
    static constexpr uint64_t kLayout = 1;

    uint64_t layout;
    uint64_t boot;
    WatermarkPage page;
};

}  // namespace

Result<std::shared_ptr<WatermarkPage>> map_watermark(const std::string& path) {
    const auto describe = [&path](int error) {
        return Error{fmt::format("cannot map {}: {}", path, std::strerror(error))};
    };
    const Fd fd(::open(path.c_str(), O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600));
    if (!fd) return describe(errno);
    // The memory is allocated now, because a failure at the first store would raise SIGBUS.
    if (const int error = ::posix_fallocate(fd.get(), 0, sizeof(WatermarkFile)))
        return describe(error);
    void* address =
        ::mmap(nullptr, sizeof(WatermarkFile), PROT_READ | PROT_WRITE, MAP_SHARED, fd.get(), 0);
    if (address == MAP_FAILED) return describe(errno);
    const std::shared_ptr<WatermarkFile> file(static_cast<WatermarkFile*>(address),
                                              [](WatermarkFile* mapping) {
                                                  ::munmap(mapping, sizeof *mapping);
                                              });
    const uint64_t boot = boot_id();
    if (file->layout != WatermarkFile::kLayout || file->boot != boot) {
        file->page.erase();
        file->layout = WatermarkFile::kLayout;
        file->boot = boot;
    }
    return std::shared_ptr<WatermarkPage>(file, &file->page);
}

}  // namespace assent::ledger
