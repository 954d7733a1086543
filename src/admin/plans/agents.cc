#include "admin/plans/agents.h"

#include <fmt/format.h>
#include <sys/stat.h>

#include <cstring>
#include <future>

#include "admin/connections/connection.h"
#include "admin/host/system.h"
#include "arbiter/connection/arbiter_client.h"
#include "common/base/crc32c.h"
#include "common/base/directory.h"
#include "common/net/token_key.h"
#include "common/settings/document.h"

namespace assent::admin {
namespace {

pb::AgentReply call_agent(const pb::NodeIntent& node, const std::vector<net::TlsKey>& keys,
                          const std::string& request) {
    std::string error;
    pb::AgentReply reply;
    for (const std::string& address : node.addresses()) {
        for (const net::TlsKey& key : keys) {
            std::optional<Connection> connection;
            try {
                connection.emplace(address, kAgentPort, key);
                connection->send(request, deadline_after(Seconds(3)));
                if (reply.ParseFromString(connection->receive(deadline_after(Seconds(30)))))
                    return reply;
                error = "its reply is malformed";
            } catch (const Failure& failure) {
                error = failure.what();
            }
            if (!connection) break;
        }
    }
    reply.Clear();
    reply.set_error(fmt::format("assent-agent does not respond ({})", error));
    return reply;
}

void send_datagrams(const pb::Probe::Target& target, uint32_t self) {
    const std::vector<net::Address> addresses =
        resolve_host(target.host(), uint16_t(target.port()));
    if (addresses.empty()) fail(fmt::format("the name {} is unknown", target.host()));
    const Fd socket(::socket(addresses[0].family(), SOCK_DGRAM | SOCK_CLOEXEC, 0));
    for (int copy = 0; copy < 3; ++copy)
        ::sendto(socket.get(), &self, sizeof self, 0, addresses[0].data(), addresses[0].size());
}

// The removals in one host's state that another host, the subject, does not have.
struct MissedRemovals {
    // The removal that names the subject's node ID and one of its ledgers, or null.
    const pb::NodeIntent* proof = nullptr;
    bool includes_subject = false;
    bool includes_listed_node = false;
};

MissedRemovals find_missed_removals(const pb::RemovalState& subject,
                                    const pb::RemovalState& source) {
    MissedRemovals missed;
    for (const pb::NodeIntent& removal : source.removals()) {
        if (settings::has_removal(subject.removals(), removal)) continue;
        // Both sides may have removed a third node. The subject itself can be removed twice,
        // because another tool can add it again with its ledgers.
        const auto is_same_voter = std::bind_front(settings::is_same_voter, std::cref(removal));
        if (is_same_voter(subject.self()))
            missed.proof = &removal;
        else if (std::ranges::any_of(subject.removals(), is_same_voter))
            continue;
        // A listed node with other ledgers has joined again, and has lost its copy of the settings.
        missed.includes_subject |=
            missed.proof || (removal.id() == subject.self().id() &&
                             !std::ranges::contains(source.listed_nodes(), removal.id()));
        missed.includes_listed_node |= std::ranges::contains(subject.listed_nodes(), removal.id());
    }
    return missed;
}

}  // namespace

pb::AgentState read_agent_state() {
    settings::refuse_unknown_format(kAgentStatePath);
    pb::AgentState state;
    if (const auto read = settings::read_sealed_file(kAgentStatePath, state); !read)
        fail(read.error() +
                 ". It holds no data of the groups. Delete it, and run 'assentctl cluster join' on "
                 "this node again, which keeps the data",
             ExitCode::bad_configuration);
    return state;
}

pb::AgentState try_read_agent_state() {
    pb::AgentState state;
    (void)settings::read_sealed_file(kAgentStatePath, state);
    return state;
}

pb::ClusterSettings try_read_settings_copy() {
    pb::SettingsFile copy;
    (void)settings::read_sealed_file(kSettingsCopyPath, copy);
    return copy.settings();
}

pb::AgentState update_agent_state(const std::function<void(pb::AgentState&)>& change) {
    if (::mkdir("/etc/assent", 0755) == 0) ::chmod("/etc/assent", 0755);
    if (::mkdir(kAgentDirectory, 0700) == 0) ::syncfs(open_directory(kAgentDirectory).get());
    Fd lock;
    wait_until("the lock", Seconds(30), [&lock]() -> std::string {
        if ((lock = lock_directory(kAgentDirectory))) return "";
        if (errno != EWOULDBLOCK)
            fail(fmt::format("cannot lock {}: {}", kAgentDirectory, std::strerror(errno)));
        return fmt::format("another process is using {}", kAgentDirectory);
    });
    pb::AgentState state = read_agent_state();
    const std::string previous = settings::seal_message(state);
    change(state);
    if (const std::string contents = settings::seal_message(state); contents != previous)
        write_file({.path = kAgentStatePath, .mode = 0600, .contents = contents});
    return state;
}

std::vector<net::TlsKey> derive_node_keys() {
    std::vector<std::string> secrets{read_node_secret()};
    // Without a shared secret, the key is random, so that no other host can use it.
    if (secrets[0].empty()) secrets[0] = net::generate_secret(32);
    const pb::AgentState state = try_read_agent_state();
    secrets.insert(secrets.end(), state.next_authkeys().begin(), state.next_authkeys().end());
    std::vector<net::TlsKey> keys;
    for (const std::string& secret : secrets) {
        const std::string key = net::digest_secret("assent-agent " + secret);
        keys.push_back({fmt::format("node-{:08x}", crc32c(net::digest_secret(key))), key});
    }
    return keys;
}

bool is_local_node(const pb::NodeIntent& node) {
    return std::ranges::any_of(node.addresses(), is_local_host);
}

std::map<uint32_t, pb::AgentReply> call_agents(const Nodelist& nodes, pb::AgentRequest request) {
    request.set_protocol(kAgentProtocol);
    const std::vector<net::TlsKey> keys = derive_node_keys();
    std::map<uint32_t, std::future<pb::AgentReply>> calls;
    for (const pb::NodeIntent& node : nodes)
        calls[node.id()] =
            std::async(std::launch::async, call_agent, node, keys, request.SerializeAsString());
    std::map<uint32_t, pb::AgentReply> replies;
    for (auto& [node, call] : calls) replies[node] = call.get();
    return replies;
}

uint32_t digest_corosync_conf() {
    uint32_t digest = 1;
    for (const auto& [key, value] : parse_corosync_conf(read_conf_text(kCorosyncConfPath)))
        if (key.starts_with("totem.") || key.starts_with("nodelist.") || key.starts_with("quorum."))
            digest = crc32c(key + ":" + value + "\n", digest);
    return digest;
}

Result<void> check_same_conf(const Nodelist& nodes,
                             const std::map<uint32_t, pb::AgentReply>& replies) {
    for (const auto& [node, reply] : replies) {
        if (reply.conf_digest() && reply.conf_digest() != digest_corosync_conf())
            return Error{
                fmt::format("a reload of corosync could split the cluster, because corosync.conf "
                            "differs on {}. Run 'assentctl check' there",
                            describe_node(nodes, node))};
    }
    return {};
}

pb::ProbeResult run_probe(const pb::Probe& probe, uint32_t self) {
    constexpr int kMaxTargets = 256;
    std::vector<std::future<void>> attempts;
    for (int i = 0; i < std::min(probe.targets_size(), kMaxTargets); ++i) {
        attempts.push_back(std::async(std::launch::async, [&target = probe.targets(i), self] {
            if (target.is_udp())
                send_datagrams(target, self);
            else
                connect_socket(target.host(), uint16_t(target.port()));
        }));
    }
    pb::ProbeResult result;
    result.set_host_name(read_host_name());
    result.set_node(self);
    for (std::future<void>& attempt : attempts) {
        try {
            attempt.get();
        } catch (const Failure& failure) {
            result.add_errors(failure.what());
        }
    }
    return result;
}

bool accepts_connections(const pb::NodeIntent& node, uint32_t port) try {
    return !node.addresses().empty() && connect_socket(node.addresses(0), uint16_t(port));
} catch (const Failure&) {
    return false;
}

pb::Probe::Target make_arbiter_target(std::string address) {
    pb::Probe::Target target;
    target.set_port(net::kArbiterPort);
    if (const size_t colon = address.rfind(':'); colon != address.npos && !address.ends_with(']')) {
        target.set_port(uint32_t(std::stoul(address.substr(colon + 1))));
        address.erase(colon);
    }
    target.set_host(address.starts_with('[') ? address.substr(1, address.size() - 2) : address);
    return target;
}

void sync_agents(const Session& session, uint64_t version) {
    const std::string conf = read_conf_text(kCorosyncConfPath);
    // Other users cannot read the nodes' key. The agents then follow within seconds.
    if (!is_owned_by_assent(conf) || session.address != kDefaultAddress || ::geteuid() != 0) return;
    const pb::ClusterSettings document = read_local_settings(session).settings();
    Nodelist nodes = list_nodes(conf);
    std::erase_if(nodes, [&, hosts = read_host_states(session)](const pb::NodeIntent& node) {
        const pb::NodeIntent* intent = settings::find_intent(document, node.id());
        return !hosts.contains(node.id()) || (intent && intent->state() == pb::NodeIntent::REMOVED);
    });
    wait_until("the agents to apply the change", step_timeout(session), [&]() -> std::string {
        pb::AgentRequest request;
        request.mutable_sync()->set_version(version);
        request.mutable_sync()->set_should_reload(true);
        // The first reload normally covers all nodes, so the agents are called one at a time.
        for (const pb::NodeIntent& node : nodes) {
            if (const std::string error = call_agents({node}, request)[node.id()].error();
                !error.empty())
                return fmt::format("on {}, {}", describe_node(node), error);
        }
        return "";
    });
    // The hosts report their files once per second. Until then, `check` would find a difference.
    const auto have_equal_reports = [&] {
        const pb::Hosts reports = read_host_reports(session);
        return std::ranges::all_of(reports.hosts(), [&](const pb::Host& host) {
            return !std::ranges::count(nodes, host.node(), &pb::NodeIntent::id) ||
                   std::ranges::equal(host.config_digests(), reports.hosts(0).config_digests());
        });
    };
    for (const TimePoint deadline = deadline_after(Seconds(3));
         !have_equal_reports() && pause_before_retry(deadline);)
        continue;
}

void merge_intents(pb::ClusterSettings& document, const pb::IntentChange& change) {
    if (change.intents().empty()) return;
    if (change.has_authkey_digest() && change.authkey_digest() != document.authkey_digest())
        fail(
            "corosync's key has just been replaced. Run 'assentctl cluster leave' on the new host, "
            "and join again",
            ExitCode::busy);
    const pb::NodeIntent& first = change.intents(0);
    const pb::NodeIntent* known = settings::find_intent(document, first.id());
    if (change.has_expected() && (!known || known->state() != change.expected()) &&
        (!known || known->SerializeAsString() != first.SerializeAsString()))
        fail(fmt::format("the cluster has undone the change of {}, because it took too long. "
                         "Repeat the command",
                         describe_node(first)),
             ExitCode::cancelled);
    // Two hosts can choose the same ID. Only the host that has announced it may complete or undo
    // the join, and a removal must not give that host a vote when it is undone.
    const bool is_same_host = known && known->addresses(0) == first.addresses(0);
    if (known && (known->state() == pb::NodeIntent::JOINING
                      ? !is_same_host || first.state() == pb::NodeIntent::LEAVING
                      : first.state() == pb::NodeIntent::JOINING &&
                            (!is_same_host || known->state() == pb::NodeIntent::ACTIVE)))
        fail(fmt::format("another command is adding or has added {}. Try again afterwards",
                         describe_node(*known)),
             ExitCode::busy);
    for (const pb::NodeIntent& other : document.nodes()) {
        const bool is_changing =
            other.state() == pb::NodeIntent::JOINING || other.state() == pb::NodeIntent::LEAVING;
        const bool is_own =
            std::ranges::any_of(change.intents(), [&](const pb::NodeIntent& intent) {
                return intent.id() == other.id() && intent.addresses(0) == other.addresses(0);
            });
        if (is_changing && !is_own && first.state() != pb::NodeIntent::REMOVED)
            fail(fmt::format("another command is adding or removing {}. Try again afterwards",
                             describe_node(other)),
                 ExitCode::busy);
    }
    for (const pb::NodeIntent& intent : change.intents()) {
        settings::put_intent(document, intent);
        if (intent.removal_ms() && settings::has_left(document, intent.id()))
            settings::record_removal(document, intent);
    }
}

void change_intents(const Session& session, const pb::IntentChange& change) {
    for (const pb::NodeIntent& intent : change.intents()) settings::validate_intent(intent);
    const pb::ClusterSettings document =
        update_settings(session, [&](pb::ClusterSettings& next) { merge_intents(next, change); });
    if (change.intents().empty() || change.intents(0).renewals()) return;
    wait_for_settings(session, document.version());
    sync_agents(session, document.version());
}

RemovalComparison compare_removals(const pb::RemovalState& own, const pb::RemovalState& other) {
    using Conflict = pb::RemovalConflict;
    const MissedRemovals here = find_missed_removals(own, other);
    const MissedRemovals there = find_missed_removals(other, own);
    if (!here.includes_subject && !there.includes_subject) return {};
    if (there.includes_subject && other.is_closed()) return {Conflict::OTHER_CLOSED};
    if (here.includes_listed_node && there.includes_listed_node) return {Conflict::MUTUAL};
    if (there.includes_subject) return {Conflict::OTHER_OPEN};
    return {Conflict::SELF_REMOVED, here.proof};
}

std::vector<std::string> IntentWatch::expire(pb::ClusterSettings& document, const Nodelist& nodes,
                                             TimePoint now) {
    std::vector<std::string> changes;
    auto& intents = *document.mutable_nodes();
    for (int i = intents.size() - 1; i >= 0; --i) {
        pb::NodeIntent& intent = intents[i];
        auto& [seen, since] = seen_[intent.id()];
        if (std::exchange(seen, intent.SerializeAsString()) != intent.SerializeAsString())
            since = now;
        const bool is_joining = intent.state() == pb::NodeIntent::JOINING;
        if ((is_joining || intent.state() == pb::NodeIntent::LEAVING) &&
            now - since > kIntentLifetime) {
            changes.push_back("Undoing the abandoned change of " + describe_node(intent));
            intent.set_state(is_joining ? pb::NodeIntent::REMOVED : pb::NodeIntent::ACTIVE);
        } else if (intent.state() == pb::NodeIntent::DEMOTED && !nodes.empty() &&
                   !std::ranges::count(nodes, intent.id(), &pb::NodeIntent::id)) {
            changes.push_back(describe_node(intent) + " has left the nodelist");
            intents.DeleteSubrange(i, 1);
        }
    }
    return changes;
}

std::jthread renew_intents(const Nodelist& intents,
                           std::function<void(const pb::IntentChange&)> send) {
    pb::IntentChange change;
    change.mutable_intents()->Add(intents.begin(), intents.end());
    change.set_expected(intents.at(0).state());
    return repeat_in_background(kIntentRenewalInterval, [change, send = std::move(send)] mutable {
        for (pb::NodeIntent& intent : *change.mutable_intents())
            intent.set_renewals(intent.renewals() + 1);
        try {
            send(change);
        } catch (const Failure&) {
            // If the intent has expired, the command's last change fails.
        }
    });
}

}  // namespace assent::admin
