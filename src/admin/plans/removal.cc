#include "admin/plans/removal.h"

#include <fmt/ranges.h>

#include "admin/host/inspection.h"
#include "admin/plans/corosync_quorum.h"
#include "admin/plans/installation.h"
#include "admin/plans/settings_change.h"
#include "common/settings/document.h"

namespace assent::admin {
namespace {

constexpr char kKeepClusterGuide[] = "'Remove assent and keep the cluster' in the runbook";

void require_working_group(const status::Status& group, const Nodelist& leaving, bool is_orderly,
                           Plan& plan) {
    const auto stays = [&leaving](uint32_t node) {
        return !std::ranges::count(leaving, node, &pb::NodeIntent::id);
    };
    std::vector<std::string> names;
    for (const pb::NodeIntent& node : leaving) names.push_back(describe_node(node));
    size_t remaining = 0, working = 0, intact = 0;
    for (const status::Participant& voter : group.voters) {
        remaining += stays(voter.node);
        working += stays(voter.node) && is_working(voter);
        // A voter that is also an observer has lost the ledger with which it voted.
        intact += stays(voter.node) &&
                  !std::ranges::count(group.observers, voter.node, &status::Participant::node);
    }
    // Without a master, the last in-sync set is the only evidence of who has all confirmed writes.
    const bool has_other_copy =
        group.in_sync.empty()
            ? remaining > 0 && (group.can_write || 2 * intact >= group.voters.size())
            : std::ranges::any_of(group.in_sync, stays);
    if (!leaving.empty() && !has_other_copy)
        plan.refuse(kOnlyCopy, fmt::format("only {} may have the latest confirmed writes of {}, "
                                           "which would be lost. Start all nodes and their "
                                           "applications, and let them catch up first",
                                           fmt::join(names, ", "), describe_group(group.group)));
    if (!group.can_write)
        return plan.refuse(
            kGroupUnavailable,
            fmt::format(
                "{} cannot change its voters, because it cannot write: "
                "{}{}",
                describe_group(group.group), group.reason,
                leaving.empty() || group.cluster_id.empty()
                    ? ""
                    : ". If the majority is permanently lost, see 'assentctl repair recover'"));
    if (lacks_arbiters(group))
        plan.refuse(
            kArbitersNeeded,
            fmt::format("{} cannot change its voters without a majority of its arbiters. "
                        "Start them, or first run 'assentctl arbiter add HOST TOKEN --instead-of "
                        "OLD' or 'assentctl arbiter remove OLD' on a node",
                        describe_group(group.group)));
    const bool can_continue = is_orderly ? 2 * working + !group.arbiters.empty() > remaining
                                         : std::ranges::all_of(group.critical_nodes, stays);
    if (!leaving.empty() && (has_other_copy || !is_orderly) && !can_continue)
        plan.refuse(kNodeNeeded, fmt::format("{} could not write without {}. Start the missing "
                                             "nodes, applications or arbiters first",
                                             describe_group(group.group), fmt::join(names, ", ")));
}

// Returns the nodes that `names` select. A node that has already been removed is omitted.
Nodelist select_leaving_nodes(const ClusterFacts& facts, const std::vector<std::string>& names) {
    const Nodelist former(facts.document.nodes().begin(), facts.document.nodes().end());
    Nodelist leaving;
    for (const std::string& name : names) {
        const pb::NodeIntent* node = find_node(facts.nodes, name);
        if (!node && !find_node(former, name))
            fail(fmt::format("there is no node {}. 'assentctl status' lists the nodes", name),
                 ExitCode::usage);
        if (node && !std::ranges::count(leaving, node->id(), &pb::NodeIntent::id))
            leaving.push_back(*node);
    }
    return leaving;
}

void wait_until_demoted(const Session& session, const ClusterFacts& facts,
                        const Nodelist& leaving) {
    for (const status::Status& group : facts.groups) {
        if (!group.can_write) continue;
        wait_until(describe_group(group.group), step_timeout(session), [&]() -> std::string {
            const status::Status now = read_group_status(session, group.group);
            for (const auto& step : now.voter_changes)
                if (!step.node) return step.change + "; " + step.waits_for;
            for (const pb::NodeIntent& node : leaving)
                if (now.master == node.id() ||
                    std::ranges::count(now.voters, node.id(), &status::Participant::node))
                    return describe_node(node) + " is still a voter";
            return now.can_write ? "" : "it cannot write: " + now.reason;
        });
    }
}

// A host whose assentd does not run can still be released.
ClusterFacts collect_leave_facts(const Session& session) try {
    return collect_facts(session);
} catch (const Failure& failure) {
    ClusterFacts facts;
    facts.settings_error = failure.what();
    facts.corosync_conf = read_conf_text(kCorosyncConfPath);
    facts.nodes = list_nodes(facts.corosync_conf);
    const auto local = std::ranges::find_if(facts.nodes, is_local_node);
    if (local != facts.nodes.end() && !is_example_conf(facts.corosync_conf) &&
        !settings::is_host_removed())
        facts.node = local->id();
    return facts;
}

// Explains why the other nodes are not enough for the group with this status.
std::string explain_dependence(const status::Status& group) {
    std::vector<std::string> causes;
    for (const status::Participant& voter : group.voters) {
        if (voter.node == group.node) continue;
        if (voter.health == status::Health::no_link)
            causes.push_back(fmt::format("{} has no connection", group.names.describe(voter.node)));
        else if (voter.health != status::Health::healthy)
            causes.push_back(fmt::format("the replica on {} is {}",
                                         group.names.describe(voter.node),
                                         to_string(voter.health)));
        if (voter.disk == status::DiskState::nearly_full)
            causes.push_back(
                fmt::format("the disk of {} is nearly full", group.names.describe(voter.node)));
    }
    if (!group.tolerance_reason.empty()) causes.push_back(group.tolerance_reason);
    if (!causes.empty()) return fmt::to_string(fmt::join(causes, " and "));
    if (group.voters.size() == 1) return "it has no other voter";
    return group.arbiters.empty() ? "the other nodes have no majority and there is no arbiter"
                                  : "too few other nodes are in sync";
}

// Returns why this node must keep running for `group`, or an empty string if it may stop.
std::string find_drain_obstacle(const status::Status& group) {
    if (!group.can_write)
        return fmt::format("{} may need this node, because it cannot write: {}",
                           describe_group(group.group), group.reason);
    if (group.tolerated_failures > 0 ||
        (!group.critical_nodes.empty() && !status::has_node(group.critical_nodes, group.node)))
        return "";
    return fmt::format("stopping this node would stop {}, because {}", describe_group(group.group),
                       explain_dependence(group));
}

// Returns what remains to be done. Only the next status shows whether a handover has succeeded.
std::string move_masters(const Session& session, const ClusterFacts& facts) {
    for (const status::Status& before : facts.groups) {
        const status::Status group = read_group_status(session, before.group);
        if (group.group == kSettingsGroup && !before.can_write) continue;
        if (std::string obstacle = find_drain_obstacle(group); !obstacle.empty()) return obstacle;
        if (group.state != status::NodeState::master) continue;
        pb::Request request;
        request.mutable_move_master();
        const pb::Reply reply = session.send_once(group.group, request, deadline_after(Seconds(5)));
        return fmt::format("the master of {} has not moved yet{}", describe_group(group.group),
                           reply.reason().empty() ? "" : ": " + reply.reason());
    }
    return "";
}

}  // namespace

void require_working_groups(const ClusterFacts& facts, const Nodelist& leaving, bool is_orderly,
                            Plan& plan) {
    for (const status::Status& group : facts.groups) {
        // A group that waits for its bootstrap or its restore has no voters yet.
        if (group.node && group.cluster_id.empty() &&
            group.cause != ASSENT_CAUSE_OTHER_HAS_LEDGER &&
            (leaving.empty() || std::ranges::all_of(leaving, [&facts](const auto& node) {
                 return facts.hosts.contains(node.id());
             })))
            continue;
        require_working_group(group, leaving, is_orderly, plan);
    }
}

RemovalPlan plan_removal(const ClusterFacts& facts, const std::vector<std::string>& names,
                         bool is_device_loaded) {
    RemovalPlan plan;
    const bool is_leaving = names.empty(), is_owned = is_owned_by_assent(facts.corosync_conf);
    if (!is_leaving) {
        plan.leaving = select_leaving_nodes(facts, names);
        require_writable_settings(facts, plan);
        if (std::ranges::count(plan.leaving, facts.node, &pb::NodeIntent::id))
            plan.refuse(kOwnNode,
                        "this command removes other nodes. Run 'assentctl cluster leave' to remove "
                        "this node");
    } else {
        const pb::NodeIntent* self = find_node(facts.nodes, std::to_string(facts.node));
        const auto is_remaining = [&facts](const pb::NodeIntent& node) {
            return !settings::has_left(facts.document, node.id());
        };
        const bool has_left =
            !self || !is_remaining(*self) ||
            (self->state() != pb::NodeIntent::ACTIVE && !facts.settings_error.empty());
        if (!has_left && std::ranges::count_if(facts.nodes, is_remaining) == 1)
            plan.refuse(
                kLastNode,
                "this is the only node, so the cluster would cease to exist. Make a backup first");
        else if (!has_left && !facts.settings_error.empty())
            plan.refuse(
                kStillMember,
                fmt::format("this host cannot reach its cluster, which may still need it: {}. "
                            "First remove it there with 'assentctl cluster remove'",
                            facts.settings_error));
        else if (!has_left)
            plan.leaving = {*self};
        plan.consequences.push_back(
            fmt::format("This host will stop {}, also at boot. Its data will be renamed and kept.",
                        is_owned ? "assent and corosync" : "assent"));
        if (is_owned && !has_left)
            plan.consequences.push_back(
                fmt::format("Pacemaker stops with corosync. To keep both, follow {} instead.",
                            kKeepClusterGuide));
        if (!is_owned && (is_device_loaded || has_quorum_device(facts.corosync_conf))) {
            const std::string problem = fmt::format(
                "corosync on this host still has assent's quorum device (model: assent), which "
                "cannot vote without assentd, so the failure of another node would stop this "
                "host's resources. Remove this node or that device with your cluster tool, and "
                "reload corosync; see {}",
                kKeepClusterGuide);
            if (self)
                plan.refuse(kQuorumDevice, problem);
            else
                plan.consequences.push_back("Warning: " + problem + ".");
        }
    }
    if (!plan.leaving.empty()) {
        require_working_groups(facts, plan.leaving, true, plan);
        if (!std::ranges::count(plan.leaving, facts.document.reservation().node(),
                                &pb::NodeIntent::id))
            require_no_reservation(facts, plan);
        std::vector<std::string> described;
        pb::ClusterSettings document = facts.document;
        for (pb::NodeIntent& node : plan.leaving) {
            described.push_back(describe_node(node));
            node.set_state(pb::NodeIntent::LEAVING);
            identify_removed_node(facts, facts.groups, node);
            settings::put_intent(document, node);
        }
        if (is_owned) apply_intents(facts.corosync_conf, document, facts.node);
        require_fitting_device(facts, document, plan);
        for (const pb::NodeIntent& node : facts.nodes) {
            if (is_owned && facts.hosts.contains(node.id()) && !facts.has_agent(node.id()))
                plan.refuse(kAgentMissing,
                            fmt::format("assent-agent is not running on {}. Start it there",
                                        describe_node(node)));
        }
        const std::string list = fmt::format("{}", fmt::join(described, ", "));
        plan.consequences.push_back(
            fmt::format("The cluster will no longer keep a copy of its data on {}.{}", list,
                        facts.nodes.size() - plan.leaving.size() == 1
                            ? " It will stop if its last node fails."
                            : ""));
        plan.add(RemovalStep::demote, "Taking the vote from " + list);
        plan.add(RemovalStep::await_groups, "Waiting until all groups have changed their voters");
        plan.add(RemovalStep::remove, is_owned ? fmt::format("Removing {} from the nodelist", list)
                                               : "Making that change permanent");
    }
    if (is_leaving)
        plan.add(RemovalStep::uninstall, "Stopping the services, and renaming the data");
    return plan;
}

Outcome remove_nodes(const Session& session, const Consent& consent,
                     const std::vector<std::string>& names) {
    const Fd lock = lock_installation(session);
    if (names.empty() && !is_installed())
        return {{}, !consent.is_dry_run, "Nothing was changed, because this host is not a node."};
    const auto collect = names.empty() ? collect_leave_facts : collect_facts;
    const ClusterFacts facts = collect(session);
    const auto make_plan = [&names](const ClusterFacts& current) {
        return plan_removal(current, names, names.empty() && collect_quorum_facts().has_device);
    };
    const RemovalPlan plan = make_plan(facts);
    const bool is_owned = is_owned_by_assent(facts.corosync_conf);
    const auto change_state = [&](pb::NodeIntent::State to) {
        pb::IntentChange change;
        if (to != pb::NodeIntent::LEAVING) change.set_expected(pb::NodeIntent::LEAVING);
        for (const pb::NodeIntent& node : plan.leaving)
            (*change.add_intents() = node).set_state(to);
        // A node that removes itself loses its connections, and the other agents finish the work.
        if (names.empty() && to >= pb::NodeIntent::DEMOTED)
            update_settings(session,
                            [&](pb::ClusterSettings& next) { merge_intents(next, change); });
        else
            change_intents(session, change);
    };
    std::optional<std::jthread> renewer;
    const auto execute = [&](RemovalStep step) {
        if (step == RemovalStep::uninstall) return uninstall();
        if (step == RemovalStep::await_groups)
            return wait_until_demoted(session, facts, plan.leaving);
        if (step == RemovalStep::demote) {
            renewer = renew_intents(plan.leaving, std::bind_front(change_intents, session));
            return change_state(pb::NodeIntent::LEAVING);
        }
        renewer.reset();
        change_state(is_owned ? pb::NodeIntent::REMOVED : pb::NodeIntent::DEMOTED);
    };
    try {
        Outcome outcome = plan.run(consent, execute, [&] { return make_plan(collect(session)); });
        outcome.summary = names.empty() ? "This host has left the cluster."
                                        : fmt::format(
                                              "Removed {}. On a removed host that still works, "
                                              "run: assentctl cluster leave",
                                              fmt::join(names, ", "));
        if (!is_owned && !plan.leaving.empty())
            outcome.summary +=
                "\nAnother tool manages corosync.conf. Before you stop corosync on that "
                "host, remove it with 'pcs cluster node remove', 'crm cluster remove' or "
                "'pvecm delnode'.";
        if (!is_owned && !names.empty() && has_quorum_device(facts.corosync_conf))
            outcome.summary += fmt::format(
                "\nThe quorum device cannot vote on a removed host. If that host is to stay in "
                "corosync's cluster, see {}.",
                kKeepClusterGuide);
        return outcome;
    } catch (const Failure& failure) {
        if (!renewer) throw;
        renewer.reset();
        try {
            change_state(pb::NodeIntent::ACTIVE);
        } catch (const Failure&) {
            // The agents return the vote when the intent expires.
        }
        fail(fmt::format("no node was removed: {}", failure.what()),
             to_exit_code(failure.exit_code()));
    }
}

TypedPlan<DrainStep> plan_drain(const ClusterFacts& facts, const Result<void>& conf_test) {
    TypedPlan<DrainStep> plan;
    if (!conf_test)
        plan.refuse(
            kUnsafeRestart,
            fmt::format("corosync could not restart on this node: {}. Correct corosync.conf",
                        conf_test.error()));
    for (const status::Status& group : facts.groups) {
        const std::string obstacle = find_drain_obstacle(group);
        // The settings need a mention only if no application does.
        if (!obstacle.empty() &&
            (group.group != kSettingsGroup || (plan.refusals.empty() && group.can_write)))
            plan.refuse(kNodeNeeded, obstacle + ". Keep this node running");
    }
    const auto has_failing_agent = [](const auto& host) {
        return !host.second.inspection().agent_error().empty();
    };
    if (facts.has_different_authkeys() || std::ranges::any_of(facts.hosts, has_failing_agent))
        plan.refuse(kUnsafeRestart,
                    "a change of corosync's key or configuration is unfinished, so "
                    "this node might not return after a restart. Run 'assentctl check'");
    if (facts.document.reservation().node() != facts.node) require_no_reservation(facts, plan);
    if (facts.settings_error.empty())
        plan.add(DrainStep::reserve, "Reserving the permission to stop");
    else if (plan.refusals.empty())
        plan.refuse(kNoReservation,
                    "another node could be drained at the same time: " + facts.settings_error);
    plan.add(DrainStep::move_masters, "Moving the masters to other nodes");
    return plan;
}

Outcome drain_node(const Session& session, const Consent& consent, Seconds lifetime) {
    ClusterFacts facts;
    const auto make_plan = [&] {
        facts = collect_facts(session);
        if (facts.corosync_conf.empty()) return plan_drain(facts);
        return plan_drain(facts,
                          test_corosync_conf(facts.corosync_conf, deadline_after(Seconds(5))));
    };
    TypedPlan<DrainStep> plan = make_plan();
    // A node that has just restarted may still be catching up.
    for (TimePoint next_notice = deadline_after(Seconds(2));;) {
        const auto refusal = std::ranges::find_if(plan.refusals, [&](const Refusal& item) {
            return !consent.overrides(item.check);
        });
        if (refusal == plan.refusals.end() ||
            Clock::now() + std::chrono::milliseconds(500) >= session.deadline() ||
            !pause_before_retry(session.deadline()))
            break;
        if (Clock::now() >= next_notice) {
            print_progress("Waiting until this node may stop: " + refusal->message);
            next_notice = deadline_after(Seconds(5));
        }
        plan = make_plan();
    }
    Outcome outcome = plan.run(consent, [&](DrainStep step) {
        if (step == DrainStep::reserve) {
            update_settings(session, [&](pb::ClusterSettings& next) {
                if (next.reservation().SerializeAsString() !=
                        facts.document.reservation().SerializeAsString() &&
                    next.reservation().node() != facts.node && !consent.overrides(kReserved))
                    throw Refused({{kReserved, "another node is being drained right now"}});
                next.mutable_reservation()->set_node(facts.node);
                next.mutable_reservation()->set_run(facts.hosts[facts.node].run());
                next.mutable_reservation()->set_expires_ms(facts.now_ms +
                                                           int64_t(lifetime.count() * 1000));
            });
            return;
        }
        try {
            wait_until("the handover", session.timeout_or(Seconds(15)),
                       [&] { return move_masters(session, facts); });
        } catch (const Failure& failure) {
            try {
                if (facts.settings_error.empty()) end_drain(session);
            } catch (const Failure&) {
                // The reservation expires by itself.
            }
            fail(fmt::format("cannot drain this node, so keep it running: {}", failure.what()),
                 ExitCode::no_majority);
        }
    });
    outcome.summary = fmt::format(
        "No group needs this node, so you can stop it within {:g} seconds. "
        "Keep the others running.",
        lifetime.count());
    return outcome;
}

bool end_drain(const Session& session) {
    const uint32_t self = read_local_settings(session).node();
    bool was_reserved = false;
    update_settings(session, [&](pb::ClusterSettings& next) {
        if ((was_reserved = next.reservation().node() == self)) next.clear_reservation();
    });
    return was_reserved;
}

}  // namespace assent::admin
