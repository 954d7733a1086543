// Generates or reads the pre-shared keys of tokens. The functions are thread-safe, and throw
// Failure if random numbers are unavailable.
#pragma once

#include <string>
#include <string_view>

#include "common/net/key_file.h"

namespace assent::net {

// The default and the maximum time until a token expires.
inline constexpr double kTokenLifetimeS = 3600, kMaxTokenLifetimeS = 365 * 86400;

// Returns `size` random bytes that are suitable as a long-term key.
std::string generate_secret(size_t size);

// Returns false if `secret` has so few different bytes that it was certainly not chosen at random.
bool can_be_random(std::string_view secret);

// Returns a new key whose identity consists of `purpose`, a hyphen and random digits.
TlsKey generate_token_key(std::string_view purpose);

// Returns a key of the same form that depends only on `purpose` and on the secret in the file
// `path`. Blocks. Throws Failure if the file is unreadable or world-readable, or if the secret is
// too weak. No message contains the secret.
TlsKey read_token_key(std::string_view purpose, const std::string& path);

// Returns the identity of the token that `text` denotes, which is the token, its identity or the path
// of its secret file. Blocks. Throws Failure otherwise, without repeating `text`.
std::string identify_token(std::string_view purpose, const std::string& text);

// Returns the SHA-256 digest of a secret, which suffices to verify it.
std::string digest_secret(std::string_view secret);

// Returns the line that parse_keys() reads, without a newline.
std::string format_key_line(const TlsKey& key);

}  // namespace assent::net
