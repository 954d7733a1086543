noinst_LIBRARIES += src/admin/libassent_admin.a
admin_sources = \
	src/admin/archive.cc src/admin/archive.h \
	src/admin/backup.cc src/admin/backup.h \
	src/admin/backup_transfer.cc src/admin/backup_transfer.h \
	src/admin/plan.cc src/admin/plan.h \
	src/admin/restore.cc src/admin/restore.h \
	src/admin/restore_plan.cc src/admin/restore_plan.h \
	src/admin/session.cc src/admin/session.h \
	src/admin/tar_file.cc src/admin/tar_file.h
nodist_src_admin_libassent_admin_a_SOURCES = src/admin/libassent_admin_a.parts.cc
EXTRA_src_admin_libassent_admin_a_SOURCES = $(admin_sources)

# The observations and the changes that both assent-agent and assentctl make.
noinst_LIBRARIES += src/admin/libassent_host.a
host_admin_sources = \
	src/admin/agents.cc src/admin/agents.h \
	src/admin/connection.cc src/admin/connection.h \
	src/admin/facts.cc src/admin/facts.h \
	src/admin/host_files.cc src/admin/host_files.h \
	src/admin/inspection.cc src/admin/inspection.h \
	src/admin/nodelist.cc src/admin/nodelist.h \
	src/admin/system.cc src/admin/system.h \
	src/admin/old_backup.cc
nodist_src_admin_libassent_host_a_SOURCES = src/admin/libassent_host_a.parts.cc
EXTRA_src_admin_libassent_host_a_SOURCES = $(host_admin_sources)
host_admin_libs = src/admin/libassent_host.a src/admin/libassent_admin.a \
	./src/admin/libassent_host.a $(status_library) src/corosync/libassent_cmap.a \
	src/net/libassent_net.a src/wire/libassent_wire.a $(local_settings_libs) $(ARCHIVE_LIBS) \
	$(CMAP_LIBS) $(CFG_LIBS) $(VOTEQUORUM_LIBS)

# The commands that change the nodes and the settings.
noinst_LIBRARIES += src/admin/libassent_changes.a
change_sources = \
	src/admin/client_keys.cc src/admin/client_keys.h \
	src/admin/installation.cc src/admin/installation.h \
	src/admin/join.cc src/admin/join.h \
	src/admin/recovery.cc src/admin/recovery.h \
	src/admin/rekey.cc src/admin/rekey.h \
	src/admin/removal.cc src/admin/removal.h \
	src/admin/settings_change.cc src/admin/settings_change.h
nodist_src_admin_libassent_changes_a_SOURCES = src/admin/libassent_changes_a.parts.cc
EXTRA_src_admin_libassent_changes_a_SOURCES = $(change_sources)

# The part that assent-etcd and assent-gateway need too.
noinst_LIBRARIES += src/admin/libassent_local_settings.a
src_admin_libassent_local_settings_a_SOURCES = \
	src/client/services/local_settings.cc src/client/services/local_settings.h
local_settings_libs = src/admin/libassent_local_settings.a $(settings_library) \
	src/libassent/libassent_client.la src/net/libassent_channel.la src/base/libassent_base.a \
	proto/libmachine.la $(proto_libs) $(QB_LIBS) $(GNUTLS_LIBS)
