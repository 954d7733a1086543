#include "tls_client.h"

#include <cerrno>

#include "common/base/failure.h"

namespace assent::peers {
namespace {

constexpr size_t kMaxRecordBytes = 16 << 10;

// Returns `result` unless it is a fatal GnuTLS error.
ssize_t check(ssize_t result, const char* operation) {
    if (result < 0 && gnutls_error_is_fatal(int(result)))
        throw Failure(std::string("TLS: cannot ") + operation + ": " +
                      gnutls_strerror(int(result)));
    return result;
}

}  // namespace

TlsClient::TlsClient(const std::string& pem_file, std::string& output) : output_(output) {
    gnutls_certificate_credentials_t credentials = nullptr;
    check(gnutls_certificate_allocate_credentials(&credentials), "allocate credentials");
    credentials_.reset(credentials);
    const char* path = pem_file.c_str();
    check(gnutls_certificate_set_x509_trust_file(credentials, path, GNUTLS_X509_FMT_PEM),
          "load the certificate");
    check(gnutls_certificate_set_x509_key_file(credentials, path, path, GNUTLS_X509_FMT_PEM),
          "load the private key");

    gnutls_session_t session = nullptr;
    check(gnutls_init(&session, GNUTLS_CLIENT | GNUTLS_NONBLOCK), "create a session");
    session_.reset(session);
    check(gnutls_set_default_priority(session), "select ciphers");
    check(gnutls_credentials_set(session, GNUTLS_CRD_CERTIFICATE, credentials), "set credentials");
    gnutls_session_set_verify_cert(session, nullptr, 0);
    unsigned char http2[] = {'h', '2'};
    const gnutls_datum_t protocol{http2, sizeof http2};
    check(gnutls_alpn_set_protocols(session, &protocol, 1, GNUTLS_ALPN_MANDATORY), "offer HTTP/2");
    gnutls_transport_set_ptr(session, this);
    gnutls_transport_set_push_function(session, push);
    gnutls_transport_set_pull_function(session, pull);
    // The caller enforces the connection timeout.
    gnutls_handshake_set_timeout(session, 0);
    continue_handshake();
}

void TlsClient::continue_handshake() {
    established_ = check(gnutls_handshake(session_.get()), "complete the handshake") == 0;
}

void TlsClient::decrypt(std::string_view ciphertext, std::string& plaintext) {
    input_ = ciphertext;
    while (!input_.empty()) {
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

ssize_t TlsClient::push(void* self, const void* bytes, size_t size) {
    static_cast<TlsClient*>(self)->output_.append(static_cast<const char*>(bytes), size);
    return ssize_t(size);
}

ssize_t TlsClient::pull(void* self, void* bytes, size_t size) {
    auto& client = *static_cast<TlsClient*>(self);
    if (client.input_.empty()) {
        gnutls_transport_set_errno(client.session_.get(), EAGAIN);
        return -1;
    }
    const size_t copied = client.input_.copy(static_cast<char*>(bytes), size);
    client.input_.remove_prefix(copied);
    return ssize_t(copied);
}

}  // namespace assent::peers
