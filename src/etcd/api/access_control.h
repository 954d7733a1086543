// Decides who a client is, and whether it may use the service. See PERMISSIONS in assent-etcd(8).
#pragma once

#include <sys/types.h>

#include <map>
#include <set>
#include <string>
#include <vector>

#include "etcd/replica/replica.h"
#include "etcd/rpc/call.h"
#include "etcd/rpc/network.h"

namespace assent::etcd {

// The clients that have full access while etcd's authentication is disabled.
struct AccessPolicy {
    // The Unix users that connect over loopback without TLS.
    std::set<uid_t> local_uids;
    // The common names of client certificates. The name "*" stands for every verified certificate.
    std::set<std::string> certificate_names;
    std::vector<Network> trusted_networks;
    // The node cannot apply a newer policy, so it refuses all clients except local root.
    bool is_outdated = false;
    bool operator==(const AccessPolicy&) const = default;
};

// Returns the token that identifies a user on every node until the user's password changes.
std::string make_token(const pb::AuthUser& user);

// The checks use the users and roles of the local store. Use this class only on the loop's thread.
class AccessControl {
  public:
    // `replica` must outlive this object.
    AccessControl(const Replica& replica, AccessPolicy policy)
        : replica_(replica), policy_(std::move(policy)) {}

    const AccessPolicy& policy() const { return policy_; }
    void set_policy(AccessPolicy policy) { policy_ = std::move(policy); }
    const AuthTable& auth() const { return *replica_.store().auth(); }

    // Returns whether the client is refused because the policy is outdated.
    bool is_locked_out(const Peer& peer) const { return policy_.is_outdated && peer.uid != 0u; }
    // Returns whether the policy includes the client.
    bool is_trusted(const Peer& peer) const;
    // Returns an error unless passwords and tokens may be used on the connection.
    Status check_connection(const Peer& peer) const;
    // Sets the user in `caller`, or returns the reason why the client may make no calls. A token
    // takes precedence over a certificate.
    Status identify(const Peer& peer, std::string_view token, pb::Caller& caller) const;
    // Returns false if no change of the users could make identify() succeed.
    bool may_have_credentials(const Call& call) const;
    // These methods identify the client again, because its token can have become invalid.
    Status check_range(const Call& call, KeyRange range, Access access) const;
    Status check_root(const Call& call) const;

    // Refuses the call and returns false if `status` is an error.
    bool admit(Call& call, const Status& status);
    // Counts a refusal, and logs it unless one with the same code has been logged recently.
    void note_refusal(const Peer& peer, const Status& status);
    uint64_t refusal_count() const { return refusal_count_; }

  private:
    bool is_in_trusted_network(const Peer& peer) const;

    const Replica& replica_;
    AccessPolicy policy_;
    uint64_t refusal_count_ = 0;
    std::map<Code, LogThrottle> refusal_logs_;
};

}  // namespace assent::etcd
