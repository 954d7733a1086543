# Chooses whether a message from the core is sent through corosync's CPG or a peer connection.
noinst_LIBRARIES += src/transport/libassent_transport.a
transport_sources = \
	src/transport/shared_ring.cc src/transport/shared_ring.h \
	src/transport/transport.cc src/transport/transport.h
src_transport_libassent_transport_a_SOURCES = $(transport_sources)
