# A node's connection to an arbiter.
noinst_LIBRARIES += src/arbiter/connection/libassent_arbiter_connection.a
nodist_src_arbiter_connection_libassent_arbiter_connection_a_SOURCES = \
	src/arbiter/connection/libassent_arbiter_connection_a.parts.cc
EXTRA_src_arbiter_connection_libassent_arbiter_connection_a_SOURCES = \
	src/arbiter/connection/arbiter_client.cc src/arbiter/connection/arbiter_client.h
# The client of the Unix sockets is a separate object, because it needs no event loop.
src_arbiter_connection_libassent_arbiter_connection_a_SOURCES = \
	src/arbiter/connection/control_client.cc src/arbiter/connection/control_client.h \
	src/arbiter/connection/site_text.h
