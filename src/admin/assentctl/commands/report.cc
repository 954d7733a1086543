#include "admin/assentctl/commands/report.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <filesystem>
#include <sstream>

#include "admin/assentctl/commands/health.h"
#include "admin/assentctl/context.h"
#include "admin/assentctl/output/output.h"
#include "admin/assentctl/output/status_text.h"
#include "admin/assentctl/table.h"
#include "common/base/clock.h"
#include "common/base/files.h"
#include "common/tar/tar_file.h"
#include "common/text/report.h"
#include "proto/host.pb.h"

namespace assent::ctl {
namespace {

namespace fs = std::filesystem;
using Words = std::vector<std::string>;

// Returns the contents of a file, or an error message if the file cannot be read.
std::string read_file_or_error(const std::string& path) {
    const auto text = read_file(path, kMaxReportFileBytes);
    return text ? text->value_or(path + " does not exist\n") : text.error() + "\n";
}

// Creates the tar.gz file `path`, and removes it again if it cannot be completed.
void write_report(const ReportFiles& files, const std::string& path) {
    const Fd file(::open(path.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600));
    if (const int error = errno; !file)
        throw Failure(fmt::format("cannot create {}: {}", path, std::strerror(error)),
                      int(error == EEXIST ? ExitCode::compare_failed : ExitCode::error));
    try {
        TarWriter tar(file.get(), path, /*uses_gzip=*/true);
        for (const auto& [name, text] : files) tar.add("assent-report/" + name, text);
        tar.finish();
    } catch (const Failure&) {
        ::unlink(path.c_str());
        throw;
    }
}

// Makes `name` safe for use in a file name, because it may come from another node.
std::string sanitize_file_name(std::string name) {
    std::ranges::replace_if(
        name, [](unsigned char c) { return !std::isalnum(c) && c != '-'; }, '_');
    return name.substr(0, 64);
}

// The groups and nodes whose status is included in the report.
struct ReportCoverage {
    std::vector<std::string> groups;
    std::vector<uint32_t> nodes;
    status::Names names;
};

// Adds the status that each node last sent to this node, which can be a minute old.
ReportCoverage add_statuses(const admin::Session& session, ReportFiles& files) {
    const pb::Reply reply =
        session.call("", admin::make_participants_request(), session.deadline());
    pb::Hosts hosts;
    if (reply.code() != pb::DONE || !hosts.ParseFromString(reply.result())) return {};
    ReportCoverage coverage;
    for (const pb::Host& host : hosts.hosts()) {
        for (const pb::GroupReport& report : host.groups()) {
            const auto status = status::parse_status(report.status());
            if (!status) continue;
            if (coverage.nodes.empty()) coverage.names = status->names;
            const std::string name =
                fmt::format("{}.status.node{}", sanitize_file_name(report.group()), host.node());
            files[name + ".json"] = report.status() + "\n";
            const int64_t age_s = (wall_now_ms() - int64_t(report.status_ms())) / 1000;
            files[name + ".txt"] =
                fmt::format("status from {} s ago (assuming synchronized clocks)\n", age_s) +
                format_status(*status, false);
            if (&host == &hosts.hosts(0)) coverage.groups.push_back(report.group());
            if (coverage.nodes.empty() || coverage.nodes.back() != host.node())
                coverage.nodes.push_back(host.node());
        }
    }
    std::sort(coverage.nodes.begin(), coverage.nodes.end());
    return coverage;
}

// Starts the assentctl subcommands that describe this node.
void start_node_queries(const admin::Session& session, const check::HostChecker& conf,
                        const std::vector<std::string>& groups, CommandCollector& collector) {
    std::error_code ignored;
    Words assentctl{fs::read_symlink("/proc/self/exe", ignored).string(), "-t",
                    fmt::format("{}", session.timeout_s / 2), "-s", session.address};
    if (!session.key_file.empty())
        assentctl.insert(assentctl.end(), {"--key-file", session.key_file});
    const auto start_query = [&](const std::string& name, const Words& arguments) {
        Words command = assentctl;
        command.insert(command.end(), arguments.begin(), arguments.end());
        collector.start(name + ".txt", command);
    };
    start_query("version", {"--version"});
    for (const char* command : {"status", "check"})
        start_query(command,
                    {command, "--conf", conf.corosync_conf, "--assent-conf", conf.assent_conf});
    start_query("sessions", {"debug", "sessions"});
    start_query("settings", {"config", "get"});
    for (const std::string& group : groups) {
        const std::string name = sanitize_file_name(group);
        start_query(name + ".status", {"-g", group, "status"});
        start_query(name + ".ledger", {"-g", group, "debug", "ledger", "status"});
    }
}

// Starts the commands that describe corosync and this host.
void start_host_queries(CommandCollector& collector) {
    collector.start("corosync-cmap.txt", {"corosync-cmapctl"});
    collector.start("corosync-quorum.txt", {"corosync-quorumtool", "-s"});
    collector.start("corosync-links.txt", {"corosync-cfgtool", "-n"});
    collector.start_host_queries("/var/lib/assent");
}

// Works even if assentd or corosync is not running, in which case the affected files contain the
// error messages.
struct Report : Command {
    std::string path;
    check::HostChecker conf;

    void declare(Arguments& arguments) override {
        arguments.add_text("FILE", path,
                           "the .tar.gz file to create, or \"-\" to print the report as text");
        add_conf_options(arguments, conf);
    }

    Output run(Context& context) override {
        const admin::Session& session = context.session;
        if (::isatty(STDERR_FILENO))
            fmt::print(
                stderr,
                "assentctl: collecting information from assentd, corosync and the journal\n");
        ReportFiles files;
        CommandCollector collector(session.timeout_s);
        start_host_queries(collector);
        const ReportCoverage coverage = add_statuses(session, files);
        start_node_queries(session, conf,
                           coverage.groups.empty() ? std::vector{session.group} : coverage.groups,
                           collector);
        collector.finish(files);
        files["corosync.conf"] = redact_secrets(read_file_or_error(conf.corosync_conf));
        files["assent.conf"] = redact_secrets(read_file_or_error(conf.assent_conf));
        files["corosync-cmap.txt"] = redact_secrets(files["corosync-cmap.txt"]);
        if (path == "-") return {concatenate_files(files)};
        write_report(files, path);
        const std::string statuses =
            coverage.nodes.empty()
                ? "no status, because assentd did not respond"
                : fmt::format("the status of nodes {}", coverage.names.join(coverage.nodes));
        return {fmt::format("done: {} contains the logs and configuration of this host and {}. It "
                            "includes names, addresses and Pacemaker's log, but none of assent's "
                            "keys or application data\n",
                            path, statuses),
                {{"file", path}, {"nodes", coverage.nodes}}};
    }
};

}  // namespace

std::string redact_secrets(const std::string& text) {
    std::istringstream lines(text);
    std::string out;
    for (std::string line; std::getline(lines, line);) {
        const size_t begin = std::min(line.find_first_not_of(" \t"), line.size());
        if (line[begin] == '#') continue;
        const size_t end = std::min(line.find_first_of(": \t", begin), line.size());
        const std::string_view name = std::string_view(line).substr(begin, end - begin);
        const bool is_secret = name == "key" || name.ends_with(".key") ||
                               name.find("pass") != name.npos || name.find("secret") != name.npos;
        out += (is_secret ? line.substr(0, end) + ": (redacted)" : line) + "\n";
    }
    return out;
}

std::unique_ptr<Command> make_report() { return std::make_unique<Report>(); }

}  // namespace assent::ctl
