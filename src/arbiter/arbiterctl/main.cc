// The entry point of assent-arbiterctl, which sends one request to the local assent-arbiterd.
#include <fmt/format.h>
#include <sysexits.h>

#include <CLI/CLI.hpp>
#include <cerrno>
#include <cstdio>
#include <cstring>
#include <filesystem>
#include <nlohmann/json.hpp>
#include <string>
#include <vector>

#include "arbiter/arbiterctl/status_text.h"
#include "arbiter/connection/control_client.h"
#include "common/base/clock.h"
#include "common/base/descriptors.h"
#include "common/base/failure.h"
#include "common/base/version.h"
#include "common/net/token_key.h"
#include "common/text/report.h"

namespace assent::arbiterctl {
namespace {

using Json = nlohmann::ordered_json;

constexpr const char* kCommandsHelp =
    "Commands:\n"
    "  status          show the clusters, their in-sync sets, and the effect of stopping the "
    "arbiter\n"
    "  report          print the status, the logs and the state of this host for troubleshooting\n"
    "  token           print a token with which 'assentctl arbiter add' adds one cluster\n"
    "  remove CLUSTER  remove the cluster whose key starts with CLUSTER, as shown by status";

struct Arguments {
    std::string socket = "/run/assent-arbiter/assent-arbiterd.sock";
    bool json = false;
    bool is_forced = false;
    std::vector<std::string> command;
    // The options of `token`.
    std::string secret_file, revoked;
    double ttl_s = net::kTokenLifetimeS;
    uint32_t uses = 1;
    bool should_list = false;
};

// Exits after --help or --version. Throws Failure if an option is invalid. The command is parsed by
// build_request(), because CLI11 would echo a key that was passed as an argument by mistake.
Arguments parse_arguments(int argc, char** argv) {
    Arguments arguments;
    std::string format = "text";
    CLI::App app("Inspects the local assent-arbiterd, and manages its tokens and clusters.",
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
    const auto add_token_option = [&app](const char* name, auto& value, const char* placeholder,
                                         const char* help) {
        return app.add_option(name, value, help)->type_name(placeholder)->group("Options of token");
    };
    const auto file = add_token_option("--secret-file", arguments.secret_file, "FILE",
                                       "accept the secret in FILE instead of printing a token");
    const auto ttl = add_token_option("--ttl", arguments.ttl_s, "SECONDS",
                                      "the time until the token expires (3600)");
    const auto uses = add_token_option("--uses", arguments.uses, "N",
                                       "the number of clusters that the token can add (1)");
    const auto revoke =
        add_token_option("--revoke", arguments.revoked, "TOKEN",
                         "revoke a token, given as itself, its name or its secret file");
    revoke->excludes(file, ttl, uses);
    app.add_flag("--list", arguments.should_list, "list the valid tokens without their secrets")
        ->group("Options of token")
        ->excludes(file, ttl, uses, revoke);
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
    if (!(arguments.ttl_s > 0 && arguments.ttl_s <= net::kMaxTokenLifetimeS) || !arguments.uses)
        throw Failure("--ttl and --uses must be positive, and --ttl at most 365 days", EX_USAGE);
    if ((*file && arguments.secret_file.empty()) || (*revoke && arguments.revoked.empty()))
        throw Failure("the values of --secret-file and --revoke must not be empty", EX_USAGE);
    arguments.json = format == "json";
    return arguments;
}

void fill_token_request(const Arguments& arguments, pb::ArbiterControl& request) {
    if (arguments.should_list) return request.set_list_tokens(true);
    if (!arguments.revoked.empty())
        return request.set_revoke_token(net::identify_token("arbiter", arguments.revoked));
    const net::TlsKey key = arguments.secret_file.empty()
                                ? net::generate_token_key("arbiter")
                                : net::read_token_key("arbiter", arguments.secret_file);
    pb::ArbiterToken& token = *request.mutable_add_token();
    token.set_identity(key.identity);
    token.set_secret(key.secret);
    token.set_expires_ms(wall_now_ms() + int64_t(arguments.ttl_s * 1000));
    token.set_remaining_uses(arguments.uses);
}

pb::ArbiterControl build_request(const Arguments& arguments) {
    const std::vector<std::string>& command = arguments.command;
    pb::ArbiterControl request;
    if (command == std::vector<std::string>{"status"})
        request.set_status(true);
    else if (command == std::vector<std::string>{"token"})
        fill_token_request(arguments, request);
    else if (command.size() == 2 && command[0] == "remove" && !command[1].empty())
        request.set_remove(command[1]);
    else
        throw Failure("missing or invalid command; see 'assent-arbiterctl --help'", EX_USAGE);
    request.set_force(arguments.is_forced);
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

// Returns the output of every command except `status`.
std::string format_reply(const Arguments& arguments, const pb::ArbiterControl& request,
                         const pb::ArbiterControlReply& reply) {
    std::string text;
    Json json{{"schema", 1}, {"changed", reply.has_changed()}}, tokens = Json::array();
    for (const pb::ArbiterToken& token : reply.tokens()) {
        text += fmt::format("{}: remaining uses: {}, expires in {} s\n", token.identity(),
                            token.remaining_uses(), (token.expires_ms() - wall_now_ms()) / 1000);
        tokens.push_back({{"id", token.identity()},
                          {"remaining_uses", token.remaining_uses()},
                          {"expires_ms", token.expires_ms()}});
    }
    if (request.list_tokens()) {
        json["tokens"] = tokens;
    } else if (request.has_add_token()) {
        json.update(tokens.at(0));
        if (arguments.secret_file.empty()) {
            const pb::ArbiterToken& token = request.add_token();
            json["token"] = text = net::format_key_line({token.identity(), token.secret()});
            text += "\n";
        }
    } else if (!request.revoke_token().empty()) {
        text = reply.has_changed() ? "Revoked the token.\n"
                                   : "Nothing was changed, because no valid token has that name.\n";
    } else if (reply.has_changed()) {
        text = fmt::format(
            "removed: {} ({} groups). If the cluster's configuration still lists this arbiter, "
            "remove that entry.\n",
            display_name(reply.cluster().cluster()), reply.cluster().groups_size());
    } else {
        text = "Nothing was changed, because no cluster has a key with that prefix.\n";
    }
    return arguments.json ? json.dump() + "\n" : text;
}

int run(int argc, char** argv) {
    const Arguments arguments = parse_arguments(argc, argv);
    if (arguments.command == std::vector<std::string>{"report"}) {
        print_output(collect_report(arguments.socket));
        return 0;
    }
    const pb::ArbiterControl request = build_request(arguments);
    const pb::ArbiterControlReply reply = arbiter::send_control_request(arguments.socket, request);
    if (reply.code() != 0) throw Failure(reply.reason(), int(reply.code()));
    std::string text;
    if (!reply.has_status())
        text = format_reply(arguments, request, reply);
    else if (arguments.json)
        text = status_json(reply.status());
    else
        text = status_text(reply.status(), wall_now_ms());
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
