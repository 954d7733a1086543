// The client side of a TLS session for HTTP/2. It works on byte buffers and performs no I/O.
#pragma once

#include <string>
#include <string_view>

#include "common/net/gnutls_wrappers.h"

namespace assent::peers {

// All functions throw Failure if GnuTLS reports a fatal error.
class TlsClient {
  public:
    // `pem_file` contains a self-signed certificate and its private key. The client presents that
    // certificate and trusts no other. Encrypted bytes are appended to `output`, starting with the
    // ClientHello; `output` must outlive this object.
    TlsClient(const std::string& pem_file, std::string& output);
    TlsClient(const TlsClient&) = delete;
    TlsClient& operator=(const TlsClient&) = delete;

    // Consumes bytes from the server and appends the decrypted data to `plaintext`.
    void decrypt(std::string_view ciphertext, std::string& plaintext);
    // Encrypts and clears `plaintext`. Does nothing until the handshake is complete.
    void encrypt(std::string& plaintext);

  private:
    void continue_handshake();

    gnutls::Credentials credentials_;
    gnutls::Session session_;
    gnutls::MemoryTransport transport_;
    bool established_ = false;
};

}  // namespace assent::peers
