# A separate library, because tests of the built-in driver need its thread without the daemon.
noinst_LIBRARIES += src/daemon/assentd/libassent_runner.a
src_daemon_assentd_libassent_runner_a_SOURCES = \
	src/daemon/assentd/long_error.h \
	src/daemon/assentd/runner.cc src/daemon/assentd/runner.h

noinst_LIBRARIES += src/daemon/assentd/libassent_daemon.a
daemon_sources = \
	src/daemon/assentd/arbiter_connections.cc src/daemon/assentd/arbiter_connections.h \
	src/daemon/assentd/daemon.cc src/daemon/assentd/daemon.h \
	src/daemon/assentd/device_voter.cc src/daemon/assentd/device_voter.h \
	src/daemon/assentd/client_service.cc src/daemon/assentd/client_service.h \
	src/daemon/assentd/group_set.cc src/daemon/assentd/group_set.h \
	src/daemon/assentd/peer_network.cc src/daemon/assentd/peer_network.h \
	src/daemon/assentd/peer_permissions.cc src/daemon/assentd/peer_permissions.h \
	src/daemon/assentd/settings_keeper.cc src/daemon/assentd/settings_keeper.h \
	src/daemon/assentd/file_stores.cc src/daemon/assentd/file_stores.h \
	src/daemon/assentd/watchdog.cc src/daemon/assentd/watchdog.h \
	src/daemon/assentd/local_group.cc src/daemon/assentd/local_group.h \
	src/daemon/assentd/host_reports.cc src/daemon/assentd/host_reports.h \
	src/daemon/assentd/generation.cc src/daemon/assentd/generation.h \
	src/daemon/assentd/ledger_repairs.cc src/daemon/assentd/ledger_repairs.h \
	src/daemon/assentd/memfd_progress_page.cc src/daemon/assentd/memfd_progress_page.h \
	src/daemon/assentd/processes.cc src/daemon/assentd/processes.h \
	src/daemon/assentd/program.cc src/daemon/assentd/program.h \
	src/daemon/assentd/permissions.cc src/daemon/assentd/permissions.h \
	src/daemon/assentd/reader_thread.cc src/daemon/assentd/reader_thread.h \
	src/daemon/assentd/store_rescue.cc src/daemon/assentd/store_rescue.h \
	src/daemon/assentd/quarantine.cc src/daemon/assentd/quarantine.h
nodist_src_daemon_assentd_libassent_daemon_a_SOURCES = \
	src/daemon/assentd/libassent_daemon_a.parts.cc
EXTRA_src_daemon_assentd_libassent_daemon_a_SOURCES = $(daemon_sources)

sbin_PROGRAMS += src/daemon/assentd/assentd
src_daemon_assentd_assentd_SOURCES = src/daemon/assentd/main.cc
src_daemon_assentd_assentd_LDADD = src/daemon/assentd/libassent_daemon.a \
	src/daemon/group/libassent_group.a $(group_dependencies) \
	src/consensus/transport/libassent_transport.a src/daemon/assentd/libassent_runner.a \
	$(kv_library) \
	src/daemon/network/libassent_network.a src/arbiter/connection/libassent_arbiter_connection.a \
	src/common/net/libassent_net.a src/common/net/libassent_channel.la \
	src/corosync/libassent_corosync.a src/corosync/libassent_cmap.a $(settings_library) \
	src/consensus/repair/libassent_repair.a src/consensus/ledger/libassent_ledger.a \
	src/consensus/wire/libassent_wire.a $(invariants) src/consensus/core/libassent_core.a \
	src/common/base/libassent_base.a $(MALLOC_LIBS) $(CPG_LIBS) $(QUORUM_LIBS) $(VOTEQUORUM_LIBS) \
	$(CMAP_LIBS) $(CFG_LIBS) $(QB_LIBS) $(proto_libs) $(GNUTLS_LIBS) $(kv_external_libs)
