#include "programs/assentctl/commands/report.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <fmt/ranges.h>
#include <sys/mman.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <map>
#include <nlohmann/json.hpp>
#include <sstream>

#include "base/clock.h"
#include "base/fd.h"
#include "programs/assentctl/output/status_text.h"
#include "programs/assentctl/spawn.h"
#include "proto/host.pb.h"

namespace assent::ctl {
namespace {

namespace fs = std::filesystem;
using Command = std::vector<std::string>;

// Returns the contents of a file, or an error message if the file cannot be read.
std::string read_file_or_error(const fs::path& path) {
    const std::ifstream file(path);
    if (!file) return fmt::format("cannot read {}: {}\n", path.string(), std::strerror(errno));
    std::stringstream text;
    text << file.rdbuf();
    return text.str();
}

// Maps the name of each file in the report to its contents.
using ReportFiles = std::map<std::string, std::string>;

// Runs commands in parallel and collects their output. Each command has a time limit, because the
// service that it queries may hang.
class CommandCollector {
  public:
    explicit CommandCollector(double limit_s) : limit_s_(limit_s) {}

    void start(std::string file, Command command) {
        Fd out(::memfd_create("output", MFD_CLOEXEC));
        command.insert(command.begin(),
                       {"timeout", "--verbose", "--signal=KILL", fmt::format("{}", limit_s_)});
        const pid_t pid = out ? spawn(command, out.get(), out.get()) : 0;
        running_.push_back({std::move(file), std::move(out), pid});
    }
    // Waits for all commands, and stores the combined standard output and error of each in `files`.
    void finish(ReportFiles& files) {
        for (const RunningCommand& command : std::exchange(running_, {})) {
            wait_for_exit(command.pid);
            files[command.file] =
                command.pid ? read_file_or_error(fmt::format("/proc/self/fd/{}", command.out.get()))
                            : "cannot start the command\n";
        }
    }

