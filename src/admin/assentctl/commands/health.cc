// Implements `status` and `check`, which show the same overview in different forms.
#include "admin/assentctl/commands/health.h"

#include <fmt/format.h>
#include <sys/ioctl.h>

#include <sstream>
#include <thread>

#include "admin/assentctl/output/output.h"
#include "admin/assentctl/output/status_text.h"
#include "admin/assentctl/table.h"
#include "admin/diagnosis/overview.h"
#include "common/settings/agent_report.h"
#include "common/settings/config.h"
#include "common/text/table.h"

namespace assent::ctl {
namespace {

using diagnosis::Finding, diagnosis::Overview;

// Root checks the host again, so that a correction is visible at once. Other users and remote
// clients rely on the agent's last check.
diagnosis::Facts observe_cluster(const admin::Session& session, check::HostChecker& checker) {
    const bool is_local = session.address == admin::kDefaultAddress && !session.fake_daemon;
    if (checker.corosync_conf != kCorosyncConfPath || (is_local && ::geteuid() == 0)) {
        diagnosis::HostFacts facts = checker.collect_facts(session, session.deadline());
        facts.check = diagnosis::check_host(facts);
        return facts;
    }
    diagnosis::Facts facts = check::fetch_reports(session, session.deadline());
    if (is_local)
        facts.check = settings::read_agent_report<pb::HostCheck>(settings::kCheckPath);
    else if (facts.daemon_error)
        require_done(*facts.daemon_error);
    return facts;
}

// Returns `text` as a paragraph. On a terminal, its lines are wrapped and continue with `indent`.
std::string format_paragraph(const std::string& text, const std::string& indent) {
    winsize size{};
    const bool has_width = ::ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) == 0 && size.ws_col >= 40;
    std::string lines, rest = escape_text(text);
    while (has_width && rest.size() > size.ws_col) {
        const size_t end = rest.rfind(' ', size.ws_col);
        if (end == rest.npos || end <= indent.size()) break;
        lines += rest.substr(0, end) + "\n";
        rest.replace(0, end + 1, indent);
    }
    return lines + rest + "\n";
}

std::string format_headline(const Overview& overview, bool use_color) {
    using diagnosis::State;
    const std::string title = escape_text(format_title(overview));
    const int color = overview.state == State::healthy   ? 32
                      : overview.state < State::degraded ? 31
                                                         : 33;
    return fmt::format("{}. {}\n",
                       use_color ? fmt::format("\x1b[1;{}m{}\x1b[0m", color, title) : title,
                       escape_text(overview.summary));
}

std::string format_findings(const diagnosis::Findings& findings) {
    constexpr const char* kLabels[] = {"", "Danger: ", "", "Advice: "};
    std::string text = findings.empty() ? "" : "\n";
    for (const Finding& finding : findings)
        text += format_paragraph(fmt::format("  {}{} {} [{}]", kLabels[size_t(finding.severity)],
                                             finding.cause, finding.remedy, finding.id),
                                 "    ");
    return text;
}

// The tables of the nodes and of the groups stand side by side.
std::string format_overview_tables(const Overview& overview) {
    std::vector<TableRow> rows{
        {"NODE", "STATE", "LINKS", "  ", "GROUP", "MASTER", "WRITES", "COPIES"}};
    rows.resize(1 + std::max(overview.hosts.size(), overview.groups.size()),
                TableRow(rows[0].size(), " "));
    if (rows.size() == 1) return "";
    for (size_t i = 1; const Overview::Host& host : overview.hosts)
        std::ranges::copy(TableRow{escape_text(host.label()), host.state,
                                   diagnosis::format_share(host.links_up, host.links)},
                          rows[i++].begin());
    for (size_t i = 1; const Overview::Group& group : overview.groups)
        std::ranges::copy(TableRow{escape_text(group.name),
                                   group.master.empty() ? "none" : group.master,
                                   group.can_write ? "yes" : "NO",
                                   diagnosis::format_share(group.copies, group.voters)},
                          rows[i++].begin() + 4);
    if (overview.groups.empty()) rows[0].resize(3);
    std::string text = "\n";
    std::istringstream table(format_table(rows));
    for (std::string line; std::getline(table, line);) text += line.substr(2) + "\n";
    return text;
}

std::string format_overview(const Overview& overview, bool use_color) {
    std::string text = format_headline(overview, use_color) + format_findings(overview.findings) +
                       format_overview_tables(overview) + (overview.events.empty() ? "" : "\n");
    for (const Overview::Event& event : overview.events)
        text += fmt::format("{}  {}\n", format_event_time(overview, event.time_ms),
                            escape_text(event.text));
    return text;
}

// assentd does not know that the applications of other nodes await an import.
status::Status apply_pending_import(status::Status status, const diagnosis::Facts& facts) {
    if (!status.can_write || !facts.is_blocked_by_import(status)) return status;
    status.can_write = false;
    status.reason = "the applications reject all writes until their data is imported";
    return status;
}

struct ShowStatus : Command {
    bool should_watch = false;
    check::HostChecker checker;

