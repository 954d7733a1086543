// A Channel that encrypts with GnuTLS, using custom transport functions for buffered socket I/O.
#include "common/net/tls.h"

#include <fmt/format.h>
#include <gnutls/gnutls.h>
#include <sys/socket.h>

#include <algorithm>
#include <cerrno>
#include <cstring>

#include "common/base/failure.h"

namespace assent::net {

namespace {

// List AES first, because GnuTLS would otherwise select ChaCha20, which is slower on CPUs with AES
// instructions. AES-256 is not available with these pre-shared keys.
constexpr const char* kPriorities =
    "NONE:+VERS-TLS1.3:+ECDHE-PSK:+AES-128-GCM:+CHACHA20-POLY1305:+AEAD:+GROUP-X25519:+GROUP-"
    "SECP256R1:+SIGN-ALL";
constexpr size_t kMaxHandshakeBytes = 4u << 10;
constexpr size_t kRecordBytes = 16u << 10;
// send() accepts no more data while this many encrypted bytes are waiting to be written to the
// socket.
constexpr size_t kMaxUnsentCiphertextBytes = 64u << 10;

// Returns the priority cache. All sessions share one cache, because a separate one would double the
// memory use of a session.
gnutls_priority_t priorities() {
    static const gnutls_priority_t shared = [] {
        gnutls_priority_t cache = nullptr;
        gnutls::check(gnutls_priority_init(&cache, kPriorities, nullptr), "select the TLS ciphers");
        return cache;
    }();
    return shared;
}

}  // namespace

struct Tls::Credentials {
    // Looks up the secret for an identity and copies it into `key`, which GnuTLS frees.
    int copy_secret(const char* name, gnutls_datum_t* key) {
        std::optional<std::string> secret = find_secret(name);
        if (!secret) return -1;
        identity = name;
        key->data = static_cast<unsigned char*>(gnutls_malloc(secret->size()));
        if (key->data) std::memcpy(key->data, secret->data(), key->size = unsigned(secret->size()));
        gnutls_memset(secret->data(), 0, secret->size());
        return key->data ? 0 : -1;
    }

