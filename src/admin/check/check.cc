#include "admin/check/check.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <set>
#include <thread>

#include "admin/check/cluster_tools.h"
#include "admin/host/inspection.h"
#include "admin/host/system.h"
#include "common/base/clock.h"
#include "common/base/files.h"
#include "common/settings/config.h"
#include "common/settings/document.h"
#include "corosync/addresses.h"
#include "corosync/forced_quorum.h"

namespace assent::check {
namespace {

using admin::Clock, admin::Seconds, admin::TimePoint;
using diagnosis::HostFacts, diagnosis::list_all_nodes, diagnosis::PacemakerPolicy;

// Sends all requests through one connection and without retries, so that they describe one node.
class DaemonQuery {
  public:
    DaemonQuery(const admin::Session& session, TimePoint deadline)
        : session_(session), deadline_(deadline),
          client_(reactor_, session.make_client_options("")) {
        if (!session.fake_daemon) client_.session.start(Clock::now(), deadline);
    }

    pb::Reply send(pb::Request request) {
        if (session_.fake_daemon) return session_.fake_daemon(request);
        std::optional<pb::Reply> reply;
        client_.requests.submit(
            std::move(request), deadline_,
            [&reply](pb::Reply&& received) { reply = std::move(received); },
            lib::ClientRequests::AllowRetry::no);
        client_.run(lib::kNever, [&reply] { return reply.has_value(); });
        return std::move(*reply);
    }

    void fetch_reports(diagnosis::Facts& facts) {
        facts.now_ms = uint64_t(wall_now_ms());
        facts.add_hosts(send(admin::make_participants_request()));
        if (facts.daemon_error) return;
        std::vector<std::string> groups =
            session_.fake_daemon ? std::vector{session_.group} : client_.requests.groups();
        groups.emplace_back(kSettingsGroup);
        pb::Request request = admin::make_status_request();
        for (const std::string& group : groups) {
            request.set_group(group);
            facts.add_status(group, send(request));
        }
    }

    // If assentd does not provide the settings, the node's copy remains in `facts`.
    void fetch_settings(HostFacts& facts) {
        pb::Request request;
        request.mutable_settings();
        if (pb::LocalSettings local;
            local.ParseFromString(send(request).result()) && local.has_secrets()) {
            facts.cluster_settings = settings::get_values(local.settings());
            const pb::NodeIntent* self = settings::find_intent(local.settings(), local.node());
            facts.is_leaving = self && self->state() != pb::NodeIntent::ACTIVE &&
                               self->state() != pb::NodeIntent::JOINING;
        }
        if (!facts.cluster_settings)
            facts.unchecked_sources["the cluster's settings"] = "only administrators can read them";
    }

    // A group that assentd cannot list is not open, which has its own finding.
    void fetch_switched_groups(HostFacts& facts) {
        for (const auto& [name, members] : facts.libcpg_groups) {
            // The groups with this prefix are those of assentd itself.
            if (name.empty() || name.starts_with("assent.")) continue;
            pb::Request request;
            request.mutable_cpg_members()->set_cpg_name(name);
            pb::MemberTable table;
            table.ParseFromString(send(request).result());
            for (const pb::GroupMember& member : table.members())
                facts.switched_groups[name].emplace_back(member.node(), member.pid());
        }
    }

