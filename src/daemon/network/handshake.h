// The handshake of a peer connection, without any I/O. Each side sends a HELLO with a fresh nonce
// and then proves that it knows the secrets of both nodes (keys.h). The proof covers the node IDs,
// incarnations, nonces, direction and connection terms. It also covers the addresses and ports of
// both ends, so that an attacker cannot relay it.
//
// The initiator sends its proof first. Until then, the acceptor reveals only the following: random
// values, whether it uses TLS, and whether it knows the initiator's secret.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "common/net/address.h"
#include "common/net/keys.h"
#include "proto/peer.pb.h"

namespace assent::net {

class Handshake {
  public:
    // Creates the handshake for the initiator, which connects to `peer`.
    Handshake(const Keyring& keys, NodeId peer);
    // Creates the handshake for the acceptor.
    explicit Handshake(const Keyring& keys);

    bool is_initiator() const { return is_initiator_; }
    // Returns the payload of this side's HELLO.
    std::string hello(bool tls = false) const;
    // Processes the peer's HELLO. Returns false if it is malformed or a HELLO was already received.
    bool receive_hello(std::string_view hello);
    bool has_peer_hello() const { return !remote().nonce.empty(); }
    // Records the addresses of the connection as getsockname() and getpeername() report them.
    void set_addresses(const Address& local_address, const Address& peer);

    // Returns the identity that the peer claims. It is authentic only after verify_proof()
    // succeeds.
    const KeyId& peer() const { return remote().key; }
    // Returns whether the peer requested TLS in its HELLO.
    bool wants_tls() const { return wants_tls_; }
    // Returns whether the peer reported in its HELLO that it knows this node's secret.
    bool is_known_by_peer() const { return is_known_by_peer_; }
    // Returns whether this node has received the secret of the peer's claimed incarnation.
    bool knows_peer() const { return has_peer_hello() && keys_.knows(peer()); }

    // Returns the pre-shared key for TLS on this connection, or an empty string if the peer's
    // secret is unknown.
    std::string tls_secret() const {
        return has_peer_hello() ? sign("assent link 1: TLS", "") : std::string();
    }
    // Returns the payload of this side's PROOF, which includes `terms`. Returns an empty string if
    // the peer's secret is unknown.
    std::string proof(const pb::ConnectionTerms& terms) const;
    // Verifies the peer's PROOF. Returns the peer's terms, or nothing if the proof is invalid.
    std::optional<pb::ConnectionTerms> verify_proof(std::string_view proof) const;

  private:
    struct Endpoint {
        KeyId key;
        std::string nonce;
        std::string address;
    };
    const Endpoint& local() const { return is_initiator_ ? initiator_ : acceptor_; }
    const Endpoint& remote() const { return is_initiator_ ? acceptor_ : initiator_; }
    Endpoint& remote() { return is_initiator_ ? acceptor_ : initiator_; }
    std::string sign(std::string_view purpose, std::string_view terms) const;

    const Keyring& keys_;
    const bool is_initiator_;
    Endpoint initiator_;
    Endpoint acceptor_;
    bool wants_tls_ = false;
    bool is_known_by_peer_ = false;
};

}  // namespace assent::net
