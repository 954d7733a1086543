check_PROGRAMS += tests/unit/arbiter/arbiterctl/test_arbiter_status
tests_unit_arbiter_arbiterctl_test_arbiter_status_SOURCES = \
	tests/unit/arbiter/arbiterctl/test_arbiter_status.cc
tests_unit_arbiter_arbiterctl_test_arbiter_status_LDADD = \
	src/arbiter/arbiterctl/libassent_arbiterctl.a $(arbiter_libs) $(GTEST_LIBS)
