// Observes the cluster through this host's assentd, and changes its settings. The functions that
// take a Session block, and throw Failure on errors.
#pragma once

#include <functional>
#include <map>
#include <string>
#include <vector>

#include "admin/connections/session.h"
#include "admin/plans/nodelist.h"
#include "admin/plans/plan.h"
#include "common/status/status.h"
#include "proto/host.pb.h"

namespace assent::admin {

// The checks that all commands have that change the settings.
inline constexpr Check kSettingsQuorum{"settings-quorum", 106};
inline constexpr Check kNotMember{"not-a-member", 77};
inline constexpr Check kReserved{"reserved"};
// A check of the commands that need a token unless their work is done.
inline constexpr Check kNoToken{"no-token", 77};

struct ClusterFacts {
    // This node's ID.
    uint32_t node = 0;
    pb::ClusterSettings document;
    // Why no quorum has confirmed `document`, which is then this node's copy. Otherwise empty.
    std::string settings_error;
    // The status of each group, with that of the settings last. If a status is unavailable, only
    // its `group` and `reason` are set.
    std::vector<status::Status> groups;
    // The reports of this node and of the nodes to which it is connected.
    std::map<uint32_t, pb::HostState> hosts;
    // This host's own settings, its corosync.conf and the nodelist in that file. They are empty in
    // a session with another host.
    Section host_settings;
    std::string corosync_conf;
    Nodelist nodes;
    int64_t now_ms = 0;

    DaemonConfig config() const;
    // Returns the name of a node, also in a session with another host.
    std::string describe(uint32_t id) const {
        return nodes.empty() && !groups.empty() ? groups.back().names.describe(id)
                                                : describe_node(nodes, id);
    }
    // Returns whether the agents report different key files for corosync.
    bool has_different_authkeys() const;
    bool has_agent(uint32_t id) const {
        return hosts.contains(id) && hosts.at(id).has_inspection();
    }
};

ClusterFacts collect_facts(const Session& session);
// Returns this node's copy of the settings, which needs no quorum.
pb::LocalSettings read_local_settings(const Session& session, bool trusts_local_copy = false);
// Returns the settings that a quorum has confirmed.
pb::ClusterSettings read_settings(const Session& session);
// Waits up to three seconds for an election or a handover, so that no plan mistakes it for an
// outage. Never throws. See ClusterFacts::groups.
status::Status read_group_status(const Session& session, const std::string& group);
// Converts the reply to a request for the status in the same way. Performs no I/O.
status::Status parse_group_status(const std::string& group, const pb::Reply& reply);
std::map<uint32_t, pb::HostState> read_host_states(const Session& session);
pb::Hosts read_host_reports(const Session& session);

inline bool is_working(const status::Participant& participant) {
    return participant.is_present && participant.health == status::Health::healthy;
}
// Returns whether the group has arbiters, but this node does not reach a majority of them.
bool lacks_arbiters(const status::Status& group);

// Sets NodeIntent.removal_ms, and adds the ledgers that `groups` or an interrupted removal show for
// the node. The last groups take priority. Performs no I/O.
void identify_removed_node(const ClusterFacts& facts, const std::vector<status::Status>& groups,
                           pb::NodeIntent& node);

// Adds the refusals of kSettingsQuorum and kNotMember, if any.
void require_writable_settings(const ClusterFacts& facts, Plan& plan);
// Adds the refusal of kReserved if a node has been drained and has not stopped yet.
void require_no_reservation(const ClusterFacts& facts, Plan& plan);

// Calls `change` with the current settings, and writes the result unless it is unchanged. Repeats
// both if another command has written in between. Returns the confirmed settings.
pb::ClusterSettings update_settings(const Session& session,
                                    const std::function<void(pb::ClusterSettings&)>& change);
// Waits until assentd has written back its copy with this version, if the group had lost it.
void wait_for_write_back(const Session& session, uint64_t version);
// Waits until all connected nodes have applied `version`. Returns the names of the nodes that have
// not confirmed it, including those in `nodelist`. Never throws, because the command must still
// report the change that it has made.
std::vector<std::string> wait_for_settings(const Session& session, uint64_t version,
                                           const Nodelist& nodelist = {});
// Adds that result to the outcome of a change. `reduces_access` states whether it has withdrawn a
// key or a permission.
void report_late_nodes(const std::vector<std::string>& nodes, bool reduces_access,
                       Outcome& outcome);

// Returns the time limit for each step of a command.
inline Seconds step_timeout(const Session& session) { return session.timeout_or(Seconds(120)); }

// A plan whose steps have a type, so that the command executes exactly what it has printed.
template <typename Step> struct TypedPlan : Plan {
    std::vector<Step> kinds;

    void add(Step kind, std::string description) {
        insert(steps.size(), std::move(kind), std::move(description));
    }
    void insert(size_t position, Step kind, std::string description) {
        kinds.insert(kinds.begin() + position, std::move(kind));
        steps.insert(steps.begin() + position, std::move(description));
    }
    // Keeps only the first `count` steps.
    void truncate(size_t count) {
        kinds.resize(count);
        steps.resize(count);
    }
    // Executes the plan if approve_plan() and, with `replan`, verify_approved_plan() allow that.
    Outcome run(const Consent& consent, const std::function<void(const Step&)>& execute,
                const std::function<Plan()>& replan = {}) const {
        if (!approve_plan(*this, consent)) return {*this, false, ""};
        if (replan) verify_approved_plan(*this, consent, replan);
        for (size_t i = 0; i < steps.size(); ++i) {
            begin_step(steps[i]);
            execute(kinds[i]);
        }
        return {*this, true, ""};
    }
};

}  // namespace assent::admin
