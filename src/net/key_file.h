// Reads pre-shared TLS keys from a file in the format of psktool: one IDENTITY:KEY per line, with
// the key in hexadecimal.
#pragma once

#include <sys/stat.h>

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/failure.h"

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

// The daemon's key file, which is reloaded when it changes. Not thread-safe.
class KeyFile {
  public:
    explicit KeyFile(std::string path) : path_(std::move(path)) {}

    // Reloads the file if it has changed. Because another process may still be writing it, the file
    // must first remain unchanged for two consecutive calls (ten if it is empty or deleted). A file
    // without keys revokes all keys. If the file is invalid or unreadable, the current keys stay in
    // effect and last_error() reports the problem.
    void refresh();
    // Returns the secret for `identity`, or null if the identity is unknown.
    const std::string* secret_of(std::string_view identity) const;
    // Returns a number that changes whenever the secret for `identity` changes, or 0 if the
    // identity is unknown.
    uint64_t generation_of(std::string_view identity) const;
    void record_use(const std::string& identity, KeyUse use) { uses_[identity] = std::move(use); }
    // Returns when and from where each current key was last used, by identity.
    std::map<std::string, KeyUse> uses() const;
    const std::string& last_error() const { return last_error_; }

  private:
    const std::string path_;
    struct KeyEntry {
        std::string secret;
        uint64_t generation = 0;
    };
    // The result of stat() in the last refresh() call.
    struct stat last_status_ {};
    // The number of consecutive refresh() calls in which the result of stat() was unchanged.
    int stable_polls_ = 0;
    std::optional<struct stat> loaded_status_;
    uint64_t last_generation_ = 0;
    std::map<std::string, KeyEntry, std::less<>> keys_;
    std::map<std::string, KeyUse> uses_;
    std::string last_error_;
};

}  // namespace assent::net
