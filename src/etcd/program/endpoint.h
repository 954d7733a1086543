// TCP endpoints and the sockets that listen on them.
#pragma once

#include <netinet/in.h>

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/fd.h"

namespace assent::etcd {

// A numeric IPv4 or IPv6 address and a port.
class Endpoint {
  public:
    static std::optional<Endpoint> from_address(const std::string& address, uint16_t port);
    // Parses text such as "127.0.0.1:2379" or "[::1]:2379".
    static std::optional<Endpoint> parse(std::string_view text);
    // Returns the local endpoint of a socket, or nullopt if it is not an IP socket.
    static std::optional<Endpoint> of_socket(int socket);

    int family() const { return storage_.generic.sa_family; }
    const sockaddr* data() const { return &storage_.generic; }
    socklen_t size() const { return family() == AF_INET ? sizeof storage_.v4 : sizeof storage_.v6; }
    bool is_loopback() const;
    // Returns whether the address is 0.0.0.0 or ::.
    bool is_wildcard() const;
    // Returns the canonical form, which parse() accepts.
    std::string to_string() const;

  private:
    union Storage {
        sockaddr_in6 v6;
        sockaddr_in v4;
        sockaddr generic;
    };
    Storage storage_{};
};

inline constexpr char kDefaultEndpoint[] = "127.0.0.1:2379";

// Takes the sockets that systemd has passed to this process; see sd_listen_fds(3). Call this before
// any thread starts, because it changes the environment.
std::vector<Fd> take_inherited_sockets();

// Returns one non-blocking listening socket for each endpoint, in the same order. An inherited
// socket is used if its address matches. Throws Failure if an endpoint cannot be bound, or if an
// inherited socket other than kDefaultEndpoint matches none.
std::vector<Fd> open_listeners(const std::vector<Endpoint>& endpoints, std::vector<Fd> inherited);

}  // namespace assent::etcd
