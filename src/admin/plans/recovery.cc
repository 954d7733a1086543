#include "admin/plans/recovery.h"

#include <fmt/ranges.h>

#include "admin/host/system.h"
#include "admin/plans/agents.h"
#include "admin/plans/settings_change.h"
#include "common/base/process.h"
#include "common/settings/document.h"
#include "common/settings/keys.h"
#include "corosync/query.h"

namespace assent::admin {
namespace {

// Sends a request to assentd on `node`, through that node's agent unless it is this node.
pb::Reply call_node(const Session& session, const ClusterFacts& facts, uint32_t node,
                    const std::string& group, pb::Request request) {
    if (node == facts.node) return session.send_once(group, request, deadline_after(Seconds(10)));
    request.set_group(group);
    pb::AgentRequest relayed;
    relayed.set_daemon_request(request.SerializeAsString());
    const pb::AgentReply answer =
        call_agents({*find_node(facts.nodes, std::to_string(node))}, relayed)[node];
    pb::Reply reply;
    if (answer.daemon_reply().empty() || !reply.ParseFromString(answer.daemon_reply())) {
        reply.set_code(pb::NOT_REACHABLE);
        reply.set_reason(answer.error());
    }
    return reply;
}

status::Status read_node_status(const Session& session, const ClusterFacts& facts, uint32_t node,
                                const std::string& group) {
    return parse_group_status(group, call_node(session, facts, node, group, make_status_request()));
}

RecoveryFacts collect_recovery_facts(const Session& session) {
    // The settings have no quorum in this situation, so the command does not wait for one.
    Session hurried = session;
    hurried.has_timeout = true;
    hurried.timeout_s = 2;
    RecoveryFacts facts{collect_facts(hurried), {}, {}};
    const ClusterFacts& cluster = facts.cluster;
    std::vector<std::string> groups = session.select_groups(deadline_after(Seconds(5)));
    std::erase(groups, kSettingsGroup);
    groups.insert(groups.begin(), kSettingsGroup);
    for (const std::string& group : groups) {
        auto& replicas = facts.groups.emplace_back();
        for (const auto& [node, host] : cluster.hosts) {
            if (node != cluster.node &&
                (!cluster.has_agent(node) || !find_node(cluster.nodes, std::to_string(node))))
                continue;
            pb::Request request;
            request.mutable_recover();
            replicas[node] = {read_node_status(session, cluster, node, group),
                              call_node(session, cluster, node, group, request)};
        }
    }
    for (const pb::NodeIntent& node : cluster.nodes)
        if (!cluster.hosts.contains(node.id()) && is_node_alive(session, node))
            facts.responsive_nodes.push_back(node.id());
    return facts;
}

bool has_different_settings(const ClusterFacts& cluster) {
    return std::ranges::any_of(cluster.hosts, [&cluster](const auto& host) {
        return host.second.settings_version() != cluster.hosts.at(cluster.node).settings_version();
    });
}

// The nodes open their groups when they receive the recovered settings. Until they have exchanged
// their statuses, a replica mistakes them for stopped daemons or for intact voters.
RecoveryFacts collect_settled_facts(const Session& session) {
    for (const TimePoint deadline = deadline_after(session.timeout_or(Seconds(30)));;) {
        RecoveryFacts facts = collect_recovery_facts(session);
        bool is_settled = !has_different_settings(facts.cluster) &&
                          std::ranges::all_of(plan_recovery(facts).refusals, &Check::can_be_forced,
                                              &Refusal::check);
        for (const auto& replicas : facts.groups)
            for (const auto& [node, replica] : replicas)
                is_settled &= replica.status.view.online_nodes.size() >= replicas.size() &&
                              replica.assessment.cause() != ASSENT_CAUSE_MAJORITY_PRESENT;
        if (is_settled || !pause_before_retry(deadline)) return facts;
    }
}

// Returns this node's replica, unless only another replica has a ledger.
const RecoveryFacts::Replica& select_informed_replica(
    const std::map<uint32_t, RecoveryFacts::Replica>& replicas, uint32_t self) {
    if (replicas.at(self).assessment.cause() == ASSENT_CAUSE_NO_LEDGER)
        for (const auto& [node, replica] : replicas)
            if (!replica.status.cluster_id.empty()) return replica;
    return replicas.at(self);
}

// Returns whether the group needs the lost nodes to be removed.
bool plan_group_recovery(const ClusterFacts& cluster,
                         const std::map<uint32_t, RecoveryFacts::Replica>& replicas,
                         RecoveryPlan& plan) {
    const RecoveryFacts::Replica& informed = select_informed_replica(replicas, cluster.node);
    const std::string& group = informed.status.group;
    // The node that leads the recovery, and the cluster that the other nodes abandon.
    uint32_t leader = 0;
    std::string old_cluster;
    for (const auto& [node, replica] : replicas) {
        // An interrupted command may have recovered the group already.
        for (const auto& [other, follower] : replicas) {
            if (replica.status.master && replica.status.ancestor && !follower.status.master &&
                replica.status.ancestor->cluster_id == follower.status.cluster_id)
                std::tie(leader, old_cluster) = std::tie(node, follower.status.cluster_id);
        }
    }
    if (!leader) {
        for (const auto& [node, replica] : replicas)
            if (replica.assessment.code() == pb::NEEDS_FORCE && leader != cluster.node)
                leader = node;
        if (!leader) {
            const uint32_t cause = informed.assessment.cause();
            if (cause != ASSENT_CAUSE_MASTER_EXISTS && cause != ASSENT_CAUSE_MAJORITY_PRESENT &&
                cause != ASSENT_CAUSE_MAJORITY_NOT_QUORATE &&
                !(cause == ASSENT_CAUSE_NO_LEDGER &&
                  informed.status.cause == ASSENT_CAUSE_NOT_BOOTSTRAPPED))
                plan.refuse(kCannotRecover, fmt::format("{}: {}", describe_group(group),
                                                        informed.assessment.reason()));
            return cause == ASSENT_CAUSE_MAJORITY_NOT_QUORATE;
        }
        old_cluster = replicas.at(leader).status.cluster_id;
        plan.consequences.push_back(fmt::format("In {}: {}", describe_group(group),
                                                replicas.at(leader).assessment.reason()));
        plan.add({RecoveryStep::recover, group, leader, old_cluster},
                 fmt::format("Recovering {} from {}", describe_group(group),
                             cluster.describe(leader)));
    }
    for (const auto& [node, host] : cluster.hosts) {
        const std::string name = cluster.describe(node);
        if (!replicas.contains(node))
            plan.advice += fmt::format(
                "\n{} has no agent. Follow 'A disk is lost' in the runbook there for {}.", name,
                describe_group(group));
        else if (node != leader && replicas.at(node).status.cluster_id == old_cluster)
            plan.add({RecoveryStep::follow, group, node, old_cluster},
                     fmt::format("Quarantining the old data of {} on {}", describe_group(group),
                                 name));
    }
    return true;
}

auto count_non_voters(const Section& keys) {
    return std::ranges::count_if(keys, [](const auto& item) {
        return item.first.ends_with(".quorum_votes") && item.second == "0";
    });
}

// A node whose removal was interrupted has no vote. Its agent must no longer have current settings.
// Fails if corosync cannot reload its configuration.
Result<void> return_own_vote(const ClusterFacts& facts) {
    const std::string conf = read_conf_text(kCorosyncConfPath);
    if (!is_owned_by_assent(conf)) return {};
    // An earlier attempt may have changed the settings and the file without a successful reload.
    const auto loaded_non_voters = count_non_voters(
        query_corosync_until(deadline_after(Seconds(5))).value_or(CorosyncInfo()).keys);
    pb::ClusterSettings document = facts.document;
    if (!settings::cancel_removals(document) && !loaded_non_voters) return {};
    if (const std::string next = apply_intents(conf, document, facts.node); next != conf)
        rewrite_file(kCorosyncConfPath, next);
    else if (loaded_non_voters <= count_non_voters(parse_corosync_conf(conf)))
        return {};
    const auto output = run_program({"corosync-cfgtool", "-R"}, Seconds(5));
    if (!output) return Error{output.error()};
    return {};
}

void lower_corosync_quorum(const Session& session) {
    wait_until("corosync's quorum", session.timeout_or(Seconds(30)), [&]() -> std::string {
        if (read_group_status(session, kSettingsGroup).is_quorate) return "";
        const auto corosync = query_corosync_until(deadline_after(Seconds(5)));
        if (!corosync || !corosync->votes) return "corosync on this host does not respond";
        if (!corosync->votes->total) return "";
        const auto output =
            run_program({"corosync-quorumtool", "-e", std::to_string(corosync->votes->total)},
                        Seconds(5));
        // A quorum device always counts, and assentd casts its vote when the recovery begins.
        if (corosync->keys.contains("quorum.device.model")) return "";
        return output ? "corosync is not quorate yet" : output.error();
    });
}

void remove_lost_members(const Session& session, const RecoveryFacts& facts,
                         const RecoveryPlan& plan) {
    const pb::ClusterSettings document = update_settings(session, [&](pb::ClusterSettings& next) {
        Section values = settings::get_values(next);
        std::vector<std::string> arbiters = settings::Values(values).list("arbiters");
        for (const std::string& address : plan.lost_arbiters) std::erase(arbiters, address);
        settings::set_list(values, "arbiters", arbiters);
        settings::set_values(next, values);
        for (pb::NodeIntent node : plan.lost_nodes) {
            node.set_state(pb::NodeIntent::REMOVED);
            settings::record_removal(next, node);
            if (is_owned_by_assent(facts.cluster.corosync_conf)) settings::put_intent(next, node);
        }
    });
    wait_for_settings(session, document.version());
    if (facts.cluster.has_agent(facts.cluster.node)) sync_agents(session, document.version());
}

}  // namespace

RecoveryPlan plan_recovery(const RecoveryFacts& facts) {
    const ClusterFacts& cluster = facts.cluster;
    RecoveryPlan plan;
    if (const auto* self = settings::find_intent(cluster.document, cluster.node);
        self && self->state() != pb::NodeIntent::ACTIVE && self->state() != pb::NodeIntent::LEAVING)
        plan.refuse(kNotMember,
                    "this host is not a node of the cluster. Run the command on a node");
    if (!cluster.groups.back().is_quorate)
        plan.add({RecoveryStep::lower_quorum}, "Lowering corosync's quorum to the remaining nodes");
    bool is_needed = plan_group_recovery(cluster, facts.groups.at(0), plan);
    const bool lacks_settings = std::ranges::all_of(facts.groups.at(0), [](const auto& item) {
        return item.second.status.node && item.second.status.cluster_id.empty();
    });
    const bool defers_groups = (is_needed || lacks_settings) && has_different_settings(cluster);
    if (lacks_settings)
        plan.add({RecoveryStep::bootstrap_settings},
                 "Bootstrapping the settings from the remaining copies");
    const size_t position = plan.steps.size();
    for (size_t i = 1; i < facts.groups.size(); ++i) {
        // No node can assess a group that a node with outdated settings has not opened.
        const bool is_open = std::ranges::all_of(facts.groups[i], [](const auto& item) {
            return item.second.status.node != 0;
        });
        if (is_open || !defers_groups)
            is_needed |= plan_group_recovery(cluster, facts.groups[i], plan);
        else
            is_needed = true;
    }
    if (!is_needed) {
        plan.truncate(0);
        return plan;
    }
    if ((plan.defers_groups = defers_groups)) {
        plan.truncate(position);
        plan.consequences.emplace_back(
            "Some nodes lack the latest settings, so this list of groups may be incomplete. The "
            "command recovers the settings first, and then shows its plan for all other groups.");
    }
    std::vector<status::Status> statuses;
    for (const auto& replicas : facts.groups)
        for (const auto& [node, replica] : replicas)
            statuses.insert(statuses.begin(), replica.status);
    std::vector<std::string> lost;
    for (const pb::NodeIntent& node : cluster.nodes) {
        if (cluster.hosts.contains(node.id())) continue;
        identify_removed_node(cluster, statuses, plan.lost_nodes.emplace_back(node));
        lost.push_back(describe_node(node));
    }
    for (const uint32_t node : facts.responsive_nodes)
        plan.refuse(kNodeAlive, fmt::format("assentd on {} is still running, so it may continue "
                                            "with its own copy of the data. Repair the network, or "
                                            "switch that host off",
                                            cluster.describe(node)));
    if (!lost.empty() && !is_owned_by_assent(cluster.corosync_conf))
        plan.advice += fmt::format(
            "\nRemove {} from corosync.conf with your cluster tool, because "
            "corosync would otherwise lose its quorum at its next reload.",
            fmt::join(lost, ", "));
    const status::Status& informed =
        select_informed_replica(facts.groups.at(0), cluster.node).status;
    if (lacks_arbiters(informed)) {
        for (const status::Arbiter& arbiter : informed.arbiters) {
            if (arbiter.is_reachable) continue;
            plan.lost_arbiters.push_back(arbiter.address);
            lost.push_back("the arbiter " + arbiter.address);
        }
    }
    if (lost.empty()) return plan;
    plan.consequences.push_back(
        fmt::format("The cluster will continue without {}. Make sure that those hosts cannot "
                    "return, and stop the programs that hold locks.",
                    fmt::join(lost, ", ")));
    // The groups come last, so that a repeated command still finds the lost nodes.
    plan.insert(position, {RecoveryStep::update_settings},
                fmt::format("Removing {}", fmt::join(lost, ", ")));
    return plan;
}

static Outcome run_recovery(const Session& session, const Consent& consent,
                            const RecoveryFacts& facts, const RecoveryPlan& plan,
                            uint64_t min_fencing_number) {
    auto settings_steps = std::ranges::count(plan.kinds, kSettingsGroup, &RecoveryStep::group);
    uint64_t newest_copy = 0;
    for (const auto& [node, replica] : facts.groups.at(0))
        if (replica.status.node && replica.status.cluster_id.empty())
            newest_copy = std::max(newest_copy, facts.cluster.hosts.at(node).settings_version());
    const auto execute = [&](const RecoveryStep& step) {
        if (step.kind == RecoveryStep::bootstrap_settings)
            return bootstrap_group(session, kSettingsGroup, true);
        if (step.kind == RecoveryStep::lower_quorum) return lower_corosync_quorum(session);
        if (step.kind == RecoveryStep::update_settings)
            return remove_lost_members(session, facts, plan);
        pb::Request request;
        request.mutable_recover()->set_force(true);
        request.mutable_recover()->set_follows_other_node(step.kind == RecoveryStep::follow);
        request.mutable_recover()->set_cluster_id(step.cluster_id);
        request.mutable_recover()->set_min_fencing_number(min_fencing_number);
        wait_until(describe_group(step.group), step_timeout(session), [&]() -> std::string {
            const status::Status now =
                read_node_status(session, facts.cluster, step.node, step.group);
            if (now.cluster_id != step.cluster_id)
                return now.can_write || (!now.cluster_id.empty() &&
                                         now.application.kind == status::ApplicationKind::attached)
                           ? ""
                           : "it cannot write: " + now.reason;
            const pb::Reply reply =
                call_node(session, facts.cluster, step.node, step.group, request);
            // A reload of corosync interrupts its quorum briefly.
            if (reply.cause() == ASSENT_CAUSE_FIX_NODELIST) {
                if (const auto returned = return_own_vote(facts.cluster); !returned)
                    return returned.error();
                lower_corosync_quorum(session);
                return reply.reason();
            }
            if (reply.cause() != ASSENT_CAUSE_BOOTSTRAP_IN_PROGRESS)
                require_done(reply, "cannot recover " + describe_group(step.group));
            return "the new history has not started yet";
        });
        if (step.group != kSettingsGroup) return;
        // The newest copy must be confirmed before a later step changes the settings.
        newest_copy = std::max(newest_copy, facts.cluster.hosts.at(step.node).settings_version());
        if (--settings_steps == 0) wait_for_write_back(session, newest_copy);
    };
    return plan.run(consent, execute,
                    [&] { return plan_recovery(collect_recovery_facts(session)); });
}

Outcome recover_cluster(const Session& session, const Consent& consent,
                        uint64_t min_fencing_number) {
    RecoveryFacts facts = collect_recovery_facts(session);
    RecoveryPlan plan = plan_recovery(facts);
    Outcome outcome = run_recovery(session, consent, facts, plan, min_fencing_number);
    if (plan.defers_groups && outcome.is_executed) {
        begin_step("Planning the recovery of the other groups");
        try {
            const RecoveryPlan rest = plan_recovery(facts = collect_settled_facts(session));
            if (rest.defers_groups || !read_local_settings(session).is_current())
                fail(
                    "a node still lacks those settings. Run 'assentctl check', and repeat the "
                    "command",
                    ExitCode::busy);
            run_recovery(session, consent, facts, rest, min_fencing_number);
            std::ranges::copy(rest.steps, std::back_inserter(outcome.plan.steps));
            std::ranges::copy(rest.consequences, std::back_inserter(outcome.plan.consequences));
            if (rest.advice != plan.advice) plan.advice += rest.advice;
        } catch (const Failure& failure) {
            throw Failure(fmt::format("the settings have been recovered. For the other groups, {}",
                                      failure.what()),
                          failure.exit_code(), failure.cause());
        }
    }
    outcome.summary =
        plan.steps.empty()
            ? "No group needs a recovery, because each has a master or can elect one."
            : "The cluster has been recovered. Add nodes with 'assentctl cluster join'." +
                  plan.advice;
    return outcome;
}

bool is_node_alive(const Session& session, const pb::NodeIntent& node) {
    const auto port = uint32_t(settings::Values(read_assent_conf(kAssentConfPath)).number("port"));
    if (accepts_connections(node, port)) return true;
    for (const TimePoint deadline = deadline_after(Seconds(4));
         is_seen_by_arbiter(read_group_status(session, kSettingsGroup), node.id());)
        if (!pause_before_retry(deadline)) return true;
    return false;
}

}  // namespace assent::admin
