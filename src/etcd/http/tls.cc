#include "etcd/http/tls.h"

#include <fmt/format.h>

#include "common/base/files.h"

namespace assent::etcd {
namespace {

using gnutls::as_datum;

constexpr size_t kMaxPemBytes = 4 << 20;

std::optional<std::string> read_common_name(const gnutls_datum_t& der) {
    const gnutls::Certificate certificate = gnutls::parse_certificate(der, GNUTLS_X509_FMT_DER);
    char name[512];
    size_t size = sizeof name;
    if (!certificate ||
        gnutls_x509_crt_get_dn_by_oid(certificate.get(), GNUTLS_OID_X520_COMMON_NAME, 0, 0, name,
                                      &size) < 0)
        return std::nullopt;
    return std::string(name, size);
}

bool permits_signatures(const std::string& pem) {
    const auto certificate = gnutls::parse_certificate(as_datum(pem), GNUTLS_X509_FMT_PEM);
    unsigned usage = 0;
    return !certificate || gnutls_x509_crt_get_key_usage(certificate.get(), &usage, nullptr) < 0 ||
           usage & GNUTLS_KEY_DIGITAL_SIGNATURE;
}

// Fails if a client cannot connect. Like etcd's clients, this client needs forward secrecy. It does
// not verify the certificate, because the server need not know its issuer.
Result<void> try_handshake(const std::shared_ptr<const TlsCredentials>& credentials) {
    constexpr int kMaxRoundTrips = 8;
    std::string requests, responses, plaintext;
    TlsSession server(credentials, false, responses);
    gnutls::MemoryTransport transport{requests};
    const auto anonymous =
        gnutls::create<gnutls::Credentials>(gnutls_certificate_allocate_credentials);
    const auto client =
        gnutls::create<gnutls::Session>(gnutls_init, GNUTLS_CLIENT | GNUTLS_NONBLOCK);
    gnutls::check(gnutls_priority_set_direct(client.get(), "NORMAL:-RSA", nullptr), "test TLS");
    gnutls::check(gnutls_credentials_set(client.get(), GNUTLS_CRD_CERTIFICATE, anonymous.get()),
                  "test TLS");
    transport.attach_to(client.get());
    int result = GNUTLS_E_AGAIN;
    for (int i = 0; i < kMaxRoundTrips && result == GNUTLS_E_AGAIN; ++i) {
        responses.erase(0, responses.size() - transport.input.size());
        if (server.decrypt(std::exchange(requests, {}), plaintext) != TlsSession::Outcome::open)
            return Error{server.error()};
        transport.input = responses;
        result = gnutls_handshake(client.get());
    }
    if (result < 0) return Error{gnutls_strerror(result)};
    return {};
}

}  // namespace

TlsPem read_tls_files(const TlsFiles& files) {
    TlsPem pem;
    pem.certificate = require_file(files.certificate, kMaxPemBytes);
    pem.key = require_file(files.key, kMaxPemBytes);
    if (!files.client_ca.empty()) pem.client_ca = require_file(files.client_ca, kMaxPemBytes);
    return pem;
}

std::shared_ptr<const TlsCredentials> load_tls_credentials(const TlsFiles& files, TlsPem pem) {
    auto credentials = std::make_shared<const TlsCredentials>(files, std::move(pem));
    const Result<void> handshake = try_handshake(credentials);
    if (handshake) return credentials;
    throw Failure(fmt::format("no client can connect with the certificate {}, because {}",
                              files.certificate,
                              permits_signatures(credentials->pem().certificate)
                                  ? "a trial handshake has failed: " + handshake.error() +
                                        " Issue another certificate"
                                  : "its key usage lacks digitalSignature. Issue it again with "
                                    "keyUsage=digitalSignature,keyEncipherment"),
                  kExitConfig);
}

void check_tls_files(const TlsFiles& files) { load_tls_credentials(files, read_tls_files(files)); }

TlsCredentials::TlsCredentials(const TlsFiles& files, TlsPem pem) : pem_(std::move(pem)) {
    certificates_ = gnutls::create<gnutls::Credentials>(gnutls_certificate_allocate_credentials);
    std::string allowed = "NORMAL:-VERS-ALL";
    if (files.allows_tls_1_3) allowed += ":+VERS-TLS1.3";
    if (files.allows_tls_1_2) allowed += ":+VERS-TLS1.2";
    gnutls_priority_t priorities = nullptr;
    gnutls::check(gnutls_priority_init(&priorities, allowed.c_str(), nullptr), "set up TLS",
                  kExitConfig);
    priorities_.reset(priorities);

    const gnutls_datum_t certificate = as_datum(pem_.certificate);
    const gnutls_datum_t key = as_datum(pem_.key);
    gnutls::check(gnutls_certificate_set_x509_key_mem(certificates_.get(), &certificate, &key,
                                                      GNUTLS_X509_FMT_PEM),
                  fmt::format("use {} and {} as a PEM certificate and its unencrypted key",
                              files.certificate, files.key),
                  kExitConfig);
    if (files.client_ca.empty()) return;
    const gnutls_datum_t authorities = as_datum(pem_.client_ca);
    const int count = gnutls_certificate_set_x509_trust_mem(certificates_.get(), &authorities,
                                                            GNUTLS_X509_FMT_PEM);
    gnutls::check(count == 0 ? GNUTLS_E_NO_CERTIFICATE_FOUND : count,
                  fmt::format("use {} as PEM certificates of authorities", files.client_ca),
                  kExitConfig);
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
    : credentials_(std::move(credentials)), transport_{output} {
    const gnutls_datum_t protocols[] = {as_datum("http/1.1"), as_datum("h2")};
    const unsigned flags = prefers_http1 ? unsigned{GNUTLS_ALPN_SERVER_PRECEDENCE} : 0;
    gnutls_session_t session = nullptr;
    if (gnutls_init(&session, GNUTLS_SERVER | GNUTLS_NONBLOCK) >= 0) session_.reset(session);
    if (!session_ || !credentials_->apply_to(session) ||
        gnutls_alpn_set_protocols(session, protocols, 2, flags) < 0) {
        error_ = "cannot set up a TLS session";
        return;
    }
    transport_.attach_to(session);
}

TlsSession::Outcome TlsSession::decrypt(std::string_view ciphertext, std::string& plaintext) {
    if (!error_.empty()) return Outcome::failed;
    transport_.input = ciphertext;
    while (!is_established_) {
        const int result = gnutls_handshake(session_.get());
        if (result == GNUTLS_E_AGAIN && transport_.input.empty()) return Outcome::open;
        if (result == GNUTLS_E_AGAIN) continue;
        if (result < 0) return fail(result);
        if (!verify_client()) return Outcome::failed;
        is_established_ = true;
    }
    for (;;) {
        char buffer[16384];
        const ssize_t size = gnutls_record_recv(session_.get(), buffer, sizeof buffer);
        if (size > 0) {
            plaintext.append(buffer, static_cast<size_t>(size));
        } else if (size == 0) {
            return Outcome::ended;
        } else if (size != GNUTLS_E_AGAIN) {
            return fail(static_cast<int>(size));
        } else if (transport_.input.empty()) {
            return Outcome::open;
        }
    }
}

bool TlsSession::encrypt(std::string_view plaintext) {
    while (!plaintext.empty()) {
        const ssize_t size = gnutls_record_send(session_.get(), plaintext.data(), plaintext.size());
        if (size <= 0) return false;
        plaintext.remove_prefix(static_cast<size_t>(size));
    }
    return true;
}

void TlsSession::send_close_notify() {
    if (is_established_ && error_.empty()) gnutls_bye(session_.get(), GNUTLS_SHUT_WR);
}

TlsSession::Outcome TlsSession::fail(int error) {
    error_ = error == GNUTLS_E_KEY_USAGE_VIOLATION
                 ? "the key usage of the client's certificate lacks digitalSignature"
                 : gnutls_strerror(error);
    gnutls_alert_send_appropriate(session_.get(), error);
    return Outcome::failed;
}

bool TlsSession::verify_client() {
    unsigned count = 0;
    const gnutls_datum_t* chain = gnutls_certificate_get_peers(session_.get(), &count);
    // If a certificate is required, the handshake has already failed.
    if (!chain || count == 0) return true;
    gnutls_typed_vdata_st purpose{GNUTLS_DT_KEY_PURPOSE_OID,
                                  as_datum(GNUTLS_KP_TLS_WWW_CLIENT).data, 0};
    unsigned problems = 0;
    if (gnutls_certificate_verify_peers(session_.get(), &purpose, 1, &problems) >= 0 &&
        problems == 0) {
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
    gnutls_alert_send(session_.get(), GNUTLS_AL_FATAL, GNUTLS_A_BAD_CERTIFICATE);
    return false;
}

}  // namespace assent::etcd
