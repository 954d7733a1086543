noinst_LIBRARIES += src/net/libassent_net.a
net_sources = \
	src/net/address.cc src/net/address.h \
	src/net/arbiter_client.cc src/net/arbiter_client.h \
	src/net/client_server.cc src/net/client_server.h \
	src/net/client_session.h src/net/client_traffic.cc \
	src/net/deltas.h \
	src/net/handshake.cc src/net/handshake.h \
	src/net/keys.cc src/net/keys.h \
	src/net/peer_connections.cc src/net/peer_connections.h src/net/peer_connections_impl.h \
	src/net/peer_connections_accepted.cc \
	src/net/peer_connections_failback.cc \
	src/net/peer_connection_state.h \
	src/net/listener.cc src/net/listener.h \
	src/net/quotas.cc src/net/quotas.h \
	src/net/stream.cc src/net/stream.h
nodist_src_net_libassent_net_a_SOURCES = src/net/libassent_net_a.parts.cc
EXTRA_src_net_libassent_net_a_SOURCES = $(net_sources)

# The subset that client programs need, including libassent.
noinst_LTLIBRARIES += src/net/libassent_channel.la
src_net_libassent_channel_la_CXXFLAGS = $(hidden_cxxflags)
channel_sources = \
	src/net/frames.cc src/net/frames.h \
	src/net/key_file.cc src/net/key_file.h \
	src/net/resolver.cc src/net/resolver.h \
	src/net/tcp.cc src/net/tcp.h \
	src/net/tls.cc src/net/tls.h \
	src/net/token_key.cc src/net/token_key.h \
	src/net/channel.cc src/net/channel.h
nodist_src_net_libassent_channel_la_SOURCES = src/net/libassent_channel_la.parts.cc
EXTRA_src_net_libassent_channel_la_SOURCES = $(channel_sources)
