// Changes the cluster's values: `config set`, `config apply`, and the commands for groups and
// arbiters. The functions that take a Session block, and throw Failure on errors.
#pragma once

#include <optional>

#include "admin/connections/connection.h"
#include "admin/plans/facts.h"

namespace assent::admin {

inline constexpr Check kHostSetting{"host-setting", 78};
inline constexpr Check kGroupExists{"group-exists", 108};
inline constexpr Check kQuorumGroup{"quorum-group", 78};
inline constexpr Check kGroupNeedsArbiter{"group-needs-arbiter", 106};
inline constexpr Check kNotUpgraded{"not-upgraded", 78};
inline constexpr Check kDeviceTimeout{"device-timeout", 78};
inline constexpr Check kAbsentNodes{"absent-nodes"};
inline constexpr Check kArbiterUnreachable{"arbiter-unreachable"};
inline constexpr Check kArbiterOnNode{"arbiter-on-node"};
inline constexpr Check kArbiterLacksKey{"arbiter-lacks-key"};
inline constexpr Check kArbiterRepeated{"arbiter-repeated", 78};
inline constexpr Check kTieBreaker{"tie-breaker"};
inline constexpr Check kQuotaTooSmall{"quota-too-small"};
inline constexpr Check kPortInUse{"port-in-use"};
inline const std::vector<Check> kSettingsChecks{kPortInUse,     kAbsentNodes,        kReserved,
                                                kQuotaTooSmall, kArbiterUnreachable, kArbiterOnNode,
                                                kTieBreaker};

struct SettingsStep {
    enum Kind { send_key, write, bootstrap, await_arbiters } kind;
    // The group or the arbiter.
    std::string name{};
};

struct SettingsPlan : TypedPlan<SettingsStep> {
    pb::ClusterSettings document;
    // The next steps for the operator, each preceded by a newline.
    std::string advice;
};

// The results of the tests of the new values.
struct SettingsProbes {
    // Why some node cannot reach a new arbiter.
    std::vector<std::string> arbiter_problems{};
    // The nodes on which a program already listens on the new client_port.
    std::vector<uint32_t> nodes_using_port{};
    // The new users and Unix groups that this host does not know.
    std::set<std::string> unknown_names{};
    // The quorum device's sync_timeout in the running corosync, if that is known.
    std::optional<int64_t> loaded_sync_timeout_ms{};
};

// Refuses the setting `key` unless all nodes are known to support `level`, because a node that does
// not understand the settings cannot apply any later change, such as a revocation.
void require_settings_level(const ClusterFacts& facts, const std::string& key, uint32_t level,
                            Plan& plan);

// Refuses a `document` that adds the quorum device or raises master_timeout_ms, unless that value
// fits the device's sync_timeout. `loaded_ms` is that timeout in the running corosync, if known.
void require_fitting_device(const ClusterFacts& facts, const pb::ClusterSettings& document,
                            Plan& plan, std::optional<int64_t> loaded_ms = {});

// Plans to replace the cluster's values. Throws Failure if they are invalid. Performs no I/O.
SettingsPlan plan_settings_change(const ClusterFacts& facts, Section values,
                                  const SettingsProbes& probes = {});

// Edits the current values, or throws Failure.
using EditValues = std::function<void(Section&)>;
Outcome change_settings(const Session& session, const Consent& consent, const EditValues& edit);

// Returns the values of arguments such as "KEY=VALUE", with `prefix` before each key.
Section parse_assignments(const std::vector<std::string>& assignments, const std::string& prefix);
// Returns the values of `config apply`: those in `file`, and the arbiters, the groups and the
// access of keys that only `current` has. Throws Failure if the file would replace an arbiter.
Section merge_applied_values(const Section& current, const Section& file);
// These functions implement `group add` and `group remove` as edits.
void add_group_values(Section& values, const std::string& name, Section group_values);
void remove_group_values(Section& values, const std::string& name);

// Adds the arbiter `address` unless it is empty, and removes `removed` unless it is empty. Restores
// the previous arbiters if the groups cannot use the new ones. Uses `token` only if the arbiter
// lacks the cluster's key.
Outcome change_arbiters(const Session& session, const Consent& consent, const std::string& address,
                        const Token& token, const std::string& removed);

// Returns what keeps the group from using the arbiters of `config`, including the new one at the
// address `added`, or an empty string. Throws Failure if two addresses lead to the same arbiter.
std::string find_arbiter_obstacle(const status::Status& state, const DaemonConfig& config,
                                  const std::string& added);

// Waits until a group exists, and requests its bootstrap if necessary.
void bootstrap_group(const Session& session, const std::string& group, bool omits_absent_nodes);
// Bootstraps the groups in ClusterSettings.new_groups.
void bootstrap_new_groups(const Session& session, bool omits_absent_nodes);
// Bootstraps the settings if no node has any, as after the loss of all disks. Unless assent.conf
// provides initial settings, the new cluster takes the settings and keys in `files`.
void bootstrap_missing_settings(const Session& session, const HostFiles& files,
                                bool omits_absent_nodes);
// Adds a group with the values that it has in a backup, except for its permissions, which may have
// been revoked since. Does not bootstrap the group.
void add_group_from_backup(const Session& session, const std::string& group,
                           const HostFiles& files);

}  // namespace assent::admin
