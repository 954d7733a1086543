#include "admin/plans/corosync_quorum.h"

#include <fmt/ranges.h>

#include "admin/plans/installation.h"
#include "admin/plans/recovery.h"
#include "common/settings/document.h"
#include "corosync/forced_quorum.h"
#include "corosync/query.h"

namespace assent::admin {
namespace {

constexpr Seconds kForcedVoteTimeout(30);
// This command cannot override the check, because assentd would withhold the vote anyway.
constexpr Check kRivalAlive{kNodeAlive.name, 106};

Plan plan_forced_quorum(const QuorumFacts& facts) {
    if (!facts.is_known)
        fail("corosync on this host does not respond. Start it first", ExitCode::unreachable);
    Plan plan;
    if (facts.is_quorate()) return plan;
    const uint32_t votes = facts.count_node_votes() + facts.votes.device_votes;
    if (settings::is_host_removed() || !facts.count_node_votes())
        plan.refuse(kNotMember,
                    "this host is not a node of the cluster. Run the command on a node");
    else if (!facts.has_device || votes < facts.votes.quorum)
        plan.refuse(kNoDevice,
                    fmt::format("{}. If the other nodes are off, and this node may fence them, run "
                                "'corosync-quorumtool -e {}' {}",
                                facts.has_device ? "the quorum device has too few votes"
                                                 : "assentd is not corosync's quorum device",
                                votes, facts.has_device ? "first" : "instead"));
    std::vector<std::string> names;
    for (const pb::NodeIntent& node : facts.absent) names.push_back(describe_node(node));
    plan.steps = {fmt::format("Forcing corosync's quorum without {}", fmt::join(names, ", "))};
    plan.consequences = {
        fmt::format("Confirm that these nodes are switched off, and keep them off until they can "
                    "reach this node: {}.",
                    fmt::join(names, ", ")),
        "Warning: this node will start the cluster's resources, and may fence those nodes. If one "
        "of them is running, a resource can run twice and corrupt its data.",
        "A group of assent that lacks its own quorum remains unavailable."};
    return plan;
}

void refuse_running_nodes(const Session& session, const Nodelist& nodes, Plan& plan) {
    for (const pb::NodeIntent& node : nodes) {
        if (is_node_alive(session, node))
            plan.refuse(kRivalAlive, fmt::format("assentd on {} is still running. Start "
                                                 "corosync there, repair the network, or switch "
                                                 "that host off",
                                                 describe_node(node)));
    }
}

void delete_forced_quorum() {
    if (::unlink(kForcedQuorumPath) != 0 && errno != ENOENT)
        fail(fmt::format("the quorum is still forced, because {} cannot be deleted: {}",
                         kForcedQuorumPath, std::strerror(errno)));
}

}  // namespace

QuorumFacts collect_quorum_facts() {
    auto corosync = query_corosync_until(deadline_after(Seconds(5)));
    if (!corosync || !corosync->votes || corosync->nodes.empty()) return {};
    QuorumFacts facts{true, corosync->keys["quorum.device.model"] == kDeviceName, *corosync->votes};
    for (const Node& node : corosync->nodes) {
        if (corosync->keys[fmt::format("runtime.members.{}.status", node.id.value)] == "joined") {
            facts.ring.push_back(node.id.value);
            continue;
        }
        pb::NodeIntent& absent = facts.absent.emplace_back();
        absent.set_id(node.id.value);
        absent.set_name(node.name);
        for (const auto& [link, address] : node.configured) absent.add_addresses(address);
        if (node.configured.empty()) absent.add_addresses(node.name);
    }
    return facts;
}

std::string find_group_needed_for_quorum(const Session& session) try {
    if (session.address != kDefaultAddress || session.fake_daemon) return "";
    const QuorumFacts facts = collect_quorum_facts();
    if (!facts.has_device || facts.count_node_votes() >= facts.votes.quorum) return "";
    return parse_config(settings::get_values(read_local_settings(session).settings())).quorum_group;
} catch (const Failure&) {
    // The administrator of a single group cannot read the settings, so assume the worst.
    return session.group;
}

Outcome force_quorum(const Session& session, const Consent& consent) {
    const Fd lock = lock_installation(session);
    QuorumFacts facts;
    const auto make_plan = [&] {
        Plan plan = plan_forced_quorum(facts = collect_quorum_facts());
        if (!plan.steps.empty()) refuse_running_nodes(session, facts.absent, plan);
        return plan;
    };
    const Plan plan = make_plan();
    if (plan.steps.empty())
        return {plan, !consent.is_dry_run,
                "Nothing was changed, because corosync has quorum on this node."};
    // This request fails unless assentd, which must cast the vote, is running.
    if (plan.refusals.empty()) read_local_settings(session);
    if (!approve_plan(plan, consent)) return {plan, false, ""};
    verify_approved_plan(plan, consent, make_plan);
    begin_step(plan.steps.front());
    write_file(
        {.path = kForcedQuorumPath, .contents = fmt::format("{}\n", fmt::join(facts.ring, " "))});
    try {
        wait_until("corosync's quorum", session.timeout_or(kForcedVoteTimeout), [] {
            return collect_quorum_facts().is_quorate() ? "" : "assentd has not cast its vote";
        });
    } catch (const Failure& failure) {
        delete_forced_quorum();
        fail(fmt::format("the quorum was not forced: {}. Restart assentd, and repeat the command",
                         failure.what()),
             to_exit_code(failure.exit_code()));
    }
    return {plan, true,
            fmt::format("corosync's quorum is forced on this node until normal quorum returns, the "
                        "host reboots, or you run 'assentctl repair force-quorum --end'.{}",
                        facts.ring.size() > 1 ? "\nForce it on the other running nodes too." : "")};
}

Outcome end_forced_quorum(const Session& session, const Consent& consent) {
    const Fd lock = lock_installation(session);
    if (!is_quorum_forced())
        return {{}, !consent.is_dry_run, "corosync's quorum is not forced on this node."};
    const Plan plan{{},
                    {"Withdrawing the forced vote"},
                    {"This node will lose corosync's quorum. Pacemaker then stops its resources, "
                     "and SBD or Proxmox's watchdog can reset the host."}};
    if (!approve_plan(plan, consent)) return {plan, false, ""};
    begin_step(plan.steps.front());
    delete_forced_quorum();
    wait_until("the end of the forced quorum", session.timeout_or(kForcedVoteTimeout), [&] {
        // The groups see only a quorum that is not forced.
        const bool has_ended = !collect_quorum_facts().votes.is_device_voting ||
                               read_group_status(session, kSettingsGroup).is_quorate;
        return has_ended ? "" : "corosync still counts the vote";
    });
    return {plan, true, "corosync's quorum is no longer forced on this node."};
}

}  // namespace assent::admin
