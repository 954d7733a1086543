net_test_libs = src/daemon/network/libassent_network.a src/client/libassent/libassent_client.la \
	src/common/net/libassent_net.a src/common/net/libassent_channel.la \
	src/consensus/wire/libassent_wire.a src/consensus/core/libassent_core.a \
	src/common/base/libassent_base.a $(proto_libs) $(QB_LIBS) $(GNUTLS_LIBS) $(GTEST_LIBS)

check_PROGRAMS += tests/unit/common/net/test_frames tests/unit/daemon/network/test_keys \
	tests/unit/daemon/network/test_peer_connections tests/unit/daemon/network/test_client_server \
	tests/unit/client/libassent/test_client
nodist_tests_unit_common_net_test_frames_SOURCES = tests/unit/common/net/test_frames.parts.cc
EXTRA_tests_unit_common_net_test_frames_SOURCES = tests/unit/common/net/test_frames.cc \
	tests/unit/common/net/test_key_file.cc \
	tests/unit/common/net/test_tls.cc
tests_unit_common_net_test_frames_LDADD = $(net_test_libs)
tests_unit_daemon_network_test_keys_SOURCES = tests/unit/daemon/network/test_keys.cc
tests_unit_daemon_network_test_keys_LDADD = $(net_test_libs)
nodist_tests_unit_daemon_network_test_peer_connections_SOURCES = \
	tests/unit/daemon/network/test_peer_connections.parts.cc
EXTRA_tests_unit_daemon_network_test_peer_connections_SOURCES = \
	tests/unit/daemon/network/test_peer_connections.cc \
	tests/unit/common/net/test_stream.cc tests/unit/daemon/network/connection_support.h \
	tests/unit/common/net/net_support.h
tests_unit_daemon_network_test_peer_connections_LDADD = $(net_test_libs)
nodist_tests_unit_daemon_network_test_client_server_SOURCES = \
	tests/unit/daemon/network/test_client_server.parts.cc
EXTRA_tests_unit_daemon_network_test_client_server_SOURCES = \
	tests/unit/daemon/network/test_client_server.cc \
	tests/unit/daemon/network/test_application_sessions.cc \
	tests/unit/daemon/network/test_quotas.cc \
	tests/unit/daemon/network/client_server_support.h tests/unit/common/net/net_support.h
tests_unit_daemon_network_test_client_server_LDADD = $(net_test_libs)
tests_unit_client_libassent_test_client_SOURCES = tests/unit/client/libassent/test_client.cc \
	tests/unit/common/net/net_support.h
tests_unit_client_libassent_test_client_LDADD = $(net_test_libs)
