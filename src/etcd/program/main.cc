// The entry point and the command line of assent-etcd.
#include <signal.h>
#include <sysexits.h>
#include <unistd.h>

#include <CLI/CLI.hpp>
#include <cstdio>

#include "client/services/local_settings.h"
#include "common/base/descriptors.h"
#include "common/base/failure.h"
#include "common/base/log.h"
#include "common/base/service_manager.h"
#include "common/base/version.h"
#include "common/settings/keys.h"
#include "etcd/program/migration.h"
#include "etcd/program/serve.h"

namespace assent::etcd {
namespace {

struct Arguments {
    // If not empty, this file provides all settings.
    std::string config_path;
    bool is_test = false;
    bool is_verbose = false;
    // The subcommand, or empty to run the server.
    std::string command;
    ImportOptions import_options;
    ExportOptions export_options;
    int64_t minimum_revision = 0;
};

void add_import_options(CLI::App& command, ImportOptions& options) {
    command.add_option("--snapshot", options.path, "a file from 'etcdctl snapshot save'")
        ->type_name("FILE")
        ->required();
    command.add_flag("--skip-hash-check", options.skips_hash_check,
                     "accept a file from etcd's data directory");
    command.add_flag("--dry-run", options.is_dry_run,
                     "check everything and show the plan, but do nothing");
    command.add_flag("-y,--yes", options.is_confirmed,
                     "confirm that etcd is stopped, and do not ask");
    command
        .add_option("--force", options.forced,
                    "override corrupt-alarm, or checks of 'assentctl restore'")
        ->type_name("CHECK[,CHECK]")
        ->delimiter(',')
        ->take_all();
    command
        .add_option("--save-to", options.save_directory,
                    "where to save the data that is replaced (default: next to FILE)")
        ->type_name("DIRECTORY");
}

void add_export_options(CLI::App& command, ExportOptions& options) {
    command.add_option("BACKUP", options.source, "a backup or a snapshot of assent")
        ->type_name("")
        ->required();
    command.add_option("--snapshot", options.target, "the file to create")
        ->type_name("FILE")
        ->required();
    command.add_option("-g,--group", options.group, "the group, if several belong to assent-etcd")
        ->type_name("NAME");
    command.add_flag("--force", options.replaces_target, "replace FILE if it exists");
}

void add_subcommands(CLI::App& app, Arguments& arguments) {
    add_import_options(*app.add_subcommand("import", "replace all data with a snapshot of etcd"),
                       arguments.import_options);
    add_export_options(*app.add_subcommand("export", "convert a backup to a snapshot for etcd"),
                       arguments.export_options);
    CLI::App* bump =
        app.add_subcommand("bump-revision", "raise the revision and compact all earlier ones");
    bump->add_option("--minimum", arguments.minimum_revision, "the lowest acceptable revision")
        ->type_name("N")
        ->check(CLI::Range(int64_t{0}, int64_t{1} << 62).description(""));
}

// Exits after --help or --version. Throws Failure if an option is invalid.
Arguments parse_arguments(int argc, char** argv) {
    Arguments arguments;
    CLI::App app("Serves etcd's API from a group of assent. See assent-etcd(8).", "assent-etcd");
    app.option_defaults()->take_last();
    app.fallthrough();
    app.require_subcommand(0, 1);
    app.set_help_flag("-h,--help", "print this help");
    app.set_version_flag("-V,--version", fmt::format("assent-etcd {}", software_version()),
                         "print the version");
    app.add_option("-c,--config", arguments.config_path,
                   "take all settings from this file instead of assent.conf and the cluster")
        ->type_name("FILE");
    app.add_flag("-t,--test", arguments.is_test, "check the configuration and exit");
    app.add_flag("-v,--verbose", arguments.is_verbose, "also log connections that fail");
    add_subcommands(app, arguments);
    try {
        app.parse(argc, argv);
    } catch (const CLI::Success& request) {
        std::exit(app.exit(request));
    } catch (const CLI::ParseError& error) {
        throw Failure(fmt::format("{}; see 'assent-etcd --help'", error.what()), EX_USAGE);
    }
    for (const CLI::App* command : app.get_subcommands()) arguments.command = command->get_name();
    if (arguments.is_test && !arguments.command.empty())
        throw Failure("--test cannot be combined with a subcommand", EX_USAGE);
    return arguments;
}

Config read_config(const Arguments& arguments) {
    if (const std::string& path = arguments.config_path; !path.empty()) {
        if (::access(path.c_str(), F_OK) != 0)
            throw Failure(fmt::format("cannot read {}: {}", path, std::strerror(errno)),
                          kExitConfig);
        return check_settings(read_assent_conf(path), path);
    }
    const Section file = read_assent_conf(kAssentConfPath);
    settings::validate_settings(file, kAssentConfPath);
    const std::string socket = settings::Values(file).text("assent-etcd.socket");
    if (arguments.is_test) {
        if (const auto local = lib::fetch_local_settings(socket);
            !local || local->is_provisional()) {
            fmt::print("checking only {}, because the cluster's settings are unavailable: {}\n",
                       kAssentConfPath, local ? "this node has no copy yet" : local.error());
            return check_settings(file, kAssentConfPath);
        }
    }
    const auto report_delay = [&arguments](const std::string& text) {
        if (arguments.is_test || !arguments.command.empty()) throw Failure(text, EX_UNAVAILABLE);
        ASSENT_NOTICE("{}", text);
        // A node that is not ready must not delay the boot of the host.
        notify_service_manager("READY=1");
    };
    const Section values = lib::wait_for_program_settings(file, socket, report_delay);
    Config config =
        check_settings(values, fmt::format("{} or the cluster's settings", kAssentConfPath));
    config.follows_cluster = true;
    return config;
}

void run_server(const Arguments& arguments) {
    std::vector<Fd> inherited_sockets = take_inherited_sockets();
    raise_descriptor_limit();
    log_open({.name = "assent-etcd",
              .foreground = true,
              .level = arguments.is_verbose ? LOG_DEBUG : LOG_INFO});
    serve(read_config(arguments), std::move(inherited_sockets));
}

void run_command(const Arguments& arguments) {
    if (arguments.command == "import") {
        import_from_etcd(read_config(arguments), arguments.import_options);
    } else if (arguments.command == "export") {
        export_to_etcd(arguments.export_options);
    } else if (arguments.command == "bump-revision") {
        bump_revision(read_config(arguments), arguments.minimum_revision);
    } else if (arguments.is_test) {
        check_referenced_files(read_config(arguments));
        fmt::print("the settings are valid\n");
    } else {
        run_server(arguments);
    }
}

int report_fatal_error(const std::string& message, int exit_code) {
    log_close();
    // fmt::print() is not used, because it throws if standard error is a broken pipe.
    std::fputs(fmt::format("assent-etcd: {}\n", message).c_str(), stderr);
    return exit_code;
}

}  // namespace
}  // namespace assent::etcd

int main(int argc, char** argv) {
    using namespace assent::etcd;
    if (!assent::reserve_standard_streams()) return 1;
    ::signal(SIGPIPE, SIG_IGN);
    // If the parent ignored SIGCHLD, the exit status of assentctl would be lost.
    ::signal(SIGCHLD, SIG_DFL);
    try {
        run_command(parse_arguments(argc, argv));
        assent::log_close();
        return 0;
    } catch (const assent::Failure& failure) {
        return report_fatal_error(failure.what(), failure.exit_code());
    } catch (const std::exception& error) {
        return report_fatal_error(fmt::format("internal error: {}", error.what()), 1);
    }
}
