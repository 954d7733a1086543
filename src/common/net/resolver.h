// Resolves HOST:PORT without blocking the caller, because getaddrinfo() has no time limit.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "common/base/address_lookup.h"

namespace assent::net {

class Resolver {
  public:
    // Starts resolving HOST:PORT or [IPv6]:PORT. A numeric address is resolved immediately. A name
    // is resolved on a separate thread, which may outlive the Resolver.
    void start(const std::string& endpoint);
    // Returns whether the lookup is still in progress. Once it has finished, either error()
    // describes the failure or addresses() returns at least one address.
    bool is_busy() const;
    std::string error() const;
    std::vector<SocketAddress> addresses() const;

  private:
    struct Lookup;
    std::shared_ptr<Lookup> lookup_;
};

}  // namespace assent::net
