// Defines the subcommands, options and help texts of assentctl with CLI11.
#include "programs/assentctl/options.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <charconv>
#include <cctype>
#include <functional>
#include <map>
#include <utility>

#include "base/version.h"
#include "libassent/watch_position.h"
#include "programs/assentctl/completion.h"
#include "base/exit_code.h"

namespace assent::ctl {
namespace {

constexpr double kMaxTimeoutSeconds = 86400;

constexpr const char* kFooter = R"(
KEY, VALUE and PREFIX can contain any bytes. A VALUE of "-" is read from standard input.
"--" marks the end of the options.

Exit codes:
    0  success                          105  no such key
    1  other error                      106  no quorum, or no majority of applications
   64  usage error                      107  --force is required
   65  invalid or oversized data        108  already exists, or comparison failed
   69  assentd is not reachable         109  cancelled: the write will never take effect
   75  busy; try again                  112  outcome unknown: the write may still take effect
   77  permission denied                114  no master
   78  invalid configuration            124  timed out before the request was sent

Examples:
  assentctl status
  assentctl put color green
  assentctl get color
  assentctl -o json scan app/ | jq .
  assentctl lock backup -- rsync -a /srv/ vault:/srv/
  assentctl call pool allocate '["web1", 3600]'
  assentctl -t 2 put big - < file)";

// Wraps `check` in a validator that adds nothing to the help text, because the option's type name
// already describes the value. `check` returns an error message, or an empty string for a valid
// value.
CLI::Validator make_validator(std::function<std::string(std::string&)> check) {
    return CLI::Validator(std::move(check), "");
}

CLI::Validator one_of(const std::vector<std::string>& choices) {
    return make_validator([choices](std::string& argument) {
        if (std::find(choices.begin(), choices.end(), argument) != choices.end())
            return std::string();
        return fmt::format("invalid value \"{}\": expected one of {}", argument,
                           fmt::join(choices, ", "));
    });
}

CLI::Validator positive_integer() {
    return make_validator([](std::string& argument) {
        bool is_numeric =
            !argument.empty() && argument.find_first_not_of("0123456789") == std::string::npos;
        bool is_zero = argument.find_first_not_of('0') == std::string::npos;
        return is_numeric && !is_zero
                   ? std::string()
                   : fmt::format("invalid value \"{}\": expected a positive integer", argument);
    });
}

CLI::Validator timeout_seconds() {
    return make_validator([](std::string& argument) {
        double value = 0;
        bool is_valid = CLI::detail::lexical_cast(argument, value) && value >= 0.001 &&
                        value <= kMaxTimeoutSeconds;
        return is_valid
                   ? std::string()
                   : fmt::format(
                         "invalid value \"{}\": expected a number of seconds from 0.001 to 86400",
                         argument);
    });
}

// Stores "INDEX" or "INDEX.STEP" in `options`. Throws CLI::ValidationError for any other text.
void parse_skip_target(std::string_view text, CommandLine& options) {
    const auto parse_positive = [](std::string_view digits, auto& number) {
        const char* const end = digits.data() + digits.size();
        return std::from_chars(digits.data(), end, number).ptr == end && number > 0;
    };
    const size_t dot = text.find('.');
    if (parse_positive(text.substr(0, dot), options.skip_index) &&
        (dot == std::string_view::npos || parse_positive(text.substr(dot + 1), options.skip_step)))
        return;
    throw CLI::ValidationError(
        "POSITION",
        fmt::format("invalid value \"{}\": expected INDEX or INDEX.STEP, such as 812.1", text));
}

// The CLI11 parser, together with the variables into which it stores the options.
struct OptionParser {
    CLI::App app{"Reads, writes and administers the data of an assent cluster."};
    CommandLine options;
    std::string format = "text";
    std::string color = "auto";
    std::string level = "master";
    std::string cas_first_value;
    CLI::Option* cas_second_option = nullptr;
    CLI::Option* timeout_option = nullptr;
    // The argument of `completion`, or empty for any other subcommand.
    std::string shell;
    std::map<CLI::App*, Subcommand> subcommands;