  private:
    struct RunningCommand {
        std::string file;
        Fd out;
        pid_t pid;
    };
    const double limit_s_;
    std::vector<RunningCommand> running_;
};

// Writes `files` as a tar.gz archive to the file descriptor `archive`. The files are staged in a
// private temporary directory. Returns false on failure.
bool write_archive(const ReportFiles& files, int archive) {
    constexpr const char* kArchiveDirectory = "assent-report";
    std::error_code error;
    std::string staging = (fs::temp_directory_path(error) / "assent-report.XXXXXX").string();
    if (!::mkdtemp(staging.data())) return false;
    const fs::path directory = fs::path(staging) / kArchiveDirectory;
    bool ok = fs::create_directory(directory, error);
    for (const auto& [name, text] : files)
        ok = ok && std::ofstream(directory / name) << text << std::flush;
    ok = ok && wait_for_exit(spawn({"tar", "-czf", "-", "-C", staging, kArchiveDirectory}, archive,
                                   STDERR_FILENO)) == 0;
    fs::remove_all(staging, error);
    return ok;
}

std::string concatenate_files(const ReportFiles& files) {
    std::string combined;
    for (const auto& [name, text] : files) {
        if (!name.ends_with(".json")) combined += fmt::format("==== {}\n{}\n", name, text);
    }
    return combined;
}

// Makes `name` safe for use in a file name, because it may come from another node.
std::string sanitize_file_name(std::string name) {
    std::replace_if(
        name.begin(), name.end(), [](unsigned char c) { return !std::isalnum(c) && c != '-'; },
        '_');
    return name.substr(0, 64);
}

// The groups and nodes whose status is included in the report.
struct ReportCoverage {
    std::vector<std::string> groups;
    std::vector<uint32_t> nodes;
};

// Adds the status that each node last sent to this node, which can be several seconds old.
ReportCoverage add_statuses(CommandContext& context, ReportFiles& files) {
    pb::Request request;
    // A `members` request that names no group returns the host reports.
    request.mutable_members();
    const pb::Reply reply = context.send_request(std::move(request));
    pb::Hosts hosts;
    if (reply.code() != pb::DONE || !hosts.ParseFromString(reply.result())) return {};
    ReportCoverage coverage;
    for (const pb::Host& host : hosts.hosts()) {
        for (const pb::GroupReport& report : host.groups()) {
            const Json status = parse_reply_json(report.status());
            if (status.is_null()) continue;
            const std::string name =
                fmt::format("{}.status.node{}", sanitize_file_name(report.group()), host.node());
            files[name + ".json"] = report.status() + "\n";
            const int64_t age_s = (wall_now_ms() - int64_t(report.status_ms())) / 1000;
            files[name + ".txt"] =
                fmt::format("status from {} s ago (assuming synchronized clocks)\n", age_s) +
                format_status(status, false);
            if (&host == &hosts.hosts(0)) coverage.groups.push_back(report.group());
            if (coverage.nodes.empty() || coverage.nodes.back() != host.node())
                coverage.nodes.push_back(host.node());
        }
    }
    std::sort(coverage.nodes.begin(), coverage.nodes.end());
    return coverage;
}

// Starts the assentctl subcommands that describe this node.
void start_node_queries(const CommandLine& options, const std::vector<std::string>& groups,
                        CommandCollector& collector) {
    std::error_code ignored;
    Command assentctl{fs::read_symlink("/proc/self/exe", ignored).string(), "-t",
                      fmt::format("{}", options.timeout_s / 2), "-s", options.socket};
    if (!options.key_file.empty())
        assentctl.insert(assentctl.end(), {"--key-file", options.key_file});
    const auto start_query = [&](const std::string& name, const Command& arguments) {
        Command command = assentctl;
        command.insert(command.end(), arguments.begin(), arguments.end());
        collector.start(name + ".txt", std::move(command));
    };
    start_query("version", {"--version"});
    start_query("sessions", {"sessions"});
    for (const std::string& group : groups) {
        const std::string name = sanitize_file_name(group);
        start_query(name + ".status", {"-g", group, "status"});
        start_query(name + ".members", {"-g", group, "members"});
        start_query(name + ".ledger", {"-g", group, "ledger", "status"});
        start_query(name + ".check", {"-g", group, "check", "--conf", options.corosync_conf,
                                      "--assent-conf", options.assent_conf});
    }
}

// Starts the commands that describe corosync and this host.
void start_host_queries(CommandCollector& collector) {
    collector.start("corosync-cmap.txt", {"corosync-cmapctl"});
    collector.start("corosync-quorum.txt", {"corosync-quorumtool", "-s"});
    collector.start("corosync-links.txt", {"corosync-cfgtool", "-n"});
    collector.start(
        "host.txt",
        {"sh", "-c",
         "date; uname -a; uptime; free -m; df -h /var/lib/assent; ls -lR /var/lib/assent"});
    collector.start("journal.txt",
                    {"journalctl", "--no-pager", "-o", "short-iso-precise", "-n", "20000", "-t",
                     "assentd", "-t", "assent-arbiterd", "-t", "corosync"});
    // Also search the syslog files, because some hosts have no journal.
    collector.start("syslog.txt", {"sh", "-c",
                                   "grep -shE ' (assentd|assent-arbiterd|corosync)\\[' "
                                   "/var/log/syslog /var/log/messages | tail -n 20000"});
}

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

CommandOutput run_report(const CommandLine& options, CommandContext& context) {
    if (::isatty(STDERR_FILENO))
        fmt::print(stderr,
                   "assentctl: collecting information from assentd, corosync and the journal\n");
    ReportFiles files;
    CommandCollector collector(options.timeout_s);
    start_host_queries(collector);
    const ReportCoverage coverage = add_statuses(context, files);
    start_node_queries(options,
                       coverage.groups.empty() ? std::vector{options.group} : coverage.groups,
                       collector);
    collector.finish(files);
    files["corosync.conf"] = redact_secrets(read_file_or_error(options.corosync_conf));
    files["assent.conf"] = redact_secrets(read_file_or_error(options.assent_conf));
    files["last-settings.conf"] =
        redact_secrets(read_file_or_error("/var/lib/assent/last-settings.conf"));
    files["corosync-cmap.txt"] = redact_secrets(files["corosync-cmap.txt"]);
    if (options.file == "-") return {ExitCode::done, concatenate_files(files), ""};

    const Fd archive(::open(options.file.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600));
    if (!archive) {
        const ExitCode code = errno == EEXIST ? ExitCode::compare_failed : ExitCode::error;
        return format_failure(
            code, fmt::format("cannot create {}: {}", options.file, std::strerror(errno)), options);
    }
    if (!write_archive(files, archive.get())) {
        ::unlink(options.file.c_str());
        return format_failure(
            ExitCode::error,
            fmt::format("cannot create the report {}. Check that tar and gzip are installed, and "
                        "that $TMPDIR and the destination have free space",
                        options.file),
            options);
    }
    if (options.format == OutputFormat::json)
        return {ExitCode::done,
                dump_json(Json{{"schema", 1}, {"file", options.file}, {"nodes", coverage.nodes}}) +
                    "\n",
                ""};
    const std::string statuses =
        coverage.nodes.empty()
            ? "no status, because assentd did not respond"
            : fmt::format("the status of nodes {}", fmt::join(coverage.nodes, ", "));
    return {ExitCode::done,
            fmt::format("done: {} contains the logs and configuration of this host and {}. It "
                        "includes names and addresses, but no keys or application data\n",
                        options.file, statuses),
            ""};
}

}  // namespace assent::ctl
