/* Prints the sizes, offsets and constants that assent.h compiles into programs, or with the
 * argument "unstable", those of runtime.h and machine.h. This file is pedantic C99. */
#include <assent/assent.h>
#include <assent/machine.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#define SIZE(type) printf("%s %u\n", #type, (unsigned)sizeof(type))
#define FIELD(type, field) printf("%s.%s %u\n", #type, #field, (unsigned)offsetof(type, field))
#define NUMBER(name) printf("%s %d\n", #name, (int)(name))

static void requests(void) {
    SIZE(assent_handle_t);
    SIZE(assent_cluster_id_t);
    SIZE(assent_write_id_t);
    FIELD(assent_write_id_t, sequence);
    SIZE(assent_reply_t);
    FIELD(assent_reply_t, outcome);
    FIELD(assent_reply_t, error);
    FIELD(assent_reply_t, exit_code);
    FIELD(assent_reply_t, index);
    FIELD(assent_reply_t, epoch);
    FIELD(assent_reply_t, id);
    FIELD(assent_reply_t, data);
    FIELD(assent_reply_t, length);
    FIELD(assent_reply_t, reason);
    FIELD(assent_reply_t, cause);
    FIELD(assent_reply_t, receipts);
    FIELD(assent_reply_t, receipt_count);
    SIZE(assent_watched_t);
    FIELD(assent_watched_t, event);
    FIELD(assent_watched_t, index);
    FIELD(assent_watched_t, id);
    FIELD(assent_watched_t, data);
    FIELD(assent_watched_t, length);
    FIELD(assent_watched_t, error);
    FIELD(assent_watched_t, exit_code);
    FIELD(assent_watched_t, reason);
    FIELD(assent_watched_t, position);
    SIZE(assent_state_t);
    FIELD(assent_state_t, connected);
    FIELD(assent_state_t, max_request_bytes);
    FIELD(assent_state_t, cluster);
    FIELD(assent_state_t, connects);
}

static void model(void) {
    SIZE(assent_entry_t);
    FIELD(assent_entry_t, prepare_token);
    FIELD(assent_entry_t, data);
    FIELD(assent_entry_t, time_us);
    FIELD(assent_entry_t, seed);
    FIELD(assent_entry_t, node);
    FIELD(assent_entry_t, version);
    FIELD(assent_entry_t, elapsed_us);
    FIELD(assent_entry_t, history);
    FIELD(assent_entry_t, fencing_number);
    FIELD(assent_entry_t, skipped_steps);
    FIELD(assent_entry_t, skipped_step_count);
    FIELD(assent_entry_t, caller);
    FIELD(assent_entry_t, pid);
    FIELD(assent_entry_t, member);
    SIZE(assent_caller_t);
    FIELD(assent_caller_t, is_privileged);
    SIZE(assent_application_state_t);
    FIELD(assent_application_state_t, state);
    FIELD(assent_application_state_t, exit_code);
    FIELD(assent_application_state_t, reason);
    FIELD(assent_application_state_t, cluster);
    FIELD(assent_application_state_t, next);
    FIELD(assent_application_state_t, history);
    SIZE(assent_model_v1_data_t);
    FIELD(assent_model_v1_data_t, flags);
    FIELD(assent_model_v1_data_t, address);
    FIELD(assent_model_v1_data_t, group);
    FIELD(assent_model_v1_data_t, program);
    FIELD(assent_model_v1_data_t, timeout_ms);
    FIELD(assent_model_v1_data_t, max_pending);
    FIELD(assent_model_v1_data_t, spool);
    FIELD(assent_model_v1_data_t, connection);
    FIELD(assent_model_v1_data_t, prepare);
    FIELD(assent_model_v1_data_t, snapshot_load);
    FIELD(assent_model_v1_data_t, digest);
    FIELD(assent_model_v1_data_t, promised);
    FIELD(assent_model_v1_data_t, key_file);
    FIELD(assent_model_v1_data_t, checkpoint_requested);
    FIELD(assent_model_v1_data_t, version);
    FIELD(assent_model_v1_data_t, validity);
    FIELD(assent_model_v1_data_t, snapshot_test);
    NUMBER(ASSENT_FAIL_FAST);
    NUMBER(ASSENT_STAMP_WRITES);
    NUMBER(ASSENT_USE_DISK_RESERVE);
    NUMBER(ASSENT_READ_BARRIER);
    NUMBER(ASSENT_READ_NEAREST);
    NUMBER(ASSENT_READ_MASTER_LOCAL);
    NUMBER(ASSENT_IDENTIFY_CALLER);
    NUMBER(ASSENT_EXISTING_DATA);
}

