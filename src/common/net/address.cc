// Parsing, comparison and formatting of numeric IP addresses.
#include "common/net/address.h"

#include <arpa/inet.h>
#include <fmt/format.h>

#include <charconv>
#include <cstring>

namespace assent::net {

namespace {

const sockaddr_in& v4(const sockaddr_storage& storage) {
    return reinterpret_cast<const sockaddr_in&>(storage);
}
sockaddr_in& v4(sockaddr_storage& storage) { return reinterpret_cast<sockaddr_in&>(storage); }
const sockaddr_in6& v6(const sockaddr_storage& storage) {
    return reinterpret_cast<const sockaddr_in6&>(storage);
}
sockaddr_in6& v6(sockaddr_storage& storage) { return reinterpret_cast<sockaddr_in6&>(storage); }

}  // namespace

Result<Address> Address::parse(const std::string& ip, uint16_t port) {
    Address address;
    const size_t zone = ip.find('%');
    if (ip.empty() ||
        inet_pton(AF_INET6, ip.substr(0, zone).c_str(), &v6(address.storage_).sin6_addr) == 1) {
        if (zone != std::string::npos) {
            const char* end = ip.data() + ip.size();
            const auto parsed =
                std::from_chars(ip.data() + zone + 1, end, v6(address.storage_).sin6_scope_id);
            if (parsed.ec != std::errc() || parsed.ptr != end)
                return Error{
                    fmt::format("invalid address '{}': expected an interface index after '%'", ip)};
        }
        // An empty `ip` yields the wildcard address "::", which also covers IPv4.
        address.storage_.ss_family = AF_INET6;
        v6(address.storage_).sin6_port = htons(port);
        return Address(address.storage_);
    }
    if (inet_pton(AF_INET, ip.c_str(), &v4(address.storage_).sin_addr) != 1)
        return Error{fmt::format("'{}' is not a numeric IP address", ip)};
    address.storage_.ss_family = AF_INET;
    v4(address.storage_).sin_port = htons(port);
    return address;
}

Address::Address(const sockaddr_storage& from) : storage_(from) {
    if (from.ss_family != AF_INET6 || !IN6_IS_ADDR_V4MAPPED(&v6(from).sin6_addr)) return;
    storage_ = {};
    storage_.ss_family = AF_INET;
    v4(storage_).sin_port = v6(from).sin6_port;
    std::memcpy(&v4(storage_).sin_addr, &v6(from).sin6_addr.s6_addr[12], 4);
}

Address Address::local_of(int fd) {
    sockaddr_storage storage{};
    socklen_t size = sizeof storage;
    return ::getsockname(fd, reinterpret_cast<sockaddr*>(&storage), &size) == 0 ? Address(storage)
                                                                                : Address();
}

socklen_t Address::size() const {
    return family() == AF_INET ? sizeof(sockaddr_in) : sizeof(sockaddr_in6);
}

uint16_t Address::port() const {
    return ntohs(family() == AF_INET ? v4(storage_).sin_port : v6(storage_).sin6_port);
}

Address Address::with_port(uint16_t port) const {
    Address address = *this;
    (family() == AF_INET ? v4(address.storage_).sin_port : v6(address.storage_).sin6_port) =
        htons(port);
    return address;
}

bool Address::is_any() const {
    return family() == AF_INET ? v4(storage_).sin_addr.s_addr == INADDR_ANY
                               : IN6_IS_ADDR_UNSPECIFIED(&v6(storage_).sin6_addr) != 0;
}

bool Address::has_same_ip(const Address& other) const {
    if (family() != other.family()) return false;
    if (family() == AF_INET)
        return v4(storage_).sin_addr.s_addr == v4(other.storage_).sin_addr.s_addr;
    return IN6_ARE_ADDR_EQUAL(&v6(storage_).sin6_addr, &v6(other.storage_).sin6_addr);
}

std::string Address::ip() const {
    char ip[INET6_ADDRSTRLEN] = "?";
    if (family() == AF_INET)
        inet_ntop(AF_INET, &v4(storage_).sin_addr, ip, sizeof ip);
    else
        inet_ntop(AF_INET6, &v6(storage_).sin6_addr, ip, sizeof ip);
    return ip;
}

std::string Address::text() const {
    return family() == AF_INET ? fmt::format("{}:{}", ip(), port())
                               : fmt::format("[{}]:{}", ip(), port());
}

}  // namespace assent::net
