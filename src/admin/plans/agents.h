// The state of this host's agent, and requests to the agents of all nodes. The functions block, are
// thread-safe, and throw Failure for errors on this host.
#pragma once

#include <functional>
#include <map>
#include <thread>

#include "admin/plans/facts.h"
#include "common/net/key_file.h"
#include "proto/agent.pb.h"

namespace assent::admin {

// The version of the messages in proto/agent.proto.
inline constexpr uint32_t kAgentProtocol = 4;
// A joining or leaving node returns to its previous state if its intent is not renewed in time.
inline constexpr Seconds kIntentLifetime(20), kIntentRenewalInterval(4);

// Returns an empty state if there is none.
pb::AgentState read_agent_state();
// These functions read the agent's state and assentd's copy of the settings, and ignore errors.
pb::AgentState try_read_agent_state();
pb::ClusterSettings try_read_settings_copy();
// Calls `change` under a file lock, stores the state durably if it has changed, and returns it.
pb::AgentState update_agent_state(const std::function<void(pb::AgentState&)>& change);

// Returns the keys with which the agents authenticate each other. The first is derived from the
// shared secret, and the others from AgentState.next_authkeys.
std::vector<net::TlsKey> derive_node_keys();

bool is_local_node(const pb::NodeIntent& node);

// Sends a request to the agents of `nodes` in parallel, and returns their replies by node ID. The
// reply of an unreachable agent has the node ID 0 and an error.
std::map<uint32_t, pb::AgentReply> call_agents(const Nodelist& nodes, pb::AgentRequest request);
// Returns a checksum of the sections totem, nodelist and quorum of this host's corosync.conf.
uint32_t digest_corosync_conf();
// Fails if one of `replies` has another digest, because a reload could then split the cluster.
Result<void> check_same_conf(const Nodelist& nodes,
                             const std::map<uint32_t, pb::AgentReply>& replies);
// Returns the problems with reaching the targets from this host, which is node `self`.
pb::ProbeResult run_probe(const pb::Probe& probe, uint32_t self);
// Returns whether this host can connect to a TCP port at the node's first address.
bool accepts_connections(const pb::NodeIntent& node, uint32_t port);
// Parses an address in the syntax of the setting `arbiters`.
pb::Probe::Target make_arbiter_target(std::string address);

// Waits until the agents of all nodes that are online have applied `version` of the settings to
// corosync. Does nothing unless assent owns corosync.conf.
void sync_agents(const Session& session, uint64_t version);
// Writes the intents to the settings, and applies them like sync_agents() unless only
// NodeIntent.renewals has changed.
void change_intents(const Session& session, const pb::IntentChange& change);
// Applies `change` to `document`, or throws Failure if it conflicts with another command.
void merge_intents(pb::ClusterSettings& document, const pb::IntentChange& change);

struct RemovalComparison {
    pb::RemovalConflict::Kind conflict = pb::RemovalConflict::NONE;
    // Points to the removal in the other host's state that requires this host to close, if any.
    const pb::NodeIntent* proof = nullptr;
};
// Determines whether either host has missed its removal. Performs no I/O.
RemovalComparison compare_removals(const pb::RemovalState& own, const pb::RemovalState& other);

// Recognizes the intents that their commands have abandoned. Each agent measures the time itself,
// so the result does not depend on the hosts' clocks. Performs no I/O, and is not thread-safe.
class IntentWatch {
  public:
    // Undoes each join or removal whose intent has been the same for kIntentLifetime, and forgets
    // the demoted nodes that `nodes` lacks. Returns a description of each change to `document`.
    std::vector<std::string> expire(pb::ClusterSettings& document, const Nodelist& nodes,
                                    TimePoint now);

  private:
    // For each node, its intent and when that was first seen.
    std::map<uint32_t, std::pair<std::string, TimePoint>> seen_;
};

// Renews the intents of joining or leaving nodes until the returned thread is destroyed.
std::jthread renew_intents(const Nodelist& intents,
                           std::function<void(const pb::IntentChange&)> send);

}  // namespace assent::admin
