#include "common/base/event_fd.h"

#include <fmt/format.h>
#include <sys/eventfd.h>

#include <cerrno>
#include <cstdint>
#include <cstring>

#include "common/base/failure.h"

namespace assent {

EventFd::EventFd() : fd_(::eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC)) {
    if (!fd_) throw Failure(fmt::format("cannot create an eventfd: {}", std::strerror(errno)));
}

void EventFd::signal() {
    const uint64_t increment = 1;
    // EAGAIN can be ignored, because it means that the counter is full and the descriptor is
    // already readable.
    while (::write(fd_.get(), &increment, sizeof increment) < 0 && errno == EINTR) {
    }
}

bool EventFd::drain() {
    uint64_t count = 0;
    ssize_t bytes_read;
    do {
        bytes_read = ::read(fd_.get(), &count, sizeof count);
    } while (bytes_read < 0 && errno == EINTR);
    return bytes_read == ssize_t(sizeof count);
}

}  // namespace assent
