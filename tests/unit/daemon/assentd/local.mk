check_PROGRAMS += tests/unit/daemon/assentd/test_daemon
nodist_tests_unit_daemon_assentd_test_daemon_SOURCES = \
	tests/unit/daemon/assentd/test_daemon.parts.cc
EXTRA_tests_unit_daemon_assentd_test_daemon_SOURCES = \
	tests/support/temporary_directory.h \
	tests/unit/daemon/assentd/test_device_voter.cc \
	tests/unit/daemon/assentd/test_file_descriptor_exhaustion.cc \
	tests/unit/daemon/assentd/test_host_reports.cc \
	tests/unit/daemon/assentd/test_peer_permissions.cc \
	tests/unit/daemon/assentd/test_permissions.cc \
	tests/unit/daemon/assentd/test_stored_settings.cc
tests_unit_daemon_assentd_test_daemon_LDADD = $(src_daemon_assentd_assentd_LDADD) $(GTEST_LIBS)

check_PROGRAMS += tests/unit/daemon/assentd/test_group
tests_unit_daemon_assentd_test_group_SOURCES = tests/unit/common/base/run_loop.h \
	tests/unit/daemon/group/fake_environment.h \
	tests/unit/daemon/assentd/test_group.cc
tests_unit_daemon_assentd_test_group_LDADD = tests/support/libmemory_env.a \
	$(src_daemon_assentd_assentd_LDADD) $(GTEST_LIBS)

check_PROGRAMS += tests/unit/daemon/assentd/test_runner
tests_unit_daemon_assentd_test_runner_SOURCES = tests/unit/daemon/assentd/test_runner.cc
tests_unit_daemon_assentd_test_runner_LDADD = src/daemon/assentd/libassent_runner.a \
	src/common/base/libassent_base.a $(QB_LIBS) $(GTEST_LIBS)
