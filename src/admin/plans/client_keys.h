// Adds, rotates and revokes the keys of remote clients.
#pragma once

#include "admin/plans/facts.h"

namespace assent::admin {

inline constexpr Check kKeyExists{"key-exists", 108};
inline constexpr Check kNoSuchKey{"no-such-key", 105};
inline constexpr Check kRotationPending{"rotation-pending", 108};
inline constexpr Check kWiderAccess{"wider-access"};

struct KeyChange {
    enum class Kind { add, rotate, revoke, revoke_previous } kind = Kind::add;
    std::string name;
    // The secret of a new key, as raw bytes.
    std::string secret{};
    // The settings that name the key after `add`, such as "kv.read". No other setting does then.
    std::vector<std::string> grants{};
};

struct KeyPlan : Plan {
    pb::ClusterSettings document;
    // The TLS identity of the new key, or empty.
    std::string identity;
};

// Throws Failure if the result would be invalid. Performs no I/O.
KeyPlan plan_key_change(const ClusterFacts& facts, const KeyChange& change);
// Blocks, and throws Failure on errors. Sets `key_line` to the contents of a new key's file.
Outcome change_key(const Session& session, const Consent& consent, const KeyChange& change,
                   std::string& key_line);

// Returns the settings that grant something to the key `name`, including through wildcards.
std::vector<std::string> list_key_grants(const Section& values, const std::string& name);
// Returns the number of sessions that use a TLS identity on the connected nodes.
uint32_t count_key_sessions(const ClusterFacts& facts, const std::string& identity);

}  // namespace assent::admin
