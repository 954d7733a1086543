// Collects the facts for `assentctl check` and formats its findings.
#include "admin/assentctl/check/check.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <future>
#include <nlohmann/json.hpp>
#include <set>
#include <sstream>
#include <thread>

#include "admin/plans/facts.h"
#include "admin/plans/inspection.h"
#include "admin/plans/system.h"
#include "common/base/clock.h"
#include "common/base/failure.h"
#include "common/base/files.h"
#include "corosync/addresses.h"
#include "client/libassent/addresses.h"
#include "common/settings/syntax.h"
#include "common/settings/keys.h"
#include "admin/assentctl/check/split_findings.h"
#include "common/settings/document.h"
#include "admin/assentctl/table.h"

namespace assent::ctl {
namespace {

// Returns the contents of a file, and records whether it was checked.
std::optional<std::string> read_source(const std::string& path, bool may_be_missing, Facts& facts) {
    const auto text = read_file(path, 256u << 20);
    if (text && *text) facts.checked_sources.push_back(path);
    if (!text || (!*text && !may_be_missing))
        facts.unchecked_sources.push_back(text ? path + ": " + std::strerror(ENOENT)
                                               : text.error());
    return text ? *text : std::nullopt;
}

void read_corosync_conf(const std::string& path, Facts& facts) try {
    if (const auto text = read_source(path, /*may_be_missing=*/false, facts)) {
        facts.is_conf_owned = admin::is_owned_by_assent(*text);
        facts.file_conf = parse_corosync_conf(*text);
    }
} catch (const Failure& failure) {
    facts.file_error = failure.what();
}

void read_pacemaker_policy(Facts& facts) {
    if (const auto cib = read_source("/var/lib/pacemaker/cib/cib.xml", true, facts))
        facts.pacemaker = parse_pacemaker_policy(*cib);
}

void read_host_settings(const std::string& path, Facts& facts) {
    facts.assent_conf_path = path;
    if (::access(path.c_str(), R_OK) != 0) {
        if (errno != ENOENT)
            facts.unchecked_sources.push_back(fmt::format("{}: {}", path, std::strerror(errno)));
        return;
    }
    facts.checked_sources.push_back(path);
    try {
        facts.assent_conf = read_assent_conf(path);
    } catch (const Failure& failure) {
        facts.assent_conf_error = failure.what();
    }
}

void read_corosync(TimePoint deadline, Facts& facts) {
    std::optional<CorosyncInfo> response = query_corosync_until(deadline);
    if (!response) {
        facts.unchecked_sources.push_back("corosync: it did not respond in time and may be hung");
        facts.is_corosync_unresponsive = true;
        return;
    }
    CorosyncInfo& snapshot = *response;
    facts.corosync_missing = snapshot.not_running;
    if (!snapshot.problem.empty()) {
        if (!snapshot.not_running)
            facts.unchecked_sources.push_back("corosync: " + snapshot.problem);
        return;
    }
    facts.checked_sources.push_back("the running configuration of corosync");
    facts.running_conf = std::move(snapshot.keys);
    facts.votes = snapshot.votes;
    facts.running_nodes = std::move(snapshot.nodes);
    facts.dead_links = snapshot.dead_links;
    if (auto groups = query_cpg_groups_until(deadline))
        facts.libcpg_groups = std::move(*groups);
    else
        facts.unchecked_sources.push_back("the groups on libcpg: corosync did not list them");
}

void resolve_addresses(TimePoint deadline, Facts& facts) {
    if (!facts.file_conf) return;
    std::set<std::string> names;
    for (const auto& [key, value] : section_of(*facts.file_conf, "nodelist")) {
        if (key.find(".ring") != std::string::npos && key.ends_with("_addr")) names.insert(value);
    }
    std::erase_if(names, [&facts](const std::string& name) {
        const auto numeric = canonical_address(name);
        if (numeric) facts.resolved_addresses[name] = numeric;
        return numeric.has_value();
    });
    if (names.empty()) return;
    // A reload cannot change ip_version, so the running value applies.
    Section totem =
        section_of(facts.running_conf ? *facts.running_conf : *facts.file_conf, "totem");
    std::promise<decltype(facts.resolved_addresses)> promise;
    auto future = promise.get_future();
    // If the name service hangs, the thread is abandoned. That is harmless, because the program
    // exits soon.
    std::thread([promise = std::move(promise), names = std::move(names),
                 totem = std::move(totem)]() mutable {
        decltype(Facts::resolved_addresses) resolved;
        for (const std::string& name : names) resolved[name] = resolve_like_corosync(name, totem);
        promise.set_value(std::move(resolved));
    }).detach();
    // Wait for only half of the remaining time, so that the rest is available for querying assentd.
    if (future.wait_for((deadline - TimePoint::clock::now()) / 2) == std::future_status::ready) {
        facts.resolved_addresses.merge(future.get());
    } else {
        facts.unchecked_sources.push_back(
            "the host names in the nodelist: the name service did not respond");
    }
}

// Returns whether the nodelist has only addresses of other hosts.
bool lacks_local_address(const Facts& facts) {
    const auto is_remote = [](const auto& item) {
        const std::optional<std::string>& ip = item.second;
        return ip && !ip->starts_with("127.") && *ip != "::1" && !admin::is_local_host(*ip);
    };
    return !facts.resolved_addresses.empty() &&
           std::ranges::all_of(facts.resolved_addresses, is_remote);
}

// If the request for `subject` failed, records the reason in `facts`. Returns true if it is worth
// sending further requests to assentd.
bool record_reply_error(const pb::Reply& reply, const char* subject, Facts& facts) {
    const bool is_unreachable = reply.code() == pb::NOT_REACHABLE || reply.code() == pb::TIMED_OUT;
    if (is_unreachable) {
        facts.assentd_error = reply.reason();
    } else if (reply.code() != pb::DONE && !facts.corosync_missing) {
        facts.unchecked_sources.push_back(fmt::format("{}: {}", subject, reply.reason()));
    }
    return !is_unreachable && reply.code() != pb::NOT_PERMITTED;
}

// A group without a status is a finding, because exit code 0 requires evidence.
void record_missing_status(const pb::Reply& reply, Facts& facts) {
    if (reply.code() != pb::NOT_PERMITTED && !facts.corosync_missing)
        facts.status_errors.push_back(reply.reason());
}

void record_status(const pb::Reply& reply, const std::string& group, Facts& facts) {
    if (std::optional<status::Status> status = status::parse_status(reply.json())) {
        facts.groups.push_back(std::move(*status));
        facts.checked_sources.push_back("the status of group " + group);
    } else {
        facts.status_errors.push_back("cannot parse the status of group " + group);
    }
}

// A closed group uses up the timeout, although assentd responds and can say what is wrong.
pb::Reply request_group_status(admin::Session& session, const std::string& group) {
    pb::Request request;
    request.mutable_status();
    pb::Reply reply = session.call(group, request, session.deadline());
    if (reply.cause() == ASSENT_CAUSE_GROUP_NOT_OPEN) session.start_time = Clock::now();
    return reply;
}

void fetch_daemon_status(admin::Session& session, Facts& facts) {
    pb::Request hosts_request;
    // A `members` request that names no group returns the host reports.
    hosts_request.mutable_members();
    pb::Reply reply = request_group_status(session, session.group);
    // If the cluster lacks the default group, any other group can take its place.
    if (!reply.available_groups().empty() && !session.has_group) {
        session.group = reply.available_groups(0);
        reply = request_group_status(session, session.group);
    }
    if (!record_reply_error(reply, "the status of assentd", facts)) return;
    if (reply.code() == pb::DONE) {
        record_status(reply, session.group, facts);
    } else {
        record_missing_status(reply, facts);
    }
    reply = session.call("", hosts_request, session.deadline());
    pb::Hosts reported;
    if (!record_reply_error(reply, "the versions and configuration files of other nodes", facts) ||
        !reported.ParseFromString(reply.result()))
        return;
    facts.hosts.assign(reported.hosts().begin(), reported.hosts().end());
    std::string nodes;
    for (const pb::Host& host : facts.hosts)
        nodes += fmt::format("{}{}", nodes.empty() ? "" : ", ", host.node());
    if (!nodes.empty())
        facts.checked_sources.push_back(
            fmt::format("versions and corosync.conf of nodes {}", nodes));
}

// If assentd does not respond, the node's copy remains in `facts`.
void fetch_settings(const admin::Session& session, Facts& facts) {
    try {
        if (facts.assentd_error.empty())
            facts.cluster_settings = settings::get_values(read_local_settings(session).settings());
    } catch (const Failure& failure) {
        facts.cluster_settings.reset();
        facts.unchecked_sources.push_back(
            fmt::format("the cluster's settings: {}", failure.what()));
    }
    if (facts.inspection)
        facts.inspection =
            admin::inspect_host(facts.cluster_settings.value_or(Section()), facts.dead_links);
}

// Records the status of every group other than the selected one. Groups that this user is not
// permitted to see are skipped.
void fetch_other_groups(admin::Session& session, Facts& facts) {
    if (facts.hosts.empty()) return;
    for (const pb::GroupReport& report : facts.hosts.front().groups()) {
        if (report.group() == session.group) continue;
        if (report.group().empty()) {
            facts.unchecked_sources.emplace_back(
                "a group for which you do not have the 'status' permission");
            continue;
        }
        const pb::Reply reply = request_group_status(session, report.group());
        if (reply.code() != pb::DONE) {
            facts.unchecked_sources.push_back(
                fmt::format("the status of group {}: {}", report.group(), reply.reason()));
            record_missing_status(reply, facts);
            continue;
        }
        record_status(reply, report.group(), facts);
    }
}

void fetch_switched_groups(admin::Session& session, Facts& facts) {
    if (facts.groups.empty()) return;
    for (const auto& [name, members] : facts.libcpg_groups) {
        // The groups with this prefix are those of assentd itself.
        if (name.empty() || name.starts_with("assent.")) continue;
        pb::Request request;
        request.mutable_cpg_members()->set_cpg_name(name);
        const pb::Reply reply = session.call("", request, session.deadline());
        pb::MemberTable table;
        if (reply.code() != pb::DONE || !table.ParseFromString(reply.result()))
            facts.unchecked_sources.push_back(
                fmt::format("the members of CPG group {}: {}", name, reply.reason()));
        for (const pb::GroupMember& member : table.members())
            facts.switched_groups[name].emplace_back(member.node(), member.pid());
    }
}

std::string join_sources(const std::vector<std::string>& sources) {
    std::string text;
    for (const std::string& source : sources)
        text += (text.empty() ? "" : "; ") + escape_text(source);
    return text;
}

std::string terminate_sentence(const std::string& text) {
    const std::string line = escape_text(text);
    return line.ends_with('?') || line.ends_with('.') ? line : line + ".";
}

std::string format_findings_text(const std::vector<Finding>& findings, const Facts& facts) {
    std::string text;
    for (const Finding& finding : findings) {
        // Every cluster has the group of the settings in addition to those of its users.
        const bool names_group =
            finding.group == kSettingsGroup || (facts.groups.size() > 2 && !finding.group.empty());
        text += fmt::format("{}: {}: {}{}: {} To fix it: {}\n", severity_name(finding.severity),
                            finding.id, names_group ? "group " + finding.group + ": " : "",
                            finding.consequence, terminate_sentence(finding.cause), finding.remedy);
        std::istringstream configuration(finding.configuration);
        for (std::string line; std::getline(configuration, line);) text += "    " + line + "\n";
    }
    if (findings.empty())
        text +=
            fmt::format("no problems found{}\n",
                        facts.unchecked_sources.empty() ? "" : ", but the check was incomplete");
    if (!facts.checked_sources.empty())
        text += "checked: " + join_sources(facts.checked_sources) + "\n";
    if (!facts.unchecked_sources.empty())
        text += "not checked: " + join_sources(facts.unchecked_sources) + "\n";
    return text;
}

Json format_findings_json(const std::vector<Finding>& findings, bool has_serious_finding,
                          const Facts& facts) {
    Json json{{"has_serious_findings", has_serious_finding}, {"findings", Json::array()}};
    for (const Finding& finding : findings) {
        json["findings"].push_back({{"id", finding.id},
                                    {"severity", severity_name(finding.severity)},
                                    {"consequence", finding.consequence},
                                    {"cause", finding.cause},
                                    {"remedy", finding.remedy}});
        if (!finding.group.empty()) json["findings"].back()["group"] = finding.group;
        if (!finding.configuration.empty())
            json["findings"].back()["configuration"] = finding.configuration;
    }
    json["checked"] = facts.checked_sources;
    json["unchecked"] = facts.unchecked_sources;
    return json;
}

struct RunCheck : Command {
    ConfOptions conf;

