#include "connection.h"

#include <sys/epoll.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>

#include <fmt/format.h>

#include "common/net/tcp.h"
#include "proto/client.pb.h"

namespace assent::peers {
namespace {

constexpr std::chrono::milliseconds kReconnectDelay(10);

}  // namespace

net::Address parse_address(const std::string& endpoint) {
    const size_t colon = endpoint.rfind(':');
    const auto address =
        colon == std::string::npos
            ? Result<net::Address>(Error{"no port"})
            : net::Address::parse(endpoint.substr(0, colon),
                                  uint16_t(std::stoul(endpoint.substr(colon + 1))));
    if (!address)
        throw Failure(
            fmt::format("invalid address '{}' (expected IP:PORT): {}", endpoint, address.error()));
    return *address;
}

Connection::Connection(lib::Reactor& reactor, const std::string& endpoint, std::string pem_file)
    : reactor_(reactor), endpoint_(endpoint), pem_file_(std::move(pem_file)),
      address_(parse_address(endpoint)) {}

void Connection::connect(lib::Time until) {
    while (!is_ready_ && lib::Clock::now() < until) {
        const lib::Time now = lib::Clock::now();
        tick(now);
        flush(now);
        reactor_.run_ready(std::min(until, now + kReconnectDelay));
    }
    if (!is_ready_)
        throw Failure(fmt::format("cannot connect to {}: {}", endpoint_, last_error_),
                      pb::TIMED_OUT);
}

void Connection::tick(lib::Time now) {
    if (!socket_ && now >= reconnect_at_) open_connection();
}

void Connection::open_connection() {
    socket_ = Fd(::socket(address_.family(), SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
    net::tune_tcp(socket_.get());
    if (::connect(socket_.get(), address_.data(), address_.size()) != 0 && errno != EINPROGRESS)
        return handle_disconnect(std::strerror(errno));
    connecting_ = wants_write_ = true;
    reactor_.add(socket_.get(), EPOLLIN | EPOLLOUT, *this);
}

void Connection::mark_ready() {
    is_ready_ = true;
    ++connects_;
}

void Connection::handle_disconnect(const std::string& message) {
    socket_ = Fd();
    last_error_ = message;
    reconnect_at_ = lib::Clock::now() + kReconnectDelay;
    is_ready_ = false;
    in_.clear();
    out_.clear();
    unencrypted_.clear();
    tls_.reset();
    for (auto& [number, done] : std::exchange(pending_, {}))
        done(pb::UNKNOWN, endpoint_ + ": " + message);
}

void Connection::finish(uint64_t number, const std::string& error) {
    const auto it = pending_.find(number);
    if (it == pending_.end()) return;
    const Done done = std::move(it->second);
    pending_.erase(it);
    done(error.empty() ? pb::DONE : pb::OTHER_ERROR, error);
}

void Connection::ready(uint32_t) {
    if (!socket_) return;
    if (connecting_) {
        int error = 0;
        socklen_t size = sizeof error;
        ::getsockopt(socket_.get(), SOL_SOCKET, SO_ERROR, &error, &size);
        if (error) return handle_disconnect(std::strerror(error));
        connecting_ = false;
        if (uses_tls()) tls_.emplace(pem_file_, out_);
        on_connected();
    }
    char buffer[256 << 10];
    const ssize_t n = ::recv(socket_.get(), buffer, sizeof buffer, 0);
    if (n == 0) return handle_disconnect("the server closed the connection");
    if (n < 0 && errno != EAGAIN && errno != EINTR) return handle_disconnect(std::strerror(errno));
    const std::string_view bytes(buffer, n > 0 ? size_t(n) : 0);
    try {
        if (tls_)
            tls_->decrypt(bytes, in_);
        else
            in_ += bytes;
        in_.erase(0, parse_input(in_));
    } catch (const Failure& failure) {
        handle_disconnect(failure.what());
    }
}

void Connection::flush(lib::Time) {
    if (!socket_ || connecting_) return;
    if (tls_) tls_->encrypt(unencrypted_);
    if (!out_.empty()) {
        const ssize_t n = ::send(socket_.get(), out_.data(), out_.size(), MSG_NOSIGNAL);
        if (n < 0 && errno != EAGAIN && errno != EINTR)
            return handle_disconnect(std::strerror(errno));
        if (n > 0) out_.erase(0, size_t(n));
    }
    if (wants_write_ == !out_.empty()) return;
    wants_write_ = !out_.empty();
    reactor_.modify(socket_.get(), wants_write_ ? EPOLLIN | EPOLLOUT : EPOLLIN, *this);
}

}  // namespace assent::peers
