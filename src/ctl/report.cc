#include "ctl/report.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <spawn.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <nlohmann/json.hpp>
#include <sstream>

#include "base/fd.h"
#include "ctl/status_text.h"
#include "proto/host.pb.h"

namespace assent::ctl {
namespace {

namespace fs = std::filesystem;
using Command = std::vector<std::string>;

// To its end. The exit code; -1: it could not be started, or a signal ended it.
int run_command(Command command, int out, int err) {
    std::vector<char*> argv;
    for (std::string& word : command) argv.push_back(word.data());
    argv.push_back(nullptr);
    posix_spawn_file_actions_t actions;
    ::posix_spawn_file_actions_init(&actions);
    ::posix_spawn_file_actions_addopen(&actions, STDIN_FILENO, "/dev/null", O_RDONLY, 0);
    ::posix_spawn_file_actions_adddup2(&actions, out, STDOUT_FILENO);
    ::posix_spawn_file_actions_adddup2(&actions, err, STDERR_FILENO);
    pid_t pid = 0;
    const int error = ::posix_spawnp(&pid, argv[0], &actions, nullptr, argv.data(), environ);
    ::posix_spawn_file_actions_destroy(&actions);
    int status = 0;
    if (error || ::waitpid(pid, &status, 0) != pid) return -1;
    return WIFEXITED(status) ? WEXITSTATUS(status) : -1;
}

std::string text_of_file(const fs::path& path) {
    const std::ifstream file(path);
    if (!file) return fmt::format("cannot read {}: {}\n", path.string(), std::strerror(errno));
    std::stringstream text;
    text << file.rdbuf();
    return text.str();
}

// The files of a report, in a folder that only its owner may read, and that goes with this.
class ReportFolder {
  public:
    ReportFolder() {
        std::error_code none;
        std::string path = (fs::temp_directory_path(none) / "assent-report.XXXXXX").string();
        if (!::mkdtemp(path.data())) return;
        top_ = path;
        whole_ = fs::create_directory(top_ / kName, none);
    }
    ~ReportFolder() {
        std::error_code left;
        if (!top_.empty()) fs::remove_all(top_, left);
    }
    ReportFolder(const ReportFolder&) = delete;
    ReportFolder& operator=(const ReportFolder&) = delete;

    bool whole() const { return whole_; }
    void write(const std::string& name, const std::string& text) {
        whole_ = whole_ && std::ofstream(top_ / kName / name) << text << std::flush;
    }
    // What it prints, errors too. Whatever is asked may hang.
    std::string output_of(Command command) {
        const fs::path path = top_ / "output";
        const Fd out(whole_ ? ::open(path.c_str(), O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600) : -1);
        if (!out) return {};
        command.insert(command.begin(), {"timeout", "--kill-after=1", "10"});
        const bool late = run_command(std::move(command), out.get(), out.get()) == 124;
        return text_of_file(path) + (late ? "(no end in time)\n" : "");
    }
    bool pack(int archive) const {
        return run_command({"tar", "-czf", "-", "-C", top_.string(), kName}, archive, STDERR_FILENO) == 0;
    }

