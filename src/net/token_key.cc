#include "net/token_key.h"

#include <fmt/format.h>
#include <gnutls/crypto.h>
#include <gnutls/gnutls.h>

namespace assent::net {
namespace {

constexpr size_t kTokenIdentityBytes = 4;
constexpr size_t kTokenSecretBytes = 16;

std::string format_hex_digits(std::string_view bytes) {
    std::string text;
    for (const char byte : bytes) text += fmt::format("{:02x}", uint8_t(byte));
    return text;
}

}  // namespace

std::string generate_secret(size_t size) {
    std::string secret(size, '\0');
    if (const int error = gnutls_rnd(GNUTLS_RND_KEY, secret.data(), size); error < 0)
        throw Failure(fmt::format("cannot generate a key: {}", gnutls_strerror(error)));
    return secret;
}

TlsKey generate_token_key(std::string_view purpose) {
    return {fmt::format("{}-{}", purpose, format_hex_digits(generate_secret(kTokenIdentityBytes))),
            generate_secret(kTokenSecretBytes)};
}

std::string format_key_line(const TlsKey& key) {
    return key.identity + ":" + format_hex_digits(key.secret);
}

}  // namespace assent::net
