# assentd's sessions with clients, and its connections to other nodes.
noinst_LIBRARIES += src/daemon/network/libassent_network.a
nodist_src_daemon_network_libassent_network_a_SOURCES = \
	src/daemon/network/libassent_network_a.parts.cc
EXTRA_src_daemon_network_libassent_network_a_SOURCES = \
	src/daemon/network/client_server.cc src/daemon/network/client_server.h \
	src/daemon/network/client_session.h \
	src/daemon/network/client_traffic.cc \
	src/daemon/network/deltas.h \
	src/daemon/network/handshake.cc src/daemon/network/handshake.h \
	src/daemon/network/peer_connections.cc src/daemon/network/peer_connections.h \
	src/daemon/network/peer_connections_accepted.cc \
	src/daemon/network/peer_connections_failback.cc \
	src/daemon/network/peer_connections_impl.h \
	src/daemon/network/quotas.cc src/daemon/network/quotas.h
