noinst_LIBRARIES += src/daemon/libassent_daemon.a
src_daemon_libassent_daemon_a_CPPFLAGS = $(AM_CPPFLAGS) $(QB_CFLAGS) $(PROTOBUF_CFLAGS)
daemon_sources = \
	src/daemon/arbiter_connections.cc src/daemon/arbiter_connections.h \
	src/daemon/conf_check.cc src/daemon/conf_check.h \
	src/daemon/daemon.cc src/daemon/daemon.h \
	src/daemon/daemon_clients.cc \
	src/daemon/daemon_config.cc \
	src/daemon/guard.cc src/daemon/guard.h \
	src/daemon/hosted_group.cc src/daemon/hosted_group.h \
	src/daemon/host_reports.cc src/daemon/host_reports.h \
	src/daemon/legacy_addresses.cc src/daemon/legacy_addresses.h \
	src/daemon/lost_settings.cc src/daemon/lost_settings.h \
	src/daemon/processes.cc src/daemon/processes.h \
	src/daemon/program.cc src/daemon/program.h \
	src/daemon/rights.cc src/daemon/rights.h \
	src/daemon/rights_lookup.cc src/daemon/rights_lookup.h \
	src/daemon/sessions.cc src/daemon/sessions.h \
	src/daemon/set_aside.cc src/daemon/set_aside.h
if SINGLE_FILES
src_daemon_libassent_daemon_a_SOURCES = $(daemon_sources)
else
nodist_src_daemon_libassent_daemon_a_SOURCES = src/daemon/libassent_daemon_a.parts.cc
EXTRA_src_daemon_libassent_daemon_a_SOURCES = $(daemon_sources)
endif

sbin_PROGRAMS += src/daemon/assentd
src_daemon_assentd_CPPFLAGS = $(AM_CPPFLAGS) $(QB_CFLAGS) $(PROTOBUF_CFLAGS)
src_daemon_assentd_SOURCES = src/daemon/main.cc
src_daemon_assentd_LDADD = \
	src/daemon/libassent_daemon.a \
	src/group/libassent_group.a src/group/libassent_words.a src/transport/libassent_transport.a \
	src/app/libassent_app.a \
	$(kv_library) \
	src/net/libassent_net.a src/net/libassent_channel.la \
	src/corosync/libassent_corosync.a src/corosync/libassent_cmap.a \
	src/ledger/libassent_ledger.a \
	src/wire/libassent_wire.a \
	$(invariants) \
	src/core/libassent_core.a \
	src/base/libassent_base.a \
	$(MALLOC_LIBS) $(CPG_LIBS) $(QUORUM_LIBS) $(VOTEQUORUM_LIBS) $(CMAP_LIBS) $(CFG_LIBS) $(QB_LIBS) $(proto_libs) $(GNUTLS_LIBS) $(kv_needs)