  private:
    static constexpr const char* kName = "assent-report";
    fs::path top_;
    bool whole_ = false;
};

// A name from another node becomes part of a file's.
std::string file_name(std::string name) {
    std::replace_if(
        name.begin(), name.end(), [](unsigned char c) { return !std::isalnum(c) && c != '-'; }, '_');
    return name.substr(0, 64);
}

struct Covered {
    std::vector<std::string> groups;
    std::vector<uint32_t> nodes;
};

// As each has last told this one, some seconds ago.
Covered add_statuses(Context& context, ReportFolder& folder) {
    pb::Request request;
    request.mutable_members();  // of no group: the hosts
    const pb::Reply reply = context.ask(std::move(request));
    pb::Hosts hosts;
    if (reply.code() != pb::DONE || !hosts.ParseFromString(reply.result())) return {};
    Covered covered;
    for (const pb::Host& host : hosts.hosts()) {
        for (const pb::GroupReport& report : host.groups()) {
            const Json status = parse_answer(report.status());
            if (status.is_null()) continue;
            const std::string name = fmt::format("{}.status.node{}", file_name(report.group()), host.node());
            folder.write(name + ".json", report.status() + "\n");
            folder.write(name + ".txt", status_text(status, false));
            if (&host == &hosts.hosts(0)) covered.groups.push_back(report.group());
            if (covered.nodes.empty() || covered.nodes.back() != host.node()) covered.nodes.push_back(host.node());
        }
    }
    std::sort(covered.nodes.begin(), covered.nodes.end());
    return covered;
}

void add_this_node(const CommandLine& options, const std::vector<std::string>& groups, ReportFolder& folder) {
    std::error_code unknown;
    Command self{fs::read_symlink("/proc/self/exe", unknown).string(), "-t", "2", "-s", options.socket};
    if (!options.key_file.empty()) self.insert(self.end(), {"--key-file", options.key_file});
    const auto add = [&](const std::string& name, const Command& words) {
        Command command = self;
        command.insert(command.end(), words.begin(), words.end());
        folder.write(name + ".txt", folder.output_of(std::move(command)));
    };
    add("version", {"--version"});
    add("sessions", {"sessions"});
    for (const std::string& group : groups) {
        const std::string name = file_name(group);
        add(name + ".status", {"-g", group, "status"});
        add(name + ".members", {"-g", group, "members"});
        add(name + ".ledger", {"-g", group, "ledger", "status"});
        add(name + ".check", {"-g", group, "check", "--conf", options.conf});
    }
}

void add_this_host(const CommandLine& options, ReportFolder& folder) {
    folder.write("corosync.conf", without_secrets(text_of_file(options.conf)));
    folder.write("corosync-cmap.txt", without_secrets(folder.output_of({"corosync-cmapctl"})));
    folder.write("corosync-quorum.txt", folder.output_of({"corosync-quorumtool", "-s"}));
    folder.write("corosync-links.txt", folder.output_of({"corosync-cfgtool", "-n"}));
    folder.write("host.txt",
                 folder.output_of(
                     {"sh", "-c", "date; uname -a; uptime; free -m; df -h /var/lib/assent; ls -lR /var/lib/assent"}));
    folder.write("journal.txt", folder.output_of({"journalctl", "--no-pager", "-o", "short-iso-precise", "-n", "20000",
                                                  "-t", "assentd", "-t", "assent-arbiterd", "-t", "corosync"}));
    // Of hosts without a journal.
    folder.write(
        "syslog.txt",
        folder.output_of(
            {"sh", "-c",
             "grep -shE ' (assentd|assent-arbiterd|corosync)\\[' /var/log/syslog /var/log/messages | tail -n 20000"}));
}

}  // namespace

std::string without_secrets(const std::string& text) {
    std::istringstream lines(text);
    std::string out;
    for (std::string line; std::getline(lines, line);) {
        const size_t begin = std::min(line.find_first_not_of(" \t"), line.size());
        if (line[begin] == '#') continue;
        const size_t end = std::min(line.find_first_of(": \t", begin), line.size());
        const std::string_view name = std::string_view(line).substr(begin, end - begin);
        const bool secret = name == "key" || name.ends_with(".key") || name.find("pass") != name.npos ||
                            name.find("secret") != name.npos;
        out += (secret ? line.substr(0, end) + ": (left out)" : line) + "\n";
    }
    return out;
}

Printed run_report(const CommandLine& options, Context& context) {
    const Fd archive(::open(options.file.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600));
    if (!archive) {
        const Exit code = errno == EEXIST ? Exit::compare_failed : Exit::error;
        return print_failure(code, fmt::format("cannot make {}: {}", options.file, std::strerror(errno)), options);
    }
    if (::isatty(STDERR_FILENO)) fmt::print(stderr, "assentctl: asking assentd, corosync and the journal\n");
    ReportFolder folder;
    const Covered covered = add_statuses(context, folder);
    add_this_node(options, covered.groups.empty() ? std::vector{options.group} : covered.groups, folder);
    add_this_host(options, folder);
    if (!folder.whole() || !folder.pack(archive.get())) {
        ::unlink(options.file.c_str());
        return print_failure(Exit::error,
                             "no report was made: it needs tar and gzip, and room in $TMPDIR and for " + options.file,
                             options);
    }
    if (options.form == Form::json)
        return {Exit::done, dump(Json{{"schema", 1}, {"file", options.file}, {"nodes", covered.nodes}}) + "\n", ""};
    const std::string statuses = covered.nodes.empty()
                                     ? "assentd did not answer"
                                     : fmt::format("the status of nodes {}", fmt::join(covered.nodes, ", "));
    return {
        Exit::done,
        fmt::format(
            "done: {}: {}; logs and configuration of this host. It has names and addresses, but no keys and no data\n",
            options.file, statuses),
        ""};
}

}  // namespace assent::ctl
