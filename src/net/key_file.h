// Keys of clients in a file as psktool writes it: a line each, IDENTITY:KEY in hexadecimal digits.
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

// Who somebody is over TLS, and what proves it: bytes.
struct TlsKey {
    std::string identity;
    std::string secret;
    bool operator==(const TlsKey&) const = default;
};

// Empty lines and those that begin with # are skipped. Error: what is wrong with which line, without the key.
Result<std::vector<TlsKey>> parse_keys(std::string_view text);
// At least one. Error, for people, also if others than its owner and group may read the file.
Result<std::vector<TlsKey>> read_keys(const std::string& path);

// When a client last connected with a key, and from where.
struct KeyUse {
    int64_t at_us = 0;  // CLOCK_MONOTONIC_RAW; 0: never since the start
    std::string address;
};

// The daemon's, which changes while it runs.
class KeyFile {
  public:
    explicit KeyFile(std::string path) : path_(std::move(path)) {}

    // Reads it again if it has changed, and is as it was at the last look: somebody may be writing it. Without a key in it it lets
    // nobody in; empty or deleted, after ten looks. What cannot be read changes nothing: trouble() says what is wrong with it.
    void refresh();
    // Null: nobody has this identity.
    const std::string* secret_of(std::string_view identity) const;
    // Another number when its secret is another one; 0: nobody has this identity.
    uint64_t issue_of(std::string_view identity) const;
    void used(const std::string& identity, KeyUse use) { uses_[identity] = std::move(use); }
    // Of all that it has now, by identity.
    std::map<std::string, KeyUse> uses() const;
    const std::string& trouble() const { return trouble_; }

  private:
    const std::string path_;
    struct Known {
        std::string secret;
        uint64_t issue = 0;
    };
    struct stat seen_ {};  // at the last look
    int looks_ = 0;        // that saw the same
    std::optional<struct stat> read_;
    uint64_t issues_ = 0;
    std::map<std::string, Known, std::less<>> known_;
    std::map<std::string, KeyUse> uses_;
    std::string trouble_;
};

}  // namespace assent::net
