#include "arbiter/connection/control_client.h"

#include <fmt/format.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <sys/un.h>
#include <sysexits.h>

#include <cerrno>
#include <cstring>

#include "common/base/failure.h"
#include "common/base/fd.h"
#include "common/net/frames.h"

namespace assent::arbiter {
namespace {

constexpr size_t kMaxReplyBytes = 256u << 20;

Fd connect_to(const std::string& path, std::chrono::seconds timeout) {
    sockaddr_un address{};
    address.sun_family = AF_UNIX;
    if (path.size() >= sizeof address.sun_path)
        throw Failure(fmt::format("the socket path '{}' is too long", path), EX_USAGE);
    path.copy(address.sun_path, path.size());
    Fd fd(::socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0));
    // The send timeout also limits connect(), which blocks if a hung daemon's backlog is full.
    const timeval limit{time_t(timeout.count()), 0};
    for (const int option : {SO_SNDTIMEO, SO_RCVTIMEO})
        ::setsockopt(fd.get(), SOL_SOCKET, option, &limit, sizeof limit);
    if (::connect(fd.get(), reinterpret_cast<const sockaddr*>(&address), sizeof address) != 0) {
        const bool forbidden = errno == EACCES;
        throw Failure(
            fmt::format("cannot reach assent-arbiterd at {}: {}; {}", path, std::strerror(errno),
                        forbidden
                            ? "only root and members of the 'assent-arbiter' group may connect"
                            : "run 'systemctl status assent-arbiterd' to check that it is running"),
            forbidden ? EX_NOPERM : EX_UNAVAILABLE);
    }
    return fd;
}

}  // namespace

pb::ArbiterControlReply send_control_request(const std::string& socket,
                                             const pb::ArbiterControl& request,
                                             std::chrono::seconds timeout) {
    const Fd fd = connect_to(socket, timeout);
    const std::string frame =
        net::frame_length(request.ByteSizeLong()) + request.SerializeAsString();
    if (::send(fd.get(), frame.data(), frame.size(), MSG_NOSIGNAL) != ssize_t(frame.size()))
        throw Failure(fmt::format("cannot send the request to assent-arbiterd: {}",
                                  std::strerror(errno)),
                      EX_UNAVAILABLE);
    net::FrameReader reader(kMaxReplyBytes);
    std::string_view reply_frame;
    while (!reader.next(reply_frame)) {
        char bytes[65'536];
        const ssize_t n = ::recv(fd.get(), bytes, sizeof bytes, 0);
        if (n < 0 && errno == EINTR) continue;
        if (n <= 0)
            throw Failure(
                n == 0 ? "assent-arbiterd closed the connection without a reply; retry the command"
                       : "timed out waiting for assent-arbiterd; it may hang, or its disk may be "
                         "stalled or full. "
                         "Check the assent-arbiterd log",
                n == 0 ? EX_UNAVAILABLE : EX_TEMPFAIL);
        reader.feed({bytes, size_t(n)});
    }
    pb::ArbiterControlReply reply;
    if (!reply.ParseFromArray(reply_frame.data(), int(reply_frame.size())))
        throw Failure(
            "received a malformed reply from assent-arbiterd; check that it has the same version "
            "as this program",
            EX_UNAVAILABLE);
    return reply;
}

}  // namespace assent::arbiter
