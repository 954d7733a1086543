noinst_LIBRARIES += src/programs/assentd/libassent_daemon.a
daemon_sources = \
	src/programs/assentd/arbiter_connections.cc src/programs/assentd/arbiter_connections.h \
	src/programs/assentd/daemon.cc src/programs/assentd/daemon.h \
	src/programs/assentd/client_service.cc src/programs/assentd/client_service.h \
	src/programs/assentd/group_set.cc src/programs/assentd/group_set.h \
	src/programs/assentd/peer_network.cc src/programs/assentd/peer_network.h \
	src/programs/assentd/settings_keeper.cc src/programs/assentd/settings_keeper.h \
	src/programs/assentd/file_stores.cc src/programs/assentd/file_stores.h \
	src/programs/assentd/guard.cc src/programs/assentd/guard.h \
	src/programs/assentd/hosted_group.cc src/programs/assentd/hosted_group.h \
	src/programs/assentd/host_reports.cc src/programs/assentd/host_reports.h \
	src/programs/assentd/generation.cc src/programs/assentd/generation.h \
	src/programs/assentd/ledger_repairs.cc src/programs/assentd/ledger_repairs.h \
	src/programs/assentd/memfd_lease_page.cc src/programs/assentd/memfd_lease_page.h \
	src/programs/assentd/memfd_progress_page.cc src/programs/assentd/memfd_progress_page.h \
	src/programs/assentd/processes.cc src/programs/assentd/processes.h \
	src/programs/assentd/program.cc src/programs/assentd/program.h \
	src/programs/assentd/permissions.cc src/programs/assentd/permissions.h \
	src/programs/assentd/permission_lookup.cc src/programs/assentd/permission_lookup.h \
	src/programs/assentd/sessions.cc src/programs/assentd/sessions.h \
	src/programs/assentd/store_rescue.cc src/programs/assentd/store_rescue.h \
	src/programs/assentd/quarantine.cc src/programs/assentd/quarantine.h
nodist_src_programs_assentd_libassent_daemon_a_SOURCES = \
	src/programs/assentd/libassent_daemon_a.parts.cc
EXTRA_src_programs_assentd_libassent_daemon_a_SOURCES = $(daemon_sources)

sbin_PROGRAMS += src/programs/assentd/assentd
src_programs_assentd_assentd_SOURCES = src/programs/assentd/main.cc
src_programs_assentd_assentd_LDADD = src/programs/assentd/libassent_daemon.a \
	src/group/libassent_group.a $(group_dependencies) src/transport/libassent_transport.a \
	src/app/libassent_app.a $(kv_library) src/net/libassent_net.a src/net/libassent_channel.la \
	src/corosync/libassent_corosync.a src/corosync/libassent_cmap.a $(settings_library) \
	src/repair/libassent_repair.a src/ledger/libassent_ledger.a src/wire/libassent_wire.a \
	$(invariants) src/core/libassent_core.a src/base/libassent_base.a $(MALLOC_LIBS) $(CPG_LIBS) \
	$(QUORUM_LIBS) $(VOTEQUORUM_LIBS) $(CMAP_LIBS) $(CFG_LIBS) $(QB_LIBS) $(proto_libs) \
	$(GNUTLS_LIBS) $(kv_external_libs)
