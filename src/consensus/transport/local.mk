# Chooses whether a message from the core is sent through corosync's CPG or a peer connection.
noinst_LIBRARIES += src/consensus/transport/libassent_transport.a
transport_sources = \
	src/consensus/transport/shared_ring.cc src/consensus/transport/shared_ring.h \
	src/consensus/transport/transport.cc src/consensus/transport/transport.h
src_consensus_transport_libassent_transport_a_SOURCES = $(transport_sources)
