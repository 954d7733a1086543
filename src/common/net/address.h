// A numeric IP address and port.
#pragma once

#include <netinet/in.h>
#include <sys/socket.h>

#include <cstdint>
#include <string>

#include "common/base/failure.h"

namespace assent::net {

class Address {
  public:
    Address() = default;
    // Parses a numeric address: "10.1.1.1", "fd00::1", or "fe80::1%2" with an interface index.
    // Does not resolve names, because that would block. An empty `ip` means every local address.
    static Result<Address> parse(const std::string& ip, uint16_t port);
    explicit Address(const sockaddr_storage& from);
    // Returns the local address of a socket, or an empty address if getsockname() fails.
    static Address local_of(int fd);

    const sockaddr* data() const { return reinterpret_cast<const sockaddr*>(&storage_); }
    socklen_t size() const;
    int family() const { return storage_.ss_family; }
    uint16_t port() const;
    Address with_port(uint16_t port) const;
    bool is_any() const;
    // Compares the IP addresses without the ports. An IPv4-mapped IPv6 address equals its IPv4
    // form.
    bool has_same_ip(const Address& other) const;
    bool operator==(const Address& other) const {
        return has_same_ip(other) && port() == other.port();
    }
    // Returns the IP address without the port or the interface index.
    std::string ip() const;
    // Returns the address with its port, such as "10.1.1.1:5407" or "[fd00::1]:5407".
    std::string text() const;

  private:
    sockaddr_storage storage_{};
};

}  // namespace assent::net
