#include "admin/plans/join.h"

#include <fmt/ranges.h>
#include <poll.h>

#include "admin/archive/archive.h"
#include "admin/host/inspection.h"
#include "admin/plans/settings_change.h"
#include "common/base/clock.h"
#include "common/base/loop.h"
#include "common/net/keys.h"
#include "common/net/listener.h"
#include "common/net/token_key.h"
#include "common/settings/document.h"
#include "common/settings/keys.h"

namespace assent::admin {
namespace {

constexpr char kJoinAdvice[] =
    "run 'assentctl cluster token' here and 'assentctl cluster join TOKEN' there.";

// Waits until this node reaches as many arbiters as the node whose status is `issuer`, because the
// cluster cannot survive the loss of another node before. The join is valid even after a timeout.
void wait_for_arbiters(const Session& session, const status::Status& issuer) try {
    const auto count_reachable = [](const status::Status& group) {
        return std::ranges::count_if(group.arbiters, &status::Arbiter::is_reachable);
    };
    if (!count_reachable(issuer)) return;
    wait_until("the arbiters", Seconds(10), [&] {
        return count_reachable(read_group_status(session, kSettingsGroup)) < count_reachable(issuer)
                   ? "this node has not connected to them. Run 'assentctl check'"
                   : "";
    });
} catch (const Failure& failure) {
    print_progress(fmt::format("Warning: {}", failure.what()));
}

std::string strip_domain(const std::string& name) { return name.substr(0, name.find('.')); }

pb::NodeIntent describe_local_node(const HostFacts& host, const NodeOptions& options,
                                   const std::function<std::string()>& find_address) {
    pb::NodeIntent node;
    node.set_name(options.name.empty() ? strip_domain(host.name) : options.name);
    for (const std::string& address :
         options.addresses.empty() ? std::vector{find_address()} : options.addresses) {
        if (!is_local_host(address))
            fail(fmt::format("{} is not an address of this host that other hosts can reach. Select "
                             "one with --address",
                             address),
                 ExitCode::usage);
        node.add_addresses(address);
    }
    return node;
}

std::string describe_installation(const HostFacts& host, const SetupPlan& plan) {
    return fmt::format("Writing the configuration for {} ({}), which {} {}",
                       describe_node(plan.node), fmt::join(plan.node.addresses(), ", "),
                       !plan.installation.configures_corosync ? "does not change"
                       : host.corosync_conf.empty()           ? "creates"
                                                              : "replaces",
                       kCorosyncConfPath);
}

// ---- cluster create

std::string find_only_address() {
    for (const int family : {AF_INET, AF_INET6}) {
        std::vector<std::string> found;
        for (const net::Address& address : list_local_addresses())
            if (address.family() == family) found.push_back(address.ip());
        if (found.size() == 1) return found[0];
        if (!found.empty())
            fail(fmt::format("this host has several addresses ({}). Select the one for the cluster "
                             "with --address",
                             fmt::join(found, ", ")),
                 ExitCode::usage);
    }
    fail("this host has no network address. Configure its network first");
}

bool needs_new_corosync(const HostFacts& host) {
    return is_example_conf(host.corosync_conf) ||
           (host.state.command().starts_with("create") &&
            host.state.phase() == pb::AgentState::INSTALLING &&
            is_owned_by_assent(host.corosync_conf) && list_nodes(host.corosync_conf).size() == 1);
}

Installation plan_first_files(const HostFacts& host, const pb::NodeIntent& node,
                              const HostFiles& saved, const CreateOptions& options) {
    Installation result;
    pb::ClusterSettings document;
    std::string name = options.cluster_name;
    if (saved.empty()) {
        result.settings = host.settings;
        if (options.with_etcd && !uses_etcd(result.settings)) {
            // A cluster for assent-etcd has no other group by default.
            result.settings.try_emplace("groups", "etcd");
            result.settings.try_emplace("etcd.application", "attached");
            result.settings.try_emplace("etcd.user", kEtcdUser);
            add_group_values(result.settings, "etcd", {});
        }
        for (const std::string& group : settings::Values(result.settings).list("groups"))
            document.add_new_groups(group);
        for (const net::TlsKey& key : host.initial_keys)
            settings::add_key(document, key.identity, key.secret, 0);
        put_file(result.files, kAssentConfPath, 0644, format_host_conf(result.settings));
    } else {
        result = adopt_files(saved, node, host, options);
        // The groups are not bootstrapped, so that no client sees an empty store before the
        // restore.
        *document.mutable_keys() = get_document(saved).keys();
        if (name.empty())
            name =
                parse_corosync_conf(find_contents(saved, kCorosyncConfPath))["totem.cluster_name"];
        // A new key keeps the nodes of the old cluster out, in case they return.
        drop_corosync_files(result);
    }
    result.configures_corosync = needs_new_corosync(host);
    result.starts_empty = result.configures_corosync || !saved.empty();
    if (result.starts_empty) result.settings.erase("arbiters");
    document.set_version(1);
    settings::set_values(document, settings::select_cluster_settings(result.settings));
    settings::validate_document(document);
    if (result.starts_empty || !host.has_confirmed_settings) put_document(result.files, document);
    if (result.configures_corosync) {
        // This is the size of the key that corosync-keygen creates.
        put_file(result.files, kAuthkeyPath, 0400, net::generate_secret(256));
        put_file(result.files, kCorosyncConfPath, 0644,
                 create_corosync_conf(name.empty() ? "assent" : name, node));
    }
    return result;
}

// Bootstraps the settings and the new groups, unless some node has not joined yet. Returns those
// nodes.
std::string bootstrap_if_last(const Session& session) {
    const pb::LocalSettings local = read_local_settings(session);
    // Later versions exist only after a bootstrap, so an empty disk is never bootstrapped again.
    if (local.settings().version() > 1 && local.settings().new_groups().empty()) return "";
    std::vector<std::string> missing;
    const Nodelist nodes = list_nodes(read_conf_text(kCorosyncConfPath));
    for (const auto& [id, reply] : call_agents(nodes, {}))
        if (!reply.node() && id != local.node()) missing.push_back(describe_node(nodes, id));
    if (!missing.empty()) return fmt::format("{}", fmt::join(missing, ", "));
    if (local.settings().version() <= 1) bootstrap_group(session, kSettingsGroup, false);
    bootstrap_new_groups(session, false);
    return "";
}

// ---- cluster join

bool has_running_agent(const std::string& address) {
    pb::NodeIntent node;
    node.add_addresses(address);
    return accepts_connections(node, kAgentPort);
}

bool matches_options(const pb::NodeIntent& node, const NodeOptions& options) {
    return (options.name.empty() || options.name == node.name()) &&
           (options.addresses.empty() || std::ranges::equal(options.addresses, node.addresses()));
}

// Returns whether this host is a node as `options` describe it, in the same cluster as the host
// `issuer` unless that is empty.
bool has_joined(const std::string& issuer, const NodeOptions& options) {
    const Nodelist nodes = list_nodes(read_conf_text(kCorosyncConfPath));
    const auto local = std::ranges::find_if(nodes, is_local_node);
    if (read_agent_state().phase() != pb::AgentState::FINISHED || settings::is_host_removed() ||
        local == nodes.end() || local->state() != pb::NodeIntent::ACTIVE ||
        !matches_options(*local, options))
        return false;
    if (issuer.empty()) return true;
    if (!has_running_agent(issuer))
        return std::ranges::any_of(nodes, [&issuer](const pb::NodeIntent& node) {
            return node.name() == issuer || std::ranges::contains(node.addresses(), issuer);
        });
    // An agent answers without an error only if this host has its key and is in its nodelist.
    pb::NodeIntent other;
    other.add_addresses(issuer);
    return call_agents({other}, {}).at(other.id()).error().empty();
}

// Sends requests with a token to the agent that has issued it.
struct Issuer {
    Token token;
    std::string host_secret;
    Seconds timeout;

