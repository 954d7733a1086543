noinst_LIBRARIES += src/core/libassent_core.a
core_sources = \
	src/core/app_state.h \
	src/core/arbiters/arbiter_record.cc src/core/arbiters/arbiter_record.h \
	src/core/assert.h \
	src/core/clients.cc src/core/clients.h \
	src/core/compaction_point.h \
	src/core/components.h \
	src/core/context.h \
	src/core/log_record.h \
	src/core/digest.cc src/core/digest.h \
	src/core/ledger_outline.cc src/core/ledger_outline.h \
	src/core/fencing_number.h \
	src/core/event.h \
	src/core/message.h \
	src/core/options.h \
	src/core/outbox.cc src/core/outbox.h \
	src/core/quorum.h \
	src/core/reason.h \
	src/core/run.h \
	src/core/sequence_window.h \
	src/core/recovered_ledger.cc src/core/recovered_ledger.h \
	src/core/replica.cc src/core/replica.h \
	src/core/text.h \
	src/core/types.h \
	src/core/update.h \
	src/core/update_builder.cc src/core/update_builder.h \
	src/core/decided_entry_reader.cc src/core/decided_entry_reader.h \
	src/core/view.h \
	src/core/write_availability.h \
	src/core/arbiters/arbiter_client.cc src/core/arbiters/arbiter_client.h \
	src/core/arbiters/arbiter_sessions.cc src/core/arbiters/arbiter_sessions.h \
	src/core/arbiters/bid_tracker.h \
	src/core/arbiters/in_sync_tracker.cc src/core/arbiters/in_sync_tracker.h \
	src/core/arbiters/loss_meter.h \
	src/core/arbiters/node_report.h \
	src/core/arbiters/winner_selector.cc src/core/arbiters/winner_selector.h \
	src/core/election/departure.cc src/core/election/departure.h \
	src/core/election/election.cc src/core/election/election.h \
	src/core/election/handover.cc src/core/election/handover.h \
	src/core/election/master_state.cc src/core/election/master_state.h \
	src/core/election/mastership.cc src/core/election/mastership.h \
	src/core/election/suitability.cc src/core/election/suitability.h \
	src/core/election/vote_tally.h \
	src/core/membership/bootstrap.cc src/core/membership/bootstrap.h \
	src/core/membership/cluster_view.cc src/core/membership/cluster_view.h \
	src/core/membership/peer.cc src/core/membership/peer.h \
	src/core/membership/peer_table.cc src/core/membership/peer_table.h \
	src/core/membership/reconfiguration.cc src/core/membership/reconfiguration.h \
	src/core/membership/voter_sets.h \
	src/core/reads/heartbeats.cc src/core/reads/heartbeats.h \
	src/core/reads/read_lease.cc src/core/reads/read_lease.h \
	src/core/reads/read_lease_grantor.cc src/core/reads/read_lease_grantor.h \
	src/core/reads/read_lease_promise.h \
	src/core/reads/read_queue.cc src/core/reads/read_queue.h \
	src/core/replication/canceller.cc src/core/replication/canceller.h \
	src/core/replication/directive_proposer.cc src/core/replication/directive_proposer.h \
	src/core/replication/fetch_pacer.cc src/core/replication/fetch_pacer.h \
	src/core/replication/fetch_server.cc src/core/replication/fetch_server.h \
	src/core/replication/follower.cc src/core/replication/follower.h \
	src/core/replication/local_application.cc src/core/replication/local_application.h \
	src/core/replication/outcome_tracker.cc src/core/replication/outcome_tracker.h \
	src/core/replication/prepare_log.h \
	src/core/replication/progress_tracker.cc src/core/replication/progress_tracker.h \
	src/core/replication/proposal_window.h \
	src/core/replication/proposer.cc src/core/replication/proposer.h \
	src/core/rollback/divergence_detector.cc src/core/rollback/divergence_detector.h \
	src/core/rollback/loss_detector.cc src/core/rollback/loss_detector.h \
	src/core/rollback/rollback_detector.cc src/core/rollback/rollback_detector.h \
	src/core/rollback/startup_wait.cc src/core/rollback/startup_wait.h \
	src/core/status/availability_monitor.cc src/core/status/availability_monitor.h \
	src/core/status/reporter.cc src/core/status/reporter.h \
	src/core/status/stale_flags.h \
	src/core/status/status_sender.cc src/core/status/status_sender.h \
	src/core/status/voter_health.cc src/core/status/voter_health.h \
	src/core/storage/compaction.cc src/core/storage/compaction.h \
	src/core/storage/durability.cc src/core/storage/durability.h \
	src/core/storage/hard_state.h \
	src/core/storage/log.cc src/core/storage/log.h \
	src/core/storage/recent_epoch_entries.h \
	src/core/storage/stamp_clock.h \
	src/core/storage/storage.cc src/core/storage/storage.h
nodist_src_core_libassent_core_a_SOURCES = src/core/libassent_core_a.parts.cc
EXTRA_src_core_libassent_core_a_SOURCES = $(core_sources)

# The invariant checks, which are used by the tests and by a daemon built with --enable-debug.
check_LIBRARIES += src/core/libassent_invariants.a
src_core_libassent_invariants_a_SOURCES = src/core/invariants.cc src/core/invariants.h
if DEBUG
invariants = src/core/libassent_invariants.a
endif
