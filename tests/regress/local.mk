# Regression tests. Each file covers a bug that was fixed, and fails without the fix.

# Tests of the protocol core and the ledger.
check_PROGRAMS += tests/regress/test_regress
nodist_tests_regress_test_regress_SOURCES = tests/regress/test_regress.parts.cc
EXTRA_tests_regress_test_regress_SOURCES = \
	tests/unit/consensus/core/arbiters/test_in_sync_set_availability.cc \
	tests/unit/consensus/core/arbiters/test_master_rejoins_in_sync_set.cc \
	tests/unit/consensus/core/arbiters/test_slow_first_in_sync_set.cc \
	tests/unit/consensus/core/arbiters/test_unrecorded_in_sync_set.cc \
	tests/unit/consensus/core/arbiters/test_vote_older_than_in_sync_set.cc \
	tests/unit/consensus/core/arbiters/test_weighted_votes_without_arbiter.cc \
	tests/unit/consensus/core/membership/test_crash_during_bootstrap.cc \
	tests/unit/consensus/core/membership/test_lowest_node_without_votes.cc \
	tests/unit/consensus/core/membership/test_peer_with_existing_ledger.cc \
	tests/unit/consensus/core/membership/test_single_node.cc \
	tests/unit/consensus/core/replication/test_client_id_on_lagging_node.cc \
	tests/unit/consensus/core/replication/test_evicted_client.cc \
	tests/unit/consensus/core/replication/test_pending_write_on_cpg_loss.cc \
	tests/unit/consensus/core/election/test_candidate_without_application_state.cc \
	tests/unit/consensus/core/election/test_election_backoff.cc \
	tests/unit/consensus/core/election/test_election_delay_with_slow_disk.cc \
	tests/unit/consensus/core/election/test_lost_application_store.cc \
	tests/unit/consensus/core/election/test_master_restart.cc \
	tests/unit/consensus/core/election/test_slow_master.cc \
	tests/unit/consensus/core/election/test_split_vote.cc \
	tests/unit/consensus/core/election/test_superseded_vote.cc \
	tests/unit/consensus/core/election/test_vote_recipient.cc \
	tests/unit/consensus/ledger/test_compaction_after_reset.cc \
	tests/unit/consensus/ledger/test_forged_record_in_reused_segment.cc \
	tests/unit/consensus/ledger/test_group_directory_sync.cc \
	tests/unit/consensus/ledger/test_read_during_blocked_truncation.cc \
	tests/unit/consensus/ledger/test_read_during_rewrite.cc \
	tests/unit/consensus/ledger/test_stale_state_files.cc \
	tests/unit/consensus/ledger/test_state_file_directory_sync.cc \
	tests/unit/consensus/ledger/test_state_file_write_order.cc \
	tests/unit/consensus/ledger/test_unreadable_sector.cc \
	tests/unit/consensus/core/membership/test_inherited_joint_config.cc \
	tests/unit/consensus/core/membership/test_lost_status_message.cc \
	tests/unit/consensus/core/membership/test_reordered_incarnations.cc \
	tests/unit/consensus/core/membership/test_stale_foreign_node_warning.cc \
	tests/unit/consensus/core/reads/test_lease_during_suspend.cc \
	tests/unit/consensus/core/reads/test_longest_lease_expiry.cc \
	tests/unit/consensus/core/membership/test_cancelled_write_in_compacted_ledger.cc \
	tests/unit/consensus/core/membership/test_choice_of_node.cc \
	tests/unit/consensus/core/membership/test_join_recovered_cluster.cc \
	tests/unit/consensus/core/membership/test_old_cluster_at_arbiters.cc \
	tests/unit/consensus/core/membership/test_peer_still_in_ring.cc \
	tests/unit/consensus/core/membership/test_unelectable_survivor.cc \
	tests/unit/consensus/core/replication/test_backlog_after_snapshot.cc \
	tests/unit/consensus/core/replication/test_decided_indexes_from_follower.cc \
	tests/unit/consensus/core/replication/test_distant_follower.cc \
	tests/unit/consensus/core/replication/test_fetch_of_unmatched_entries.cc \
	tests/unit/consensus/core/replication/test_fetch_source_rotation.cc \
	tests/unit/consensus/core/replication/test_full_disks.cc \
	tests/unit/consensus/core/replication/test_master_timeout_during_catch_up.cc \
	tests/unit/consensus/core/replication/test_match_with_full_disk.cc \
	tests/unit/consensus/core/replication/test_prepare_after_application_restart.cc \
	tests/unit/consensus/core/replication/test_proposal_lost_on_cpg.cc \
	tests/unit/consensus/core/replication/test_slow_fetch.cc \
	tests/unit/consensus/core/replication/test_slow_ledger_reads.cc \
	tests/unit/consensus/core/replication/test_stalled_member.cc \
	tests/unit/consensus/core/replication/test_unsynced_entry_limit.cc \
	tests/unit/consensus/core/rollback/test_changed_outcome_after_restore.cc \
	tests/unit/consensus/core/rollback/test_cluster_restored_without_arbiter.cc \
	tests/unit/consensus/core/rollback/test_compaction_point_from_restored_node.cc \
	tests/unit/consensus/core/rollback/test_diverged_histories.cc \
	tests/unit/consensus/core/rollback/test_dropped_incarnation.cc \
	tests/unit/consensus/core/rollback/test_late_heartbeat.cc \
	tests/unit/consensus/core/rollback/test_reordered_progress_reports.cc \
	tests/unit/consensus/core/rollback/test_rolled_back_ledger.cc \
	tests/unit/consensus/ledger/ledger_helpers.h \
	tests/unit/consensus/core/replica_bench.h
