#include "admin/connections/connection.h"

#include <fmt/format.h>
#include <poll.h>

#include <cstring>

#include "common/net/frames.h"
#include "common/net/tcp.h"
#include "common/net/token_key.h"

namespace assent::admin {
namespace {

constexpr size_t kMaxFrameBytes = 2 * kMaxHostFilesBytes;
constexpr Seconds kConnectTimeout(2);
constexpr char kClosedError[] = "the other side closed the connection or did not accept the key";

}  // namespace

Fd connect_socket(const std::string& host, uint16_t port) {
    std::string cause = "the name is unknown";
    for (const net::Address& address : resolve_host(host, port)) {
        Fd socket(::socket(address.family(), SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
        int error = ETIMEDOUT;
        socklen_t size = sizeof error;
        if (!socket ||
            (::connect(socket.get(), address.data(), address.size()) != 0 && errno != EINPROGRESS))
            error = errno;
        else if (wait_for_descriptor(socket.get(), POLLOUT, deadline_after(kConnectTimeout)))
            ::getsockopt(socket.get(), SOL_SOCKET, SO_ERROR, &error, &size);
        if (!error) return socket;
        cause = std::strerror(error);
    }
    fail(fmt::format("cannot connect to TCP port {} of {}: {}", port, host, cause));
}

net::TlsKey Token::read_key(std::string_view purpose) const {
    return secret_file.empty() ? key : net::read_token_key(purpose, secret_file);
}

Token parse_token(std::string_view text) {
    text = text.substr(0, text.find_last_not_of(" \r\n") + 1);
    const size_t at = text.find('@');
    const auto keys = net::parse_keys(text.substr(0, at));
    if (!keys || keys->size() != 1)
        fail("the token is malformed. Copy the whole line that the 'token' command has printed",
             ExitCode::bad_data);
    return {keys->front(), at == std::string_view::npos ? "" : std::string(text.substr(at + 1))};
}

Connection::Connection(const std::string& host, uint16_t port, const net::TlsKey& key)
    : socket_(connect_socket(host, port)), tls_(socket_.get(), key) {
    net::tune_tcp(socket_.get());
}

Connection::Connection(Fd socket, net::Tls::SecretLookupFn find_secret)
    : socket_(std::move(socket)), tls_(socket_.get(), std::move(find_secret)) {
    net::tune_tcp(socket_.get());
}

void Connection::wait(short events, TimePoint deadline) const {
    if (!wait_for_descriptor(socket_.get(), events, deadline))
        fail("the other side did not respond in time");
}

void Connection::wait_to_send(TimePoint deadline) const {
    if (errno != EAGAIN) fail(kClosedError);
    if (!tls_.is_waiting_for_input())
        wait(POLLOUT, deadline);
    else if (!tls_.has_input())
        wait(POLLIN, deadline);
}

void Connection::finish_handshake(TimePoint deadline) {
    while (tls_.send(nullptr, 0) < 0) wait_to_send(deadline);
}

void Connection::send(const std::string& frame, TimePoint deadline) {
    std::string bytes = net::frame_length(frame.size()) + frame;
    for (size_t offset = 0; offset < bytes.size();) {
        const iovec buffer{bytes.data() + offset, bytes.size() - offset};
        const ssize_t size = tls_.send(&buffer, 1);
        if (size >= 0)
            offset += size_t(size);
        else
            wait_to_send(deadline);
    }
    while (!tls_.flush()) {
        if (errno != EAGAIN) fail(kClosedError);
        wait(POLLOUT, deadline);
    }
}

std::string Connection::receive(TimePoint deadline) {
    net::FrameReader reader(kMaxFrameBytes);
    for (;;) {
        if (!tls_.has_input()) wait(POLLIN, deadline);
        const auto result = reader.read_from(tls_, 64u << 10);
        if (std::string_view frame; reader.next(frame)) return std::string(frame);
        if (reader.is_broken()) fail("the other side sent an oversized message");
        if (result != net::FrameReader::ReadResult::open) fail(kClosedError);
    }
}

}  // namespace assent::admin
