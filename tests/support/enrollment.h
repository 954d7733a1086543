// Adds simulated clusters to an arbiter on this host, as `assentctl arbiter add` does. The
// functions block for up to 20 seconds, and throw Failure on errors.
#pragma once

#include <poll.h>

#include <cerrno>

#include "arbiter/connection/control_client.h"
#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/net/address.h"
#include "common/net/frames.h"
#include "common/net/tcp.h"
#include "common/net/tls.h"
#include "common/net/token_key.h"

namespace assent::test {

inline pb::ArbiterControl make_token_request(const net::TlsKey& key, uint32_t uses) {
    pb::ArbiterControl request;
    request.mutable_add_token()->set_identity(key.identity);
    request.mutable_add_token()->set_secret(key.secret);
    request.mutable_add_token()->set_expires_ms(wall_now_ms() + 3'600'000);
    request.mutable_add_token()->set_remaining_uses(uses);
    return request;
}

// Returns the arbiter's response to `frame`, or an empty string if it closes the connection.
inline std::string send_with_token(uint16_t port, const net::TlsKey& token,
                                   const std::string& frame) {
    const net::Address address = *net::Address::parse("127.0.0.1", port);
    const Fd socket(::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0));
    if (::connect(socket.get(), address.data(), address.size()) != 0)
        throw Failure("cannot connect to the arbiter");
    net::tune_tcp(socket.get());
    net::Tls tls(socket.get(), token);
    const auto wait_for_input = [&] {
        if (pollfd entry{socket.get(), POLLIN, 0};
            !tls.has_input() && ::poll(&entry, 1, 20'000) < 1)
            throw Failure("the arbiter has not responded");
    };
    std::string bytes = net::frame_length(frame.size()) + frame;
    for (const iovec buffer{bytes.data(), bytes.size()}; tls.send(&buffer, 1) < 0; wait_for_input())
        if (errno != EAGAIN) return "";
    for (net::FrameReader reader(4096);;) {
        wait_for_input();
        const auto result = reader.read_from(tls, 4096);
        if (std::string_view response; reader.next(response)) return std::string(response);
        if (result != net::FrameReader::ReadResult::open) return "";
    }
}

inline void enroll_clusters(const std::string& control_socket, uint16_t port,
                            const std::vector<net::TlsKey>& keys) {
    const net::TlsKey token = net::generate_token_key("arbiter");
    arbiter::send_control_request(control_socket, make_token_request(token, uint32_t(keys.size())));
    for (const net::TlsKey& key : keys) {
        if (const std::string reply = send_with_token(port, token, net::format_key_line(key));
            reply != "ok")
            throw Failure("the arbiter has refused a cluster: " + reply);
    }
}

}  // namespace assent::test