static void receipts(void) {
    SIZE(assent_receipt_t);
    FIELD(assent_receipt_t, pid);
    FIELD(assent_receipt_t, member);
    FIELD(assent_receipt_t, name);
    FIELD(assent_receipt_t, has_acknowledged);
    FIELD(assent_receipt_t, has_result);
    FIELD(assent_receipt_t, result);
    FIELD(assent_receipt_t, result_length);
    SIZE(assent_acks_t);
    FIELD(assent_acks_t, nodes);
    FIELD(assent_acks_t, node_count);
    NUMBER(ASSENT_ACKS_ALL);
}

static void members(void) {
    SIZE(assent_process_t);
    FIELD(assent_process_t, node);
    FIELD(assent_process_t, pid);
    FIELD(assent_process_t, name);
    FIELD(assent_process_t, join_index);
    FIELD(assent_process_t, flags);
    FIELD(assent_process_t, reason);
    SIZE(assent_membership_t);
    FIELD(assent_membership_t, member_count);
    FIELD(assent_membership_t, left);
    FIELD(assent_membership_t, left_count);
    FIELD(assent_membership_t, joined);
    FIELD(assent_membership_t, joined_count);
    SIZE(assent_join_options_t);
    FIELD(assent_join_options_t, flags);
    FIELD(assent_join_options_t, name);
    FIELD(assent_join_options_t, id);
    FIELD(assent_join_options_t, member_timeout_ms);
    FIELD(assent_join_options_t, timeout_ms);
    SIZE(assent_member_event_t);
    FIELD(assent_member_event_t, kind);
    FIELD(assent_member_event_t, index);
    FIELD(assent_member_event_t, fencing_number);
    FIELD(assent_member_event_t, may_be_repeated);
    FIELD(assent_member_event_t, process);
    FIELD(assent_member_event_t, data);
    FIELD(assent_member_event_t, length);
    FIELD(assent_member_event_t, membership);
    FIELD(assent_member_event_t, gap_from);
    FIELD(assent_member_event_t, max_write_bytes);
    FIELD(assent_member_event_t, error);
    FIELD(assent_member_event_t, exit_code);
    FIELD(assent_member_event_t, cause);
    FIELD(assent_member_event_t, reason);
    NUMBER(ASSENT_MEMBER_REPLACED);
    NUMBER(ASSENT_JOIN_APPLICATION);
    NUMBER(ASSENT_EVENT_ENDED);
}

static void claims(void) {
    SIZE(assent_claim_options_t);
    FIELD(assent_claim_options_t, flags);
    FIELD(assent_claim_options_t, name);
    FIELD(assent_claim_options_t, holder);
    FIELD(assent_claim_options_t, ends_with);
    FIELD(assent_claim_options_t, ttl_ms);
    SIZE(assent_claim_state_t);
    FIELD(assent_claim_state_t, stage);
    FIELD(assent_claim_state_t, fencing_number);
    FIELD(assent_claim_state_t, valid_for_ms);
    FIELD(assent_claim_state_t, error);
    FIELD(assent_claim_state_t, exit_code);
    FIELD(assent_claim_state_t, reason);
    SIZE(assent_claimant_t);
    FIELD(assent_claimant_t, ends_with);
    FIELD(assent_claimant_t, name);
    FIELD(assent_claimant_t, holder);
    FIELD(assent_claimant_t, fencing_number);
    FIELD(assent_claimant_t, since_ms);
    FIELD(assent_claimant_t, node);
    FIELD(assent_claimant_t, ttl_ms);
    SIZE(assent_op_t);
    FIELD(assent_op_t, key);
    FIELD(assent_op_t, key_length);
    FIELD(assent_op_t, value);
    FIELD(assent_op_t, value_length);
    FIELD(assent_op_t, number);
    NUMBER(ASSENT_ENDS_WITH_BOOT);
    NUMBER(ASSENT_CLAIM_NO_WAIT);
    NUMBER(ASSENT_CLAIM_ENDED);
    NUMBER(ASSENT_DELETE);
}