    CLI::App* add_subcommand(Subcommand kind, const char* name, const char* help) {
        return add_subcommand(&app, kind, name, help);
    }
    CLI::App* add_subcommand(CLI::App* parent, Subcommand kind, const char* name,
                             const char* help) {
        CLI::App* sub = parent->add_subcommand(name, help)->fallthrough();
        subcommands[sub] = kind;
        return sub;
    }
    void add_level_option(CLI::App* sub) {
        sub->add_option(
               "--level", level,
               "master: read the latest data; local: read this node's copy, which may be stale")
            ->check(one_of({"master", "local"}))
            ->capture_default_str()
            ->type_name("master|local");
    }

    OptionParser();
    void add_min_fencing_option(CLI::App* sub);
    void add_repair_commands();
    void add_stale_option(CLI::App* sub);
    void add_backup_commands();
    void add_global_options();
    void add_kv_commands();
    void add_claim_commands();
    void add_call_command();
    void add_machine_commands();
    void add_cluster_commands();
    // Converts the parsed strings into `options`. Throws CLI::ValidationError if options conflict.
    void finish();
};

OptionParser::OptionParser() {
    app.name("assentctl");
    app.footer("\nRun 'assentctl --help' for the global options, exit codes and examples.");
    app.require_subcommand(1);
    app.set_version_flag("--version", std::string("assentctl ") + software_version(),
                         "print the version");
    app.get_formatter()->column_width(34);
    add_global_options();
    add_cluster_commands();
    add_kv_commands();
    add_claim_commands();
    add_call_command();
    add_machine_commands();
    CLI::App* try_command =
        add_subcommand(Subcommand::try_cluster, "try",
                       "run a temporary cluster on this machine to test an application");
    try_command->add_option("--nodes", options.nodes, "the number of nodes")
        ->check(positive_integer())
        ->capture_default_str()
        ->type_name("N");
    try_command
        ->add_option("--isolation", options.isolation, "how the nodes are isolated from each other")
        ->check(one_of({"auto", "namespaces", "user-namespaces", "loopback"}))
        ->capture_default_str()
        ->type_name("MODE");
    try_command
        ->add_option("--gateway", options.gateway_port, "start an HTTP gateway on this local port")
        ->check(positive_integer())
        ->type_name("PORT");
    try_command
        ->add_option("COMMAND", options.command, "the application to start on each node (after --)")
        ->type_name("");
    app.add_subcommand("completion", "print a shell completion script")
        ->add_option("SHELL", shell, "bash or zsh")
        ->required()
        ->check(one_of({"bash", "zsh"}))
        ->type_name("");
    // The footer is set last, because subcommands that are added later would inherit it.
    app.footer(kFooter);
}

void OptionParser::add_global_options() {
    app.add_option(
           "-s,--socket", options.socket,
           "the Unix socket or HOST:PORT of assentd; a comma-separated list is tried in order")
        ->capture_default_str()
        ->type_name("SOCKET");
    app.add_option("--key-file", options.key_file,
                   "the key file for HOST:PORT (default: $ASSENT_KEY or /etc/assent/client.key)")
        ->type_name("FILE");
    app.add_option("-g,--group", options.group,
                   "the replication group (default: the only group, or kv)")
        ->type_name("GROUP");
    app.add_option("-o,--output", format, "the output format")
        ->check(one_of({"text", "json"}))
        ->capture_default_str()
        ->type_name("text|json");
    timeout_option =
        app.add_option("-t,--timeout", options.timeout_s,
                       "the time limit for the entire command, in seconds (may be fractional)");
    timeout_option->check(timeout_seconds())->default_str("5")->type_name("SECONDS");
    app.add_option("--color", color, "when to use color in text output")
        ->check(one_of({"auto", "always", "never"}))
        ->capture_default_str()
        ->type_name("auto|always|never");
}

void OptionParser::add_cluster_commands() {
    add_subcommand(Subcommand::status, "status",
                   "show whether this node can write and read, and the state of the group");

    CLI::App* master = add_subcommand(Subcommand::master, "master", "show or move the master");
    CLI::App* move =
        add_subcommand(master, Subcommand::move_master, "move",
                       "transfer mastership to NODE (default: the most suitable node)");
    move->add_option("NODE", options.node, "the ID of the new master")
        ->check(positive_integer())
        ->type_name("");

    CLI::App* node = app.add_subcommand("node", "prepare this node for maintenance")->fallthrough();
    node->require_subcommand(1);
    add_subcommand(node, Subcommand::node_drain, "drain",
                   "move all masters away, unless stopping this node would stop a group");

    add_subcommand(Subcommand::members, "members", "list the voters and observers");
    add_subcommand(Subcommand::sessions, "sessions",
                   "list the clients of this node and the keys that they use");

    CLI::App* report = add_subcommand(
        Subcommand::report, "report",
        "collect status, logs and configuration for troubleshooting, without secrets");
    report
        ->add_option("FILE", options.file,
                     "the .tar.gz file to create, or \"-\" to print the report as text")
        ->required()
        ->type_name("");
    const auto add_conf_options = [&](CLI::App* command) {
        command
            ->add_option("--conf", options.corosync_conf, "the path of this host's corosync.conf")
            ->capture_default_str()
            ->type_name("FILE");
        command
            ->add_option("--assent-conf", options.assent_conf,
                         "the path of this host's assent.conf")
            ->capture_default_str()
            ->type_name("FILE");
    };
    add_conf_options(report);

    add_subcommand(Subcommand::bootstrap, "bootstrap",
                   "create the groups that have no data on any node, or the group of -g")
        ->add_flag("--force", options.force,
                   "bootstrap with the nodes that are online; run this on only one node");

    CLI::App* recover =
        app.add_subcommand("recover",
                           "resume service after a majority of the voters is permanently lost")
            ->fallthrough();
    recover->require_subcommand(1);
    add_subcommand(recover, Subcommand::recover_plan, "plan",
                   "show which data would be kept and which would be lost");
    CLI::App* apply = add_subcommand(recover, Subcommand::recover_apply, "apply",
                                     "bootstrap a new cluster from this node's ledger");
    apply->add_flag("--force", options.force, "confirm that you have read the plan");
    add_min_fencing_option(apply);
    add_repair_commands();
    add_backup_commands();

    CLI::App* arbiter =
        app.add_subcommand(
               "arbiter",
               "manage arbiters, which keep a group available without a majority of nodes")
            ->fallthrough();
    arbiter->require_subcommand(1);
    add_subcommand(arbiter, Subcommand::arbiter_key, "key",
                   "print the secret key for 'assent-arbiterctl add -' on an arbiter's host");
    add_setup_commands(app, *arbiter, options);

    add_conf_options(add_subcommand(
        Subcommand::check, "check",
        "check for problems in assent, corosync and the configuration of all nodes"));

    CLI::App* outcome = add_subcommand(Subcommand::outcome, "outcome",
                                       "show the final outcome of an earlier write");
    outcome
        ->add_option("CLIENT", options.client, "the client ID that was printed with exit code 112")
        ->required()
        ->type_name("");
    outcome
        ->add_option("SEQUENCE", options.sequence,
                     "the sequence number that was printed with exit code 112")
        ->required()
        ->check(positive_integer())
        ->type_name("");

    CLI::App* ledger = app.add_subcommand("ledger", "inspect this node's ledger")->fallthrough();
    ledger->require_subcommand(1);
    add_subcommand(ledger, Subcommand::ledger_status, "status",
                   "show the size of the ledger and why its entries are retained");
    const auto add_offline_command = [&](Subcommand kind, const char* name, const char* help) {
        CLI::App* sub = add_subcommand(ledger, kind, name, help);
        sub->add_option("--dir", options.file,
                        "the ledger's directory (default: /var/lib/assent/GROUP)")
            ->type_name("DIRECTORY");
    };
    add_offline_command(Subcommand::ledger_verify, "verify",
                        "check the entire ledger for corruption; assentd must be stopped");
    add_offline_command(Subcommand::ledger_dump, "dump",
                        "print the entries in file order; assentd must be stopped");

    CLI::App* snapshot =
        app.add_subcommand("snapshot", "save, restore or inspect a snapshot of the application")
            ->fallthrough();
    snapshot->require_subcommand(1);
    const auto add_snapshot_command = [&](Subcommand kind, const char* name, const char* help) {
        CLI::App* sub = add_subcommand(snapshot, kind, name, help);
        sub->add_option("FILE", options.file)->required()->type_name("");
        return sub;
    };
    add_stale_option(add_snapshot_command(Subcommand::snapshot_save, "save",
                                          "save a snapshot of this node's application to FILE"));
    add_snapshot_command(
        Subcommand::snapshot_restore, "restore",
        "repair this node's application with a snapshot or backup; no write is undone");
    add_snapshot_command(Subcommand::snapshot_inspect, "inspect",
                         "verify a snapshot or a backup, and show what it contains");

    add_subcommand(Subcommand::write, "write",
                   "send standard input to the application as a raw write, and print the result");
    add_level_option(add_subcommand(
        Subcommand::read, "read",
        "send standard input to the application as a raw query, and print the response"));
}

void OptionParser::add_kv_commands() {
    CLI::App* put = add_subcommand(Subcommand::put, "put", "set a key");
    put->add_option("KEY", options.key)->required()->type_name("");
    put->add_option("VALUE", options.value, "the value, or \"-\" to read it from standard input")
        ->required()
        ->type_name("");
    put->add_option("--lease", options.lease,
                    "delete the key after this many seconds, or when this lease ends")
        ->type_name("TTL_OR_LEASE");

    CLI::App* txn =
        add_subcommand(Subcommand::txn, "txn", "compare and change several keys atomically");
    txn->add_option(
           "FILE", options.file,
           "a file with one operation per line (see assent_claims(7)), or \"-\" for standard input")
        ->required()
        ->type_name("");

    CLI::App* get =
        add_subcommand(Subcommand::get, "get", "print the value of a key, followed by a newline");
    get->add_option("KEY", options.key)->required()->type_name("");
    get->add_flag("--raw", options.raw, "do not append a newline");
    add_level_option(get);

    CLI::App* del = add_subcommand(Subcommand::del, "del",
                                   "delete a key; succeeds even if the key does not exist");
    del->add_option("KEY", options.key)->required()->type_name("");

    CLI::App* scan = add_subcommand(Subcommand::scan, "scan",
                                    "print the keys that start with PREFIX, and their values");
    scan->add_option("PREFIX", options.key)->type_name("");
    scan->add_option("--limit", options.limit, "print at most N keys")->type_name("N");
    scan->add_flag("--keys-only", options.keys_only, "omit the values");
    add_level_option(scan);

    CLI::App* watch =
        add_subcommand(Subcommand::watch, "watch",
                       "print confirmed writes to keys that start with PREFIX as they occur");
    watch->add_option("PREFIX", options.key)->type_name("");
    watch
        ->add_option("--from", options.from,
                     "start at this index, or after this position (default: now)")
        ->check([](const std::string& argument) {
            const auto position = lib::WatchPosition::parse(argument);
            if (position && position->from) return std::string();
            return fmt::format(
                "invalid value \"{}\": expected a positive integer or a position printed by "
                "--positions",
                argument);
        })
        ->type_name("START");
    watch->add_flag("--positions", options.print_positions,
                    "include a position in each line, for use with --from");
    watch->add_option("--limit", options.limit, "exit after N writes")
        ->check(positive_integer())
        ->type_name("N");
    watch->add_flag("--raw", options.raw,
                    "print writes without decoding them; works with any application");

    CLI::App* cas =
        add_subcommand(Subcommand::cas, "cas", "set a key to NEW if its current value is OLD");
    cas->add_option("KEY", options.key)->required()->type_name("");
    cas->add_option(
           "OLD", cas_first_value,
           "the expected value (with --create, the new value), or \"-\" for standard input")
        ->required()
        ->type_name("");
    cas_second_option =
        cas->add_option("NEW", options.value, "the new value; omit it with --create or --delete")
            ->type_name("");
    auto* create =
        cas->add_flag("--create", options.create, "set the key only if it does not exist");
    cas->add_flag("--delete", options.remove, "delete the key if its current value is OLD")
        ->excludes(create);
}

void OptionParser::add_claim_commands() {
    const auto add_lease_options = [this](CLI::App* sub) {
        sub->add_option("--ttl", options.ttl_s,
                        "the time from the last renewal until expiry; the holder must stop if it "
                        "cannot renew within half that time")
            ->check(CLI::Range(1.0, 604800.0).description(""))
            ->capture_default_str()
            ->type_name("SECONDS");
        sub->add_option("--holder", options.holder,
                        "a human-readable name for the holder (default: program, PID and host)")
            ->type_name("TEXT");
    };
    const auto add_lease_scope_option = [this](CLI::App* sub, const char* help) {
        sub->add_option("--ends-with", options.lease_scope, help)
            ->check(one_of({"process", "session", "host", "boot"}))
            ->type_name("process|session|host|boot");
    };
    const auto add_named_command = [this](Subcommand kind, const char* name, const char* help) {
        CLI::App* sub = add_subcommand(kind, name, help);
        sub->add_option("NAME", options.key, "the name of the claim")->required()->type_name("");
        return sub;
    };
    CLI::App* claim = add_named_command(Subcommand::claim, "claim",
                                        "wait for a claim, print its fencing number, and hold it");
    CLI::App* lock =
        add_named_command(Subcommand::lock, "lock",
                          "run a command while holding a claim, and stop it if the claim is lost");
    lock->add_option(
            "COMMAND", options.command,
            "the command and its arguments; $ASSENT_FENCING_NUMBER contains the fencing number")
        ->required()
        ->type_name("");
    for (CLI::App* sub : {claim, lock}) {
        add_lease_options(sub);
        sub->add_flag("--no-wait", options.no_wait,
                      "exit with code 108 if the claim is already held");
    }
    lock->add_option("--once-per", options.once_per_interval_s,
                     "run the command only once per interval across the cluster; all other callers "
                     "exit with code 0")
        ->check(positive_integer())
        ->type_name("SECONDS");
    claim->add_flag("--renew", options.renew,
                    "with --ends-with session: keep renewing, but do not release on exit");
    add_lease_scope_option(
        claim,
        "with 'process' (default), keep running to hold the claim; with any other value, also "
        "print the lease ID and exit without releasing the claim");
    add_subcommand(Subcommand::claims, "claims", "list the claims with their holders and waiters")
        ->add_option("PREFIX", options.key)
        ->type_name("");
    add_named_command(Subcommand::release, "release",
                      "release a claim that this host acquired with --ends-with host or boot")
        ->add_flag("--force", options.force,
                   "release the claim regardless of its holder, which may not notice immediately");

    CLI::App* lease =
        app.add_subcommand("lease", "manage leases, which limit the lifetime of keys and claims")
            ->fallthrough();
    lease->require_subcommand(1);
    CLI::App* grant =
        add_subcommand(lease, Subcommand::lease_grant, "grant", "create a lease and print it");
    add_lease_options(grant);
    add_lease_scope_option(
        grant, "the scope of the lease (default: 'session', which requires periodic renewal)");
    const auto add_lease_command = [&](Subcommand kind, const char* name, const char* help) {
        CLI::App* sub = add_subcommand(lease, kind, name, help);
        sub->add_option("LEASE", options.lease, "the lease ID (default: $ASSENT_LEASE)")
            ->type_name("");
    };
    add_lease_command(Subcommand::lease_renew, "renew",
                      "reset the TTL of a lease; exits with code 109 if the lease has ended");
    add_lease_command(Subcommand::lease_end, "end",
                      "end a lease, which deletes its keys and releases its claim");
    add_subcommand(lease, Subcommand::lease_list, "list",
                   "list all leases (requires the admin permission)");
}

void OptionParser::add_min_fencing_option(CLI::App* sub) {
    sub->add_option("--min-fencing-number", options.min_fencing_number,
                    "make all new fencing numbers exceed N; use it if a clock is or was wrong")
        ->check(positive_integer())
        ->type_name("N");
}

void OptionParser::add_stale_option(CLI::App* sub) {
    sub->add_flag("--stale", options.allows_stale,
                  "save this node's data even if no master can confirm that it is current");
}

void OptionParser::add_backup_commands() {
    CLI::App* backup =
        add_subcommand(Subcommand::backup, "backup",
                       "save all groups and the settings in a new file in DIRECTORY");
    backup->add_option("DIRECTORY", options.directory)->required()->type_name("");
    backup->add_option("--keep", options.keep, "delete this host's backups except for the newest N")
        ->check(positive_integer())
        ->type_name("N");
    add_stale_option(backup);
    backup->add_flag("--no-settings", options.omits_settings,
                     "omit this host's configuration files and keys");

    CLI::App* restore = add_subcommand(
        Subcommand::restore, "restore",
        "return all nodes to the backup in FILE, for all of its groups or the group of -g");
    restore->add_option("FILE", options.file, "a backup or a snapshot")->required()->type_name("");
    restore->add_flag("--yes", options.yes, "do not ask for confirmation");
    restore->add_flag("--force", options.force,
                      "confirm that the hosts and programs that the command names are stopped");
    restore
        ->add_option("--save-to", options.directory,
                     "where to save the data that is replaced (default: next to FILE)")
        ->type_name("DIRECTORY");
    add_min_fencing_option(restore);

    CLI::App* quarantine =
        app.add_subcommand("quarantine", "turn this node's quarantined data into a backup")
            ->fallthrough();
    quarantine->require_subcommand(1);
    CLI::App* save = add_subcommand(quarantine, Subcommand::quarantine_save, "save",
                                    "save the quarantined data in FILE, which 'restore' accepts");
    save->add_option("FILE", options.file)->required()->type_name("");
    save->add_option("--dir", options.directory,
                     "the quarantine directory (default: the newest one of the group)")
        ->type_name("DIRECTORY");
    save->add_flag("--stale", options.allows_stale,
                   "save the application's state even if writes of the ledger cannot be added");
}

void OptionParser::add_repair_commands() {
    CLI::App* history =
        app.add_subcommand("history", "declare that the disks of all nodes were rolled back")
            ->fallthrough();
    history->require_subcommand(1);
    CLI::App* declare =
        add_subcommand(history, Subcommand::history_new, "new",
                       "start a new history, which raises fencing numbers and revisions");
    declare->add_flag("--force", options.force,
                      "confirm that clients may have to read their data again");
    add_min_fencing_option(declare);

    CLI::App* loss =
        app.add_subcommand("loss", "handle the loss of confirmed writes")->fallthrough();
    loss->require_subcommand(1);
    add_subcommand(loss, Subcommand::loss_accept, "accept",
                   "continue without missing writes, or acknowledge a recorded loss")
        ->add_flag("-y,--yes", options.yes, "accept the loss instead of only describing it");

    CLI::App* skip = add_subcommand(Subcommand::skip, "skip",
                                    "make all replicas omit a confirmed command that crashes them");
    skip->add_option_function<std::string>(
            "POSITION", [this](const std::string& text) { parse_skip_target(text, options); },
            "INDEX or INDEX.STEP, as 'assentctl status' names it")
        ->required()
        ->type_name("");
    skip->add_flag("--force", options.force,
                   "also discard the state of every replica that has applied the write");
}

void OptionParser::add_call_command() {
    CLI::App* call = add_subcommand(Subcommand::call, "call",
                                    "call a method of a state machine, or list its methods");
    call->add_option("GROUP", options.group, "the group that runs the state machine")
        ->required()
        ->type_name("");
    call->add_option_function<std::string>(
            "METHOD", [this](const std::string& name) { options.method = name; },
            "a command or a query (default: list the methods)")
        ->type_name("");
    call->add_option(
            "JSON", options.arguments,
            "an array or an object of arguments, a single argument, or \"-\" for standard input")
        ->type_name("");
    add_level_option(call);
    CLI::Option* watch =
        call->add_flag("--watch", options.follows, "print the query's result whenever it changes")
            ->needs("METHOD")
            ->excludes("--level");
    call->add_option("--limit", options.limit, "with --watch, exit after N results")
        ->check(positive_integer())
        ->needs(watch)
        ->type_name("N");
    call->add_option("--idempotency-key", options.idempotency_key,
                     "run the command only once for KEY, and print the same result again")
        ->check(
            make_validator([](std::string& key) { return key.empty() ? "the key is empty" : ""; }))
        ->type_name("KEY");
}

void OptionParser::add_machine_commands() {
    CLI::App* machine =
        app.add_subcommand("machine", "inspect or upgrade the state machine of a group")
            ->fallthrough();
    machine->require_subcommand(1);
    CLI::App* log = add_subcommand(machine, Subcommand::machine_log, "log",
                                   "print the confirmed commands with their arguments");
    log->add_option("--from", options.from, "start at this index (default: the last 100)")
        ->check(make_validator([](std::string& argument) {
            return positive_integer()(argument).empty() && lib::WatchPosition::parse(argument)
                       ? ""
                       : "invalid index: expected a positive integer";
        }))
        ->type_name("INDEX");
    log->add_option("--limit", options.limit, "exit after N writes")
        ->check(positive_integer())
        ->type_name("N");
    log->add_flag("--follow", options.follows, "keep printing new commands");

    const char* source_help =
        "a node ID, a backup, a snapshot, or a replica's directory or checkpoint";
    CLI::App* dump = add_subcommand(machine, Subcommand::machine_dump, "dump",
                                    "print the state of this node or of SOURCE as JSON");
    dump->add_option("SOURCE", options.sources[0], source_help)->type_name("");
    dump->add_flag("--raw", options.raw, "print the undecoded checkpoint");

    CLI::App* diff = add_subcommand(machine, Subcommand::machine_diff, "diff",
                                    "compare two states; exits with code 1 if they differ");
    diff->add_option("FIRST", options.sources[0], source_help)->required()->type_name("");
    diff->add_option("SECOND", options.sources[1], "another such source")
        ->required()
        ->type_name("");
    diff->add_option("--limit", options.limit, "print at most N differences (default: 100)")
        ->check(positive_integer())
        ->type_name("N");

    add_subcommand(machine, Subcommand::machine_checkpoint, "checkpoint",
                   "make this node's replica write a checkpoint, and wait for it");
    add_subcommand(machine, Subcommand::machine_hold, "hold",
                   "keep the current version even if all nodes run a newer program");
    add_subcommand(machine, Subcommand::machine_upgrade, "upgrade",
                   "permit the switch to a newer version, which cannot be undone");
}

void OptionParser::finish() {
    for (const auto& [sub, kind] : subcommands) {
        if (sub->parsed() && sub->get_subcommands().empty()) options.subcommand = kind;
    }
    options.has_timeout = timeout_option->count() > 0;
    options.has_group = app.count("--group") > 0 || options.subcommand == Subcommand::call;
    options.read_local = level == "local";
    options.format = format == "json" ? OutputFormat::json : OutputFormat::text;
    options.color = color == "always"  ? ColorMode::always
                    : color == "never" ? ColorMode::never
                                       : ColorMode::automatic;
    if (options.renew && (options.lease_scope.empty() || options.lease_scope == "process"))
        throw CLI::ValidationError("--renew", "requires --ends-with session, host or boot");
    if (options.subcommand != Subcommand::cas) return;
    bool has_two_values = cas_second_option->count() > 0;
    if (has_two_values == (options.create || options.remove)) {
        throw CLI::ValidationError("cas",
                                   has_two_values
                                       ? "expected KEY and one value with --create or --delete"
                                       : "expected the arguments KEY OLD NEW");
    }
    (options.create ? options.value : options.old_value) = cas_first_value;
    if (has_two_values && options.old_value == "-" && options.value == "-") {
        throw CLI::ValidationError("cas", "only one of OLD and NEW can come from standard input");
    }
}

// Returns true if `argument` is a global or subcommand option that takes the next argument as its
// value.
bool is_followed_by_value(const CLI::App& app, const CLI::App* subcommand,
                          const std::string& argument) {
    const CLI::Option* option = subcommand ? subcommand->get_option_no_throw(argument) : nullptr;
    if (!option) option = app.get_option_no_throw(argument);
    return option && option->get_items_expected_max() > 0;
}

// Replaces the command to be run by `lock` or `try` with a placeholder in `arguments`, and returns
// the command. CLI11 must not see the command, because it would interpret its options and would
// split an argument such as "[a,b]" into a list.
std::vector<std::string> extract_command(const OptionParser& option_parser,
                                         std::vector<std::string>& arguments) {
    const CLI::App* subcommand = nullptr;
    bool options_ended = false;
    bool name_expected = false;
    for (size_t i = 0; i < arguments.size(); ++i) {
        const std::string& argument = arguments[i];
        const bool is_option = !options_ended && argument.size() > 1 && argument[0] == '-' &&
                               !std::isdigit(uint8_t(argument[1]));
        if (is_option) {
            options_ended = argument == "--";
            if (!options_ended && is_followed_by_value(option_parser.app, subcommand, argument))
                ++i;
        } else if (!subcommand) {
            if (argument != "lock" && argument != "try") break;
            subcommand = option_parser.app.get_subcommand(argument);
            name_expected = argument == "lock";
        } else if (!std::exchange(name_expected, false)) {
            std::vector<std::string> command(arguments.begin() + std::ptrdiff_t(i),
                                             arguments.end());
            arguments.resize(i);
            arguments.emplace_back("COMMAND");
            return command;
        }
    }
    return {};
}

// Makes all options of `app` and of its subcommands remove a null character at the end of a value.
void remove_trailing_nulls(CLI::App& app) {
    for (CLI::Option* option : app.get_options()) {
        option->transform([](std::string value) {
            if (value.ends_with('\0')) value.pop_back();
            return value;
        });
    }
    for (CLI::App* subcommand : app.get_subcommands({})) remove_trailing_nulls(*subcommand);
}

// Keeps CLI11 from changing values such as "[[]]" and "[[11]]", which its later versions treat as
// escaped forms of "[]" and "[1]" (findings/cli11-halves-nested-array.sh). While they are parsed,
// such values end with a null character, which no real argument can contain.
void protect_double_brackets(CLI::App& app, std::vector<std::string>& arguments) {
    bool has_changed = false;
    for (std::string& argument : arguments) {
        if (!argument.ends_with("]]")) continue;
        argument += '\0';
        has_changed = true;
    }
    if (has_changed) remove_trailing_nulls(app);
}

// Returns the message for a usage error, followed by the command that shows the relevant help.
std::string describe_usage_error(const CLI::App& app, const CLI::ParseError& error) {
    auto subcommands = app.get_subcommands();
    if (!subcommands.empty()) {
        const std::string name = subcommands.front()->get_name();
        const char* hint =
            name == "call" && dynamic_cast<const CLI::ExtrasError*>(&error)
                ? "\n  Write the method's arguments as one JSON array, such as '[\"name\", 60]'"
                : "";
        return fmt::format("{}{}\n  Run 'assentctl {} --help' for usage", error.what(), hint, name);
    }
    std::string message = error.what();
    if (error.get_name() == "RequiredError") {
        auto unparsed = app.remaining();
        message = unparsed.empty() ? "no subcommand given"
                                   : fmt::format("unknown subcommand \"{}\"", unparsed.front());
    }
    return fmt::format("{}\n  Run 'assentctl --help' for usage", message);
}

}  // namespace

