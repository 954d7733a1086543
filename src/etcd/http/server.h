// The network server: gRPC over HTTP/2 and the JSON gateway over HTTP/1.1, on the same ports.
#pragma once

#include <memory>
#include <string>

#include "common/base/fd.h"
#include "common/base/loop.h"
#include "etcd/rpc/call_statistics.h"
#include "etcd/store/validation.h"

namespace assent::etcd {

// The paths of PEM files, and the options of TLS. The server reloads the files when they change.
struct TlsFiles {
    std::string certificate;
    std::string key;
    // The authorities whose client certificates are accepted, or empty for none.
    std::string client_ca;
    // The versions of the protocol that clients may use. At least one must be allowed.
    bool allows_tls_1_2 = true;
    bool allows_tls_1_3 = true;
};

// Throws Failure with the exit code kExitConfig if the files cannot be used.
void check_tls_files(const TlsFiles& files);

// What a listening socket serves. `monitor` is plain HTTP with only the pages.
enum class Transport { plain, tls, monitor };

struct ServerOptions {
    RequestLimits limits;
    // The server updates these counters.
    std::shared_ptr<CallStatistics> statistics = std::make_shared<CallStatistics>();
};

// Use a server only on the loop's thread. `loop` and `service` must outlive it.
class Server {
  public:
    // Throws Failure if `tls` names files that cannot be used.
    Server(Loop& loop, Service& service, const TlsFiles& tls, ServerOptions options = {});
    ~Server();

    // Accepts connections on a listening TCP socket.
    void listen(Fd socket, Transport transport);
    // Serves a connected stream socket, as if it had been accepted.
    void adopt(Fd socket, Transport transport);
    size_t connection_count() const;

  private:
    class Impl;
    std::unique_ptr<Impl> impl_;
};

}  // namespace assent::etcd
