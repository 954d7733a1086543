#include "admin/plans/restore_plan.h"

#include <fmt/ranges.h>

namespace assent::admin {

namespace {

namespace checks = restore_check;

constexpr std::pair<pb::RestoreRisk, Check> kCheckOfRisk[] = {
    {pb::RISK_ABSENT_NODES, checks::kAbsentNodes},
    {pb::RISK_OTHER_CLUSTER, checks::kOtherCluster},
    {pb::RISK_LASTING_LEASES, checks::kLastingLeases},
    {pb::RISK_UNKNOWN_LEASES, checks::kUnknownLeases},
    {pb::RISK_UNSAVED_WRITES, checks::kUnsavedData}};

std::string describe_lease(const RestoreTarget& target, const pb::LastingLease& lease) {
    const std::string duration = lease.ttl_us() == UINT64_MAX
                                     ? "lasts as long as its host"
                                     : fmt::format("has a TTL of {} s", lease.ttl_us() / 1'000'000);
    if (!lease.id()) return "any lease or lock of the application, because one lease " + duration;
    const auto claim = target.claims.find(lease.id());
    const std::string name =
        claim == target.claims.end()
            ? fmt::format("the lease with the index {}", lease.id())
            : fmt::format("the lock {:?} of {:?}", claim->second.first, claim->second.second);
    return fmt::format("{} on {}, which {}", name, target.names().describe(lease.node()), duration);
}

std::string describe_risk(const RestoreTarget& target, pb::RestoreRisk risk) {
    const pb::RestoreAssessment& assessment = target.assessment;
    switch (risk) {
        case pb::RISK_ABSENT_NODES:
            return fmt::format(
                "assentd on {} does not respond and may continue with the old data. Start it, "
                "or switch off each such host until it can reach this node. The restored group "
                "will confirm writes without those nodes",
                target.names().describe({assessment.absent_nodes().begin(),
                                         assessment.absent_nodes().end()},
                                        " and "));
        case pb::RISK_OTHER_CLUSTER:
            return "no reachable node has belonged to the cluster in which the backup was made. If "
                   "this cluster replaces the old cluster, switch off its remaining hosts, and "
                   "stop every "
                   "program that may hold one of its locks or leases";
        case pb::RISK_UNKNOWN_LEASES:
            return "no reachable application has the latest state, so the holders of locks "
                   "and leases are unknown. Stop every program that may hold one";
        case pb::RISK_UNSAVED_WRITES:
            return fmt::format(
                "the copy of the current data lacks writes up to index {}, so the restore cannot "
                "be undone without loss. {}",
                assessment.unsaved_index(),
                assessment.unsaved_node()
                    ? fmt::format("Run the command with -g {} on {}", target.name,
                                  target.names().describe(assessment.unsaved_node()))
                    : "Start the nodes and applications that have them");
        default: break;
    }
    std::vector<std::string> leases;
    for (const pb::LastingLease& lease : assessment.lasting_leases())
        leases.push_back(describe_lease(target, lease));
    return fmt::format(
        "the restore cannot wait for all leases. Stop the programs that hold these or similar "
        "ones: {}",
        fmt::join(leases, "; "));
}

bool is_built_in(status::ApplicationKind kind) {
    return kind == status::ApplicationKind::kv || kind == status::ApplicationKind::subscribers;
}

void check_target(const RestoreFacts& facts, const RestoreTarget& target, Plan& plan) {
    using status::ApplicationKind;
    const auto refuse = [&](const Check& check, const std::string& message) {
        plan.refuse(check, fmt::format("group {}: {}", target.name, message));
    };
    if (!target.status) {
        // An attached application must be running before its group can be restored.
        if (!facts.can_add_groups || !is_built_in(target.backup_kind))
            return refuse(checks::kUnknownGroup,
                          "this cluster lacks the group. Run 'assentctl group add' first");
        return refuse(
            checks::kNewGroup,
            "this cluster lacks the group, so check that the backup is from this cluster. The "
            "restore adds the group, but cannot know who still uses it. Stop every program that "
            "may hold one of its locks or leases, and every unreachable host that has the group");
    }
    const status::Application& application = target.status->application;
    if (target.backup_kind != ApplicationKind::unknown && target.backup_kind != application.kind) {
        return refuse(checks::kOtherApplication,
                      fmt::format("the application is '{}' in the backup, but '{}' in this "
                                  "cluster. Correct the settings",
                                  to_string(target.backup_kind), to_string(application.kind)));
    }
    if (target.trial.code() == pb::BAD_REQUEST) {
        const char* const alternative =
            facts.targets.size() > 1
                ? ". To restore the other groups, run the command with -g GROUP for each of them"
                : "";
        return refuse(checks::kLoadFailed, "the application on this node cannot load the backup: " +
                                               target.trial.reason() + alternative);
    }
    // A group without data, or one that is stopped already, loses nothing if the load fails.
    if (target.trial.code() != pb::DONE && target.assessment.last_index() &&
        !target.is_interrupted()) {
        refuse(checks::kLoadUntested,
               fmt::format("the backup was not tested, because {}. If the load fails, the group "
                           "stays stopped until you restore another file",
                           target.trial.reason()));
    }
    if (target.name == facts.group_needed_for_quorum && !target.assessment.keeps_device_vote()) {
        refuse(checks::kQuorumPause,
               "a node can lose corosync's quorum during the restore, because it is outside "
               "this node's ring. Pacemaker would stop its resources, and SBD or Proxmox's "
               "watchdog could reset it. First bring all nodes into the ring");
    }
    // A node with a master receives the remaining writes once they have stopped.
    const bool can_save_all =
        target.has_state() && (target.status->can_read ||
                               target.status->index.applied >= target.assessment.unsaved_index());
    std::ranges::move(list_risks(target, can_save_all ? pb::RISK_UNSAVED_WRITES : 0),
                      std::back_inserter(plan.refusals));
    if (target.has_state() && !facts.is_directory_writable) {
        refuse(
            checks::kUnsavedData,
            fmt::format(
                "the current data cannot be saved in {}. Select another directory with --save-to",
                facts.directory));
    }
    // The built-in store is kept together with the ledger.
    if (!target.has_state() && !target.is_interrupted() && !is_built_in(application.kind)) {
        refuse(checks::kUnsavedData,
               "the application on this node has no state that can be saved, and the restore "
               "overwrites its files on all nodes. Copy those that you may still need, and make "
               "sure that the application is running on this node");
    }
}

}  // namespace

const std::vector<Check> kRestoreChecks{checks::kLoadUntested,  checks::kNewGroup,
                                        checks::kAbsentNodes,   checks::kOtherCluster,
                                        checks::kLastingLeases, checks::kUnknownLeases,
                                        checks::kUnsavedData,   checks::kQuorumPause};

bool RestoreTarget::has_state() const {
    using enum status::Health;
    if (!status || is_interrupted()) return false;
    if (status->application.awaits_import) return true;
    if (!status->index.applied) return false;
    const auto state = status->application.state;
    return state == healthy || state == behind || state == slow || state == inconsistent;
}

std::vector<Refusal> list_risks(const RestoreTarget& target, uint32_t ignored) {
    if (target.is_from_etcd) ignored |= pb::RISK_OTHER_CLUSTER;
    std::vector<Refusal> refusals;
    for (const auto& [risk, check] : kCheckOfRisk) {
        if (target.assessment.risks() & risk & ~ignored)
            refusals.push_back(
                {check, fmt::format("group {}: {}", target.name, describe_risk(target, risk))});
    }
    return refusals;
}

uint32_t select_accepted_risks(const RestoreTarget& target, const Consent& consent) {
    uint32_t accepted = target.is_from_etcd ? pb::RISK_OTHER_CLUSTER : 0;
    for (const auto& [risk, check] : kCheckOfRisk) {
        if (consent.overrides(target.status ? check : checks::kNewGroup)) accepted |= risk;
    }
    return accepted;
}

Plan plan_restore(const RestoreFacts& facts) {
    Plan plan;
    plan.consequences.push_back(
        fmt::format("All nodes return to {}, and lose every later write:", facts.backup));
    plan.steps = {"Stop writes on all nodes.",
                  fmt::format("Save the current data in {}.", facts.directory)};
    for (const RestoreTarget& target : facts.targets) {
        check_target(facts, target, plan);
        if (!target.status) plan.steps.push_back(fmt::format("Add the group {}.", target.name));
        const uint64_t index = target.assessment.last_index();
        plan.consequences.push_back(
            fmt::format("  group {}: the backup has index {}, and {}.", target.name,
                        target.backup_index,
                        index ? fmt::format("the group is now at index {}", index)
                              : "no reachable node has data"));
    }
    if (facts.targets.size() == 1 && facts.targets[0].is_from_etcd) {
        plan.consequences = {
            fmt::format("The data of etcd replaces all keys, leases and users of the group {}.",
                        facts.targets[0].name),
            "Continue only if all members of etcd are stopped, and no client wrote after the "
            "snapshot. Otherwise, writes are lost, and two clients can hold the same lock."};
    }
    plan.steps.insert(plan.steps.end(),
                      {"Set the old data aside, and wait until its leases have expired.",
                       "Load the backup on this node.", "Wait for the other nodes."});
    plan.consequences.emplace_back(
        "These groups serve no clients until their current leases and locks have expired.");
    return plan;
}

Plan plan_import(const status::Status& status, const std::string& directory,
                 const std::string& copy) {
    Plan plan;
    if (is_built_in(status.application.kind)) {
        plan.refuse(checks::kOtherApplication,
                    "the group has no attached application that could have existing data");
    } else if (!copy.empty()) {
        // The application cannot provide its data until the import has loaded the copy.
        plan.refuse(checks::kUnsavedData,
                    fmt::format("an import or a restore of the group is unfinished. If it was a "
                                "restore, repeat that command. The import would continue from {}, "
                                "and overwrite any later change to the application's data",
                                copy));
    } else if (status.application.state == status::Health::absent ||
               status.application.state == status::Health::failed) {
        plan.refuse(checks::kNoData, "the application on this node cannot provide its data: " +
                                         status.application.reason);
    } else if (is_restore_interrupted(status)) {
        plan.refuse(checks::kNoData,
                    "an import or a restore of the group is unfinished. Repeat that command on its "
                    "node, or pass its file to 'assentctl restore'");
    } else if (!status.application.awaits_import && status.ancestor && status.index.applied) {
        return plan;
    } else if (!status.application.awaits_import) {
        plan.refuse(
            checks::kNoData,
            "the application on this node reports no existing data, so the import would "
            "erase the data of the other nodes. Run the command on a node that has the data");
    }
    plan.steps = {copy.empty() ? fmt::format("Save this node's data in {}.", directory)
                               : "Read the saved data.",
                  "Start the group from that data, and send it to the other nodes."};
    plan.consequences.emplace_back(
        "This node's data replaces the data of the applications on all other nodes.");
    return plan;
}

}  // namespace assent::admin
