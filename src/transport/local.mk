# Which way a message of the core takes: corosync's CPG, or peer connections.
noinst_LIBRARIES += src/transport/libassent_transport.a
transport_sources = src/transport/transport.cc src/transport/transport.h
src_transport_libassent_transport_a_SOURCES = $(transport_sources)