    void declare(Arguments& arguments) override { conf.declare(arguments); }
    Output run(Context& context) override {
        const admin::Session& session = context.session;
        if (!is_path(session.address))
            return run_check(session, make_remote_host_facts(session.address));
        // Allow corosync only half of the time limit, so that assentd can still be queried.
        const TimePoint half = session.start_time + (session.deadline() - session.start_time) / 2;
        return run_check(session, collect_host_facts(conf.corosync, conf.assent, half));
    }
};

}  // namespace

Facts collect_host_facts(const std::string& corosync_conf, const std::string& assent_conf,
                         TimePoint deadline) {
    Facts facts;
    read_corosync_conf(corosync_conf, facts);
    // The local Pacemaker configuration is irrelevant if --conf selects another cluster's file.
    if (corosync_conf == kCorosyncConfPath) read_pacemaker_policy(facts);
    read_host_settings(assent_conf, facts);
    read_corosync(deadline, facts);
    resolve_addresses(deadline, facts);
    facts.is_unlisted = facts.corosync_missing && lacks_local_address(facts);
    facts.tools = detect_cluster_tools("/");
    if (corosync_conf != kCorosyncConfPath) return facts;
    facts.has_agent_state = ::access(admin::kAgentStatePath, F_OK) == 0;
    facts.inspection.emplace();
    if (pb::SettingsFile copy;
        settings::read_sealed_file(admin::kSettingsCopyPath, copy) && copy.has_settings())
        facts.cluster_settings = settings::get_values(copy.settings());
    else
        facts.cluster_settings.reset();
    return facts;
}

Facts make_remote_host_facts(const std::string& host) {
    Facts facts;
    facts.unchecked_sources.push_back(
        fmt::format("corosync and its configuration on {}: run 'assentctl check' on that host",
                    host));
    return facts;
}

Output run_check(admin::Session session, Facts facts) {
    fetch_daemon_status(session, facts);
    fetch_other_groups(session, facts);
    std::stable_partition(facts.groups.begin(), facts.groups.end(),
                          [](const auto& group) { return group.group != kSettingsGroup; });
    fetch_settings(session, facts);
    fetch_switched_groups(session, facts);
    facts.now_ms = wall_now_ms();
    const std::vector<Finding> findings = find_problems(facts);
    const bool has_serious_finding =
        !findings.empty() && findings.front().severity != Severity::advice;
    return {format_findings_text(findings, facts),
            format_findings_json(findings, has_serious_finding, facts),
            has_serious_finding ? ExitCode::error : ExitCode::done};
}

std::unique_ptr<Command> make_check() { return std::make_unique<RunCheck>(); }

}  // namespace assent::ctl
