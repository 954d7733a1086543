// The tokens with which `assentctl arbiter add` gives a cluster's key to this arbiter. They are
// kept in memory, so a restart revokes them.
#pragma once

#include <cstdint>
#include <deque>
#include <optional>
#include <string>

#include "common/net/key_file.h"

namespace assent::arbiter {

// Not thread-safe. All times are microseconds on one monotonic clock.
class Tokens {
  public:
    static constexpr int64_t kLifetimeUs = int64_t(3600) * 1'000'000;
    // Beyond this number, the oldest token is revoked.
    static constexpr size_t kMaxTokens = 64;

    // Throws Failure if random numbers are unavailable.
    net::TlsKey issue(int64_t now_us);
    // Returns the secret of a token that has not expired.
    std::optional<std::string> find_secret(const std::string& identity, int64_t now_us) const;
    // Binds a token to the first cluster that presents it. Returns false for any other cluster.
    bool redeem(const std::string& identity, const net::TlsKey& cluster_key);

  private:
    struct Token {
        net::TlsKey key;
        int64_t issued_us = 0;
        std::optional<net::TlsKey> used_by;
    };
    std::deque<Token> tokens_;
};

}  // namespace assent::arbiter
