// Generates the pre-shared keys of single-use tokens. The functions are thread-safe, and throw
// Failure if random numbers are unavailable.
#pragma once

#include <string>
#include <string_view>

#include "common/net/key_file.h"

namespace assent::net {

// Returns `size` random bytes that are suitable as a long-term key.
std::string generate_secret(size_t size);

// Returns a new key whose identity consists of `purpose`, a hyphen and random digits.
TlsKey generate_token_key(std::string_view purpose);

// Returns the SHA-256 digest of a secret, which suffices to verify it.
std::string digest_secret(std::string_view secret);

// Returns the line that parse_keys() reads, without a newline.
std::string format_key_line(const TlsKey& key);

}  // namespace assent::net