tests_regress_test_regress_LDADD = tests/support/libmemory_env.a \
	src/consensus/ledger/libassent_ledger.a src/daemon/group/libassent_descriptions.a \
	src/consensus/transport/libassent_transport.a src/consensus/core/libassent_invariants.a \
	src/consensus/core/libassent_core.a src/consensus/wire/libassent_wire.a \
	src/common/base/libassent_base.a $(QB_LIBS) $(proto_libs) $(GTEST_LIBS)

# Tests of libassent, through its C interface.
check_PROGRAMS += tests/regress/test_regress_lib
nodist_tests_regress_test_regress_lib_SOURCES = tests/regress/test_regress_lib.parts.cc
EXTRA_tests_regress_test_regress_lib_SOURCES = \
	tests/unit/client/libassent/test_aborted_snapshot_save.cc \
	tests/unit/client/libassent/test_handle_after_fork.cc \
	tests/unit/client/libassent/test_idle_client_id.cc \
	tests/unit/client/libassent/test_oversized_snapshot.cc \
	tests/unit/client/libassent/libassent_support.h
tests_regress_test_regress_lib_LDADD = $(libassent_test_libs)

if WITH_ROCKSDB
# Tests of the kv store.
check_PROGRAMS += tests/regress/test_regress_kv
tests_regress_test_regress_kv_SOURCES = tests/unit/daemon/kv/test_compaction_with_open_view.cc
tests_regress_test_regress_kv_LDADD = $(tests_unit_daemon_kv_test_kv_LDADD)
endif

# Tests of assentctl.
check_PROGRAMS += tests/regress/test_regress_ctl
tests_regress_test_regress_ctl_SOURCES = tests/unit/admin/assentctl/test_deeply_nested_json.cc
tests_regress_test_regress_ctl_LDADD = $(tests_unit_admin_assentctl_test_ctl_LDADD)

# Tests of the daemon.
check_PROGRAMS += tests/regress/test_regress_daemon
nodist_tests_regress_test_regress_daemon_SOURCES = tests/regress/test_regress_daemon.parts.cc
EXTRA_tests_regress_test_regress_daemon_SOURCES = \
	tests/unit/daemon/group/test_application_state_after_recovery.cc \
	tests/unit/daemon/group/test_crash_rejection_expiry.cc \
	tests/unit/daemon/group/test_reply_lost_on_reconnect.cc \
	tests/unit/daemon/group/test_reply_to_earlier_incarnation.cc \
	tests/unit/daemon/group/test_request_without_corosync.cc \
	tests/unit/daemon/group/test_watch_after_truncation.cc \
	tests/unit/daemon/group/test_watch_hides_client_id.cc \
	tests/unit/daemon/network/test_corrupt_forwarded_request.cc \
	tests/unit/daemon/assentd/test_file_descriptor_exhaustion.cc \
	tests/unit/common/net/test_stream_close_order.cc \
	tests/unit/daemon/group/snapshots/test_diverged_history.cc \
	tests/unit/daemon/group/snapshots/test_hung_sender.cc \
	tests/unit/daemon/group/snapshots/test_load_without_master.cc \
	tests/unit/daemon/group/snapshots/test_restore_during_compaction.cc \
	tests/unit/daemon/group/snapshots/test_sender_in_other_cluster.cc \
	tests/unit/daemon/group/snapshots/test_sender_restart.cc \
	tests/unit/daemon/group/attached_support.h \
	tests/unit/daemon/group/fake_environment.h \
	tests/unit/consensus/ledger/ledger_helpers.h \
	tests/unit/daemon/group/peer_snapshots_support.h \
	tests/unit/daemon/group/requests_support.h
tests_regress_test_regress_daemon_LDADD = src/daemon/group/libassent_group.a $(group_dependencies) \
	src/consensus/transport/libassent_transport.a src/daemon/app/libassent_app.a \
	src/corosync/libassent_corosync.a src/corosync/libassent_cmap.a $(settings_library) \
	tests/support/libmemory_env.a src/consensus/ledger/libassent_ledger.a $(net_test_libs) \
	$(CPG_LIBS) $(QUORUM_LIBS) $(VOTEQUORUM_LIBS) $(CMAP_LIBS) $(CFG_LIBS)
