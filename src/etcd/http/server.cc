#include "etcd/http/server.h"

#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>

#include <cerrno>
#include <system_error>

#include "common/base/clock.h"
#include "common/base/failure.h"
#include "common/base/log.h"

namespace assent::etcd {
namespace {

constexpr int kAcceptsPerBatch = 16;
constexpr int64_t kAcceptPauseUs = 100'000;
constexpr int64_t kDeadlineCheckIntervalUs = 1'000'000;
constexpr int64_t kTlsReloadIntervalUs = 2'000'000;

// Keepalive detects that the client of a quiet watch has gone. Failures are harmless.
void tune_client_socket(int socket) {
    const auto set = [socket](int level, int option, int value) {
        setsockopt(socket, level, option, &value, sizeof value);
    };
    set(IPPROTO_TCP, TCP_NODELAY, 1);
    set(IPPROTO_TCP, TCP_KEEPIDLE, 60);
    set(IPPROTO_TCP, TCP_KEEPINTVL, 10);
    set(SOL_SOCKET, SO_KEEPALIVE, 1);
}

}  // namespace

Server::Server(Loop& loop, Service& service, const TlsFiles& tls, ServerOptions options)
    : loop_(loop), tls_files_(tls), context_(loop, service, std::move(options)) {
    if (!tls.certificate.empty()) {
        credentials_ = load_tls_credentials(tls, read_tls_files(tls));
        schedule_tls_reload();
    }
    hook_ = loop_.on_batch_end([this] { finish_batch(); });
    check_deadlines();
}

Server::~Server() {
    loop_.remove_hook(hook_);
    loop_.cancel(deadline_timer_);
    loop_.cancel(reload_timer_);
    for (const Listener& listener : listeners_) {
        loop_.cancel(listener.pause_timer);
        loop_.del_fd(listener.socket.get());
    }
    // A closed connection starts no calls, but it still tries to write the finished responses.
    for (const auto& entry : connections_) entry.second->close();
    for (const auto& entry : connections_) entry.second->flush();
    connections_.clear();
}

void Server::listen(Fd socket, Transport transport) {
    if (transport == Transport::tls && !credentials_) {
        throw Failure("cannot listen with TLS without a certificate; configure one", kExitConfig);
    }
    fcntl(socket.get(), F_SETFL, fcntl(socket.get(), F_GETFL) | O_NONBLOCK);
    watch_listener(listeners_.emplace_back(Listener{std::move(socket), transport, 0}));
}

void Server::watch_listener(Listener& listener) {
    try {
        loop_.add_fd(listener.socket.get(), Priority::low, EPOLLIN,
                     [this, &listener](uint32_t) { accept_connections(listener); });
    } catch (const Failure& failure) {
        pause_listener(listener, failure.what());
    }
}

void Server::accept_connections(Listener& listener) {
    for (int i = 0; i < kAcceptsPerBatch; ++i) {
        Fd socket(accept4(listener.socket.get(), nullptr, nullptr, SOCK_NONBLOCK | SOCK_CLOEXEC));
        if (!socket) {
            if (errno == EAGAIN || errno == EINTR || errno == ECONNABORTED) return;
            return pause_listener(listener, std::generic_category().message(errno));
        }
        try {
            adopt(std::move(socket), listener.transport);
        } catch (const Failure& failure) {
            return pause_listener(listener, failure.what());
        }
    }
}

void Server::pause_listener(Listener& listener, const std::string& reason) {
    if (accept_log_.allows(context_.now_us)) {
        ASSENT_WARNING("cannot accept a connection: {}; check the limit on open files", reason);
    }
    loop_.del_fd(listener.socket.get());
    listener.pause_timer =
        loop_.timer_once(kAcceptPauseUs, [this, &listener] { watch_listener(listener); });
}

void Server::adopt(Fd socket, Transport transport) {
    context_.now_us = raw_now_us();
    tune_client_socket(socket.get());
    auto connection =
        std::make_unique<Connection>(context_, std::move(socket),
                                     transport == Transport::tls ? credentials_ : nullptr,
                                     transport == Transport::monitor);
    Connection* const key = connection.get();
    connections_.emplace(key, std::move(connection));
}

void Server::finish_batch() {
    context_.batch_read_bytes = context_.batch_handshake_steps = 0;
    const bool is_serving = context_.service.is_serving();
    if (std::exchange(was_serving_, is_serving) && !is_serving) {
        for (const auto& entry : connections_) entry.second->close_if_carrying_calls();
    }
    // Connections that are scheduled during this loop are flushed in the next batch.
    flushing_.swap(context_.unflushed);
    for (Connection* connection : flushing_) {
        if (!connection->flush()) connections_.erase(connection);
    }
    flushing_.clear();
}

void Server::check_deadlines() {
    context_.now_us = raw_now_us();
    for (const auto& entry : connections_) entry.second->check_deadlines();
    deadline_timer_ = loop_.timer_once(kDeadlineCheckIntervalUs, [this] { check_deadlines(); });
}

void Server::schedule_tls_reload() {
    reload_timer_ = loop_.timer_once(kTlsReloadIntervalUs, [this] { reload_tls(); });
}

void Server::reload_tls() {
    // The pointer is null if the files are unchanged.
    using Reloaded = Result<std::shared_ptr<const TlsCredentials>>;
    context_.worker.compute(
        [files = tls_files_, current = credentials_]() -> Reloaded {
            try {
                TlsPem pem = read_tls_files(files);
                return pem == current->pem() ? nullptr
                                             : load_tls_credentials(files, std::move(pem));
            } catch (const Failure& failure) {
                return Error{failure.what()};
            }
        },
        [this](const Reloaded& reloaded) {
            if (reloaded && *reloaded) {
                credentials_ = *reloaded;
                ASSENT_NOTICE("reloaded the TLS files; new connections use them");
            } else if (!reloaded && reloaded.error() != reload_error_) {
                ASSENT_ERROR("keeping the previous TLS files: {}", reloaded.error());
            }
            reload_error_ = reloaded ? "" : reloaded.error();
            schedule_tls_reload();
        });
}

}  // namespace assent::etcd
