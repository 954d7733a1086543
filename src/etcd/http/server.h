// The network server: gRPC over HTTP/2 and the JSON gateway over HTTP/1.1, on the same ports.
#pragma once

#include <list>
#include <memory>
#include <string>
#include <unordered_map>
#include <vector>

#include "etcd/http/connection.h"

namespace assent::etcd {

// What a listening socket serves. `monitor` is plain HTTP with only the pages.
enum class Transport { plain, tls, monitor };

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
    size_t connection_count() const { return connections_.size(); }

  private:
    struct Listener {
        Fd socket;
        Transport transport = Transport::plain;
        Loop::TimerId pause_timer = 0;
    };

    void watch_listener(Listener& listener);
    void accept_connections(Listener& listener);
    void pause_listener(Listener& listener, const std::string& reason);
    void finish_batch();
    void check_deadlines();
    void schedule_tls_reload();
    void reload_tls();

    Loop& loop_;
    const TlsFiles tls_files_;
    std::shared_ptr<const TlsCredentials> credentials_;
    // The reason why the last reload failed, so that it is logged only once.
    std::string reload_error_;
    ServerContext context_;
    std::list<Listener> listeners_;
    std::unordered_map<Connection*, std::unique_ptr<Connection>> connections_;
    std::vector<Connection*> flushing_;
    bool was_serving_ = true;
    LogThrottle accept_log_;
    Loop::HookId hook_ = 0;
    Loop::TimerId deadline_timer_ = 0;
    Loop::TimerId reload_timer_ = 0;
};

}  // namespace assent::etcd
