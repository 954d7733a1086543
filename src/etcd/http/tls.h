// TLS with X.509 certificates. A session works on memory; its owner does the I/O.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "common/net/gnutls_wrappers.h"

namespace assent::etcd {

// The paths of PEM files, and the options of TLS. The server reloads the files when they change.
struct TlsFiles {
    std::string certificate;
    std::string key;
    // The authorities whose client certificates are accepted, or empty for none.
    std::string client_ca;
    // The versions of the protocol that clients may use. At least one must be allowed.
    bool allows_tls_1_2 = true;
    bool allows_tls_1_3 = true;
};

// Throws Failure with the exit code kExitConfig if the files cannot be used.
void check_tls_files(const TlsFiles& files);

// The contents of TlsFiles.
struct TlsPem {
    std::string certificate;
    std::string key;
    std::string client_ca;

    bool operator==(const TlsPem&) const = default;
};

// Blocks on the disk. Throws Failure if a file cannot be read.
TlsPem read_tls_files(const TlsFiles& files);

// Immutable. The sessions share it, so a reload affects only new connections.
class TlsCredentials {
  public:
    // Throws Failure if `pem`, which was read from `files`, is invalid.
    TlsCredentials(const TlsFiles& files, TlsPem pem);

    const TlsPem& pem() const { return pem_; }
    // Makes `session` use these credentials. Returns false if memory has run out.
    bool apply_to(gnutls_session_t session) const;

  private:
    const TlsPem pem_;
    gnutls_certificate_request_t client_request_ = GNUTLS_CERT_IGNORE;
    gnutls::Credentials certificates_;
    Owned<gnutls_priority_t, gnutls_priority_deinit> priorities_;
};

// Returns credentials with which a handshake in memory has succeeded, or throws Failure.
std::shared_ptr<const TlsCredentials> load_tls_credentials(const TlsFiles& files, TlsPem pem);

class TlsSession {
  public:
    enum class Outcome { open, ended, failed };

    // All ciphertext is appended to `output`, which must outlive the session. A client that
    // offers both versions of HTTP gets its own preference, unless `prefers_http1` is set.
    TlsSession(std::shared_ptr<const TlsCredentials> credentials, bool prefers_http1,
               std::string& output);
    TlsSession(const TlsSession&) = delete;
    TlsSession& operator=(const TlsSession&) = delete;

    // Consumes all of `ciphertext`, continues the handshake and appends data to `plaintext`.
    Outcome decrypt(std::string_view ciphertext, std::string& plaintext);
    // Returns false on failure.
    bool encrypt(std::string_view plaintext);
    void send_close_notify();

    bool is_established() const { return is_established_; }
    // Returns the common name of the client's verified certificate.
    const std::optional<std::string>& client_name() const { return client_name_; }
    // Returns the reason for Outcome::failed.
    const std::string& error() const { return error_; }

  private:
    Outcome fail(int error);
    bool verify_client();

    const std::shared_ptr<const TlsCredentials> credentials_;
    gnutls::MemoryTransport transport_;
    gnutls::Session session_;
    bool is_established_ = false;
    std::optional<std::string> client_name_;
    std::string error_;
};

}  // namespace assent::etcd
