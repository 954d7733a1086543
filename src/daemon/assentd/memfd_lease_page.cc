#include "daemon/assentd/memfd_lease_page.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/mman.h>

#include <cerrno>
#include <cstring>

#include "common/base/failure.h"

namespace assent {

namespace {

[[noreturn]] void throw_page_failure(const char* call, int error) {
    throw Failure(fmt::format("{} failed: {}", call, std::strerror(error)));
}

}  // namespace

MemfdLeasePage::MemfdLeasePage()
    : descriptor_(::memfd_create("assent-lease", MFD_CLOEXEC | MFD_ALLOW_SEALING)) {
    if (!descriptor_) throw_page_failure("memfd_create", errno);
    // The memory is allocated now, because a failure at the first store would raise SIGBUS.
    if (::fallocate(descriptor_.get(), 0, 0, sizeof(SharedLease)) != 0)
        throw_page_failure("fallocate", errno);
    void* memory = ::mmap(nullptr, sizeof(SharedLease), PROT_READ | PROT_WRITE, MAP_SHARED,
                          descriptor_.get(), 0);
    if (memory == MAP_FAILED) throw_page_failure("mmap", errno);
    // An application that could truncate the file would crash the daemon with SIGBUS.
    constexpr int kSeals = F_SEAL_SHRINK | F_SEAL_GROW | F_SEAL_FUTURE_WRITE | F_SEAL_SEAL;
    if (::fcntl(descriptor_.get(), F_ADD_SEALS, kSeals) != 0) {
        const int error = errno;
        ::munmap(memory, sizeof(SharedLease));
        throw_page_failure("F_ADD_SEALS", error);
    }
    lease_ = static_cast<SharedLease*>(memory);
}

MemfdLeasePage::~MemfdLeasePage() {
    clear();
    ::munmap(lease_, sizeof(SharedLease));
}

// Most calls change nothing. Skipping the stores keeps the page in the readers' CPU caches.
void MemfdLeasePage::publish(int64_t expires_us, Index last_write) {
    if (lease_->last_write != last_write.value) lease_->last_write = last_write.value;
    if (lease_->expires_us != expires_us) lease_->expires_us = expires_us;
}

void MemfdLeasePage::clear() {
    if (lease_->expires_us != 0) lease_->expires_us = 0;
}

}  // namespace assent
