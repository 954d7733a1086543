# Tests of libassent through its C interface.
libassent_test_libs = src/client/libassent/libassent.la src/common/net/libassent_net.a \
	src/common/net/libassent_channel.la src/consensus/wire/libassent_wire.a \
	src/common/base/libassent_base.a $(proto_libs) $(GNUTLS_LIBS) $(QB_LIBS) $(GTEST_LIBS)

check_PROGRAMS += tests/unit/client/libassent/test_libassent_client \
	tests/unit/client/libassent/test_libassent_application
tests_unit_client_libassent_test_libassent_client_CPPFLAGS = $(AM_CPPFLAGS) $(machine_define)
nodist_tests_unit_client_libassent_test_libassent_client_SOURCES = \
	tests/unit/client/libassent/test_libassent_client.parts.cc
EXTRA_tests_unit_client_libassent_test_libassent_client_SOURCES = \
	tests/unit/client/libassent/test_libassent_client.cc \
	tests/unit/client/libassent/test_libassent_dispatch.cc \
	tests/unit/client/libassent/test_libassent_watch.cc \
	tests/unit/client/libassent/libassent_client_support.h \
	tests/unit/client/libassent/libassent_support.h
tests_unit_client_libassent_test_libassent_client_LDADD = $(libassent_test_libs)
nodist_tests_unit_client_libassent_test_libassent_application_SOURCES = \
	tests/unit/client/libassent/test_libassent_application.parts.cc
EXTRA_tests_unit_client_libassent_test_libassent_application_SOURCES = \
	tests/unit/client/libassent/libassent_support.h \
	tests/unit/client/libassent/test_aborted_snapshot_save.cc \
	tests/unit/client/libassent/test_handle_after_fork.cc \
	tests/unit/client/libassent/test_idle_client_id.cc \
	tests/unit/client/libassent/test_libassent_application.cc \
	tests/unit/client/libassent/test_libassent_hpp.cc \
	tests/unit/client/libassent/test_oversized_snapshot.cc
tests_unit_client_libassent_test_libassent_application_LDADD = $(libassent_test_libs)

# Tests of libassent's internal classes, with a simulated clock.
check_PROGRAMS += tests/unit/client/libassent/test_lib_session
tests_unit_client_libassent_test_lib_session_SOURCES = \
	tests/unit/client/libassent/test_lib_session.cc \
	tests/unit/client/libassent/libassent_support.h
tests_unit_client_libassent_test_lib_session_LDADD = src/client/libassent/libassent_client.la \
	$(libassent_test_libs)

check_PROGRAMS += tests/unit/client/libassent/test_client
tests_unit_client_libassent_test_client_SOURCES = \
	tests/unit/client/libassent/test_client.cc
tests_unit_client_libassent_test_client_LDADD = src/client/libassent/libassent_client.la \
	src/daemon/network/libassent_network.a $(net_test_libs)
