// Resolves host names. An event loop must use net::Resolver instead, which does not block.
#pragma once

#include <netdb.h>

#include <cstring>
#include <string>
#include <vector>

#include "common/base/owned.h"

namespace assent {

struct SocketAddress {
    sockaddr_storage bytes{};
    socklen_t size = 0;

    const sockaddr* get() const { return reinterpret_cast<const sockaddr*>(&bytes); }
    int family() const { return bytes.ss_family; }
};

struct LookupResult {
    // An EAI_* code, or 0 if there is at least one address.
    int error = 0;
    std::vector<SocketAddress> addresses{};
};

// Calls getaddrinfo() with the AI_* `flags`. Blocks without a time limit unless they include
// AI_NUMERICHOST. Thread-safe.
inline LookupResult look_up_addresses(const std::string& host, const std::string& port,
                                      int flags = 0, int family = AF_UNSPEC) {
    addrinfo hints{}, *first = nullptr;
    hints.ai_flags = flags;
    hints.ai_family = family;
    hints.ai_socktype = SOCK_STREAM;
    LookupResult result{::getaddrinfo(host.c_str(), port.c_str(), &hints, &first)};
    const Owned<addrinfo*, ::freeaddrinfo> owner(first);
    for (const addrinfo* entry = first; entry; entry = entry->ai_next) {
        SocketAddress& address = result.addresses.emplace_back();
        address.size = entry->ai_addrlen;
        std::memcpy(&address.bytes, entry->ai_addr, address.size);
    }
    return result;
}

}  // namespace assent