static void hooks(void) {
    SIZE(assent_method_counters_t);
    FIELD(assent_method_counters_t, calls);
    FIELD(assent_method_counters_t, errors);
    FIELD(assent_method_counters_t, duration_us);
    SIZE(assent_report_t);
    FIELD(assent_report_t, active_version);
    FIELD(assent_report_t, is_upgrade_held);
    FIELD(assent_report_t, pending_version);
    FIELD(assent_report_t, methods);
    FIELD(assent_report_t, method_count);
    FIELD(assent_report_t, faults);
    FIELD(assent_report_t, fault_count);
    SIZE(assent_fault_t);
    FIELD(assent_fault_t, message);
    FIELD(assent_fault_t, index);
    FIELD(assent_fault_t, count);
    NUMBER(ASSENT_LATE_DIGESTS);
    NUMBER(ASSENT_TRACK_QUERIES);
    NUMBER(ASSENT_PREFER_SNAPSHOTS);
    NUMBER(ASSENT_COMMON_DIGESTS);
    NUMBER(ASSENT_JOIN_OWN_FORMAT);
    NUMBER(ASSENT_JOIN_RETURNING);
}

static void machines(void) {
    SIZE(assent_result_t);
    FIELD(assent_result_t, status);
    FIELD(assent_result_t, exit_code);
    FIELD(assent_result_t, index);
    FIELD(assent_result_t, data);
    FIELD(assent_result_t, length);
    FIELD(assent_result_t, error_name);
    FIELD(assent_result_t, message);
    FIELD(assent_result_t, watch);
    FIELD(assent_result_t, flags);
    FIELD(assent_result_t, cause);
    SIZE(assent_method_t);
    FIELD(assent_method_t, kind);
    FIELD(assent_method_t, signature);
    FIELD(assent_method_t, flags);
    SIZE(assent_member_t);
    FIELD(assent_member_t, node);
    FIELD(assent_member_t, is_replica);
    SIZE(assent_context_t);
    FIELD(assent_context_t, time_us);
    FIELD(assent_context_t, index);
    FIELD(assent_context_t, seed);
    FIELD(assent_context_t, sender);
    FIELD(assent_context_t, sender_node);
    FIELD(assent_context_t, is_sender_member);
    FIELD(assent_context_t, members);
    FIELD(assent_context_t, member_count);
    FIELD(assent_context_t, principal);
    FIELD(assent_context_t, sender_pid);
    FIELD(assent_context_t, reason);
    SIZE(assent_machine_type_t);
    FIELD(assent_machine_type_t, version);
    FIELD(assent_machine_type_t, methods);
    FIELD(assent_machine_type_t, method_count);
    FIELD(assent_machine_type_t, schema);
    FIELD(assent_machine_type_t, schema_length);
    FIELD(assent_machine_type_t, check_arguments);
    FIELD(assent_machine_type_t, execute);
    FIELD(assent_machine_type_t, handle_event);
    FIELD(assent_machine_type_t, create);
    FIELD(assent_machine_type_t, upgrade);
    FIELD(assent_machine_type_t, save);
    FIELD(assent_machine_type_t, load);
    FIELD(assent_machine_type_t, fork);
    FIELD(assent_machine_type_t, status);
    FIELD(assent_machine_type_t, previous);
    SIZE(assent_replica_options_t);
    FIELD(assent_replica_options_t, flags);
    FIELD(assent_replica_options_t, group);
    FIELD(assent_replica_options_t, directory);
    FIELD(assent_replica_options_t, address);
    FIELD(assent_replica_options_t, checkpoint_bytes);
    FIELD(assent_replica_options_t, member_timeout_ms);
    FIELD(assent_replica_options_t, log);
    FIELD(assent_replica_options_t, mastership);
    FIELD(assent_replica_options_t, ready);
    FIELD(assent_replica_options_t, changed);
    SIZE(assent_client_options_t);
    FIELD(assent_client_options_t, timeout_ms);
    FIELD(assent_client_options_t, group);
    FIELD(assent_client_options_t, address);
    FIELD(assent_client_options_t, key_file);
    FIELD(assent_client_options_t, replica);
    FIELD(assent_client_options_t, fencing_number);
    SIZE(assent_call_t);
    FIELD(assent_call_t, kind);
    FIELD(assent_call_t, method);
    FIELD(assent_call_t, arguments);
    FIELD(assent_call_t, length);
    FIELD(assent_call_t, level);
    FIELD(assent_call_t, version);
    FIELD(assent_call_t, flags);
    FIELD(assent_call_t, idempotency_key);
    FIELD(assent_call_t, on_behalf_of);
    SIZE(assent_step_t);
    FIELD(assent_step_t, version);
    FIELD(assent_step_t, time_us);
    FIELD(assent_step_t, index);
    FIELD(assent_step_t, seed);
    FIELD(assent_step_t, client);
    FIELD(assent_step_t, node);
    FIELD(assent_step_t, event);
    FIELD(assent_step_t, call);
    FIELD(assent_step_t, principal);
    FIELD(assent_step_t, announced);
    SIZE(assent_machine_position_t);
    FIELD(assent_machine_position_t, index);
    FIELD(assent_machine_position_t, time_us);
    NUMBER(ASSENT_RESULT_RESTORED);
    NUMBER(ASSENT_RESULT_FINAL);
    NUMBER(ASSENT_RESULT_CONTACT_LOST);
    NUMBER(ASSENT_RESULT_CONTACT_REGAINED);
    NUMBER(ASSENT_SIGNAL_READINESS);
    NUMBER(ASSENT_MAX_RESULT_BYTES);
    NUMBER(ASSENT_CALL_OK);
    NUMBER(ASSENT_CALL_REFUSED);
    NUMBER(ASSENT_CALL_INVALID);
    NUMBER(ASSENT_CALL_UNSUPPORTED);
    NUMBER(ASSENT_CALL_FAILED);
    NUMBER(ASSENT_CALL_NO_RESULT);
    NUMBER(ASSENT_CALL_FENCED);
    NUMBER(ASSENT_CALL_NOT_DONE);
    NUMBER(ASSENT_CALL_OUTCOME_UNKNOWN);
    NUMBER(ASSENT_CALL_FATAL);
    NUMBER(ASSENT_METHOD_UNSPECIFIED);
    NUMBER(ASSENT_METHOD_COMMAND);
    NUMBER(ASSENT_METHOD_QUERY);
    NUMBER(ASSENT_METHOD_INTERNAL);
    NUMBER(ASSENT_METHOD_USE_DISK_RESERVE);
    NUMBER(ASSENT_METHOD_SHARE_WATCHES);
    NUMBER(ASSENT_ANY_CALLER);
    NUMBER(ASSENT_SAME_PRINCIPAL);
    NUMBER(ASSENT_SAME_CLIENT);
    NUMBER(ASSENT_CLIENT_JOINED);
    NUMBER(ASSENT_CLIENT_LEFT);
    NUMBER(ASSENT_NODE_JOINED);
    NUMBER(ASSENT_NODE_LEFT);
}