    void declare(Arguments& arguments) override {
        arguments.add_flag("-w,--watch", should_watch, "show each change until interrupted");
        add_conf_options(arguments, checker);
    }
    const char* advise(ExitCode code) const override {
        if (code == ExitCode::no_majority || code == ExitCode::no_master) return "";
        return code == ExitCode::timed_out ? "assentd may be hung. Run 'systemctl status assentd'"
                                           : nullptr;
    }
    Output run(Context& context) override {
        if (should_watch) return watch(context);
        return show(context);
    }

  private:
    Output show(Context& context) {
        if (context.session.has_group) return show_group(context);
        return show_cluster(context);
    }

    Output show_group(Context& context) {
        const pb::Reply reply = context.request_status();
        status::Status status = require_status(reply);
        Output output{"", require_document(reply), status_to_exit_code(status)};
        if (context.is_json()) return output;
        const diagnosis::Facts facts = observe_cluster(context.session, checker);
        status = apply_pending_import(std::move(status), facts);
        output.code = status_to_exit_code(status);
        output.text = format_status(status, context.should_use_color());
        diagnosis::Findings findings = make_overview(facts).findings;
        std::erase_if(findings, [&status](const Finding& finding) {
            return !finding.groups.empty() && !std::ranges::contains(finding.groups, status.group);
        });
        if (!findings.empty()) output.text += "\nfindings:" + format_findings(findings);
        return output;
    }

    Output show_cluster(Context& context) {
        const diagnosis::Facts facts = observe_cluster(context.session, checker);
        const Overview overview = make_overview(facts);
        Output output;
        std::optional<pb::Reply> error = facts.daemon_error;
        for (const auto& [group, reply] : facts.group_errors)
            if (group != kSettingsGroup && reply.code() != pb::NOT_PERMITTED) error = reply;
        bool has_status = false;
        for (const status::Status& status : facts.groups) {
            if (status.group == kSettingsGroup) continue;
            has_status = true;
            if (output.code == ExitCode::done)
                output.code = status_to_exit_code(apply_pending_import(status, facts));
        }
        if (error && !has_status && context.is_json()) output = make_error(*error);
        if (error) output.code = to_exit_code(error->code());
        output.text = format_overview(overview, context.should_use_color());
        output.json["health"] = Json::parse(to_json(overview));
        return output;
    }

    // A terminal is redrawn. Otherwise each new output follows the previous one.
    Output watch(Context& context) {
        const bool redraws = ::isatty(STDOUT_FILENO) && !context.is_json();
        for (std::string previous;; std::this_thread::sleep_for(admin::Seconds(1))) {
            context.session.start_time = Clock::now();
            Output output;
            try {
                output = show(context);
            } catch (const Failure& failure) {
                if (previous.empty()) throw;
                output = make_error(failure);
            }
            const Printout printout = render(std::move(output), context);
            const std::string text =
                context.is_json() ? printout.out : printout.out + printout.err + "\n";
            if (std::exchange(previous, text) == text) continue;
            if (!context.emit((redraws ? "\x1b[H\x1b[J" : "") + text)) return make_print_error();
        }
    }
};

struct RunCheck : Command {
    check::HostChecker checker;

    void declare(Arguments& arguments) override { add_conf_options(arguments, checker); }
    Output run(Context& context) override {
        const Overview overview = make_overview(observe_cluster(context.session, checker));
        Output output{format_headline(overview, context.should_use_color()),
                      Json::parse(to_json(overview)),
                      overview.state == diagnosis::State::healthy ? ExitCode::done
                                                                  : ExitCode::error};
        for (const Finding& finding : overview.findings) {
            output.text +=
                format_paragraph(fmt::format("{}: {}: {} {}", to_string(finding.severity),
                                             finding.id, finding.cause, finding.remedy),
                                 "  ");
            std::istringstream configuration(finding.configuration);
            for (std::string line; std::getline(configuration, line);)
                output.text += "    " + escape_text(line) + "\n";
        }
        return output;
    }
};

}  // namespace

void add_conf_options(Arguments& arguments, check::HostChecker& checker) {
    arguments.add_text("--conf FILE", checker.corosync_conf,
                       "the path of this host's corosync.conf");
    arguments.add_text("--assent-conf FILE", checker.assent_conf,
                       "the path of this host's assent.conf");
}

std::unique_ptr<Command> make_status() { return std::make_unique<ShowStatus>(); }
std::unique_ptr<Command> make_check() { return std::make_unique<RunCheck>(); }

}  // namespace assent::ctl
