// Implements `cluster create`, `cluster token` and `cluster join`. The functions that take a
// Session block, and throw Failure on errors. The plans perform no I/O.
#pragma once

#include "admin/connections/connection.h"
#include "admin/plans/installation.h"
#include "admin/plans/removal.h"

namespace assent::admin {

inline constexpr Check kAlreadyMember{"already-member", 108};
inline constexpr Check kAddressInUse{"address-in-use", 108};
inline constexpr Check kNameInUse{"name-in-use", 108};
inline constexpr Check kNothingToReplace{"nothing-to-replace", 108};
inline constexpr Check kOtherTool{"other-tool", 78};
inline constexpr Check kUnreachable{"unreachable", 69};
inline const std::vector<Check> kJoinChecks{kOfflineNodes, kGroupUnavailable, kOnlyCopy, kReserved};

struct CreateOptions : NodeOptions {
    std::string cluster_name;
    bool with_etcd = false;
    // The backup that provides the settings, or empty.
    std::string backup;
};

enum class SetupStep { install, announce, start, bootstrap, catch_up, promote, finish };

struct SetupPlan : TypedPlan<SetupStep> {
    Installation installation;
    pb::NodeIntent node;
    // The node that leaves the nodelist when `node` gets its vote.
    std::optional<pb::NodeIntent> replaced;
};

// `node` is this host, and `saved` has the files of the backup.
SetupPlan plan_creation(const HostFacts& host, const pb::NodeIntent& node, const HostFiles& saved,
                        const CreateOptions& options);
Outcome create_cluster(const Session& session, const Consent& consent,
                       const CreateOptions& options);

// Makes this host accept `key` as a join token. Returns the stored token, and whether it has
// changed. A repetition can shorten the life of a valid token, but never extends it.
std::pair<pb::IssuedToken, bool> issue_token(const Session& session, const net::TlsKey& key,
                                             Seconds lifetime);
// Returns the address with which other hosts reach this node's agent.
std::string find_issuer_address();

struct JoinOptions : NodeOptions {
    bool replaces_node = false;
};

struct JoinFacts {
    HostFacts host;
    // What the node that issued the token reports. `cluster.hosts` lists the nodes that are online.
    ClusterFacts cluster;
    HostFiles files;
    bool has_backup_timer = false;
    // This host with the ID 0, or its entry in the cluster's nodelist.
    pb::NodeIntent local;
    // The TLS identity of the token.
    std::string token;
    // The paths between this host and the nodes or the arbiters that do not work.
    std::vector<std::string> probe_errors;
    // The host names that the online nodes have reported, by node ID.
    std::map<uint32_t, std::string> host_names;
};

SetupPlan plan_join(const JoinFacts& facts, const JoinOptions& options);
// Does not use the token if this host has already joined the cluster of `token.host`, or any
// cluster if that is empty.
Outcome join_cluster(const Session& session, const Consent& consent, const Token& token,
                     const JoinOptions& options);

}  // namespace assent::admin
