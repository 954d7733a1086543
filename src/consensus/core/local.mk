noinst_LIBRARIES += src/consensus/core/libassent_core.a
core_sources = \
	src/consensus/core/app_state.h \
	src/consensus/core/arbiters/arbiter_record.cc src/consensus/core/arbiters/arbiter_record.h \
	src/consensus/core/assert.h \
	src/consensus/core/clients.cc src/consensus/core/clients.h \
	src/consensus/core/compaction_point.h \
	src/consensus/core/components.h \
	src/consensus/core/context.h \
	src/consensus/core/log_line.h \
	src/consensus/core/digest.cc src/consensus/core/digest.h \
	src/consensus/core/ledger_outline.cc src/consensus/core/ledger_outline.h \
	src/consensus/core/fencing_number.h \
	src/consensus/core/event.h \
	src/consensus/core/message.h \
	src/consensus/core/options.h \
	src/consensus/core/outbox.cc src/consensus/core/outbox.h \
	src/consensus/core/quorum.h \
	src/consensus/core/reason.h \
	src/consensus/core/run.h \
	src/consensus/core/sequence_window.h \
	src/consensus/core/recovered_ledger.cc src/consensus/core/recovered_ledger.h \
	src/consensus/core/replica.cc src/consensus/core/replica.h \
	src/consensus/core/text.h \
	src/consensus/core/types.h \
	src/consensus/core/update.h \
	src/consensus/core/update_builder.cc src/consensus/core/update_builder.h \
	src/consensus/core/decided_entry_reader.cc src/consensus/core/decided_entry_reader.h \
	src/consensus/core/view.h \
	src/consensus/core/write_availability.h \
	src/consensus/core/arbiters/arbiter_client.cc src/consensus/core/arbiters/arbiter_client.h \
	src/consensus/core/arbiters/arbiter_sessions.cc src/consensus/core/arbiters/arbiter_sessions.h \
	src/consensus/core/arbiters/bid_tracker.h \
	src/consensus/core/arbiters/in_sync_tracker.cc src/consensus/core/arbiters/in_sync_tracker.h \
	src/consensus/core/arbiters/loss_meter.h \
	src/consensus/core/arbiters/node_report.h \
	src/consensus/core/arbiters/winner_selector.cc src/consensus/core/arbiters/winner_selector.h \
	src/consensus/core/election/departure.cc src/consensus/core/election/departure.h \
	src/consensus/core/election/election.cc src/consensus/core/election/election.h \
	src/consensus/core/election/handover.cc src/consensus/core/election/handover.h \
	src/consensus/core/election/master_state.cc src/consensus/core/election/master_state.h \
	src/consensus/core/election/mastership.cc src/consensus/core/election/mastership.h \
	src/consensus/core/election/suitability.cc src/consensus/core/election/suitability.h \
	src/consensus/core/election/vote_tally.h \
	src/consensus/core/membership/bootstrap.cc src/consensus/core/membership/bootstrap.h \
	src/consensus/core/membership/cluster_view.cc src/consensus/core/membership/cluster_view.h \
	src/consensus/core/membership/peer.cc src/consensus/core/membership/peer.h \
	src/consensus/core/membership/peer_table.cc src/consensus/core/membership/peer_table.h \
	src/consensus/core/membership/reconfiguration.cc \
	src/consensus/core/membership/reconfiguration.h \
	src/consensus/core/membership/voter_sets.h \
	src/consensus/core/reads/heartbeats.cc src/consensus/core/reads/heartbeats.h \
	src/consensus/core/reads/read_queue.cc src/consensus/core/reads/read_queue.h \
	src/consensus/core/replication/canceller.cc src/consensus/core/replication/canceller.h \
	src/consensus/core/replication/directive_proposer.cc \
	src/consensus/core/replication/directive_proposer.h \
	src/consensus/core/replication/fetch_pacer.cc src/consensus/core/replication/fetch_pacer.h \
	src/consensus/core/replication/fetch_server.cc src/consensus/core/replication/fetch_server.h \
	src/consensus/core/replication/follower.cc src/consensus/core/replication/follower.h \
	src/consensus/core/replication/local_application.cc \
	src/consensus/core/replication/local_application.h \
	src/consensus/core/replication/outcome_tracker.cc \
	src/consensus/core/replication/outcome_tracker.h \
	src/consensus/core/replication/prepare_log.h \
	src/consensus/core/replication/progress_tracker.cc \
	src/consensus/core/replication/progress_tracker.h \
	src/consensus/core/replication/proposal_window.h \
	src/consensus/core/replication/proposer.cc src/consensus/core/replication/proposer.h \
	src/consensus/core/trust/divergence.cc \
	src/consensus/core/trust/ledger_trust.cc \
	src/consensus/core/trust/ledger_trust.h \
	src/consensus/core/trust/loss.cc \
	src/consensus/core/trust/rollback.cc \
	src/consensus/core/status/availability_monitor.cc \
	src/consensus/core/status/availability_monitor.h \
	src/consensus/core/status/conversions.h \
	src/consensus/core/status/reporter.cc src/consensus/core/status/reporter.h \
	src/consensus/core/status/stale_flags.h \
	src/consensus/core/status/status_sender.cc src/consensus/core/status/status_sender.h \
	src/consensus/core/status/voter_health.cc src/consensus/core/status/voter_health.h \
	src/consensus/core/storage/compaction.cc src/consensus/core/storage/compaction.h \
	src/consensus/core/storage/durability.cc src/consensus/core/storage/durability.h \
	src/consensus/core/storage/hard_state.h \
	src/consensus/core/storage/log.cc src/consensus/core/storage/log.h \
	src/consensus/core/storage/stamp_clock.h \
	src/consensus/core/storage/storage.cc src/consensus/core/storage/storage.h
nodist_src_consensus_core_libassent_core_a_SOURCES = src/consensus/core/libassent_core_a.parts.cc
EXTRA_src_consensus_core_libassent_core_a_SOURCES = $(core_sources)

# The invariant checks, which are used by the tests and by a daemon built with --enable-debug.
check_LIBRARIES += src/consensus/core/libassent_invariants.a
src_consensus_core_libassent_invariants_a_SOURCES = src/consensus/core/invariants.cc \
	src/consensus/core/invariants.h
if DEBUG
invariants = src/consensus/core/libassent_invariants.a
endif
