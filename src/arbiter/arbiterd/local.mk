noinst_LIBRARIES += src/arbiter/arbiterd/libassent_arbiter.a
arbiter_sources = \
	$(text_sources) \
	src/arbiter/arbiterd/cluster_record.cc src/arbiter/arbiterd/cluster_record.h \
	src/arbiter/arbiterd/control_server.cc src/arbiter/arbiterd/control_server.h \
	src/arbiter/arbiterd/record_file.cc src/arbiter/arbiterd/record_file.h \
	src/arbiter/arbiterd/server.cc src/arbiter/arbiterd/server.h \
	src/arbiter/arbiterd/record_store.cc src/arbiter/arbiterd/record_store.h \
	src/arbiter/arbiterd/site.cc src/arbiter/arbiterd/site.h \
	src/arbiter/arbiterd/writer.cc src/arbiter/arbiterd/writer.h
nodist_src_arbiter_arbiterd_libassent_arbiter_a_SOURCES = \
	src/arbiter/arbiterd/libassent_arbiter_a.parts.cc
EXTRA_src_arbiter_arbiterd_libassent_arbiter_a_SOURCES = $(arbiter_sources)

sbin_PROGRAMS += src/arbiter/arbiterd/assent-arbiterd
src_arbiter_arbiterd_assent_arbiterd_SOURCES = src/arbiter/arbiterd/main.cc
arbiter_libs = src/arbiter/arbiterd/libassent_arbiter.a src/common/net/libassent_net.a \
	src/common/net/libassent_channel.la src/consensus/ledger/libassent_ledger.a \
	src/consensus/wire/libassent_wire.a src/consensus/core/libassent_core.a \
	src/common/base/libassent_base.a $(QB_LIBS) $(proto_libs) $(GNUTLS_LIBS)
src_arbiter_arbiterd_assent_arbiterd_LDADD = $(arbiter_libs) $(MALLOC_LIBS)
