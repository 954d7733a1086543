#include "common/base/spare_fds.h"

#include <fcntl.h>
#include <sys/resource.h>

#include <algorithm>
#include <cerrno>
#include <filesystem>

namespace assent {

SpareFds& SpareFds::instance() {
    // The instance is never destroyed, because other threads may use it while the process exits.
    static auto* spares = new SpareFds;
    return *spares;
}

namespace {

size_t count_free_descriptors() {
    rlimit limit{};
    std::error_code error;
    std::filesystem::directory_iterator entry("/proc/self/fd", error);
    size_t open_count = 0;
    for (; !error && entry != std::filesystem::directory_iterator(); entry.increment(error))
        ++open_count;
    if (error || ::getrlimit(RLIMIT_NOFILE, &limit) != 0) return 0;
    return limit.rlim_cur - std::min<size_t>(limit.rlim_cur, open_count);
}

}  // namespace

Fd SpareFds::open(const std::function<int()>& open) {
    // If descriptors are scarce, release a spare first, so that this call does not consume a
    // descriptor that run_with_free_fds() has freed for a library.
    if (!try_replenish()) release_spare();
    for (;;) {
        Fd fd(open());
        const int error = errno;
        if (fd || (error != EMFILE && error != ENFILE) || !release_spare()) {
            errno = error;
            return fd;
        }
    }
}

int SpareFds::run_with_free_fds(const std::function<int()>& operation) {
    {
        const std::lock_guard guard(mutex_);
        refill_locked();
        spares_.resize(spares_.size() - std::min(spares_.size(), kFdsFreedForLibraries));
        ++operations_in_progress_;
    }
    const int result = operation();
    const std::lock_guard guard(mutex_);
    --operations_in_progress_;
    refill_locked();
    return result;
}

bool SpareFds::try_replenish() {
    const std::lock_guard guard(mutex_);
    if (operations_in_progress_ == 0) return refill_locked();
    if (count_free_descriptors() > kSpareCount + kFdsFreedForLibraries) return true;
    errno = EMFILE;
    return false;
}

bool SpareFds::refill_locked() {
    while (spares_.size() < kSpareCount) {
        Fd fd(::open("/dev/null", O_RDONLY | O_CLOEXEC));
        if (!fd) return false;
        spares_.push_back(std::move(fd));
    }
    return true;
}

bool SpareFds::release_spare() {
    const std::lock_guard guard(mutex_);
    if (spares_.empty()) return false;
    spares_.pop_back();
    return true;
}

}  // namespace assent
