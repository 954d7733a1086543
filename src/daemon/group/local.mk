# One replicated application on this node. The code has no threads, clocks or file descriptors.
noinst_LIBRARIES += src/daemon/group/libassent_group.a
group_sources = \
	src/daemon/group/attached/attached_driver.cc \
	src/daemon/group/attached/attached_driver.h \
	src/daemon/group/attached/attachment.h \
	src/daemon/group/attached/checkpoint_schedule.h \
	src/daemon/group/attached/crash_tracker.cc \
	src/daemon/group/attached/crash_tracker.h \
	src/daemon/group/attached/persist_hold.cc \
	src/daemon/group/attached/persist_hold.h \
	src/daemon/group/attached/query_table.h \
	src/daemon/group/attached/skip_poll.cc \
	src/daemon/group/attached/skip_poll.h \
	src/daemon/group/attached/socket_session.cc \
	src/daemon/group/attached/socket_session.h \
	src/daemon/group/attached/store_validity.cc \
	src/daemon/group/attached/store_validity.h \
	src/daemon/group/attached/write_results.h \
	src/daemon/group/built_in/application_thread.h \
	src/daemon/group/built_in/built_in_driver.cc \
	src/daemon/group/built_in/built_in_driver.h \
	src/daemon/group/built_in/built_in_snapshots.cc \
	src/daemon/group/built_in/built_in_snapshots.h \
	src/daemon/group/built_in/lease_keeper.cc \
	src/daemon/group/built_in/lease_keeper.h \
	src/daemon/group/cluster_peers.h \
	src/daemon/group/core.h \
	src/daemon/group/driver/application_driver.cc \
	src/daemon/group/driver/application_driver.h \
	src/daemon/group/driver/application_session.h \
	src/daemon/group/driver/comparison_schedule.h \
	src/daemon/group/driver/comparisons.h \
	src/daemon/group/driver/digests.cc \
	src/daemon/group/driver/digests.h \
	src/daemon/group/driver/mismatch.h \
	src/daemon/group/driver/result_log.h \
	src/daemon/group/driver/snapshots.cc \
	src/daemon/group/driver/snapshots.h \
	src/daemon/group/driver/typical_duration.h \
	src/daemon/group/group.cc \
	src/daemon/group/group.h \
	src/daemon/group/history.cc \
	src/daemon/group/history.h \
	src/daemon/group/make_driver.cc \
	src/daemon/group/make_driver.h \
	src/daemon/group/members/ack_waits.cc \
	src/daemon/group/members/ack_waits.h \
	src/daemon/group/members/backlog_requests.cc \
	src/daemon/group/members/backlog_requests.h \
	src/daemon/group/members/backlogs.cc \
	src/daemon/group/members/backlogs.h \
	src/daemon/group/members/event_sender.h \
	src/daemon/group/members/listeners.cc \
	src/daemon/group/members/listeners.h \
	src/daemon/group/members/local_members.cc \
	src/daemon/group/members/local_members.h \
	src/daemon/group/members/member_keeper.cc \
	src/daemon/group/members/member_keeper.h \
	src/daemon/group/members/member_service.cc \
	src/daemon/group/members/member_service.h \
	src/daemon/group/members/receipt_source.cc \
	src/daemon/group/members/receipt_source.h \
	src/daemon/group/members/restored_events.cc \
	src/daemon/group/members/restored_events.h \
	src/daemon/group/members/ring_membership.cc \
	src/daemon/group/members/ring_membership.h \
	src/daemon/group/members/roster.cc \
	src/daemon/group/members/roster.h \
	src/daemon/group/members/subscription.cc \
	src/daemon/group/members/subscription.h \
	src/daemon/group/messages.h \
	src/daemon/group/options.h \
	src/daemon/group/ports.h \
	src/daemon/group/replica_core.h \
	src/daemon/group/requests/agreed_replies.cc \
	src/daemon/group/requests/explanations.cc \
	src/daemon/group/requests/follower_reads.cc \
	src/daemon/group/requests/forwarding.cc \
	src/daemon/group/requests/messages.h \
	src/daemon/group/requests/operator_requests.cc \
	src/daemon/group/requests/operator_requests.h \
	src/daemon/group/requests/requests.cc \
	src/daemon/group/requests/requests.h \
	src/daemon/group/restore/assessment.cc \
	src/daemon/group/restore/assessment.h \
	src/daemon/group/restore/cohort.cc \
	src/daemon/group/restore/cohort.h \
	src/daemon/group/restore/coordinator.cc \
	src/daemon/group/restore/coordinator.h \
	src/daemon/group/restore/messages.h \
	src/daemon/group/results/agreement.cc \
	src/daemon/group/results/agreement.h \
	src/daemon/group/results/disputes.cc \
	src/daemon/group/results/disputes.h \
	src/daemon/group/results/result_exchange.cc \
	src/daemon/group/results/result_exchange.h \
	src/daemon/group/status/group_reporter.cc \
	src/daemon/group/status/group_reporter.h \
	src/daemon/group/status/latencies.cc \
	src/daemon/group/status/latencies.h \
	src/daemon/group/status/reports.cc \
	src/daemon/group/status/reports.h \
	src/daemon/group/status/status.cc \
	src/daemon/group/status/status.h \
	src/daemon/group/status/timings.cc \
	src/daemon/group/status/timings.h \
	src/daemon/group/streams/decided_entry_cache.h \
	src/daemon/group/streams/decided_entry_loader.cc \
	src/daemon/group/streams/decided_entry_loader.h \
	src/daemon/group/streams/feed.cc \
	src/daemon/group/streams/feed.h \
	src/daemon/group/streams/feed_reader.h \
	src/daemon/group/streams/stream_table.h \
	src/daemon/group/subscribers/subscriber_driver.h \
	src/daemon/group/transfers/ledger_holds.h \
	src/daemon/group/transfers/peer_snapshots.cc \
	src/daemon/group/transfers/peer_snapshots.h \
	src/daemon/group/transfers/snapshot_window.h \
	src/daemon/group/watches/key_changes.cc src/daemon/group/watches/key_changes.h \
	src/daemon/group/watches/watches.cc \
	src/daemon/group/watches/watches.h

# A separate library, because tests of the core need the descriptions without the rest of the group.
noinst_LIBRARIES += src/daemon/group/libassent_descriptions.a
src_daemon_group_libassent_descriptions_a_SOURCES = \
	src/daemon/group/status/describe_reason.cc src/daemon/group/status/descriptions.h
group_dependencies = src/daemon/group/libassent_descriptions.a $(status_library) \
	src/common/codec/libassent_codec.a

nodist_src_daemon_group_libassent_group_a_SOURCES = src/daemon/group/libassent_group_a.parts.cc
EXTRA_src_daemon_group_libassent_group_a_SOURCES = $(group_sources)
