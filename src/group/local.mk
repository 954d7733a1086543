# One replicated application on this node. The code has no threads, clocks or file descriptors.
noinst_LIBRARIES += src/group/libassent_group.a
group_sources = \
	src/group/attached/attached.cc \
	src/group/attached/attached.h \
	src/group/attached/attachment.h \
	src/group/attached/checkpoint_schedule.h \
	src/group/attached/crash_tracker.cc \
	src/group/attached/crash_tracker.h \
	src/group/attached/lease_publisher.h \
	src/group/attached/persist_hold.cc \
	src/group/attached/persist_hold.h \
	src/group/attached/query_table.h \
	src/group/attached/skip_poll.cc \
	src/group/attached/skip_poll.h \
	src/group/attached/socket_session.cc \
	src/group/attached/socket_session.h \
	src/group/attached/store_validity.cc \
	src/group/attached/store_validity.h \
	src/group/attached/write_results.cc \
	src/group/attached/write_results.h \
	src/group/cluster_peers.h \
	src/group/core.h \
	src/group/group.cc \
	src/group/group.h \
	src/group/history.cc \
	src/group/history.h \
	src/group/hosting/application_host.cc \
	src/group/hosting/application_host.h \
	src/group/hosting/application_session.h \
	src/group/hosting/built_in.cc \
	src/group/hosting/built_in.h \
	src/group/hosting/comparison_schedule.h \
	src/group/hosting/comparisons.h \
	src/group/hosting/decided_entry_cache.h \
	src/group/hosting/decided_entry_loader.cc \
	src/group/hosting/decided_entry_loader.h \
	src/group/hosting/digests.cc \
	src/group/hosting/digests.h \
	src/group/hosting/feed.cc \
	src/group/hosting/feed.h \
	src/group/hosting/host.h \
	src/group/hosting/lease_keeper.cc \
	src/group/hosting/lease_keeper.h \
	src/group/hosting/mismatch.h \
	src/group/hosting/typical_duration.h \
	src/group/members/ack_waits.cc \
	src/group/members/ack_waits.h \
	src/group/members/local_members.cc \
	src/group/members/local_members.h \
	src/group/members/member_keeper.cc \
	src/group/members/member_keeper.h \
	src/group/members/member_service.cc \
	src/group/members/member_service.h \
	src/group/members/receipt_source.cc \
	src/group/members/receipt_source.h \
	src/group/members/roster.cc \
	src/group/members/roster.h \
	src/group/members/subscription.cc \
	src/group/members/subscription.h \
	src/group/ports.h \
	src/group/requests/operator_requests.cc \
	src/group/requests/operator_requests.h \
	src/group/requests/explanations.cc \
	src/group/requests/follower_reads.cc \
	src/group/requests/requests.cc \
	src/group/requests/requests.h \
	src/group/restore/assessment.cc \
	src/group/restore/assessment.h \
	src/group/restore/coordinator.cc \
	src/group/restore/coordinator.h \
	src/group/restore/messages.h \
	src/group/restore/participant.cc \
	src/group/restore/participant.h \
	src/group/snapshots/built_in_snapshots.cc \
	src/group/snapshots/built_in_snapshots.h \
	src/group/snapshots/ledger_holds.h \
	src/group/snapshots/peer_snapshots.cc \
	src/group/snapshots/peer_snapshots.h \
	src/group/snapshots/snapshot_window.h \
	src/group/snapshots/snapshots.cc \
	src/group/snapshots/snapshots.h \
	src/group/status/latencies.cc \
	src/group/status/latencies.h \
	src/group/status/reports.cc \
	src/group/status/reports.h \
	src/group/status/status.cc \
	src/group/status/status.h \
	src/group/status/timings.cc \
	src/group/status/timings.h \
	src/group/watches/deleted_keys.h \
	src/group/watches/watches.cc \
	src/group/watches/watches.h

# A separate library, because tests of the core need the descriptions without the rest of the group.
noinst_LIBRARIES += src/group/libassent_descriptions.a
src_group_libassent_descriptions_a_SOURCES = \
	src/group/status/describe_log_record.cc src/group/status/describe_reason.cc \
	src/group/status/descriptions.h
group_dependencies = src/group/libassent_descriptions.a $(status_library)

nodist_src_group_libassent_group_a_SOURCES = src/group/libassent_group_a.parts.cc
EXTRA_src_group_libassent_group_a_SOURCES = $(group_sources)
