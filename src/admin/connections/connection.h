// A blocking, framed TLS connection to an agent or an arbiter, and the tokens that authenticate it.
#pragma once

#include <string>
#include <string_view>

#include "admin/host/system.h"
#include "common/base/fd.h"
#include "common/net/tls.h"

namespace assent::admin {

// Returns a connected non-blocking socket. Throws Failure after two seconds per address.
Fd connect_socket(const std::string& host, uint16_t port);

// The token of a command. The operator may have given neither `key` nor `secret_file`.
struct Token {
    net::TlsKey key{};
    // The node that has issued a join token. Empty in the token of an arbiter.
    std::string host{};
    // The file with a secret that was chosen in advance, which replaces `key`.
    std::string secret_file{};

    bool is_given() const { return !key.identity.empty() || !secret_file.empty(); }
    // Returns `key`, or reads the file as net::read_token_key() does. Call it only when the key is
    // needed, so that a command whose work is done needs no file.
    net::TlsKey read_key(std::string_view purpose) const;
};

// Parses "IDENTITY:SECRET" or "IDENTITY:SECRET@HOST". Throws a Failure that omits the secret.
Token parse_token(std::string_view text);

// Not thread-safe. All functions throw Failure if the connection fails or a deadline passes.
class Connection {
  public:
    // Connects as a client. The handshake is part of the first send().
    Connection(const std::string& host, uint16_t port, const net::TlsKey& key);
    // Acts as the server on an accepted non-blocking socket.
    Connection(Fd socket, net::Tls::SecretLookupFn find_secret);

    // Completes the handshake without sending a frame, which proves that the server has the key.
    void finish_handshake(TimePoint deadline);
    void send(const std::string& frame, TimePoint deadline);
    std::string receive(TimePoint deadline);
    // Returns the client's identity after the server has received a frame.
    const std::string& identity() const { return tls_.identity(); }
    std::string local_ip() const { return net::Address::local_of(socket_.get()).ip(); }

  private:
    void wait(short events, TimePoint deadline) const;
    // Waits until a failed call of Tls::send() can be repeated. Reads errno.
    void wait_to_send(TimePoint deadline) const;

    Fd socket_;
    net::Tls tls_;
};

}  // namespace assent::admin
