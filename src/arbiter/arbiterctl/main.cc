// The entry point of assent-arbiterctl, which sends one request to the local assent-arbiterd.
#include <fmt/format.h>
#include <sysexits.h>

#include <CLI/CLI.hpp>
#include <cerrno>
#include <cstdio>
#include <cstring>
#include <filesystem>
#include <iostream>
#include <string>
#include <vector>

#include "arbiter/arbiterctl/status_text.h"
#include "arbiter/connection/control_client.h"
#include "common/base/clock.h"
#include "common/base/descriptors.h"
#include "common/base/failure.h"
#include "common/base/version.h"
#include "common/text/report.h"

namespace assent::arbiterctl {
namespace {

constexpr const char* kCommandsHelp =
    "Commands:\n"
    "  status, list    show the clusters, their in-sync sets, and the effect of stopping the "
    "arbiter\n"
    "  report          print the status, the logs and the state of this host for troubleshooting\n"
    "  token           print a token with which 'assentctl arbiter add' adds one cluster\n"
    "  add -           add a cluster; reads the output of 'assentctl arbiter key' from standard "
    "input\n"
    "  remove CLUSTER  remove the cluster whose key starts with CLUSTER, as shown by status";

struct Arguments {
    std::string socket = "/run/assent-arbiter/assent-arbiterd.sock";
    bool json = false;
    bool is_forced = false;
    std::vector<std::string> command;
};

// Exits after --help or --version. Throws Failure if an option is invalid. The command is parsed by
// build_request(), because CLI11 would echo a key that was passed as an argument by mistake.
Arguments parse_arguments(int argc, char** argv) {
    Arguments arguments;
    std::string format = "text";
    CLI::App app("Inspects the local assent-arbiterd, and adds or removes clusters.",
                 "assent-arbiterctl");
    app.footer(kCommandsHelp);
    app.set_help_flag("-h,--help", "print this help");
    app.set_version_flag("-V,--version", fmt::format("assent-arbiterctl {}", software_version()),
                         "print the version");
    app.add_option("-o,--output", format, "output format: text (default) or json")
        ->type_name("FORMAT")
        ->take_last();
    app.add_option("-s,--socket", arguments.socket,
                   "the daemon's socket (/run/assent-arbiter/assent-arbiterd.sock)")
        ->type_name("SOCKET")
        ->take_last();
    app.add_flag("--force", arguments.is_forced, "remove a cluster whose nodes are connected");
    app.add_option("COMMAND", arguments.command, "one of the commands below")->type_name("");
    try {
        app.parse(argc, argv);
    } catch (const CLI::Success& request) {
        std::exit(app.exit(request));
    } catch (const CLI::ParseError& error) {
        throw Failure(fmt::format("{}; see 'assent-arbiterctl --help'", error.what()), EX_USAGE);
    }
    if (format != "text" && format != "json")
        throw Failure(fmt::format("invalid output format '{}': expected text or json", format),
                      EX_USAGE);
    arguments.json = format == "json";
    return arguments;
}

pb::ArbiterControl build_request(const std::vector<std::string>& command) {
    pb::ArbiterControl request;
    if (command.size() == 1 && (command[0] == "status" || command[0] == "list")) {
        request.set_status(true);
    } else if (command == std::vector<std::string>{"token"}) {
        request.set_token(true);
    } else if (command == std::vector<std::string>{"add", "-"}) {
        std::string line;
        if (!std::getline(std::cin, line) || line.empty())
            throw Failure(
                "no key on standard input: expected the line that 'assentctl arbiter key' prints",
                EX_DATAERR);
        request.set_add(line);
    } else if (command.size() == 2 && command[0] == "remove" && !command[1].empty()) {
        request.set_remove(command[1]);
    } else if (!command.empty() && command[0] == "add") {
        throw Failure(
            "pass the key on standard input with 'assent-arbiterctl add -', because other users "
            "can see command-line arguments",
            EX_USAGE);
    } else {
        throw Failure("missing or invalid command; see 'assent-arbiterctl --help'", EX_USAGE);
    }
    return request;
}

void print_output(const std::string& text) {
    if (std::fwrite(text.data(), 1, text.size(), stdout) != text.size() || std::fflush(stdout) != 0)
        throw Failure(fmt::format("cannot write to standard output: {}", std::strerror(errno)));
}

// Works even if the daemon is stopped or hangs, in which case the status is the error message.
std::string collect_report(const std::string& socket) {
    std::error_code ignored;
    const std::string self = std::filesystem::read_symlink("/proc/self/exe", ignored);
    ctl::CommandCollector collector(/*limit_s=*/10);
    collector.start("version.txt", {self, "--version"});
    collector.start("status.txt", {self, "-s", socket, "status"});
    collector.start("records.txt", {self, "-s", socket, "-o", "json", "status"});
    collector.start("options.txt", {"grep", "^[^#]", "/etc/default/assent-arbiterd"});
    collector.start_host_queries("/var/lib/assent-arbiter");
    ctl::ReportFiles files;
    collector.finish(files);
    return ctl::concatenate_files(files);
}

int run(int argc, char** argv) {
    const Arguments arguments = parse_arguments(argc, argv);
    if (arguments.command == std::vector<std::string>{"report"}) {
        print_output(collect_report(arguments.socket));
        return 0;
    }
    pb::ArbiterControl request = build_request(arguments.command);
    request.set_force(arguments.is_forced);
    const pb::ArbiterControlReply reply = arbiter::send_control_request(arguments.socket, request);
    if (reply.code() != 0) throw Failure(reply.reason(), int(reply.code()));
    std::string text;
    if (reply.has_status())
        text = arguments.json ? status_json(reply.status())
                              : status_text(reply.status(), wall_now_ms());
    else if (request.token())
        text = reply.token() + "\n";
    else if (request.what_case() == pb::ArbiterControl::kAdd)
        text = fmt::format("added: {}\n", display_name(reply.cluster().cluster()));
    else
        text = fmt::format(
            "removed: {} ({} groups). If the cluster's configuration still lists this arbiter, "
            "remove that entry.\n",
            display_name(reply.cluster().cluster()), reply.cluster().groups_size());
    print_output(text);
    return 0;
}

}  // namespace
}  // namespace assent::arbiterctl

int main(int argc, char** argv) {
    if (!assent::reserve_standard_streams()) return 1;
    try {
        return assent::arbiterctl::run(argc, argv);
    } catch (const assent::Failure& failure) {
        fmt::print(stderr, "assent-arbiterctl: {}\n", failure.what());
        return failure.exit_code();
    }
}