int main(int argc, char** argv) {
    if (argc > 1 && strcmp(argv[1], "unstable") == 0) {
        members();
        hooks();
        machines();
        return 0;
    }
    requests();
    model();
    receipts();
    claims();
    NUMBER(ASSENT_MODEL_V1);
    NUMBER(ASSENT_ANSWERED);
    NUMBER(ASSENT_CONFIRMED);
    NUMBER(ASSENT_CANCELLED);
    NUMBER(ASSENT_UNKNOWN);
    NUMBER(ASSENT_NOT_DONE);
    NUMBER(ASSENT_DETACHED);
    NUMBER(ASSENT_ATTACHED);
    NUMBER(ASSENT_REFUSED);
    NUMBER(ASSENT_READ_LINEARIZABLE);
    NUMBER(ASSENT_READ_LOCAL);
    NUMBER(ASSENT_READ_APPLIED_AFTER);
    NUMBER(ASSENT_WATCH_WRITE);
    NUMBER(ASSENT_WATCH_PROGRESS);
    NUMBER(ASSENT_WATCH_ENDED);
    NUMBER(ASSENT_WATCH_DELETED);
    NUMBER(ASSENT_WATCH_DELETED_UNKNOWN);
    NUMBER(ASSENT_WATCH_DELETED_KEYS);
    return 0;
}
