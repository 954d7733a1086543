// Decisions that depend on where the holders of leases run. Use everything here only on the loop's
// thread, and do not run the loop again after destroying an object.
#pragma once

#include <sys/types.h>

#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "etcd/replica/attached_replica.h"
#include "etcd/rpc/worker.h"

namespace assent::etcd {

// The group as this node's assentd sees it.
struct DaemonView {
    uint32_t master = 0;
    std::set<uint32_t> in_sync;
    // The members of corosync.
    std::set<uint32_t> online_nodes;
};

// Passes nullopt to `done` if assentd does not answer.
void get_daemon_view(AttachedReplica& replica,
                     std::function<void(const std::optional<DaemonView>&)> done);

// Tries once to revoke each lease, unless it has been renewed since, and then calls `done`. Each
// lease whose write was confirmed is passed to `on_confirmed`, if that is set.
void expire_leases(AttachedReplica& replica, std::vector<pb::Lease> leases, std::string reason,
                   int64_t timeout_us, std::function<void()> done,
                   std::function<void(const pb::Lease&)> on_confirmed = {});

// Tracks the keys that match `leader_keys`, and asks for mastership where their holders run. A
// master on a leader's host stays with that leader when the link between the nodes fails.
class LeaderKeys {
  public:
    LeaderKeys(Loop& loop, AttachedReplica& replica, std::vector<std::string> patterns);

    // Returns the number of leader keys whose lease is held on `node`.
    uint32_t count_on_node(uint32_t node) const;
    // Returns the leases of those keys. Only these leases may be revoked before they expire,
    // because the keys of other leases may be meant to outlive their holder.
    std::vector<pb::Lease> find_leases_on_node(uint32_t node) const;

  private:
    // Returns the lease of a key if it is held on `node`, and otherwise null.
    const pb::Lease* find_lease(const std::string& key, uint32_t node) const;
    bool matches(const std::string& key) const;
    void update_keys();
    void update_preference();

    Loop& loop_;
    AttachedReplica& replica_;
    const std::vector<std::string> patterns_;
    // The matching keys that have a lease, as of `revision_` of the store's `generation_`.
    std::set<std::string> keys_;
    int64_t revision_ = 0;
    uint64_t generation_ = 0;
    uint32_t weight_ = 0;
};

// Revokes the leader leases of local Unix users that have no running processes. A closed connection
// is not sufficient, because PostgreSQL keeps running after Patroni is killed.
class AbandonedLeases {
  public:
    AbandonedLeases(Loop& loop, AttachedReplica& replica, const LeaderKeys& leaders,
                    int64_t timeout_us);

    // Records that the user is granting or renewing a lease. A socket's owner can differ from the
    // user of the process that holds it, so a user is considered absent only if one of its
    // processes was seen earlier.
    void note_holder(uid_t uid);
    // Revokes the abandoned leases and then calls `done`.
    void expire(const std::string& reason, std::function<void()> done);
    // From now on, calls expire() regularly while this host is not a member of corosync.
    void watch_membership();

  private:
    Loop& loop_;
    AttachedReplica& replica_;
    const LeaderKeys& leaders_;
    const int64_t timeout_us_;
    std::set<uid_t> seen_users_;
    std::set<uid_t> users_being_checked_;
    // Maps the ID of each revoked lease to the index of its last renewal. These leases remain in
    // the local store while this host is not a member of corosync.
    std::map<int64_t, uint64_t> revoked_;
    Worker worker_;
};

}  // namespace assent::etcd