    pb::AgentReply call(pb::AgentRequest request, std::string* local_ip = nullptr) const {
        request.set_protocol(kAgentProtocol);
        request.set_host_secret(host_secret);
        Connection connection(token.host, kAgentPort, token.key);
        if (local_ip) *local_ip = connection.local_ip();
        try {
            connection.send(request.SerializeAsString(), deadline_after(Seconds(10)));
        } catch (const Failure& failure) {
            fail(
                fmt::format("{} did not accept the token ({}). If it has expired, create a new one "
                            "with 'assentctl cluster token'",
                            token.host, failure.what()),
                ExitCode::not_permitted);
        }
        pb::AgentReply reply;
        if (!reply.ParseFromString(connection.receive(deadline_after(timeout))))
            fail(token.host + " has sent a malformed reply. Install the same version on all nodes");
        if (!reply.error().empty())
            fail(fmt::format("{} refused the join: {}", token.host, reply.error()));
        return reply;
    }
    void change(const pb::IntentChange& change) const {
        pb::AgentRequest request;
        *request.mutable_change() = change;
        call(std::move(request));
    }
};

// Tests every path that this host will use as a node, except for datagrams to the running corosync
// of the other nodes. Sets `probe_errors` and `host_names`.
void probe_paths(const Issuer& issuer, JoinFacts& facts) {
    const auto port = uint16_t(settings::Values(facts.cluster.host_settings).number("port"));
    pb::AgentRequest inbound;
    pb::Probe outbound;
    const auto add_target = [](pb::Probe& probe, const std::string& host, int number, bool is_udp) {
        pb::Probe::Target& target = *probe.add_targets();
        target.set_host(host);
        target.set_port(uint32_t(number));
        target.set_is_udp(is_udp);
    };
    for (const pb::NodeIntent& node : facts.cluster.nodes)
        for (const uint16_t number : {port, kAgentPort})
            if (facts.cluster.hosts.contains(node.id()) && !is_local_node(node))
                add_target(outbound, node.addresses(0), number, false);
    for (const status::Arbiter& arbiter : facts.cluster.groups.back().arbiters)
        if (arbiter.is_reachable) *outbound.add_targets() = make_arbiter_target(arbiter.address);
    Loop loop;
    std::vector<std::unique_ptr<net::Listener>> listeners;
    for (const uint16_t number : {port, kAgentPort}) {
        add_target(*inbound.mutable_probe(), facts.local.addresses(0), number, false);
        try {
            listeners.push_back(std::make_unique<net::Listener>(loop,
                                                                *net::Address::parse("", number),
                                                                [](Fd, const net::Address&) {}));
        } catch (const Failure&) {
            // This host's own service has the port, and receives the connections.
        }
    }
    // corosync's default is UDP with one port for each link.
    const std::string& conf = facts.cluster.corosync_conf;
    const std::vector<int> links = list_links(conf);
    const bool has_default_ports =
        conf.find("mcastport") == conf.npos && conf.find("sctp") == conf.npos;
    std::map<int, Fd> sockets;
    for (int i = 0;
         has_default_ports && i < std::min<int>(links.size(), facts.local.addresses_size()); ++i) {
        const int number = 5405 + links[size_t(i)];
        const net::Address address = resolve_host(facts.local.addresses(i), uint16_t(number)).at(0);
        Fd socket(::socket(address.family(), SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
        if (::bind(socket.get(), address.data(), address.size()) != 0) continue;
        add_target(*inbound.mutable_probe(), facts.local.addresses(i), number, true);
        sockets[number] = std::move(socket);
    }
    const pb::ProbeResult own = run_probe(outbound, 0);
    std::vector<std::string>& errors = facts.probe_errors;
    for (const std::string& error : own.errors()) errors.push_back("on this host, " + error);
    std::set<uint32_t> senders;
    const pb::AgentReply reply = issuer.call(inbound);
    for (const pb::ProbeResult& result : reply.probes()) {
        facts.host_names[result.node()] = result.host_name();
        if (result.errors().empty()) senders.insert(result.node());
        for (const std::string& error : result.errors())
            errors.push_back(
                fmt::format("on {}, {}", describe_node(facts.cluster.nodes, result.node()), error));
    }
    for (const auto& [number, socket] : sockets) {
        std::set<uint32_t> silent = senders;
        for (const TimePoint deadline = deadline_after(Seconds(1));
             !silent.empty() && wait_for_descriptor(socket.get(), POLLIN, deadline);) {
            if (uint32_t node = 0;
                ::recv(socket.get(), &node, sizeof node, MSG_TRUNC) == sizeof node)
                silent.erase(node);
        }
        for (const uint32_t node : silent)
            errors.push_back(fmt::format("nothing arrives from {} on UDP port {}",
                                         describe_node(facts.cluster.nodes, node), number));
    }
}

// Returns whether an interrupted join with the same token has written all files of this host.
bool has_installed(const JoinFacts& facts) {
    const pb::AgentState& state = facts.host.state;
    return state.command() == facts.token && state.phase() >= pb::AgentState::STARTING;
}

JoinFacts collect_join_facts(const Issuer& issuer, const JoinOptions& options) {
    JoinFacts facts;
    facts.host = collect_host_facts(options);
    facts.token = issuer.token.key.identity;
    print_progress("Fetching the cluster's configuration from " + issuer.token.host);
    std::string local_ip;
    const pb::AgentReply offer = issuer.call({}, &local_ip);
    for (const pb::AgentReply::File& file : offer.files())
        facts.files.push_back(
            {file.path(), file.mode(), file.owner(), file.group(), file.contents()});
    ClusterFacts& cluster = facts.cluster;
    for (const std::string& json : offer.statuses())
        cluster.groups.push_back(status::parse_status(json).value_or(status::Status()));
    cluster.document = get_document(facts.files);
    cluster.settings_error = offer.settings_error();
    cluster.corosync_conf = find_contents(facts.files, kCorosyncConfPath);
    cluster.nodes = list_nodes(cluster.corosync_conf);
    cluster.host_settings =
        parse_assent_conf(find_contents(facts.files, kAssentConfPath), kAssentConfPath);
    if (cluster.nodes.empty() || cluster.groups.empty())
        fail(issuer.token.host + " has no nodelist or no group");
    for (const uint32_t node : cluster.groups.back().view.online_nodes)
        cluster.hosts[node].set_run(offer.runs().contains(node) ? offer.runs().at(node) : 0);
    cluster.now_ms = wall_now_ms();
    facts.has_backup_timer = offer.has_backup_timer();
    const auto listed = std::ranges::find_if(cluster.nodes, is_local_node);
    const bool is_member =
        listed != cluster.nodes.end() && listed->state() == pb::NodeIntent::ACTIVE;
    facts.local =
        is_member ? *listed : describe_local_node(facts.host, options, [&] { return local_ip; });
    // The probe occupies corosync's port, and a corosync that starts meanwhile stays without a
    // link. Probe only before an installation, which restarts corosync.
    const bool will_install = !is_member || (options.replaces_node && !has_installed(facts));
    if (is_owned_by_assent(cluster.corosync_conf) && will_install) {
        print_progress("Testing the connections to the nodes and the arbiters");
        probe_paths(issuer, facts);
    }
    return facts;
}

// An ID is reused only with its old address, because corosync cannot reload a changed address, and
// because the old host may return.
uint32_t choose_node_id(const ClusterFacts& cluster, const pb::NodeIntent& local) {
    uint32_t highest = 0;
    for (const pb::NodeIntent& node : cluster.nodes) highest = std::max(highest, node.id());
    for (const pb::NodeIntent& node : cluster.document.nodes()) {
        if (node.state() != pb::NodeIntent::ACTIVE &&
            std::ranges::equal(node.addresses(), local.addresses()))
            return node.id();
        highest = std::max(highest, node.id());
    }
    return highest + 1;
}

void plan_new_node(const JoinFacts& facts, const JoinOptions& options, SetupPlan& plan) {
    const ClusterFacts& cluster = facts.cluster;
    if (const int links = cluster.nodes[0].addresses_size(); plan.node.addresses_size() != links)
        fail(fmt::format(
                 "pass --address once for each of corosync's links, of which the cluster has {}",
                 links),
             ExitCode::usage);
    plan.node.set_id(choose_node_id(cluster, plan.node));
    plan.node.set_state(pb::NodeIntent::JOINING);
    settings::validate_intent(plan.node);
    Nodelist offline = cluster.nodes;
    std::erase_if(offline, [&cluster](const pb::NodeIntent& node) {
        return cluster.hosts.contains(node.id()) || node.state() != pb::NodeIntent::ACTIVE;
    });
    if (options.replaces_node) {
        if (const pb::NodeIntent* namesake = find_node(offline, plan.node.name()))
            plan.replaced = *namesake;
        else if (offline.size() == 1)
            plan.replaced = offline[0];
        else
            plan.refuse(kNothingToReplace,
                        offline.empty()
                            ? "all nodes are online. Switch off the node that this host "
                              "replaces, or omit --replace to add a node"
                            : "several nodes are offline. Pass the name of the one that "
                              "this host replaces with --name");
    }
    if (plan.replaced) identify_removed_node(cluster, cluster.groups, *plan.replaced);
    if (plan.replaced && plan.replaced->name() != plan.node.name())
        plan.consequences.push_back(
            fmt::format("This host takes the place of {} ({}), which leaves the cluster.",
                        describe_node(*plan.replaced), plan.replaced->addresses(0)));
    for (const pb::NodeIntent& node : cluster.nodes) {
        if (node.id() == plan.node.id() || (plan.replaced && plan.replaced->id() == node.id()))
            continue;
        if (find_node(offline, std::to_string(node.id())))
            plan.refuse(kOfflineNodes, fmt::format("{} is offline, and a further vote raises the "
                                                   "quorum. Start that node, or use --replace if "
                                                   "this host takes its place",
                                                   describe_node(node)));
    }
}

// Returns whether corosync could take the entry named `other` for that of the host whose entry is
// named `own`. It compares the host name, with and then without the domain, before any address.
bool can_mistake_entry(const std::string& host_name, const std::string& own,
                       const std::string& other) {
    return !host_name.empty() && strip_domain(host_name) == strip_domain(other) &&
           (host_name != own || own == other);
}

void require_distinct_names(const JoinFacts& facts, SetupPlan& plan) {
    const std::string& name = plan.node.name();
    for (const pb::NodeIntent& node : facts.cluster.nodes) {
        if (node.id() == plan.node.id() || (plan.replaced && plan.replaced->id() == node.id()))
            continue;
        const auto host = facts.host_names.find(node.id());
        const char* alternative = facts.cluster.hosts.contains(node.id())
                                      ? ""
                                      : ". To take the place of that node instead, use --replace";
        if (can_mistake_entry(facts.host.name, name, node.name()))
            plan.refuse(
                kNameInUse,
                fmt::format("this host has the same name as {} ({}), and corosync "
                            "identifies a host by its host name, even with --name. Run "
                            "'hostnamectl set-hostname NAME' here, and repeat the command{}",
                            node.name(), node.addresses(0), alternative));
        else if ((!name.empty() && name == node.name()) ||
                 (host != facts.host_names.end() &&
                  can_mistake_entry(host->second, node.name(), name)))
            plan.refuse(kNameInUse, fmt::format("the name {} already identifies the host at {}. "
                                                "Choose another name with --name{}",
                                                name, node.addresses(0), alternative));
    }
}

void require_free_host(const JoinFacts& facts, bool has_cluster_key, SetupPlan& plan) {
    const std::string& conf = facts.host.corosync_conf;
    if (!is_owned_by_assent(facts.cluster.corosync_conf))
        plan.refuse(
            kOtherTool,
            fmt::format("another tool manages the cluster's corosync.conf. Add this host with "
                        "that tool ('pcs cluster node add {} addr={} --start --enable', 'crm "
                        "cluster join' or 'pvecm add'), and then repeat this command",
                        facts.local.name(), facts.local.addresses(0)));
    if (is_example_conf(conf) || (has_cluster_key && is_owned_by_assent(conf))) return;
    if (!is_owned_by_assent(conf) || facts.host.is_corosync_running)
        plan.refuse(
            kOtherCluster,
            is_owned_by_assent(conf)
                ? "this host is a node of another cluster. Run 'assentctl cluster leave' first"
                : "this host belongs to another corosync cluster. Remove it from that "
                  "cluster, and delete /etc/corosync/corosync.conf");
    else
        plan.consequences.emplace_back("This host will no longer return to its previous cluster.");
}

}  // namespace

SetupPlan plan_creation(const HostFacts& host, const pb::NodeIntent& node, const HostFiles& saved,
                        const CreateOptions& options) {
    SetupPlan plan;
    plan.node = node;
    if (!needs_new_corosync(host) && host.state.phase() >= pb::AgentState::STARTING) {
        if (host.state.command() != (saved.empty() ? "create" : "create --backup"))
            plan.refuse(
                kAlreadyMember,
                "this node already belongs to a cluster. Use 'assentctl restore' to restore a "
                "backup, or 'assentctl cluster leave' to reuse the host");
        else if (const std::string name =
                     parse_corosync_conf(host.corosync_conf)["totem.cluster_name"];
                 !options.cluster_name.empty() && options.cluster_name != name)
            plan.refuse(kAlreadyMember,
                        fmt::format("this node already belongs to the cluster {}. "
                                    "Use 'assentctl cluster leave' to reuse the host",
                                    name));
        else if (const Nodelist nodes = list_nodes(host.corosync_conf);
                 !nodes.empty() && std::ranges::none_of(nodes, [&](const auto& entry) {
                     return matches_options(entry, options);
                 }))
            plan.refuse(
                kAlreadyMember,
                "this host is already a node, whose name and addresses this command cannot change");
        if (host.state.phase() == pb::AgentState::FINISHED) return plan;
    } else {
        // The settings of a backup must not bring revoked keys back into a cluster.
        if (!saved.empty() && !needs_new_corosync(host) && host.has_confirmed_settings &&
            host.state.phase() != pb::AgentState::INSTALLING)
            plan.refuse(kAlreadyMember,
                        "this node has the settings of a cluster. Use 'assentctl "
                        "restore', or first run 'assentctl cluster leave' on all nodes");
        plan.installation = plan_first_files(host, node, saved, options);
        // An interrupted attempt has left only the file that it wrote itself.
        const bool is_resuming = host.state.phase() == pb::AgentState::INSTALLING &&
                                 host.data == std::vector<std::string>{kSettingsCopyPath};
        if (plan.installation.starts_empty && !host.data.empty() && !is_resuming)
            plan.consequences.push_back(
                fmt::format("The new cluster starts without this host's data, which will be "
                            "renamed and kept: {}.",
                            fmt::join(host.data, ", ")));
        plan.add(SetupStep::install, describe_installation(host, plan));
    }
    plan.add(SetupStep::start, "Starting the services");
    plan.add(SetupStep::bootstrap, "Bootstrapping the cluster, if all nodes have joined");
    return plan;
}

Outcome create_cluster(const Session& session, const Consent& consent,
                       const CreateOptions& options) {
    const Fd lock = lock_installation(session);
    const HostFacts host = collect_host_facts(options);
    HostFiles saved;
    if (!options.backup.empty()) {
        print_progress("Verifying " + options.backup);
        SavedSettings adapted = adapt_saved_settings(open_archive(options.backup).manifest.files);
        for (const std::string& notice : adapted.notices) print_progress(notice);
        saved = std::move(adapted.files);
        if (saved.empty())
            fail(options.backup + " contains no settings. Use a complete backup, or omit --backup",
                 ExitCode::bad_data);
        settings::validate_document(get_document(saved));
    }
    pb::NodeIntent node;
    const Nodelist nodes = list_nodes(host.corosync_conf);
    if (needs_new_corosync(host)) {
        node = describe_local_node(host, options, find_only_address);
        node.set_id(1);
    } else if (const auto listed = std::ranges::find_if(nodes, is_local_node);
               listed != nodes.end()) {
        node = *listed;
    } else {
        fail(
            "corosync.conf describes an existing cluster, but none of its nodes has an address of "
            "this host. Correct the nodelist, or delete the file to create a new cluster",
            ExitCode::bad_configuration);
    }
    const SetupPlan plan = plan_creation(host, node, saved, options);
    if (std::ranges::contains(plan.kinds, SetupStep::install))
        check_installation(plan.installation);
    std::string missing;
    Outcome outcome = plan.run(consent, [&](SetupStep step) {
        if (step == SetupStep::install)
            return install(plan.installation, saved.empty() ? "create" : "create --backup");
        if (step == SetupStep::start)
            return start_services(session, is_owned_by_assent(read_conf_text(kCorosyncConfPath)));
        if ((missing = bootstrap_if_last(session)).empty())
            wait_for_groups(session, true, session.list_groups(deadline_after(Seconds(5))));
        finish_installation();
    });
    if (plan.steps.empty())
        outcome.summary = "The cluster has already been created, so nothing was changed.";
    else if (!missing.empty())
        outcome.summary = fmt::format(
            "assent is set up on this node, and corosync is unchanged.\nFor "
            "each of the other nodes ({}), {}\nNew groups accept writes when the last node has "
            "joined.",
            missing, kJoinAdvice);
    else
        outcome.summary = fmt::format("The cluster is running.\nTo add a node, {}", kJoinAdvice);
    if (!saved.empty())
        outcome.summary += fmt::format(
            "\nThe cluster has the settings and keys of the backup, but no data yet. Revoke the "
            "keys that were revoked since then.\nTo schedule backups, run 'systemctl enable --now "
            "assent-backup.timer'.\nNext, run: assentctl restore {}",
            options.backup);
    else if (options.with_etcd && outcome.is_executed &&
             !uses_etcd(settings::get_values(read_local_settings(session).settings())))
        outcome.summary +=
            "\nThe cluster keeps its groups. Run 'assentctl group add etcd', and start "
            "assent-etcd on each node.";
    return outcome;
}

std::string find_issuer_address() {
    const Nodelist nodes = list_nodes(read_conf_text(kCorosyncConfPath));
    const auto local = std::ranges::find_if(nodes, is_local_node);
    if (local == nodes.end() || local->state() != pb::NodeIntent::ACTIVE)
        fail("this host is not a node of the cluster. Create the token on another node");
    return local->addresses(0);
}

std::pair<pb::IssuedToken, bool> issue_token(const Session& session, const net::TlsKey& key,
                                             Seconds lifetime) {
    constexpr int kMaxTokens = 64;
    const Fd lock = lock_installation(session);
    if (read_agent_state().phase() < pb::AgentState::STARTING)
        fail(
            "this node was not set up with assentctl. Run 'assentctl cluster create' on one node "
            "and 'assentctl cluster join' on the others, which keeps the data of an existing "
            "cluster",
            ExitCode::bad_configuration);
    if (!has_running_agent(find_issuer_address()))
        fail("assent-agent is not running. Run: systemctl enable --now assent-agent");
    bool has_changed = true;
    const pb::AgentState stored = update_agent_state([&](pb::AgentState& state) {
        const int64_t expires_ms = wall_now_ms() + int64_t(lifetime.count() * 1000);
        auto& tokens = *state.mutable_tokens();
        const auto known = std::ranges::find(tokens, key.identity, &pb::IssuedToken::identity);
        if (known != tokens.end() && known->expires_ms() > wall_now_ms()) {
            has_changed = expires_ms < known->expires_ms();
            if (has_changed) known->set_expires_ms(expires_ms);
            return;
        }
        if (known != tokens.end())
            tokens.erase(known);
        else if (tokens.size() >= kMaxTokens)
            tokens.erase(std::ranges::min_element(tokens, {}, &pb::IssuedToken::expires_ms));
        pb::IssuedToken& token = *tokens.Add();
        token.set_identity(key.identity);
        token.set_secret(key.secret);
        token.set_expires_ms(expires_ms);
    });
    return {*std::ranges::find(stored.tokens(), key.identity, &pb::IssuedToken::identity),
            has_changed};
}

SetupPlan plan_join(const JoinFacts& facts, const JoinOptions& options) {
    const auto& [host, cluster] = std::tie(facts.host, facts.cluster);
    SetupPlan plan;
    plan.node = facts.local;
    const bool is_listed = std::ranges::any_of(cluster.nodes, [&](const pb::NodeIntent& node) {
        return node.state() == pb::NodeIntent::ACTIVE &&
               node.addresses(0) == plan.node.addresses(0);
    });
    Section keys = parse_corosync_conf(host.corosync_conf),
            theirs = parse_corosync_conf(cluster.corosync_conf);
    const bool has_cluster_key =
        host.node_secret ==
        find_contents(facts.files, theirs.try_emplace("totem.keyfile", kAuthkeyPath).first->second);
    const bool is_in_cluster =
        is_listed && keys["totem.cluster_name"] == theirs["totem.cluster_name"] &&
        (has_cluster_key || section_of(keys, "nodelist") == section_of(theirs, "nodelist"));
    const bool is_resuming =
        host.state.command().starts_with("join") && host.state.phase() != pb::AgentState::FINISHED;
    if (is_listed && !matches_options(plan.node, options))
        plan.refuse(kAlreadyMember,
                    fmt::format("this host is already a member as {}, whose name and addresses "
                                "this command cannot change",
                                describe_node(plan.node)));
    if (!is_in_cluster || !has_installed(facts)) {
        const bool replaces_data = options.replaces_node || host.is_removed;
        const bool configures_corosync =
            !is_in_cluster || (is_owned_by_assent(host.corosync_conf) && replaces_data);
        if (configures_corosync) require_free_host(facts, has_cluster_key, plan);
        if (!is_listed) plan_new_node(facts, options, plan);
        if (configures_corosync) require_distinct_names(facts, plan);
        if (is_listed && !is_in_cluster && !options.replaces_node)
            plan.refuse(kAddressInUse, fmt::format("this host has the same address as {}. Use "
                                                   "--replace to take its place",
                                                   describe_node(plan.node)));
        for (const std::string& error : facts.probe_errors)
            plan.refuse(kUnreachable, error + ". Check the names, the firewalls and the services");
        Installation& installation = plan.installation =
            adopt_files(facts.files, plan.node, host, options);
        installation.configures_corosync = configures_corosync;
        installation.starts_empty = configures_corosync || replaces_data;
        installation.enables_backup_timer = facts.has_backup_timer;
        if (installation.starts_empty) {
            if (!is_listed) require_writable_settings(cluster, plan);
            const pb::NodeIntent* leaving = is_listed       ? &plan.node
                                            : plan.replaced ? &*plan.replaced
                                                            : nullptr;
            require_working_groups(cluster, leaving ? Nodelist{*leaving} : Nodelist(), !is_listed,
                                   plan);
            if (is_in_cluster && cluster.hosts.contains(plan.node.id())) {
                plan.consequences.emplace_back(
                    "This host is currently a running node, and will stop serving.");
                if (cluster.document.reservation().node() != plan.node.id())
                    require_no_reservation(cluster, plan);
            }
            if (!host.data.empty() && !(is_resuming && has_cluster_key))
                plan.consequences.push_back(fmt::format(
                    "This host receives the cluster's data. Its own data will no longer be "
                    "served, but will be renamed and kept: {}.",
                    fmt::join(host.data, ", ")));
        } else if (host.has_confirmed_settings) {
            std::erase_if(installation.files,
                          [](const HostFile& file) { return file.path == kSettingsCopyPath; });
        }
        if (configures_corosync) {
            pb::ClusterSettings document = cluster.document;
            if (!is_listed) settings::put_intent(document, plan.node);
            std::string conf = apply_intents(cluster.corosync_conf, document, plan.node.id());
            // The replaced node stays in the nodelist until this node gets its vote.
            if (plan.replaced &&
                can_mistake_entry(host.name, plan.node.name(), plan.replaced->name()))
                rename_node(conf, plan.replaced->id(), "replaced-" + plan.replaced->name());
            put_file(installation.files, kCorosyncConfPath, 0644, conf);
            put_document(installation.files, document);
            if (!is_listed && !plan.replaced) {
                pb::NodeIntent voter = plan.node;
                voter.set_state(pb::NodeIntent::ACTIVE);
                settings::put_intent(document, voter);
                require_fitting_device(cluster, document, plan);
            }
        } else {
            drop_corosync_files(installation);
        }
        plan.add(SetupStep::install, describe_installation(host, plan));
    }
    if (!is_listed)
        plan.add(SetupStep::announce,
                 fmt::format("Adding {} ({}) to the nodelist as node {}, without a vote",
                             plan.node.name(), plan.node.addresses(0), plan.node.id()));
    plan.add(SetupStep::start, "Starting the services");
    if (!is_listed) {
        plan.add(SetupStep::catch_up, "Waiting until this node has caught up");
        plan.add(SetupStep::promote, "Giving this node its vote");
    }
    plan.add(SetupStep::finish, "Waiting until this node votes in all groups");
    return plan;
}

Outcome join_cluster(const Session& session, const Consent& consent, const Token& token,
                     const JoinOptions& options) {
    if (token.is_given() && token.host.empty())
        fail(
            "this is not a join token. Create one with 'assentctl cluster token' on a node of the "
            "cluster",
            ExitCode::bad_data);
    if (!token.host.empty() && is_local_host(token.host))
        fail("this host has issued the token. Run the command on the new node", ExitCode::usage);
    const Fd lock = lock_installation(session);
    const bool is_member = has_joined(token.host, options);
    Outcome unchanged{{},
                      !consent.is_dry_run,
                      "Nothing was changed, because this host has already joined."};
    if (is_member && !options.replaces_node) return unchanged;
    if (!token.is_given())
        throw Refused(
            {{kNoToken,
              "this host needs a token to join. Run 'assentctl cluster token' on a node of the "
              "cluster"}});
    const net::TlsKey key = token.read_key("join");
    // A host replaces its data only once for each token.
    if (is_member && read_agent_state().command() == key.identity) {
        unchanged.summary += " To replace its data, use a new token.";
        return unchanged;
    }
    const pb::AgentState state = update_agent_state([](pb::AgentState& next) {
        if (next.host_secret().empty())
            next.set_host_secret(net::generate_secret(net::kProofBytes));
    });
    const Issuer issuer{{key, token.host},
                        state.host_secret(),
                        step_timeout(session) + Seconds(30)};
    const JoinFacts facts = collect_join_facts(issuer, options);
    const SetupPlan plan = plan_join(facts, options);
    if (std::ranges::contains(plan.kinds, SetupStep::install) &&
        std::ranges::all_of(plan.refusals, &Check::can_be_forced, &Refusal::check))
        check_installation(plan.installation);
    if (plan.refusals.empty() && !plan.installation.starts_empty && !facts.host.data.empty())
        for (const HostFile& file : plan.installation.files)
            if (const std::string own = read_conf_text(file.path);
                file.path != kSettingsCopyPath && !own.empty() && own != file.contents)
                print_progress(
                    fmt::format("The cluster's {0} replaces this host's version, unless you pass "
                                "--keep-file {0}.",
                                file.path));
    const auto change_state = [&](pb::NodeIntent::State to) {
        pb::IntentChange change;
        if (to == pb::NodeIntent::JOINING)
            change.set_authkey_digest(facts.cluster.document.authkey_digest());
        else
            change.set_expected(pb::NodeIntent::JOINING);
        (*change.add_intents() = plan.node).set_state(to);
        if (to == pb::NodeIntent::ACTIVE && plan.replaced)
            (*change.add_intents() = *plan.replaced).set_state(pb::NodeIntent::REMOVED);
        issuer.change(change);
    };
    std::vector<std::string> empty_groups;
    for (const status::Status& group : facts.cluster.groups)
        if (group.node && group.cluster_id.empty()) empty_groups.push_back(group.group);
    std::optional<std::jthread> renewer;
    std::string missing;
    const auto execute = [&](SetupStep step) {
        switch (step) {
            case SetupStep::install: return install(plan.installation, key.identity);
            case SetupStep::announce:
                renewer = renew_intents({plan.node}, std::bind_front(&Issuer::change, &issuer));
                return change_state(pb::NodeIntent::JOINING);
            case SetupStep::start:
                return start_services(session, is_owned_by_assent(facts.cluster.corosync_conf));
            case SetupStep::catch_up: return wait_for_groups(session, false, empty_groups);
            case SetupStep::promote: renewer.reset(); return change_state(pb::NodeIntent::ACTIVE);
            default:
                if ((missing = bootstrap_if_last(session)).empty() &&
                    !consent.overrides(kGroupUnavailable))
                    wait_for_groups(session, true, empty_groups);
                wait_for_arbiters(session, facts.cluster.groups.back());
                finish_installation();
        }
    };
    try {
        Outcome outcome = plan.run(consent, execute, [&] {
            return plan_join(collect_join_facts(issuer, options), options);
        });
        const bool lacks_arbiter = list_nodes(read_conf_text(kCorosyncConfPath)).size() == 2 &&
                                   facts.cluster.config().arbiters.empty();
        outcome.summary = "This node has joined the cluster.";
        if (!missing.empty())
            outcome.summary += " New groups accept writes when these nodes have joined: " + missing;
        else if (lacks_arbiter)
            outcome.summary +=
                "\nTwo nodes survive a failure only with an arbiter. Run 'assent-arbiterctl "
                "token' on a third host, and 'assentctl arbiter add HOST TOKEN' here.";
        return outcome;
    } catch (const Failure& failure) {
        if (!renewer) throw;
        renewer.reset();
        try {
            change_state(pb::NodeIntent::REMOVED);
        } catch (const Failure&) {
            // The other nodes remove this node when its intent expires.
        }
        fail(fmt::format("this host has not joined, and the cluster continues without it: {}",
                         failure.what()),
             to_exit_code(failure.exit_code()));
    }
}

}  // namespace assent::admin
