#include "etcd/program/endpoint.h"

#include <arpa/inet.h>
#include <fcntl.h>
#include <fmt/format.h>
#include <sys/socket.h>

#include <algorithm>
#include <cerrno>
#include <charconv>
#include <cstdlib>
#include <cstring>

#include "common/base/failure.h"
#include "common/base/listening_socket.h"
#include "common/base/log.h"

namespace assent::etcd {
namespace {

constexpr int kFirstInheritedFd = 3;

Fd bind_listener(const Endpoint& endpoint) {
    if (Fd socket = listen_on(endpoint.data(), endpoint.size(), /*is_dual_stack=*/false))
        return socket;
    const int error = errno;
    throw Failure(
        fmt::format("cannot listen on {}: {}; {}", endpoint.to_string(), std::strerror(error),
                    error == EADDRINUSE ? "check whether etcd or assent-etcd.socket uses the port"
                                        : "check listen and tls_listen"));
}

}  // namespace

std::optional<Endpoint> Endpoint::from_address(const std::string& address, uint16_t port) {
    Endpoint endpoint;
    if (sockaddr_in v4{}; ::inet_pton(AF_INET, address.c_str(), &v4.sin_addr) == 1) {
        v4.sin_family = AF_INET;
        v4.sin_port = htons(port);
        endpoint.storage_.v4 = v4;
        return endpoint;
    }
    sockaddr_in6& v6 = endpoint.storage_.v6;
    if (::inet_pton(AF_INET6, address.c_str(), &v6.sin6_addr) != 1) return std::nullopt;
    v6.sin6_family = AF_INET6;
    v6.sin6_port = htons(port);
    return endpoint;
}

std::optional<Endpoint> Endpoint::parse(std::string_view text) {
    const size_t colon = text.rfind(':');
    if (colon == std::string_view::npos) return std::nullopt;
    uint16_t port = 0;
    const char* last = text.data() + text.size();
    const auto [end, error] = std::from_chars(text.data() + colon + 1, last, port);
    if (error != std::errc() || end != last || port == 0) return std::nullopt;
    std::string_view address = text.substr(0, colon);
    if (address.starts_with('[') && address.ends_with(']'))
        address = address.substr(1, address.size() - 2);
    return from_address(std::string(address), port);
}

std::optional<Endpoint> Endpoint::of_socket(int socket) {
    Endpoint endpoint;
    socklen_t size = sizeof endpoint.storage_;
    if (::getsockname(socket, &endpoint.storage_.generic, &size) != 0 ||
        (endpoint.family() != AF_INET && endpoint.family() != AF_INET6))
        return std::nullopt;
    return endpoint;
}

bool Endpoint::is_loopback() const {
    if (family() == AF_INET) return ntohl(storage_.v4.sin_addr.s_addr) >> 24 == IN_LOOPBACKNET;
    return IN6_IS_ADDR_LOOPBACK(&storage_.v6.sin6_addr);
}

bool Endpoint::is_wildcard() const {
    if (family() == AF_INET) return storage_.v4.sin_addr.s_addr == INADDR_ANY;
    return IN6_IS_ADDR_UNSPECIFIED(&storage_.v6.sin6_addr);
}

std::string Endpoint::to_string() const {
    char address[INET6_ADDRSTRLEN] = {};
    if (family() == AF_INET) {
        ::inet_ntop(AF_INET, &storage_.v4.sin_addr, address, sizeof address);
        return fmt::format("{}:{}", address, ntohs(storage_.v4.sin_port));
    }
    ::inet_ntop(AF_INET6, &storage_.v6.sin6_addr, address, sizeof address);
    const uint32_t scope = storage_.v6.sin6_scope_id;
    return fmt::format("[{}{}]:{}", address, scope ? fmt::format("%{}", scope) : "",
                       ntohs(storage_.v6.sin6_port));
}

std::vector<Fd> take_inherited_sockets() {
    const char* pid = std::getenv("LISTEN_PID");
    const char* count = std::getenv("LISTEN_FDS");
    std::vector<Fd> sockets;
    if (pid && count && std::to_string(::getpid()) == pid) {
        for (int fd = kFirstInheritedFd; fd - kFirstInheritedFd < std::atoi(count); ++fd) {
            if (::fcntl(fd, F_SETFD, FD_CLOEXEC) != 0) break;
            sockets.emplace_back(fd);
        }
    }
    for (const char* name : {"LISTEN_PID", "LISTEN_FDS", "LISTEN_FDNAMES"}) ::unsetenv(name);
    return sockets;
}

std::vector<Fd> open_listeners(const std::vector<Endpoint>& endpoints, std::vector<Fd> inherited) {
    std::vector<Fd> listeners(endpoints.size());
    for (Fd& socket : inherited) {
        const std::optional<Endpoint> local = Endpoint::of_socket(socket.get());
        const std::string name = local ? local->to_string() : "an address other than TCP";
        const auto match = std::ranges::find(endpoints, name, &Endpoint::to_string);
        if (match != endpoints.end()) {
            ::fcntl(socket.get(), F_SETFL, ::fcntl(socket.get(), F_GETFL) | O_NONBLOCK);
            listeners[size_t(match - endpoints.begin())] = std::move(socket);
        } else if (name == kDefaultEndpoint) {
            ASSENT_WARNING(
                "ignoring the socket for {} from systemd, because it is not in listen; change "
                "ListenStream in assent-etcd.socket",
                name);
            socket.reset();
        } else {
            throw Failure(fmt::format("systemd passed a socket for {}, which is in neither listen "
                                      "nor tls_listen; add it there, or change ListenStream in "
                                      "assent-etcd.socket",
                                      name),
                          kExitConfig);
        }
    }
    for (size_t i = 0; i < endpoints.size(); ++i) {
        if (!listeners[i]) listeners[i] = bind_listener(endpoints[i]);
    }
    return listeners;
}

}  // namespace assent::etcd
