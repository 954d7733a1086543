#include "admin/assentctl/table.h"

namespace assent::ctl {
namespace {

constexpr const char* kHelpFooter = R"(
KEY, VALUE and PREFIX can contain any bytes. A VALUE of "-" is read from standard input.
"--" marks the end of the options. --yes confirms, and --force=CHECK overrides a named check.

Exit codes:
    0  success                          105  no such key
    1  other error                      106  no quorum, or no majority of applications
   64  usage error                      107  --force is required
   65  invalid or oversized data        108  already exists, or comparison failed
   69  assentd is not reachable         109  cancelled: the write will never take effect
   75  busy; try again                  112  outcome unknown: the write may still take effect
   77  permission denied                113  confirmed, but not acknowledged in time
   78  invalid configuration            114  no master
                                        124  timed out before the request was sent

Examples:
  assentctl status
  assentctl put color green
  assentctl get color
  assentctl -o json scan app/ | jq .
  assentctl lock backup -- rsync -a /srv/ vault:/srv/
  assentctl call pool allocate '["web1", 3600]'
  assentctl -t 2 put big - < file)";

}  // namespace

const CommandTable& get_command_table() {
    // clang-format off
    static const CommandTable table{.sections = {
    {"Health", {
        {"status", "show the cluster's health, or a group's details with -g", make_status},
        {"check", "print only the findings, and fail if one is serious", make_check},
        {"wait", "wait until the groups are writable, redundant or healthy", make_wait},
        {"report", "collect status, logs and configuration, without secrets", make_report}}},
    {"Administration", {
        {"cluster", "create a cluster, and add, replace or remove nodes"},
        {"cluster create", "set up and start the first node of a cluster", make_cluster_create},
        {"cluster token", "print a secret token with which one host can join", make_cluster_token},
        {"cluster join", "make this host a node of a cluster", make_cluster_join},
        {"cluster remove", "remove another node from the cluster", make_cluster_remove},
        {"cluster leave", "remove this node, and release the host", make_cluster_leave},
        {"cluster rekey", "replace corosync's key on all nodes", make_cluster_rekey},
        {"node", "prepare this node for maintenance"},
        {"node drain", "move all masters away, unless a group needs this node", make_node_drain},
        {"node resume", "end a drain without stopping this node", make_node_resume},
        {"group", "list, add, import or remove groups"},
        {"group list", "list the groups with their applications and masters", make_group_list},
        {"group add", "create a group on all nodes", make_group_add},
        {"group import", "start a group from this node's existing data", make_group_import},
        {"group remove", "stop a group on all nodes, and rename its data", make_group_remove},
        {"arbiter", "manage the arbiters, which vote when nodes are missing"},
        {"arbiter list", "list the arbiters with their states", make_arbiter_list},
        {"arbiter add", "give the cluster's key to an arbiter, and use it", make_arbiter_add},
        {"arbiter remove", "stop using an arbiter on all nodes", make_arbiter_remove},
        {"master", "show or move the master", make_master_show},
        {"master move", "transfer mastership to another node", make_handover},
        {"config", "show or change the cluster's settings"},
        {"config get", "print one setting, or all that are set", make_config_get},
        {"config set", "change settings on all nodes", make_config_set},
        {"config export", "print all settings in the form that apply reads", make_config_export},
        {"config apply", "take the settings from a file", make_config_apply},
        {"key", "manage the keys of remote clients"},
        {"key add", "create a key with permissions, and print it", make_key_add},
        {"key list", "list the keys with their sessions and permissions", make_key_list},
        {"key rotate", "add a new secret for a key, and print it", make_key_rotate},
        {"key revoke", "delete a key on all nodes, and close its sessions", make_key_revoke},
        {"key trust-local", "accept keys on a node that has no quorum", make_key_trust_local}}},
    {"Backups", {
        {"backup", "save all groups and the settings, or verify a backup", make_backup},
        {"restore", "return all nodes to a backup", make_restore}}},
    {"Keys, locks and leases", {
        {"get", "print the value of a key, followed by a newline", make_get},
        {"put", "set a key", make_put},
        {"del", "delete a key; succeeds even if the key does not exist", make_del},
        {"cas", "set a key to NEW if its current value is OLD", make_cas},
        {"scan", "print the keys that start with PREFIX, and their values", make_scan},
        {"txn", "compare and change several keys atomically", make_txn},
        {"watch", "print the changes of keys as they occur", make_watch},
        {"lock", "hold a lock, usually while a command runs, or list or release locks", make_lock},
        {"lease", "manage leases, which limit the lifetime of keys and locks"},
        {"lease grant", "create a lease and print it", make_lease_grant},
        {"lease renew", "reset a lease's TTL; exits with 109 if it has ended", make_lease_renew},
        {"lease end", "end a lease, and with it its keys and its lock", make_lease_end},
        {"lease list", "list all leases (requires the admin permission)", make_lease_list}}},
    {"Attached applications", {
        {"write", "send standard input to the application as a write", make_write},
        {"read", "send standard input to the application as a query", make_read}}},
    {"Messages and members", {
        {"send", "send a message, and show who has processed it", make_send},
        {"subscribe", "print messages, joins and departures", make_subscribe},
        {"member", "list the processes that have joined a group"},
        {"member list", "list the members and the kept positions", make_member_list},
        {"member forget", "discard the position of a subscriber", make_member_forget}}},
#ifdef ASSENT_WITH_MACHINE
    {"State machines", {
        {"call", "call a method of a state machine, or list its methods", make_call},
        {"machine", "inspect or upgrade the state machine of a group"},
        {"machine log", "print the confirmed commands with their arguments", make_machine_log},
        {"machine dump", "print the state of this node or of SOURCE as JSON", make_machine_dump},
        {"machine diff", "compare two states; exits with code 1 if they differ", make_machine_diff},
        {"machine checkpoint", "make this replica write a checkpoint", make_machine_checkpoint},
        {"machine keys", "show the idempotency keys' usage, or change limits", make_machine_keys},
        {"machine upgrade", "switch to the newer version, irreversibly", make_machine_upgrade},
        {"machine clear", "forget the faults that the status reports", make_machine_clear},
#else
    {"Development", {
#endif
        {"try", "run a temporary cluster on this machine", make_try}}},
    {"Repair and debugging", {
        {"repair", "resume service after data or nodes were lost"},
        {"repair recover", "continue after the permanent loss of a majority", make_repair_recover},
        {"repair new-history", "declare that all disks were rolled back", make_repair_new_history},
        {"repair force-quorum", "give corosync quorum without the other nodes", make_force_quorum},
        {"repair accept-loss", "give up confirmed writes that were lost", make_repair_accept_loss},
        {"repair skip", "make all replicas omit a command that crashes them", make_repair_skip},
        {"repair replica", "reload this node's application from a backup", make_repair_replica},
        {"repair bootstrap", "create the groups that have no data anywhere", make_repair_bootstrap},
        {"debug", "inspect the ledger and sessions, or send raw requests (unstable)"},
        {"debug ledger", "inspect this node's ledger"},
        {"debug ledger status", "show its size and why entries are retained", make_ledger_status},
        {"debug ledger verify", "check it for corruption; stop assentd first", make_ledger_verify},
        {"debug ledger dump", "print its entries; stop assentd first", make_ledger_dump},
        {"debug outcome", "show the final outcome of an earlier write", make_debug_outcome},
        {"debug sessions", "list this node's clients and their keys", make_debug_sessions}}},
    {"Shell", {
        {"completion", "print a shell completion script", make_completion}}}},
    .footer = kHelpFooter};
    // clang-format on
    return table;
}

}  // namespace assent::ctl