  private:
    const admin::Session& session_;
    const TimePoint deadline_;
    lib::Reactor reactor_;
    lib::Client client_;
};

bool exists(const char* path) { return ::access(path, F_OK) == 0; }

void read_host_settings(const std::string& path, HostFacts& facts) try {
    facts.assent_conf_path = path;
    if (::access(path.c_str(), R_OK) == 0)
        facts.assent_conf = read_assent_conf(path);
    else if (errno != ENOENT)
        facts.unchecked_sources[path] = std::strerror(errno);
} catch (const Failure& failure) {
    facts.assent_conf_error = failure.what();
}

void read_corosync(TimePoint deadline, HostFacts& facts) {
    std::optional<CorosyncInfo> info = query_corosync_until(deadline);
    facts.is_corosync_unresponsive = !info;
    facts.corosync_missing = info && info->not_running;
    if (!info || info->not_running) return;
    if (!info->problem.empty()) {
        facts.unchecked_sources["corosync"] = info->problem;
        return;
    }
    facts.running_conf = std::move(info->keys);
    facts.votes = info->votes;
    facts.device_problem = info->device_problem;
    facts.running_nodes = std::move(info->nodes);
    facts.dead_links = info->dead_links;
    if (auto groups = query_cpg_groups_until(deadline))
        facts.libcpg_groups = std::move(*groups);
    else
        facts.unchecked_sources["the groups on libcpg"] = "corosync did not list them";
}

// Finds this host in the nodelist by its addresses or else by its name, unless assentd has reported
// its ID. An address that has not been resolved may belong to any host.
void identify_host(HostFacts& facts) {
    const auto is_remote = [&facts](const auto& link) {
        const auto found = facts.resolved_addresses.find(link.second);
        if (found == facts.resolved_addresses.end() || !found->second) return false;
        return admin::is_routable_ip(*found->second) && !admin::is_local_host(*found->second);
    };
    const auto may_be_local = [&](const Node& node) {
        return !std::ranges::all_of(node.configured, is_remote);
    };
    const std::vector<Node> nodes = list_all_nodes(facts.file_conf.value_or(Section()));
    const auto candidates = std::ranges::count_if(nodes, may_be_local);
    facts.node = facts.find_own_id();
    for (const Node& node : nodes)
        if (!facts.node &&
            (candidates == 1 ? may_be_local(node) : node.name == admin::read_host_name()))
            facts.node = node.id.value;
    // A running corosync keeps its addresses, and other findings report a changed file.
    const auto running = std::ranges::find(facts.running_nodes, NodeId(facts.node), &Node::id);
    const auto listed = std::ranges::find(nodes, NodeId(facts.node), &Node::id);
    const bool is_running = running != facts.running_nodes.end();
    if (listed == nodes.end() || !facts.node) {
        facts.is_unlisted = facts.corosync_missing && !nodes.empty() && !candidates;
        return;
    }
    for (const auto& link : listed->configured) {
        if (!is_remote(link)) continue;
        const bool is_in_use =
            !is_running || !running->addresses.contains(link.first) ||
            facts.resolved_addresses[link.second] == running->addresses.at(link.first);
        if (is_in_use) facts.missing_addresses.push_back(link.second);
    }
    facts.is_unlisted =
        !listed->configured.empty() && facts.missing_addresses.size() == listed->configured.size();
}

}  // namespace

diagnosis::Facts fetch_reports(const admin::Session& session, TimePoint deadline) {
    diagnosis::Facts facts;
    DaemonQuery(session, deadline).fetch_reports(facts);
    return facts;
}

void HostChecker::read_corosync_conf(TimePoint deadline, HostFacts& facts) try {
    const auto text = read_file(corosync_conf, 16u << 20);
    if (!text) {
        facts.unchecked_sources["corosync.conf"] = text.error();
        return;
    }
    if (!*text) throw Failure("the file does not exist");
    // The verdict also depends on this host's key file, addresses and name service.
    const bool has_new_key = key_watch_.take_change();
    if (corosync_conf == kCorosyncConfPath &&
        (has_new_key || **text != tested_conf_ || Clock::now() >= conf_test_expiry_)) {
        tested_conf_ = **text;
        conf_test_ = admin::test_corosync_conf(tested_conf_, deadline);
        conf_test_expiry_ = admin::deadline_after(Seconds(conf_test_ ? 60 : 0));
    }
    if (!conf_test_) facts.file_error = conf_test_.error();
    facts.file_conf = parse_corosync_conf(**text);
} catch (const Failure& failure) {
    if (facts.file_error.empty()) facts.file_error = failure.what();
}

void HostChecker::check_daemon_options(TimePoint deadline, HostFacts& facts) {
    const auto text = read_file("/etc/default/assentd", 1u << 20);
    if (!text || !*text) return;
    if (**text != tested_defaults_ || Clock::now() >= options_test_expiry_) {
        tested_defaults_ = **text;
        options_test_ = admin::test_daemon_options(tested_defaults_, deadline);
        options_test_expiry_ = admin::deadline_after(Seconds(600));
    }
    if (!options_test_) facts.daemon_options_error = options_test_.error();
}

// Only Pacemaker knows which of several sets, rules and names of an option applies. crm_mon reads
// the file instead of the live CIB, so that it also works while Pacemaker is stopped.
void HostChecker::query_pacemaker(TimePoint deadline, HostFacts& facts) {
    // A removed Pacemaker leaves its CIB behind.
    if (!exists(kCibPath) ||
        !(exists("/usr/sbin/pacemakerd") || exists("/usr/local/sbin/pacemakerd")))
        return;
    if (cib_watch_.take_change() || Clock::now() >= pacemaker_expiry_) {
        const char* const path = std::getenv("PATH");
        const Result<std::string> output =
            run_program({"env", fmt::format("PATH={}:/usr/sbin", path ? path : "/usr/bin"),
                         fmt::format("CIB_file={}", kCibPath), "crm_mon", "--output-as", "xml",
                         "--exclude=all", "--include=counts,options"},
                        deadline - Clock::now());
        const auto policy = output ? parse_pacemaker_policy(*output) : std::nullopt;
        pacemaker_ =
            policy ? Result<PacemakerPolicy>(*policy)
                   : Error{fmt::format(
                         "'CIB_file={} crm_mon --output-as xml' is missing, fails or is too slow",
                         kCibPath)};
        pacemaker_expiry_ = admin::deadline_after(Seconds(policy ? 300 : 10));
    }
    if (pacemaker_)
        facts.pacemaker = *pacemaker_;
    else
        facts.unchecked_sources["Pacemaker's options"] = pacemaker_.error();
}

void HostChecker::resolve_addresses(TimePoint deadline, HostFacts& facts) {
    if (!facts.file_conf) return;
    if (hosts_watch_.take_change() || Clock::now() >= resolved_expiry_) {
        resolved_.clear();
        resolved_expiry_ = admin::deadline_after(Seconds(60));
    }
    std::set<std::string> names;
    for (const Node& node : list_all_nodes(*facts.file_conf)) {
        for (const auto& [link, name] : node.configured) {
            if (const auto numeric = canonical_address(name)) resolved_[name] = numeric;
            if (!resolved_.contains(name)) names.insert(name);
        }
    }
    if (!names.empty()) {
        // A reload cannot change ip_version, so the running value applies.
        std::packaged_task<decltype(resolved_)()> lookup(
            [names, totem = section_of(facts.running_conf.value_or(*facts.file_conf), "totem")] {
                decltype(HostFacts::resolved_addresses) resolved;
                for (const std::string& name : names)
                    resolved[name] = resolve_like_corosync(name, totem);
                return resolved;
            });
        // A lookup that hangs is abandoned at exit, and is not repeated until it has ended.
        if (!lookup_.valid()) {
            lookup_ = lookup.get_future();
            std::thread(std::move(lookup)).detach();
        }
        if (lookup_.wait_until(deadline) == std::future_status::ready)
            resolved_.merge(lookup_.get());
        else
            facts.unchecked_sources["the host names in the nodelist"] =
                "the name service did not respond";
    }
    facts.resolved_addresses = resolved_;
}

HostFacts HostChecker::collect_facts(const admin::Session& session, TimePoint deadline) {
    // A source that hangs must leave time for the others.
    const auto half = [deadline] { return Clock::now() + (deadline - Clock::now()) / 2; };
    // The state of this host is irrelevant for the file of another cluster.
    const bool is_installed = corosync_conf == kCorosyncConfPath;
    HostFacts facts;
    read_corosync_conf(half(), facts);
    read_host_settings(assent_conf, facts);
    // The votes must not predate the override, because the agent ends it on their evidence.
    facts.is_quorum_forced = is_installed && is_quorum_forced();
    read_corosync(half(), facts);
    resolve_addresses(half(), facts);
    facts.cluster_settings.reset();
    if (is_installed) {
        check_daemon_options(half(), facts);
        query_pacemaker(half(), facts);
        facts.tools = detect_cluster_tools("/");
        facts.is_pacemaker_disabled =
            exists("/run/systemd/system") && !admin::is_unit_enabled("pacemaker.service");
        facts.backup_timer_time_ms = admin::find_backup_timer_time_ms();
        if (pb::SettingsFile copy;
            settings::read_sealed_file(admin::kSettingsCopyPath, copy) && copy.has_settings())
            facts.cluster_settings = settings::get_values(copy.settings());
    }
    // The second directory shows that systemd manages the host; see sd_booted(3).
    facts.expects_agents = exists(admin::kAgentStatePath) || exists("/run/systemd/system");
    DaemonQuery daemon(session, deadline);
    daemon.fetch_reports(facts);
    if (!facts.daemon_error) {
        daemon.fetch_settings(facts);
        daemon.fetch_switched_groups(facts);
    }
    if (is_installed)
        facts.inspection =
            admin::inspect_host(facts.cluster_settings.value_or(Section()), facts.dead_links);
    facts.is_unused = is_installed && facts.daemon_error && !exists(admin::kSettingsCopyPath) &&
                      !exists(admin::kAgentStatePath) &&
                      list_all_nodes(facts.file_conf.value_or(Section())).size() <= 1 &&
                      facts.daemon_error->code() == pb::NOT_REACHABLE;
    identify_host(facts);
    return facts;
}

}  // namespace assent::check
