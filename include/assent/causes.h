/**
 * @file
 * @brief The causes of errors.
 *
 * Every error has a cause, on which a program can branch. The numbers and names never change, but
 * later versions add causes, and may report a specific cause instead of a generic one. See
 * doc/reference/error-causes.md for their meanings.
 */
#ifndef ASSENT_CAUSES_H
#define ASSENT_CAUSES_H

/* clang-format off */
/** Expands X(CONSTANT, NUMBER, NAME) for every cause. */
#define ASSENT_FOR_EACH_CAUSE(X) \
    /* The generic causes. The number of each is the exit code for which it stands. */ \
    X(ASSENT_CAUSE_OTHER_ERROR, 1, "other_error") \
    X(ASSENT_CAUSE_USAGE, 64, "usage") \
    X(ASSENT_CAUSE_BAD_REQUEST, 65, "bad_request") \
    X(ASSENT_CAUSE_NOT_REACHABLE, 69, "not_reachable") \
    X(ASSENT_CAUSE_BUSY, 75, "busy") \
    X(ASSENT_CAUSE_NOT_PERMITTED, 77, "not_permitted") \
    X(ASSENT_CAUSE_BAD_CONFIGURATION, 78, "bad_configuration") \
    X(ASSENT_CAUSE_NOT_FOUND, 105, "not_found") \
    X(ASSENT_CAUSE_UNAVAILABLE, 106, "unavailable") \
    X(ASSENT_CAUSE_NEEDS_FORCE, 107, "needs_force") \
    X(ASSENT_CAUSE_COMPARE_FAILED, 108, "compare_failed") \
    X(ASSENT_CAUSE_CANCELLED, 109, "cancelled") \
    X(ASSENT_CAUSE_OUTCOME_UNKNOWN, 112, "outcome_unknown") \
    X(ASSENT_CAUSE_NOT_ACKNOWLEDGED, 113, "not_acknowledged") \
    X(ASSENT_CAUSE_NO_MASTER, 114, "no_master") \
    X(ASSENT_CAUSE_TIMED_OUT, 124, "timed_out") \
    /* The causes that concern one request, session or command. */ \
    X(ASSENT_CAUSE_UNKNOWN_GROUP, 200, "unknown_group") \
    X(ASSENT_CAUSE_GROUP_NOT_OPEN, 201, "group_not_open") \
    X(ASSENT_CAUSE_WRITE_TOO_LARGE, 202, "write_too_large") \
    X(ASSENT_CAUSE_OVERLOADED, 203, "overloaded") \
    X(ASSENT_CAUSE_SEQUENCE_REUSED, 204, "sequence_reused") \
    X(ASSENT_CAUSE_CLIENT_ID_EXPIRED, 205, "client_id_expired") \
    X(ASSENT_CAUSE_WRITE_OUT_OF_ORDER, 206, "write_out_of_order") \
    X(ASSENT_CAUSE_WRITE_REJECTED, 207, "write_rejected") \
    X(ASSENT_CAUSE_WRITE_SKIPPED, 208, "write_skipped") \
    X(ASSENT_CAUSE_RESULT_UNAVAILABLE, 209, "result_unavailable") \
    X(ASSENT_CAUSE_MASTER_LOST, 210, "master_lost") \
    X(ASSENT_CAUSE_HANDOVER_FAILED, 211, "handover_failed") \
    X(ASSENT_CAUSE_NO_PEER_CONNECTION, 212, "no_peer_connection") \
    X(ASSENT_CAUSE_REPLICA_NOT_CURRENT, 213, "replica_not_current") \
    X(ASSENT_CAUSE_NO_APPLICATION, 214, "no_application") \
    X(ASSENT_CAUSE_APPLICATION_BEHIND, 215, "application_behind") \
    X(ASSENT_CAUSE_QUERY_REFUSED, 216, "query_refused") \
    X(ASSENT_CAUSE_QUERY_INTERRUPTED, 217, "query_interrupted") \
    X(ASSENT_CAUSE_INVALID_STORE, 218, "invalid_store") \
    X(ASSENT_CAUSE_RESTORE_IN_PROGRESS, 219, "restore_in_progress") \
    X(ASSENT_CAUSE_LOCK_HELD, 220, "lock_held") \
    X(ASSENT_CAUSE_LEASE_ENDED, 221, "lease_ended") \
    X(ASSENT_CAUSE_DAEMON_UNRESPONSIVE, 222, "daemon_unresponsive") \
    X(ASSENT_CAUSE_KEY_NOT_ACCEPTED, 223, "key_not_accepted") \
    X(ASSENT_CAUSE_SETTINGS_NOT_CURRENT, 224, "settings_not_current") \
    X(ASSENT_CAUSE_CHECK_FAILED, 226, "check_failed") \
    X(ASSENT_CAUSE_NOT_CONFIRMED, 227, "not_confirmed") \
    X(ASSENT_CAUSE_MEMBERSHIP_ENDED, 228, "membership_ended") \
    X(ASSENT_CAUSE_NAME_IN_USE, 229, "name_in_use") \
    X(ASSENT_CAUSE_RESULTS_DIFFER, 230, "results_differ") \
    /* The causes that concern the state of the group. */ \
    X(ASSENT_CAUSE_NO_VIEW, 1001, "no_view") \
    X(ASSENT_CAUSE_NOT_QUORATE, 1002, "not_quorate") \
    X(ASSENT_CAUSE_OTHER_HAS_LEDGER, 1003, "other_has_ledger") \
    X(ASSENT_CAUSE_NOT_BOOTSTRAPPED, 1004, "not_bootstrapped") \
    X(ASSENT_CAUSE_DATA_QUARANTINED, 1005, "data_quarantined") \
    X(ASSENT_CAUSE_AWAITING_BOOTSTRAP, 1006, "awaiting_bootstrap") \
    X(ASSENT_CAUSE_FOREIGN_CLUSTER, 1007, "foreign_cluster") \
    X(ASSENT_CAUSE_REMOVED_FROM_NODELIST, 1008, "removed_from_nodelist") \
    X(ASSENT_CAUSE_ARBITERS_UNREACHABLE, 1010, "arbiters_unreachable") \
    X(ASSENT_CAUSE_IN_SYNC_NODES_MISSING, 1011, "in_sync_nodes_missing") \
    X(ASSENT_CAUSE_NO_MAJORITY, 1012, "no_majority") \
    X(ASSENT_CAUSE_MASTER_DIVERGED, 1014, "master_diverged") \
    X(ASSENT_CAUSE_NO_CONNECTION, 1015, "no_connection") \
    X(ASSENT_CAUSE_MASTER_JUST_ELECTED, 1016, "master_just_elected") \
    X(ASSENT_CAUSE_HISTORIES_DIVERGED, 1017, "histories_diverged") \
    X(ASSENT_CAUSE_ROLLBACK_NEEDS_ALL_NODES, 1018, "rollback_needs_all_nodes") \
    X(ASSENT_CAUSE_LEDGER_EMPTY, 1019, "ledger_empty") \
    X(ASSENT_CAUSE_MAJORITY_UNRESPONSIVE, 1020, "majority_unresponsive") \
    X(ASSENT_CAUSE_NO_MASTER_DISKS_FULL, 1021, "no_master_disks_full") \
    X(ASSENT_CAUSE_ROLLBACK_AWAITS_MASTER, 1022, "rollback_awaits_master") \
    X(ASSENT_CAUSE_NON_VOTER_IS_AHEAD, 1023, "non_voter_is_ahead") \
    X(ASSENT_CAUSE_ELECTION_IN_PROGRESS, 1024, "election_in_progress") \
    X(ASSENT_CAUSE_AWAITING_VOTERS_AFTER_BOOT, 1026, "awaiting_voters_after_boot") \
    X(ASSENT_CAUSE_VOTERS_BOOTING, 1027, "voters_booting") \
    X(ASSENT_CAUSE_ARBITERS_BOOTING, 1028, "arbiters_booting") \
    X(ASSENT_CAUSE_CONFIRMED_ENTRIES_MISSING, 1029, "confirmed_entries_missing") \
    X(ASSENT_CAUSE_DISKS_FULL, 1030, "disks_full") \
    X(ASSENT_CAUSE_MASTER_DISK_FULL, 1031, "master_disk_full") \
    X(ASSENT_CAUSE_APPLICATIONS_UNAVAILABLE, 1032, "applications_unavailable") \
    X(ASSENT_CAUSE_EPOCH_NOT_CONFIRMED, 1034, "epoch_not_confirmed") \
    X(ASSENT_CAUSE_HANDOVER_IN_PROGRESS, 1035, "handover_in_progress") \
    X(ASSENT_CAUSE_ALL_WRITES_REJECTED, 1036, "all_writes_rejected") \
    X(ASSENT_CAUSE_MASTER_APPLICATION_UNAVAILABLE, 1037, "master_application_unavailable") \
    X(ASSENT_CAUSE_AWAITING_RESTORE, 1039, "awaiting_restore") \
    X(ASSENT_CAUSE_BOOTSTRAP_IN_PROGRESS, 1080, "bootstrap_in_progress") \
    X(ASSENT_CAUSE_CLUSTER_EXISTS, 1083, "cluster_exists") \
    X(ASSENT_CAUSE_BOOTSTRAP_NEEDS_FORCE, 1084, "bootstrap_needs_force") \
    X(ASSENT_CAUSE_FIX_NODELIST, 1085, "fix_nodelist") \
    X(ASSENT_CAUSE_FOREIGN_OR_RECOVERED_CLUSTER, 1086, "foreign_or_recovered_cluster") \
    X(ASSENT_CAUSE_OTHER_NODE_IS_AHEAD, 1087, "other_node_is_ahead") \
    X(ASSENT_CAUSE_NODE_STILL_IN_RING, 1088, "node_still_in_ring") \
    X(ASSENT_CAUSE_NO_LEDGER, 1089, "no_ledger") \
    X(ASSENT_CAUSE_MAJORITY_NOT_QUORATE, 1090, "majority_not_quorate") \
    X(ASSENT_CAUSE_DIVERGED_MASTER_EXISTS, 1091, "diverged_master_exists") \
    X(ASSENT_CAUSE_MASTER_EXISTS, 1092, "master_exists") \
    X(ASSENT_CAUSE_MAJORITY_PRESENT, 1093, "majority_present") \
    X(ASSENT_CAUSE_RECOVERY_PLAN, 1094, "recovery_plan") \
    X(ASSENT_CAUSE_SKIP_TARGET_UNDECIDED, 1112, "skip_target_undecided") \
    X(ASSENT_CAUSE_LOSSES_RECORDED, 1113, "losses_recorded") \
    X(ASSENT_CAUSE_NO_LOSS, 1114, "no_loss") \
    X(ASSENT_CAUSE_ACCEPT_LOSS_ELSEWHERE, 1116, "accept_loss_elsewhere")

/** The cause of an error. */
typedef enum {
    /** There was no error. */
    ASSENT_CAUSE_NONE = 0,
#define ASSENT_DEFINE_CAUSE(constant, number, name) constant = (number),
    ASSENT_FOR_EACH_CAUSE(ASSENT_DEFINE_CAUSE)
#undef ASSENT_DEFINE_CAUSE
    /** Not a cause. It makes the type large enough for the causes of later versions. */
    ASSENT_CAUSE_LIMIT = 0x7fffffff
} assent_cause_t;
/* clang-format on */

#endif
