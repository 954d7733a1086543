#include "common/net/token_key.h"

#include <fmt/format.h>
#include <gnutls/crypto.h>
#include <gnutls/gnutls.h>
#include <sys/stat.h>
#include <unistd.h>

#include <set>

#include "common/base/exit_code.h"
#include "common/base/files.h"
#include "common/base/hex.h"

namespace assent::net {
namespace {

constexpr size_t kTokenIdentityBytes = 4;
constexpr size_t kTokenSecretBytes = 16;
constexpr size_t kMinChosenBytes = 32;
constexpr size_t kMaxChosenFileBytes = 1024;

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

// 32 random bytes have about 30 different values, and practically never fewer than 16.
bool can_be_random(std::string_view secret) {
    return 2 * std::set(secret.begin(), secret.end()).size() >=
           std::min(secret.size(), kMinChosenBytes);
}

// The strength matters because anyone who records a handshake can test guesses offline.
TlsKey read_token_key(std::string_view purpose, const std::string& path) {
    const auto reject = [](const std::string& message) {
        return Failure(message, int(ExitCode::bad_data));
    };
    const auto text = read_file(path, kMaxChosenFileBytes);
    if (!text) throw reject(text.error());
    if (!*text) throw reject(fmt::format("the secret file {} does not exist", path));
    if (struct stat status{};
        ::stat(path.c_str(), &status) != 0 || (status.st_mode & (S_IROTH | S_IWOTH)))
        throw reject(fmt::format(
            "the secret file {0} is world-readable or world-writable. Run: chmod o= {0}", path));
    const std::string digits = (*text)->substr(0, (*text)->find_last_not_of(" \r\n") + 1);
    const std::string secret = decode_hex(digits).value_or("");
    if (secret.size() < kMinChosenBytes || !can_be_random(secret))
        throw reject(
            fmt::format("the secret in {} is too weak: expected at least {} random "
                        "hexadecimal digits. Create it with 'openssl rand -hex {}'",
                        path, 2 * kMinChosenBytes, kMinChosenBytes));
    const auto derive = [&](const char* part) {
        return digest_secret(fmt::format("assent {} {} {}", purpose, part, encode_hex(secret)));
    };
    const std::string identity = encode_hex(derive("identity").substr(0, kTokenIdentityBytes));
    return {fmt::format("{}-{}", purpose, identity), derive("secret")};
}

std::string identify_token(std::string_view purpose, const std::string& text) {
    if (::access(text.c_str(), F_OK) == 0) return read_token_key(purpose, text).identity;
    const std::string identity = text.substr(0, text.find(':'));
    const std::string prefix = fmt::format("{}-", purpose);
    if (identity.starts_with(prefix) &&
        decode_hex(identity.substr(prefix.size())).value_or("").size() == kTokenIdentityBytes)
        return identity;
    throw Failure(
        fmt::format(
            "nothing was revoked, because the argument is not a token. Pass the token, its name "
            "(such as {}0123abcd) or the file with its secret",
            prefix),
        int(ExitCode::usage));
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
