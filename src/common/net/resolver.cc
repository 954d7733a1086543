// Runs getaddrinfo() on a detached thread.
#include "common/net/resolver.h"

#include <netdb.h>

#include <atomic>
#include <cstring>
#include <exception>

#include "common/base/detached_thread.h"

namespace assent::net {

struct Resolver::Lookup {
    std::string host, port;
    std::vector<SocketAddress> addresses;
    // The EAI_* result of getaddrinfo().
    int error = 0;
    std::atomic<bool> done = false;

    void run(int flags) {
        addrinfo hints{};
        hints.ai_socktype = SOCK_STREAM;
        hints.ai_flags = flags;
        addrinfo* found = nullptr;
        error = ::getaddrinfo(host.c_str(), port.c_str(), &hints, &found);
        for (const addrinfo* entry = found; entry; entry = entry->ai_next) {
            SocketAddress address;
            if (entry->ai_addrlen > sizeof address.bytes) continue;
            std::memcpy(&address.bytes, entry->ai_addr, entry->ai_addrlen);
            address.size = entry->ai_addrlen;
            addresses.push_back(address);
        }
        if (found) ::freeaddrinfo(found);
    }
    void finish() {
        try {
            run(0);
        } catch (const std::exception&) {
            error = EAI_MEMORY;
        }
        done = true;
    }
};

// Starts an asynchronous lookup. Does not use getaddrinfo_a(), because lookups must also work in a
// child process after fork().
void Resolver::start(const std::string& endpoint) {
    const size_t colon = endpoint.rfind(':');
    lookup_ = std::make_shared<Lookup>();
    std::string& host = lookup_->host;
    host = endpoint.substr(0, colon);
    if (host.size() > 2 && host.front() == '[' && host.back() == ']')
        host = host.substr(1, host.size() - 2);
    lookup_->port = endpoint.substr(colon + 1);
    lookup_->run(AI_NUMERICHOST);
    lookup_->done = lookup_->error != EAI_NONAME;
    if (lookup_->done) return;
    if (run_detached([lookup = lookup_] { lookup->finish(); })) return;
    lookup_->error = EAI_AGAIN;
    lookup_->done = true;
}

bool Resolver::is_busy() const { return !lookup_->done; }

std::string Resolver::error() const {
    return lookup_->error == 0 ? std::string() : ::gai_strerror(lookup_->error);
}

std::vector<SocketAddress> Resolver::addresses() const { return lookup_->addresses; }

}  // namespace assent::net