    SecretLookupFn find_secret;
    // The identity that the client presented.
    std::string identity;
    Owned<gnutls_psk_client_credentials_t, gnutls_psk_free_client_credentials> client;
    Owned<gnutls_psk_server_credentials_t, gnutls_psk_free_server_credentials> server;
};

Tls::Tls(int fd, const TlsKey& key) : fd_(fd), credentials_(std::make_unique<Credentials>()) {
    init_session(GNUTLS_CLIENT);
    auto& client = credentials_->client;
    client = gnutls::create<decltype(Credentials::client)>(gnutls_psk_allocate_client_credentials);
    const gnutls_datum_t secret = gnutls::as_datum(key.secret);
    gnutls::check(gnutls_psk_set_client_credentials(client.get(), key.identity.c_str(), &secret,
                                                    GNUTLS_PSK_KEY_RAW),
                  "set the TLS key");
    gnutls::check(gnutls_credentials_set(session_.get(), GNUTLS_CRD_PSK, client.get()),
                  "use the TLS credentials");
}

Tls::Tls(int fd, SecretLookupFn find_secret)
    : fd_(fd), credentials_(std::make_unique<Credentials>()) {
    init_session(GNUTLS_SERVER);
    credentials_->find_secret = std::move(find_secret);
    auto& server = credentials_->server;
    server = gnutls::create<decltype(Credentials::server)>(gnutls_psk_allocate_server_credentials);
    gnutls_psk_set_server_credentials_function(server.get(), [](gnutls_session_t session,
                                                                const char* name,
                                                                gnutls_datum_t* key) {
        return static_cast<Tls*>(gnutls_session_get_ptr(session))
            ->credentials_->copy_secret(name, key);
    });
    gnutls::check(gnutls_credentials_set(session_.get(), GNUTLS_CRD_PSK, server.get()),
                  "use the TLS credentials");
}

void Tls::init_session(unsigned side) {
    session_ =
        gnutls::create<gnutls::Session>(gnutls_init, side | GNUTLS_NONBLOCK | GNUTLS_NO_SIGNAL |
                                                         GNUTLS_NO_TICKETS);
    gnutls_session_t session = session_.get();
    gnutls::check(gnutls_priority_set(session, priorities()), "select the TLS ciphers");
    // Limit the memory that an unauthenticated peer can make GnuTLS allocate.
    gnutls_handshake_set_max_packet_length(session, kMaxHandshakeBytes);
    gnutls_session_set_ptr(session, this);
    gnutls_transport_set_ptr(session, this);
    gnutls_transport_set_pull_function(session, &Tls::pull);
    gnutls_transport_set_push_function(session, &Tls::push);
    // The owner of the connection enforces the handshake timeout.
    gnutls_handshake_set_timeout(session, 0);
}

Tls::~Tls() = default;

const std::string& Tls::identity() const {
    return established_ ? credentials_->identity : Channel::identity();
}

// The transport read function for GnuTLS. It serves many small reads from one read of the socket.
ssize_t Tls::pull(void* self, void* buffer, size_t size) {
    Tls& tls = *static_cast<Tls*>(self);
    if (tls.input_begin_ == tls.input_end_) {
        if (!tls.input_)
            tls.input_ = std::make_unique_for_overwrite<std::array<char, kReadBytes>>();
        const ssize_t n = ::recv(tls.fd_, tls.input_->data(), kReadBytes, MSG_DONTWAIT);
        if (n <= 0) {
            tls.is_at_eof_ = n == 0;
            if (n < 0 && errno != EAGAIN && errno != EINTR) tls.socket_errno_ = errno;
            if (n < 0) gnutls_transport_set_errno(tls.session_.get(), errno);
            return n;
        }
        tls.input_begin_ = 0;
        tls.input_end_ = size_t(n);
    }
    const size_t copied = std::min(size, tls.input_end_ - tls.input_begin_);
    std::memcpy(buffer, tls.input_->data() + tls.input_begin_, copied);
    tls.input_begin_ += copied;
    return ssize_t(copied);
}

ssize_t Tls::push(void* self, const void* bytes, size_t size) {
    static_cast<Tls*>(self)->output_.append(static_cast<const char*>(bytes), size);
    return ssize_t(size);
}

// Converts a GnuTLS error into a result in the style of recv(). A connection that closes in the
// middle of a record is reported as a normal end of stream.
ssize_t Tls::translate_error(long code) {
    if (code == GNUTLS_E_AGAIN || code == GNUTLS_E_INTERRUPTED) {
        errno = EAGAIN;
    } else if (is_at_eof_ || code == GNUTLS_E_PREMATURE_TERMINATION) {
        return 0;
    } else if (socket_errno_) {
        errno = socket_errno_;
    } else {
        last_error_ = fmt::format("TLS: {}", gnutls_strerror(int(code)));
        errno = EPROTO;
    }
    return -1;
}

ssize_t Tls::advance_handshake() {
    if (established_) return 1;
    // Keep failing after an error, because GnuTLS would otherwise restart the handshake.
    if (!last_error_.empty()) {
        errno = EPROTO;
        return -1;
    }
    const int code = gnutls_handshake(session_.get());
    if (!flush() && errno != EAGAIN) return -1;
    if (code < 0) return translate_error(code);
    established_ = true;
    return 1;
}

ssize_t Tls::receive(char* buffer, size_t size) {
    const ssize_t handshake_result = advance_handshake();
    const ssize_t n =
        handshake_result <= 0 ? handshake_result : gnutls_record_recv(session_.get(), buffer, size);
    return n >= 0 || handshake_result <= 0 ? n : translate_error(n);
}

bool Tls::has_input() const {
    return input_begin_ != input_end_ || gnutls_record_check_pending(session_.get()) > 0;
}

ssize_t Tls::send(const iovec* buffers, size_t count) {
    if (const ssize_t handshake_result = advance_handshake(); handshake_result <= 0) {
        if (handshake_result == 0) errno = EPIPE;
        return -1;
    }
    if (!flush()) return -1;
    size_t accepted = 0;
    for (const iovec* piece = buffers;
         piece != buffers + count && output_.size() < kMaxUnsentCiphertextBytes; ++piece) {
        const auto* bytes = static_cast<const char*>(piece->iov_base);
        for (size_t remaining = piece->iov_len;
             remaining > 0 && output_.size() < kMaxUnsentCiphertextBytes;) {
            const ssize_t n =
                gnutls_record_send(session_.get(), bytes, std::min(remaining, kRecordBytes));
            if (n < 0) {
                (void)translate_error(n);
                return -1;
            }
            bytes += n;
            remaining -= size_t(n);
            accepted += size_t(n);
        }
    }
    return flush() || errno == EAGAIN ? ssize_t(accepted) : -1;
}

bool Tls::flush() {
    while (output_offset_ < output_.size()) {
        const ssize_t n = ::send(fd_, output_.data() + output_offset_,
                                 output_.size() - output_offset_, MSG_DONTWAIT | MSG_NOSIGNAL);
        if (n < 0 && errno == EINTR) continue;
        if (n < 0) return false;
        output_offset_ += size_t(n);
    }
    output_.clear();
    output_offset_ = 0;
    return true;
}

}  // namespace assent::net
