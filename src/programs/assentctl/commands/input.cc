// Implements read_all(), which reads the input of a subcommand with a deadline and a size limit.
#include <fmt/format.h>
#include <poll.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>

#include "programs/assentctl/commands/commands.h"

namespace assent::ctl {

std::variant<std::string, InputError> read_all(int fd, TimePoint deadline, size_t max_bytes) {
    std::string bytes;
    char buffer[65536];
    for (;;) {
        auto remaining_ms =
            std::chrono::ceil<std::chrono::milliseconds>(deadline - Clock::now()).count();
        if (remaining_ms <= 0)
            return InputError{ExitCode::timed_out, "timed out while reading standard input"};
        pollfd descriptor{fd, POLLIN, 0};
        int ready =
            ::poll(&descriptor, 1, static_cast<int>(std::min<int64_t>(remaining_ms, 60'000)));
        if (ready == 0 || (ready < 0 && errno == EINTR)) continue;
        ssize_t length = ::read(fd, buffer, sizeof buffer);
        if (length < 0 && (errno == EINTR || errno == EAGAIN)) continue;
        if (length < 0)
            return InputError{ExitCode::error,
                              fmt::format("cannot read standard input: {}", std::strerror(errno))};
        if (length == 0) return bytes;
        bytes.append(buffer, static_cast<size_t>(length));
        if (bytes.size() > max_bytes) {
            return InputError{ExitCode::bad_data,
                              fmt::format("standard input is larger than the limit of {} bytes",
                                          max_bytes)};
        }
    }
}

}  // namespace assent::ctl
