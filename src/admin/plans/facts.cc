#include "admin/plans/facts.h"

#include <fmt/ranges.h>

#include "admin/host/system.h"
#include "common/base/clock.h"
#include "common/base/crc32c.h"
#include "common/settings/document.h"
#include "common/settings/keys.h"

namespace assent::admin {
namespace {

// Each request has its own limit, because the operator's limit applies to each step.
TimePoint make_request_deadline(const Session& session) {
    return deadline_after(std::min(session.timeout_or(Seconds(5)), Seconds(10)));
}

template <typename Message> Message parse_result(const pb::Reply& reply, const char* action) {
    require_done(reply, action);
    Message message;
    if (!message.ParseFromString(reply.result()))
        fail(fmt::format("{}: the reply is malformed. Install one version of assent", action));
    return message;
}

// A version alone is no proof, because a node may have kept one that a recovery has lost. If the
// hosts disagree, their settings are therefore compared with the confirmed ones.
std::set<uint32_t> find_confirmed_nodes(const Session& session,
                                        const std::map<uint32_t, pb::HostState>& hosts,
                                        uint64_t version) {
    std::set<uint32_t> nodes, digests;
    for (const auto& [node, host] : hosts) {
        if (!host.has_applied_settings() || host.settings_version() < version) continue;
        nodes.insert(node);
        digests.insert(host.settings_digest());
    }
    if (digests.size() <= 1) return nodes;
    const uint32_t current = crc32c(read_settings(session).SerializeAsString());
    std::erase_if(nodes,
                  [&](uint32_t node) { return hosts.at(node).settings_digest() != current; });
    return nodes;
}

}  // namespace

DaemonConfig ClusterFacts::config() const { return parse_config(settings::get_values(document)); }

bool ClusterFacts::has_different_authkeys() const {
    std::set<uint32_t> digests;
    for (const auto& [id, host] : hosts) digests.insert(host.inspection().authkey_digest());
    digests.erase(0);
    return digests.size() > 1;
}

pb::LocalSettings read_local_settings(const Session& session, bool trusts_local_copy) {
    pb::Request request;
    request.mutable_settings()->set_trusts_local_copy(trusts_local_copy);
    auto local =
        parse_result<pb::LocalSettings>(session.call("", request, make_request_deadline(session)),
                                        "cannot read the settings");
    if (!local.has_secrets() && local.has_outdated_permissions())
        fail(
            "this node cannot apply the cluster's newer permissions. Run the command as root, or "
            "on another node",
            ExitCode::busy);
    if (!local.has_secrets())
        fail("only administrators can read the settings. See 'admins' in assent.conf(5)",
             ExitCode::not_permitted);
    return local;
}

pb::ClusterSettings read_settings(const Session& session) {
    const pb::Request request = make_read_request(pb::LEVEL_LINEARIZABLE);
    for (const TimePoint deadline = make_request_deadline(session);;) {
        const pb::Reply reply = session.call(kSettingsGroup, request, deadline);
        // The group may be waiting for its peers or for its first settings.
        const bool is_pending = reply.code() == pb::NO_MAJORITY || reply.code() == pb::BUSY ||
                                (reply.code() == pb::DONE && reply.result().empty());
        if (is_pending && pause_before_retry(deadline)) continue;
        auto document = parse_result<pb::ClusterSettings>(reply, "the settings have no quorum");
        if (document.version()) return document;
        fail("the cluster has no settings yet. Run 'assentctl check'", ExitCode::no_majority);
    }
}

status::Status read_group_status(const Session& session, const std::string& group) {
    const pb::Request request = make_status_request();
    const std::set<uint32_t> transitions{ASSENT_CAUSE_ELECTION_IN_PROGRESS,
                                         ASSENT_CAUSE_MASTER_JUST_ELECTED,
                                         ASSENT_CAUSE_EPOCH_NOT_CONFIRMED,
                                         ASSENT_CAUSE_HANDOVER_IN_PROGRESS};
    for (const TimePoint deadline = deadline_after(Seconds(3));;) {
        status::Status result =
            parse_group_status(group,
                               session.send_once(group, request, make_request_deadline(session)));
        if (!transitions.contains(result.cause) || !pause_before_retry(deadline)) return result;
    }
}

status::Status parse_group_status(const std::string& group, const pb::Reply& reply) {
    if (auto parsed = status::parse_status(reply.json())) return std::move(*parsed);
    status::Status missing;
    missing.group = group;
    missing.reason = reply.reason();
    return missing;
}

pb::Hosts read_host_reports(const Session& session) {
    const pb::Request request = make_participants_request();
    return parse_result<pb::Hosts>(session.call("", request, make_request_deadline(session)),
                                   "cannot list the hosts");
}

std::map<uint32_t, pb::HostState> read_host_states(const Session& session) {
    const pb::Hosts reports = read_host_reports(session);
    std::map<uint32_t, pb::HostState> hosts;
    for (const pb::Host& host : reports.hosts()) hosts[host.node()].ParseFromString(host.state());
    return hosts;
}

ClusterFacts collect_facts(const Session& session) {
    ClusterFacts facts;
    session.list_groups(make_request_deadline(session));
    const pb::LocalSettings local = read_local_settings(session);
    facts.node = local.node();
    facts.document = local.settings();
    try {
        facts.document = read_settings(session);
    } catch (const Failure& failure) {
        facts.settings_error = failure.what();
    }
    for (const DaemonConfig config = facts.config(); const GroupConfig& group : config.groups)
        facts.groups.push_back(read_group_status(session, group.name));
    facts.groups.push_back(read_group_status(session, kSettingsGroup));
    facts.hosts = read_host_states(session);
    if (session.address == kDefaultAddress) {
        facts.host_settings = settings::select_host_settings(read_assent_conf(kAssentConfPath));
        facts.corosync_conf = read_conf_text(kCorosyncConfPath);
    }
    facts.nodes = list_nodes(facts.corosync_conf);
    facts.now_ms = wall_now_ms();
    return facts;
}

bool lacks_arbiters(const status::Status& group) {
    const auto reachable = std::ranges::count_if(group.arbiters, &status::Arbiter::is_reachable);
    return !group.arbiters.empty() && 2 * size_t(reachable) <= group.arbiters.size();
}

void identify_removed_node(const ClusterFacts& facts, const std::vector<status::Status>& groups,
                           pb::NodeIntent& node) {
    node.set_removal_ms(facts.now_ms);
    const auto add = [&node](uint64_t id) {
        if (id && node.ledger_ids_size() < settings::kMaxLedgerIds &&
            !std::ranges::contains(node.ledger_ids(), id))
            node.add_ledger_ids(id);
    };
    for (auto group = groups.rbegin(); group != groups.rend(); ++group)
        for (const status::Participant& participant : status::list_participants(*group))
            if (participant.node == node.id())
                add(std::strtoull(participant.ledger_id.c_str(), nullptr, 16));
    const pb::NodeIntent* earlier = settings::find_intent(facts.document, node.id());
    if (earlier && !settings::has_removal(facts.document.removals(), *earlier))
        std::ranges::for_each(earlier->ledger_ids(), add);
}

void require_writable_settings(const ClusterFacts& facts, Plan& plan) {
    const pb::NodeIntent* self = settings::find_intent(facts.document, facts.node);
    if (self && self->state() == pb::NodeIntent::REMOVED)
        plan.refuse(kNotMember,
                    "this host was removed from the cluster. Run the command on a node, or "
                    "'assentctl cluster leave' here");
    else if (self && self->state() != pb::NodeIntent::ACTIVE && !facts.settings_error.empty())
        plan.refuse(kSettingsQuorum,
                    facts.settings_error +
                        ". This host was being added or removed, so the cluster may have continued "
                        "without it. Run 'assentctl status' on another node");
    else if (!facts.settings_error.empty())
        plan.refuse(kSettingsQuorum, facts.settings_error);
}

// A node that is offline no longer needs its reservation, because the groups' statuses show the
// loss.
void require_no_reservation(const ClusterFacts& facts, Plan& plan) {
    const pb::Reservation& reservation = facts.document.reservation();
    const auto holder = facts.hosts.find(reservation.node());
    if (reservation.expires_ms() <= facts.now_ms || holder == facts.hosts.end() ||
        holder->second.run() != reservation.run())
        return;
    plan.refuse(kReserved, fmt::format("{} has been drained and may stop within {} seconds. Finish "
                                       "its maintenance, or run 'assentctl node resume' there",
                                       facts.describe(reservation.node()),
                                       (reservation.expires_ms() - facts.now_ms) / 1000 + 1));
}

void wait_for_write_back(const Session& session, uint64_t version) {
    wait_until("the cluster's settings", step_timeout(session), [&]() -> std::string {
        try {
            return read_settings(session).version() < version ? "a node has a newer copy" : "";
        } catch (const Failure& failure) {
            return failure.what();
        }
    });
    wait_for_settings(session, version);
}

pb::ClusterSettings update_settings(const Session& session,
                                    const std::function<void(pb::ClusterSettings&)>& change) {
    // The write of an earlier attempt whose outcome is unknown.
    std::string undecided;
    try {
        for (const TimePoint deadline = deadline_after(step_timeout(session));;) {
            pb::SettingsWrite write;
            pb::ClusterSettings& document = *write.mutable_settings();
            document = read_settings(session);
            const std::string current = document.SerializeAsString();
            write.set_expected_version(document.version());
            if (current != undecided) change(document);
            if (document.SerializeAsString() == current) return document;
            document.set_version(document.version() + 1);
            settings::validate_document(document);
            const pb::Reply reply =
                session.call(kSettingsGroup, lib::make_write_request(write.SerializeAsString()),
                             make_request_deadline(session));
            if (reply.code() == pb::UNKNOWN || reply.no_result()) {
                undecided = document.SerializeAsString();
            } else {
                require_done(reply, "cannot write the settings");
                if (reply.result().empty()) return document;
            }
            if (!pause_before_retry(deadline))
                fail(undecided.empty()
                         ? "other commands keep changing the settings. Repeat the command"
                         : "the write was not confirmed in time",
                     ExitCode::busy);
        }
    } catch (const Failure& failure) {
        if (undecided.empty()) throw;
        fail(fmt::format("the settings may have been changed, because the outcome of a write is "
                         "unknown. Check them with 'assentctl config get' or 'assentctl key list'. "
                         "The last attempt has failed: {}",
                         failure.what()),
             ExitCode::unknown);
    }
}

std::vector<std::string> wait_for_settings(const Session& session, uint64_t version,
                                           const Nodelist& nodelist) {
    std::map<uint32_t, std::string> names;
    for (const pb::NodeIntent& node : nodelist) names[node.id()] = describe_node(node);
    std::set<uint32_t> confirmed;
    try {
        const TimePoint deadline = make_request_deadline(session);
        std::map<uint32_t, pb::HostState> hosts;
        do {
            hosts = read_host_states(session);
            confirmed = find_confirmed_nodes(session, hosts, version);
        } while (confirmed.size() < hosts.size() && pause_before_retry(deadline));
        const auto participants =
            status::list_participants(read_group_status(session, kSettingsGroup));
        if (participants.empty()) fail("the status of the settings is unavailable");
        for (const auto& participant : participants)
            names.try_emplace(participant.node, participant.name);
        for (const auto& [node, host] : hosts) names.try_emplace(node);
    } catch (const Failure& failure) {
        print_progress(fmt::format("Cannot verify the change: {}.", failure.what()));
        if (names.empty()) return {"all nodes"};
    }
    std::vector<std::string> late;
    for (const auto& [node, name] : names)
        if (!confirmed.contains(node)) late.push_back(name.empty() ? std::to_string(node) : name);
    return late;
}

void report_late_nodes(const std::vector<std::string>& nodes, bool reduces_access,
                       Outcome& outcome) {
    if (reduces_access)
        outcome.unconfirmed_nodes = nodes;
    else if (!nodes.empty())
        outcome.summary +=
            fmt::format("\nThese nodes use the previous settings until they reach a quorum: {}.",
                        fmt::join(nodes, ", "));
}

}  // namespace assent::admin
