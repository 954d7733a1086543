// Opens a listening TCP socket. Thread-safe.
#pragma once

#include <netinet/in.h>
#include <sys/socket.h>

#include "common/base/fd.h"

namespace assent {

// Returns a non-blocking socket, or an invalid descriptor with errno set. `is_dual_stack` makes an
// IPv6 socket accept IPv4 connections too. The backlog is large, because all clients reconnect at
// once after a restart.
inline Fd listen_on(const sockaddr* address, socklen_t size, bool is_dual_stack) {
    Fd fd(::socket(address->sa_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
    const auto set_option = [&fd](int level, int option, int value) {
        return ::setsockopt(fd.get(), level, option, &value, sizeof value) == 0;
    };
    if (!fd || !set_option(SOL_SOCKET, SO_REUSEADDR, 1) ||
        (address->sa_family == AF_INET6 &&
         !set_option(IPPROTO_IPV6, IPV6_V6ONLY, !is_dual_stack)) ||
        ::bind(fd.get(), address, size) != 0 || ::listen(fd.get(), SOMAXCONN) != 0)
        fd.reset();
    return fd;
}

}  // namespace assent
