noinst_LIBRARIES += src/common/net/libassent_net.a
net_sources = \
	src/common/net/address.cc src/common/net/address.h \
	src/common/net/keys.cc src/common/net/keys.h \
	src/common/net/listener.cc src/common/net/listener.h \
	src/common/net/stream.cc src/common/net/stream.h
nodist_src_common_net_libassent_net_a_SOURCES = src/common/net/libassent_net_a.parts.cc
EXTRA_src_common_net_libassent_net_a_SOURCES = $(net_sources)

# The subset that client programs need, including libassent.
noinst_LTLIBRARIES += src/common/net/libassent_channel.la
src_common_net_libassent_channel_la_CXXFLAGS = $(hidden_cxxflags)
channel_sources = \
	src/common/net/channel.cc src/common/net/channel.h \
	src/common/net/frames.cc src/common/net/frames.h \
	src/common/net/gnutls_wrappers.h \
	src/common/net/key_file.cc src/common/net/key_file.h \
	src/common/net/resolver.cc src/common/net/resolver.h \
	src/common/net/tcp.cc src/common/net/tcp.h \
	src/common/net/tls.cc src/common/net/tls.h \
	src/common/net/token_key.cc src/common/net/token_key.h
nodist_src_common_net_libassent_channel_la_SOURCES = src/common/net/libassent_channel_la.parts.cc
EXTRA_src_common_net_libassent_channel_la_SOURCES = $(channel_sources)
