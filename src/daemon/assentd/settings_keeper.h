// Owns the settings with which assentd runs: this host's own from assent.conf, and the cluster's
// from the group "_settings" (rule R27). Use it on the loop's thread only.
#pragma once

#include <functional>
#include <future>
#include <string>

#include "common/base/loop.h"
#include "common/settings/config.h"
#include "consensus/ledger/env.h"
#include "daemon/assentd/peer_permissions.h"
#include "daemon/group/group.h"
#include "proto/settings.pb.h"

namespace assent {

struct DaemonOptions {
    std::string state_dir = "/var/lib/assent";
    std::string run_dir = "/run/assent";
    std::string conf = kCorosyncConfPath;
    std::string assent_conf = kAssentConfPath;
};

struct NodeSettings {
    pb::ClusterSettings document;
    // True if `document` comes from assent.conf, because the node has no copy. Its version is then
    // 1, or 0 if the file provides nothing.
    bool is_provisional = false;
    // The values of `document` together with this host's own, and their parsed form.
    Section values;
    DaemonConfig config;
};

// Reads the settings with which assentd would start. Throws Failure if assent.conf is invalid.
NodeSettings read_node_settings(const DaemonOptions& options);

// Explains SettingsKeeper::has_outdated_permissions() to clients and to the operator.
inline constexpr char kOutdatedPermissions[] =
    "this node serves only local root, because it cannot apply the cluster's newer permissions. "
    "Use another node. On this node, check the disk and 'assentctl status'";

class SettingsKeeper {
  public:
    // The session under which the keeper sends requests to the group. No client has this ID.
    static constexpr uint64_t kSession = UINT64_MAX;

    // Calls `on_change` after the settings or is_current() have changed, but never while a group
    // is handling an input. Throws like read_node_settings().
    SettingsKeeper(Loop& loop, ledger::Env& env, const DaemonOptions& options,
                   std::function<void()> on_change);

    const NodeSettings& settings() const { return settings_; }
    const DaemonConfig& config() const { return settings_.config; }
    uint32_t digest() const;
    // See pb::HostState::permissions_digest.
    const std::string& permissions_digest() const { return permissions_digest_; }
    // Returns whether a quorum has confirmed the settings since assentd started.
    bool is_current() const { return is_current_; }
    // Returns whether a peer has reported other permissions since the last read or change.
    bool is_in_doubt() const { return is_in_doubt_; }
    bool accepts_keys() const { return (is_current_ || is_trusted_) && !has_outdated_permissions_; }
    // Returns whether the node has learned of newer permissions, and has not applied them in time.
    bool has_outdated_permissions() const { return has_outdated_permissions_; }
    // Returns the problems that the operator must solve.
    std::vector<std::string> list_problems() const;

    // Reads assent.conf again. If the file is invalid, the previous settings stay in effect.
    void reload();
    // Updates has_outdated_permissions() from `hosts`, whose first report is this host's.
    // Must be called every second, and when the settings have changed.
    void review_permissions(const pb::Hosts& hosts);
    // Overrides the wait for current settings, and for the newer permissions that are known so far.
    // Returns false if the node has no copy.
    bool trust_local_copy();
    // Returns the votes of the leaving nodes in this node's settings, which are then not current.
    void prepare_recovery();
    // Announces that the group may lose writes. If the next confirmed settings are older than this
    // node's, the keeper replaces them, so that no revoked key returns.
    void expect_loss() { expects_loss_ = true; }
    // Reads or initializes the group's settings if necessary. Must be called after each batch of
    // the loop. `list_hosts` returns the reports of the connected hosts.
    void follow(Group& group, const std::function<pb::Hosts()>& list_hosts);
    void handle_reply(const pb::Reply& reply);
    // Retries to write the local copy. Must be called periodically.
    void save_copy();

  private:
    enum class Step : uint8_t { read_local, read_current, write, done };

    bool may_initialize(const pb::Hosts& hosts);
    void advance(const pb::Reply& reply);
    void adopt(pb::ClusterSettings document, bool is_current);

    Loop& loop_;
    ledger::Env& env_;
    const DaemonOptions& options_;
    const std::function<void()> on_change_;
    NodeSettings settings_;
    bool is_current_ = false;
    bool is_trusted_ = false;
    std::string file_problem_, cluster_problem_, copy_problem_;

    std::string permissions_digest_;
    PeerPermissions peer_permissions_;
    bool is_in_doubt_ = false;
    bool has_outdated_permissions_ = false;

    Step step_ = Step::read_local;
    // The group's applied index when the steps last began.
    Index followed_index_;
    // The version that the last read has returned, which Step::write replaces.
    uint64_t confirmed_version_ = 0;
    bool expects_loss_ = false;
    uint64_t last_request_id_ = 0;
    int64_t last_request_us_ = 0;
    // The next request waits until this time, or until the previous request has succeeded.
    int64_t next_request_us_ = 0;

    bool is_copy_outdated_ = false;
    std::future<Result<void>> copy_write_;
};

}  // namespace assent
