#include "daemon/assentd/memfd_progress_page.h"

#include <fcntl.h>
#include <sys/mman.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>

#include "common/base/failure.h"
#include "common/base/progress_page.h"

namespace assent {

MemfdProgressPage::MemfdProgressPage()
    : descriptor_(::memfd_create("assent-progress", MFD_CLOEXEC | MFD_ALLOW_SEALING)) {
    // The memory is allocated now, because a failure at the first store would raise SIGBUS.
    if (descriptor_ && ::fallocate(descriptor_.get(), 0, 0, sizeof(SharedProgress)) == 0 &&
        ::fcntl(descriptor_.get(), F_ADD_SEALS, F_SEAL_SHRINK | F_SEAL_GROW | F_SEAL_SEAL) == 0)
        shared_descriptor_ = Fd(::fcntl(descriptor_.get(), F_DUPFD_CLOEXEC, 0));
    if (!shared_descriptor_) throw Failure(std::strerror(errno));
}

ports::ApplicationStep MemfdProgressPage::read() const {
    SharedProgress page{};
    if (::pread(descriptor_.get(), &page, sizeof page, 0) != ssize_t(sizeof page)) return {};
    std::string name(page.name, ::strnlen(page.name, sizeof page.name));
    std::ranges::replace_if(
        name, [](char byte) { return byte < ' ' || byte > '~'; }, '?');
    return {{Index(page.index), page.step}, std::move(name), page.query};
}

}  // namespace assent
