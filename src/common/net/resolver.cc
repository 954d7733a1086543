// Runs getaddrinfo() on a detached thread.
#include "common/net/resolver.h"

#include <atomic>
#include <exception>

#include "common/base/detached_thread.h"

namespace assent::net {

struct Resolver::Lookup {
    std::string host, port;
    LookupResult result;
    std::atomic<bool> done = false;

    void finish() {
        try {
            result = look_up_addresses(host, port);
        } catch (const std::exception&) {
            result.error = EAI_MEMORY;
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
    lookup_->result = look_up_addresses(host, lookup_->port, AI_NUMERICHOST);
    lookup_->done = lookup_->result.error != EAI_NONAME;
    if (lookup_->done) return;
    if (run_detached([lookup = lookup_] { lookup->finish(); })) return;
    lookup_->result.error = EAI_AGAIN;
    lookup_->done = true;
}

bool Resolver::is_busy() const { return !lookup_->done; }

std::string Resolver::error() const {
    return lookup_->result.error == 0 ? std::string() : ::gai_strerror(lookup_->result.error);
}

std::vector<SocketAddress> Resolver::addresses() const { return lookup_->result.addresses; }

}  // namespace assent::net
