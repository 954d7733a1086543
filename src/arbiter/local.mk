noinst_LIBRARIES += src/arbiter/libassent_arbiter.a
src_arbiter_libassent_arbiter_a_CPPFLAGS = $(AM_CPPFLAGS) $(QB_CFLAGS) $(PROTOBUF_CFLAGS)
arbiter_sources = \
	src/arbiter/cluster_record.cc src/arbiter/cluster_record.h \
	src/arbiter/control_server.cc src/arbiter/control_server.h \
	src/arbiter/record_file.cc src/arbiter/record_file.h \
	src/arbiter/server.cc src/arbiter/server.h \
	src/arbiter/record_store.cc src/arbiter/record_store.h \
	src/arbiter/writer.cc src/arbiter/writer.h
if SINGLE_FILES
src_arbiter_libassent_arbiter_a_SOURCES = $(arbiter_sources)
else
nodist_src_arbiter_libassent_arbiter_a_SOURCES = src/arbiter/libassent_arbiter_a.parts.cc
EXTRA_src_arbiter_libassent_arbiter_a_SOURCES = $(arbiter_sources)
endif

sbin_PROGRAMS += src/arbiter/assent-arbiterd
src_arbiter_assent_arbiterd_CPPFLAGS = $(AM_CPPFLAGS) $(QB_CFLAGS) $(PROTOBUF_CFLAGS)
src_arbiter_assent_arbiterd_SOURCES = src/arbiter/main.cc
arbiter_needs = \
	src/arbiter/libassent_arbiter.a \
	src/net/libassent_net.a src/net/libassent_channel.la \
	src/ledger/libassent_ledger.a \
	src/wire/libassent_wire.a \
	src/core/libassent_core.a \
	src/base/libassent_base.a \
	$(QB_LIBS) $(proto_libs) $(GNUTLS_LIBS)
src_arbiter_assent_arbiterd_LDADD = $(arbiter_needs) $(MALLOC_LIBS)
