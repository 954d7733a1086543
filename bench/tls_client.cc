#include "tls_client.h"

namespace assent::peers {
namespace {

constexpr size_t kMaxRecordBytes = 16 << 10;

// Returns `result` unless it is a fatal GnuTLS error.
ssize_t check(ssize_t result, const char* operation) {
    if (gnutls_error_is_fatal(int(result))) gnutls::check(result, operation);
    return result;
}

}  // namespace

TlsClient::TlsClient(const std::string& pem_file, std::string& output)
    : credentials_(gnutls::load_client_credentials(pem_file)),
      session_(gnutls::create_http2_client(credentials_)), transport_{output} {
    transport_.attach_to(session_.get());
    continue_handshake();
}

void TlsClient::continue_handshake() {
    established_ = check(gnutls_handshake(session_.get()), "complete the TLS handshake") == 0;
}

void TlsClient::decrypt(std::string_view ciphertext, std::string& plaintext) {
    transport_.input = ciphertext;
    while (!transport_.input.empty()) {
        if (!established_) {
            continue_handshake();
            continue;
        }
        char record[kMaxRecordBytes];
        const ssize_t size =
            check(gnutls_record_recv(session_.get(), record, sizeof record), "decrypt");
        if (size == 0) throw Failure("the server closed the TLS session");
        if (size > 0) plaintext.append(record, size_t(size));
    }
}

void TlsClient::encrypt(std::string& plaintext) {
    if (!established_) return;
    for (std::string_view rest = plaintext; !rest.empty();) {
        const ssize_t size =
            check(gnutls_record_send(session_.get(), rest.data(), rest.size()), "encrypt");
        if (size > 0) rest.remove_prefix(size_t(size));
    }
    plaintext.clear();
}

}  // namespace assent::peers
