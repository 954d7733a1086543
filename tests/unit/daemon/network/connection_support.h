// A test peer on a raw socket. It completes the peer handshake and then sends whatever the test
// specifies.
#pragma once

#include <sys/socket.h>

#include <optional>
#include <string>

#include "common/base/fd.h"
#include "common/net/frames.h"
#include "daemon/network/handshake.h"
#include "daemon/network/peer_connections.h"

namespace assent::test {

class BareConnection {
  public:
    // `keys` must contain the other node's secret. Otherwise the handshake stops after the HELLO.
    explicit BareConnection(const net::Keyring& keys) : keys_(keys) {}

    // Starts the handshake as the initiator of a connection to `peer`.
    void start_as_initiator(Fd socket, NodeId peer) {
        reset(std::move(socket));
        handshake_.emplace(keys_, peer);
        send(net::FrameKind::hello, handshake_->hello());
    }
    void start_as_acceptor(Fd socket) {
        reset(std::move(socket));
        handshake_.emplace(keys_);
    }

    // Processes the available input without blocking. Returns true once the peer has authenticated.
    bool step() {
        if (!socket_ || is_authenticated_) return is_authenticated_;
        in_.read_from(socket_.get(), 64u << 10);
        for (std::string_view frame; !is_authenticated_ && in_.next(frame);) handle_frame(frame);
        return is_authenticated_;
    }

    void send(net::FrameKind kind, const std::string& payload) { send(char(kind) + payload); }
    void send(const std::string& frame) { send_bytes(net::frame_length(frame.size()) + frame); }
    void send_bytes(const std::string& bytes) {
        (void)!::send(socket_.get(), bytes.data(), bytes.size(), MSG_DONTWAIT | MSG_NOSIGNAL);
    }
    const Fd& socket() const { return socket_; }
    const std::string& refusal() const { return refusal_; }

    // The terms that this side sends with its proof.
    pb::ConnectionTerms terms;

  private:
    void reset(Fd socket) {
        socket_ = std::move(socket);
        in_ = net::FrameReader(1u << 20);
        is_authenticated_ = false;
        refusal_.clear();
    }

    void handle_frame(std::string_view frame) {
        const std::string payload(frame.substr(1));
        if (frame[0] == char(net::FrameKind::hello)) {
            sockaddr_storage peer{};
            socklen_t size = sizeof peer;
            ::getpeername(socket_.get(), reinterpret_cast<sockaddr*>(&peer), &size);
            handshake_->set_addresses(net::Address::local_of(socket_.get()), net::Address(peer));
            if (!handshake_->receive_hello(payload)) return;
            if (handshake_->is_initiator())
                send(net::FrameKind::proof, handshake_->proof(terms));
            else
                send(net::FrameKind::hello, handshake_->hello());
        } else if (const auto peer_terms = handshake_->verify_proof(payload)) {
            if (!handshake_->is_initiator()) send(net::FrameKind::proof, handshake_->proof(terms));
            refusal_ = peer_terms->refusal();
            is_authenticated_ = true;
        }
    }

    const net::Keyring& keys_;
    Fd socket_;
    net::FrameReader in_{0};
    std::optional<net::Handshake> handshake_;
    bool is_authenticated_ = false;
    std::string refusal_;
};

}  // namespace assent::test
