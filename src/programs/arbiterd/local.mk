noinst_LIBRARIES += src/programs/arbiterd/libassent_arbiter.a
arbiter_sources = \
	src/programs/arbiterd/cluster_record.cc src/programs/arbiterd/cluster_record.h \
	src/programs/arbiterd/control_server.cc src/programs/arbiterd/control_server.h \
	src/programs/arbiterd/record_file.cc src/programs/arbiterd/record_file.h \
	src/programs/arbiterd/server.cc src/programs/arbiterd/server.h \
	src/programs/arbiterd/record_store.cc src/programs/arbiterd/record_store.h \
	src/programs/arbiterd/tokens.cc src/programs/arbiterd/tokens.h \
	src/programs/arbiterd/writer.cc src/programs/arbiterd/writer.h
nodist_src_programs_arbiterd_libassent_arbiter_a_SOURCES = \
	src/programs/arbiterd/libassent_arbiter_a.parts.cc
EXTRA_src_programs_arbiterd_libassent_arbiter_a_SOURCES = $(arbiter_sources)

sbin_PROGRAMS += src/programs/arbiterd/assent-arbiterd
src_programs_arbiterd_assent_arbiterd_SOURCES = src/programs/arbiterd/main.cc
arbiter_libs = src/programs/arbiterd/libassent_arbiter.a src/net/libassent_net.a \
	src/net/libassent_channel.la src/ledger/libassent_ledger.a src/wire/libassent_wire.a \
	src/core/libassent_core.a src/base/libassent_base.a $(QB_LIBS) $(proto_libs) $(GNUTLS_LIBS)
src_programs_arbiterd_assent_arbiterd_LDADD = $(arbiter_libs) $(MALLOC_LIBS)
