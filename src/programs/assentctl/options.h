// Parses the command line of assentctl into a plain structure.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "programs/assentctl/setup_options.h"

namespace assent::ctl {

enum class Subcommand {
    status,
    put,
    get,
    del,
    scan,
    cas,
    write,
    read,
    call,
    machine_log,
    machine_dump,
    machine_diff,
    machine_checkpoint,
    machine_hold,
    machine_upgrade,
    outcome,
    master,
    move_master,
    node_drain,
    members,
    sessions,
    report,
    ledger_status,
    ledger_verify,
    ledger_dump,
    bootstrap,
    backup,
    quarantine_save,
    restore,
    recover_plan,
    recover_apply,
    history_new,
    loss_accept,
    skip,
    arbiter_key,
    check,
    watch,
    snapshot_save,
    snapshot_restore,
    snapshot_inspect,
    txn,
    claim,
    lock,
    claims,
    release,
    lease_grant,
    lease_renew,
    lease_end,
    lease_list,
    setup,
    try_cluster
};
enum class OutputFormat { text, json };
enum class ColorMode { automatic, always, never };

// The parsed options and arguments. Each subcommand uses only some of the fields.
struct CommandLine {
    // The address of assentd: a socket path, HOST:PORT, or a comma-separated list of these.
    std::string socket = "/run/assent/assentd.sock";
    // The file with the pre-shared keys for TCP connections.
    std::string key_file;
    std::string group = "kv";
    // True if the command line names the group.
    bool has_group = false;
    OutputFormat format = OutputFormat::text;
    // The time limit for the entire command.
    double timeout_s = 5;
    // True if --timeout was given explicitly.
    bool has_timeout = false;
    ColorMode color = ColorMode::automatic;

    Subcommand subcommand = Subcommand::status;
    // The key, the key prefix of `scan` and `watch`, or the name of a claim.
    std::string key;
    // The value for `put`, or the new value for `cas`.
    std::string value;
    // The value that `cas` expects.
    std::string old_value;
    // Set by `cas --create`, which requires that the key does not exist.
    bool create = false;
    // Set by `cas --delete`, which deletes the key.
    bool remove = false;
    bool raw = false;
    bool keys_only = false;
    // The maximum number of results of `scan` or `watch`, or 0 for no limit.
    uint64_t limit = 0;
    // The index or position at which `watch` starts. "0" selects only new writes.
    std::string from = "0";
    // True if `watch` prints a position with each line.
    bool print_positions = false;
    // Set by `--level local`.
    bool read_local = false;
    // The method for `call`. If it is not set, `call` lists the methods.
    std::optional<std::string> method;
    // The arguments for `call` as JSON text, or "-" for standard input.
    std::string arguments = "[]";
    std::string idempotency_key;
    // Set by `call --watch` and `machine log --follow`.
    bool follows = false;
    // The nodes or files whose states `machine dump` and `machine diff` read.
    std::array<std::string, 2> sources;
    // The snapshot, report or transaction file, or the directory of a ledger.
    std::string file;
    // The client ID for `outcome`, not yet parsed.
    std::string client;
    uint64_t sequence = 0;
    // The path of corosync.conf, for `check` and `report`.
    std::string corosync_conf = "/etc/corosync/corosync.conf";
    std::string assent_conf = "/etc/assent/assent.conf";
    // The target of `master move`, or 0 to let assentd select the best node.
    uint32_t node = 0;
    // The write and the step for `skip`. The step 0 selects the whole write.
    uint64_t skip_index = 0;
    uint32_t skip_step = 0;
    // The value of --min-fencing-number, or 0 if the option was not given.
    uint64_t min_fencing_number = 0;
    bool force = false;
    bool yes = false;
    // Set by --stale, which permits saving a state that may be outdated.
    bool allows_stale = false;
    bool omits_settings = false;
    // The number of backups to keep, or 0 to keep all.
    uint32_t keep = 0;
    // The directory in which `backup` or `restore` saves a backup, or a quarantine directory.
    std::string directory;
    // The secret of a client lease in hexadecimal. For `put`, it can also be a ttl in seconds.
    std::string lease;
    // The value of --ends-with, or empty if the option was not given.
    std::string lease_scope;
    double ttl_s = 10;
    std::string holder;
    bool no_wait = false;
    // Set by `claim --renew`.
    bool renew = false;
    // The interval of `lock --once-per`, or 0 if the option was not given.
    uint32_t once_per_interval_s = 0;
    // The command that `lock` or `try` runs, including its arguments.
    std::vector<std::string> command;
    // The number of nodes that `try` starts.
    uint32_t nodes = 3;
    // The isolation mode that `try` passes to assent-try.
    std::string isolation = "auto";
    // The port of the gateway that `try` starts, or 0.
    uint16_t gateway_port = 0;
    SetupOptions setup;
};

// The result of parsing. If `should_run` is false, the caller prints `text` and exits with
// `exit_code`. The text goes to standard output if the exit code is 0, and to standard error
// otherwise.
struct ParseResult {
    bool should_run = false;
    int exit_code = 0;
    std::string text;
    CommandLine options;
};

// Parses `arguments`, which must not include the program name.
ParseResult parse_options(std::vector<std::string> arguments);

}  // namespace assent::ctl
