#include "common/net/token_key.h"

#include <fmt/format.h>
#include <gnutls/crypto.h>
#include <gnutls/gnutls.h>

#include "common/base/hex.h"

namespace assent::net {
namespace {

constexpr size_t kTokenIdentityBytes = 4;
constexpr size_t kTokenSecretBytes = 16;

}  // namespace

std::string generate_secret(size_t size) {
    std::string secret(size, '\0');
    if (const int error = gnutls_rnd(GNUTLS_RND_KEY, secret.data(), size); error < 0)
        throw Failure(fmt::format("cannot generate a key: {}", gnutls_strerror(error)));
    return secret;
}

TlsKey generate_token_key(std::string_view purpose) {
    return {fmt::format("{}-{}", purpose, encode_hex(generate_secret(kTokenIdentityBytes))),
            generate_secret(kTokenSecretBytes)};
}

std::string digest_secret(std::string_view secret) {
    std::string digest(gnutls_hash_get_len(GNUTLS_DIG_SHA256), '\0');
    if (gnutls_hash_fast(GNUTLS_DIG_SHA256, secret.data(), secret.size(), digest.data()) < 0)
        throw Failure("cannot compute a SHA-256 digest. Check the configuration of GnuTLS");
    return digest;
}

std::string format_key_line(const TlsKey& key) {
    return key.identity + ":" + encode_hex(key.secret);
}

}  // namespace assent::net
