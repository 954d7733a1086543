// Sets and queries TCP socket options.
#include "common/net/tcp.h"

#include <linux/sockios.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

namespace assent::net {

namespace {

constexpr int kMaxUnsentBytes = 256 << 10;

void set_option(int fd, int level, int option, int value) {
    ::setsockopt(fd, level, option, &value, sizeof value);
}

}  // namespace

void tune_tcp(int fd, std::chrono::milliseconds ack_timeout) {
    set_option(fd, IPPROTO_TCP, TCP_NODELAY, 1);
    set_option(fd, SOL_SOCKET, SO_KEEPALIVE, 1);
    set_option(fd, IPPROTO_TCP, TCP_KEEPIDLE, 10);
    set_option(fd, IPPROTO_TCP, TCP_KEEPINTVL, 5);
    set_option(fd, IPPROTO_TCP, TCP_KEEPCNT, 3);
    set_option(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, int(ack_timeout.count()));
    // Limit the unsent data in the kernel, so that a backlog stays in the output queue, where it
    // can be measured.
    set_option(fd, IPPROTO_TCP, TCP_NOTSENT_LOWAT, kMaxUnsentBytes);
}

void use_small_segments(int fd) {
    // This segment size fits into the minimum IPv6 MTU of 1,280 bytes together with the headers.
    constexpr int kSegmentBytes = 1'200;
    set_option(fd, IPPROTO_TCP, TCP_MAXSEG, kSegmentBytes);
}

uint32_t count_retransmissions(int fd) {
    tcp_info info{};
    socklen_t size = sizeof info;
    return ::getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &size) == 0 ? info.tcpi_total_retrans : 0;
}

bool is_connected(int fd) {
    sockaddr_storage peer{};
    socklen_t size = sizeof peer;
    return ::getpeername(fd, reinterpret_cast<sockaddr*>(&peer), &size) == 0;
}

size_t unacknowledged_bytes(int fd) {
    int bytes = 0;
    return ::ioctl(fd, SIOCOUTQ, &bytes) == 0 ? size_t(bytes) : 0;
}

}  // namespace assent::net
