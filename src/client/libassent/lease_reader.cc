#include "client/libassent/lease_reader.h"

#include <sys/mman.h>
#include <sys/stat.h>

#include <ctime>
#include <mutex>
#include <utility>

#include "common/base/clock.h"

namespace assent::lib {

namespace {

// The read clock is CLOCK_MONOTONIC_RAW plus the time in suspend, which is CLOCK_BOOTTIME minus
// CLOCK_MONOTONIC. The clocks cannot be read atomically, so the order of the readings determines
// the direction of the error.

int64_t monotonic_now_us() {
    timespec now{};
    ::clock_gettime(CLOCK_MONOTONIC, &now);
    return int64_t(now.tv_sec) * 1'000'000 + now.tv_nsec / 1000;
}

// Returns a reading of the read clock that is not behind the true time at the start of the call.
int64_t read_clock_upper_bound_us() {
    const int64_t monotonic_us = monotonic_now_us();
    const int64_t boot_us = boot_now_us();
    return raw_now_us() + boot_us - monotonic_us;
}

}  // namespace

int64_t LeaseReader::clock_sample_us() {
    const int64_t raw_us = raw_now_us();
    const int64_t boot_us = boot_now_us();
    return raw_us + boot_us - monotonic_now_us();
}

void LeaseReader::open_page(Fd descriptor) {
    struct stat status {};
    if (!descriptor || ::fstat(descriptor.get(), &status) != 0 ||
        status.st_size < off_t(sizeof(SharedLease)))
        return;
    void* memory = ::mmap(nullptr, sizeof(SharedLease), PROT_READ, MAP_SHARED, descriptor.get(), 0);
    if (memory != MAP_FAILED) replace_page(static_cast<const SharedLease*>(memory));
}

void LeaseReader::replace_page(const SharedLease* page) {
    const std::unique_lock lock(mutex_);
    if (const SharedLease* old_page = std::exchange(page_, page))
        ::munmap(const_cast<SharedLease*>(old_page), sizeof(SharedLease));
}

std::optional<uint64_t> LeaseReader::read_index() const {
    const std::shared_lock lock(mutex_);
    const int64_t expires_us = page_ ? page_->expires_us.load() : 0;
    if (!expires_us || read_clock_upper_bound_us() >= expires_us) return std::nullopt;
    return page_->last_write.load();
}

}  // namespace assent::lib
