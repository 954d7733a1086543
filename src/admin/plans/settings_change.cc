#include "admin/plans/settings_change.h"

#include <fmt/ranges.h>

#include "admin/host/inspection.h"
#include "admin/host/system.h"
#include "admin/plans/agents.h"
#include "common/base/users.h"
#include "common/settings/document.h"
#include "common/settings/keys.h"
#include "corosync/device_timeouts.h"
#include "corosync/query.h"

namespace assent::admin {
namespace {

using Names = std::vector<std::string>;

Names subtract(Names names, const Names& others) {
    std::erase_if(names, [&](const std::string& name) { return std::ranges::count(others, name); });
    return names;
}

// Returns whether two addresses of arbiters differ at most in whether they name the default port.
bool is_same_arbiter(const std::string& left, const std::string& right) {
    return make_arbiter_target(left).SerializeAsString() ==
           make_arbiter_target(right).SerializeAsString();
}

// Returns whether the cluster may still use an arbiter under another address. `id` can be empty.
bool may_use_arbiter(const Session& session, const std::string& address, const std::string& id) {
    const auto resolve = [](const std::string& arbiter) {
        const pb::Probe::Target target = make_arbiter_target(arbiter);
        Names endpoints;
        for (const net::Address& found : resolve_host(target.host(), uint16_t(target.port())))
            endpoints.push_back(found.text());
        return endpoints;
    };
    const status::Status state = read_group_status(session, kSettingsGroup);
    return !state.node || std::ranges::any_of(state.arbiters, [&](const status::Arbiter& other) {
        if (!id.empty() && other.id == id) return true;
        const Names endpoints = resolve(address);
        return subtract(endpoints, resolve(other.address)) != endpoints;
    });
}

void plan_groups(const ClusterFacts& facts, const DaemonConfig& next, SettingsPlan& plan) {
    const DaemonConfig current = facts.config();
    if (next.quorum_group != current.quorum_group && !current.arbiters.empty())
        plan.refuse(kQuorumGroup,
                    fmt::format("{} must remain the quorum group while the cluster has arbiters, "
                                "because its ledger holds their key",
                                current.quorum_group));
    else if (next.quorum_group != current.quorum_group && has_quorum_device(facts.corosync_conf) &&
             facts.hosts.size() < facts.nodes.size() &&
             std::ranges::none_of(facts.groups, [&next](const status::Status& group) {
                 return group.group == next.quorum_group && group.can_write;
             }))
        plan.refuse(kQuorumGroup,
                    fmt::format("corosync could lose its quorum, because a node is offline and the "
                                "new quorum group {} cannot write. Start all nodes first",
                                next.quorum_group));
    Names pending(facts.document.new_groups().begin(), facts.document.new_groups().end());
    for (const GroupConfig& group : current.groups) {
        if (const GroupConfig* kept = next.find_group(group.name)) {
            if (kept->application != group.application)
                plan.refuse(
                    kGroupExists,
                    fmt::format("group {} exists with another application. Remove the group "
                                "first, or choose another name",
                                group.name));
            continue;
        }
        std::erase(pending, group.name);
        plan.consequences.push_back(fmt::format(
            "All nodes will stop serving group {0}, and its clients will lose its data and locks. "
            "Each node keeps its files as /var/lib/assent/{0}.removed-*.",
            group.name));
        if (group.application == ApplicationKind::attached)
            plan.advice += fmt::format(
                "\nStop the application of {} on every node. If you use the "
                "name again, first move the application's own files away.",
                group.name);
        auto& generations = *plan.document.mutable_generations();
        const auto known = std::ranges::find(generations, group.name, &pb::GroupGeneration::group);
        pb::GroupGeneration& generation = known == generations.end() ? *generations.Add() : *known;
        generation.set_group(group.name);
        generation.set_generation(generation.generation() + 1);
    }
    for (const GroupConfig& group : next.groups) {
        if (current.find_group(group.name)) continue;
        pending.push_back(group.name);
        if (group.application == ApplicationKind::attached)
            plan.advice += fmt::format(
                "\nGroup {} accepts writes when you have started its application on the nodes.",
                group.name);
    }
    plan.document.mutable_new_groups()->Assign(pending.begin(), pending.end());
    for (const auto& participant : status::list_participants(facts.groups.back())) {
        if (!pending.empty() && !facts.hosts.contains(participant.node))
            plan.refuse(kAbsentNodes, fmt::format("a new group should start with all nodes, but {} "
                                                  "is offline. It would follow when it returns",
                                                  facts.describe(participant.node)));
    }
}

void plan_arbiters(const ClusterFacts& facts, const DaemonConfig& next, const Names& problems,
                   SettingsPlan& plan) {
    const DaemonConfig current = facts.config();
    if (next.arbiters == current.arbiters && next.last_man_standing == current.last_man_standing)
        return;
    for (const std::string& problem : problems) plan.refuse(kArbiterUnreachable, problem);
    for (const std::string& added : subtract(next.arbiters, current.arbiters))
        for (const std::string& other : next.arbiters)
            if (added != other && is_same_arbiter(added, other))
                plan.refuse(kArbiterRepeated,
                            fmt::format("{} is the same arbiter as {}", added, other));
    if (!subtract(next.arbiters, current.arbiters).empty()) {
        for (const status::Arbiter& arbiter : facts.groups.back().arbiters) {
            if (!arbiter.is_reachable && std::ranges::contains(next.arbiters, arbiter.address))
                plan.refuse(
                    kArbiterUnreachable,
                    fmt::format("the arbiter {0} does not respond. Start it, or remove it in "
                                "the same step with 'arbiter add --instead-of {0}'",
                                arbiter.address));
        }
        if (const std::string setting = find_other_tie_breaker(facts.corosync_conf);
            !setting.empty())
            plan.refuse(
                kTieBreaker,
                fmt::format("corosync.conf has '{}', so corosync and the arbiter could choose "
                            "different nodes after a failure. First replace that setting "
                            "with assent's quorum device; see assent.conf(5)",
                            setting));
    }
    for (const pb::NodeIntent& node : facts.nodes) {
        Names addresses(node.addresses().begin(), node.addresses().end());
        addresses.push_back(node.name());
        if (!list_critical_arbiters(next.arbiters, addresses).empty())
            plan.refuse(kArbiterOnNode, fmt::format("at least half of the arbiters would run on {} "
                                                    "and fail together with it. Use a host outside "
                                                    "this cluster",
                                                    describe_node(node)));
    }
    const bool loses_votes =
        next.arbiters.empty() || next.last_man_standing < current.last_man_standing;
    if (loses_votes) require_no_reservation(facts, plan);
    for (const status::Status& group : facts.groups) {
        const auto healthy = std::ranges::count_if(group.voters, is_working);
        if (loses_votes && group.can_write &&
            2 * size_t(healthy) < group.voters.size() + next.arbiters.empty())
            plan.refuse(kGroupNeedsArbiter,
                        fmt::format("{} could not write without the arbiters' votes. Start its "
                                    "applications, and start or remove the missing nodes first",
                                    describe_group(group.group)));
    }
    if (next.arbiters.empty() && !current.arbiters.empty())
        plan.consequences.emplace_back(
            "Without an arbiter, the cluster stops when half of its nodes fail.");
    if (next.arbiters.size() % 2 == 0 && !next.arbiters.empty())
        plan.advice += "\nAdd or remove one arbiter, because a majority of them must agree.";
    if (facts.nodes.empty()) return;
    const bool needs_device = needs_quorum_device(facts.corosync_conf, next);
    if (is_owned_by_assent(facts.corosync_conf))
        apply_intents(facts.corosync_conf, plan.document, facts.node);
    else if (needs_device != has_quorum_device(facts.corosync_conf))
        plan.advice +=
            needs_device
                ? fmt::format(
                      "\ncorosync keeps its quorum after the loss of a node only with "
                      "assent's quorum device. With pcs, run 'pcs quorum device add "
                      "timeout={} sync_timeout={} model assent --force'. For other "
                      "tools, see THE QUORUM DEVICE in assent.conf(5).",
                      kDeviceTimeoutMs, kDeviceSyncTimeoutMs)
                : "\ncorosync no longer needs assent's quorum device. Remove it with your cluster "
                  "tool, such as 'pcs quorum device remove'.";
}

// Returns the sync_timeout of assent's quorum device in these keys of corosync.conf or cmap.
std::optional<int64_t> find_sync_timeout_ms(Section keys) {
    if (keys["quorum.device.model"] != "assent") return std::nullopt;
    // This is corosync's default.
    keys.try_emplace("quorum.device.sync_timeout", "30000");
    return std::strtoll(keys["quorum.device.sync_timeout"].c_str(), nullptr, 10);
}

std::optional<int64_t> query_sync_timeout_ms(const ClusterFacts& facts) {
    if (facts.nodes.empty() || !has_quorum_device(facts.corosync_conf)) return std::nullopt;
    const auto corosync = query_corosync_until(deadline_after(Seconds(5)));
    return corosync ? find_sync_timeout_ms(corosync->keys) : std::nullopt;
}

// Describes the effects that the operator may not expect from each changed key.
void plan_effects(const Section& before, const Section& after, const Names& keys,
                  SettingsPlan& plan) {
    const settings::Values old_values(before), new_values(after);
    const Names groups = new_values.list("groups"), old_groups = old_values.list("groups");
    std::set<std::string_view> restarts;
    for (const std::string& key : keys) {
        const settings::Setting& setting = *settings::find_setting(key);
        const std::string group = key.substr(0, key.find('.'));
        if (old_values.text(key) == new_values.text(key) ||
            (setting.name.starts_with('*') &&
             !(std::ranges::contains(groups, group) && std::ranges::contains(old_groups, group))))
            continue;
        if (setting.applies == settings::Applies::on_restart) restarts.insert(setting.program());
        const Names lost = subtract(old_values.list(key), new_values.list(key));
        if (setting.grants_access() && !lost.empty())
            plan.consequences.push_back(
                fmt::format("{} will lose the access that {} grants.", fmt::join(lost, ", "), key));
        if (setting.type == settings::Type::principals && !key.ends_with(".status") &&
            std::ranges::count(subtract(new_values.list(key), old_values.list(key)), "*"))
            plan.advice +=
                fmt::format("\nWarning: {} now includes every local user and every key.", key);
        if (key == "quorum_group")
            plan.consequences.emplace_back(
                "With an arbiter, corosync keeps its quorum after a failure only if the quorum "
                "group has a master, and that group can then be neither removed nor exchanged.");
        if ((key == "client_port" || key == "client_tls") && old_values.number("client_port"))
            plan.consequences.push_back(
                fmt::format("Remote clients cannot connect until you adapt them to {}.", key));
        if (key == "client_tls" && new_values.text(key) == "off")
            plan.consequences.emplace_back("Remote clients will need no key, and send clear text.");
        if (key == "master_timeout_ms" && new_values.number(key) > old_values.number(key))
            plan.consequences.push_back(
                fmt::format("A group can be without a master for {} ms after a failure, "
                            "because of {}.",
                            new_values.number(key), key));
        if (key.ends_with("_bytes") && key.find("ledger_") == key.npos &&
            new_values.number(key) < old_values.number(key))
            plan.consequences.push_back(fmt::format("Writes that exceed {} will fail.", key));
        if (key == "assent-etcd.group")
            plan.consequences.emplace_back(
                "assent-etcd refuses to start with the database of another group.");
    }
    for (const std::string_view program : restarts)
        plan.advice += fmt::format("\nRestart {} on each node, one node at a time.", program);
}

Names probe_arbiters(const ClusterFacts& facts, const Names& arbiters) {
    if (arbiters.empty() || facts.nodes.empty()) return {};
    pb::AgentRequest request;
    for (const std::string& address : arbiters)
        *request.mutable_probe()->add_targets() = make_arbiter_target(address);
    Nodelist others = facts.nodes;
    std::erase_if(others, [&facts](const pb::NodeIntent& node) {
        return node.id() == facts.node || !facts.has_agent(node.id()) || ::geteuid() != 0;
    });
    auto replies = others.empty() ? decltype(call_agents({}, {}))() : call_agents(others, request);
    *replies[facts.node].add_probes() = run_probe(request.probe(), facts.node);
    Names problems;
    for (const auto& [node, reply] : replies)
        for (const pb::ProbeResult& result : reply.probes())
            for (const std::string& error : result.errors())
                problems.push_back(
                    fmt::format("on {}, {}. Start assent-arbiterd, and open its port",
                                facts.describe(node), error));
    return problems;
}

std::vector<uint32_t> find_nodes_using_port(const ClusterFacts& facts, uint32_t port) {
    std::vector<uint32_t> nodes;
    if (!port || port == facts.config().client_port) return nodes;
    for (const pb::NodeIntent& node : facts.nodes)
        if (facts.hosts.contains(node.id()) && accepts_connections(node, port))
            nodes.push_back(node.id());
    return nodes;
}

std::set<std::string> find_unknown_names(const Section& before, const Section& after) {
    std::set<std::string> names;
    for (const auto& [key, value] : after) {
        const settings::Setting& setting = *settings::find_setting(key);
        if (setting.type != settings::Type::principals && setting.name != "*.user") continue;
        for (const std::string& name :
             subtract(split_list(value), settings::Values(before).list(key))) {
            if (name != "*" && !name.starts_with("key:") && !look_up_id(name)) names.insert(name);
        }
    }
    return names;
}

// Returns the line with the cluster's key.
std::string read_arbiter_key(const Session& session) {
    pb::Request request;
    request.mutable_arbiter_key();
    const pb::Reply key = session.call("", request, deadline_after(Seconds(5)));
    require_done(key, "cannot read the cluster's key");
    return key.result();
}

Connection connect_to_arbiter(const std::string& address, const net::TlsKey& key) {
    const pb::Probe::Target target = make_arbiter_target(address);
    return {target.host(), uint16_t(target.port()), key};
}

// Throws Failure if the arbiter is unreachable.
bool has_cluster_key(const Session& session, const std::string& address) {
    Connection connection = connect_to_arbiter(address, parse_token(read_arbiter_key(session)).key);
    const TimePoint deadline = deadline_after(Seconds(10));
    try {
        connection.finish_handshake(deadline);
        return true;
    } catch (const Failure&) {
        if (Clock::now() < deadline) return false;
        fail(
            fmt::format("the arbiter {} accepts connections, but does not respond. Check "
                        "assent-arbiterd on that host",
                        address));
    }
}

// Puts the step that sends the cluster's key before all others, unless the arbiter has the key.
void plan_arbiter_key(const Session& session, const std::string& address, const Token& token,
                      bool is_listed, SettingsPlan& plan) {
    if (has_cluster_key(session, address)) return;
    plan.insert(0, {SettingsStep::send_key, address}, "Sending the cluster's key to " + address);
    if (!token.is_given())
        plan.refuse(kNoToken, fmt::format("{} does not have the cluster's key. Run "
                                          "'assent-arbiterctl token' there, and pass that token",
                                          address));
    // Any holder of the secret can pose as an arbiter that has lost its state. An unattended
    // repetition must not give it the key that the real arbiter still accepts.
    if (is_listed && !token.secret_file.empty())
        plan.refuse(kArbiterLacksKey,
                    fmt::format("the settings already list {}, but that host does not accept the "
                                "cluster's key. Another holder of the secret may be posing as the "
                                "arbiter. Use a token from 'assent-arbiterctl token' instead",
                                address));
}

void send_arbiter_key(const Session& session, const std::string& address, const Token& token) {
    const std::string key = read_arbiter_key(session);
    Connection connection = connect_to_arbiter(address, token.read_key("arbiter"));
    try {
        connection.send(key, deadline_after(Seconds(10)));
    } catch (const Failure& failure) {
        fail(fmt::format("{} did not accept the token ({}). Create a new one there with "
                         "'assent-arbiterctl token'",
                         address, failure.what()),
             ExitCode::not_permitted);
    }
    const std::string reply = connection.receive(deadline_after(Seconds(10)));
    if (reply != "ok") fail(fmt::format("{} refused the key: {}", address, reply));
}

// Gives the key to an arbiter that the settings already list. This needs no quorum, and does not
// wait for the arbiter's vote, which can depend on other arbiters that lack the key too.
Outcome enroll_at_listed_arbiter(const Session& session, const Consent& consent,
                                 const std::string& address, const Token& token) {
    SettingsPlan plan;
    plan_arbiter_key(session, address, token, true, plan);
    Outcome outcome =
        plan.run(consent, [&](const SettingsStep&) { send_arbiter_key(session, address, token); });
    outcome.summary = plan.steps.empty()
                          ? "Nothing was changed, because the cluster already uses that arbiter."
                          : "The arbiter has the cluster's key. To wait until its vote counts, "
                            "run: assentctl wait redundant";
    return outcome;
}

// Waits until the groups that can write use the arbiters of `facts`, and `added` counts.
void wait_for_arbiters(const Session& session, const DaemonConfig& config,
                       const std::string& added) {
    Names groups{kSettingsGroup};
    for (const GroupConfig& group : config.groups) groups.push_back(group.name);
    for (const std::string& group : groups) {
        wait_until(describe_group(group), step_timeout(session), [&]() -> std::string {
            const status::Status state = read_group_status(session, group);
            if (!state.can_write && state.application.kind == status::ApplicationKind::attached) {
                print_progress(fmt::format("Group {} will follow when it can write.", group));
                return "";
            }
            return find_arbiter_obstacle(state, config, added);
        });
    }
}

// Replaces everything that `next` has changed, provided that no other command has changed it.
uint64_t write_values(const Session& session, const pb::ClusterSettings& base,
                      const pb::ClusterSettings& next) {
    return update_settings(
               session,
               [&](pb::ClusterSettings& document) {
                   if (settings::get_values(document) == settings::get_values(next)) return;
                   if (settings::get_values(document) != settings::get_values(base) ||
                       !std::ranges::equal(document.generations(), base.generations(), {},
                                           &pb::GroupGeneration::generation,
                                           &pb::GroupGeneration::generation))
                       fail(
                           "nothing was changed, because another command has just changed the "
                           "settings. Repeat the command",
                           ExitCode::busy);
                   *document.mutable_values() = next.values();
                   *document.mutable_generations() = next.generations();
                   *document.mutable_new_groups() = next.new_groups();
               })
        .version();
}

// Undoes a change of the arbiters, and describes the result. The other values must stay, because
// the nodes have already removed groups and revoked permissions.
std::string restore_arbiters(const Session& session, const pb::ClusterSettings& before,
                             const pb::ClusterSettings& after) try {
    Section values = settings::get_values(after), previous = settings::get_values(before);
    for (const char* key : {"arbiters", "arbiter_votes"}) {
        values.erase(key);
        values.insert(previous.extract(key));
    }
    update_settings(session, [&](pb::ClusterSettings& document) {
        if (settings::get_values(document) != settings::get_values(after))
            fail("another command has changed the settings");
        settings::set_values(document, values);
    });
    return values == settings::get_values(before)
               ? "the previous arbiters remain"
               : "the previous arbiters remain, but the other settings were changed";
} catch (const Failure& failure) {
    return fmt::format("the settings may still list the new arbiters ({})", failure.what());
}

Outcome run_settings_change(
    const Session& session, const Consent& consent, const EditValues& edit,
    const std::function<void(SettingsPlan&, const Names& added_arbiters)>& amend,
    const Token& token) {
    const auto make_plan = [&](const ClusterFacts& facts) {
        Section values = settings::get_values(facts.document);
        edit(values);
        settings::validate_settings(values, "the new settings");
        const Names added =
            subtract(settings::Values(values).list("arbiters"), facts.config().arbiters);
        SettingsPlan plan = plan_settings_change(
            facts, values,
            {probe_arbiters(facts, added),
             find_nodes_using_port(facts, uint32_t(settings::Values(values).number("client_port"))),
             find_unknown_names(settings::get_values(facts.document), values),
             query_sync_timeout_ms(facts)});
        amend(plan, added);
        return plan;
    };
    const ClusterFacts facts = collect_facts(session);
    SettingsPlan plan = make_plan(facts);
    const DaemonConfig config = parse_config(settings::get_values(plan.document));
    Names late;
    const auto execute = [&](const SettingsStep& step) {
        if (step.kind == SettingsStep::send_key) return send_arbiter_key(session, step.name, token);
        if (step.kind == SettingsStep::bootstrap)
            return bootstrap_new_groups(session, consent.overrides(kAbsentNodes));
        if (step.kind == SettingsStep::write) {
            const uint64_t version = write_values(session, facts.document, plan.document);
            late = wait_for_settings(session, version, facts.nodes);
            return;
        }
        try {
            wait_for_arbiters(session, config, consent.forced.empty() ? step.name : "");
        } catch (const Failure& failure) {
            fail(fmt::format("{}. The change of the arbiters has failed: {}",
                             restore_arbiters(session, facts.document, plan.document),
                             failure.what()),
                 to_exit_code(failure.exit_code()));
        }
        sync_agents(session, read_settings(session).version());
    };
    Outcome outcome = plan.run(consent, execute, [&] { return make_plan(collect_facts(session)); });
    outcome.summary = plan.steps.empty() ? "The settings already have these values."
                                         : "Changed the settings." + plan.advice;
    report_late_nodes(late, settings::reduces_access(facts.document, plan.document), outcome);
    return outcome;
}

// The daemons would stop these applications at once.
void require_upgraded_applications(const ClusterFacts& facts, const DaemonConfig& next,
                                   const Names& changed_keys, Plan& plan) {
    for (const status::Status& group : facts.groups) {
        const GroupConfig* config = next.find_group(group.group);
        if (!config || !std::ranges::contains(changed_keys, group.group + ".min_version")) continue;
        for (const status::Participant& voter : group.voters) {
            if (!voter.is_present || voter.health == status::Health::absent ||
                voter.application_version >= config->min_version)
                continue;
            plan.refuse(kNotUpgraded,
                        fmt::format("the application of group {} on {} has version {}, which is "
                                    "below {}. Upgrade or stop that application first",
                                    group.group, facts.describe(voter.node),
                                    voter.application_version, config->min_version));
        }
    }
}

}  // namespace

void require_settings_level(const ClusterFacts& facts, const std::string& key, uint32_t level,
                            Plan& plan) {
    if (level == 0) return;
    std::set<uint32_t> nodes;
    for (const pb::NodeIntent& node : facts.nodes) nodes.insert(node.id());
    for (const auto& participant : status::list_participants(facts.groups.back()))
        nodes.insert(participant.node);
    for (const uint32_t node : nodes) {
        const auto host = facts.hosts.find(node);
        const bool is_offline = host == facts.hosts.end();
        if (!is_offline && host->second.settings_level() >= level) continue;
        plan.refuse(kNotUpgraded,
                    fmt::format("all nodes must support the setting {}, but {} {}", key,
                                facts.describe(node),
                                is_offline ? "is offline, so its version is unknown. Start or "
                                             "remove that node first"
                                           : "runs an older version. Upgrade that node first"));
    }
}

// Only an operator changes corosync's timeouts, because SBD's must be raised before them.
void require_fitting_device(const ClusterFacts& facts, const pb::ClusterSettings& document,
                            Plan& plan, std::optional<int64_t> loaded_ms) {
    if (facts.nodes.empty()) return;
    const std::string& conf = facts.corosync_conf;
    const DaemonConfig next = parse_config(settings::get_values(document));
    const bool has_device = has_quorum_device(conf);
    const bool gets_device = !has_device && is_owned_by_assent(conf) &&
                             has_quorum_device(apply_intents(conf, document, facts.node));
    const bool is_raised = next.master_timeout_ms > facts.config().master_timeout_ms;
    if (!gets_device && !(has_device && is_raised)) return;
    const int64_t written_ms =
        find_sync_timeout_ms(parse_corosync_conf(conf)).value_or(kDeviceSyncTimeoutMs);
    const int64_t sync_timeout_ms = std::min(written_ms, loaded_ms.value_or(written_ms));
    if (fits_sync_timeout(next.master_timeout_ms, sync_timeout_ms)) return;
    plan.refuse(
        kDeviceTimeout,
        fmt::format("a failover could cost corosync's quorum, because master_timeout_ms={} is not "
                    "below half of the quorum device's sync_timeout of {} ms. {} timeouts in this "
                    "order: SBD's watchdog timeout, if you use SBD, above the new sync_timeout; "
                    "then sync_timeout in corosync.conf on all nodes to at least {}, followed by "
                    "'corosync-cfgtool -R'; and last "
                    "master_timeout_ms. See THE QUORUM DEVICE in assent.conf(5)",
                    next.master_timeout_ms, sync_timeout_ms,
                    has_device ? "Raise the"
                               : "This command adds the device, so run it with a lower value, and "
                                 "then raise the",
                    (2 * next.master_timeout_ms / 1000 + 1) * 1000));
}

SettingsPlan plan_settings_change(const ClusterFacts& facts, Section values,
                                  const SettingsProbes& probes) {
    SettingsPlan plan;
    require_writable_settings(facts, plan);
    settings::validate_settings(values, "the new settings");
    for (const auto& [key, value] : settings::select_host_settings(values))
        plan.refuse(kHostSetting,
                    fmt::format("{} belongs to a single host. Set it in {}", key, kAssentConfPath));
    values = settings::select_cluster_settings(values);
    Section on_this_host = values;
    on_this_host.insert(facts.host_settings.begin(), facts.host_settings.end());
    const DaemonConfig next = parse_config(on_this_host, "the new settings");
    plan.document = facts.document;
    settings::set_values(plan.document, values);
    const Section before = settings::get_values(facts.document);
    for (const auto& [key, value] : values) {
        if (!before.contains(key))
            require_settings_level(facts, key, settings::find_setting(key)->level, plan);
    }
    const Names keys = settings::list_differing_keys(before, values);
    plan_groups(facts, next, plan);
    require_upgraded_applications(facts, next, keys, plan);
    plan_arbiters(facts, next, probes.arbiter_problems, plan);
    require_fitting_device(facts, plan.document, plan, probes.loaded_sync_timeout_ms);
    for (const uint32_t node : probes.nodes_using_port)
        plan.refuse(kPortInUse,
                    fmt::format("another program listens on port {} of {}, so that "
                                "node could not serve remote clients. Choose another port",
                                next.client_port, facts.describe(node)));
    if (!probes.unknown_names.empty())
        plan.advice += fmt::format(
            "\nWarning: this host does not know {}. A user or Unix group has "
            "its permissions only on the nodes on which it exists.",
            fmt::join(probes.unknown_names, ", "));
    for (const status::Status& group : facts.groups) {
        if (next.ledger_quota_bytes < facts.config().ledger_quota_bytes &&
            group.ledger.bytes > next.ledger_quota_bytes / 2)
            plan.refuse(kQuotaTooSmall,
                        fmt::format("the ledger of {} has {} MiB, so writes could stop with "
                                    "this quota. First lower only ledger_segment_bytes and "
                                    "ledger_retain_bytes, restart, and let the ledger shrink",
                                    describe_group(group.group), group.ledger.bytes >> 20));
    }
    plan_effects(before, values, keys, plan);
    Names changes;
    for (const std::string& key : keys)
        changes.push_back(values.contains(key) ? key + "=" + values[key] : "unset " + key);
    if (!keys.empty())
        plan.add({SettingsStep::write},
                 fmt::format("Writing the settings: {}", fmt::join(changes, ", ")));
    if (!plan.document.new_groups().empty())
        plan.add({SettingsStep::bootstrap},
                 fmt::format("Bootstrapping {}", fmt::join(plan.document.new_groups(), ", ")));
    return plan;
}

Outcome change_settings(const Session& session, const Consent& consent, const EditValues& edit) {
    const auto amend = [](SettingsPlan& plan, const Names& added) {
        for (const std::string& address : added)
            plan.add({SettingsStep::await_arbiters, address},
                     "Waiting until all groups use " + address);
    };
    return run_settings_change(session, consent, edit, amend, {});
}

Section parse_assignments(const Names& assignments, const std::string& prefix) {
    Section values;
    for (const std::string& text : assignments) {
        const size_t equals = text.find('=');
        if (equals == text.npos)
            fail(fmt::format("invalid setting \"{}\": expected KEY=VALUE", text), ExitCode::usage);
        values[prefix + text.substr(0, equals)] = text.substr(equals + 1);
    }
    return values;
}

Section merge_applied_values(const Section& current, const Section& file) {
    const settings::Values old_values(current), file_values(file);
    const Names arbiters = old_values.list("arbiters"), listed = file_values.list("arbiters");
    if (const Names omitted = subtract(arbiters, listed);
        !omitted.empty() && !subtract(listed, arbiters).empty())
        fail(fmt::format("the file adds an arbiter but omits {0}. List both, or first run "
                         "'assentctl arbiter add HOST TOKEN --instead-of {0}'",
                         omitted[0]),
             ExitCode::bad_configuration);
    Section values = file;
    // The items keep their order, so that a repetition changes nothing, and because the first group
    // is the default quorum group.
    const auto keep_items = [&](const std::string& key, std::string_view prefix) {
        const Names before = old_values.list(key),
                    wanted = file.contains(key) ? file_values.list(key) : Names();
        Names dropped = subtract(before, wanted);
        if (!std::erase_if(dropped, [prefix](auto& item) { return item.starts_with(prefix); }))
            return;
        Names items = subtract(before, dropped);
        std::ranges::copy(subtract(wanted, before), std::back_inserter(items));
        settings::set_list(values, key, items);
    };
    for (const char* key : {"groups", "arbiters", "assent-gateway.keys"}) keep_items(key, "");
    const Names omitted_groups = subtract(old_values.list("groups"), file_values.list("groups"));
    for (const auto& [key, value] : current) {
        const settings::Setting& setting = *settings::find_setting(key);
        const std::string group =
            setting.type == settings::Type::group ? value : key.substr(0, key.find('.'));
        const bool is_of_group =
            setting.name.starts_with('*') || setting.type == settings::Type::group;
        if ((is_of_group && std::ranges::contains(omitted_groups, group)) || key == "client_port")
            values.try_emplace(key, value);
        if (setting.type == settings::Type::principals &&
            (file.contains(key) || !values.contains(key)))
            keep_items(key, "key:");
    }
    // An export names the groups even if they have their default.
    if (!current.contains("groups") && values["groups"] == old_values.text("groups"))
        values.erase("groups");
    return values;
}

void add_group_values(Section& values, const std::string& name, Section group_values) {
    if (!settings::is_valid_group_name(name))
        fail(fmt::format("invalid group name \"{}\": see 'groups' in assent.conf(5)", name),
             ExitCode::bad_configuration);
    if (group_values.empty() && name == settings::Values(values).text("assent-etcd.group"))
        group_values = {{name + ".application", "attached"}, {name + ".user", kEtcdUser}};
    settings::validate_settings(group_values, "the group's settings");
    Names groups = settings::Values(values).list("groups");
    if (!std::ranges::contains(groups, name)) {
        groups.push_back(name);
        settings::set_list(values, "groups", groups);
        return values.merge(group_values);
    }
    const Section wanted = settings::normalize_settings(group_values);
    for (const auto& [key, value] : wanted) {
        // `key add` may have extended a list of permissions since the group was added.
        if (!subtract(settings::Values(wanted).list(key), settings::Values(values).list(key))
                 .empty())
            throw Refused(
                {{kGroupExists,
                  fmt::format("group {} exists with another value of {}. Choose another name, or "
                              "change the group's settings with 'assentctl config set'",
                              name, key)}});
    }
}

void remove_group_values(Section& values, const std::string& name) {
    const Names groups = settings::Values(values).list("groups");
    if (!std::ranges::contains(groups, name))
        return print_progress("There is no " + describe_group(name) + ".");
    if (groups.size() == 1)
        fail("a cluster needs at least one group. Add another one first", ExitCode::usage);
    settings::set_list(values, "groups", subtract(groups, {name}));
    std::erase_if(values, [&name](const auto& item) {
        return item.first.starts_with(name + ".") ||
               item == Section::value_type("quorum_group", name);
    });
}

Outcome change_arbiters(const Session& session, const Consent& consent, const std::string& address,
                        const Token& token, const std::string& removed) {
    if (!token.host.empty())
        fail(
            "this is a token for 'cluster join'. Run 'assent-arbiterctl token' on the arbiter's "
            "host",
            ExitCode::bad_data);
    const Section current = settings::get_values(read_local_settings(session).settings());
    const Names listed = settings::Values(current).list("arbiters");
    const bool is_listed = std::ranges::count(listed, address);
    if (is_listed && (removed == address || !std::ranges::contains(listed, removed)))
        return enroll_at_listed_arbiter(session, consent, address, token);
    bool is_removed = false;
    const auto edit = [&](Section& values) {
        Names arbiters = settings::Values(values).list("arbiters");
        is_removed = std::erase(arbiters, removed);
        if (!removed.empty() && !is_removed) {
            const std::string text = fmt::format("{} is not among the arbiters ({})", removed,
                                                 fmt::join(arbiters, ", "));
            if (!address.empty() && !std::ranges::contains(arbiters, address))
                fail(text, ExitCode::usage);
            print_progress(text + ".");
        }
        if (!address.empty() && !std::ranges::contains(arbiters, address))
            arbiters.push_back(address);
        settings::set_list(values, "arbiters", arbiters);
    };
    const auto amend = [&](SettingsPlan& plan, const Names&) {
        const auto is_overridden = [&](const Refusal& item) {
            return consent.overrides(item.check);
        };
        // An unreachable arbiter is among the refusals.
        if (!address.empty() && std::ranges::all_of(plan.refusals, is_overridden))
            plan_arbiter_key(session, address, token, is_listed, plan);
        if (!plan.steps.empty())
            plan.add({SettingsStep::await_arbiters, address},
                     "Waiting until all groups use the arbiters");
    };
    std::string removed_id;
    for (const status::Arbiter& arbiter : read_group_status(session, kSettingsGroup).arbiters)
        if (arbiter.address == removed) removed_id = arbiter.id;
    Outcome outcome = run_settings_change(session, consent, edit, amend, token);
    if (is_removed && outcome.is_executed && !may_use_arbiter(session, removed, removed_id))
        outcome.summary +=
            fmt::format("\nDelete the cluster's key on {} with 'assent-arbiterctl remove'.",
                        removed);
    return outcome;
}

std::string find_arbiter_obstacle(const status::Status& state, const DaemonConfig& config,
                                  const std::string& added) {
    for (const status::Arbiter& arbiter : state.arbiters) {
        if (arbiter.address == added && !arbiter.refusal.empty())
            return fmt::format("{} is running, but unusable: {}", added, arbiter.refusal);
    }
    for (const auto& step : state.voter_changes)
        if (!step.node) return step.change + "; " + step.waits_for;
    Names used;
    for (const status::Arbiter& arbiter : state.arbiters) {
        used.push_back(arbiter.address);
        // An arbiter briefly has two addresses while one of them replaces the other.
        if (subtract({arbiter.address, arbiter.duplicate_of}, config.arbiters).empty())
            fail(
                fmt::format("{} is the same arbiter as {}", arbiter.address, arbiter.duplicate_of));
        if (arbiter.address == added && !(arbiter.is_reachable && arbiter.is_up_to_date))
            return added +
                   " does not count yet. Every node must be able to reach it, and it needs "
                   "the key from 'arbiter add'";
    }
    if (!std::ranges::is_permutation(used, config.arbiters))
        return "the group still uses the previous arbiters";
    const bool should_survive = !added.empty() && config.groups.size() == 1 &&
                                state.voters.size() > 1 &&
                                std::ranges::all_of(state.voters, is_working);
    return should_survive && !state.tolerated_failures ? "the nodes are not in sync yet" : "";
}

void bootstrap_group(const Session& session, const std::string& group, bool omits_absent_nodes) {
    wait_until("the bootstrap of " + describe_group(group), step_timeout(session),
               [&]() -> std::string {
                   if (!read_group_status(session, group).cluster_id.empty()) return "";
                   pb::Request request;
                   request.mutable_bootstrap()->set_force(omits_absent_nodes);
                   const pb::Reply reply =
                       session.send_once(group, request, deadline_after(Seconds(3)));
                   return reply.code() == pb::DONE ? "the first entry has not arrived"
                                                   : reply.reason();
               });
}

void bootstrap_new_groups(const Session& session, bool omits_absent_nodes) {
    const pb::ClusterSettings document = read_settings(session);
    for (const std::string& group : document.new_groups()) {
        bootstrap_group(session, group, omits_absent_nodes);
        wait_until(describe_group(group), step_timeout(session), [&] {
            const status::Status state = read_group_status(session, group);
            const bool is_attached = state.application.kind == status::ApplicationKind::attached;
            return state.can_write || is_attached ? "" : "it cannot write: " + state.reason;
        });
    }
    update_settings(session, [&document](pb::ClusterSettings& next) {
        const Names rest = subtract({next.new_groups().begin(), next.new_groups().end()},
                                    {document.new_groups().begin(), document.new_groups().end()});
        next.mutable_new_groups()->Assign(rest.begin(), rest.end());
    });
}

void bootstrap_missing_settings(const Session& session, const HostFiles& files,
                                bool omits_absent_nodes) {
    const uint64_t version = read_local_settings(session).settings().version();
    if (version > 1 || !read_group_status(session, kSettingsGroup).cluster_id.empty()) return;
    const pb::ClusterSettings saved = get_document(files);
    const bool takes_saved = !version && saved.version();
    print_progress(takes_saved
                       ? "The new cluster takes the settings and keys of the backup. Revoke "
                         "the keys that were revoked since then."
                       : "The new cluster takes its settings from assent.conf.");
    bootstrap_group(session, kSettingsGroup, omits_absent_nodes);
    wait_until("the cluster's settings", step_timeout(session), [&session] {
        return read_local_settings(session).is_current() ? "" : "no master has confirmed them";
    });
    const pb::ClusterSettings document = update_settings(session, [&](pb::ClusterSettings& next) {
        if (!takes_saved || !next.values().empty() || !next.keys().empty()) return;
        *next.mutable_values() = saved.values();
        *next.mutable_keys() = saved.keys();
    });
    wait_for_settings(session, document.version());
}

void add_group_from_backup(const Session& session, const std::string& group,
                           const HostFiles& files) {
    if (!read_group_status(session, group).cluster_id.empty())
        fail(fmt::format("another command has just added group {}. Try again", group),
             ExitCode::busy);
    Section saved = settings::get_values(get_document(files));
    std::erase_if(saved, [&group](const auto& item) {
        return !item.first.starts_with(group + ".") ||
               settings::find_setting(item.first)->type == settings::Type::principals;
    });
    const pb::ClusterSettings document = update_settings(session, [&](pb::ClusterSettings& next) {
        Section values = settings::get_values(next);
        add_group_values(values, group, saved);
        settings::set_values(next, values);
    });
    wait_for_settings(session, document.version());
    wait_until(describe_group(group), step_timeout(session), [&] {
        const status::Status state = read_group_status(session, group);
        return state.node ? "" : "it is not open: " + state.reason;
    });
}

}  // namespace assent::admin
