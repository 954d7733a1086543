check_PROGRAMS += tests/unit/consensus/core/test_core
nodist_tests_unit_consensus_core_test_core_SOURCES = tests/unit/consensus/core/test_core.parts.cc
EXTRA_tests_unit_consensus_core_test_core_SOURCES = \
	tests/unit/consensus/core/test_core_arbiters.cc \
	tests/unit/consensus/core/test_core_bad_disks.cc \
	tests/unit/consensus/core/test_core_cancel.cc \
	tests/unit/consensus/core/test_core_catch_up.cc \
	tests/unit/consensus/core/test_core_clients.cc \
	tests/unit/consensus/core/test_core_compaction.cc \
	tests/unit/consensus/core/test_core_departure.cc \
	tests/unit/consensus/core/test_core_recovery.cc \
	tests/unit/consensus/core/test_core_durability.cc tests/unit/consensus/core/test_core_reads.cc \
	tests/unit/consensus/core/test_core_availability.cc \
	tests/unit/consensus/core/test_core_owners.cc \
	tests/unit/consensus/core/test_core_versions.cc \
	tests/unit/consensus/core/test_core_proposal_window.cc \
	tests/unit/consensus/core/test_core_quorum.cc \
	tests/unit/consensus/core/test_core_replica.cc \
	tests/unit/consensus/core/test_core_ring.cc \
	tests/unit/consensus/core/test_core_stamps.cc \
	tests/unit/consensus/core/test_core_voters.cc \
	tests/unit/consensus/core/test_core_winner.cc \
	tests/unit/consensus/transport/test_transport.cc \
	tests/unit/consensus/core/replica_bench.h
tests_unit_consensus_core_test_core_LDADD = src/daemon/group/libassent_descriptions.a \
	src/consensus/transport/libassent_transport.a src/consensus/core/libassent_invariants.a \
	src/consensus/core/libassent_core.a $(GTEST_LIBS)

# Each of these files covers one difficult case of a rule.
check_PROGRAMS += tests/unit/consensus/core/test_rules
nodist_tests_unit_consensus_core_test_rules_SOURCES = tests/unit/consensus/core/test_rules.parts.cc
EXTRA_tests_unit_consensus_core_test_rules_SOURCES = \
	tests/unit/consensus/core/arbiters/test_in_sync_set_availability.cc \
	tests/unit/consensus/core/arbiters/test_master_rejoins_in_sync_set.cc \
	tests/unit/consensus/core/arbiters/test_slow_first_in_sync_set.cc \
	tests/unit/consensus/core/arbiters/test_unrecorded_in_sync_set.cc \
	tests/unit/consensus/core/arbiters/test_vote_older_than_in_sync_set.cc \
	tests/unit/consensus/core/arbiters/test_weighted_votes_without_arbiter.cc \
	tests/unit/consensus/core/election/test_candidate_without_application_state.cc \
	tests/unit/consensus/core/election/test_election_backoff.cc \
	tests/unit/consensus/core/election/test_election_delay_with_slow_disk.cc \
	tests/unit/consensus/core/election/test_lost_application_store.cc \
	tests/unit/consensus/core/election/test_master_restart.cc \
	tests/unit/consensus/core/election/test_slow_master.cc \
	tests/unit/consensus/core/election/test_split_vote.cc \
	tests/unit/consensus/core/election/test_superseded_vote.cc \
	tests/unit/consensus/core/election/test_vote_recipient.cc \
	tests/unit/consensus/core/membership/test_cancelled_write_in_compacted_ledger.cc \
	tests/unit/consensus/core/membership/test_choice_of_node.cc \
	tests/unit/consensus/core/membership/test_crash_during_bootstrap.cc \
	tests/unit/consensus/core/membership/test_inherited_joint_config.cc \
	tests/unit/consensus/core/membership/test_join_recovered_cluster.cc \
	tests/unit/consensus/core/membership/test_lost_status_message.cc \
	tests/unit/consensus/core/membership/test_lowest_node_without_votes.cc \
	tests/unit/consensus/core/membership/test_old_cluster_at_arbiters.cc \
	tests/unit/consensus/core/membership/test_peer_still_in_ring.cc \
	tests/unit/consensus/core/membership/test_peer_with_existing_ledger.cc \
	tests/unit/consensus/core/membership/test_reordered_incarnations.cc \
	tests/unit/consensus/core/membership/test_single_node.cc \
	tests/unit/consensus/core/membership/test_stale_foreign_node_warning.cc \
	tests/unit/consensus/core/membership/test_unelectable_survivor.cc \
	tests/unit/consensus/core/replication/test_backlog_after_snapshot.cc \
	tests/unit/consensus/core/replication/test_client_id_on_lagging_node.cc \
	tests/unit/consensus/core/replication/test_decided_indexes_from_follower.cc \
	tests/unit/consensus/core/replication/test_distant_follower.cc \
	tests/unit/consensus/core/replication/test_evicted_client.cc \
	tests/unit/consensus/core/replication/test_fetch_of_unmatched_entries.cc \
	tests/unit/consensus/core/replication/test_fetch_source_rotation.cc \
	tests/unit/consensus/core/replication/test_full_disks.cc \
	tests/unit/consensus/core/replication/test_master_timeout_during_catch_up.cc \
	tests/unit/consensus/core/replication/test_match_with_full_disk.cc \
	tests/unit/consensus/core/replication/test_pending_write_on_cpg_loss.cc \
	tests/unit/consensus/core/replication/test_prepare_after_application_restart.cc \
	tests/unit/consensus/core/replication/test_proposal_lost_on_cpg.cc \
	tests/unit/consensus/core/replication/test_slow_fetch.cc \
	tests/unit/consensus/core/replication/test_slow_ledger_reads.cc \
	tests/unit/consensus/core/replication/test_stalled_member.cc \
	tests/unit/consensus/core/replication/test_unsynced_entry_limit.cc \
	tests/unit/consensus/core/trust/test_changed_outcome_after_restore.cc \
	tests/unit/consensus/core/trust/test_cluster_restored_without_arbiter.cc \
	tests/unit/consensus/core/trust/test_compaction_point_from_restored_node.cc \
	tests/unit/consensus/core/trust/test_diverged_histories.cc \
	tests/unit/consensus/core/trust/test_dropped_incarnation.cc \
	tests/unit/consensus/core/trust/test_late_heartbeat.cc \
	tests/unit/consensus/core/trust/test_reordered_progress_reports.cc \
	tests/unit/consensus/core/trust/test_rolled_back_ledger.cc
tests_unit_consensus_core_test_rules_LDADD = tests/support/libmemory_env.a \
	src/consensus/ledger/libassent_ledger.a src/daemon/group/libassent_descriptions.a \
	src/consensus/transport/libassent_transport.a src/consensus/core/libassent_invariants.a \
	src/consensus/core/libassent_core.a src/consensus/wire/libassent_wire.a \
	src/common/base/libassent_base.a $(QB_LIBS) $(proto_libs) $(GTEST_LIBS)
