# Unit tests of src/daemon/group. The code performs no I/O, so the tests use fakes
# (fake_environment.h).
group_test_libs = src/daemon/group/libassent_group.a $(group_dependencies) \
	src/consensus/transport/libassent_transport.a src/daemon/assentd/libassent_runner.a \
	src/consensus/wire/libassent_wire.a src/consensus/core/libassent_core.a \
	src/common/base/libassent_base.a $(proto_libs) $(QB_LIBS) $(GTEST_LIBS)

check_PROGRAMS += tests/unit/daemon/group/test_attached
nodist_tests_unit_daemon_group_test_attached_SOURCES = \
	tests/unit/daemon/group/test_attached.parts.cc
EXTRA_tests_unit_daemon_group_test_attached_SOURCES = \
	tests/unit/daemon/group/attached_support.h \
	tests/unit/daemon/group/fake_environment.h \
	tests/unit/daemon/group/test_attached.cc \
	tests/unit/daemon/group/test_attached_checkpoints.cc \
	tests/unit/daemon/group/test_attached_digests.cc \
	tests/unit/daemon/group/test_attached_results.cc \
	tests/unit/daemon/group/test_attached_snapshots.cc \
	tests/unit/daemon/group/test_persist_hold.cc \
	tests/unit/daemon/group/test_attached_faults.cc
tests_unit_daemon_group_test_attached_LDADD = $(group_test_libs)

check_PROGRAMS += tests/unit/daemon/group/test_requests
nodist_tests_unit_daemon_group_test_requests_SOURCES = \
	tests/unit/daemon/group/test_requests.parts.cc
EXTRA_tests_unit_daemon_group_test_requests_SOURCES = \
	tests/unit/daemon/group/requests_support.h \
	tests/unit/daemon/group/fake_environment.h \
	tests/unit/daemon/group/test_requests.cc \
	tests/unit/daemon/group/test_requests_notices.cc \
	tests/unit/daemon/group/test_requests_peer.cc \
	tests/unit/daemon/group/test_requests_read.cc \
	tests/unit/daemon/group/test_requests_relay.cc \
	tests/unit/daemon/group/test_requests_stamps.cc \
	tests/unit/daemon/group/test_requests_throttle.cc
tests_unit_daemon_group_test_requests_LDADD = $(group_test_libs)

check_PROGRAMS += tests/unit/daemon/group/test_verdicts
nodist_tests_unit_daemon_group_test_verdicts_SOURCES = \
	tests/unit/daemon/group/test_verdicts.parts.cc
EXTRA_tests_unit_daemon_group_test_verdicts_SOURCES = \
	tests/unit/daemon/group/peer_snapshots_support.h \
	tests/unit/common/base/run_loop.h \
	tests/unit/daemon/group/fake_environment.h \
	tests/unit/daemon/group/test_agreement.cc \
	tests/unit/daemon/group/test_built_in.cc \
	tests/unit/daemon/group/test_digests.cc \
	tests/unit/daemon/group/test_feed.cc \
	tests/unit/daemon/group/test_ledger_holds.cc \
	tests/unit/daemon/group/test_log_lines.cc \
	tests/unit/daemon/group/test_peer_snapshots.cc \
	tests/unit/daemon/group/test_restore_assessment.cc \
	tests/unit/daemon/group/test_restore_coordinator.cc \
	tests/unit/daemon/group/test_snapshot_window.cc \
	tests/unit/daemon/group/test_status.cc \
	tests/unit/daemon/group/test_timings.cc \
	tests/unit/daemon/group/test_watches.cc
tests_unit_daemon_group_test_verdicts_LDADD = $(group_test_libs)

check_PROGRAMS += tests/unit/daemon/group/test_faults
nodist_tests_unit_daemon_group_test_faults_SOURCES = tests/unit/daemon/group/test_faults.parts.cc
EXTRA_tests_unit_daemon_group_test_faults_SOURCES = \
	tests/unit/daemon/group/transfers/test_diverged_history.cc \
	tests/unit/daemon/group/transfers/test_hung_sender.cc \
	tests/unit/daemon/group/transfers/test_load_without_master.cc \
	tests/unit/daemon/group/transfers/test_restore_during_compaction.cc \
	tests/unit/daemon/group/transfers/test_sender_in_other_cluster.cc \
	tests/unit/daemon/group/transfers/test_sender_restart.cc \
	tests/unit/daemon/group/test_application_state_after_recovery.cc \
	tests/unit/daemon/group/test_crash_rejection_expiry.cc \
	tests/unit/daemon/group/test_member_resumption.cc \
	tests/unit/daemon/group/test_reply_lost_on_reconnect.cc \
	tests/unit/daemon/group/test_reply_to_earlier_incarnation.cc \
	tests/unit/daemon/group/test_request_without_corosync.cc \
	tests/unit/daemon/group/test_watch_after_truncation.cc \
	tests/unit/daemon/group/test_watch_hides_client_id.cc
tests_unit_daemon_group_test_faults_LDADD = tests/support/libmemory_env.a \
	src/consensus/ledger/libassent_ledger.a $(group_test_libs)
