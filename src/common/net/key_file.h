// Reads pre-shared TLS keys from a file that has one IDENTITY:KEY per line, with the key in
// hexadecimal.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/failure.h"

namespace assent::net {

// A pre-shared TLS key. `secret` contains raw bytes.
struct TlsKey {
    std::string identity;
    std::string secret;
    bool operator==(const TlsKey&) const = default;
};

// Parses the contents of a key file, skipping empty lines and lines that start with '#'. An error
// message identifies the invalid line but never contains a secret.
Result<std::vector<TlsKey>> parse_keys(std::string_view text);
// Reads a key file. Returns an error if the file is invalid, contains no key, or is world-readable.
Result<std::vector<TlsKey>> read_keys(const std::string& path);

// The time and source address of the last connection that used a key.
struct KeyUse {
    // The time on CLOCK_MONOTONIC_RAW, or 0 if the key has not been used since the daemon started.
    int64_t at_us = 0;
    std::string address;
};

// Returns the name of a key's owner, which is its identity without the suffix of a rotation.
inline std::string get_principal(const std::string& identity) {
    return identity.substr(0, identity.find('/'));
}

// The keys that a server accepts. Not thread-safe.
class KeyTable {
  public:
    void replace(const std::vector<TlsKey>& keys);
    // Returns whether replace() would remove or change a key.
    bool would_revoke(const std::vector<TlsKey>& keys) const;
    // Returns the secret for `identity`, or null if the identity is unknown.
    const std::string* secret_of(std::string_view identity) const;
    // Returns a number that changes whenever the secret for `identity` changes, or 0 if the
    // identity is unknown.
    uint64_t generation_of(std::string_view identity) const;
    void record_use(const std::string& identity, KeyUse use) { uses_[identity] = std::move(use); }
    // Returns when and from where each current key was last used, by identity.
    std::map<std::string, KeyUse> uses() const;

  private:
    struct KeyEntry {
        std::string secret;
        uint64_t generation = 0;
    };
    uint64_t last_generation_ = 0;
    std::map<std::string, KeyEntry, std::less<>> keys_;
    std::map<std::string, KeyUse> uses_;
};

}  // namespace assent::net
