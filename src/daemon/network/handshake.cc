// Builds and verifies the HELLO and PROOF payloads of the peer handshake.
#include "daemon/network/handshake.h"

#include "common/net/frames.h"

namespace assent::net {

namespace {

// Appends a field with a length prefix, so that different field lists never produce the same text.
void append_field(std::string& text, std::string_view field) {
    text.append(frame_length(field.size())).append(field);
}

const char* proof_label(bool is_initiator) {
    // These labels are part of the protocol and must not change.
    return is_initiator ? "assent link 1: dialler" : "assent link 1: acceptor";
}

}  // namespace

Handshake::Handshake(const Keyring& keys, NodeId peer) : keys_(keys), is_initiator_(true) {
    initiator_ = {keys.self(), generate_nonce(), {}};
    acceptor_.key.node = peer;
}

Handshake::Handshake(const Keyring& keys) : keys_(keys), is_initiator_(false) {
    acceptor_ = {keys.self(), generate_nonce(), {}};
}

std::string Handshake::hello(bool tls) const {
    pb::ConnectionHello hello;
    // Only the initiator sends its node ID, because it already knows which node it connected to.
    if (is_initiator_) hello.set_node(local().key.node.value);
    hello.set_incarnation(local().key.incarnation.value);
    hello.set_nonce(local().nonce);
    hello.set_tls(tls);
    hello.set_knows_peer(!is_initiator_ && knows_peer());
    return hello.SerializeAsString();
}

bool Handshake::receive_hello(std::string_view payload) {
    pb::ConnectionHello hello;
    if (has_peer_hello() || !hello.ParseFromArray(payload.data(), int(payload.size())))
        return false;
    if (hello.nonce().size() != local().nonce.size()) return false;
    if (!is_initiator_) remote().key.node = NodeId(hello.node());
    remote().key.incarnation = Incarnation(hello.incarnation());
    remote().nonce = hello.nonce();
    wants_tls_ = hello.tls();
    is_known_by_peer_ = hello.knows_peer();
    return true;
}

void Handshake::set_addresses(const Address& local_address, const Address& peer) {
    initiator_.address = (is_initiator_ ? local_address : peer).text();
    acceptor_.address = (is_initiator_ ? peer : local_address).text();
}

std::string Handshake::sign(std::string_view purpose, std::string_view terms) const {
    std::string text;
    append_field(text, purpose);
    for (const Endpoint* endpoint : {&initiator_, &acceptor_}) {
        append_field(text, std::to_string(endpoint->key.node.value));
        append_field(text, std::to_string(endpoint->key.incarnation.value));
        append_field(text, endpoint->nonce);
        append_field(text, endpoint->address);
    }
    append_field(text, terms);
    return keys_.sign(initiator_.key, acceptor_.key, text);
}

std::string Handshake::proof(const pb::ConnectionTerms& terms) const {
    const std::string bytes = terms.SerializeAsString();
    const std::string proof =
        has_peer_hello() ? sign(proof_label(is_initiator_), bytes) : std::string();
    return proof.empty() ? proof : proof + bytes;
}

std::optional<pb::ConnectionTerms> Handshake::verify_proof(std::string_view payload) const {
    if (!has_peer_hello() || payload.size() < kProofBytes) return std::nullopt;
    const std::string_view bytes = payload.substr(kProofBytes);
    pb::ConnectionTerms terms;
    if (!are_proofs_equal(payload.substr(0, kProofBytes), sign(proof_label(!is_initiator_), bytes)))
        return std::nullopt;
    if (!terms.ParseFromArray(bytes.data(), int(bytes.size()))) return std::nullopt;
    return terms;
}

}  // namespace assent::net
