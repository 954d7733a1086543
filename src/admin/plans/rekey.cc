#include "admin/plans/rekey.h"

#include <fmt/format.h>

#include "admin/plans/agents.h"
#include "admin/plans/installation.h"
#include "common/net/token_key.h"

namespace assent::admin {
namespace {

using AuthkeyStates = std::set<pb::AgentReply::AuthkeyState>;

// Sends `key` unless it is empty. Returns why the key with this digest is in none of the `wanted`
// states on some node, or an empty string.
std::string find_late_node(const Nodelist& nodes, const std::string& digest,
                           const AuthkeyStates& wanted, const std::string& key = "") {
    pb::AgentRequest request;
    request.mutable_authkey()->set_digest(digest);
    request.mutable_authkey()->set_key(key);
    const auto replies = call_agents(nodes, request);
    for (const auto& [node, reply] : replies)
        if (!reply.error().empty())
            return fmt::format("on {}, {}", describe_node(nodes, node), reply.error());
    for (const auto& [node, reply] : replies)
        if (reply.node() != node || !wanted.contains(reply.authkey_state()))
            return describe_node(nodes, node) + " is still changing its key";
    const Result<void> same = check_same_conf(nodes, replies);
    return same ? "" : same.error();
}

TypedPlan<RekeyStep> probe_and_plan(const ClusterFacts& facts) {
    if (TypedPlan<RekeyStep> plan = plan_rekey(facts);
        !std::ranges::all_of(plan.refusals, &Check::can_be_forced, &Refusal::check))
        return plan;
    const std::string obstacle = find_late_node(facts.nodes, facts.document.authkey_digest(),
                                                {pb::AgentReply::UNKNOWN, pb::AgentReply::LOADED});
    // No key has an empty digest, so the agents also examine their corosync.conf.
    return plan_rekey(facts, obstacle.empty()
                                 ? find_late_node(facts.nodes, "", {pb::AgentReply::UNKNOWN})
                                 : obstacle);
}

}  // namespace

TypedPlan<RekeyStep> plan_rekey(const ClusterFacts& facts, const std::string& obstacle) {
    TypedPlan<RekeyStep> plan;
    require_writable_settings(facts, plan);
    require_no_reservation(facts, plan);
    Section totem = section_of(parse_corosync_conf(facts.corosync_conf), "totem");
    if (!is_encryption_enabled(totem) || totem.contains("key") ||
        totem.try_emplace("keyfile", kAuthkeyPath).first->second != kAuthkeyPath)
        plan.refuse(kNoAuthkey,
                    fmt::format("corosync does not encrypt with {}. See 'crypto_cipher' "
                                "and 'keyfile' in corosync.conf(5)",
                                kAuthkeyPath));
    for (const pb::NodeIntent& node : facts.nodes) {
        if (!facts.has_agent(node.id()))
            plan.refuse(kNodesNotReady,
                        fmt::format("{} could not receive the key. Start its assentd and "
                                    "assent-agent, or remove the node",
                                    describe_node(node)));
    }
    if (facts.has_different_authkeys())
        plan.refuse(kNodesNotReady, "the nodes have different key files. Run 'assentctl check'");
    if (!obstacle.empty()) plan.refuse(kNodesNotReady, obstacle);
    for (const pb::NodeIntent& intent : facts.document.nodes()) {
        if (intent.state() == pb::NodeIntent::JOINING)
            plan.refuse(kNodesNotReady,
                        describe_node(intent) + " is joining. Try again afterwards");
    }
    plan.consequences.emplace_back(
        "corosync will reload corosync.conf on all nodes, and can lose a node for a few seconds "
        "while it changes the key. If you use Pacemaker, enable its maintenance mode first.");
    if (facts.nodes.size() > 1 &&
        std::ranges::count(facts.groups, 0u, &status::Status::tolerated_failures))
        plan.consequences.emplace_back(
            "Some groups survive no failure now, so their writes could pause.");
    plan.add(RekeyStep::test_reload, "Testing that corosync can reload its configuration");
    plan.add(RekeyStep::stage, "Sending a new key to all nodes");
    plan.add(RekeyStep::confirm, "Recording the key's digest in the settings");
    plan.add(RekeyStep::await_agents, "Waiting until corosync uses the key on all nodes");
    return plan;
}

Outcome rekey_cluster(const Session& session, const Consent& consent) {
    const Fd lock = lock_installation(session);
    const ClusterFacts facts = collect_facts(session);
    const TypedPlan<RekeyStep> plan = probe_and_plan(facts);
    const std::string key = net::generate_secret(256), digest = net::digest_secret(key);
    const auto execute = [&](RekeyStep step) {
        if (step == RekeyStep::test_reload) {
            // A node that refused the final reload would keep the old key, and leave the cluster.
            // The agents therefore accept a key only if this reload has succeeded.
            if (const auto output = run_program({"corosync-cfgtool", "-R"}, Seconds(5)); !output)
                fail(fmt::format("the key was not changed: {}. Run 'assentctl check'",
                                 output.error()));
        } else if (step == RekeyStep::stage) {
            if (const auto error =
                    find_late_node(facts.nodes, digest, {pb::AgentReply::STAGED}, key);
                !error.empty())
                fail("the key was not changed: " + error, ExitCode::unreachable);
        } else if (step == RekeyStep::confirm) {
            update_settings(session, [&](pb::ClusterSettings& next) {
                // Another key may have displaced this key, or a new node may lack it.
                if (next.version() != facts.document.version())
                    fail(
                        "the key was not changed, because another command has just changed the "
                        "settings. Repeat the command",
                        ExitCode::busy);
                next.set_authkey_digest(digest);
            });
        } else {
            wait_until("the agents", step_timeout(session), [&] {
                return find_late_node(facts.nodes, digest, {pb::AgentReply::LOADED});
            });
        }
    };
    Outcome outcome =
        plan.run(consent, execute, [&] { return probe_and_plan(collect_facts(session)); });
    outcome.summary = "corosync uses the new key on all nodes.";
    return outcome;
}

}  // namespace assent::admin
