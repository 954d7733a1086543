// Runs all rules, and implements those that concern a node instead of a group's quorum.
#include "admin/diagnosis/rules.h"

#include <fmt/format.h>

#include <algorithm>

#include "admin/diagnosis/number_format.h"
#include "common/settings/config.h"
#include "proto/settings.pb.h"

namespace assent::diagnosis {
namespace {

using enum Severity;

void add_host_checks(const Facts& facts, Findings& findings) {
    if (facts.check)
        for (const auto& finding : facts.check->findings())
            findings.push_back(decode_finding(finding));
    for (const pb::Host& host : facts.reports.hosts()) {
        if (host.is_drained())
            findings.push_back({"node-drained",
                                advice,
                                "$NODES is drained for maintenance",
                                "Finish the maintenance, or run 'assentctl node resume' there",
                                {host.node()}});
        if (host.needs_restart())
            findings.push_back(
                {"not-reloaded",
                 advice,
                 "assentd on $NODES has accepted settings that take effect only when it restarts",
                 "Run 'systemctl restart assentd' there, on one node at a time",
                 {host.node()}});
        if (host.node() == facts.find_own_id()) continue;
        for (const auto& encoded : host.check().findings()) {
            if (!encoded.is_local()) continue;
            Finding& finding = findings.emplace_back(decode_finding(encoded));
            finding.nodes = {host.node()};
            if (finding.severity == outage) finding.severity = warning;
        }
    }
}

void check_daemon(const Facts& facts, Findings& findings) {
    const status::Nodes self{facts.find_own_id()};
    const char* const read_log = "Find the reason with 'journalctl -u assentd'";
    for (const auto& [group, error] : facts.group_errors) {
        if (error.code() == pb::NOT_PERMITTED)
            findings.push_back({"not-checked",
                                advice,
                                "You may not see the status of $GROUPS",
                                "Ask for the permission 'status'; see assent.conf(5)",
                                {},
                                {group}});
        else if (!facts.groups.empty() && !facts.groups[0].ledger_damage.empty() &&
                 facts.groups[0].config_problem.empty())
            findings.push_back(
                quote_message({"ledger-damaged", group == kSettingsGroup ? danger : outage,
                               "A ledger on $NODES is damaged",
                               "See \"A ledger is damaged\" in the runbook", self},
                              facts.groups[0].ledger_damage));
        else
            findings.push_back(quote_message({"no-status",
                                              group == kSettingsGroup ? warning : outage,
                                              "$NODES cannot serve $GROUPS",
                                              read_log,
                                              self,
                                              {group}},
                                             error.reason()));
    }
    if (!facts.daemon_error) return;
    const pb::Reply& error = *facts.daemon_error;
    // A removed host and a host that has lost its addresses need other remedies.
    bool is_corosync_stopped = false;
    for (const Finding& finding : findings) {
        if (finding.severity != outage) continue;
        if (finding.id != "no-corosync") return;
        is_corosync_stopped = true;
    }
    if (error.code() == pb::TIMED_OUT || error.cause() == ASSENT_CAUSE_DAEMON_UNRESPONSIVE)
        findings.push_back({"no-assentd", outage,
                            "assentd on $NODES is running, but does not respond",
                            "Check the host's load, and run 'systemctl restart assentd'", self});
    else if (error.code() == pb::NOT_REACHABLE)
        findings.push_back({"no-assentd", outage, "assentd is not running on $NODES",
                            "Run 'systemctl start assentd', and read its log if that fails", self});
    else if (!is_corosync_stopped)
        findings.push_back(
            quote_message({"no-status", error.code() == pb::NOT_PERMITTED ? warning : outage,
                           "assentd on $NODES reports no status",
                           error.code() == pb::NOT_PERMITTED ? "Run the command as root" : read_log,
                           self},
                          error.reason()));
}

// Only an agent that manages its host makes an inspection, whereas every agent makes a check.
void check_agents(const Facts& facts, Findings& findings) {
    const auto has_inspection = [](const pb::Host& host) {
        pb::HostState state;
        return state.ParseFromString(host.state()) && state.has_inspection();
    };
    const auto& hosts = facts.reports.hosts();
    const bool is_managed = std::any_of(hosts.begin(), hosts.end(), has_inspection);
    for (const pb::Host& host : hosts) {
        const bool is_own = host.node() == facts.find_own_id();
        const bool has_check =
            host.has_check() || (is_own && facts.check && facts.check->agent_pid());
        if (!has_check && (host.needs_agent() ? facts.expects_agents || is_managed
                                              : is_managed && !has_inspection(host)))
            findings.push_back(
                {"agent-stopped",
                 warning,
                 "assent-agent is stopped or hung on $NODES, so problems there may go unnoticed",
                 "Run 'systemctl restart assent-agent' there",
                 {host.node()}});
        else if (is_own && !facts.check)
            findings.push_back({"not-checked",
                                advice,
                                "corosync and its configuration were not checked on $NODES",
                                "Run 'assentctl check' there",
                                {host.node()}});
    }
}

std::string describe_fault(const status::Application::Fault& fault) {
    if (!fault.index) return fault.message;
    if (fault.count <= 1) return fmt::format("{} (at index {})", fault.message, fault.index);
    return fmt::format("{} ({} times, last at index {})", fault.message, fault.count, fault.index);
}

Finding explain_fault(status::FaultKind kind) {
    using enum status::FaultKind;
    switch (kind) {
        case switch_failed:
            return {"switch-failed", advice, "The upgrade of $GROUPS was aborted",
                    "Correct the migration or the data, and run '$CTL machine upgrade'"};
        case method_failed:
            return {"method-failed", warning, "A method of $GROUPS may have left a partial change",
                    "Check the data with '$CTL machine log' and '$CTL machine dump', correct the "
                    "program, "
                    "and run '$CTL machine clear'"};
        case results_differ:
            return {
                "results-differ", warning, "The replicas of $GROUPS return different results",
                "Make the command deterministic in a new version, and run '$CTL machine clear'"};
        case state_invalid:
            return {"state-invalid", warning, "The state of $GROUPS has an invalid value",
                    "See the guide \"Repair a state machine\""};
        case state_discarded:
            return {"state-discarded", warning, "The replica of $GROUPS on $NODES needs a snapshot",
                    "If no other replica is healthy, remove the cause and restart the replica with "
                    "its directory"};
        case task_failed:
            return {"task-failed", warning, "The master's task of $GROUPS on $NODES has failed",
                    "Read the replica's log there, and remove the cause"};
        case unknown: break;
    }
    return {"application-fault", warning, "The application of $GROUPS reports a fault",
            "Read its log"};
}

// Applies the rules for the fields of a status that only its own node knows.
void check_replica(const status::Status& status, const Facts& facts, Findings& findings) {
    const auto add = [&](Finding finding) {
        finding.nodes = {status.node};
        if (finding.cause.contains("$GROUPS")) finding.groups = {status.group};
        findings.push_back(std::move(finding));
    };
    const auto has = [&](const char* id) { return has_finding(findings, id, status.node); };
    const status::Application& application = status.application;
    // Every group's status repeats these two fields.
    if (!status.ledger_damage.empty() && !has("ledger-damaged"))
        add(quote_message({"ledger-damaged", danger, "A ledger on $NODES is damaged",
                           "See \"A ledger is damaged\" in the runbook"},
                          status.ledger_damage));
    if (!status.config_problem.empty() && !status.foreign_node && !has("settings-rejected") &&
        !has("conf-broken") && !has("no-status"))
        add(quote_message({"settings-rejected", warning,
                           "The configuration of assentd on $NODES needs attention",
                           "Follow that advice, or read the log of assentd there"},
                          status.config_problem));
    if (status.is_disk_stalled)
        add({"disk-hung", warning, "The disk of $NODES is not completing its writes",
             "Check the kernel's log and the disk there"});
    if (!status.quarantined.empty())
        add({"data-quarantined", advice,
             "$NODES found damaged or conflicting data of $GROUPS, and quarantined it in " +
                 join_list(status.quarantined),
             "It may be the only copy of some writes, so see \"Data was quarantined\" in the "
             "runbook"});
    for (const status::Application::Fault& fault : application.faults) {
        Finding finding = explain_fault(fault.kind);
        // Most faults are replicated, and the statuses of the other nodes have older counts.
        const auto is_known = [&](const Finding& known) {
            return known.id == finding.id && known.groups == std::vector{status.group} &&
                   !status::has_node(known.nodes, status.node);
        };
        finding.cause += ": " + describe_fault(fault);
        if (fault.kind == status::FaultKind::state_discarded ||
            fault.kind == status::FaultKind::task_failed ||
            std::ranges::none_of(findings, is_known))
            add(finding);
    }
    if (application.awaits_import)
        add({"import-pending", facts.is_blocked_by_import(status) ? outage : warning,
             "The application of $GROUPS on $NODES rejects all writes, because it has older data "
             "that was not imported",
             fmt::format("Run 'assentctl group import {}' on the node whose data you want to keep",
                         status.group)});
    if (application.lacks_snapshots)
        add({"no-snapshots", advice,
             "The application of $GROUPS on $NODES does not support snapshots, so it cannot be "
             "backed up, or rebuilt once the ledgers have dropped old entries",
             "Implement the callbacks snapshot_save and snapshot_load; see "
             "assent_snapshot_saved(3)"});
    if (application.is_checkpoint_overdue)
        add({"checkpoint-overdue", warning,
             "The application of $GROUPS on $NODES has not written its checkpoint, so the ledger "
             "keeps growing",
             "Check the application's log and the free space on its disk"});
    // Entries that are retained only for other nodes are dropped before the quota is reached.
    const status::Status::Ledger& ledger = status.ledger;
    const bool can_drop_entries =
        ledger.bytes / 5 * 4 <= ledger.retain_bytes && application.state == status::Health::healthy;
    if (ledger.quota_bytes && ledger.bytes >= ledger.quota_bytes / 5 * 4 && !can_drop_entries)
        add({"ledger-quota", warning,
             fmt::format("The ledger of $GROUPS on $NODES has used over 80 % of its quota of {}",
                         format_size(ledger.quota_bytes)),
             "Run '$CTL debug ledger status' there to see why entries are kept"});
}

// Returns the Unix time since which a timer should have made the first backup of a group, or 0 if
// no node has a timer. The group may be new, so any successful backup restarts that time.
uint64_t find_backup_timer_start_ms(const Facts& facts) {
    uint64_t start_ms = facts.check ? facts.check->backup_timer_time_ms() : 0;
    for (const pb::Host& host : facts.reports.hosts())
        if (const uint64_t time_ms = host.check().backup_timer_time_ms();
            time_ms && host.node() != facts.find_own_id() && (!start_ms || time_ms < start_ms))
            start_ms = time_ms;
    for (const status::Status& group : facts.groups)
        if (start_ms) start_ms = std::max(start_ms, facts.find_last_backup(group).last_backup_ms);
    return start_ms;
}

// A node that has not reported since assentd started may have made the backups.
void check_backups(const status::Status& status, const Facts& facts, Findings& findings) {
    constexpr uint64_t kHourMs = 3'600'000, kDayMs = 24 * kHourMs;
    if (status.group == kSettingsGroup || status.cluster_id.empty()) return;
    for (const status::Participant& voter : status.voters)
        if (!facts.find_host(voter.node) && !facts.find_loss_time_ms(voter.node)) return;
    const uint64_t last_ms = facts.find_last_backup(status).last_backup_ms;
    const uint64_t age_ms = facts.now_ms - std::min(last_ms, facts.now_ms);
    const uint64_t timer_ms = find_backup_timer_start_ms(facts);
    const bool has_failed =
        timer_ms && (last_ms ? last_ms : timer_ms) + 26 * kHourMs <= facts.now_ms;
    if (!has_failed && age_ms < 7 * kDayMs) return;
    findings.push_back(
        {"no-backup",
         has_failed ? warning : advice,
         last_ms ? "No node has backed up $GROUPS for " + format_age(age_ms / 1000)
         : has_failed
             ? "No backup of $GROUPS has ever succeeded, although assent-backup.timer is enabled"
             : "No node has backed up $GROUPS",
         has_failed ? "Find the reason with 'journalctl -u assent-backup'"
                    : "Run 'assentctl backup /var/backups/assent', and enable assent-backup.timer",
         {},
         {status.group}});
}

}  // namespace

// The order matters, because later rules omit the findings that earlier ones explain.
Findings find_problems(const Facts& facts) {
    Findings findings;
    add_host_checks(facts, findings);
    check_daemon(facts, findings);
    check_agents(facts, findings);
    for (const status::Status& status : facts.groups) check_replica(status, facts, findings);
    for (const status::Status& status : facts.peer_groups) check_replica(status, facts, findings);
    for (const status::Status& status : facts.groups) {
        std::ranges::move(find_group_problems(status, facts, findings),
                          std::back_inserter(findings));
        check_backups(status, facts, findings);
    }
    return finish_findings(findings, facts.collect_names());
}

}  // namespace assent::diagnosis
