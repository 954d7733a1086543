// The wrappers that all users of GnuTLS share. A handle must be used by one thread at a time.
#pragma once

#include <fmt/format.h>
#include <gnutls/gnutls.h>
#include <gnutls/x509.h>

#include <cerrno>
#include <string>
#include <string_view>

#include "common/base/failure.h"
#include "common/base/owned.h"

namespace assent::gnutls {

using Session = Owned<gnutls_session_t, gnutls_deinit>;
using Certificate = Owned<gnutls_x509_crt_t, gnutls_x509_crt_deinit>;
using Credentials = Owned<gnutls_certificate_credentials_t, gnutls_certificate_free_credentials>;

// Throws Failure with the message "cannot ACTION: REASON" if `result` is an error of GnuTLS.
inline void check(ssize_t result, std::string_view action, int exit_code = 1) {
    if (result >= 0) return;
    throw Failure(fmt::format("cannot {}: {}", action, gnutls_strerror(int(result))), exit_code);
}

// Calls a function that stores a new handle in its first argument. Throws Failure if it fails.
template <typename Handle> Handle create(auto initialize, auto... arguments) {
    typename Handle::pointer handle = nullptr;
    check(initialize(&handle, arguments...), "initialize TLS");
    return Handle(handle);
}

// The result points into `bytes`, which GnuTLS may only read.
inline gnutls_datum_t as_datum(std::string_view bytes) {
    return {reinterpret_cast<unsigned char*>(const_cast<char*>(bytes.data())),
            unsigned(bytes.size())};
}

// Returns the first certificate in `data`, or null.
inline Certificate parse_certificate(const gnutls_datum_t& data, gnutls_x509_crt_fmt_t format) {
    gnutls_x509_crt_t handle = nullptr;
    if (gnutls_x509_crt_init(&handle) < 0) return nullptr;
    Certificate certificate(handle);
    if (gnutls_x509_crt_import(handle, &data, format) < 0) return nullptr;
    return certificate;
}

// Loads a PEM file with a client's certificate, its key and its authorities. Throws Failure.
inline Credentials load_client_credentials(const std::string& path) {
    auto result = create<Credentials>(gnutls_certificate_allocate_credentials);
    check(gnutls_certificate_set_x509_trust_file(result.get(), path.c_str(), GNUTLS_X509_FMT_PEM),
          "load " + path);
    check(gnutls_certificate_set_x509_key_file(result.get(), path.c_str(), path.c_str(),
                                               GNUTLS_X509_FMT_PEM),
          "load " + path);
    return result;
}

// Returns a non-blocking session that offers HTTP/2 and verifies the server's certificate, but
// not its name. `credentials` must outlive the session. Throws Failure.
inline Session create_http2_client(const Credentials& credentials) {
    auto session = create<Session>(gnutls_init, GNUTLS_CLIENT | GNUTLS_NONBLOCK);
    check(gnutls_set_default_priority(session.get()), "select the TLS ciphers");
    check(gnutls_credentials_set(session.get(), GNUTLS_CRD_CERTIFICATE, credentials.get()),
          "use the TLS credentials");
    const gnutls_datum_t protocol = as_datum("h2");
    check(gnutls_alpn_set_protocols(session.get(), &protocol, 1, 0), "offer HTTP/2");
    gnutls_session_set_verify_cert(session.get(), nullptr, 0);
    return session;
}

// Makes a session read and write memory. Its owner performs the I/O and enforces all deadlines.
struct MemoryTransport {
    // The session appends its ciphertext here.
    std::string& output;
    // The ciphertext that the session has not read yet.
    std::string_view input{};

    // This object must keep its address while `session` is in use.
    void attach_to(gnutls_session_t session) {
        gnutls_handshake_set_timeout(session, 0);
        gnutls_transport_set_ptr(session, this);
        gnutls_transport_set_push_function(session, [](void* self, const void* data, size_t size) {
            static_cast<MemoryTransport*>(self)->output.append(static_cast<const char*>(data),
                                                               size);
            return ssize_t(size);
        });
        gnutls_transport_set_pull_function(session, [](void* self, void* data, size_t size) {
            std::string_view& unread = static_cast<MemoryTransport*>(self)->input;
            if (unread.empty()) {
                errno = EAGAIN;
                return ssize_t(-1);
            }
            size = unread.copy(static_cast<char*>(data), size);
            unread.remove_prefix(size);
            return ssize_t(size);
        });
    }
};

}  // namespace assent::gnutls
