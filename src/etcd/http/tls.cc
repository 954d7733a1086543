#include "etcd/http/tls.h"

#include <fmt/format.h>
#include <gnutls/x509.h>

#include "common/base/files.h"

namespace assent::etcd {
namespace {

constexpr size_t kMaxPemBytes = 4 << 20;

gnutls_datum_t as_datum(std::string_view text) {
    return {reinterpret_cast<unsigned char*>(const_cast<char*>(text.data())),
            static_cast<unsigned>(text.size())};
}

void require_tls_success(int result, const std::string& action) {
    if (result >= 0) return;
    throw Failure(fmt::format("cannot {}: {}", action, gnutls_strerror(result)), kExitConfig);
}

std::optional<std::string> read_common_name(const gnutls_datum_t& der) {
    gnutls_x509_crt_t certificate = nullptr;
    if (gnutls_x509_crt_init(&certificate) < 0) return std::nullopt;
    char name[512];
    size_t size = sizeof name;
    const bool is_found = gnutls_x509_crt_import(certificate, &der, GNUTLS_X509_FMT_DER) >= 0 &&
                          gnutls_x509_crt_get_dn_by_oid(certificate, GNUTLS_OID_X520_COMMON_NAME, 0,
                                                        0, name, &size) >= 0;
    gnutls_x509_crt_deinit(certificate);
    if (!is_found) return std::nullopt;
    return std::string(name, size);
}

}  // namespace

TlsPem read_tls_files(const TlsFiles& files) {
    TlsPem pem;
    pem.certificate = require_file(files.certificate, kMaxPemBytes);
    pem.key = require_file(files.key, kMaxPemBytes);
    if (!files.client_ca.empty()) pem.client_ca = require_file(files.client_ca, kMaxPemBytes);
    return pem;
}

void check_tls_files(const TlsFiles& files) {
    const TlsCredentials credentials(files, read_tls_files(files));
}

TlsCredentials::TlsCredentials(const TlsFiles& files, TlsPem pem) : pem_(std::move(pem)) {
    gnutls_certificate_credentials_t certificates = nullptr;
    require_tls_success(gnutls_certificate_allocate_credentials(&certificates), "set up TLS");
    certificates_.reset(certificates, gnutls_certificate_free_credentials);
    std::string allowed = "NORMAL:-VERS-ALL";
    if (files.allows_tls_1_3) allowed += ":+VERS-TLS1.3";
    if (files.allows_tls_1_2) allowed += ":+VERS-TLS1.2";
    gnutls_priority_t priorities = nullptr;
    require_tls_success(gnutls_priority_init(&priorities, allowed.c_str(), nullptr), "set up TLS");
    priorities_.reset(priorities, gnutls_priority_deinit);

    const gnutls_datum_t certificate = as_datum(pem_.certificate);
    const gnutls_datum_t key = as_datum(pem_.key);
    require_tls_success(gnutls_certificate_set_x509_key_mem(certificates, &certificate, &key,
                                                            GNUTLS_X509_FMT_PEM),
                        fmt::format("use {} and {} as a PEM certificate and its unencrypted key",
                                    files.certificate, files.key));
    if (files.client_ca.empty()) return;
    const gnutls_datum_t authorities = as_datum(pem_.client_ca);
    const int count =
        gnutls_certificate_set_x509_trust_mem(certificates, &authorities, GNUTLS_X509_FMT_PEM);
    require_tls_success(count == 0 ? GNUTLS_E_NO_CERTIFICATE_FOUND : count,
                        fmt::format("use {} as PEM certificates of authorities", files.client_ca));
    // The certificate is optional, because a client may authenticate with a password instead.
    client_request_ = GNUTLS_CERT_REQUEST;
}

bool TlsCredentials::apply_to(gnutls_session_t session) const {
    gnutls_certificate_server_set_request(session, client_request_);
    return gnutls_priority_set(session, priorities_.get()) >= 0 &&
           gnutls_credentials_set(session, GNUTLS_CRD_CERTIFICATE, certificates_.get()) >= 0;
}

TlsSession::TlsSession(std::shared_ptr<const TlsCredentials> credentials, bool prefers_http1,
                       std::string& output)
    : credentials_(std::move(credentials)), output_(output) {
    const gnutls_datum_t protocols[] = {as_datum("http/1.1"), as_datum("h2")};
    const unsigned flags = prefers_http1 ? unsigned{GNUTLS_ALPN_SERVER_PRECEDENCE} : 0;
    if (gnutls_init(&session_, GNUTLS_SERVER | GNUTLS_NONBLOCK) < 0) session_ = nullptr;
    if (!session_ || !credentials_->apply_to(session_) ||
        gnutls_alpn_set_protocols(session_, protocols, 2, flags) < 0) {
        error_ = "cannot set up a TLS session";
        return;
    }
    // The connection enforces the deadline.
    gnutls_handshake_set_timeout(session_, 0);
    gnutls_transport_set_ptr(session_, this);
    gnutls_transport_set_pull_function(session_, pull);
    gnutls_transport_set_push_function(session_, push);
}

TlsSession::~TlsSession() {
    if (session_) gnutls_deinit(session_);
}

TlsSession::Outcome TlsSession::decrypt(std::string_view ciphertext, std::string& plaintext) {
    if (!error_.empty()) return Outcome::failed;
    input_ = ciphertext;
    while (!is_established_) {
        const int result = gnutls_handshake(session_);
        if (result == GNUTLS_E_AGAIN && input_.empty()) return Outcome::open;
        if (result == GNUTLS_E_AGAIN) continue;
        if (result < 0) return fail(result);
        if (!verify_client()) return Outcome::failed;
        is_established_ = true;
    }
    for (;;) {
        char buffer[16384];
        const ssize_t size = gnutls_record_recv(session_, buffer, sizeof buffer);
        if (size > 0) {
            plaintext.append(buffer, static_cast<size_t>(size));
        } else if (size == 0) {
            return Outcome::ended;
        } else if (size != GNUTLS_E_AGAIN) {
            return fail(static_cast<int>(size));
        } else if (input_.empty()) {
            return Outcome::open;
        }
    }
}

bool TlsSession::encrypt(std::string_view plaintext) {
    while (!plaintext.empty()) {
        const ssize_t size = gnutls_record_send(session_, plaintext.data(), plaintext.size());
        if (size <= 0) return false;
        plaintext.remove_prefix(static_cast<size_t>(size));
    }
    return true;
}

void TlsSession::send_close_notify() {
    if (is_established_ && error_.empty()) gnutls_bye(session_, GNUTLS_SHUT_WR);
}

TlsSession::Outcome TlsSession::fail(int error) {
    error_ = gnutls_strerror(error);
    gnutls_alert_send_appropriate(session_, error);
    return Outcome::failed;
}

bool TlsSession::verify_client() {
    unsigned count = 0;
    const gnutls_datum_t* chain = gnutls_certificate_get_peers(session_, &count);
    // If a certificate is required, the handshake has already failed.
    if (!chain || count == 0) return true;
    gnutls_typed_vdata_st purpose{GNUTLS_DT_KEY_PURPOSE_OID,
                                  as_datum(GNUTLS_KP_TLS_WWW_CLIENT).data, 0};
    unsigned problems = 0;
    if (gnutls_certificate_verify_peers(session_, &purpose, 1, &problems) >= 0 && problems == 0) {
        client_name_ = read_common_name(chain[0]).value_or("");
        return true;
    }
    error_ = "the client's certificate is not accepted";
    gnutls_datum_t text{};
    if (problems != 0 &&
        gnutls_certificate_verification_status_print(problems, GNUTLS_CRT_X509, &text, 0) >= 0) {
        error_.append(": ").append(reinterpret_cast<const char*>(text.data), text.size);
        gnutls_free(text.data);
    }
    gnutls_alert_send(session_, GNUTLS_AL_FATAL, GNUTLS_A_BAD_CERTIFICATE);
    return false;
}

ssize_t TlsSession::pull(gnutls_transport_ptr_t self, void* data, size_t size) {
    auto& tls = *static_cast<TlsSession*>(self);
    if (tls.input_.empty()) {
        gnutls_transport_set_errno(tls.session_, EAGAIN);
        return -1;
    }
    size = tls.input_.copy(static_cast<char*>(data), size);
    tls.input_.remove_prefix(size);
    return static_cast<ssize_t>(size);
}

ssize_t TlsSession::push(gnutls_transport_ptr_t self, const void* data, size_t size) {
    static_cast<TlsSession*>(self)->output_.append(static_cast<const char*>(data), size);
    return static_cast<ssize_t>(size);
}

}  // namespace assent::etcd
