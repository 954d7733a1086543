// The table of all commands.
#pragma once

#include "admin/assentctl/command.h"

namespace assent::ctl {

const CommandTable& get_command_table();

// The factories of the commands, one line for each source file.
CommandFactory make_backup;
CommandFactory make_call;
CommandFactory make_check, make_status;
CommandFactory make_lock, make_lease_grant, make_lease_renew, make_lease_end, make_lease_list;
CommandFactory make_cluster_create, make_cluster_token, make_cluster_join, make_cluster_remove,
    make_cluster_leave, make_cluster_rekey, make_node_drain, make_node_resume, make_repair_recover;
CommandFactory make_config_get, make_config_set, make_config_export, make_config_apply,
    make_group_add, make_group_remove, make_arbiter_add, make_arbiter_remove, make_key_add,
    make_key_list, make_key_rotate, make_key_revoke, make_key_trust_local, make_group_list,
    make_arbiter_list;
CommandFactory make_completion;
CommandFactory make_read, make_write, make_debug_outcome, make_debug_sessions;
CommandFactory make_force_quorum;
CommandFactory make_ledger_status, make_ledger_verify, make_ledger_dump;
CommandFactory make_machine_log, make_machine_dump, make_machine_diff, make_machine_checkpoint,
    make_machine_keys, make_machine_upgrade, make_machine_clear;
CommandFactory make_master_show, make_handover;
CommandFactory make_put, make_get, make_del, make_cas, make_scan;
CommandFactory make_repair_bootstrap, make_repair_new_history, make_repair_accept_loss,
    make_repair_skip;
CommandFactory make_repair_replica;
CommandFactory make_report;
CommandFactory make_restore, make_group_import;
CommandFactory make_send, make_subscribe, make_member_list, make_member_forget;
CommandFactory make_try;
CommandFactory make_txn;
CommandFactory make_wait;
CommandFactory make_watch;

}  // namespace assent::ctl
