check_PROGRAMS += tests/unit/daemon/app/test_runner
tests_unit_daemon_app_test_runner_SOURCES = tests/unit/daemon/app/test_runner.cc
tests_unit_daemon_app_test_runner_LDADD = src/daemon/app/libassent_app.a \
	src/common/base/libassent_base.a $(QB_LIBS) $(GTEST_LIBS)
