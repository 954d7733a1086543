check_PROGRAMS += tests/unit/app/test_runner
tests_unit_app_test_runner_SOURCES = tests/unit/app/test_runner.cc
tests_unit_app_test_runner_LDADD = src/daemon/app/libassent_app.a src/common/base/libassent_base.a \
	$(QB_LIBS) $(GTEST_LIBS)
