#include "arbiter/arbiterd/tokens.h"

#include "common/net/token_key.h"

namespace assent::arbiter {

net::TlsKey Tokens::issue(int64_t now_us) {
    if (tokens_.size() >= kMaxTokens) tokens_.pop_front();
    tokens_.push_back({net::generate_token_key("arbiter"), now_us, std::nullopt});
    return tokens_.back().key;
}

std::optional<std::string> Tokens::find_secret(const std::string& identity, int64_t now_us) const {
    for (const Token& token : tokens_) {
        if (token.key.identity == identity && now_us - token.issued_us < kLifetimeUs)
            return token.key.secret;
    }
    return std::nullopt;
}

bool Tokens::redeem(const std::string& identity, const net::TlsKey& cluster_key) {
    for (Token& token : tokens_) {
        if (token.key.identity != identity) continue;
        if (!token.used_by) token.used_by = cluster_key;
        return token.used_by == cluster_key;
    }
    return false;
}

}  // namespace assent::arbiter
