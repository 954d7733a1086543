# One replicated application on this node. The code has no threads, clocks or file descriptors.
noinst_LIBRARIES += src/group/libassent_group.a
src_group_libassent_group_a_CPPFLAGS = $(AM_CPPFLAGS) $(PROTOBUF_CFLAGS)
group_sources = \
	src/group/application_host.cc src/group/application_host.h \
	src/group/application_session.h \
	src/group/attached/attached.cc src/group/attached/attached.h \
	src/group/attached/checkpoint_schedule.h \
	src/group/attached/crash_tracker.h \
	src/group/attached/failed_writes.cc \
	src/group/attached/lease_publisher.h \
	src/group/attached/persist_hold.cc src/group/attached/persist_hold.h \
	src/group/attached/skip_poll.cc src/group/attached/skip_poll.h \
	src/group/attached/socket_session.cc src/group/attached/socket_session.h \
	src/group/built_in_snapshots.cc src/group/built_in_snapshots.h \
	src/group/built_in.cc src/group/built_in.h \
	src/group/comparison_schedule.h \
	src/group/core.h \
	src/group/deleted_keys.h \
	src/group/digests.cc src/group/digests.h \
	src/group/feed.cc src/group/feed.h \
	src/group/group.cc src/group/group.h \
	src/group/hex.h \
	src/group/history.cc src/group/history.h \
	src/group/host.h \
	src/group/latencies.cc src/group/latencies.h \
	src/group/lease_keeper.cc src/group/lease_keeper.h \
	src/group/mismatch.h \
	src/group/decided_entry_cache.h \
	src/group/decided_entry_loader.cc src/group/decided_entry_loader.h \
	src/group/cluster_peers.h \
	src/group/operator_requests.cc src/group/operator_requests.h \
	src/group/ports.h \
	src/group/peer_snapshots.cc src/group/peer_snapshots.h \
	src/group/reports.cc src/group/reports.h \
	src/group/requests.cc src/group/requests.h \
	src/group/restore/assessment.cc src/group/restore/assessment.h \
	src/group/restore/coordinator.cc src/group/restore/coordinator.h \
	src/group/restore/messages.h \
	src/group/restore/participant.cc src/group/restore/participant.h \
	src/group/ledger_holds.h \
	src/group/snapshots.cc src/group/snapshots.h src/group/snapshot_window.h \
	src/group/status.cc src/group/status.h \
	src/group/timings.cc src/group/timings.h \
	src/group/typical_duration.h \
	src/group/watches.cc src/group/watches.h

# A separate library, because tests of the core need the descriptions without the rest of the group.
noinst_LIBRARIES += src/group/libassent_descriptions.a
src_group_libassent_descriptions_a_SOURCES = \
	src/group/describe_log_record.cc src/group/describe_reason.cc src/group/descriptions.h

if SINGLE_FILES
src_group_libassent_group_a_SOURCES = $(group_sources)
else
nodist_src_group_libassent_group_a_SOURCES = src/group/libassent_group_a.parts.cc
EXTRA_src_group_libassent_group_a_SOURCES = $(group_sources)
endif
