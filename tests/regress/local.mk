# Regression tests. Each file covers a bug that was fixed, and fails without the fix.

# Tests of the protocol core and the ledger.
check_PROGRAMS += tests/regress/test_regress
nodist_tests_regress_test_regress_SOURCES = tests/regress/test_regress.parts.cc
EXTRA_tests_regress_test_regress_SOURCES = \
	tests/regress/arbiters/in_sync_set_availability.cc \
	tests/regress/arbiters/master_rejoins_in_sync_set.cc \
	tests/regress/arbiters/slow_first_in_sync_set.cc \
	tests/regress/arbiters/unrecorded_in_sync_set.cc \
	tests/regress/arbiters/vote_older_than_in_sync_set.cc \
	tests/regress/arbiters/weighted_votes_without_arbiter.cc \
	tests/regress/bootstrap/crash_during_bootstrap.cc \
	tests/regress/bootstrap/lowest_node_without_votes.cc \
	tests/regress/bootstrap/peer_with_existing_ledger.cc \
	tests/regress/bootstrap/single_node.cc \
	tests/regress/clients/client_id_on_lagging_node.cc \
	tests/regress/clients/evicted_client.cc \
	tests/regress/clients/pending_write_on_cpg_loss.cc \
	tests/regress/election/candidate_without_application_state.cc \
	tests/regress/election/election_backoff.cc \
	tests/regress/election/election_delay_with_slow_disk.cc \
	tests/regress/election/lost_application_store.cc \
	tests/regress/election/master_restart.cc \
	tests/regress/election/slow_master.cc \
	tests/regress/election/split_vote.cc \
	tests/regress/election/superseded_vote.cc \
	tests/regress/election/vote_recipient.cc \
	tests/regress/ledger/compaction_after_reset.cc \
	tests/regress/ledger/forged_record_in_reused_segment.cc \
	tests/regress/ledger/group_directory_sync.cc \
	tests/regress/ledger/read_during_blocked_truncation.cc \
	tests/regress/ledger/read_during_rewrite.cc \
	tests/regress/ledger/stale_state_files.cc \
	tests/regress/ledger/state_file_directory_sync.cc \
	tests/regress/ledger/state_file_write_order.cc \
	tests/regress/ledger/unreadable_sector.cc \
	tests/regress/membership/inherited_joint_config.cc \
	tests/regress/membership/lost_status_message.cc \
	tests/regress/membership/reordered_incarnations.cc \
	tests/regress/membership/stale_foreign_node_warning.cc \
	tests/regress/reads/lease_during_suspend.cc \
	tests/regress/reads/longest_lease_expiry.cc \
	tests/regress/recovery/cancelled_write_in_compacted_ledger.cc \
	tests/regress/recovery/choice_of_node.cc \
	tests/regress/recovery/join_recovered_cluster.cc \
	tests/regress/recovery/old_cluster_at_arbiters.cc \
	tests/regress/recovery/peer_still_in_ring.cc \
	tests/regress/recovery/unelectable_survivor.cc \
	tests/regress/replication/backlog_after_snapshot.cc \
	tests/regress/replication/decided_indexes_from_follower.cc \
	tests/regress/replication/distant_follower.cc \
	tests/regress/replication/fetch_of_unmatched_entries.cc \
	tests/regress/replication/fetch_source_rotation.cc \
	tests/regress/replication/full_disks.cc \
	tests/regress/replication/master_timeout_during_catch_up.cc \
	tests/regress/replication/match_with_full_disk.cc \
	tests/regress/replication/prepare_after_application_restart.cc \
	tests/regress/replication/proposal_lost_on_cpg.cc \
	tests/regress/replication/slow_fetch.cc \
	tests/regress/replication/slow_ledger_reads.cc \
	tests/regress/replication/stalled_member.cc \
	tests/regress/replication/unsynced_entry_limit.cc \
	tests/regress/rollback/changed_outcome_after_restore.cc \
	tests/regress/rollback/cluster_restored_without_arbiter.cc \
	tests/regress/rollback/compaction_point_from_restored_node.cc \
	tests/regress/rollback/diverged_histories.cc \
	tests/regress/rollback/dropped_incarnation.cc \
	tests/regress/rollback/late_heartbeat.cc \
	tests/regress/rollback/reordered_progress_reports.cc \
	tests/regress/rollback/rolled_back_ledger.cc \
	tests/unit/ledger/ledger_helpers.h \
	tests/unit/core/replica_bench.h