ParseResult parse_options(std::vector<std::string> arguments) {
    OptionParser option_parser;
    ParseResult parsed;
    std::vector<std::string> command = extract_command(option_parser, arguments);
    protect_double_brackets(option_parser.app, arguments);
    // CLI11 expects the arguments in reverse order.
    std::reverse(arguments.begin(), arguments.end());
    try {
        option_parser.app.parse(arguments);
        if (!option_parser.shell.empty()) {
            parsed.text = option_parser.shell == "zsh"
                              ? generate_zsh_completion(option_parser.app)
                              : generate_bash_completion(option_parser.app);
            return parsed;
        }
        option_parser.finish();
        option_parser.options.command = std::move(command);
        parsed.should_run = true;
        parsed.options = std::move(option_parser.options);
    } catch (const CLI::CallForHelp&) {
        CLI::App* selected = &option_parser.app;
        std::string path;
        while (!selected->get_subcommands().empty()) {
            path += (path.empty() ? "" : " ") + selected->get_name();
            selected = selected->get_subcommands().front();
        }
        parsed.text = selected->help(path);
    } catch (const CLI::CallForVersion& version) {
        parsed.text = std::string(version.what()) + "\n";
    } catch (const CLI::ParseError& error) {
        parsed.exit_code = static_cast<int>(ExitCode::usage);
        parsed.text =
            fmt::format("assentctl: {}\n", describe_usage_error(option_parser.app, error));
    }
    return parsed;
}

}  // namespace assent::ctl
