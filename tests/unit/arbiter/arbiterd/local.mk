check_PROGRAMS += tests/unit/arbiter/arbiterd/test_arbiter
nodist_tests_unit_arbiter_arbiterd_test_arbiter_SOURCES = \
	tests/unit/arbiter/arbiterd/test_arbiter.parts.cc
EXTRA_tests_unit_arbiter_arbiterd_test_arbiter_SOURCES = \
	tests/unit/arbiter/arbiterd/arbiter_support.h \
	tests/unit/common/net/net_support.h \
	tests/unit/arbiter/arbiterd/test_arbiter_records.cc \
	tests/unit/arbiter/arbiterd/test_arbiter_server.cc \
	tests/unit/arbiter/arbiterd/test_arbiter_site.cc \
	tests/unit/arbiter/arbiterd/test_arbiter_store.cc
tests_unit_arbiter_arbiterd_test_arbiter_LDADD = \
	src/arbiter/connection/libassent_arbiter_connection.a tests/support/libmemory_env.a \
	$(arbiter_libs) $(GTEST_LIBS)