tests_regress_test_regress_LDADD = tests/support/libmemory_env.a \
	src/consensus/ledger/libassent_ledger.a src/daemon/group/libassent_descriptions.a \
	src/consensus/transport/libassent_transport.a src/consensus/core/libassent_invariants.a \
	src/consensus/core/libassent_core.a src/consensus/wire/libassent_wire.a \
	src/common/base/libassent_base.a $(QB_LIBS) $(proto_libs) $(GTEST_LIBS)

# Tests of libassent, through its C interface.
check_PROGRAMS += tests/regress/test_regress_lib
nodist_tests_regress_test_regress_lib_SOURCES = tests/regress/test_regress_lib.parts.cc
EXTRA_tests_regress_test_regress_lib_SOURCES = \
	tests/regress/libassent/aborted_snapshot_save.cc \
	tests/regress/libassent/handle_after_fork.cc \
	tests/regress/libassent/idle_client_id.cc \
	tests/regress/libassent/oversized_snapshot.cc \
	tests/unit/libassent/libassent_support.h
tests_regress_test_regress_lib_LDADD = $(libassent_test_libs)

if WITH_ROCKSDB
# Tests of the kv store.
check_PROGRAMS += tests/regress/test_regress_kv
tests_regress_test_regress_kv_SOURCES = tests/regress/kv/compaction_with_open_view.cc
tests_regress_test_regress_kv_LDADD = $(tests_unit_kv_test_kv_LDADD)
endif

# Tests of assentctl.
check_PROGRAMS += tests/regress/test_regress_ctl
tests_regress_test_regress_ctl_SOURCES = tests/regress/assentctl/deeply_nested_json.cc
tests_regress_test_regress_ctl_LDADD = $(tests_unit_assentctl_test_ctl_LDADD)

# Tests of the daemon.
check_PROGRAMS += tests/regress/test_regress_daemon
nodist_tests_regress_test_regress_daemon_SOURCES = tests/regress/test_regress_daemon.parts.cc
EXTRA_tests_regress_test_regress_daemon_SOURCES = \
	tests/regress/group/application_state_after_recovery.cc \
	tests/regress/group/crash_rejection_expiry.cc \
	tests/regress/group/reply_lost_on_reconnect.cc \
	tests/regress/group/reply_to_earlier_incarnation.cc \
	tests/regress/group/request_without_corosync.cc \
	tests/regress/group/watch_after_truncation.cc \
	tests/regress/group/watch_hides_client_id.cc \
	tests/regress/net/corrupt_forwarded_request.cc \
	tests/regress/net/file_descriptor_exhaustion.cc \
	tests/regress/net/stream_close_order.cc \
	tests/regress/snapshots/diverged_history.cc \
	tests/regress/snapshots/hung_sender.cc \
	tests/regress/snapshots/load_without_master.cc \
	tests/regress/snapshots/restore_during_compaction.cc \
	tests/regress/snapshots/sender_in_other_cluster.cc \
	tests/regress/snapshots/sender_restart.cc \
	tests/unit/group/attached_support.h \
	tests/unit/group/fake_environment.h \
	tests/unit/ledger/ledger_helpers.h \
	tests/unit/group/peer_snapshots_support.h \
	tests/unit/group/requests_support.h
tests_regress_test_regress_daemon_LDADD = src/daemon/group/libassent_group.a $(group_dependencies) \
	src/consensus/transport/libassent_transport.a src/daemon/app/libassent_app.a \
	src/corosync/libassent_corosync.a src/corosync/libassent_cmap.a $(settings_library) \
	tests/support/libmemory_env.a src/consensus/ledger/libassent_ledger.a $(net_test_libs) \
	$(CPG_LIBS) $(QUORUM_LIBS) $(VOTEQUORUM_LIBS) $(CMAP_LIBS) $(CFG_LIBS)
