// Applies the cluster's confirmed settings to this host's corosync.conf, and undoes the changes of
// the nodelist that a command has abandoned. The functions block, are thread-safe, and throw
// Failure on errors.
#pragma once

#include <atomic>
#include <mutex>
#include <optional>

#include "admin/plans/agents.h"

namespace assent::agent {

// Returns the ID that corosync.conf gives this host, or 0.
uint32_t find_own_id();
// Returns the settings of this host's assentd without the keys, if a quorum has confirmed them.
std::optional<pb::ClusterSettings> read_current_settings();
// Notifies the offline nodes of the settings, because such a node may know no present node.
void notify_offline_nodes();

// Returns this host's state of the key with this SHA-256 digest.
pb::AgentReply::AuthkeyState find_authkey_state(const std::string& digest);
// Serves the request, and stores its key if it has one.
pb::AgentReply::AuthkeyState stage_authkey(const pb::AgentRequest::Authkey& request);
// Installs a stored key once the settings name it, and makes corosync load it when all members have
// installed it. Must be called periodically, from one thread.
void apply_authkey();

class Applier {
  public:
    // Writes corosync.conf for the current settings, or fails if they are older than `version`.
    void write_conf(uint64_t version);
    // Takes newer settings from a host that the nodelist lacks, unless this node's are current.
    // Returns whether it did.
    bool learn_from(const std::string& address);
    // Makes corosync load what write_conf() has written, after the other agents have had the chance
    // to write their files, because a reload makes every node read its own file.
    void reload_corosync();
    // Returns whether this agent has made corosync reload the current file so recently that no
    // agent may repeat the reload yet.
    bool has_just_reloaded() const { return admin::Clock::now() < next_reload_.load(); }
    // Must be called periodically, from one thread.
    void expire_intents();

  private:
    void apply(pb::ClusterSettings document, bool is_local);

    std::mutex mutex_;
    // The version of the settings that corosync.conf reflects, or 0 if that is unknown.
    uint64_t written_version_ = 0;
    // It starts as true, because an earlier process may have stopped between the two steps.
    bool needs_reload_ = true;
    // True if corosync has loaded the current file twice. A third reload would not help.
    bool has_repeated_reload_ = false;
    std::atomic<admin::TimePoint> next_reload_{};
    admin::IntentWatch intents_;
};

}  // namespace assent::agent
