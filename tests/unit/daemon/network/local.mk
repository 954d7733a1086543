check_PROGRAMS += tests/unit/daemon/network/test_client_server
nodist_tests_unit_daemon_network_test_client_server_SOURCES = \
	tests/unit/daemon/network/test_client_server.parts.cc
EXTRA_tests_unit_daemon_network_test_client_server_SOURCES = \
	tests/unit/daemon/network/client_server_support.h \
	tests/unit/daemon/network/test_application_sessions.cc \
	tests/unit/daemon/network/test_client_server.cc \
	tests/unit/daemon/network/test_quotas.cc
tests_unit_daemon_network_test_client_server_LDADD = src/daemon/network/libassent_network.a \
	$(net_test_libs)

check_PROGRAMS += tests/unit/daemon/network/test_peer_connections
nodist_tests_unit_daemon_network_test_peer_connections_SOURCES = \
	tests/unit/daemon/network/test_peer_connections.parts.cc
EXTRA_tests_unit_daemon_network_test_peer_connections_SOURCES = \
	tests/unit/daemon/network/connection_support.h \
	tests/unit/daemon/network/test_corrupt_forwarded_request.cc \
	tests/unit/daemon/network/test_keys.cc \
	tests/unit/daemon/network/test_peer_connections.cc
tests_unit_daemon_network_test_peer_connections_LDADD = src/daemon/network/libassent_network.a \
	$(net_test_libs)
